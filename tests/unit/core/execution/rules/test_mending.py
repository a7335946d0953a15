"""Under protocol 3 its true neighbours excuse a correction that a `require` would refuse."""

import random
from collections import Counter
from itertools import pairwise

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.execution.contracts import MINUTE_US, PAST_US, detail, ruled, samples
from tests.support.execution.protocol_2 import admitted, approving, asked, correcting, upgraded
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import create, relate, set_, update
from tests.support.reference.comparison import Both
from twinledger.client import Samples, operations
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.series.corrections import SampleChange

NOW, BEFORE = "telemetry.kwh", "before.telemetry.kwh"
RISES = f"require !has({BEFORE}) || {NOW} >= {BEFORE}"
STRICT = RISES.replace(">=", ">")
CLOSE = {0: 100, 10: 101, 20: 10_200}
APART = {0: 100, 10: 101, 5_000: 10_200}


def meter(readings, rule=RISES, protocol=3):
    chain = ruled(rule, chain=Both(), protocol=protocol)
    assert chain.submit(samples(kwh=readings)).committed
    return chain


def change(readings, minute, new, series="kwh"):
    """Corrects a reading, or withdraws it."""
    changed = SampleChange(PAST_US + minute * MINUTE_US, readings[minute], new, new is None)
    return correcting("pump", series, hour(readings, minute), changed)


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


@pytest.mark.parametrize(("minute", "new"), [(0, 500), (10, 5), (5_000, 10_300)])
def test_what_protocol_2_lets_pass_passes_at_the_same_cost(minute, new):
    work = []
    for protocol in (2, 3):
        chain = meter(APART, protocol=protocol)
        assert chain.outcome(*change(APART, minute, new)) == "COMMITTED"
        work.append(chain.newest.work)
    assert work[0] == work[1]


def test_hourly_readings_are_raised_from_the_first_as_earlier_clients_do():
    chain = meter(readings := {0: 10, 60: 20, 120: 30, 180: 40})
    for minute in (60, 120, 180):
        assert chain.outcome(*change(readings, minute, readings[minute] + 1_000)) == "COMMITTED"


def test_present_values_refuse_no_correction_of_the_past():
    chain = meter({0: 100}, f"require !has({BEFORE}) || running || {NOW} == {BEFORE}")
    assert chain.submit(update("pump", set_("running", True)), samples(kwh={10: 101})).committed
    assert chain.submit(update("pump", set_("running", False))).committed
    assert chain.outcome(*change({0: 100, 10: 101}, 0, 99)) == "COMMITTED"


def test_a_rule_without_a_previous_value_asks_for_no_neighbours():
    chain = meter(APART, f"require !has({NOW}) || {NOW} > 0")
    assert chain.outcome(*change(APART, 5_000, 0)) == "RULE_VIOLATED"
    assert "recounts" not in detail(chain)


def test_withdrawing_the_only_sample_must_meet_the_requirement():
    chain = meter({0: 100}, f"require {NOW} >= {BEFORE}")
    assert chain.outcome(*change({0: 100}, 0, None)) == "RULE_VIOLATED"


def test_a_neighbour_has_the_type_of_its_series():
    chain = meter({0: 5.0, 10: 9.0}, f"require !has({BEFORE}) || {NOW} / 2 >= {BEFORE} / 2")
    assert chain.outcome(*change({0: 5, 10: 9}, 10, 4)) == "RULE_VIOLATED"  # 4 / 2 == 5 / 2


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


def test_late_high_readings_do_not_turn_a_falling_counter_back():
    chain = meter(readings := {0: 101, 300: 100}, RISES.replace(">=", "<="))
    assert chain.outcome(samples(kwh={200: 500})) == "COMMITTED"
    assert chain.outcome(*change(readings, 300, 499)) == "RULE_VIOLATED"
    assert "goes back past an earlier reading" in detail(chain)


@pytest.mark.parametrize("other", [f"{NOW} <= most", "most >= before.most"])
def test_a_mend_excuses_no_change_of_a_property(other):
    chain = meter({0: 100}, f"require !has({BEFORE}) || ({NOW} >= {BEFORE} && {other})")
    assert chain.submit(update("pump", set_("most", 500)), samples(kwh={10: 200})).committed
    withdrawal = change({0: 100, 10: 200}, 10, None)
    assert chain.outcome(*withdrawal, update("pump", set_("most", 5))) == "RULE_VIOLATED"
    assert chain.outcome(*withdrawal, update("pump", set_("unread", 5))) == "COMMITTED"


def test_a_mend_excuses_no_change_of_a_related_twin():
    chain = meter(CLOSE, f"require !has(related(feeds).most) && ({RISES[8:]}) || {NOW} == 102")
    mend = change(CLOSE, 20, 103)
    assert chain.outcome(*mend, create("fan"), relate("pump", "feeds", "fan")) == "RULE_VIOLATED"
    assert chain.submit(create("fan"), relate("pump", "feeds", "fan")).committed
    assert chain.outcome(*mend) == "COMMITTED"
    chain = meter({0: 100}, f"require !has({BEFORE}) || {NOW} <= related(feeds).most")
    fan = create("fan"), update("fan", set_("most", 500)), relate("pump", "feeds", "fan")
    assert chain.submit(*fan, samples(kwh={10: 200})).committed
    withdrawal = change({0: 100, 10: 200}, 10, None)
    assert chain.outcome(*withdrawal, update("fan", set_("most", 5))) == "RULE_VIOLATED"


