"""Looks up the totals, blocks and properties on which a track's alarms depend."""
# ruff: noqa: S608 - only constants become part of a statement

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from twinledger.core.ledger.errors import suppress_codes
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.conditions import is_sampled
from twinledger.mirror.episodes.pieces import END_US, Episode, State
from twinledger.mirror.episodes.readings import OLD_SAMPLES, Lookup, nearest
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import OF_LAYER, Layer, episode_of
from twinledger.mirror.episodes.tracks import Track
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.view import View

_HELD: Final = f"FROM episodes WHERE {OF_LAYER} AND state = '{State.HELD}'"


def summed(episodes: Sequence[Episode]) -> Episode | None:
    """Returns the combined figures of `episodes`, which are in order, as one episode."""
    if len(episodes) <= 1:
        return episodes[0] if episodes else None
    worst = max(episodes, key=lambda episode: (episode.peak is not None, episode.score))
    figures = {name: getattr(worst, name) for name in ("peak", "peak_us", "peak_height", "score")}
    return episodes[-1]._replace(
        start_us=episodes[0].start_us,
        basis_us=episodes[0].basis_us,
        first_height=episodes[0].first_height,
        height=max(episode.height for episode in episodes),
        held_us=sum(episode.held_us for episode in episodes),
        gaps=sum(episode.gaps for episode in episodes),
        gap_us=sum(episode.gap_us for episode in episodes),
        **figures,
    )


def total(layer: Layer) -> list[Episode]:
    """Returns all episodes of a layer as one; nothing if it has none."""
    orders = ("start_us", "peak IS NULL, score DESC, start_us", "start_us DESC")
    queries = (f"SELECT * {_HELD} ORDER BY {order} LIMIT 1" for order in orders)
    ends = summed(
        [episode_of(row) for query in queries for row in all_rows(layer.store, query, *layer.key)]
    )
    if ends is None:
        return []
    query = f"""SELECT sum(held_us), sum(gaps), sum(gap_us), max(height),
        sum(CASE WHEN confirmed OR gaps = 0 THEN held_us ELSE 0 END) {_HELD}"""
    held_us, gaps, gap_us, height, sure_us = map(int, all_rows(layer.store, query, *layer.key)[0])
    duration_us = layer.track.inputs.condition.duration_us
    ends = ends._replace(lasted=held_us >= duration_us, confirmed=sure_us >= duration_us)
    return [ends._replace(held_us=held_us, gaps=gaps, gap_us=gap_us, height=height)]


def total_reached_us(layer: Layer) -> int | None:
    """Returns when the episodes add up to the rule's duration, if the last goes on long enough."""
    duration_us = layer.track.inputs.condition.duration_us
    query = f"""SELECT counted_us - total_us FROM (
            SELECT end_us, counted_us, sum(held_us) OVER (ORDER BY start_us) AS total_us {_HELD}
        ) totals WHERE total_us >= ? OR end_us IS NULL ORDER BY counted_us LIMIT 1"""
    rows = all_rows(layer.store, query, *layer.key, duration_us)
    return int(rows[0][0]) + duration_us if rows else None


def height_at(view: View, time_us: int) -> int:
    """Returns the last block up to a time, or 0."""
    query = (
        "SELECT height FROM blocks WHERE time_us <= ? ORDER BY time_us DESC, height DESC LIMIT 1"
    )
    rows = all_rows(view.connection, query, time_us)
    return int(rows[0][0]) if rows else 0


def with_heights(view: View, track: Track, episode: Episode) -> Episode:
    """Gives an episode that the clock has begun the block of the readings that hold in it."""
    condition = track.inputs.condition
    if episode.height or condition.silent or not condition.reads_now:
        return episode
    wanted = [Lookup(source, 0, episode.start_us, False) for source in track.inputs.sources]
    height = max((reading[3] for own in nearest(view, wanted, -1) for reading in own), default=0)
    return episode._replace(height=height, first_height=height, last_height=height)


def is_refutable(view: View, track: Track, from_us: int, height: int) -> bool:
    """Returns whether samples alone decide on a firing, given the start of its cause and its block.

    The ledger reads `now` and properties as they are at the block, which may be what was meant.
    """
    condition, sources = track.inputs.condition, track.inputs.sources
    is_about_samples = condition.has_samples or (
        condition.silent and all(map(is_sampled, condition.silent))
    )
    if condition.reads_now or not is_about_samples:
        return False
    # A fast clock can date a sample after the end of the rule that has fired on it.
    if (end_us := track.inputs.end_us) <= block_time_us(view, height) + SAMPLE_LEAD_US_MAX:
        wanted = [Lookup(series, end_us, END_US, True) for series in track.inputs.series]
        is_ahead = True
        with suppress_codes(*OLD_SAMPLES):
            is_ahead = any(nearest(replace(view, height=height), wanted, 1))
        if is_ahead:
            return False
    # Without a model, the order of arrival decides whether the ledger divides an int as a double.
    if "/" in condition.node.to_canonical()[::2] and not any(
        source.is_double for source in sources
    ):
        return False
    query = """SELECT 1 FROM changes WHERE twin_id = ? AND key = ? AND time_us >= ?
        AND version > 1 AND height <= ? LIMIT 1"""
    others = (source for source in sources if not is_series(source.key))
    return not any(
        all_rows(view.connection, query, other.twin_id, other.key, from_us, height)
        for other in others
    )
