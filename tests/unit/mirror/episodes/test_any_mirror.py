"""Alarms follow from the blocks: a mirror that is live, fitful, down or rebuilt lists the same."""

import math
import random
from functools import partial

import pytest

from tests.support.lengths import by_length, endurance, only_full
from tests.support.mirror.alarm_stories import (
    WITHDRAWN,
    Story,
    listed,
    minute_of,
    play,
    story_of,
    with_late_rule,
    with_terms,
)
from tests.support.mirror.episodes import Watched
from twinledger.mirror.episodes import scans
from twinledger.mirror.episodes.alarm_rows import Alarm

pytestmark = pytest.mark.slow

HOT = "telemetry.heat > 8"
OTHERS = [
    f"{HOT} for 25m in total",
    "telemetry.heat > telemetry.limit for 10m",
    "telemetry.heat - before.telemetry.heat > 2",
    "silent(telemetry.heat) for 10m",
]
MIXED = [*[f"{HOT} for 10m"] * 3, HOT, *OTHERS]


@pytest.fixture
def mirrors(box, tmp_path, monkeypatch):
    """Plays stories, and yields each with its alarms in four mirrors, the live one first."""

    def lists(conditions, *, has_terms=False, is_late=False, seeds=(), **options):
        count = by_length(4, endurance(full=8, soak=32))
        seeds = seeds or range(count if box.is_private else 3 * count)  # the lake is slow to ask
        stories = {
            f"s{it}": story_of(it, conditions[it % len(conditions)], **options) for it in seeds
        }
        if is_late:
            stories = {name: with_late_rule(it, int(name[1:])) for name, it in stories.items()}
        if has_terms:
            stories = {name: with_terms(it, name) for name, it in stories.items()}
        play(box, stories, partial(keep_up, box, stories, set()))
        every = [listed(box, stories)]
        box.rebuild()
        every.append(listed(box, stories))
        for name, steps in ("down", [0]), ("fitful", [0, 0, 0, 1, 2, 5]):
            with Watched(tmp_path / f"{name}.db", tmp_path / name, is_private=box.is_private) as it:
                play(it, stories, partial(stumble, it, random.Random(1), steps))
                every.append(listed(it, stories))
            monkeypatch.setattr(scans, "READINGS_MAX", 4)
        assert any(it.corrected_at for own in every[0].values() for it in own)
        return [(story, [it[twin_id] for it in every]) for twin_id, story in stories.items()]

    return lists


def keep_up(box, stories, founded):
    """Does all work, and checks that nothing but new readings has dismissed an alarm."""
    rows = map(Alarm._make, box.stored("SELECT * FROM episode_alarms WHERE verdict != 'unfounded'"))
    kept, now = {(it.twin_id, it.alarm_id): it for it in rows}, minute_of(box.chain.now_us)
    for twin_id, _ in founded - kept.keys():
        assert (now, "send") in [it[:2] for it in stories[twin_id].steps], stories[twin_id]
    founded.clear()
    for key, it in kept.items():
        # A silence that ends in the very moment in which it reaches its duration is no episode.
        is_tie = "silent" in stories[it.twin_id].condition and minute_of(it.start_us) == now - 10
        if it.state == "open" and not is_tie:
            founded.add(key)


def stumble(box, chance, steps):
    for _ in range(chance.choice(steps)):
        box.kept.catch_up()
        box.keepers.step(box.keepers.both[box.is_private], box.kept.now_us())
    if chance.random() < 0.1:
        box.restart()


def reference(story, minutes, tick=math.inf, until=None):
    """Start, end and peak of the long stretches above 8, with the corrections before a tick."""
    samples = dict(each for it in story.steps if it[1] == "send" for each in it[3])
    samples |= {it[3]: it[5] for it in story.steps if it[1] == "change" and it[0] < tick}
    result = []
    for minute, value in sorted(it for it in samples.items() if it[1] not in (None, WITHDRAWN)):
        if until and minute > until:
            break
        if result and result[-1][1] is None:
            result[-1][1:] = None if value > 8 else minute, max(result[-1][2], value)
        elif value > 8:
            result.append([minute, None, value])
    result = [(start, end or until, peak) for start, end, peak in result]
    return [it for it in result if (it[1] or math.inf) - it[0] >= minutes]