def test_one_of_two_registers_is_mended_at_a_time():
    rule = f"require {NOW} >= {BEFORE} && telemetry.b >= before.telemetry.b"
    chain = ruled(rule, chain=Both(), protocol=3)
    assert chain.submit(samples(kwh=CLOSE, b=CLOSE)).committed
    assert chain.outcome(*change(CLOSE, 20, 100)) == "RULE_VIOLATED"
    assert chain.outcome(*change(CLOSE, 20, 102), *change(CLOSE, 20, 5, "b")) == "RULE_VIOLATED"
    assert chain.outcome(*change(CLOSE, 20, 102), samples(b={30: 5})) == "RULE_VIOLATED"
    assert chain.outcome(*change(CLOSE, 20, 102)) == "COMMITTED"
    assert chain.outcome(*change(CLOSE, 20, 102, "b")) == "COMMITTED"


def test_series_that_one_part_couples_are_left_to_protocol_2():
    covers = f"{NOW} - {BEFORE} >= telemetry.b - before.telemetry.b"
    chain = ruled(f"require {NOW} >= {BEFORE} && {covers}", chain=Both(), protocol=3)
    assert chain.submit(samples(kwh={0: 0, 10: 10, 20: 20}, b={0: 0, 10: 5, 20: 10})).committed
    assert chain.outcome(*change({0: 0, 10: 10, 20: 20}, 20, 11)) == "RULE_VIOLATED"


def test_a_series_of_a_related_twin_couples_too():
    chain = meter(CLOSE, f"{RISES} || {NOW} == related(feeds).telemetry.kwh")
    assert chain.outcome(*change(CLOSE, 20, 102)) == "RULE_VIOLATED"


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


def test_the_parties_must_agree_to_each_correction_of_the_latest_sample():
    chain = meter(readings := {0: 100, 60: 200, 120: 300}, f"ends only with maker {RISES}")
    first, second = change(readings, 60, None), change(readings, 120, None)
    assert chain.submit(recount(hour(readings, 0)), first[0], second[0]).committed
    clerk = admitted(chain, "utility/clerk", Role.OPERATOR)
    for asker, outcome in ((clerk, "PARTY_MISSING"), (MAKER, "COMMITTED")):
        approval = asked(chain, second[1], parties=["member:utility"], by=asker)
        answer = operations.approve(approval.number, approval.hash)
        assert chain.outcome(first[1], answer, by=[UTILITY, MAKER]) == outcome


def test_the_recount_of_an_approver_replaces_a_neighbour_that_has_grown():
    chain, (presenting, correction) = meter(APART), change(APART, 5_000, 102)
    assert chain.submit(recount(hour(APART, 0)), presenting).committed
    approval = asked(chain, correction)
    answer = operations.approve(approval.number, approval.hash)
    assert chain.outcome(samples(kwh={20: 101})) == "COMMITTED"
    assert chain.outcome(answer, by=[MAKER]) == "HOUR_CHANGED"
    assert chain.outcome(recount(hour(APART | {20: 101}, 0)), answer, by=[MAKER]) == "COMMITTED"


def test_the_recount_of_an_approver_replaces_one_from_before_the_vote():
    chain, (presenting, correction) = meter(CLOSE, protocol=2), change(CLOSE, 20, None)
    assert chain.submit(presenting).committed
    approval = asked(chain, correction)
    answer = operations.approve(approval.number, approval.hash)
    assert upgraded(chain, 3).outcome(answer, by=[MAKER]) == "HOUR_CHANGED"
    other = recount(hour(CLOSE, 0)[:2])  # it ends in the same digest, but has other changes
    assert chain.outcome(other, answer, by=[MAKER]) == "HOUR_CHANGED"
    assert chain.outcome(presenting, answer, by=[MAKER]) == "COMMITTED"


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
    """Corrects valid series under protocols 2 and 3, and counts the pairs of outcomes."""
    some, counted, earlier = random.Random(text), Counter(), ruled()
    series = {f"m{number}": valid_series(some, text) for number in range(rounds)}
    dropouts = " || ".join(f'{it} == null || {it} == "off"' for it in (NOW, BEFORE))
    for each in (earlier, ruled(chain=chain, protocol=3)):
        for twin, pairs in series.items():
            record = operations.record(twin, {"kwh": Samples(*zip(*pairs, strict=True))})
            assert each.submit(operations.create_twin(twin, model=MODEL), record).committed
        adopt(each, f"edition 2 require !has({BEFORE}) || {dropouts} || ({text})", "a")
    for twin, pairs in series.items():
        sent, after = random_correction(some, twin, pairs)
        outcome = earlier.outcome(*sent)
        expected = "COMMITTED" if is_valid(text, after) else outcome
        assert chain.outcome(*sent) == expected, (pairs, after)
        counted[outcome, expected] += 1
    return counted


@pytest.mark.parametrize("text", SHAPES)
@pytest.mark.parametrize("rounds", [25, pytest.param(300, marks=pytest.mark.full)])
def test_a_correction_passes_if_it_leaves_the_series_valid_and_else_as_before(text, rounds):
    assert judge_at_random(Chain(), text, rounds).total() == rounds


@pytest.mark.slow
@pytest.mark.parametrize("text", [*SHAPES][1::7])
def test_the_second_implementation_agrees(text):
    outcomes = judge_at_random(Both(), text, 25)
    assert outcomes["RULE_VIOLATED", "COMMITTED"]
    assert outcomes["RULE_VIOLATED", "RULE_VIOLATED"]
