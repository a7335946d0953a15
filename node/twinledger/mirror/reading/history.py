"""The updates of twins, read back from their transactions and redacted by the node's own code."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby, islice
from operator import attrgetter
from typing import Any, Final

from sqlalchemy import Row, Select, bindparam, func, or_, select, true, tuple_

from twinledger.client import Cursor, TwinUpdate
from twinledger.client.internal.reading import before_its_transaction, updates_of_block
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.queries.updates import WHOLE_BLOCK, updates_of
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.operations.telemetry import Record
from twinledger.core.twins.records import TwinRecord
from twinledger.mirror.database import schema
from twinledger.mirror.reading import incoming
from twinledger.mirror.reading.answers import (
    RELATIONSHIP_PREFIX,
    HistoryEntry,
    Page,
    UpdateBatch,
    ValueChange,
)
from twinledger.mirror.reading.paging import PAGE_MAX, Paging, check_limit, sql_position
from twinledger.mirror.reading.series import arrivals
from twinledger.mirror.reading.sql import large_values, rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Rows, clamped, logged_keys
from twinledger.mirror.reading.sql.old_samples import Need
from twinledger.mirror.reading.view import View
from twinledger.v1 import twin_service_pb2 as pb

WATCHED_MAX: Final = 100
BYTES_MAX: Final = 1 << 20
"""A page ends with the transaction that takes it past this many bytes, with its receipt.

An item of a list takes 4 bytes there, so this also bounds the items that are written out."""
_NEWEST_BYTES_MAX: Final = 4 << 20
"""The most bytes of the newest updates or events, after which no page follows."""
BLOCKS_EXAMINED: Final = 1_000
"""The most blocks in which one query looks for updates of any twin."""

_LOOKBACK: Final = 10_000
_CANDIDATES: Final = 50
"""The most updates with a later time that are read to find one that the reader may read."""
_WITHHELD: Final = "made a change that this identity may not read"
_UPDATES: Final = schema.updates.c
EFFECTIVE_TIME: Final = func.coalesce(_UPDATES.observed_at_us, _UPDATES.block_time_us)
"""The time of a row of `updates`: the device's if it stated one, else the block's."""
_POSITION: Final = (_UPDATES.height, _UPDATES.transaction_index, _UPDATES.operation_index)
_TRANSACTIONS: Final = schema.transactions.c
_TRANSACTION: Final = select(
    schema.blocks.c.header, _TRANSACTIONS.signed, _TRANSACTIONS.receipt
).where(
    schema.blocks.c.height == _TRANSACTIONS.height,
    _TRANSACTIONS.height == bindparam("height"),
    _TRANSACTIONS.transaction_index == bindparam("index"),
)


def of_twin(
    view: View, twin_id: str, *, limit: int = 100, after: str | None = None
) -> Page[HistoryEntry]:
    """Returns a twin's updates, the newest first. A page can be short although more follow.

    Args:
        view: The view.
        twin_id: The twin.
        limit: The size of the page.
        after: The previous page's `next`.
    """
    check_limit(limit)
    question = (twin_id, None)  # as it is hashed into the cursors of earlier releases
    twin = view.twin(twin_id)
    paging = Paging.resume(view, after, question, int)
    query = _locations().where(_UPDATES.twin_id == twin_id, _UPDATES.height <= paging.view.height)
    if paging.position:
        query = query.where(_UPDATES.version < paging.position[0])
    rows = view.rows(query.order_by(_UPDATES.version.desc()).limit(limit + 1))
    updates, last = _first_updates(view, rows, limit, limit, until_us=None)
    entries = _entries(view, twin.twin_id, _resumable(view, twin_id, updates))
    return paging.page(entries, last and [last.version])


def _resumable(view: View, twin_id: str, updates: Sequence[TwinUpdate]) -> list[TwinUpdate]:
    """Returns a twin's updates with cursors from which a stream drops none of its later ones."""
    following = _UPDATES.version.in_([update.version + 1 for update in updates])
    rows = view.rows(_locations().where(_UPDATES.twin_id == twin_id, following))
    cursors = {row.version: _cursor_of(row) for row in rows}
    return [
        before_its_transaction(update)
        if cursors.get(update.version + 1) == update.cursor
        else update
        for update in updates
    ]


