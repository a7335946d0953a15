"""Under protocol 3 a `require` lets a mistyped counter be mended, but not be turned back."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.contracts import MINUTE_US, PAST_US, ruled, samples
from tests.support.execution.protocol_2 import approving, asked, correcting
from tests.support.execution.ruling import adopt
from tests.support.ledger.wire import set_, update
from tests.support.reference.comparison import Both
from twinledger.client import Samples, operations
from twinledger.twins.series.corrections import SampleChange

RISES = "require !has(before.telemetry.kwh) || telemetry.kwh >= before.telemetry.kwh"
STRICT = RISES.replace(">=", ">")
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


@pytest.mark.parametrize("new", [6, None], ids=["corrected", "withdrawn"])
@pytest.mark.parametrize("first", [0, -60_000], ids=["one month", "two months"])
def test_low_readings_in_an_hour_of_their_own_do_not_turn_a_counter_back(first, new):
    chain, late = meter(readings := {first: 101, 300: 102}), {200: 5, 201: 5}
    assert chain.outcome(samples(kwh=late)) == "COMMITTED"
    hour = Samples([PAST_US + at * MINUTE_US for at in late], [5, 5])
    earlier = operations.recount_samples("pump", "kwh", hour)
    assert chain.outcome(earlier, *change(readings, 300, new)) == "RULE_VIOLATED"
    assert chain.outcome(*change(readings, 300, 101.5)) == "COMMITTED"


@pytest.mark.parametrize(
    "step",
    [
        "!(before.telemetry.kwh == 2 && telemetry.kwh == 0)",
        "before.telemetry.kwh < 2 || before.telemetry.kwh > 2 || telemetry.kwh > 0",
        "abs(before.telemetry.kwh - 2) >= 1 || telemetry.kwh > 0",
        "before.telemetry.kwh % 3 < 2 || telemetry.kwh > 0",
        "(before.telemetry.kwh - 2) * (before.telemetry.kwh - 2) + telemetry.kwh > 0",
        "before.telemetry.kwh in [2] ? telemetry.kwh > 0 : true",
    ],
)
def test_a_correction_makes_no_forbidden_step_from_a_value_between_the_extremes(step):
    readings = {0: -1, 5: 3, 10: 2, 20: 2}
    chain = meter(readings, f"require !has(before.telemetry.kwh) || ({step})")
    assert chain.outcome(*change(readings, 20, 0)) == "RULE_VIOLATED"


@pytest.mark.parametrize(
    "rule",
    [
        f"{RISES} || before.telemetry.kwh > 99999 || telemetry.kwh == 0",
        "require has(before.telemetry.kwh) ? !(telemetry.kwh - before.telemetry.kwh < 0) : true",
        f"{RISES} && abs(telemetry.kwh - before.telemetry.kwh) < 99999",
    ],
    ids=["rolls over", "chosen", "near"],
)
def test_a_counter_is_mended_under_other_comparisons_too(rule):
    assert meter(CLOSE, rule).outcome(*change(CLOSE, 20, 102)) == "COMMITTED"


@pytest.mark.parametrize("new", [102, None], ids=["corrected", "withdrawn"])
@pytest.mark.parametrize("unit", [1, -1, 0.001, -0.001])
def test_a_strict_rule_lets_the_typo_be_mended_and_stays_strict(unit, new):
    readings = {at: it * unit for at, it in CLOSE.items()}
    chain = meter(readings, STRICT if unit > 0 else STRICT.replace(">", "<"))
    for wrong in (99, 100):
        assert chain.outcome(*change(readings, 20, wrong * unit)) == "RULE_VIOLATED"
    assert chain.outcome(*change(readings, 20, new and new * unit)) == "COMMITTED"
    assert chain.outcome(samples(kwh={30: (new or 101) * unit})) == "RULE_VIOLATED"
    assert chain.outcome(samples(kwh={30: 103 * unit})) == "COMMITTED"


@pytest.mark.parametrize(
    "readings", [{0: 101, 10: 10_200}, {0: 100, 10: 101, 60: 10_200}], ids=["pair", "apart"]
)
def test_a_strict_rule_refuses_a_tie_that_the_totals_show(readings):
    chain = meter(readings, STRICT)
    assert chain.outcome(*change(readings, max(readings), 101)) == "RULE_VIOLATED"
    assert chain.outcome(*change(readings, max(readings), 102)) == "COMMITTED"


def test_a_least_step_cannot_be_undercut_and_its_hour_can_be_withdrawn():
    readings = {0: 100.0, 10: 105.0, 20: 10_200.0}
    chain = meter(readings, f"{RISES} + 5")
    assert chain.outcome(*change(readings, 20, 106.0)) == "RULE_VIOLATED"
    hour = [(PAST_US + at * MINUTE_US, it) for at, it in readings.items()]
    changes = [SampleChange(*each, None, True) for each in hour[1:]]
    assert chain.outcome(*correcting("pump", "kwh", hour, *changes)) == "COMMITTED"


def test_a_strict_rule_that_limits_each_step_lets_the_last_one_be_withdrawn():
    readings = {0: 100, 10: 104, 20: 108, 30: 112}
    rule = f"{STRICT} && telemetry.kwh < before.telemetry.kwh + 5"
    assert meter(readings, rule).outcome(*change(readings, 30, None)) == "COMMITTED"


@pytest.mark.parametrize(("sign", "order"), [(1, ">"), (-1, "<")])
def test_a_strict_rule_lets_the_typo_be_withdrawn_from_an_hour_with_a_dropout(sign, order):
    readings = {0: None, 10: 101 * sign, 20: 10_200 * sign}
    rule = f"require telemetry.kwh == null || before.telemetry.kwh == null || {STRICT[8:]}"
    chain = meter(readings, rule.replace(">", order))
    assert chain.outcome(*change(readings, 20, None)) == "COMMITTED"


@pytest.mark.parametrize("low", [5, 100, 100.5])
def test_a_strict_rule_lets_no_withdrawal_uncover_a_low_reading(low):
    chain = meter(readings := {0: 100, 10: 101, 15: low, 20: 10_200}, "require true")
    adopt(chain, f"edition 2 follows the twin {STRICT}", "strict")
    assert chain.outcome(*change(readings, 20, None)) == "RULE_VIOLATED"


@pytest.mark.parametrize("new", [102, None], ids=["corrected", "withdrawn"])
@pytest.mark.parametrize("rule", [RISES, STRICT], ids=["rises", "strict"])
def test_the_rest_of_the_requirement_still_applies(rule, new):
    chain = meter({0: 100, 10: 101}, f"require ({rule[8:]}) && (!has(x) || x >= before.x)")
    assert chain.submit(samples(kwh={20: 10_200}), update("pump", set_("x", 5))).committed
    assert chain.outcome(*change(CLOSE, 20, new), update("pump", set_("x", 4))) == "RULE_VIOLATED"
    assert chain.outcome(*change(CLOSE, 20, new), update("pump", set_("x", 6))) == "COMMITTED"


@pytest.mark.parametrize("rule", [RISES, STRICT], ids=["rises", "strict"])
def test_the_parties_of_a_contract_must_agree_also_by_an_approval(rule):
    chain = meter(CLOSE, f"ends only with maker {rule}")
    recount, correction = change(CLOSE, 20, 102)
    assert chain.outcome(recount, correction, by=[UTILITY]) == "PARTY_MISSING"
    chain.submit(recount)
    result = approving(chain, asked(chain, correction), MAKER)
    assert "SAMPLES_CORRECTED" in [each.kind for each in result.events]
