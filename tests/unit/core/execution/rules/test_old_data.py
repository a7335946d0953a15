"""Under protocol 3 old data commands no machine, and is no sign of life."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, START_US
from tests.support.execution.contracts import MINUTE_US, PAST_US, at, raised, ruled, samples
from tests.support.execution.protocol_2 import correcting
from tests.support.execution.ruling import adopt, reported
from tests.support.ledger.wire import create, delete, delete_rule, put_rule, relate, set_, update
from tests.support.reference.comparison import Both
from twinledger.client.operations import accept_rule, disable_rule, trigger_rule
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.series.corrections import SampleChange

STOP = "when telemetry.t > 100 then send stop within 5m raise hot"
CUT_OUT = 'when telemetry.t > 100 then set desired.power = 0, state = "hot"'
TRIGGER = trigger_rule("utility/a", "pump")
SENT, RAISED = "COMMAND_SENT", "EVENT_RAISED"


def under_3(*bodies):
    """The independent implementation executes each block too."""
    return ruled(*bodies, chain=Both(), protocol=3)


def live(**series):
    return samples(start_us=START_US, **series)


def did(result):
    """Each firing's events, followed by the code for what it left out."""
    assert result.committed, result.outcome
    assert not any(each.failed for each in result.firings)
    return [
        [*(str(it.kind) for it in each.events), *filter(None, [each.code])]
        for each in result.firings
    ]


def test_history_raises_its_alarm_and_the_receipt_says_that_the_command_was_left_out():
    result = under_3(STOP).submit(samples(t={0: 130, 5: 60}))
    assert did(result) == [[RAISED, "DEADLINE_PASSED"]]
    assert raised(result) == [("hot", 0, None)]
    assert result.firings[0].has_left_out
    assert result.firings[0].detail == "the time for the command stop has passed"


def test_protocol_2_keeps_its_meaning():
    assert did(ruled(STOP).submit(samples(t={0: 130, 5: 60}))) == [[SENT, RAISED]]


def test_edition_1_leaves_a_command_out_and_makes_up_for_it():
    chain = under_3()
    adopt(chain, f"edition 1 {STOP}")
    assert did(at(chain, 60, live(t={10: 130}))) == [[RAISED, "DEADLINE_PASSED"]]
    assert did(at(chain, 60, live(t={20: 130}))) == []
    assert did(at(chain, 61, live(t={61: 130}))) == [[SENT]]
    assert did(at(chain, 62, live(t={62: 130}))) == []
    assert chain.state.get(b"watch/pump/utility/rule") is None


def test_in_edition_1_a_debt_outlasts_the_dead_time_and_paying_it_starts_none():
    chain = under_3()
    adopt(chain, f"edition 1 {STOP}".replace("then", "at most once in 1h then"))
    at(chain, 60, live(t={10: 130}))
    at(chain, 60, live(t={20: 60}))
    assert did(at(chain, 61, live(t={61: 130}))) == [[SENT]]
    at(chain, 62, live(t={62: 60}))
    assert did(at(chain, 71, live(t={71: 130}))) == [[SENT, RAISED]]


@pytest.mark.parametrize(("minute", "is_sent"), [(64.99, True), (65, False)])
def test_within_counts_from_the_time_of_the_sample(minute, is_sent):
    result = at(under_3(STOP), minute, live(t={60: 130, 61: 60}))
    assert (SENT in did(result)[0]) == is_sent


def test_a_backlog_that_is_still_hot_now_stops_the_machine():
    result = at(under_3(STOP), 60, live(t={10: 130, 59: 131}))
    assert did(result) == [[SENT, RAISED]]


@pytest.mark.parametrize("duration", ["", "for 2m"])
@pytest.mark.parametrize(
    "batches",
    [
        [{40: 130, 59: 130, 60: 99}],
        [{40: 130, 45: 130}, {59: 130, 60: 99}],
        [{60: 99}, {40: 130, 45: 130, 59: 130}],
        [{60: 99}, {40: 130, 45: 130}, {58: 130}, {59: 130}],
    ],
    ids=["one batch", "two", "live data first", "live data first, then several"],
)
def test_a_recent_sample_sends_although_the_run_began_long_ago_and_has_ended(batches, duration):
    chain = under_3(STOP.replace("then", f"{duration} then"))
    assert sum(SENT in it for each in batches for it in did(at(chain, 60, live(t=each)))) == 1


