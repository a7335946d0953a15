"""An alarm is an episode with its firings."""

import struct

import pytest

from tests.support.mirror.episodes import WARM, at
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.episodes.stores import FILE_NAME

AT_ONCE = "when telemetry.heat > 8 then raise warm"


def spell(start, minutes, value=12.0):
    return [(start + it, value) for it in range(minutes)] + [(start + minutes, 4.0)]


def now(box):
    return (box.kept.now_us() - at(0)) / MINUTE_US


def close(box, alarm):
    box.run(op.close_alarm("box", alarm.name, alarm.version))


def test_an_hour_with_dropouts_is_one_open_alarm_that_the_ledger_missed(box):
    box.adopt()
    box.send([(it, None if it % 8 == 7 else value) for it, value in spell(0, 60)])
    (alarm,) = box.alarms()
    assert (alarm.verdict, alarm.held_us, alarm.gaps) == ("missed", 60 * MINUTE_US, 7)
    assert (alarm.time_us, alarm.peak, alarm.holds, alarm.confirmed) == (at(10), 12, False, True)
    close(box, alarm)
    assert box.alarms() == []


def test_a_firing_for_two_late_blips_is_unfounded(public):
    public.adopt()
    public.send([(it, 4.0) for it in range(60) if it not in (10, 40)])
    public.send([(10, 9.0), (40, 9.0)])
    assert (public.alarms(), [it.firings for it in public.alarms("unfounded")]) == ([], [1])


def test_two_firings_in_one_episode_are_one_alarm(public):
    public.adopt(AT_ONCE)
    public.send([(0, 9.0), (200, 4.0)])
    public.send([(5, 11.0)])
    assert [(it.verdict, it.firings, it.peak) for it in public.alarms()] == [("agreed", 2, 11)]


@pytest.mark.parametrize("is_seen", [False, True])
def test_a_corrected_alarm_stays_with_both_figures_even_if_the_mirror_was_down(box, is_seen):
    box.adopt()
    box.send([(0, 9.0), (4, 99.0), (9, 10.0), (12, 9.0), (15, 4.0)])
    assert not is_seen or box.alarms()
    box.change(4, 99.0, 5.0)
    (alarm,) = box.alarms()
    assert (alarm.recorded_peak, alarm.recorded_held_us) == (99, 15 * MINUTE_US)
    assert (alarm.peak, alarm.held_us, alarm.corrected_height) == (10, 10 * MINUTE_US, box.height)


def test_an_alarm_that_one_correction_made_outlasts_the_next(box):
    box.adopt(AT_ONCE)
    box.send([(0, 4.0), (1, 4.0)])
    box.change(0, 4.0, 50.0)
    assert [(it.recorded_peak, it.peak) for it in box.alarms()] == [(None, 50)]
    box.change(0, 50.0, withdrawn=True)
    assert [(it.recorded_peak, it.peak) for it in box.alarms()] == [(50, None)]


def test_a_closed_alarm_returns_if_its_condition_goes_on(box):
    box.adopt(AT_ONCE)
    box.send([(0, 9.0)])
    close(box, *box.alarms())
    assert [it.holds for it in box.alarms("closed")] == [True]
    box.send([(60, 30.0), (61, 4.0)])
    (alarm,) = box.alarms()
    assert (alarm.peak, bool(alarm.closed_version)) == (30, True)
    close(box, alarm)
    assert box.alarms() == []


def test_a_closing_covers_no_alarm_that_came_after_it_was_decided(private):
    private.adopt()
    private.send(spell(0, 20))
    closing = op.close_alarm("box", "warm", private.alarms()[0].version)
    closing.close_alarm.observed_at_us = private.chain.now_us
    private.append(time_us=private.chain.now_us + MINUTE_US)
    private.send(spell(40, 20))
    private.run(closing)
    assert [it.start_us for it in private.alarms()] == [at(40)]


def test_a_value_that_only_holds_becomes_an_unconfirmed_alarm_in_time(box):
    box.adopt()
    box.send([(now(box), 9.0)])
    box.settle(9)
    assert box.alarms() == []
    box.restart()
    box.settle(2)
    assert [(it.confirmed, it.holds) for it in box.alarms()] == [(False, True)]


def test_buffered_readings_take_back_an_alarm_of_silence(box):
    box.adopt("when silent(telemetry.heat) for 2m then raise quiet")
    box.send([(start := now(box), 1.0)])
    box.settle(1)
    box.restart()
    box.settle(4)
    assert [(it.start_us, it.holds) for it in box.alarms()] == [(at(start), True)]
    box.send([(start + it, 1.0) for it in range(1, 6)])
    assert (box.alarms(), len(box.alarms("unfounded"))) == ([], 1)
    box.settle(3)
    assert [it.start_us for it in box.alarms()] == [at(start + 5)]