def is_borne_out(story, minutes, alarm):
    """An alarm that a correction has removed may have had no end, and only its first readings."""
    if alarm.figures in reference(story, minutes):
        return True
    start, end, peak = alarm.before
    sent = [each[0] for it in story.steps if it[1] == "send" for each in it[3]]
    return any(
        start in [it[0] for it in reference(story, minutes, tick)]
        and (start, until, peak) in reference(story, 0, tick, until)
        for tick in (it[0] for it in story.steps if it[1] == "change")
        for until in ([end] if end else sent)
    )


@pytest.mark.parametrize("minutes", [10, *only_full([0])])
def test_each_mirror_lists_the_long_episodes_and_those_that_corrections_removed(mirrors, minutes):
    for story, (live, *others) in mirrors([HOT + f" for {minutes}m" * bool(minutes)]):
        assert others == [live] * 3, story
        assert all(is_borne_out(story, minutes, it) for it in live), story
        for it in reference(story, minutes):
            assert [each.figures[1] for each in live if each.figures].count(it[1]) == 1, story


def test_mirrors_agree_on_totals_two_series_jumps_and_silences(mirrors):
    for story, (live, *others) in mirrors(OTHERS):
        assert others == [live] * 3, story


@pytest.mark.parametrize(
    "seeds", [(0, 90, 465, 637), *only_full([(27, 150, 253, 257, 278, 330, 498, 634)])], ids=str
)
@pytest.mark.parametrize("box", [False, *only_full([True])], indirect=True)
def test_mirrors_agree_on_readings_from_before_their_rule(mirrors, seeds):
    """In these, corrections take each other back, or a late reading ends an episode before it."""
    for story, (live, *others) in mirrors(MIXED, is_late=True, seeds=seeds):
        assert others == [live] * 3, story


def test_late_readings_around_one_from_before_a_pause_cost_a_new_mirror_no_alarm(public):
    early, late = (39, "send", "heat", [(27, 12.0)]), (63, "send", "heat", [(7, 14.0), (40, 13.0)])
    stories = {"s": Story(f"{HOT} for 10m", [early, (46, "disable", 1), late])}
    play(public, stories, lambda: None)
    public.rebuild()
    assert [it.figures for it in listed(public, stories)["s"]] == [(7, 46, 14.0)]


@pytest.mark.parametrize("box", [False, *only_full([True])], indirect=True)
def test_an_ended_rule_has_no_alarm_of_readings_from_before_and_after_it_alone(box):
    before = (33, "send", "heat", [(2, 4.0), (20, 12.0), (25, 4.0), (32, 4.0)])
    term = [(34, "adopt", 1), (46, "disable", 1)]
    late, within = (63, "send", "heat", [(7, 11.0), (23, 9.0)]), (39, "send", "heat", [(22, 9.0)])
    steps = {"late": [late], "corrected": [(63, "change", "heat", 2, 4.0, 9.0)]}
    steps["within"] = [within, late]
    stories = {name: Story(f"{HOT} for 10m", [before, *term, *it]) for name, it in steps.items()}
    play(box, stories, box.settle)
    live = listed(box, stories)
    box.rebuild()
    assert listed(box, stories) == live
    figures = {name: [it.figures for it in own] for name, own in live.items()}
    assert figures == {"late": [], "corrected": [], "within": [(7, 25, 12.0)]}


@pytest.mark.parametrize("box", [False, *only_full([True])], indirect=True)
def test_after_a_rule_has_ended_a_late_reading_takes_its_alarm_back_but_no_correction(box):
    term = [
        (6, "send", "heat", [(5, 4.0)]),
        (12, "change", "heat", 5, 4.0, 9.0),
        (34, "disable", 1),
    ]

    def story(value, *corrections):
        late = 39, "send", "heat", [(7, value), (22, 14.0), (38, 4.0)]
        return Story(f"{HOT} for 10m", [*term, late, *corrections])

    stories = {"short": story(7.0), "corrected": story(9.0, (45, "change", "heat", 7, 9.0, 4.0))}
    play(box, stories, box.settle)
    live = listed(box, stories)
    box.rebuild()
    assert listed(box, stories) == live
    figures = {name: [it.figures for it in own] for name, own in live.items()}
    assert figures == {"short": [], "corrected": [(22, 34, 14.0)]}


