"""Finds what new blocks bring to the tracks: readings, corrections, events and closings."""
# ruff: noqa: S608 - only numbers and constants become part of a statement

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import Any, Final

from twinledger.core.ledger.limits import DAY_US, HOUR_US, WIDEST_LIMITS
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.twins.effects import applied_operations
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.private.keys import SERIES_END, SERIES_SHIFT
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.readings import CHANGES, PRIVATE_COLUMNS, reading_of
from twinledger.mirror.episodes.roster import Roster
from twinledger.mirror.episodes.scanner import Reading
from twinledger.mirror.episodes.sources import Source
from twinledger.mirror.episodes.tracks import Track
from twinledger.mirror.lake.statements import among
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.view import View
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

READINGS_MAX = 100_000
"""The samples and updates of one step. More private ones are not read, but join the backlog."""
_BLOCKS_MAX: Final = 2_000
_LISTED_MAX = 200
_NOBODY: Final[Mapping[Source, Track]] = {}
_BINDING: Final = frozenset(
    {EventKind.SERIES_BOUND, EventKind.TWIN_HANDED_OVER, EventKind.TWIN_TRANSFERRED}
)
_RESHAPING: Final = _BINDING | {
    *(EventKind.TWIN_CREATED, EventKind.TWIN_MIGRATED, EventKind.TWIN_RETIRED),
    *(EventKind.RELATED, EventKind.RULE_ENDED, EventKind.SERIES_UNSHARED, EventKind.SERIES_ERASED),
}
"""The updates that can change which rules bind a twin, or what they read."""


def next_height(view: View, after_height: int, goal: int) -> int:
    """Returns the last block of the next step."""
    query = """SELECT height, coalesce(samples + 5 * updates, 0) FROM blocks
        WHERE height > ? AND height <= ? ORDER BY height"""
    goal = min(goal, after_height + _BLOCKS_MAX)
    work = 0
    for height, count in all_rows(view.connection, query, after_height, goal):
        if (work := work + count) >= READINGS_MAX:
            return int(height)
    return max(goal, after_height)


def reshaped_twins(view: View, after_height: int) -> tuple[list[str], set[str], bool]:
    """Returns the twins whose rules or inputs may have changed.

    With them come those whose series may have new bindings, and whether samples were lost.
    """
    kinds = ", ".join(f"'{event_kind.value}'" for event_kind in sorted(_RESHAPING))
    query = f"SELECT twin_id, kind FROM updates WHERE height > ? AND kind IN ({kinds})"
    rows = all_rows(view.connection, query, after_height)
    losses = EventKind.SERIES_UNSHARED, EventKind.SERIES_ERASED
    rebound_ids = {twin_id for twin_id, kind in rows if kind in _BINDING}
    return [twin_id for twin_id, _ in rows], rebound_ids, any(kind in losses for _, kind in rows)


def _may_be_among(series: str, numbers: Collection[int]) -> str:
    """DuckDB is slow to read a long list, so a fleet's series go by their numbers in each twin."""
    if len(numbers) <= _LISTED_MAX:
        return among(series, sorted(numbers))
    within = among(
        f"({series}) % {SERIES_END}", sorted({number % SERIES_END for number in numbers})
    )
    return f"{series} BETWEEN {min(numbers)} AND {max(numbers)} AND {within}"


