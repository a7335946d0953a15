"""Execution's cache of the newest state."""

import random
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.storage.executing import Node
from twinledger.server.storage.chain.caches import RECORDS_MAX, ParentState
from twinledger.server.storage.disk.failure import OutOfFiles


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    made = Node.create(tmp_path)
    yield made
    made.close()


def test_it_answers_as_the_disk_does_and_stays_within_its_bytes(node: Node) -> None:
    source, state = random.Random(1), ParentState(node.chain, generation_bytes=2_000)
    keys = [b"twin/%d" % number for number in range(20)]
    for _ in range(200):
        values = [None, b"", source.randbytes(source.randrange(900))]
        writes = {key: source.choice(values) for key in source.sample(keys, 4)}
        state.advance(node.execute(writes).writes, {})
        for key in source.sample(keys, 3):
            assert state.get(key) == node.chain.parent_state.get(key) == node.chain.get(key)
        held = [*state._young.values(), *state._old.values()]
        assert sum(len(value or b"") + 160 for value in held) <= 2 * 2_000 + 1_100


def test_a_record_is_read_from_the_disk_once(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    read, get = list[bytes](), node.chain._seeking.get

    def noting(key: bytes) -> bytes | None:
        read.append(key)
        return get(key)

    monkeypatch.setattr(node.chain._seeking, "get", noting)
    for value in (b"first", b"second"):
        node.chain.parent_state.get(b"twin/1")
        node.execute({b"twin/1": value})
    assert read.count(b"stwin/1") == 1


def test_a_tally_is_read_from_the_disk_once_and_follows_the_blocks(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = node.chain.parent_state
    assert state.tally(b"content/1") == 0
    with monkeypatch.context() as patch:
        patch.setattr(state._chain, "tally", None)
        for count in (2, 0, 1):
            counts = {b"content/1": count, b"content/2": count + 1}
            node.chain.apply(replace(node.next_execution({}), tallies=counts))
            assert state.tally(b"content/1") == count
    assert state.tally(b"content/2") == 2
    assert not any(state.tally(b"other/%d" % number) for number in range(2 * RECORDS_MAX))
    assert len(state._tallies) <= RECORDS_MAX


def test_a_block_that_was_not_stored_leaves_no_trace(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    def failing(*_: object, sync: bool) -> None:
        raise OutOfFiles("Too many open files.")

    node.execute({b"twin/1": b"stored"})
    monkeypatch.setattr(node.chain.view, "write", failing)
    with pytest.raises(OutOfFiles):
        node.execute({b"twin/1": b"lost"})
    assert node.chain.parent_state.get(b"twin/1") == b"stored"