def test_a_waiting_run_remembers_the_recent_reading_behind_a_derived_value():
    chain = under_3("when hot for 30m then send stop within 5m", "derive hot = telemetry.t > 100")
    at(chain, 60, live(t={50: 130}))
    at(chain, 61, live(t={61: 130}))
    assert sends(at(chain, 100, live(t={100: 60})))


def test_the_first_timely_sample_of_the_run_sends_each_command_that_is_owed_once():
    chain = under_3(f"{STOP} send call within 30m send log within 1d")
    assert did(at(chain, 60, live(t={10: 130}))) == [[RAISED, SENT, "DEADLINE_PASSED"]]
    assert did(at(chain, 60, live(t={20: 130}))) == []
    assert did(at(chain, 60, live(t={40: 130}))) == [[SENT, "DEADLINE_PASSED"]]
    assert did(at(chain, 60, live(t={59: 130}))) == [[SENT]]
    assert did(at(chain, 61, live(t={61: 130}))) == []
    assert chain.state.get(b"watch/pump/utility/a") is None


@pytest.mark.parametrize("edition", [1, 2])
def test_nothing_is_owed_once_the_run_has_ended(edition):
    chain = under_3()
    adopt(chain, f"edition {edition} {STOP}", "a")
    at(chain, 60, live(t={10: 130}))
    assert did(at(chain, 60, live(t={59: 60}))) == []
    assert chain.state.get(b"watch/pump/utility/a") is None


@pytest.mark.parametrize("batches", [[{30: 130, 35: 60}], [{35: 60}, {30: 130}]])
def test_the_dead_time_of_an_old_firing_does_not_keep_a_hot_machine_running(batches):
    then = "then send stop within 5m set desired.power = 0 raise hot"
    chain = under_3(f"when telemetry.t > 100 at most once in 1h {then}")
    assert [it for each in batches for it in did(at(chain, 60, live(t=each)))] == [
        [RAISED, "DEADLINE_PASSED"]
    ]
    assert did(at(chain, 61, live(t={61: 130}))) == [[SENT, "TWIN_UPDATED"]]
    assert did(at(chain, 64, live(t={62: 60, 63: 130}))) == []


def test_a_late_trigger_makes_no_reading_old_and_a_timely_one_makes_none_new():
    rule = "when telemetry.t > 100 for 10m then send stop within 1m"
    chain = under_3(rule)
    at(chain, 60, live(t={60: 130}))
    assert did(at(chain, 90, TRIGGER)) == [[SENT]]
    chain = under_3(rule)
    at(chain, 60, samples(t={0: 130}))
    assert did(at(chain, 70, TRIGGER)) == [["DEADLINE_PASSED"]]
    assert did(at(chain, 71, live(t={71: 130}))) == [[SENT]]


def test_a_value_that_is_derived_from_an_old_sample_is_old_too():
    rules = "derive hot = telemetry.t > 100", "when hot then send stop within 5m"
    assert did(under_3(*rules).submit(samples(t={0: 130})))[1] == ["DEADLINE_PASSED"]


def sends(result):
    return any(SENT in each for each in did(result))


@pytest.mark.parametrize(
    "rules",
    [
        ["derive hot = telemetry.t > 100", "when hot"],
        ["derive f = telemetry.t * 2", "derive hot = f > 200", "when hot"],
        ["derive level = telemetry.t > 100 ? 2 : 1", "when level == 2"],
    ],
    ids=["derived", "twice", "compared"],
)
def test_a_live_reading_pays_although_the_derived_value_stays_the_same(rules):
    chain = under_3(*rules[:-1], f"{rules[-1]} then send stop within 5m")
    assert not sends(at(chain, 60, live(t={54: 130})))
    assert not sends(at(chain, 60, live(other={60: 130})))
    assert sends(at(chain, 61, live(t={61: 130})))
    assert not sends(at(chain, 62, live(t={62: 130})))


