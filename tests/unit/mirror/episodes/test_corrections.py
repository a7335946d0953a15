"""What corrections and later readings make of an alarm, in a live mirror and in a rebuilt one."""

import pytest

from tests.support.execution.chain import MAKER
from tests.support.execution.ruling import MODEL
from tests.support.mirror.alarm_stories import FIRST, WITHDRAWN, Story, listed, play
from tests.support.mirror.episodes import at
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.alarms import queries, sentences
from twinledger.mirror.episodes import keeper, past

pytestmark = pytest.mark.slow

WARM = "telemetry.heat > 8 for 10m"
TOTAL = "telemetry.heat > 8 for 25m in total"


def send(tick, samples):
    return tick, "send", "heat", [*samples.items()]


def change(tick, minute, old, new):
    return tick, "change", "heat", minute, old, new


def outcome(box, *steps, condition=WARM, rebuilds=True):
    """Returns the state, the figures and the earlier figures of each alarm."""
    stories = {"case": Story(condition, steps)}
    play(box, stories, box.settle)
    live = listed(box, stories)
    if rebuilds:
        box.rebuild()
        assert listed(box, stories) == live
    return [(it.state, it.figures, it.before) for it in live["case"]]


def test_a_late_reading_refutes_an_alarm_that_a_correction_has_made(box):
    steps = send(3, {1: 4.0, 2: None}), change(20, 2, None, 12.0), send(30, {9: 4.0})
    assert outcome(box, *steps) == []


def test_a_correction_that_was_taken_back_is_not_shown(box):
    steps = send(20, {1: 12.0, 15: 4.0}), change(21, 1, 12.0, 9.0), change(22, 1, 9.0, 12.0)
    assert outcome(box, *steps) == [("open", (1, 15, 12), None)]


@pytest.mark.parametrize("condition", [WARM, TOTAL])
def test_an_alarm_between_two_corrections_is_open_despite_an_earlier_closing(box, condition):
    steps = send(40, {1: 4.0, 31: 4.0}), (41, "close"), change(42, 1, 4.0, 12.0)
    steps += (change(43, 1, 12.0, 5.0),)
    assert outcome(box, *steps, condition=condition) == [("open", None, (1, 31, 12))]


def test_a_reading_in_order_refutes_an_episode_between_two_corrections(box):
    steps = send(1, {1: 4.0}), change(20, 1, 4.0, 12.0), change(21, 1, 12.0, 4.0)
    assert outcome(box, *steps, send(30, {8: 4.0})) == []


@pytest.mark.parametrize("condition", [WARM, TOTAL])
def test_an_upload_that_ended_out_of_range_counted_only_up_to_its_last_reading(box, condition):
    steps = send(500, {1: 9.0, 15: 9.0, 30: 9.0}), change(900, 30, 9.0, 4.0)
    assert [it[:2] for it in outcome(box, *steps, condition=condition)] == [("open", (1, 30, 9))]
    assert [it.recorded_held_us for it in box.alarms()] == [29 * MINUTE_US]
    with box.view() as view:
        text = sentences.correction(*queries.page(view).items)
    assert "Before: 29 minutes, peak 9, without an end. After: 29 minutes, peak 9." in text


def test_a_later_upload_is_no_part_of_an_alarm_that_was_withdrawn(box):
    steps = [send(500, {0: 4.0, 1: 9.0, 15: 9.0})]
    steps += [change(900, it, 9.0, WITHDRAWN) for it in (1, 15)]
    steps += (901, "close"), send(950, {600: 12.0, 620: 12.0, 640: 4.0})
    assert outcome(box, *steps) == [("closed", None, (1, None, 9)), ("open", (600, 640, 12), None)]


@pytest.mark.parametrize(("new", "version", "count"), [(30.0, 1, 1), (9.0, 1, 0), (30.0, 2, 1)])
def test_a_closing_covers_no_worsening_correction_after_the_listing(box, new, version, count):
    box.adopt()
    box.send([(0, 12.0), (12, 12.0), (20, 4.0)])
    (alarm,), seen_us = box.alarms(), box.chain.now_us
    box.append(time_us=seen_us + MINUTE_US)
    box.change(12, 12.0, new)
    if version == 2:
        box.adopt("when telemetry.heat > 80 then raise warm", version)
    box.settle()
    box.run(op.close_alarm("box", "warm", alarm.version, seen_at=seen_us))
    assert len(box.alarms()) == count
    box.rebuild()
    assert len(box.alarms()) == count