@dataclass(frozen=True, slots=True)
class Timeline:
    """A page of a twin's updates, and of those that made or removed relationships to it.

    Attributes:
        page: The newest first.
        has_all_links: False if there are too many such relationships to look at all of them.
    """

    page: Page[HistoryEntry]
    has_all_links: bool


def timeline(
    view: View, twin_id: str, *, until_us: int | None, limit: int, after: str | None = None
) -> Timeline:
    """Returns what `of_twin` does, and in between the changes of the relationships to the twin.

    `until_us` leaves out updates with a later effective time; samples count by their own times.
    """
    check_limit(limit)
    view.twin(twin_id)
    paging = Paging.resume(view, after, ("timeline", twin_id, until_us), int, int, int)
    where = [_UPDATES.height <= paging.view.height, _may_be_until(view, until_us)]
    if paging.position:
        where.append(tuple_(*_POSITION) < sql_position(*paging.position))
    examined = limit if until_us is None else PAGE_MAX
    own = _locations().where(_UPDATES.twin_id == twin_id).order_by(_UPDATES.version.desc())
    links, has_all_links = incoming.updates(view, twin_id)
    links = links.order_by(*(column.desc() for column in _POSITION))
    rows = [
        row for query in (own, links) for row in view.rows(query.where(*where).limit(examined + 1))
    ]
    rows.sort(key=_position_of, reverse=True)
    updates, last = _first_updates(view, rows, examined, limit, until_us)
    entries = [_entries(view, TwinId(update.twin_id), [update])[0] for update in updates]
    return Timeline(paging.page(entries, last and _position_of(last)), has_all_links)


def _may_be_until(view: View, until_us: int | None) -> Sql:
    if until_us is None or not view.visibility.sees_all:  # others may not learn a withheld time
        return true()
    return or_(_is_until(until_us), _UPDATES.kind == EventKind.SAMPLES_RECORDED.value)


def _first_updates(
    view: View, rows: Sequence[Row[Any]], examined: int, limit: int, until_us: int | None
) -> tuple[list[TwinUpdate], Row[Any] | None]:
    """Returns a page's updates and, if more rows follow, the last row that it has used up."""
    updates = list[TwinUpdate]()
    used = 0
    for message in _read(view, rows[:examined], BYTES_MAX):
        update = TwinUpdate.from_message(view.visibility.update(message))
        used = used + 1
        if until_us is None or _first_time_us(update) <= until_us:
            updates.append(update)
        if len(updates) == limit:
            break
    return updates, rows[used - 1] if used < len(rows) else None


def follows_later_date(view: View, update: TwinUpdate) -> bool:
    """Returns whether a readable update shortly before this one of its twin states a later time."""
    if update.origin.observed_at_us is None:
        return False
    query = _locations().where(
        _UPDATES.twin_id == update.twin_id,
        _UPDATES.version.between(update.version - _LOOKBACK, update.version - 1),
        _UPDATES.observed_at_us > update.origin.observed_at_us,
    )
    rows = view.rows(query.order_by(_UPDATES.version.desc()).limit(_CANDIDATES))
    return any(True for _ in disclosed(view, _read(view, rows, BYTES_MAX)))


def sample_marks(view: View, update: TwinUpdate, key: str, time_us: int) -> tuple[bool, bool]:
    """Returns whether an update's sample is out of order, and whether its time had one before."""
    rows = Rows.logged(
        view, key, Need(update.twin_id, (time_us, time_us + 1), versions=range(update.version))
    )
    column = rows.table.c
    earlier = rows.of(update.twin_id, column.time_us).where(column.version < update.version)
    previous_us = view.scalar(earlier.where(column.time_us == time_us).limit(1))
    sample = (time_us, update.version, True)
    return arrivals.marks(view, update.twin_id, key, [sample], previous_us)[0]


