"""Finds the corrections that bear on a period of a rule's readings, public or private."""

from typing import NamedTuple

from twinledger.core.ledger.errors import suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.readings import OLD_SAMPLES, Lookup, nearest
from twinledger.mirror.episodes.sources import Inputs, Source
from twinledger.mirror.episodes.tracks import Track
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql.bindings import slots_of
from twinledger.mirror.reading.view import View


class Correction(NamedTuple):
    """The samples that one block has corrected in one hour of a series."""

    height: int
    from_us: int
    to_us: int
    source: Source


def periods(view: View, inputs: Inputs, from_us: int, to_us: int) -> list[Lookup]:
    """Returns, for each series, the times of the samples that bear on an episode.

    Those are the samples in it and at its end. Unless one series alone decides, the sample before
    it counts too, since its value holds; but a lake that is down must hold up no alarm.
    """
    return _periods(view, inputs, from_us, to_us)[0]


def of_track(view: View, track: Track, from_us: int, to_us: int) -> list[Lookup]:
    """Returns the `periods` of a track for a renewal, and notes in it if the lake is down."""
    wanted, is_whole = _periods(view, track.inputs, from_us, to_us)
    track.lacks_samples |= not is_whole
    return wanted


def _periods(view: View, inputs: Inputs, from_us: int, to_us: int) -> tuple[list[Lookup], bool]:
    is_simple = inputs.condition.is_simple
    if not is_simple:
        with suppress_codes(*OLD_SAMPLES):
            return with_previous(view, inputs, from_us, to_us), True
    return [Lookup(series, from_us, to_us + 1, False) for series in inputs.series], is_simple


def with_previous(view: View, inputs: Inputs, from_us: int, to_us: int) -> list[Lookup]:
    """Returns, for each series, a period with its end and with the sample before it."""
    earlier = nearest(view, [Lookup(series, 0, from_us, False) for series in inputs.series], -1)
    pairs = zip(inputs.series, earlier, strict=True)
    return [Lookup(source, own[-1][0] if own else 0, to_us + 1, False) for source, own in pairs]


def newest(view: View, wanted: list[Lookup], count: int) -> list[Correction]:
    """Returns the last corrections in the `wanted` periods, the newest first."""
    corrections = _listed(view, wanted, f"ORDER BY 1 DESC, 2 LIMIT {count}")
    return sorted(corrections, key=lambda correction: -correction.height)[:count]


def end_after(view: View, inputs: Inputs, from_us: int, to_us: int, count: int) -> int:
    """Returns a period's end, or an earlier one that leaves it only `count` corrections.

    It keeps at least an hour, however many that has.
    """
    if to_us - from_us <= HOUR_US:
        return to_us
    wanted = [Lookup(series, from_us + HOUR_US, to_us, False) for series in inputs.series]
    starts = sorted(
        correction.from_us for correction in _listed(view, wanted, f"ORDER BY 2 LIMIT {count + 1}")
    )
    return starts[count] if len(starts) > count else to_us


def _listed(view: View, wanted: list[Lookup], order: str) -> list[Correction]:
    select = "SELECT height, min(time_us), max(time_us) + 1"
    result = []
    for source, from_us, to_us, *_ in wanted:
        query = f"""{select} FROM corrections WHERE twin_id = ? AND series = ?
            AND time_us >= ? AND time_us < ? AND height <= ? GROUP BY height, hour_us {order}"""
        key = source.twin_id, source.key.removeprefix(SERIES_PREFIX)
        rows = all_rows(view.connection, query, *key, from_us, to_us, view.height)
        if source.private and (slots := slots_of([source.private])):
            table = view.lake.corrections(slots, from_us, to_us, height=view.height)
            rows += view.lake.rows_of_files(f"""{select} FROM {table} WHERE target_slot IS NOT NULL
                GROUP BY height, time_us // {HOUR_US} {order}""")
        result += [Correction._make((*row, source)) for row in rows]
    return result


def last_height(view: View, track: Track, from_us: int, to_us: int) -> int:
    """Returns the last block of a track's term with a correction that bears on an episode, or 0."""
    if not track.is_corrected:
        return 0
    view = track.in_term(view)
    last = newest(view, of_track(view, track, from_us, to_us), 1)
    return last[0].height if last else 0
