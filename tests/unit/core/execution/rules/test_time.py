"""Durations, silence and deadlines, and the triggers that have the ledger look at its clock."""

import pytest

from tests.support.execution.chain import MAKER, START_US
from tests.support.execution.contracts import MINUTE_US, PAST_US, at, raised, ruled, samples
from tests.support.execution.protocol_2 import admitted, correcting
from tests.support.execution.ruling import adopt, fired
from tests.support.ledger.wire import create as create_twin
from tests.support.ledger.wire import relate, retire, set_, update
from twinledger.client.operations import accept_rule, disable_rule, trigger_rule
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.series.corrections import SampleChange

LONG = "when telemetry.t > 8 for 10m then raise long(telemetry.t)"
SILENT = "when silent(telemetry.t) for 1h then raise offline"
OVERDUE = 'when state == "open" && now > due then raise overdue'
TRIGGER = trigger_rule("utility/a", "pump")


def live(chain, minute, value):
    return raised(at(chain, minute, samples(start_us=START_US, t={minute: value})), START_US)


def triggered(chain, minute):
    """The events that another member's trigger raises, or the code of its rejection."""
    result = at(chain, minute, TRIGGER, by=[MAKER])
    return raised(result, START_US) if result.committed else result.outcome


def test_an_excursion_inside_a_batch_fires_when_it_has_lasted_and_a_short_one_does_not():
    values = {0: 9, 9: 5, 20: 9, 25: 10, 35: 11, 50: 12, 55: 5}
    assert raised(ruled(LONG).submit(samples(t=values))) == [("long", 30, 10)]


def test_a_late_excursion_lasts_across_transactions_but_not_across_a_gap():
    chain = ruled(LONG)
    chain.submit(samples(t={1_000: 5}))
    parts = [{0: 9}, {200: 9, 205: 9}, {210: 9}, {215: 9}]
    fires = [raised(chain.submit(samples(t=each))) for each in parts]
    assert fires == [[], [], [("long", 210, 9)], []]


def test_a_duration_fails_for_late_samples_that_lie_too_far_apart_to_tell():
    chain = ruled(LONG)
    chain.submit(samples(t={1_000: 5}))
    assert fired(chain.submit(samples(t={0: 15, 120: 15}))) == ["utility/a@1 pump RULE_ERROR"]


def test_two_corrected_spikes_make_no_excursion_but_a_failure():
    chain, minutes = ruled(LONG), range(0, 60, 5)
    chain.submit(samples(t=dict.fromkeys(minutes, 5)))
    hour = [(PAST_US + minute * MINUTE_US, 5) for minute in minutes]
    changes = [SampleChange(hour[at][0], 5, 9) for at in (1, 8)]
    result = chain.submit(*correcting("pump", "t", hour, *changes))
    assert fired(result) == ["utility/a@1 pump RULE_ERROR"]


def test_a_trigger_fires_a_duration_once_and_only_when_it_is_due():
    chain = ruled(LONG)
    assert live(chain, 1, 9) == []
    outcomes = [triggered(chain, minute) for minute in (10.99, 12, 13)]
    assert outcomes == ["RULE_NOT_DUE", [("long", 11, 9)], "RULE_NOT_DUE"]
    assert live(chain, 14, 9) == []


def test_a_trigger_cannot_fire_between_two_transactions_of_an_import():
    chain = ruled(LONG)
    at(chain, 1, samples(t={0: 9, 4: 9}))
    assert triggered(chain, 6.9) == "RULE_NOT_DUE"
    assert raised(at(chain, 6.95, update("pump", set_("other", 1)))) == []
    assert len(triggered(chain, 7)) == 1


def test_a_writer_whose_clock_stands_still_cannot_put_the_time_off():
    chain = ruled(LONG)
    fires = [raised(at(chain, minute, samples(t={0: 9}))) for minute in (1, 6, 11)]
    assert fires == [[], [], [("long", 10, 9)]]


def test_a_backdated_sample_does_not_end_an_excursion():
    chain = ruled(LONG)
    live(chain, 1, 9)
    live(chain, 5, 9)
    at(chain, 6, samples(start_us=START_US, t={3: 5}))
    assert triggered(chain, 12) == [("long", 11, 9)]


def test_a_sample_from_the_future_does_not_bring_the_time_forward():
    chain = ruled(LONG)
    live(chain, 1, 9)
    assert raised(at(chain, 3, samples(start_us=START_US, t={12: 9}))) == []