@pytest.mark.parametrize("seeds", [(137, 165, 320, 23, 144, 167, 349), *only_full([()])], ids=str)
@pytest.mark.parametrize("box", [False, *only_full([True])], indirect=True)
def test_mirrors_agree_and_keep_their_alarms_across_new_versions_and_pauses(mirrors, seeds):
    for story, (live, *others) in mirrors(MIXED, has_terms=True, seeds=seeds):
        assert others == [live] * 3, story


@pytest.mark.parametrize("box", [False, *only_full([True])], indirect=True)
def test_the_end_of_a_rule_hastens_no_alarm_that_rests_on_a_held_value(box):
    """The readings leave 15 minutes of the duration, which pass from minute 45 on."""
    steps = [(45, "send", "heat", [(0, 4.0), (5, 12.0), (20, 14.0)]), (46, "disable", 1)]
    stories = {
        "corrected": Story(f"{HOT} for 30m", [*steps, (59, "change", "heat", 20, 14.0, 4.0)]),
        "early": Story(f"{HOT} for 30m", [*steps, (59, "close")]),
        "late": Story(f"{HOT} for 30m", [*steps, (61, "close")]),
        "resumed": Story(f"{HOT} for 30m", [*steps, (50, "accept", 1), (70, "close")]),
    }
    play(box, stories, partial(keep_up, box, stories, set()))
    live = listed(box, stories)
    box.rebuild()
    assert listed(box, stories) == live
    states = {name: [it.state for it in own] for name, own in live.items()}
    assert states == {"corrected": [], "early": ["open"], "late": ["closed"], "resumed": ["closed"]}


def test_a_rule_that_is_accepted_again_opens_no_second_alarm_of_an_episode(public):
    """Its first scan is of the last hour, which begins just where the first term ended."""
    steps = [(33, "send", "heat", [(22, 4.0), (29, 4.0)]), (34, "disable", 1)]
    steps += (39, "change", "heat", 29, 4.0, 14.0), (63, "send", "heat", [(44, 4.0), (46, 7.0)])
    steps += (90, "change", "heat", 44, 4.0, 7.0), (94, "accept", 1)
    play(public, {"s": Story(HOT, steps)}, public.settle)
    assert public.stored("SELECT state FROM episode_alarms") == [("open",)]


@pytest.mark.parametrize("seeds", [(2, 73, 168), *only_full([(16, 24, 49, 82, 90, 164)])], ids=str)
@pytest.mark.parametrize("box", [False, *only_full([True])], indirect=True)
def test_mirrors_agree_on_closings_across_new_versions_and_pauses(mirrors, seeds):
    for story, (live, *others) in mirrors(MIXED, has_terms=True, closes=True, seeds=seeds):
        assert others == [live] * 3, story


@pytest.mark.full
def test_mirrors_agree_on_silences_across_new_versions_and_pauses(mirrors):
    """Most have a silence that time alone began, before the rule was replaced or paused."""
    for story, (live, *others) in mirrors(OTHERS[-1:], has_terms=True, seeds=range(12)):
        assert others == [live] * 3, story


@pytest.mark.full
def test_no_mirror_closes_an_alarm_that_arose_after_the_last_closing(mirrors):
    for story, every in mirrors([f"{HOT} for 10m"], closes=True):
        stateless = [[it._replace(state="") for it in own] for own in every]
        assert stateless == stateless[:1] * 4, story
        last = max((it[0] for it in story.steps if it[1] == "close"), default=0)
        seen = [
            (start, end or tick)
            for tick in range(last + 1)
            for start, end, _ in reference(
                story._replace(steps=[it for it in story.steps if it[0] < tick]), 10
            )
            if start + 10 <= tick
        ]
        for alarm in (it for own in every for it in own if it.state == "closed"):
            spans = [(it[0], it[1] or math.inf) for it in (alarm.figures, alarm.before) if it]
            assert any(a < end and start <= b for start, end in spans for a, b in seen), story


@pytest.mark.full
def test_each_mirror_lists_an_episode_unless_an_alarm_s_dead_time_covers_it(mirrors):
    for story, every in mirrors([f"{HOT} for 10m at most once in 30m"]):
        for own in every:
            assert all(is_borne_out(story, 10, it) for it in own), story
            ends = [each[1] or math.inf for it in own for each in (it.figures, it.before) if each]
            for _, end, _ in reference(story, 10):
                assert any(it <= (end or math.inf) <= it + 30 or it == math.inf for it in ends), (
                    story
                )
