"""Rules of the second edition see every sample, the previous value, and one related twin."""

import random

import pytest

from tests.support.execution.chain import MAKER, Chain
from tests.support.execution.contracts import MINUTE_US, PAST_US, detail, raised, ruled, samples
from tests.support.execution.protocol_2 import admitted, correcting
from tests.support.execution.ruling import MODEL, adopt, definition, fired, reported
from tests.support.ledger.wire import create, delete, put_rule, relate, set_, unrelate, update
from twinledger.client.operations import add_rule
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.rule_pb2 import RuleDefinition

WARM = "when telemetry.t > 8 then raise warm(telemetry.t)"


def test_a_requirement_rejects_a_bad_sample_inside_a_batch_and_names_its_time():
    chain = ruled("require telemetry.t >= 20")
    assert chain.outcome(samples(t={0: 30, 1: 8, 2: 30})) == "RULE_VIOLATED"
    assert "at the sample of 2026-10-23T00:01:00" in detail(chain)


def test_a_writer_who_may_not_read_is_not_given_the_sample_that_broke_a_limit():
    chain = ruled("require telemetry.t <= limit")
    device = admitted(chain, "maker/device", Role.DEVICE)
    grant = put_rule("pump", "member:maker", Permission.WRITE, path="telemetry")
    chain.submit(update("pump", set_("limit", 2)), samples(t={0: 0}), grant)
    assert chain.outcome(samples(t={1: 1, 2: 2, 3: 3}), by=[device]) == "RULE_VIOLATED"
    assert "sample" not in detail(chain)


def test_a_requirement_rejects_a_bad_sample_that_arrives_late():
    chain = ruled("require telemetry.t >= 20")
    assert chain.submit(samples(t={100: 30})).committed
    assert chain.outcome(samples(t={5: 5})) == "RULE_VIOLATED"
    assert chain.submit(samples(t={5: 25})).committed


@pytest.mark.parametrize("minute", [0, 1])
def test_a_requirement_rejects_a_correction_to_a_bad_value(minute):
    chain = ruled("require telemetry.t >= 20")
    chain.submit(samples(t={0: 30, 1: 30}))
    hour = [(PAST_US, 30), (PAST_US + MINUTE_US, 30)]
    outcomes = [
        chain.outcome(*correcting("pump", "t", hour, SampleChange(hour[minute][0], 30, value)))
        for value in (5, 25)
    ]
    assert outcomes == ["RULE_VIOLATED", "COMMITTED"]


def test_a_rule_of_the_first_edition_still_sees_only_the_latest_sample():
    chain = ruled()
    adopt(chain, "require telemetry.t >= 20")
    adopt(chain, WARM, "warm")
    assert raised(chain.submit(samples(t={0: 30, 1: 5, 2: 31}))) == [("warm", 2, 31)]


@pytest.mark.parametrize(
    "body",
    ["edition 2 require true", "when x for 1s then raise a", "when x then set y = 1 on each a"],
)
def test_protocol_1_cannot_parse_a_field_of_the_second_edition(body):
    rule = RuleDefinition()
    rule.CopyFrom(definition(body))
    if "edition" not in body:
        rule.ClearField("second")
    assert Chain().outcome(add_rule(rule)) == "PROTOCOL_TOO_OLD"
    assert ruled().outcome(add_rule(rule)) == ("COMMITTED" if "edition" in body else "INVALID_RULE")


def test_each_crossing_in_a_batch_fires_with_the_time_and_value_of_its_sample():
    result = ruled(WARM).submit(samples(t={0: 5, 1: 9, 2: 10, 3: 5, 4: 11, 5: 4}))
    assert raised(result) == [("warm", 1, 9), ("warm", 4, 11)]


def test_each_firing_of_a_batch_creates_a_twin_of_its_own():
    chain = ruled(
        'when telemetry.t > 8 then create "Order" related by concerns with t = telemetry.t'
    )
    result = chain.submit(samples(t={0: 9, 1: 5, 2: 10}))
    assert [reported(chain, it.events[0].subject) for it in result.firings] == [{"t": 9}, {"t": 10}]


