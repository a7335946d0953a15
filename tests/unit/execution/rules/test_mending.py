"""Under protocol 3 a `require` judges a correction by its true neighbours."""

import random
from collections import Counter
from itertools import pairwise

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.execution.contracts import MINUTE_US, PAST_US, detail, ruled, samples
from tests.support.execution.protocol_2 import approving, asked, correcting
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import set_, update
from tests.support.reference.comparison import Both
from twinledger.client import Samples, operations
from twinledger.twins.series.corrections import SampleChange

NOW, BEFORE = "telemetry.kwh", "before.telemetry.kwh"
RISES = f"require !has({BEFORE}) || {NOW} >= {BEFORE}"
STRICT = RISES.replace(">=", ">")
CLOSE = {0: 100, 10: 101, 20: 10_200}
APART = {0: 100, 10: 101, 5_000: 10_200}


def meter(readings, rule=RISES, protocol=3):
    chain = ruled(rule, chain=Both(), protocol=protocol)
    assert chain.submit(samples(kwh=readings)).committed
    return chain


def change(readings, minute, new):
    """Corrects a reading, or withdraws it."""
    changed = SampleChange(PAST_US + minute * MINUTE_US, readings[minute], new, new is None)
    return correcting("pump", "kwh", hour(readings, minute), changed)