@pytest.mark.parametrize("is_after_closing", [False, True])
def test_only_a_correction_before_its_closing_keeps_a_replaced_alarm_open(public, is_after_closing):
    public.adopt()
    public.send([(0, 12.0), (12, 12.0), (20, 4.0)])
    public.adopt("when telemetry.heat > 80 then raise warm", 2)
    (alarm,), seen_us = public.alarms(), public.chain.now_us
    public.append(time_us=seen_us + MINUTE_US)
    closing = op.close_alarm("box", "warm", alarm.version, seen_at=seen_us)
    steps = [lambda: public.change(12, 12.0, 30.0), lambda: public.run(closing)]
    for step in reversed(steps) if is_after_closing else steps:
        step()
    assert len(public.alarms()) == (not is_after_closing)
    public.rebuild()
    assert len(public.alarms()) == (not is_after_closing)


def test_a_correction_that_worsens_the_alarm_of_a_replaced_version_opens_a_new_one(box):
    box.adopt()
    box.send([(0, 12.0), (12, 12.0), (20, 4.0)])
    box.adopt(f"when {WARM} then raise warm", 2)
    box.change(12, 12.0, 30.0)
    assert sorted((it.rule_version, it.peak) for it in box.alarms()) == [(1, 12), (2, 30)]


def test_an_alarm_whose_start_is_corrected_stays_one_with_its_firing(public):
    steps = send(50, {1: 12.0, 20: 9.0, 40: 4.0}), change(51, 1, 12.0, 4.0)
    assert outcome(public, *steps) == [("open", (20, 40, 9), (1, 40, 12))]
    assert ([it.firings for it in public.alarms()], public.alarms("unfounded")) == ([1], [])


def test_a_correction_opens_no_firing_that_the_readings_have_refuted(public):
    steps = send(50, {2: 4.0, 5: 4.0, 21: 4.0}), send(51, {1: 9.0, 20: 9.0})
    assert outcome(public, *steps, change(52, 5, 4.0, 5.0)) == []
    assert len(public.alarms("unfounded")) == 1


def test_readings_that_were_corrected_in_time_add_to_no_total(box):
    steps = send(21, {1: 90.0, 11: 90.0, 21: 4.0}), change(22, 1, 90.0, 4.0)
    assert outcome(box, *steps, send(50, {40: 9.0, 48: 4.0}), condition=TOTAL) == []


def test_a_correction_that_joins_an_open_alarm_to_a_closed_one_leaves_it_open(private):
    steps = send(40, {1: 14.0, 15: 4.0}), (41, "close"), send(42, {20: 9.0, 35: 4.0})
    assert outcome(private, *steps, change(43, 15, 4.0, 9.0))[0][:2] == ("open", (1, 35, 14))


@pytest.mark.parametrize("limit", ["CORRECTIONS_MAX", "SCANS_MAX", "READINGS_MAX"])
def test_a_search_that_meets_a_limit_dismisses_no_alarm(public, monkeypatch, limit):
    monkeypatch.setattr(past, limit, 0)
    steps = send(40, {1: 4.0, 31: 4.0}), change(42, 1, 4.0, 12.0), change(43, 1, 12.0, 5.0)
    steps += (change(44, 31, 4.0, 5.0),)
    assert outcome(public, *steps, rebuilds=False) == [("open", None, (1, 31, 12))]


def test_correcting_away_an_episode_from_before_the_rule_raises_no_alarm(box):
    box.send([(0, 12.0), (12, 12.0), (20, 4.0)])
    box.adopt()
    box.change(0, 12.0, 4.0)
    assert box.alarms() == []


def test_a_refuted_alarm_does_not_pass_to_an_episode_that_has_only_begun(box):
    box.adopt()
    box.send([(0, 12.0)])
    box.settle(11)
    assert box.alarms()
    box.append(time_us=box.kept.now_us())
    box.kept.waited_us = 0
    box.send([(2, 4.0), (8, 12.0)])
    assert box.alarms() == []


