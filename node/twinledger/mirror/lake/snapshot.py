"""A snapshot of the lake, through which queries read private samples, corrections and totals.

    with lake.snapshot(connection, now_us) as snapshot:
        snapshot.rows(f"SELECT slot, avg(number) FROM {snapshot.samples(slots)} GROUP BY slot")

A slot stands for one binding of a series. A snapshot hides what the mirror's member has lost and
what has expired, even while the files still have it. The rights of an identity are the caller's.
"""

import asyncio
import threading
import time
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import cache, cached_property, partial
from pathlib import Path
from typing import Any, Final

from sqlalchemy import Connection

from twinledger.core.ledger.canonical import INT_MAX, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.core.proofs.series.gaps import Gap, GapKind
from twinledger.core.segments.leaves import Omission
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.collections import find_collection, first_kept_day
from twinledger.core.twins.private.days import SegmentEntry, find_day
from twinledger.core.twins.private.keys import ALL_HOURS, HOURS, PART_MASK, SERIES_SHIFT
from twinledger.core.twins.records import Origin
from twinledger.mirror.database.connecting import Database, refuse_when_late
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.lake import statements
from twinledger.mirror.lake.engine import Engine
from twinledger.mirror.lake.holding import is_on_chain, lost_slots
from twinledger.mirror.lake.integrity import require_intact
from twinledger.mirror.lake.manifest import (
    FOLDER_NAME,
    MISSING,
    OF_DAY,
    UNDONE,
    DayId,
    File,
    Head,
    Kind,
    Manifest,
    lake_errors,
)
from twinledger.mirror.lake.statements import among

Slots = Iterable[int] | None
"""Some slots, or None for all."""

_THREADS: Final = 2
_LISTED_MAX: Final = 1_000
_COMPARED_MAX: Final = 100_000