def model_at(view: View, twin_id: str, *, version: int = INT_MAX, height: int = INT_MAX) -> str:
    """Returns a twin's model at a version or after a block; its present one if that is unknown."""
    present = view.twin(twin_id).model
    change = schema.changes.c
    query = select(change.text).where(change.twin_id == twin_id, change.key == "model")
    query = query.where(change.version <= version, change.height <= height)
    query = query.order_by(change.version.desc()).limit(1)
    model: str | None = view.once(("model", twin_id, version, height), lambda: view.scalar(query))
    return present if model is None else model


def of_transaction(view: View, height: int, index: int, operations: range) -> list[HistoryEntry]:
    """Returns the readable updates that the given operations of a transaction made."""
    messages = (x for x in updates_in(view, height, index)[0] if x.operation_index in operations)
    updates = map(TwinUpdate.from_message, disclosed(view, messages))
    return [_entries(view.briefly(), TwinId(update.twin_id), [update])[0] for update in updates]


def last_put(view: View, content: Content, until_us: int | None) -> Content | None:
    """Returns a path's record with its last version up to an effective time, ignoring rights."""
    query = _locations().where(
        _UPDATES.twin_id == content.twin_id,
        _UPDATES.content_path == content.path,
        _UPDATES.height <= view.height,
    )
    if until_us is not None:
        query = query.where(_is_until(until_us)).order_by(EFFECTIVE_TIME.desc())
    rows = view.rows(query.order_by(_UPDATES.version.desc()).limit(1))
    message = next(_read(view, rows), None)
    return message and as_put_by(TwinUpdate.from_message(message), content)


def as_put_by(update: TwinUpdate, content: Content) -> Content:
    """Returns a path's present record with the version that an update put."""
    commitment = update.operation.put_content.commitment
    return replace(content, number=update.version, commitment=commitment, origin=update.origin)


def of_version(view: View, twin_id: str, version: int) -> HistoryEntry:
    """Returns the update that gave a twin a version. Raises UPDATE_NOT_FOUND or PRUNED."""
    twin = view.twin(twin_id)
    require_version(twin, version)
    rows = view.rows(_locations().where(_UPDATES.twin_id == twin_id, _UPDATES.version == version))
    if not rows:
        raise LedgerError(Code.PRUNED, "the mirror lacks the block of that update")
    updates = [
        TwinUpdate.from_message(view.visibility.update(update)) for update in _read(view, rows)
    ]
    return _entries(view, twin.twin_id, _resumable(view, twin_id, updates))[0]


def require_version(twin: TwinRecord, version: int) -> None:
    """Raises UPDATE_NOT_FOUND unless a twin has had a version."""
    if not 1 <= version <= twin.version:
        detail = f"{twin.twin_id} has the versions 1 to {twin.version}"
        raise LedgerError(Code.UPDATE_NOT_FOUND, detail)


def recent(view: View, *, limit: int = 10) -> tuple[HistoryEntry, ...]:
    """Returns the newest updates that the reader may read, at least in part."""
    check_limit(limit)
    view = view.briefly()
    query = _locations().where(_UPDATES.height <= view.height, rights.sees(view, _UPDATES.twin_id))
    if not view.visibility.sees_all:
        query = query.where(_UPDATES.height > view.height - BLOCKS_EXAMINED)
    newest = query.order_by(*(column.desc() for column in _POSITION))
    rows = view.rows(newest.limit(limit if view.visibility.sees_all else PAGE_MAX))
    updates = map(TwinUpdate.from_message, islice(disclosed(view, _read(view, rows)), limit))
    return tuple(_entries(view, TwinId(update.twin_id), [update])[0] for update in updates)


