"""What a chart draws, and what it says about that."""

from dataclasses import replace

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.alarms.answers import EpisodeOrGap
from twinledger.mirror.alarms.backdrops import Backdrop
from twinledger.mirror.reading.answers import Bucket, Chart, Page
from twinledger.mirror.reading.series.plots import Plot, Reading
from twinledger.portal.explorer import drawings
from twinledger.portal.explorer.charts import Scale
from twinledger.portal.explorer.pages import compare
from twinledger.portal.explorer.pages.twin_charts import around, opening_length
from twinledger.portal.explorer.vocabulary import PLAIN

DIP = Bucket(0, DAY_US, 2, 65.0, 97.0, 162.0, 81.0, 97.0, 65.0)
CHART = Chart("pack", "telemetry/soh", "", DAY_US, (DIP,), 1)


def test_few_readings_are_drawn_themselves_and_a_backdated_one_says_when_it_came() -> None:
    backdated = Reading(HOUR_US, 65.0, 9 * DAY_US, out_of_order=True)
    drawing = drawings.of_plot(Plot(CHART, (Reading(0, 97.0, 0), backdated), (backdated,)), PLAIN)
    assert [each[:3] for each in drawing.runs[0]] == [(0, 97, 97), (HOUR_US, 65, 65)]
    assert [each.tip for each in drawing.irregular] == [
        "65 for 1 Jan 1970 01:00 UTC, recorded 10 Jan 1970 00:00 UTC, after later readings"
    ]


def test_many_readings_keep_their_extremes_and_their_gaps() -> None:
    buckets = tuple(replace(DIP, from_us=day * DAY_US) for day in (0, 1, 2, 30))
    drawing = drawings.of_plot(Plot(replace(CHART, buckets=buckets)), PLAIN)
    assert drawing.is_band
    assert [[each[1:3] for each in run] for run in drawing.runs] == [[(65, 97)] * 3, [(65, 97)]]


def test_a_band_is_not_drawn_across_months_without_readings() -> None:
    buckets = tuple(replace(DIP, from_us=day * DAY_US, count=300) for day in (0, 120, 270))
    assert len(drawings.of_plot(Plot(replace(CHART, buckets=buckets)), PLAIN).runs) == 3


def test_monthly_readings_are_joined_even_if_each_came_twice() -> None:
    times_us = [month * 30 * DAY_US for month in range(4)]
    chart = replace(CHART, buckets=tuple(replace(DIP, from_us=each) for each in times_us))
    readings = tuple(Reading(each, 97.0, each) for each in sorted(times_us * 2))
    assert len(drawings.of_plot(Plot(chart, readings), PLAIN).runs) == 1


def test_an_amount_across_a_gap_is_called_a_guess() -> None:
    def doubts(*days: int) -> list[str]:
        buckets = tuple(replace(DIP, from_us=n * DAY_US, to_us=(n + 1) * DAY_US) for n in days)
        return compare.doubts(Plot(replace(CHART, buckets=buckets)), of_amount=True)

    assert not doubts(0, 1, 3)
    assert doubts(0, 1, 42) == [
        "Its amount is a guess: it has no readings for 40 days after 3 Jan 1970 00:00 UTC."
    ]


def test_the_caption_of_equal_readings_names_their_value_once() -> None:
    chart = Chart("pump", "reported/flow", "", 10, (Bucket(0, 10, 1, 4.0, 4.0, 4.0, 4.0),), 1)
    assert drawings.caption(Plot(chart, (Reading(0, 4.0, 0),)), PLAIN) == "1 reading, 4."


def test_a_chart_opens_on_the_shortest_period_with_enough_readings() -> None:
    needed_us = (HOUR_US, DAY_US, 300 * DAY_US, None)
    assert [*map(opening_length, needed_us)] == ["24 h", "30 d", "All", "All"]


def test_old_values_stand_where_they_were_and_an_absurd_one_beyond_all_on_its_side() -> None:
    old = [8.3, 13.7, 14.2, 2100.0, -1e300]
    scale = Scale(4.5, 6.0).widened(old, 10)
    *kept, above, below = map(scale.pinned, old)
    assert kept == old[:3]
    assert 0 < below < 4.5
    assert 14.2 < above < 20


def test_a_chart_opens_around_an_alarm_that_is_too_old_and_short_to_be_seen() -> None:
    spell = EpisodeOrGap(DAY_US, DAY_US + HOUR_US)
    assert around(spell, 20 * DAY_US) == (DAY_US - 3 * HOUR_US, DAY_US + 4 * HOUR_US)
    assert around(spell, DAY_US + 23 * HOUR_US) is None
    assert around(EpisodeOrGap(DAY_US, None), 20 * DAY_US) is None


def test_an_episode_in_the_last_bucket_of_a_band_is_drawn() -> None:
    backdrop = Backdrop((), {"maker/cold": Page((EpisodeOrGap(HOUR_US, DAY_US),), None, 1)}, ())
    drawing = drawings.with_backdrop(drawings.of_plot(Plot(CHART), PLAIN), CHART, backdrop, PLAIN)
    assert drawing.episodes == [(0, DAY_US, "")]


def test_a_time_that_was_not_checked_never_reads_as_no_episode() -> None:
    def caption(*spells: EpisodeOrGap, warnings: tuple[str, ...] = ()) -> str:
        return drawings.episodes_caption(Page(spells, None, 1, warnings=warnings))

    hidden, hour = (
        EpisodeOrGap(0, 1, not_checked="they are private"),
        EpisodeOrGap(1, HOUR_US, HOUR_US),
    )
    assert caption() == "no episode"
    assert caption(hidden) == "not all of this time was checked, since they are private"
    assert caption(warnings=("late",)) == "not all of this time was checked"
    assert caption(hidden, hour) == "1 episode, 1 hour; not all of this time was checked"