def hour(readings, minute):
    own = [at for at in readings if at // 60 == minute // 60]
    return [(PAST_US + at * MINUTE_US, readings[at]) for at in own]


def recount(pairs, *changes, twin="pump", presented=0):
    given = Samples([at for at, _ in pairs], [value for _, value in pairs])
    return operations.recount_samples(twin, "kwh", given, changes, presented=presented)


@pytest.mark.parametrize("new", [102, None], ids=["corrected", "withdrawn"])
@pytest.mark.parametrize("readings", [CLOSE, {0: 10_200}], ids=["close", "alone"])
def test_the_typo_is_mended_and_the_meter_goes_on(readings, new):
    chain = meter(readings)
    assert chain.outcome(*change(readings, max(readings), new)) == "COMMITTED"
    assert chain.outcome(samples(kwh={30: 103})) == "COMMITTED"
    assert chain.outcome(samples(kwh={40: 102})) == "RULE_VIOLATED"


def test_protocol_2_keeps_the_meter_locked():
    assert meter(CLOSE, protocol=2).outcome(*change(CLOSE, 20, 102)) == "RULE_VIOLATED"


def test_a_strict_rule_refuses_a_tie():
    assert meter(CLOSE, STRICT).outcome(*change(CLOSE, 20, 101)) == "RULE_VIOLATED"


def test_a_neighbour_in_another_hour_needs_a_recount_that_is_up_to_date():
    chain, mend = meter(APART), change(APART, 5_000, 102)
    assert chain.outcome(*mend) == "RULE_VIOLATED"
    assert "needs recounts of the hours next to the correction" in detail(chain)
    assert chain.outcome(recount(hour(APART, 0)[:1]), *mend) == "HOUR_CHANGED"
    assert chain.outcome(recount(hour(APART, 0)), *mend) == "COMMITTED"


def test_an_hour_of_one_value_needs_no_recount():
    chain = meter(readings := {0: 101, 10: 101, 70: 10_200})
    assert chain.outcome(*change(readings, 70, 100)) == "RULE_VIOLATED"
    assert chain.outcome(*change(readings, 70, 102)) == "COMMITTED"


def test_what_protocol_2_lets_pass_needs_no_other_hour():
    assert meter(APART).outcome(*change(APART, 5_000, 10_300)) == "COMMITTED"


def test_two_hours_of_one_transaction_are_judged_together():
    chain = meter(readings := {0: 1, 10: 2, 60: 3, 70: 9}, STRICT)
    assert chain.outcome(*change(readings, 10, 6), *change(readings, 60, 5)) == "RULE_VIOLATED"
    assert chain.outcome(*change(readings, 10, 5), *change(readings, 60, 6)) == "COMMITTED"


def test_an_outline_that_is_too_long_leaves_the_judgement_to_protocol_2():
    pairs = [(PAST_US, f"{n:01000}") for n in range(66)]
    chain = ruled(RISES, chain=Both(), protocol=3)
    assert chain.submit(
        operations.record("pump", {"kwh": Samples(*zip(*pairs, strict=True))})
    ).committed
    withdrawal = SampleChange(*pairs[-1], None, True)
    assert chain.outcome(*correcting("pump", "kwh", pairs, withdrawal)) == "RULE_VIOLATED"


@pytest.mark.parametrize("new", [6, None], ids=["corrected", "withdrawn"])
@pytest.mark.parametrize("first", [0, -60_000], ids=["one month", "two months"])
def test_late_low_readings_do_not_turn_a_counter_back(first, new):
    chain, late = meter(readings := {first: 101, 300: 102}), {200: 5, 201: 5}
    assert chain.outcome(samples(kwh=late)) == "COMMITTED"
    assert chain.outcome(recount(hour(late, 200)), *change(readings, 300, new)) == "RULE_VIOLATED"
    assert "goes back past an earlier reading" in detail(chain)
    assert chain.outcome(*change(readings, 300, 101.5)) == "COMMITTED"


@pytest.mark.parametrize("new", [102, None], ids=["corrected", "withdrawn"])
def test_the_rest_of_the_requirement_still_applies(new):
    chain = meter({0: 100, 10: 101}, f"require ({STRICT[8:]}) && (!has(x) || x >= before.x)")
    assert chain.submit(samples(kwh={20: 10_200}), update("pump", set_("x", 5))).committed
    assert chain.outcome(*change(CLOSE, 20, new), update("pump", set_("x", 4))) == "RULE_VIOLATED"
    assert chain.outcome(*change(CLOSE, 20, new), update("pump", set_("x", 6))) == "COMMITTED"


def test_an_earlier_step_excuses_no_write_that_the_latest_sample_breaks():
    chain = meter(CLOSE, f"require ({STRICT[8:]}) && (!has(most) || {NOW} <= most)")
    assert (
        chain.outcome(*change(CLOSE, 0, 99), update("pump", set_("most", 500))) == "RULE_VIOLATED"
    )
    assert chain.outcome(*change(CLOSE, 0, 99)) == "COMMITTED"


def test_a_mend_excuses_no_new_sample():
    chain = meter(CLOSE, STRICT)
    assert chain.outcome(*change(CLOSE, 0, 99), samples(kwh={70: 10_201, 80: 5})) == "RULE_VIOLATED"


def test_the_parties_of_a_contract_must_agree_also_by_an_approval():
    chain = meter(CLOSE, f"ends only with maker {STRICT}")
    presenting, correction = change(CLOSE, 20, 102)
    assert chain.outcome(presenting, correction, by=[UTILITY]) == "PARTY_MISSING"
    chain.submit(presenting)
    result = approving(chain, asked(chain, correction), MAKER)
    assert "SAMPLES_CORRECTED" in [each.kind for each in result.events]


SHAPES = {
    f"{NOW} >= {BEFORE}": lambda a, b: b >= a,
    f"{NOW} > {BEFORE}": lambda a, b: b > a,
    f"{NOW} < {BEFORE}": lambda a, b: b < a,
    f"{NOW} - {BEFORE} <= 3": lambda a, b: b - a <= 3,
    f"abs({NOW} - {BEFORE}) <= 3": lambda a, b: abs(b - a) <= 3,
    f"{NOW} >= {BEFORE} + 2 && {NOW} <= {BEFORE} + 4": lambda a, b: 2 <= b - a <= 4,
    f"{NOW} != {BEFORE}": lambda a, b: a != b,
    f"{BEFORE} != 2 || {NOW} == 2": lambda a, b: a != 2 or b == 2,
    f"{NOW} > {BEFORE} || {NOW} == -9": lambda a, b: b > a or b == -9,
}
DROPOUTS = (None, "off")


def is_valid(text, pairs):
    values = [value for _, value in sorted(pairs, key=lambda each: each[0])]
    return all(a in DROPOUTS or b in DROPOUTS or SHAPES[text](a, b) for a, b in pairwise(values))


def near(some, value):
    is_odd = value in DROPOUTS or some.random() < 0.15
    return some.choice((*DROPOUTS, -9, 2, 40)) if is_odd else value + some.randint(-4, 4)


def valid_series(some, text):
    """Samples in an order of recording. Some share their time."""
    pairs, time_us, order = [], PAST_US - 900_000 * MINUTE_US, {}
    for _ in range(some.randint(1, 16)):
        time_us += some.choice((0, 1, 1, 1, 1, 20, 60, 50_000)) * MINUTE_US
        longer = [*pairs, (time_us, near(some, pairs[-1][1] if pairs else 0))]
        pairs = longer if is_valid(text, longer) else pairs
    return sorted(pairs, key=lambda each: order.setdefault(each[0], some.random()))


def random_correction(some, twin, pairs):
    """The operations that present all hours and correct one, and the samples afterwards."""
    hours, after, changes = {}, [*pairs], []
    for each in pairs:
        hours.setdefault(each[0] // (60 * MINUTE_US), []).append(each)
    own = some.choice([*hours.values(), hours[max(hours)]])
    for at, old in dict.fromkeys(some.choices(own, k=some.choice((1, 1, 3)))):
        new, position = near(some, old), after.index((at, old))
        is_withdrawn = some.random() < 0.3 or (at, new) in pairs
        changes.append(SampleChange(at, old, None if is_withdrawn else new, is_withdrawn))
        after[position : position + 1] = [] if is_withdrawn else [(at, new)]
    sent, cut = (
        [recount(it, twin=twin) for it in hours.values() if it is not own],
        some.randrange(len(own)),
    )
    sent += [recount(own[:cut], *changes, twin=twin)] if cut else []
    sent.append(recount(own[cut:], *changes, twin=twin, presented=cut))
    return [*sent, operations.correct_samples(twin, "kwh", changes, "a slip")], after


def judge_at_random(chain, text, rounds):
    """Corrects valid series, compares each outcome with `is_valid`, and counts them."""
    some, counted = random.Random(text), Counter()
    series = {f"m{number}": valid_series(some, text) for number in range(rounds)}
    ruled(chain=chain, protocol=3)
    for twin, pairs in series.items():
        record = operations.record(twin, {"kwh": Samples(*zip(*pairs, strict=True))})
        assert chain.submit(operations.create_twin(twin, model=MODEL), record).committed
    dropouts = " || ".join(f'{it} == null || {it} == "off"' for it in (NOW, BEFORE))
    adopt(chain, f"edition 2 require !has({BEFORE}) || {dropouts} || ({text})", "a")
    for twin, pairs in series.items():
        sent, after = random_correction(some, twin, pairs)
        expected = "COMMITTED" if is_valid(text, after) else "RULE_VIOLATED"
        assert chain.outcome(*sent) == expected, (pairs, after)
        counted[expected] += 1
    return counted


@pytest.mark.parametrize("text", SHAPES)
@pytest.mark.parametrize("rounds", [25, pytest.param(300, marks=pytest.mark.full)])
def test_a_correction_passes_exactly_if_it_leaves_the_series_valid(text, rounds):
    assert judge_at_random(Chain(), text, rounds)["COMMITTED"]


@pytest.mark.slow
@pytest.mark.parametrize("text", [*SHAPES][1::7])
def test_the_second_implementation_agrees(text):
    assert len(judge_at_random(Both(), text, 25)) == 2