def test_a_property_that_stayed_too_long_fires_even_if_no_trigger_came():
    chain = ruled('when door == "open" for 10m then raise ajar(door)')
    at(chain, 1, update("pump", set_("door", "open")))
    closed = at(chain, 30, update("pump", set_("door", "shut")))
    assert raised(closed, START_US) == [("ajar", 11, "open")]


def test_silence_is_raised_once_and_again_after_the_next_sample():
    chain = ruled(SILENT)
    live(chain, 1, 5)
    live(chain, 30, 5)
    outcomes = [triggered(chain, minute) for minute in (89, 91, 500)]
    assert outcomes == ["RULE_NOT_DUE", [("offline", 90, None)], "RULE_NOT_DUE"]
    assert live(chain, 600, 5) == []
    assert triggered(chain, 661) == [("offline", 660, None)]


def test_a_sample_under_a_rule_of_silence_writes_no_record_of_the_rule():
    chain = ruled(SILENT)
    live(chain, 1, 5)
    live(chain, 2, 5)
    assert not [key for key in chain.newest.writes if key.startswith(b"watch/")]


def test_a_silence_that_nobody_triggered_is_raised_when_it_ends():
    chain = ruled(SILENT)
    live(chain, 1, 5)
    assert live(chain, 100, 5) == [("offline", 61, None)]
    assert triggered(chain, 101) == "RULE_NOT_DUE"


def test_a_sensor_that_never_spoke_is_silent_from_the_first_trigger_on():
    chain = ruled(SILENT)
    outcomes = [triggered(chain, minute) for minute in (5, 64, 66)]
    assert outcomes == [[], "RULE_NOT_DUE", [("offline", 65, None)]]


def test_silence_counts_only_while_the_rest_of_the_condition_is_true():
    chain = ruled("when silent(telemetry.t) && running for 1h then raise offline")
    live(chain, 1, 5)
    assert triggered(chain, 100) == "RULE_NOT_DUE"
    at(chain, 100, update("pump", set_("running", True)))
    assert [triggered(chain, 159), triggered(chain, 161)][1:] == [[("offline", 160, None)]]


def opened(chain, minute=10):
    due = Timestamp(START_US + minute * MINUTE_US)
    assert raised(chain.submit(update("pump", set_("state", "open"), set_("due", due)))) == []
    return chain


def test_a_deadline_fires_by_a_trigger_after_it_has_passed():
    chain = opened(ruled(OVERDUE))
    outcomes = [triggered(chain, minute) for minute in (10, 11, 12)]
    assert outcomes == ["RULE_NOT_DUE", [("overdue", None, None)], "RULE_NOT_DUE"]


def test_closing_late_does_not_outrun_the_trigger():
    closed = at(opened(ruled(OVERDUE)), 11, update("pump", set_("state", "closed")))
    assert raised(closed) == [("overdue", None, None)]


@pytest.mark.slow
def test_a_thousand_triggers_of_one_deadline_fire_once():
    chain = opened(ruled(OVERDUE))
    assert len(fired(at(chain, 11, *[TRIGGER] * 1_000))) == 1
    chain = opened(ruled(OVERDUE))
    at(chain, 10, create_twin("other"))
    blocks = [[chain.sign(TRIGGER) for _ in range(500)] for _ in range(2)]
    results = [it for block in blocks for it in chain.append(*block, time_us=chain.now_us + 1)]
    assert [each.outcome for each in results] == ["COMMITTED"] + ["RULE_NOT_DUE"] * 999


def test_a_trigger_that_is_not_due_does_not_spoil_one_that_is():
    chain = opened(ruled(OVERDUE, "when x then raise plain"))
    others = [trigger_rule(name, "pump") for name in ("utility/b", "utility/unknown")]
    assert at(chain, 11, *others).outcome == "RULE_NOT_DUE"
    assert fired(at(chain, 11, *others, TRIGGER)) == ["utility/a@1 pump"]


@pytest.mark.parametrize(
    ("role", "outcome"), [(Role.AUDITOR, "COMMITTED"), (Role.OPERATOR, "ACCESS_DENIED")]
)
def test_only_those_who_may_read_everything_can_trigger(role, outcome):
    chain = opened(ruled(OVERDUE))
    assert at(chain, 11, TRIGGER, by=[admitted(chain, "maker/mirror", role)]).outcome == outcome


