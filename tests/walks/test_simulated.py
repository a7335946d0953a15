"""After any sequence of ordinary operations everybody is served by every node."""

from functools import partial

import pytest

from tests.conftest import SEED_LINE
from tests.walks.simulated import FOUNDERS, simulated
from tests.walks.walk import Kind, NewWorld, Step, draw, shortest, tally, walk

TOGETHER = 10
"""The number of walks in one test."""
ONE_OF_EACH = [Step(kind, which=2, amount=3) for kind in Kind]


def world_of(seed: int) -> NewWorld:
    """Returns a seed's world: some have distant nodes, a few grow until the leader relays."""
    round_trip_s = {1: 0.05, 11: 0.15, 21: 0.3}.get(seed % 30, 0.0)
    return partial(simulated, 7 if seed % 50 == 2 else FOUNDERS, round_trip_s)


@pytest.mark.parametrize(
    ("founders", "round_trip_s"), [(4, 0.0), (4, 0.3), pytest.param(7, 0.0, marks=pytest.mark.full)]
)
def test_one_operation_of_each_kind_disturbs_nobody(founders: int, round_trip_s: float) -> None:
    walked = walk(partial(simulated, founders, round_trip_s), ONE_OF_EACH)
    assert walked.failure is None, str(walked)
    assert list(walked.steps) == ONE_OF_EACH


def test_a_world_without_a_quorum_is_detected() -> None:
    with simulated() as world:
        world.check()
        for site in world.up[:2]:
            world.end(site, killed=True)
        with pytest.raises(AssertionError, match="NO_LEADER"):
            world.check()


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("first", range(0, 500, TOGETHER))
def test_no_sequence_of_operations_keeps_anybody_from_being_served(
    record_property, first: int
) -> None:
    steps = list[Step]()
    for seed in range(first, first + TOGETHER):
        walked = walk(world_of(seed), draw(seed))
        assert walked.failure is None, f"seed {seed}: {shortest(world_of(seed), walked)}"
        steps += walked.steps
    record_property(SEED_LINE, f"walks {first}: {TOGETHER} with {tally(steps)}")
