"""Updates that apply only if no value they replace was observed later."""

import pytest

from tests.support.execution.chain import START_US, Chain
from tests.support.execution.protocol_2 import upgraded
from tests.support.execution.ruling import reported
from twinledger.client import operations
from twinledger.core.ledger.limits import DAY_US, HOUR_US

TEN = START_US - DAY_US


def door(observed_at: int | None) -> Chain:
    chain = upgraded()
    chain.submit(operations.create_twin("hall", set={"door": "closed"}, observed_at=observed_at))
    return chain


def opening(observed_at: int | None):
    values = {"light": "on", "door": "open"}
    return operations.update_twin("hall", set=values, observed_at=observed_at, unless_late=True)


def test_an_older_value_is_refused_with_all_of_its_update():
    chain = door(TEN)
    assert chain.outcome(opening(TEN - 1)) == "VALUE_IS_LATE"
    assert reported(chain, "hall") == {"door": "closed"}
    assert "was observed at 2026-11-21T00:00:00" in chain.newest.refusals[0].detail


@pytest.mark.parametrize("observed_at", [TEN, TEN + 1])
def test_a_value_of_the_same_or_a_later_time_is_applied(observed_at):
    chain = door(TEN)
    chain.submit(opening(observed_at))
    assert reported(chain, "hall") == {"door": "open", "light": "on"}


@pytest.mark.parametrize("observed_at", [None, START_US + HOUR_US])
def test_a_value_without_a_credible_time_counts_as_of_its_block(observed_at):
    chain = door(observed_at)
    outcomes = [chain.outcome(opening(each)) for each in (START_US - 1, START_US)]
    assert outcomes == ["VALUE_IS_LATE", "COMMITTED"]


def test_it_needs_a_time():
    timeless = opening(TEN)
    timeless.update_twin.ClearField("observed_at_us")
    assert door(TEN).outcome(timeless) == "BAD_CHANGE"


def test_a_value_is_late_after_one_from_before_any_calendar():
    chain = door(-(2**62))
    assert chain.outcome(opening(-(2**63))) == "VALUE_IS_LATE"