def test_samples_of_one_time_are_seen_together():
    chain = ruled("require telemetry.low < telemetry.high")
    assert chain.submit(samples(low={0: 1, 1: 10, 2: 1}, high={0: 2, 1: 11, 2: 2})).committed
    assert chain.outcome(samples(low={3: 5, 5: 1}, high={4: 9})) == "RULE_VIOLATED"


def test_an_action_reads_another_series_as_it_was_at_the_time_of_the_cause():
    chain = ruled("when telemetry.t > 8 then raise warm(telemetry.door)")
    result = chain.submit(samples(t={0: 5, 10: 9}, door={0: "shut", 7: "open", 12: "shut"}))
    assert raised(result) == [("warm", 10, "open")]


def test_a_sample_is_read_in_the_type_that_the_series_stores():
    chain = ruled("when telemetry.t / 2 == 3.5 then raise half")
    chain.submit(samples(t={0: 1.0}))
    assert raised(chain.submit(samples(t={1: 7, 2: 1}))) == [("half", 1, None)]


def test_a_late_excursion_fires_once_although_it_comes_in_pieces():
    chain = ruled(WARM)
    chain.submit(samples(t={1_000: 5}))
    assert raised(chain.submit(samples(t={0: 5, 5: 9}))) == [("warm", 5, 9)]
    assert raised(chain.submit(samples(t={10: 10, 15: 5, 20: 12}))) == [("warm", 20, 12)]
    assert raised(chain.submit(samples(t={1_001: 9}))) == [("warm", 1_001, 9)]


def test_a_straggler_of_the_present_excursion_does_not_fire_again():
    chain = ruled(WARM)
    chain.submit(samples(t={100: 9, 102: 9}))
    assert raised(chain.submit(samples(t={101: 9}))) == []