@pytest.mark.parametrize(
    "rules",
    [
        ["when telemetry.a > 100 || telemetry.b > 100"],
        ["when !(telemetry.a <= 100 && telemetry.b <= 100)"],
        ["derive hot = telemetry.a > 100 || telemetry.b > 100", "when hot"],
    ],
    ids=["either", "not both", "derived"],
)
def test_a_cool_sensor_does_not_vouch_for_the_old_reading_of_another(rules):
    chain = under_3(*rules[:-1], f"{rules[-1]} then send stop within 5m")
    assert not sends(chain.submit(samples(a={0: 130})))
    assert not sends(at(chain, 60, live(b={60: 20})))
    assert sends(at(chain, 61, live(b={61: 130})))


@pytest.mark.parametrize("condition", ["telemetry.a > 100 || telemetry.b > 100", "hot == true"])
def test_nor_does_it_in_the_same_transaction(condition):
    derive = "derive hot = telemetry.a > 100 || telemetry.b > 100"
    chain = under_3(derive, f"when {condition} then send stop within 5m")
    assert not sends(at(chain, 60, live(a={0: 130}, b={60: 20})))
    assert sends(at(chain, 61, live(a={61: 130})))


def with_tank(condition, *rules):
    """The pump stops by a condition on the tank that it feeds, which has the other rules."""
    chain = under_3(f"when {condition} then send stop within 5m")
    assert chain.submit(create("tank", model="Tank"), relate("pump", "feeds", "tank")).committed
    for name, body in zip("xyz", rules, strict=False):
        adopt(chain, f"edition 2 {body}", name, 'model "Tank"')
    return chain


def tank(**series):
    return samples("tank", START_US, **series)


@pytest.mark.parametrize("look", [TRIGGER, update("pump", set_("x", 1))], ids=["trigger", "write"])
@pytest.mark.parametrize(
    "rules",
    [
        ["related(feeds).telemetry.t > 100"],
        ["related(feeds).hot", "derive hot = telemetry.t > 100"],
        ["related(feeds).hot", "when telemetry.t > 100 then set hot = true"],
    ],
    ids=["sample", "derived", "set"],
)
def test_a_related_sample_is_as_old_as_it_was_at_its_series_last_write(rules, look):
    chain = with_tank(*rules)
    at(chain, 60, tank(t={40: 130}))
    assert did(at(chain, 60, look)) == [["DEADLINE_PASSED"]]
    assert at(chain, 61, TRIGGER).outcome == "RULE_NOT_DUE"
    at(chain, 62, tank(t={62: 130}))
    assert did(at(chain, 90, look)) == [[SENT]]
    assert at(chain, 91, TRIGGER).outcome == "RULE_NOT_DUE"
    chain = with_tank(*rules)
    at(chain, 60, tank(t={60: 130}))
    at(chain, 64, tank(t={10: 20}))
    assert did(at(chain, 90, look)) == [[SENT]]
    chain = with_tank(*rules)
    at(chain, 60, tank(t={60: 130}))
    at(chain, 66, tank(t={10: 20}))
    assert did(at(chain, 90, look)) == [["DEADLINE_PASSED"]]


@pytest.mark.parametrize(("later", "is_sent"), [(-50, False), (65, True)])
def test_a_duration_that_a_related_old_reading_began_sends_only_after_a_recent_one(later, is_sent):
    chain = with_tank("related(feeds).telemetry.t > 100 for 10m")
    at(chain, 60, tank(t={-60: 130}))
    at(chain, 60, TRIGGER)
    at(chain, 65, tank(t={later: 130}))
    assert sends(at(chain, 70, TRIGGER)) == is_sent


def test_a_related_limit_that_was_set_in_time_does_not_vouch_for_an_old_sample():
    chain = with_tank("telemetry.t > related(feeds).limit")
    at(chain, 59, update("tank", set_("limit", 100)))
    assert not sends(at(chain, 60, live(t={0: 130})))
    assert at(chain, 61, TRIGGER).outcome == "RULE_NOT_DUE"


def test_a_value_that_a_rule_has_set_is_as_old_as_the_readings_behind_it():
    latch = "when related(feeds).telemetry.t > 100 then set hot = true"
    chain = with_tank("hot for 1m")
    adopt(chain, f"edition 2 {latch}", "latch")
    at(chain, 60, tank(t={-60: 130}))
    at(chain, 60, trigger_rule("utility/latch", "pump"))
    at(chain, 60, TRIGGER)
    assert did(at(chain, 61, TRIGGER)) == [["DEADLINE_PASSED"]]
    at(chain, 62, tank(t={62: 130}))
    assert did(at(chain, 62, TRIGGER)) == [[SENT]]