def test_a_later_harmless_correction_does_not_hide_who_changed_an_alarm(box):
    box.adopt()
    box.run(op.put_rule("box", op.rule("member:maker", [*Permission])))
    if box.is_private:
        box.run(op.bind_series("box", ["heat"], ["member:utility", "member:maker"]))
    box.send([(0, 99.0), (15, 4.0)])
    first = SampleChange(at(0), 99.0, 4.0, False)
    if box.is_private:
        box.files.correct(box.slot(), first, by=MAKER)
    else:
        box.run(*box.correction("box", "heat", first), by=[MAKER])
    box.change(15, 4.0, 4.5)
    box.settle()
    with box.view() as view:
        text = sentences.correction(*queries.page(view).items)
    assert text.startswith("Corrected by maker/admin")
    assert text.endswith("After: no episode. Other corrections of that period: utility/admin.")


def test_late_readings_dismiss_the_trouble_of_dropouts_once_they_fill_them_all(box):
    box.adopt()
    box.send([(40, None), (55, 4.0), (60, None), (75, 4.0)])
    assert [it.from_us for it in box.alarms()] == [at(60)]
    box.send([(62, 4.0)])
    assert [it.from_us for it in box.alarms()] == [at(40)]
    box.send([(40, 4.0)])
    assert box.alarms() == []
    box.send([(80, None), (95, 4.0)])
    assert [it.from_us for it in box.alarms()] == [at(80)]


@pytest.mark.parametrize("condition", [WARM, TOTAL])
@pytest.mark.parametrize(
    ("last", "state"),
    [((1, 10.0, 39.0), "open"), ((31, 4.0, 9.0), "open"), ((1, 10.0, 9.0), "closed")],
)
def test_a_closed_alarm_returns_if_it_is_worse_or_longer_than_at_its_closing(
    public, condition, last, state
):
    steps = send(50, {1: 40.0, 31: 4.0, 35: 4.0, 40: 9.0, 42: 4.0}), change(51, 1, 40.0, 10.0)
    alarms = outcome(public, *steps, (52, "close"), change(53, *last), condition=condition)
    assert [it[0] for it in alarms] == [state]


def test_a_removed_episode_without_an_end_takes_in_no_later_alarm(private):
    steps = (1, "send", "limit", [(1, 0.8)]), send(2, {1: 4.0})
    steps += (20, "change", "limit", 1, 0.8, 8.0), send(99, {99: 12.0}), (100, "close")
    condition = "telemetry.heat > telemetry.limit for 10m"
    alarms = outcome(private, *steps, send(115, {110: 12.0, 115: 4.0}), condition=condition)
    assert alarms == [("closed", None, (1, None, 4)), ("open", (99, 115, 12), None)]


def test_an_alarm_that_is_shortened_block_by_block_stays_one(box):
    steps = [send(90, {1: 12.0, 20: 12.0, 40: 12.0, 60: 12.0, 80: 4.0})]
    steps += [change(91 + it / 100, it, 12.0, 4.0) for it in (20, 40, 60)]
    assert outcome(box, *steps) == [("open", (1, 20, 12), (1, 80, 12))]
    assert box.alarms("unfounded") == []


def test_a_part_that_one_correction_has_left_outlasts_a_later_one(box):
    steps = send(90, {1: 30.0, 20: 12.0, 40: 12.0, 60: 4.0}), change(91, 20, 12.0, 4.0)
    alarms = outcome(box, *steps, change(150, 1, 30.0, 4.0))
    assert alarms == [("open", None, (1, 20, 30)), ("open", (40, 60, 12), (1, 60, 30))]


def test_an_alarm_that_has_returned_stays_open_when_its_readings_are_corrected_away(box):
    steps = send(1, {1: 9.0}), send(12, {12: 9.0}), (13, "close"), send(20, {15: 30.0, 20: 4.0})
    steps += change(21, 1, 9.0, 4.0), change(21, 12, 9.0, 4.0), change(21, 15, 30.0, 4.0)
    assert outcome(box, *steps) == [("open", None, (1, 20, 30))]


def test_a_false_total_keeps_its_minutes_and_does_not_return_for_a_short_spell(box):
    steps = send(40, {1: 85.0, 10: 85.0, 40: 4.0}), change(41, 1, 85.0, 4.0)
    steps += change(42, 10, 85.0, 4.0), (43, "close"), send(60, {58: 9.0, 60: 4.0})
    assert outcome(box, *steps, condition=TOTAL) == [("closed", (58, 60, 9), (1, 40, 85))]