def updates_after(
    view: View,
    cursor: Cursor | None,
    *,
    twin_ids: Sequence[str] = (),
    prefix: str = "",
    kinds: Sequence[EventKind] | None = None,
    limit: int | None = None,
) -> UpdateBatch:
    """Returns the next updates after a cursor, as a node's `Watch` does.

    Args:
        view: The view.
        cursor: The last position processed; None only asks for the newest one.
        twin_ids: If given, only these twins.
        prefix: If given, only twins whose ids begin with it; with `twin_ids`, those as well.
        kinds: If given, only updates of these kinds.
        limit: It ends with the transaction that takes it to so many updates, or to a page.

    Raises:
        LedgerError: BAD_TWIN_ID, BAD_REQUEST, HEIGHT_NOT_REACHED or PRUNED.
    """
    watched = _watched(view, twin_ids, prefix)
    if kinds is not None:
        watched.append((_UPDATES.kind + "").in_([kind.value for kind in kinds]))
    newest = Cursor(view.height, WHOLE_BLOCK)
    if cursor is None:
        return UpdateBatch((), newest, complete=True)
    _check_cursor(view, cursor)
    limit = limit or PAGE_MAX
    end = Cursor(min(view.height, cursor.height + BLOCKS_EXAMINED), WHOLE_BLOCK)
    transaction = tuple_(*_POSITION[:2])
    query = _locations().where(*watched)
    query = query.where(
        transaction > sql_position(cursor.height, cursor.index),
        _UPDATES.height.between(cursor.height, end.height),
    )
    rows = view.rows(query.order_by(*_POSITION).limit(limit))
    if len(rows) == limit:  # a cursor cannot point into a transaction
        end = _cursor_of(rows[-1])
        rest = query.where(_UPDATES.height == end.height, _UPDATES.transaction_index == end.index)
        rest = rest.where(_UPDATES.operation_index > rows[-1].operation_index)
        rows = [*rows, *view.rows(rest.order_by(*_POSITION))]
    messages = [*_read(view, rows, BYTES_MAX)]
    if len(messages) < len(rows):
        end = _cursor_of(rows[len(messages) - 1])
    updates = updates_of_block([*disclosed(view, messages)], cursor)
    return UpdateBatch(tuple(updates), end, complete=end == newest)


def _watched(view: View, twin_ids: Sequence[str], prefix: str) -> list[Sql]:
    check_limit(max(1, len(twin_ids)), WATCHED_MAX, "the number of twins")
    ids = [names.twin_id(twin_id) for twin_id in twin_ids]
    twin_id = _UPDATES.twin_id
    # As an expression, the id does not draw the database to the twins' whole histories.
    named: list[Sql] = [(twin_id + "").in_(ids)] if ids else []
    if names.twin_id_prefix(prefix):
        named.append(func.substr(twin_id, 1, len(prefix)) == prefix)
    return [or_(*named) if named else true(), rights.sees(view, twin_id)]


def _check_cursor(view: View, cursor: Cursor) -> None:
    if cursor.height < 0 or not 0 <= cursor.index <= WHOLE_BLOCK:
        raise LedgerError(Code.BAD_REQUEST, f"{cursor} is no position in a chain")
    if cursor.height > view.height:
        raise LedgerError(Code.HEIGHT_NOT_REACHED, f"the newest height is {view.height}")
    first_needed = cursor.height + (cursor.index == WHOLE_BLOCK)
    if max(1, first_needed) < view.history_from:
        detail = f"the mirror has every update from height {view.history_from} on"
        raise LedgerError(Code.PRUNED, detail)


def _is_until(time_us: int) -> Sql:
    return clamped(time_us) >= EFFECTIVE_TIME


def _cursor_of(row: Row[Any]) -> Cursor:
    return Cursor(row.height, row.transaction_index)


def _position_of(row: Row[Any]) -> tuple[int, int, int]:
    return row.height, row.transaction_index, row.operation_index


def _locations() -> Select[Any]:
    return select(_UPDATES.version, *_POSITION)


