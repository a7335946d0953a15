"""Finds the periods that a private series' new bindings hide from a mirror, or give back to it.

A track notices that in its own series. The other versions of its rule may read other series.
"""

from collections.abc import Collection, Iterable, Iterator
from functools import cache
from typing import NamedTuple

from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.losses import overhang_end_us
from twinledger.mirror.episodes.tracks import Track
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.view import View


class Shift(NamedTuple):
    """A part of a readable binding's overhang: taken by a hidden one, or given back after that."""

    from_us: int
    to_us: int
    is_taken: bool


def of_series(series: bindings.ReadableSeries | None, height: int) -> Iterator[Shift]:
    """Yields those of the bindings that began after a height."""
    if series is None:
        return
    readable = set(series.readable)
    hidden = -1
    for position, binding in enumerate(series.bindings):
        hidden = hidden if position in readable else position
        if binding.begun <= height:
            continue
        # They are not in order of time, since one hand-over can cut several.
        for own in (series.bindings[index] for index in readable if index < hidden):
            from_us = max(own.to_us, binding.from_us)
            to_us = min(overhang_end_us(own), binding.to_us)
            if from_us < to_us:
                yield Shift(from_us, to_us, hidden == position)


def of_tracks(
    view: View, tracks: Iterable[Track], height: int, twin_ids: Collection[str] | None
) -> Iterator[tuple[Track, list[Shift]]]:
    """Yields the tracks with other terms that may read a shift after a height, with those shifts.

    Only `twin_ids` can have one; any twin, if that is None.
    """

    @cache
    def of_twin(twin_id: str) -> list[Shift]:
        all_series = (
            bindings.of_twin(view, twin_id) if twin_ids is None or twin_id in twin_ids else ()
        )
        return [shift for series in all_series for shift in of_series(series, height)]

    if twin_ids is not None and not any(map(of_twin, twin_ids)):
        return
    query = "SELECT rule FROM rule_inputs WHERE substr(path, 1, 8) = 'related/'"
    relating = {rule for (rule,) in all_rows(view.connection, query)}
    for track in (track for track in tracks if track.terms_digest or track.next_term_height):
        related = _ever_related(view, track.twin_id) if track.rule in relating else ()
        if shifts := [shift for twin_id in (track.twin_id, *related) for shift in of_twin(twin_id)]:
            yield track, shifts


def _ever_related(view: View, twin_id: str) -> list[str]:
    query = "SELECT DISTINCT key FROM changes WHERE twin_id = ? AND key > ? AND key < ?"
    keys = RELATIONSHIP_PREFIX, RELATIONSHIP_PREFIX.replace("/", "0")
    return [key.rpartition("/")[2] for (key,) in all_rows(view.connection, query, twin_id, *keys)]