@pytest.mark.parametrize(
    ("condition", "steps"),
    [
        ("!has(related(feeds).permit)", [update("tank", delete("permit"))]),
        ("!has(permit)", [update("pump", delete("permit"))]),
        (
            "related(feeds).trip && related(feeds).telemetry.t > 5",
            [update("tank", set_("trip", True)), tank(t={-30: 9})],
        ),
        ("related(cools).permit", [relate("pump", "cools", "tank")]),
        ("int(now) % 120 < 60 && now > timestamp(first)", []),
    ],
    ids=["related deletion", "deletion", "old reading afterwards", "relationship", "clock"],
)
def test_an_imported_setting_keeps_back_no_command_that_has_a_recent_cause(condition, steps):
    chain = with_tank(f"auto && {condition}")
    at(chain, 1, *[update(each, set_("permit", True)) for each in ("pump", "tank")])
    at(chain, 2, observed(-500, set_("auto", True), set_("first", START_US // 10**6 + 600)))
    results = [at(chain, 60, each) for each in (*steps, TRIGGER)] + [at(chain, 61, TRIGGER)]
    assert sum(sends(each) for each in results if each.committed) == 1


def test_a_schedule_goes_on_although_it_was_switched_on_by_a_late_update():
    window = f"on && (int(now) - {START_US // 10**6}) % 3600 >= 1800"
    rules = f"when {window} then send stop within 5m", f"derive desired.power = {window}"
    chain = under_3(*rules, f"derive lit = {window}", "when lit then send stop within 5m")
    at(chain, 45, observed(30, set_("on", True)))
    for minute in (70, 100):
        result = at(chain, minute, update("pump", set_("x", minute)))
    assert (did(result).count([SENT]), power(chain)) == (2, True)


def test_a_value_that_a_rule_has_set_counts_although_an_old_sample_follows_before_the_trigger():
    rule = "when alarm && telemetry.t > 5 for 1m then send stop within 5m"
    chain = under_3(rule, "when door then set alarm = true")
    at(chain, 60, update("pump", set_("door", True)))
    at(chain, 61, live(t={-30: 9}))
    assert sends(at(chain, 63, TRIGGER))


def test_a_recent_step_sends_although_only_an_old_value_is_true_afterwards():
    chain = under_3("when telemetry.t - before.telemetry.t > 50 || a then send stop within 5m")
    at(chain, 50, live(t={50: 0}))
    assert not sends(at(chain, 59, observed(0, set_("a", True))))
    assert sends(at(chain, 60, live(t={60: 60})))


def test_a_rule_learns_nothing_of_a_series_behind_a_value_unless_it_may_read_it():
    chain = under_3("derive hot = telemetry.secret > 100")
    chain.submit(put_rule("pump", "member:maker", Permission.COMMAND))
    adopt(chain, "edition 2 when hot then send stop within 5m", "m", by=MAKER)
    assert sends(at(chain, 60, live(secret={10: 130})))
    assert not at(chain, 64, live(secret={63: 131})).firings


@pytest.mark.parametrize("edition", [1, 2])
def test_live_data_costs_no_more_work_than_under_protocol_2(edition):
    def work(protocol):
        chain = ruled("derive hot = telemetry.t > 100", chain=Both(), protocol=protocol)
        adopt(chain, f"edition {edition} when hot then send stop within 5m")
        adopt(chain, f"edition {edition} derive desired.power = hot ? 0 : 1", "power")
        for minute in (60, 130, 131):
            at(chain, minute, live(t={minute: minute}))
            yield chain.second.consumed_work

    assert list(work(3)) == list(work(2))


def test_a_related_value_from_a_hidden_series_counts_as_recent():
    chain = with_tank("false", "derive hot = telemetry.t > 100 || telemetry.secret > 100")
    for path in ("reported/hot", "telemetry/t"):
        chain.submit(put_rule("tank", "member:maker", Permission.READ, path=path))
    chain.submit(put_rule("pump", "member:maker", Permission.COMMAND))
    adopt(chain, "edition 2 when related(feeds).hot then send stop within 5m", "m", by=MAKER)
    at(chain, 60, tank(t={-60: 130}, secret={60: 130}))
    assert sends(at(chain, 61, trigger_rule("maker/m", "pump")))


def test_a_debt_ends_with_its_acceptance():
    chain = under_3(STOP)
    at(chain, 60, live(t={10: 130}))
    assert at(chain, 60, disable_rule("utility/a")).committed
    assert at(chain, 60, accept_rule("utility/a", 1)).committed
    assert did(at(chain, 61, live(t={61: 130}))) == []


def test_a_value_that_the_rule_of_another_twin_has_set_counts_as_recent():
    """No reading of that twin could make up for the command."""
    chain = under_3("when hot for 1m then send stop within 5m")
    chain.submit(create("tank", model="Tank"), relate("tank", "feeds", "pump"))
    adopt(chain, "when telemetry.t > 100 then set hot = true on feeds", "x", 'model "Tank"')
    at(chain, 60, tank(t={0: 130}))
    at(chain, 60, TRIGGER)
    assert sends(at(chain, 61, TRIGGER))


def test_rules_that_cost_too_much_to_follow_keep_back_neither_the_write_nor_the_command():
    small = Both(replace(DEFAULT_LIMITS, max_block_work=20_000))
    derive = f'derive hot = telemetry.t > 100 && "{"x" * 1_000}" != "{"y" * 1_000}"'
    chain = ruled(derive, "when hot then send stop within 5m", chain=small, protocol=3)
    assert sends(at(chain, 60, live(t={0: 130})))


def observed(minute, *changes):
    return update("pump", *changes, observed=START_US + minute * MINUTE_US)


@pytest.mark.parametrize(("due", "is_sent"), [(30, False), (70, True)])
def test_a_deadline_that_old_data_has_set_commands_if_it_passes_afterwards(due, is_sent):
    chain = under_3("when int(now) > due then send stop within 5m")
    results = [at(chain, 60, observed(0, set_("due", START_US // 10**6 + 60 * due)))]
    results.append(at(chain, 90, TRIGGER))
    assert any(sends(each) for each in results if each.committed) == is_sent


@pytest.mark.parametrize("condition", ["telemetry.t > 100 && x == 1", "telemetry.t > 100 * x"])
def test_a_heartbeat_does_not_vouch_for_an_old_sample(condition):
    chain, beat = under_3(f"when {condition} then send stop within 5m"), set_("x", 1)
    chain.submit(update("pump", beat))
    assert not sends(chain.submit(samples(t={0: 130})))
    assert not sends(at(chain, 60, update("pump", beat)))
    assert sends(at(chain, 61, live(t={61: 130})))


def test_a_property_that_came_late_pays_when_it_is_written_again():
    chain = under_3("when hot && telemetry.rpm > 0 then send stop within 5m")
    chain.submit(live(rpm={0: 1_500}))
    late = update("pump", set_("hot", True))
    late.update_twin.observed_at_us = START_US
    assert not sends(at(chain, 60, late))
    assert sends(at(chain, 61, update("pump", set_("hot", True))))


def test_a_slow_series_does_not_keep_back_the_command_of_a_live_one():
    chain = under_3("when telemetry.slow > 100 && telemetry.t > 100 then send stop within 5m")
    assert not sends(at(chain, 60, live(slow={0: 130}, t={1: 130})))
    assert sends(at(chain, 61, live(t={61: 130})))


def test_a_machine_that_starts_is_stopped_if_it_was_last_known_to_be_hot():
    chain = under_3("when telemetry.t > 100 && running then send stop within 5m")
    chain.submit(samples(t={0: 130}))
    assert sends(at(chain, 60, update("pump", set_("running", True))))


@pytest.mark.parametrize(
    ("batches", "is_set"),
    [
        ([{10: 130, 15: 60}], False),
        ([{59: 60}, {48: 130}], False),
        ([{59: 60}, {58: 130}], True),
        ([{10: 130, 15: 131}], True),
        ([{58: 130, 59: 60}], True),
    ],
    ids=["old", "late", "late but recent", "nothing newer says otherwise", "a live batch"],
)
def test_no_desired_value_is_set_over_newer_readings(batches, is_set):
    chain = under_3(CUT_OUT)
    results = [did(at(chain, 60, live(t=each))) for each in batches]
    assert results[-1] == [["TWIN_UPDATED", *["VALUE_IS_LATE"] * (not is_set)]]
    assert reported(chain, "pump") == {"state": "hot"}
    assert reported(chain, "pump", "desired") == ({"power": 0} if is_set else {})


def power(chain):
    return reported(chain, "pump", "desired")["power"]


def test_a_derived_desired_value_follows_the_latest_sample_whatever_comes_late():
    chain = under_3("derive desired.power = telemetry.t > 100 ? 0 : 1")
    chain.submit(samples(t={0: 60, 1: 61, 2: 62}))
    hour = [(PAST_US + each * MINUTE_US, 60 + each) for each in range(3)]
    for change in (SampleChange(*hour[1], 130, False), SampleChange(*hour[0], None, True)):
        assert chain.submit(*correcting("pump", "t", hour, change)).committed
        hour[1] = hour[1][0], 130
        assert power(chain) == 1
    chain.submit(samples(t={-1: 130}))
    assert power(chain) == 1


def test_a_value_that_a_rule_has_set_counts_as_recent_once_its_condition_has_ended():
    chain = under_3(
        "when telemetry.t > 100 then set hot = true", "derive desired.power = hot ? 0 : 1"
    )
    at(chain, 1, update("pump", set_("hot", False)))
    at(chain, 60, live(t={40: 130, 59: 130, 60: 60}))
    assert power(chain) == 0


@pytest.mark.parametrize(
    "rule",
    [
        "derive desired.power = hot ? 0 : 1",
        "edition 2 when hot then set desired.power = 0",
        "edition 1 when hot then set desired.power = 0",
    ],
)
def test_an_old_update_that_replaces_a_newer_one_sets_no_desired_value(rule):
    chain = under_3()
    adopt(chain, rule)
    at(chain, 50, update("pump", set_("hot", False)))
    assert did(at(chain, 60, observed(10, set_("hot", True)))) == [["VALUE_IS_LATE"]]
    assert did(at(chain, 61, update("pump", set_("x", 1)))) == []
    at(chain, 62, observed(62, set_("hot", True)))
    assert power(chain) == 0


def test_a_corrected_sample_commands_nothing():
    chain = under_3(f"{CUT_OUT} send stop within 5m")
    chain.submit(samples(t={0: 60, 1: 61}))
    hour = [(PAST_US, 60), (PAST_US + MINUTE_US, 61)]
    result = chain.submit(*correcting("pump", "t", hour, SampleChange(PAST_US, 60, 130, False)))
    assert did(result) == [["TWIN_UPDATED", "DEADLINE_PASSED"]]
    assert reported(chain, "pump", "desired") == {}


def test_each_related_twin_gets_only_what_is_not_left_out():
    stop = "when telemetry.t > 100 then send stop on each includes within 5m"
    chain = under_3(f"{CUT_OUT} on each includes", stop)
    chain.submit(create("part"), relate("pump", "includes", "part"))
    result = chain.submit(samples(t={0: 130, 5: 60}))
    assert did(result) == [["VALUE_IS_LATE"], ["DEADLINE_PASSED"], ["TWIN_UPDATED"]]
    assert (reported(chain, "part"), reported(chain, "part", "desired")) == ({"state": "hot"}, {})


def with_parts(chain, count):
    parts = [f"part-{number:02}" for number in range(count)]
    for each in parts:
        assert chain.submit(create(each), relate("pump", "includes", each)).committed
    return parts


def test_old_data_does_not_cancel_a_recall_that_is_under_way():
    small = Both(replace(DEFAULT_LIMITS, max_block_work=30_000))
    chain = ruled(f"{CUT_OUT} on each includes", chain=small, protocol=3)
    parts = with_parts(chain, 24)
    at(chain, 60, live(t={60: 130}))
    assert reported(chain, parts[-1], "desired") == {}
    assert did(at(chain, 60, samples(t={0: 130, 5: 60}))) == [["VALUE_IS_LATE"]]
    while at(chain, 61, TRIGGER).committed:
        pass
    assert all(reported(chain, each, "desired") == {"power": 0} for each in parts)


@pytest.mark.parametrize(
    "batches",
    [[{60: 130}, {-600: 130}], [{30: 130, 35: 60}, {60: 130}]],
    ids=["old data follows", "the desired value is made up for"],
)
def test_a_skipped_twin_still_gets_every_value(batches):
    chain = under_3(CUT_OUT.replace("then", "at most once in 1h then") + " on each includes")
    [part], operators = with_parts(chain, 1), "member:utility:operator"
    chain.submit(put_rule(part, operators, Permission.WRITE, effect=Effect.REVOKE))
    assert all(at(chain, 60, live(t=each)).firings for each in batches)
    assert reported(chain, part) == {}
    assert at(chain, 61, delete_rule(part, operators, effect=Effect.REVOKE), TRIGGER).committed
    assert reported(chain, part) == {"state": "hot"}
    assert reported(chain, part, "desired") == {"power": 0}


def test_a_rule_with_terms_has_not_failed_by_leaving_something_out():
    result = under_3(f"follows the twin {STOP}").submit(samples(t={0: 130}))
    assert raised(result) == [("hot", 0, None)]


def test_old_samples_neither_put_off_a_silence_nor_end_it():
    chain = under_3("when silent(telemetry.t) for 1h then raise quiet")
    at(chain, 60, live(t={60: 1}))
    at(chain, 100, live(t={30: 1}))
    assert raised(at(chain, 121, TRIGGER), START_US) == [("quiet", 120, None)]
    assert raised(at(chain, 400, live(t={200: 1}))) == []
    assert raised(at(chain, 401, update("pump", set_("x", 1)))) == []
    assert at(chain, 500, TRIGGER).outcome == "RULE_NOT_DUE"
    at(chain, 510, live(t={505: 1}))
    assert raised(at(chain, 571, TRIGGER), START_US) == [("quiet", 570, None)]


def test_a_value_that_a_rule_sets_is_a_sign_of_life_when_it_is_set():
    beat = "when telemetry.t > 100 then set seen = true"
    chain = under_3("when silent(seen) for 1h then raise quiet", beat)
    at(chain, 1, TRIGGER)
    assert raised(at(chain, 70, live(t={69: 130})))
    assert raised(at(chain, 131, TRIGGER), START_US) == [("quiet", 130, None)]


def test_an_old_update_neither_puts_off_a_silence_nor_brings_it_forward_nor_ends_it():
    chain = under_3("when silent(x) for 1h then raise quiet")
    at(chain, 60, update("pump", set_("x", 1)))
    at(chain, 90, update("pump", set_("x", 1)))
    assert raised(at(chain, 130, observed(30, set_("x", 2)))) == []
    assert raised(at(chain, 151, TRIGGER), START_US) == [("quiet", 150, None)]
    assert raised(at(chain, 400, observed(200, set_("x", 3)))) == []
    assert at(chain, 500, TRIGGER).outcome == "RULE_NOT_DUE"


@pytest.mark.parametrize("has_sent", [True, False])
def test_late_samples_send_one_command_in_a_dead_time(has_sent):
    chain = under_3("when telemetry.t > 100 at most once in 1h then send stop within 5m")
    steps = [(40, {40: 130})] * has_sent
    steps += [(60, {60: 20}), (61, {50: 130, 58: 130}), (62, {62: 130})]
    assert sum(sends(at(chain, minute, live(t=values))) for minute, values in steps) == 1


def test_a_late_run_does_not_pay_again_what_the_present_one_has_paid_in_a_dead_time():
    chain = under_3("when telemetry.t > 100 at most once in 1h then send stop within 5m")
    steps = (61, {57: 20}), (63, {56: 130, 59: 130, 61: 20}), (64, {60: 130})
    assert sum(sends(at(chain, minute, live(t=values))) for minute, values in steps) == 1


def test_a_flag_that_a_related_duration_sets_counts_although_a_slow_sample_came_meanwhile():
    flag = "when door for 10m then set alarm = true"
    chain = with_tank("related(feeds).alarm && telemetry.lab > 5", flag)
    at(chain, 60, update("tank", set_("door", True)))
    at(chain, 65, live(lab={30: 9}))
    at(chain, 70, trigger_rule("utility/x", "tank"))
    assert sends(at(chain, 70, TRIGGER))