def test_a_total_keeps_the_firing_of_a_spell_that_is_corrected_away(public):
    steps = send(90, {1: 9.0, 30: 4.0, 50: 9.0, 80: 4.0}), change(91, 50, 9.0, 4.0)
    outcome(public, *steps, condition=TOTAL)
    assert [it.firings for it in public.alarms()] == [2]


def test_a_fast_clock_s_firing_stays_with_what_a_correction_leaves(public):
    steps = send(5, {6: 12.0}), send(20, {19: 12.0}), change(21, 6, 12.0, 4.0)
    outcome(public, *steps, condition="telemetry.heat > 8")
    assert [it.firings for it in public.alarms()] == [1]


def test_a_fast_clock_s_firing_outlasts_its_version(public):
    public.adopt("when telemetry.heat > 8 then raise warm")
    public.append(time_us=at(FIRST))
    public.send([(FIRST + 2, 12.0)])
    public.adopt("when telemetry.heat > 80 then raise warm", 2)
    assert [it.verdict for it in public.alarms()] == ["not_checked"]


def test_a_total_that_was_corrected_before_its_rule_raises_no_alarm(public):
    public.send([(0, 90.0), (40, 4.0)])
    public.change(0, 90.0, 4.0)
    public.adopt(f"when {TOTAL} then raise warm")
    assert public.alarms() == []


def test_a_new_mirror_finds_the_corrections_that_its_lake_takes_in_after_its_start(private):
    private.adopt()
    private.send([(0, 12.0), (20, 4.0)])
    private.change(0, 12.0, 4.0)
    private.keepers.step(private.keepers.both[1], private.kept.now_us())
    assert [it.recorded_peak for it in private.alarms()] == [12]


def test_corrected_twins_for_which_a_step_has_no_time_get_their_alarms_later(public, monkeypatch):
    public.run(op.create_twin("other", model=MODEL))
    public.adopt()
    for twin_id in ("box", "other"):
        public.send([(0, 4.0), (1, 4.0)], twin_id=twin_id)
        public.change(1, 4.0, 5.0, twin_id=twin_id)
    public.settle()
    for twin_id in ("box", "other"):
        public.send([(2, 12.0), (3, None), (20, 4.0)], twin_id=twin_id)
    monkeypatch.setattr(keeper, "STEP_S", 0)
    assert [(it.verdict, it.peak) for it in public.alarms()] == [("missed", 12)] * 2


def test_an_alarm_that_is_cut_into_spells_says_so_and_hides_no_other_in_its_group(public):
    public.adopt()
    public.send([(0, 30.0), (15, 4.0), (40, 12.0), (47, 12.0), (48, 12.0), (55, 4.0)])
    public.change(47, 12.0, 4.0)
    public.settle()
    with public.view() as view:
        (group,) = queries.groups(view).items
    assert "14 minutes in total, peak 12 (over, in several spells," in group.newest.summary
    assert group.latest.episode.peak == 30


def test_a_closing_does_not_cover_what_corrections_bring_back_and_remove_again(private):
    steps = send(30, {1: 25.0, 20: 4.0}), change(31, 1, 25.0, 4.0), (40, "close")
    steps += change(50, 1, 4.0, 20.0), change(60, 1, 20.0, 4.0)
    assert outcome(private, *steps) == [("open", None, (1, 20, 25))]


@pytest.mark.parametrize("cause", ["a correction", "late readings"])
def test_a_closed_alarm_that_opens_again_has_returned(public, cause):
    is_late = cause == "late readings"
    public.adopt(f"when {WARM if is_late else 'telemetry.heat > 8'} then raise warm")
    public.send([(40, 12.0), (45, 11.0), (55, 9.0), (60, 4.0)])
    (alarm,) = public.alarms()
    public.run(op.close_alarm("box", "warm", alarm.version))
    assert public.alarms() == []
    if is_late:
        public.send([(5, 9.0), (20, 9.0), (35, 9.0)])
    else:
        public.change(45, 11.0, 10.0)
    public.settle()
    with public.view() as view:
        items = queries.page(view).items
    assert [(it.alarm_id, it.returned) for it in items] == [(alarm.alarm_id, True)]
