"""After any sequence of ordinary operations on real nodes, everybody is served by every node."""

from pathlib import Path

import pytest

from tests.conftest import SEED_LINE
from tests.support.lengths import endurance
from tests.support.walks.real import BEGIN, real_world, temporary_world
from tests.support.walks.walk import LENGTH, Kind, Step, draw, shortest, tally, walk

TRIES = 6
"""The number of walks allowed for shrinking a failed one; each takes minutes."""
DAY = [
    Step(Kind.CLOCK, which=0, amount=2),
    Step(Kind.KILL, which=1, amount=0),
    Step(Kind.VOTE, which=0, amount=0),
    Step(Kind.START, which=0, amount=0),
    Step(Kind.ROTATE, which=2, amount=1),
    Step(Kind.PAUSE, which=0, amount=10),
    Step(Kind.JOIN, which=0, amount=0),
    Step(Kind.CLOCK, which=0, amount=0),
    Step(Kind.REMOVE, which=1, amount=0),
]


@pytest.mark.full
def test_a_day_of_ordinary_operations_disturbs_nobody(tmp_path: Path) -> None:
    walked = walk(lambda: real_world(tmp_path), DAY)
    assert walked.failure is None, f"{BEGIN}{walked}"
    assert list(walked.steps) == DAY


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seed", range(endurance(full=1, soak=5)))
def test_no_sequence_of_operations_keeps_anybody_from_being_served(
    tmp_path: Path, record_property, seed: int
) -> None:
    """`python -m tests.support.walks.real SEED` shortens a failing walk for as long as it takes."""
    walked = walk(lambda: real_world(tmp_path), draw(seed), endurance(full=12, soak=LENGTH))
    record_property(SEED_LINE, f"walk {seed}: {tally(walked.steps)}")
    assert walked.failure is None, f"{BEGIN}{shortest(temporary_world, walked, TRIES)}"
