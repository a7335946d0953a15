"""Under protocol 3 a `require` lets a mistyped counter be mended, but not be turned back."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.contracts import MINUTE_US, PAST_US, ruled, samples
from tests.support.execution.protocol_2 import approving, asked, correcting
from tests.support.ledger.wire import set_, update
from tests.support.reference.comparison import Both
from twinledger.client import Samples, operations
from twinledger.twins.series.corrections import SampleChange

RISES = "require !has(before.telemetry.kwh) || telemetry.kwh >= before.telemetry.kwh"
CLOSE = {0: 100, 10: 101, 20: 10_200}
APART = {0: 100, 60: 101, 5_000: 10_200}


def meter(readings, rule=RISES, protocol=3):
    chain = ruled(rule, chain=Both(), protocol=protocol)
    assert chain.submit(samples(kwh=readings)).committed
    return chain


def change(readings, minute, new):
    """Corrects a reading, or withdraws it."""
    times = {
        PAST_US + at * MINUTE_US: it for at, it in readings.items() if at // 60 == minute // 60
    }
    changed = SampleChange(PAST_US + minute * MINUTE_US, readings[minute], new, new is None)
    return correcting("pump", "kwh", [*times.items()], changed)


@pytest.mark.parametrize("readings", [CLOSE, APART, {0: 10_200}], ids=["close", "apart", "alone"])
def test_the_typo_is_corrected_and_the_meter_goes_on(readings):
    chain = meter(readings)
    assert chain.outcome(*change(readings, max(readings), 102)) == "COMMITTED"
    assert chain.outcome(samples(kwh={6_000: 101})) == "RULE_VIOLATED"
    assert chain.outcome(samples(kwh={6_000: 103})) == "COMMITTED"


@pytest.mark.parametrize("readings", [CLOSE, {0: 10_200}], ids=["close", "alone"])
def test_the_typo_is_withdrawn(readings):
    chain = meter(readings)
    assert chain.outcome(*change(readings, max(readings), None)) == "COMMITTED"
    assert chain.outcome(samples(kwh={30: 103})) == "COMMITTED"


def test_the_typo_is_withdrawn_from_an_hour_of_its_own():
    earlier = operations.recount_samples("pump", "kwh", Samples([PAST_US + 60 * MINUTE_US], [101]))
    assert meter(APART).outcome(earlier, *change(APART, max(APART), None)) == "COMMITTED"


def test_protocol_2_keeps_the_meter_locked():
    assert meter(CLOSE, protocol=2).outcome(*change(CLOSE, 20, 102)) == "RULE_VIOLATED"


@pytest.mark.parametrize("readings", [CLOSE, APART], ids=["close", "apart"])
def test_a_correction_cannot_go_below_the_reading_before(readings):
    assert meter(readings).outcome(*change(readings, max(readings), 100.5)) == "RULE_VIOLATED"


def test_a_withdrawal_cannot_uncover_a_low_reading_that_was_slipped_in():
    chain = meter(CLOSE)
    assert chain.outcome(samples(kwh={15: 5})) == "COMMITTED"
    assert chain.outcome(*change(CLOSE | {15: 5}, 20, None)) == "RULE_VIOLATED"


def test_the_rest_of_the_requirement_still_applies():
    chain = meter(CLOSE, f"require ({RISES[8:]}) && (!has(x) || x >= before.x)")
    chain.submit(update("pump", set_("x", 5)))
    assert chain.outcome(*change(CLOSE, 20, 102), update("pump", set_("x", 4))) == "RULE_VIOLATED"
    assert chain.outcome(*change(CLOSE, 20, 102), update("pump", set_("x", 6))) == "COMMITTED"


def test_the_parties_of_a_contract_must_agree_also_by_an_approval():
    chain = meter(CLOSE, f"ends only with maker {RISES}")
    recount, correction = change(CLOSE, 20, 102)
    assert chain.outcome(recount, correction, by=[UTILITY]) == "PARTY_MISSING"
    chain.submit(recount)
    result = approving(chain, asked(chain, correction), MAKER)
    assert "SAMPLES_CORRECTED" in [each.kind for each in result.events]