def test_the_dead_time_holds_in_both_directions_for_late_samples():
    chain = ruled("when telemetry.t > 8 at most once in 1h then raise warm")
    chain.submit(samples(t={200: 9, 300: 5}))
    assert raised(chain.submit(samples(t={0: 9, 1: 5, 2: 9, 3: 5, 150: 9}))) == [("warm", 0, None)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_how_samples_are_batched_does_not_change_what_fires(seed):
    rng = random.Random(seed)
    bodies = [
        WARM,
        "when telemetry.t > 8 for 7m at most once in 30m then raise long(telemetry.t)",
        "when telemetry.t > before.telemetry.t + 3 then raise jump(before.telemetry.t)",
    ]
    values = {minute: rng.randrange(5, 14) for minute in sorted(rng.sample(range(200), 60))}

    def fires(size):
        chain, items = ruled(*bodies), list(values.items())
        parts = [dict(items[at : at + size]) for at in range(0, len(items), size)]
        return sorted(each for part in parts for each in raised(chain.submit(samples(t=part))))

    assert fires(1) == fires(7) == fires(60)
    assert {name for name, _, _ in fires(60)} == {"warm", "long", "jump"}


def test_the_work_of_a_quiet_rule_is_linear_in_the_samples():
    def work(count):
        chain = ruled(WARM)
        chain.submit(samples(t=dict.fromkeys(range(count), 1)))
        return chain.newest.work[0].rules

    assert work(300) - work(200) == work(200) - work(100) == 400


# The previous value.


def test_a_counter_may_be_set_for_the_first_time_and_never_go_back_or_away():
    chain = ruled("require cycles >= before.cycles")
    changes = [set_("cycles", 5), set_("other", 1), set_("cycles", 4), delete("cycles")]
    outcomes = [chain.outcome(update("pump", each)) for each in changes]
    assert outcomes == ["COMMITTED", "COMMITTED", "RULE_VIOLATED", "RULE_VIOLATED"]


def test_each_sample_is_compared_with_the_one_before_it():
    chain = ruled("require telemetry.km >= before.telemetry.km")
    assert chain.submit(samples(km={10: 5, 11: 6})).committed
    assert chain.outcome(samples(km={12: 9, 13: 8, 14: 10})) == "RULE_VIOLATED"
    assert chain.outcome(samples(km={12: 5, 13: 10})) == "RULE_VIOLATED"


def test_a_late_sample_is_compared_with_the_latest():
    chain = ruled("require telemetry.soh <= before.telemetry.soh")
    chain.submit(samples(soh={100: 85}))
    assert chain.outcome(samples(soh={0: 65})) == "RULE_VIOLATED"
    assert chain.submit(samples(soh={0: 95, 1: 90})).committed


def test_a_comparison_with_the_previous_value_fires_at_every_change():
    chain = ruled("when state != before.state then raise moved([before.state, state])")
    results = [chain.submit(update("pump", set_("state", each))) for each in "abbc"]
    assert [it[2] for result in results for it in raised(result)] == [["a", "b"], ["b", "c"]]


def test_has_says_whether_there_was_a_previous_value():
    chain = ruled("when has(serial) && !has(before.serial) then raise named")
    results = [chain.submit(update("pump", set_("serial", each))) for each in (1, 2)]
    assert [len(raised(each)) for each in results] == [1, 0]


def test_a_firing_cannot_break_a_comparison_with_the_previous_value():
    chain = ruled("require cycles >= before.cycles", "when reset then set cycles = 0")
    result = chain.submit(update("pump", set_("cycles", 5), set_("reset", True)))
    assert fired(result) == ["utility/b@1 pump RULE_VIOLATED"]


# A related twin, and rights.

LIMIT = "require !has(pressure) || pressure <= related(feeds).most"


def fed(body=LIMIT, **options):
    chain = ruled(body, **options)
    tanks = [create("tank", set_("most", 10)), create("vat", set_("most", 99))]
    assert chain.submit(*tanks, relate("pump", "feeds", "tank")).committed
    return chain


def pressure(chain, value):
    return chain.outcome(update("pump", set_("pressure", value)))


def test_a_requirement_reads_the_related_twin():
    chain = fed()
    assert [pressure(chain, 10), pressure(chain, 11)] == ["COMMITTED", "RULE_VIOLATED"]


def test_neither_removing_the_relationship_nor_adding_a_second_gets_around_it():
    chain = fed()
    pressure(chain, 10)
    away, other = unrelate("pump", "feeds", "tank"), relate("pump", "feeds", "vat")
    assert [chain.outcome(away), chain.outcome(other)] == ["RULE_VIOLATED"] * 2
    assert chain.submit(relate("pump", "near", "vat"), away, other).committed
    assert pressure(chain, 50) == "COMMITTED"


def test_a_related_twin_is_read_with_the_rights_of_the_rule():
    chain = fed(by=MAKER)
    assert pressure(chain, 1) == "RULE_VIOLATED"
    assert detail(chain).endswith("lacks the right to read reported/most at the target of feeds")
    chain.submit(put_rule("tank", "member:maker", Permission.READ))
    assert pressure(chain, 1) == "COMMITTED"


def test_an_owner_cannot_aim_a_rule_at_a_twin_that_it_may_not_read_itself():
    chain = ruled("when go then set copy = related(feeds).secret", by=MAKER)
    chain.submit(create("safe", set_("secret", 7)), by=[MAKER])
    chain.submit(
        relate("pump", "feeds", "safe"), put_rule("pump", "member:maker", Permission.WRITE)
    )
    assert fired(chain.submit(update("pump", set_("go", True)))) == ["maker/a@1 pump RULE_ERROR"]


def test_twins_that_read_each_other_are_each_read_once():
    chain = ruled("require !has(related(peer).x) || x <= related(peer).x + 1")
    made = [update("pump", set_("x", 1)), create("twin", set_("x", 1), model=MODEL)]
    links = [relate("pump", "peer", "twin"), relate("twin", "peer", "pump")]
    assert chain.submit(*made, *links).committed
    assert chain.outcome(update("pump", set_("x", 3))) == "RULE_VIOLATED"


def test_a_partners_rule_reads_and_raises_without_a_grant_and_despite_a_revocation():
    chain = ruled("require telemetry.t <= 100", WARM, by=MAKER)
    rights = (Permission.READ, Permission.WRITE)
    chain.submit(put_rule("pump", "member:maker", *rights, effect=Effect.REVOKE))
    assert raised(chain.submit(samples(t={0: 99}))) == [("warm", 0, 99)]


def test_a_partners_rule_sets_nothing_without_a_grant():
    chain = ruled("when go then set x = 1", by=MAKER)
    assert fired(chain.submit(update("pump", set_("go", True)))) == ["maker/a@1 pump ACCESS_DENIED"]