class News:
    """The blocks after a height, up to a view's. Corrections go straight to the backlog.

    Attributes:
        raised: The twins with new events, or with firings, which may have left a command out.
        closed: The twins with new closings.
    """

    def __init__(self, view: View, roster: Roster, after_height: int) -> None:
        self.readings = defaultdict[Track, list[Reading]](list)
        self.raised = set[str]()
        self.closed = set[str]()
        self._view = view
        self._roster = roster
        self._after = after_height
        self._rows = partial(all_rows, view.connection)

    def take_public(self) -> None:
        """Reads the database."""
        readers = self._roster.readers
        heights = (self._after, self._view.height)
        query = """SELECT twin_id, version, kind, height, transaction_index FROM updates
            WHERE height > ? AND height <= ? ORDER BY height, transaction_index, operation_index"""
        transactions = dict[tuple[int, int], None]()
        versions = dict[str, int]()
        for twin_id, version, kind, height, index in self._rows(query, *heights):
            if kind == EventKind.ALARM_CLOSED:
                self.closed.add(twin_id)
            elif kind == EventKind.EVENT_RAISED:
                self.raised.add(twin_id)
            elif twin_id in readers and kind == EventKind.SAMPLES_RECORDED:
                transactions[height, index] = None
            elif twin_id in readers:
                versions.setdefault(twin_id, version)
        query = "SELECT DISTINCT twin_id FROM firings WHERE height > ? AND height <= ?"
        self.raised.update(fired_id for (fired_id,) in self._rows(query, *heights))
        for position in transactions:
            self._take_samples(*position)
        for twin_id, version in versions.items():
            self._take_changes(twin_id, version)
        query = """SELECT twin_id, series, min(time_us), max(time_us) FROM corrections
            WHERE height > ? AND height <= ? GROUP BY twin_id, series, hour_us"""
        for twin_id, series, *ends in self._rows(query, *heights):
            self._correct(readers.get(twin_id, {}).get(SERIES_PREFIX + series, {}), *ends)

    def _take_samples(self, height: int, index: int) -> None:
        query = (
            "SELECT signed, receipt FROM transactions WHERE height = ? AND transaction_index = ?"
        )
        ((signed, receipt),) = self._rows(query, height, index)
        body = TransactionBody.FromString(SignedTransaction.FromString(signed).body)
        for _, event, message, *_ in applied_operations(
            Receipt.decode(receipt), body.operations, []
        ):
            keys = self._roster.readers.get(event.subject, {})
            if not any(SERIES_PREFIX + batch.series in keys for batch in message.record.batches):
                continue
            for batch in read_operation(message, WIDEST_LIMITS).value.batches:
                for source, track in keys.get(SERIES_PREFIX + batch.series, {}).items():
                    pairs = zip(batch.times_us, batch.values, strict=True)
                    self.readings[track] += [
                        source.reading(*pair, height, event.version) for pair in pairs
                    ]

    def _take_changes(self, twin_id: str, version: int) -> None:
        for key, readers in self._roster.readers[twin_id].items():
            of_key = twin_id, key, self._view.height, version
            query = f"{CHANGES} AND version >= ? ORDER BY version"
            if is_series(key) or not (rows := self._rows(query, *of_key)):
                continue
            first_us = min(row[0] for row in rows)
            query = f"{CHANGES} AND version < ? AND time_us < ? LIMIT 1"
            is_first = not self._rows(query, *of_key, first_us)
            for source, track in readers.items():
                self.readings[track] += [reading_of(source, row) for row in rows]
                if is_first:  # imported history gets it too
                    self._roster.outdate(track, 0, track.inputs.created_us + 1, source.column)

    def take_private(self, after_version: int) -> None:
        """Reads the lake, which had a version at the last step."""
        lake = self._view.lake
        readers = self._roster.private
        height = self._view.height
        days = lake.irregular_days(after_version, range(self._after + 1, height + 1))
        first_height = min(lake.arrivals(after_version) if days else (), default=height)
        for collection, day in days:
            period = day * DAY_US, (day + 1) * DAY_US
            for source, track in (entry for tracks in readers.values() for entry in tracks.items()):
                if source.private and any(
                    binding.collection == collection for binding in source.private.bindings
                ):
                    self._roster.note_late_block(track, first_height)
                    self._roster.outdate(track, *period, source.column)
            self._take_corrections(lake.corrections(None, *period, height=height))
        if height == self._after:
            return
        self._take_corrections(lake.corrections(None, after_height=self._after, height=height))
        table = lake.samples(None, after_height=self._after, height=height, as_recorded=True)
        series = f"slot >> {SERIES_SHIFT}"
        table = f"(FROM {table} WHERE {_may_be_among(series, readers)})"
        rows = lake.rows_of_files(
            f"SELECT {series}, {PRIVATE_COLUMNS} FROM {table} LIMIT {READINGS_MAX}"
        )
        if len(rows) < READINGS_MAX:
            for row in rows:
                for source, track in readers.get(row[0], _NOBODY).items():
                    self.readings[track].append(reading_of(source, row[1:]))
            return
        for number, first_us, last_us in self._spans(table, DAY_US):
            for source, track in readers.get(number, _NOBODY).items():
                self._roster.outdate(track, first_us, last_us + 1, source.column)

    def _spans(self, table: str, length_us: int) -> Iterable[Any]:
        query = f"""SELECT slot >> {SERIES_SHIFT}, min(time_us), max(time_us)
            FROM {table} GROUP BY 1, time_us // {length_us}"""
        return self._view.lake.rows_of_files(query)

    def _take_corrections(self, table: str) -> None:
        for number, *ends in self._spans(table, HOUR_US):
            self._correct(self._roster.private.get(number, {}), *ends)

    def _correct(self, readers: Mapping[Source, Track], first_us: int, last_us: int) -> None:
        for source, track in readers.items():
            self._roster.note_correction(track)
            self._roster.outdate(track, first_us, last_us + 1, source.column)
