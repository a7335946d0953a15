"""A starting node does not load the changes of the witnesses that are certified for good."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.proofs.world import World
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.witnesses import witness_set
from twinledger.server.certifying.restoring import open_changes
from twinledger.server.storage.heads.book import HeadBook


@pytest.fixture(scope="module")
def world() -> World:
    """Five changes, at the sizes 2 to 6."""
    made = World()
    for _ in range(5):
        made.change_admin("maker")
    return made


@pytest.fixture
def book(world: World, tmp_path: Path) -> Iterator[HeadBook]:
    """Without any certificate."""
    HeadBook.create(tmp_path / "heads")
    made = HeadBook.open(tmp_path / "heads")
    for height, leaf in world.book.all_members:
        made.note_members(height, leaf)
    yield made
    made.close()


@pytest.mark.parametrize(
    ("certified", "expected"),
    [
        pytest.param([], [2, 3, 4, 5, 6], id="none is certified"),
        pytest.param([2], [2, 3, 4, 5, 6], id="the first"),
        pytest.param([2, 3, 4, 5], [5, 6], id="all but the newest"),
        pytest.param([2, 3, 4, 5, 6], [6], id="all"),
        pytest.param([2, 3, 5, 6], [3, 4, 5, 6], id="one in between is not, and is asked for"),
    ],
)
def test_it_begins_at_the_last_change_up_to_which_all_are_certified(
    world: World, book: HeadBook, certified: list[int], expected: list[int]
) -> None:
    for size, raw in world.book.all_changes:
        if size in certified:
            book.note_change(size, raw)
    genesis = witness_set(world.genesis.consortium)
    first, changes = open_changes(book, genesis, 0)
    sets = {1: genesis} | {
        height + 1: witness_set(Consortium.decode(leaf)) for height, leaf in world.book.all_members
    }
    assert changes == tuple((size, sets[size]) for size in expected)
    assert first == sets[expected[0] - 1]


def test_changes_of_the_previous_epoch_do_not_count(world: World, book: HeadBook) -> None:
    genesis = witness_set(world.genesis.consortium)
    first, changes = open_changes(book, genesis, 4)
    assert first == genesis
    assert [size for size, _ in changes] == [5, 6]
