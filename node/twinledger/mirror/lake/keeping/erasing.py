"""Removes rows from the lake: lost to the member, expired, or of days to be fetched again."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager

import pyarrow as pa

from twinledger.core.twins.private.collections import first_kept_day
from twinledger.core.twins.private.keys import PART_MASK
from twinledger.mirror.lake.keeping import figures
from twinledger.mirror.lake.keeping.rows import ints, pc
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import MISSING, OF_DAY, DayId, File, Kind
from twinledger.mirror.lake.statements import among


def erase_hidden(work: Work, *, may_pause: bool = True) -> None:
    """Rewrites every file that has a slot which is hidden now."""
    manifest = work.store.manifest
    for (collection,) in manifest.run("SELECT DISTINCT collection FROM hidden WHERE NOT is_gone"):
        slots = manifest.hidden(collection, "NOT is_gone")
        last_id = 0
        # A compaction during a pause moves rows only to a file with a greater id.
        near = (
            "id > ? AND collection = ? AND last_slot >= ? AND first_slot <= ? ORDER BY id LIMIT 1"
        )
        while files := manifest.files(near, last_id, collection, slots[0], slots[-1]):
            last_id = files[0].id
            _erase_in(work, files[0], slots)
            if may_pause:
                work.pause()
        with manifest.transaction():
            for slot in slots:
                query = "UPDATE hidden SET is_gone = 1 WHERE collection = ? AND slot = ?"
                manifest.run(query, collection, slot)
            _forget_omissions(work, collection)


def _erase_in(work: Work, file: File, slots: list[int]) -> None:
    store = work.store
    near = slots[bisect_left(slots, file.first_slot) : bisect_right(slots, file.last_slot)]
    if not near:
        return
    query = f"SELECT 1 FROM {store.scan(Kind(file.kind), [file], among('slot', near))} LIMIT 1"
    if store.rows(query):
        erased = ints(near)
        kept = (
            table.filter(pc.invert(pc.is_in(table["slot"], erased))) for table in store.read([file])
        )
        new = store.rewrite(file, kept)
        with store.manifest.transaction():
            store.replace([file], new)


def _forget_omissions(work: Work, collection: str) -> None:
    """Stops asking for leaves that were missing only because the node had erased them first."""
    manifest = work.store.manifest
    slot = f"first_key & {~PART_MASK}"
    erased = f"""FROM omissions WHERE collection = ? AND {slot} = last_key & {~PART_MASK}
        AND {slot} IN (SELECT slot FROM hidden WHERE collection = ?)"""
    segments = manifest.run(f"SELECT DISTINCT day, segment {erased}", collection, collection)
    manifest.run(f"DELETE {erased}", collection, collection)
    for day, number in segments:
        at = DayId(collection, day)
        if not manifest.omissions(at, "segment = ? AND code = ? LIMIT 1", number, MISSING):
            query = f"UPDATE segments SET retry_us = NULL WHERE {OF_DAY} AND number = ?"
            manifest.run(query, *at, number)
        work.changed.add(at)
    days = {DayId(collection, day) for day, _ in segments}
    work.failures = {job: failure for job, failure in work.failures.items() if job[1] not in days}


def expire(work: Work) -> None:
    """Drops the days that have expired."""
    manifest, query = work.store.manifest, "SELECT day FROM days WHERE collection = ? AND day < ?"
    for collection, record in work.collections.items():
        first = first_kept_day(record.keep_days, work.expiry_us)
        for (day,) in manifest.run(query, collection, first):
            with manifest.transaction():
                _drop(work, DayId(collection, day))


def retake(work: Work, days: Mapping[DayId, int]) -> None:
    """Keeps only the given number of first segments of each day. Queries see others as pending."""
    with work.store.manifest.transaction(), recounting(work, days):
        for at, kept in days.items():
            if kept:
                _shorten(work, at, kept)
            else:
                _drop(work, at)


@contextmanager
def recounting(work: Work, days: Collection[DayId]) -> Iterator[None]:
    """Derives totals and the targets of corrections anew, once `days` have lost rows."""
    store = work.store
    manifest = work.store.manifest
    changed = set(days)
    for file in (file for at in days for file in manifest.files_of(Kind.CORRECTIONS, at)):
        # The totals of an earlier binding may have had these corrections.
        earlier = "kind = ? AND day = ? AND first_slot < ?", Kind.SAMPLES, file.day, file.last_slot
        changed.update(file.at for file in manifest.files(*earlier))
    yield
    for at in changed:
        store.replace(figures.totals_with(store, at))
        samples = store.scan(Kind.SAMPLES, manifest.files_of(Kind.SAMPLES, at))
        slots = store.rows(f"SELECT DISTINCT slot FROM {samples} ORDER BY slot")
        figures.sum_day(store, at, [slot for (slot,) in slots])
    for day in {at.day for at in days}:
        corrections = manifest.files("kind = ? AND day = ?", Kind.CORRECTIONS, day)
        figures.apply_corrections(work, day, [], corrections)
    manifest.run("UPDATE lake SET height = 0")
    manifest.next_version()


def keep_rows(
    work: Work, at: DayId, kept: Callable[[pa.Table], pa.Table], from_height: int = 0
) -> None:
    """Rewrites a day's files with only the `kept` rows. Call it within `recounting`."""
    store, manifest = work.store, work.store.manifest
    for file in manifest.files_of(Kind.SAMPLES, at) + manifest.files_of(Kind.CORRECTIONS, at):
        if file.last_height >= from_height:
            store.replace([file], store.rewrite(file, map(kept, store.read([file]))))


def _shorten(work: Work, at: DayId, segments: int) -> None:
    """Drops all that came after a day's first segments."""
    manifest = work.store.manifest
    last = ints([segments])[0]
    height = manifest.entry(at, segments).origin.height
    keep_rows(work, at, lambda table: table.filter(pc.less_equal(table["segment"], last)), height)
    numbers = {"segments": "number", "omissions": "segment", "loans": "first_segment"}
    for table, column in numbers.items():
        manifest.run(f"DELETE FROM {table} WHERE {OF_DAY} AND {column} > ?", *at, segments)
    query = f"UPDATE loans SET last_segment = min(last_segment, ?) WHERE {OF_DAY}"
    manifest.run(query, segments, *at)
    is_foreign = any(loan.is_foreign for loan in manifest.loans(at))
    digest = manifest.digest(at, segments)
    manifest.set_day(at, segments=segments, digest=digest, is_foreign=is_foreign)


def _drop(work: Work, at: DayId) -> None:
    store, manifest = work.store, work.store.manifest
    store.replace(figures.totals_with(store, at))
    store.replace(manifest.files_of(Kind.SAMPLES, at) + manifest.files_of(Kind.CORRECTIONS, at))
    for table in ("days", "segments", "omissions", "loans", "charges"):
        manifest.run(f"DELETE FROM {table} WHERE {OF_DAY}", *at)
    manifest.next_version()