def test_nothing_is_due_for_a_retired_twin():
    chain = opened(ruled(OVERDUE))
    chain.submit(retire("pump"))
    assert triggered(chain, 11) == "RULE_NOT_DUE"


def test_a_rule_that_moves_its_own_deadline_fires_at_each_one():
    chain = opened(ruled('when now > due then set due = now + duration("1h") raise tick'))
    assert [len(triggered(chain, minute)) for minute in (11, 72, 133)] == [1, 1, 1]


def test_an_effect_that_ends_the_condition_ends_its_run():
    chain = ruled("when open for 10m then raise ajar", "when shut then set open = false")
    at(chain, 1, update("pump", set_("open", True)))
    at(chain, 2, update("pump", set_("shut", True)))
    assert raised(at(chain, 20, update("pump", set_("open", True)))) == []


def test_a_change_of_the_related_twin_makes_a_trigger_due():
    chain = ruled("when related(lot).recalled then raise recalled")
    chain.submit(create_twin("lot"), relate("pump", "lot", "lot"))
    assert triggered(chain, 1) == "RULE_NOT_DUE"
    chain.submit(update("lot", set_("recalled", True)))
    assert triggered(chain, 2) == [("recalled", None, None)]


def test_triggers_report_a_failing_condition_only_once():
    chain = ruled()
    chain.submit(update("pump", set_("due", "soon")))
    adopt(chain, "edition 2 when now > due then raise overdue", "a")
    assert fired(at(chain, 1, TRIGGER)) == ["utility/a@1 pump RULE_ERROR"]
    assert triggered(chain, 2) == "RULE_NOT_DUE"


def test_a_run_begins_anew_after_the_rule_was_disabled_but_not_when_it_is_accepted_again():
    chain = ruled(LONG)
    live(chain, 1, 9)
    at(chain, 2, disable_rule("utility/a"))
    at(chain, 20, accept_rule("utility/a", 1))
    assert triggered(chain, 21) == []
    at(chain, 25, accept_rule("utility/a", 1))
    assert triggered(chain, 32) == [("long", 31, 9)]


def test_a_new_version_fires_although_the_old_one_has():
    chain = opened(ruled(OVERDUE))
    triggered(chain, 11)
    adopt(chain, f"edition 2 {OVERDUE}", "a", version=2)
    assert triggered(chain, 12) == [("overdue", None, None)]


def test_a_late_excursion_fires_once_although_its_pages_come_newest_first():
    chain = ruled(LONG)
    chain.submit(samples(t={1_000: 5}))
    pages = [{at: 9, at + 2: 9} for at in range(20, -1, -4)]
    assert [it for page in pages for it in raised(chain.submit(samples(t=page)))] == [
        ("long", 22, 9)
    ]


def test_a_rule_with_a_duration_fires_after_an_effect_by_a_trigger():
    chain = ruled(
        "when defective for 1s then raise broken", "when recalled then set defective = true"
    )
    at(chain, 1, update("pump", set_("recalled", True)))
    assert [len(triggered(chain, minute)) for minute in (2, 3)] == [0, 1]


def test_the_owner_cannot_keep_a_trigger_out_by_making_its_firing_costly():
    chain = ruled(
        "ends only with maker when now > due then set late = true",
        "when now > due then raise late(note)",
    )
    due, heavy = Timestamp(START_US + MINUTE_US), "!has(late) || items.all(a, items.all(b, a == b))"
    values = {"due": due, "items": [1] * 200, "note": "x" * 200_000}
    assert chain.submit(update("pump", *map(set_, values, values.values(), strict=False))).committed
    adopt(chain, f"require {heavy}", "heavy")
    result = at(chain, 2, TRIGGER, trigger_rule("utility/b", "pump"))
    assert fired(result)[:2] == [f"utility/{each}@1 pump RULE_ERROR" for each in "ab"]
    assert raised(result) == [("rule-failed", None, "utility/a@1")]


def test_a_twin_for_which_a_condition_takes_too_many_steps_can_be_repaired():
    chain = ruled("when now > timestamp(0) && items.all(a, items.all(b, a == b)) then raise hit")
    assert fired(chain.submit(update("pump", set_("items", [1] * 200)))) == [
        "utility/a@1 pump RULE_ERROR"
    ]
    assert raised(chain.submit(update("pump", set_("items", [1])))) == [("hit", None, None)]
