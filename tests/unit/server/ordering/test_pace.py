"""How full a leader makes its blocks."""

import pytest

from twinledger.server.ordering.pacing import Pace

FIXED_S = 0.004
"""What every block takes, however small."""


def settled(seconds_each: float) -> int:
    """The work of a block after many full ones on a machine of some speed."""
    pace = Pace()
    for _ in range(100):
        pace.executed(pace.work, FIXED_S + pace.work * seconds_each)
    return pace.work


@pytest.mark.parametrize("seconds_each", [1e-7, 1e-6, 1e-5])
def test_full_blocks_converge_on_the_target_time_on_any_machine(seconds_each: float):
    assert FIXED_S + settled(seconds_each) * seconds_each == pytest.approx(0.1, rel=0.05)


def test_small_blocks_change_nothing():
    pace = Pace()
    before = pace.work
    pace.executed(20, FIXED_S)
    assert pace.work == before


def test_one_block_that_had_to_wait_halves_the_next_ones_at_most():
    pace = Pace()
    before = pace.work
    pace.executed(20, 60.0)
    assert pace.work == before // 2


def test_however_long_blocks_take_some_transactions_fit():
    assert settled(10.0) >= 5_000