def test_six_spells_reach_a_total(box):
    box.adopt("when telemetry.heat > 8 for 140m in total then raise spoiled")
    for number in range(6):
        assert box.alarms() == []
        box.send(spell(60 * number, 25))
    assert [(it.held_us, it.time_us) for it in box.alarms()] == [(150 * MINUTE_US, at(315))]


def test_readings_from_before_a_rule_have_episodes_but_no_alarm(box):
    box.send(spell(0, 20))
    box.adopt()
    assert (len(box.episodes()), box.alarms()) == (1, [])


def test_a_new_version_remakes_the_episodes_and_keeps_the_alarms(box):
    box.adopt()
    box.send(spell(0, 3, 30.0))
    box.settle()
    box.send(spell(10, 20))
    box.adopt(WARM.replace("8", "20"), version=2)
    assert [it.peak for it in box.episodes()] == [30]
    assert [(it.rule_version, it.peak) for it in box.alarms()] == [(1, 12)]


def test_a_dead_time_holds_back_alarms_without_firings_too(box):
    box.adopt("when telemetry.heat > 8 at most once in 1h then raise warm")
    for start in (0, 20, 70):
        box.send(spell(start, 2))
        box.settle()
    assert [it.start_us for it in box.alarms()] == [at(0), at(70)]


@pytest.mark.parametrize("value", ["hot", None])
def test_readings_that_cannot_be_judged_are_not_checked_and_raise_trouble(box, value):
    box.adopt()
    box.send(spell(0, 12, value))
    assert [it.state for it in box.episodes()] == ["failed" if value else "dropout"]
    assert [(it.name, it.kind) for it in box.alarms()] == [("rule-failed", "failure")]


def test_a_missing_segment_is_not_checked_until_it_comes(private):
    private.adopt()
    private.send([(0, 4.0)])
    private.settle()
    private.send(spell(1, 20))
    private.kept.copies[[*private.files.raw][-1]] = None
    private.settle(1)
    private.settle(1)
    assert [it.state for it in private.episodes()] == ["unknown"]
    private.kept.copies.clear()
    private.settle(60)
    assert ([it.state for it in private.episodes()], len(private.alarms())) == (["held"], 1)


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_private_peak_is_in_no_table_of_the_database_and_is_erased(private, is_replaced):
    private.adopt()
    private.send(spell(0, 20, 12.3456789))
    assert private.alarms()
    assert private.rows("SELECT peak FROM episodes UNION SELECT peak FROM episode_alarms") == []
    if is_replaced:
        private.send([(0, 1.0)], "other")
        private.adopt(WARM.replace("heat", "other"), version=2)
        private.settle()
    file = private.kept.lake.folder.parent / FILE_NAME
    assert struct.pack(">d", 12.3456789) in file.read_bytes()
    private.run(op.erase_series("box", ["heat"]))
    assert private.alarms() == []
    assert struct.pack(">d", 12.3456789) not in file.read_bytes()
    assert b"12.3456789" not in file.read_bytes()


@pytest.mark.parametrize(("other", "names"), [(None, {"warm", "rule-failed"}), (1.0, {"warm"})])
def test_an_action_that_fails_on_a_null_is_trouble_and_a_dropout_is_none(public, other, names):
    public.adopt(f"{AT_ONCE} set level = telemetry.other + 1")
    public.send([(0, other)], "other")
    public.send([(1, 4.0), (2, None), (3, 4.0)])
    public.send(spell(4, 2))
    assert {it.name for it in public.alarms()} == names


@pytest.mark.parametrize("is_under_the_rule", [True, False])
def test_an_episode_that_the_clock_begins_between_two_readings_is_an_alarm(box, is_under_the_rule):
    steps = [
        lambda: box.adopt("when telemetry.heat > 8 && int(now) % 86400 < 3600 then raise night"),
        lambda: box.send([(0, 12.0), (200, 4.0)]),
    ]
    for step in steps if is_under_the_rule else reversed(steps):
        step()
    box.settle(1)
    assert [it.start_us for it in box.alarms() if not it.firings] == [at(30)] * is_under_the_rule


def test_a_late_reading_that_shortens_an_alarm_is_news_for_webhooks(public):
    public.adopt()
    public.send([(0, 12.0), (15, 12.0), (200, 4.0)])
    (alarm,) = public.alarms()
    public.send([(20, 4.0)])
    assert public.alarms()[0].sequence > alarm.sequence