class Snapshot:
    """The lake at one moment. It can be behind the database's snapshot, or a little ahead.

    Periods are without their end. `samples`, `corrections` and `totals` return DuckDB's SQL for
    a table without an order, to be used in `rows`.

    Attributes:
        version: It rises whenever an answer may have changed.
        height: Each segment up to this block is taken in, or is among the `omissions`.
    """

    def __init__(
        self, manifest: Manifest, engine: Engine, connection: Connection, now_us: int
    ) -> None:
        self._manifest = manifest
        self._engine = engine
        self._connection = connection
        self._state = StoredState(connection)
        self._now_us = now_us
        self.version, self.height, self._block_height, _, self._member = manifest.head
        self._collection = cache(partial(find_collection, self._state))
        self._binding = cache(partial(find_binding, self._state))
        self._entry = cache(manifest.entry)
        self._hidden: dict[str, list[int]] = {}
        self._scanned: set[tuple[File, int, int]] = set()

    def check_again(self) -> None:
        """Raises DATABASE_DAMAGED if a file has changed while it was read."""
        for part in self._scanned:
            require_intact(self._manifest.folder, *part)

    def rows(self, query: str, parameters: Sequence[object] = ()) -> list[Any]:
        """Returns the rows of a DuckDB query, within the time limit of the database's snapshot."""
        refuse_when_late(self._connection)
        deadline = self._connection.get_execution_options().get("deadline")
        with self._engine.cursor() as cursor, ExitStack() as stack:
            if deadline is not None:
                timer = threading.Timer(deadline - time.monotonic(), cursor.interrupt)
                timer.start()
                stack.callback(timer.join)
                stack.callback(timer.cancel)
            return list(cursor.execute(query, parameters).fetchall())

    def rows_of_files(self, query: str) -> list[Any]:
        """Returns the `rows` of a query over files, or at once none if the query names no file."""
        return self.rows(query) if "read_parquet" in query else []

    def samples(
        self,
        slots: Slots,
        from_us: int = 0,
        to_us: int = INT_MAX,
        *,
        after_height: int = 0,
        height: int = INT_MAX,
        recorded_by: int = INT_MAX,
        corrected_by: int = INT_MAX,
        as_recorded: bool = False,
    ) -> str:
        """Returns the samples recorded between two heights, as they were at `height`.

        The columns are slot, time_us, segment, position, height, type, number, text, json and
        corrected_height. The first four identify a sample, and order those of equal times. The
        value is as in `sample_rows`, so `values.sample_of(number, json)` is exact.
        """
        wanted = _ascending(slots)
        files = self._files(Kind.SAMPLES, wanted, from_us, to_us, after_height)
        files = [file for file in files if file.first_height <= min(height, recorded_by)]
        period = _within(from_us, to_us, after_height, min(height, recorded_by))
        recorded = self._scan(Kind.SAMPLES, files, wanted, period)
        height = 0 if as_recorded else min(height, corrected_by)
        if not height or not self._files(Kind.CORRECTIONS, wanted, from_us, to_us, after_height):
            return statements.corrected(recorded, None)
        changes = self.corrections(wanted, from_us, to_us, after_height=after_height, height=height)
        return statements.corrected(recorded, changes)

    def corrections(
        self,
        slots: Slots,
        from_us: int = 0,
        to_us: int = INT_MAX,
        *,
        after_height: int = 0,
        height: int = INT_MAX,
    ) -> str:
        """Returns the corrections of the samples in `slots` and a period.

        The first nine columns are as in `samples`, for the correction and its new value. Then come
        withdrawn, old_json, reason, and the sample's target_slot, target_segment, target_position
        and target_height, which are NULL if it met none.
        """
        wanted = _ascending(slots)
        files = self._files(Kind.CORRECTIONS, wanted, from_us, to_us, after_height)
        condition = _within(from_us, to_us, after_height, height)
        if wanted is not None:
            condition += " AND " + among("coalesce(target_slot, slot)", wanted)
        return self._scan(Kind.CORRECTIONS, files, None, condition)

    def totals(self, slots: Slots, first_day: int = 0, last_day: int = INT_MAX) -> str:
        """Returns a row for each slot with samples in a range of days, without reading the samples.

        The first nine columns are its latest sample's. Then come first_us, samples, numbers, min,
        max and sum. Corrections are applied.
        """
        wanted = _ascending(slots)
        days = (first_day, last_day, last_day)
        within = "day BETWEEN ? AND ? AND last_day <= ?"
        totals = self._select(Kind.TOTALS, wanted, within, *days)
        fresh = self._select(Kind.SAMPLES, wanted, f"NOT is_summed AND {within}", *days)
        return statements.summed(
            self._scan(Kind.TOTALS, statements.widest(totals), wanted),
            self._scan(Kind.SAMPLES, fresh, wanted),
        )

    def days(self, slots: Sequence[int], from_us: int, to_us: int) -> range:
        """Returns the days of a period, from the first to the last that may have any of `slots`."""
        query = """SELECT day FROM files WHERE kind = ? AND day BETWEEN ? AND ?
            AND last_slot >= ? AND first_slot <= ? ORDER BY day {} LIMIT 1"""
        near = Kind.SAMPLES, from_us // DAY_US, (to_us - 1) // DAY_US, min(slots), max(slots)
        first, last = (
            self._manifest.value(query.format(direction), *near) for direction in ("ASC", "DESC")
        )
        return range(0) if first is None else range(first, last + 1)

    def origin(self, slot: int, time_us: int, segment: int) -> Origin:
        """Returns the authors and the transaction of a sample or a correction."""
        if (named := self._binding(slot)) is None:
            raise LedgerError(Code.MIRROR_NOT_READY, "a series has only just become private")
        return self._entry(DayId(named[2].collection, time_us // DAY_US), segment).origin

    def sole_authors(
        self, collections: Iterable[str], from_us: int, to_us: int
    ) -> tuple[IdentityName, ...]:
        """Returns who signed each segment of a period's days; nobody if they differ or are many."""
        days = (from_us // DAY_US, (to_us - 1) // DAY_US)
        first = None
        query = "SELECT entry FROM segments WHERE collection = ? AND day BETWEEN ? AND ?"
        rows = (
            row
            for collection in collections
            for row in self._manifest.stream(query, collection, *days)
        )
        for count, (raw,) in enumerate(rows):
            if first is None:
                first = SegmentEntry.decode(0, raw)
                # The details begin with the authors. Decoding each would take far longer.
                start = len(raw) - len(first.details)
                signed = encode([*first.origin.authors])
                prefix = raw[start : raw.index(signed, start) + len(signed)]
            if count >= _COMPARED_MAX or not raw.startswith(prefix, start):
                return ()
        return first.origin.authors if first else ()

    def omissions(
        self,
        collection: str,
        slots: Slots,
        from_us: int = 0,
        to_us: int = INT_MAX,
        *,
        heights: range | None = None,
    ) -> list[tuple[int, Omission]]:
        """Returns the refused or missing parts that could matter, with their days.

        Beyond the first 1,000, one part stands for all of a day that have one author and code.
        """
        wanted = _ascending(slots)
        result = list[tuple[int, Omission]]()
        first, last = (wanted[0], wanted[-1] | PART_MASK) if wanted else (0, INT_MAX)
        days = max(from_us // DAY_US, self._first_day(collection)), (to_us - 1) // DAY_US
        near = f"""FROM omissions o WHERE collection = ? AND day BETWEEN ? AND ?
            AND last_key >= {first:d} AND first_key <= {last:d}"""
        if heights is not None:
            near += f""" AND (SELECT height FROM segments WHERE collection = o.collection
                AND day = o.day AND number = segment) BETWEEN {heights[0]} AND {heights[-1]}"""
        for row in self._manifest.stream(
            f"SELECT * {near} ORDER BY day, segment", collection, *days
        ):
            refuse_when_late(self._connection)
            day = row[1]
            omission = _omission(row[2:])
            is_near = _meets(wanted, omission.first_key & ~PART_MASK, omission.last_key)
            if is_near and omission.hours & _hours(day, from_us, to_us):
                result.append((day, omission))
                if len(result) == _LISTED_MAX:
                    query = f"""SELECT day, max(segment), author, code, min(first_key),
                        max(last_key), {ALL_HOURS} {near} GROUP BY day, author, code"""
                    rest = self._manifest.run(query, collection, day, days[1])
                    return result + [(row[0], _omission(row[1:])) for row in rest]
        return result

    def doubts(self, collection: str, from_us: int = 0, to_us: int = INT_MAX) -> Iterator[Gap]:
        """Yields the days taken from a seal that is disputed, or is only other members' word."""
        days = max(from_us // DAY_US, self._first_day(collection)), (to_us - 1) // DAY_US
        query = """SELECT day FROM days WHERE collection = ? AND day BETWEEN ? AND ?
            AND (is_foreign OR dispute != '')"""
        for (day,) in self._manifest.run(query, collection, *days):
            refuse_when_late(self._connection)
            record = find_day(self._state, collection, day)
            gaps = dict[Gap, None]()
            seals = record.seals if record else ()
            for loan in self._manifest.loans(DayId(collection, day)):
                vouchers = source.vouchers if (source := loan.source(seals)) else {}
                if loan.is_foreign and self._member not in vouchers:
                    gaps[Gap.of_hours(GapKind.UNCONFIRMED, day, ALL_HOURS)] = None
                for name in sorted({name for seal in seals for name in seal.disputed}):
                    if member_of(name) not in vouchers:
                        gaps[Gap.of_hours(GapKind.DISPUTED, day, ALL_HOURS, name)] = None
            yield from gaps

    def pending(self, collection: str, from_us: int = 0, to_us: int = INT_MAX) -> dict[int, int]:
        """Returns for each day how many committed segments the lake has yet to look at."""
        record = self._collection(collection)
        result = {}
        first = max(from_us // DAY_US, self._first_day(collection))
        for day in record.days if record and self._is_behind else ():
            if first <= day <= (to_us - 1) // DAY_US:
                at = DayId(collection, day)
                committed = find_day(self._state, collection, day)
                if committed and committed.height > self.height:
                    query = f"SELECT count(version) FROM segments WHERE {OF_DAY} AND number <= ?"
                    seen = self._manifest.value(query, *at, committed.segments)
                    result[day] = committed.segments - seen
        return {day: count for day, count in result.items() if count}

    def arrivals(self, after_version: int) -> set[int]:
        """Returns the heights of the segments that were taken in or missed after a version."""
        query = "SELECT DISTINCT height FROM segments WHERE version > ?"
        return {height for (height,) in self._manifest.run(query, after_version)}

    def irregular_days(self, after_version: int, heights: range) -> set[tuple[str, int]]:
        """Returns the collections and days that changed other than by the samples of `heights`.

        Either an earlier block's segment came after a version, or one of theirs is missing.
        """
        late = "SELECT collection, day FROM segments WHERE version > ? AND height < ?"
        missing = """SELECT collection, day FROM segments INDEXED BY segments_to_retry
            WHERE retry_us IS NOT NULL AND height >= ? AND height < ?"""
        bounds = after_version, heights.start, heights.start, heights.stop
        return {*self._manifest.run(f"{late} UNION ALL {missing}", *bounds)}

    @cached_property
    def _database_height(self) -> int | None:
        height: int | None = self._connection.exec_driver_sql("SELECT height FROM mirror").scalar()
        return height

    @property
    def _is_behind(self) -> bool:
        return self._database_height is None or self.height < self._database_height

    def _require_held(self, slots: list[int]) -> None:
        """Raises if a block that the database's snapshot lacks has taken one of `slots` away."""
        if self._block_height > (self._database_height or 0):
            query = """SELECT slot FROM hidden WHERE slot BETWEEN ? AND ?
                AND collection IN (SELECT collection FROM collections)"""
            if any(
                _meets(slots, slot, slot)
                for (slot,) in self._manifest.run(query, slots[0], slots[-1])
            ):
                raise LedgerError(Code.MIRROR_NOT_READY, "a series was erased during this query")

    def _first_day(self, collection: str) -> int:
        record = self._collection(collection)
        return INT_MAX if record is None else first_kept_day(record.keep_days, self._now_us)

    def _files(
        self, kind: Kind, slots: list[int] | None, from_us: int, to_us: int, after_height: int
    ) -> list[File]:
        day = "+day" if after_height else "day"  # the plus makes SQLite search by height
        condition = f"{day} BETWEEN ? AND ? AND last_us >= ? AND first_us < ? AND last_height > ?"
        days = from_us // DAY_US, (to_us - 1) // DAY_US
        return self._select(kind, slots, condition, *days, from_us, to_us, after_height)

    def _select(
        self, kind: Kind, slots: list[int] | None, condition: str, *parameters: int
    ) -> list[File]:
        if slots == []:
            return []
        # A correction can be in a later binding of its sample's series.
        mask = -1 << SERIES_SHIFT if kind is Kind.CORRECTIONS else -1
        if slots:
            self._require_held(slots)
            condition += f" AND last_slot >= {slots[0]} AND first_slot & {mask} <= {slots[-1]}"
        return [
            file
            for file in self._manifest.files(f"kind = ? AND {condition}", kind, *parameters)
            if _meets(slots, file.first_slot & mask, file.last_slot)
            and file.day >= self._first_day(file.collection)
        ]

    def _scan(
        self, kind: Kind, files: list[File], slots: list[int] | None, condition: str = "true"
    ) -> str:
        # DuckDB skips the row groups outside this range, by the statistics in the footer.
        first, last = (slots[0], slots[-1]) if slots else (0, INT_MAX)
        for part in {(file, first, last) for file in files} - self._scanned:
            refuse_when_late(self._connection)
            require_intact(self._manifest.folder, *part)
            self._scanned.add(part)
        collections = {file.collection for file in files}
        if hidden := sorted(
            slot for collection in collections for slot in self._hidden_in(collection)
        ):
            condition += f" AND NOT {among('slot', hidden)}"
        if slots is not None:
            condition += f" AND {among('slot', slots)}"
        return statements.scan(self._manifest.folder, kind, files, condition)

    def _hidden_in(self, collection: str) -> list[int]:
        """Returns the slots that the member has lost, and that files may still have."""
        if collection not in self._hidden:
            slots = self._manifest.hidden(collection, "NOT is_gone")
            if record := self._collection(collection):
                revision = self._manifest.revision(collection)
                slots += lost_slots(self._state, record, self._member, revision)
            self._hidden[collection] = slots
        return self._hidden[collection]


class Lake:
    """A mirror's private samples. Making one touches no file and loads no library.

    Attributes:
        folder: Where they are.
        head: How far the lake has come, as its writer last said.
    """

    def __init__(self, database: Database, mirror_folder: Path) -> None:
        self.folder = mirror_folder.resolve() / FOLDER_NAME
        self.head = Head()
        self._database = database
        self._engine = Engine(self.folder, _THREADS)
        self._changed = asyncio.Event()

    @contextmanager
    def snapshot(self, connection: Connection, now_us: int) -> Iterator[Snapshot]:
        """Yields the lake beside a snapshot of the database, in any thread or process.

        Raises:
            LedgerError: MIRROR_NOT_READY after a recovery, until the lake has dropped what the
                ledger lost; or one of the codes that begin with DATABASE.
        """
        with lake_errors(self.folder), closing(Manifest(self.folder)) as manifest:
            if not is_on_chain(connection, manifest.head):
                with self._database.reading() as newer:
                    if not is_on_chain(newer, manifest.head):
                        detail = "its private samples are not yet compared with its blocks"
                        raise LedgerError(Code.MIRROR_NOT_READY, detail)
            snapshot = Snapshot(manifest, self._engine, connection, now_us)
            yield snapshot
            snapshot.check_again()

    async def wait_for_height(self, height: int) -> None:
        """Waits until each segment up to a block is taken in, or noted as missing."""
        while self.head.height < height:
            await self._changed.wait()

    async def wait_for_other(self, head: Head) -> None:
        """Waits until the writer has taken in more than at an earlier head, or started over."""
        while (self.head.version, self.head.height) == (head.version, head.height):
            await self._changed.wait()

    def note(self, head: Head) -> None:
        """Records the writer's progress, and wakes those who wait."""
        if head != self.head:
            self.head = head
            self._changed.set()
            self._changed = asyncio.Event()

    def close(self) -> None:
        """Frees DuckDB's memory."""
        self._engine.close()


def _omission(row: Sequence[Any]) -> Omission:
    omission = Omission(*row)
    return omission._replace(
        hours=omission.hours & ALL_HOURS, code=MISSING if omission.code == UNDONE else omission.code
    )


def _ascending(slots: Slots) -> list[int] | None:
    return None if slots is None else sorted(slots)


def _meets(slots: list[int] | None, first: int, last: int) -> bool:
    return slots is None or bisect_left(slots, first) < bisect_left(slots, last + 1)


def _within(from_us: int, to_us: int, after_height: int, height: int) -> str:
    times = f"time_us >= {from_us:d} AND time_us < {to_us:d}"
    return f"{times} AND height > {after_height:d} AND height <= {height:d}"


def _hours(day: int, from_us: int, to_us: int) -> int:
    """Returns the bits of those hours of a day that a period touches."""
    first = from_us // HOUR_US - day * HOURS
    last = (to_us - 1) // HOUR_US - day * HOURS
    return (2 << min(last, HOURS - 1)) - 1 & -1 << max(first, 0)