def updates_in(view: View, height: int, index: int) -> tuple[list[pb.TwinUpdate], int]:
    """Returns the whole updates of one transaction, and the number of bytes read for them."""
    position = {"height": height, "index": index}
    header, signed, receipt = view.connection.execute(_TRANSACTION, position).one()
    updates = [*updates_of(BlockHeader.decode(header), [signed], [receipt])]
    for update in updates:
        update.origin.cursor.index = index
    return updates, len(signed) + len(receipt)


def _read(
    view: View, locations: Iterable[Row[Any]], bytes_max: int = _NEWEST_BYTES_MAX
) -> Iterator[pb.TwinUpdate]:
    """Yields the whole updates at `locations`, until their transactions exceed `bytes_max`."""
    read_bytes = 0
    for position, group in groupby(locations, attrgetter("height", "transaction_index")):
        if read_bytes > bytes_max:
            return
        updates, size = updates_in(view, *position)
        read_bytes += size
        by_operation = {update.operation_index: update for update in updates}
        yield from (by_operation[location.operation_index] for location in group)


def disclosed(view: View, updates: Iterable[pb.TwinUpdate]) -> Iterator[pb.TwinUpdate]:
    """Yields the updates of which the reader may read anything, redacted."""
    visibility = view.visibility
    for update in updates:
        if visibility.sees_all or visibility.knows(TwinId(update.twin_id)):
            readable = visibility.update(update)
            if readable.HasField("operation"):
                yield readable


def _first_time_us(update: TwinUpdate) -> int:
    if update.kind != "record":
        return update.origin.effective_time_us
    record: Record = read_operation(update.operation, WIDEST_LIMITS).value
    return min(batch.times_us[0] for batch in record.batches)


def _entries(view: View, twin_id: TwinId, updates: Sequence[TwinUpdate]) -> list[HistoryEntry]:
    """Returns one twin's updates with their sentences and changes."""
    versions = [
        twin_update.version for twin_update in updates if twin_update.kind not in (None, "record")
    ]
    changes: dict[int, list[ValueChange]] = {version: [] for version in versions}
    for version, change in _changes(view, twin_id, versions) if versions else ():
        changes[version].append(change)
    return [
        HistoryEntry(
            update,
            describe(update.operation, done=True) if update.kind else _WITHHELD,
            tuple(changes.get(update.version, ())),
        )
        for update in updates
    ]


def _changes(
    view: View, twin_id: TwinId, versions: Sequence[int]
) -> Iterator[tuple[int, ValueChange]]:
    """Yields the readable changes of `versions`, by key.

    One is left out if its value is unknown, or too large for the view. The new values have no more
    characters than their transactions allow.
    """
    change = schema.changes.c
    earlier = alias(schema.changes, "changes")

    def old(column: Sql, key: Sql | str, version: Sql | int) -> Select[Any]:
        of_key = select(column).where(earlier.c.twin_id == twin_id, earlier.c.key == key)
        return of_key.where(earlier.c.version < version).order_by(earlier.c.version.desc()).limit(1)

    olds = [
        old(column(earlier.c.json), change.key, change.version).scalar_subquery()
        for column in (large_values.small, large_values.length)
    ]
    query = select(change.version, change.key, change.removed, change.json, *olds)
    query = query.where(change.twin_id == twin_id, change.key.in_(select(logged_keys(twin_id))))
    query = query.where(change.version.in_(versions), change.copied_at_height.is_(None))
    query = query.order_by(change.key)
    for version, key, removed, json, small, large in view.rows(query):
        if key.startswith(RELATIONSHIP_PREFIX) or not (removed or json):
            continue
        if not (large_values.fits(view, large) if large else large_values.may_decode(view, small)):
            continue
        if "/" not in key or view.visibility.reads(twin_id, key):
            old_json = small
            if large:
                old_json = large_values.fetch(view, large, old(earlier.c.json, key, version))
            before = large_values.decode(view, old_json)
            if large_values.may_decode(view, json):
                after = large_values.decode(view, json)
                yield version, ValueChange(key, before, after, old_json is not None, removed)
