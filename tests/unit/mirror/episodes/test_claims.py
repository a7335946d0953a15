"""Which episodes are alarms of a rule that is replaced, disabled or accepted again."""

from unittest.mock import Mock

import pytest

from tests.support.mirror.alarm_stories import Story, listed, minute_of, play
from twinledger.client import operations as op
from twinledger.mirror.episodes import claims, past, scans

pytestmark = pytest.mark.slow

WARM = "telemetry.heat > 8 for 10m"
OVER_LIMIT = "telemetry.heat > telemetry.limit for 10m"


def send(tick, samples, series="heat"):
    return tick, "send", series, [*samples.items()]


def change(tick, minute, old, new, series="heat"):
    return tick, "change", series, minute, old, new


def outcome(box, *steps, condition=WARM):
    """Returns the spans of the alarms, and how many others the live mirror has dismissed."""
    stories = {"s": Story(condition, steps)}
    play(box, stories, box.settle)
    live, dismissed = listed(box, stories), box.alarms("unfounded")
    box.rebuild()
    assert listed(box, stories) == live
    return [(it.figures or it.before)[:2] for it in live["s"]], len(dismissed)


@pytest.mark.parametrize(("tick", "spans"), [(42, []), (52, [(20, None)])])
def test_an_earlier_episode_that_is_corrected_away_is_an_alarm_if_it_was_one(public, tick, spans):
    steps = send(25, {20: 12.0}), (40, "adopt", 1), change(tick, 20, 12.0, 4.0)
    assert outcome(public, *steps, (tick + 1, "disable", 1)) == (spans, 0)


def test_a_correction_after_a_term_makes_no_alarm_of_an_episode_from_before_it(public):
    steps = send(33, {0: 4.0, 5: 12.0, 25: 4.0}), (34, "adopt", 1), change(35, 5, 12.0, 9.0)
    steps += (36, "disable", 1), change(40, 0, 4.0, 9.0), change(45, 0, 9.0, 4.0)
    assert outcome(public, *steps) == ([], 0)


def test_a_late_reading_that_ends_an_earlier_episode_too_soon_takes_its_alarm_back(public):
    steps = send(33, {24: 14.0}), (34, "adopt", 1), send(63, {7: 9.0}, "limit")
    steps += (64, "disable", 1), send(90, {34: 10.0}), send(93, {39: 12.0}, "limit")
    assert outcome(public, *steps, condition=OVER_LIMIT) == ([], 1)


def test_what_corrections_leave_of_an_alarm_stays_one_without_a_reading_of_the_term(public):
    steps = send(50, {0: 4.0, 15: None, 20: 9.0, 45: 4.0}), (51, "adopt", 1), send(52, {5: 9.0})
    steps += send(53, {10: 9.0}), (54, "disable", 1), change(55, 10, 9.0, 4.0)
    assert outcome(public, *steps, change(56, 15, None, 4.0)) == ([(20, 45)], 0)


def test_both_parts_of_an_alarm_that_is_split_after_a_pause_are_alarms(public):
    steps = send(50, {0: 9.0, 5: None, 25: 9.0, 30: None, 45: 4.0}), (51, "disable", 1)
    assert outcome(public, *steps, (52, "accept", 1), send(53, {20: 4.0}))[0] == [(0, 20), (25, 45)]


def test_accepting_a_version_again_keeps_an_alarm_that_corrections_made_in_its_pause(public):
    steps = send(33, {22: 4.0, 29: 4.0}), (34, "disable", 1), change(39, 29, 4.0, 14.0)
    steps += change(42, 29, 14.0, 4.0), send(63, {31: 10.0, 44: 4.0}), (94, "accept", 1)
    spans, dismissed = outcome(public, *steps, condition="telemetry.heat > 8")
    assert (len(spans), dismissed) == (2, 0)


def test_earlier_episodes_that_no_correction_touches_are_not_searched(box, monkeypatch):
    box.send([(it, 12.0 if it % 4 < 2 else 4.0) for it in range(40)])
    box.adopt("when telemetry.heat > 8 for 1m then raise warm")
    box.change(1, 12.0, 11.0)
    monkeypatch.setattr(claims, "_search", search := Mock(wraps=claims._search))
    assert box.alarms() == []
    assert len({it.args[1] for it in search.call_args_list}) == 1


def test_a_resumed_rule_that_is_scanned_in_small_steps_loses_no_alarm(public, monkeypatch):
    steps = [send(12, {7: 4.0, 10: 12.0}), change(15, 10, 12.0, None), send(18, {17: 14.0})]
    steps += change(33, 10, None, 14.0), (40, "disable", 1), change(42, 10, 14.0, 4.0)
    steps += [send(45, {20: 4.0, 27: 9.0, 30: 12.0, 45: 4.0})]
    play(public, {"s": Story(WARM, steps)}, public.settle)
    monkeypatch.setattr(scans, "READINGS_MAX", 1)
    public.run(op.accept_rule("utility/s", 1))
    assert [(minute_of(it.start_us), it.firings) for it in public.alarms()] == [(17, 0), (27, 1)]


@pytest.mark.parametrize(("new", "spans"), [(9.0, []), (14.0, [(0, 25)])])
def test_beyond_the_limits_only_a_worsened_episode_is_an_alarm(public, monkeypatch, new, spans):
    monkeypatch.setattr(past, "SCANS_MAX", 0)
    steps = send(33, {0: 12.0, 25: 4.0}), (34, "adopt", 1), change(35, 0, 12.0, new)
    assert outcome(public, *steps) == (spans, 0)
