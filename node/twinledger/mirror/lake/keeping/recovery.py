"""Brings the lake in line with a ledger whose last blocks a recovery has removed.

Nodes give up segments for a seal, and that seal can be cut off. So the lake may be the last copy of
a day. It drops only the segments that the ledger has lost, and asks no node which those are.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

from sqlalchemy import Connection, select

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.state import StateView
from twinledger.core.segments.leaves import Omission
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.days import SegmentEntry, find_day
from twinledger.core.twins.private.keys import ALL_HOURS, HOURS, PART_MASK, key_range, slot_of
from twinledger.core.twins.records import Origin
from twinledger.mirror.database import schema
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.lake.keeping import erasing, loans
from twinledger.mirror.lake.keeping.intake import OMISSIONS_MAX, Ranges, retry_later
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import (
    MISSING,
    OF_DAY,
    SUMMARIZED,
    UNDONE,
    DayId,
    Head,
    Kind,
)
from twinledger.mirror.lake.statements import among

_MARK_DAYS: Final = f"""INSERT INTO omissions
    SELECT collection, day, 1, author, '{UNDONE}', ?, ? | {PART_MASK}, {ALL_HOURS}
    FROM days JOIN segments USING (collection, day)
    WHERE collection = ? AND number = days.segments AND height > ?"""


def follow_other_chain(work: Work) -> None:
    """Keeps all that is still the ledger's. If it is interrupted, it can begin again."""
    manifest = work.store.manifest
    work.seen = Head()
    with work.reading() as connection:
        days = map(DayId._make, manifest.run("SELECT collection, day FROM days"))
        common = {at: _common_segments(work, connection, at) for at in days}
    erasing.retake(
        work,
        {at: segments for at, segments in common.items() if segments < manifest.day(at).segments},
    )
    erasing.erase_hidden(work, may_pause=False)  # half of an hour would pass for all of it
    with work.state() as state, manifest.transaction():
        _note_lost_erasures(work, state)
        _note_lost_seals(work, state)
        manifest.run("DELETE FROM collections")
        manifest.run(
            "UPDATE days SET checked_root = x'', sealed = 0, dispute = '', source_seal = 0"
        )
        manifest.run(
            "UPDATE lake SET block_height = ?, block_hash = ?",
            work.seen.block_height,
            work.seen.block_hash,
        )
        manifest.next_version()


def _common_segments(work: Work, connection: Connection, at: DayId) -> int:
    """Returns how many first segments of a day lake and ledger share; 0 if it is damaged."""
    manifest = work.store.manifest
    record = find_day(StoredState(connection), *at)
    row = manifest.day(at)
    if record is None or not row.digest or at in work.store.to_retake:
        return 0
    with suppress_codes(Code.MALFORMED):
        if record.digest == row.digest or record.digest == manifest.digest(at, record.segments):
            return record.segments
        for number in range(min(row.segments, record.segments - 1), 0, -1):
            if _is_on_chain(connection, manifest.entry(at, number).origin):
                return number
    return 0


def _is_on_chain(connection: Connection, origin: Origin) -> bool:
    """Compares a block's time, and its transaction unless the node had pruned that."""
    block = select(schema.blocks.c.time_us).filter_by(height=origin.height)
    ids = select(schema.transactions.c.transaction_id).filter_by(
        height=origin.height, transaction_index=origin.index
    )
    is_same_block = connection.scalar(block) == origin.block_time_us
    return is_same_block and connection.scalar(ids) in (None, origin.transaction_id.hex())


def _note_lost_erasures(work: Work, state: StateView) -> None:
    """Stops hiding the slots that count again, and marks each day that may have had them."""
    manifest = work.store.manifest
    for collection, slot in manifest.run("SELECT collection, slot FROM hidden"):
        named = find_binding(state, slot)
        if named and named[2].collection == collection:
            if not named[2].is_held_by(work.member):
                continue
            manifest.run(_MARK_DAYS, slot, slot, collection, named[2].begun)
        manifest.run("DELETE FROM hidden WHERE collection = ? AND slot = ?", collection, slot)


def _note_lost_seals(work: Work, state: StateView) -> None:
    manifest = work.store.manifest
    for at in map(DayId._make, manifest.run("SELECT DISTINCT collection, day FROM loans")):
        record = find_day(state, *at)
        for loan in manifest.loans(at):
            if not (record and loan.root and loan.source(record.seals)):
                loans.move(work, at, loan, None)


def ask_for_erased(work: Work, at: DayId) -> None:
    """Lists as missing each leaf of a day that a lost erasure may have destroyed.

    Another copy can then bring it, or a seal can omit it. A day that has no room for the list keeps
    its mark, and this raises TOO_LARGE.
    """
    manifest = work.store.manifest
    marks = manifest.omissions(at, "segment = 1 AND code = ?", UNDONE)
    if not (slots := sorted({mark.first_key for mark in marks})):
        return
    room = OMISSIONS_MAX - manifest.value("SELECT count(*) FROM omissions WHERE code = ?", MISSING)
    for entry, near in _segments_near(work, at, slots):
        if (room := room - len(near) * entry.hours.bit_count()) <= 0:
            raise LedgerError(Code.TOO_LARGE, "a recovery has undone a large erasure. Repeat it")
    omissions = list(_absent_leaves(work, at, slots))
    with manifest.transaction():
        manifest.run(f"DELETE FROM omissions WHERE {OF_DAY} AND code = ?", *at, UNDONE)
        for omission in omissions:
            manifest.insert("omissions", (*at, *omission))
        for number in {omission.segment for omission in omissions}:
            retry_later(work, at, number, work.now_us)
        manifest.next_version()


def _segments_near(
    work: Work, at: DayId, slots: list[int]
) -> Iterator[tuple[SegmentEntry, list[int]]]:
    """Yields each segment that is taken in, with the `slots` that lie in its range."""
    manifest = work.store.manifest
    for (number,) in manifest.run(f"SELECT number FROM segments WHERE {OF_DAY} AND version", *at):
        first, last = key_range((entry := manifest.entry(at, number)).root)
        if near := slots[bisect_left(slots, slot_of(first)) : bisect_right(slots, last)]:
            yield entry, near


def _absent_leaves(work: Work, at: DayId, slots: list[int]) -> Iterator[Omission]:
    """Yields the leaves that a segment could have, and that are neither in a file nor omitted."""
    store = work.store
    manifest = work.store.manifest
    present = set[tuple[int, int]]()
    for kind in (Kind.SAMPLES, Kind.CORRECTIONS):
        files = manifest.files_of(kind, at)
        near = [
            file for file in files if file.first_slot <= slots[-1] and file.last_slot >= slots[0]
        ]
        leaves = f"SELECT DISTINCT segment, slot + time_us // {HOUR_US} % {HOURS}"
        present.update(store.rows(f"{leaves} FROM {store.scan(kind, near, among('slot', slots))}"))
    exact = f"segment = ? AND code != ? AND NOT hours & {SUMMARIZED}"
    for entry, own in _segments_near(work, at, slots):
        number = entry.number
        omitted = Ranges(manifest.omissions(at, exact, number, UNDONE))
        first, last = key_range(entry.root)
        hours = [hour for hour in range(HOURS) if entry.hours >> hour & 1]
        for key in (slot | hour for slot in own for hour in hours):
            if first <= key <= last and not ((number, key) in present or omitted.covers(key, key)):
                yield Omission.of_leaf(entry, Code.CONTENT_UNAVAILABLE, key)
