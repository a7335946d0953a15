"""The mirror's tables, cut down to the rows that the asker may read.

`Draft` keeps hidden records out of a file. But hidden rows would still move its heights, its counts
and its notes. So no other module of this package names a table, which a test makes sure of.
"""

from bisect import bisect_left
from collections.abc import Collection
from dataclasses import replace
from typing import Any, Final

from sqlalchemy import Row, Select, Subquery, Table, and_, false, func, or_, select, true, union

from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.excursions.legs import EVENT_KINDS
from twinledger.core.twins.access_rules import EVENTS
from twinledger.core.twins.custody import CustodyEntry, find_custody, load_entries
from twinledger.core.twins.private.bindings import find_private_series, find_private_twin
from twinledger.core.twins.private.collections import find_collection
from twinledger.core.twins.rules.records import split_version_name
from twinledger.core.twins.series.totals import PeriodRecord, TotalsKey
from twinledger.mirror.database import schema
from twinledger.mirror.database.values import sample_of
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import of_series
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    table_for,
)
from twinledger.mirror.reading.view import View

BLOCKS: Final = schema.blocks.c
"""Everybody may read a block's header."""

OWNER: Final = "owner"
MODEL: Final = "model"
RETIRED: Final = "retired"
_OF_RECORD: Final = (OWNER, MODEL, RETIRED)
"""Keys of `changes` that every state shows to whoever sees the twin."""

_CHANGES: Final = schema.changes.c
_WRITTEN: Final = func.coalesce(_CHANGES.copied_at_height, _CHANGES.height).label("written")


def readable_keys(view: View, twin_ids: Collection[str]) -> list[str]:
    """Returns the keys of all series and public properties that `twin_ids` have or had."""
    ids, series = schema.series_ids.c, schema.series.c
    is_property = _CHANGES.key.startswith("reported/") | _CHANGES.key.startswith("desired/")
    query = union(
        select(_CHANGES.twin_id, _CHANGES.key).where(_CHANGES.twin_id.in_(twin_ids), is_property),
        select(ids.twin_id, SERIES_PREFIX + ids.series).where(ids.twin_id.in_(twin_ids)),
        select(series.twin_id, SERIES_PREFIX + series.name).where(series.twin_id.in_(twin_ids)),
    )
    reads = view.visibility.reads_leaf
    public = {key for twin_id, key in view.rows(query) if reads(twin_id, key.encode())}
    return sorted(
        public | {key for twin_id in twin_ids for key in private_series_keys(view, twin_id)}
    )


def private_series_keys(view: View, twin_id: str) -> list[str]:
    """Returns the keys of those private series of a twin that its access rules do not hide."""
    twin = find_private_twin(view.state, twin_id)
    reads = view.visibility.reads_series
    return [
        SERIES_PREFIX + series
        for series in (twin.series if twin else ())
        if reads(TwinId(twin_id), series)
    ]


def earliest_us(view: View, twin_id: TwinId, series: str) -> list[int]:
    """Returns the times before which a private series has no public sample, or no segment."""
    record = find_private_series(view.state, twin_id, series)
    if record is None or not view.visibility.reads_series(twin_id, series):
        return []
    own = {
        binding.collection
        for binding in record.bindings
        if binding.is_read_by(view.visibility.reader)
    }
    collections = [find_collection(view.state, collection_id) for collection_id in own]
    starts_us = [
        collection.first_day * DAY_US
        for collection in collections
        if collection and collection.day_bits
    ]
    query = select(schema.series.c.earliest_us).filter_by(twin_id=twin_id, name=series)
    return starts_us + [time_us for (time_us,) in view.rows(query)]


def private_paths(view: View, twin_id: TwinId) -> list[str]:
    """Returns the paths of a twin's private values and files."""
    rows = view.rows(select(schema.contents.c.path).filter_by(twin_id=twin_id))
    return sorted(path for (path,) in rows if view.visibility.reads(twin_id, path))


def twins(view: View) -> Subquery:
    """Returns `twins`, and whether a rule created each, as `by_rule`."""
    twin = alias(schema.twins, "case")
    first = alias(schema.updates, "case").c
    by_rule = select(first.version).where(
        first.twin_id == twin.c.twin_id, first.version == 1, first.authors.contains("@")
    )
    query = select(twin, by_rule.exists().label("by_rule"))
    return query.where(rights.sees(view, twin.c.twin_id)).subquery()


def changes(view: View) -> Subquery:
    """Returns `changes`, with the first height whose state has each, as `written`."""
    of_record = and_(_CHANGES.key.in_(_OF_RECORD), rights.sees(view, _CHANGES.twin_id))
    is_readable = or_(of_record, rights.reads(view, _CHANGES.twin_id, _CHANGES.key))
    return select(schema.changes, _WRITTEN).where(is_readable).subquery()


def changes_of(view: View, twin_id: TwinId, key: str) -> Subquery:
    """Returns the readable `changes` of one key. Rights are decided once, not for each row."""
    may = view.visibility
    is_readable = may.knows(twin_id) if key in _OF_RECORD else may.reads_leaf(twin_id, key.encode())
    query = select(schema.changes, _WRITTEN).where(_CHANGES.twin_id == twin_id, _CHANGES.key == key)
    return _if(query, is_readable=is_readable)


def alarms(view: View, twin_id: TwinId) -> Subquery:
    """Returns a twin's `alarms`."""
    return _events(view, twin_id, schema.alarms)


def closings(view: View, twin_id: TwinId) -> Subquery:
    """Returns a twin's `alarm_closings`."""
    return _events(view, twin_id, schema.alarm_closings)


def _events(view: View, twin_id: TwinId, table: Table) -> Subquery:
    is_readable = rights.reads(view, table.c.twin_id, f"{EVENTS}/" + table.c.name)
    return select(table).where(table.c.twin_id == twin_id, is_readable).subquery()


def updates(view: View, twin_id: TwinId) -> Subquery:
    """Returns a twin's `updates`; if any of it is hidden, those of readable changes and events."""
    query = select(schema.updates).filter_by(twin_id=twin_id)
    if view.visibility.sees_all or view.visibility.reads_all_of(twin_id):
        return query.subquery()
    tables = (changes(view), alarms(view, twin_id), closings(view, twin_id))
    versions = union(
        *(select(table.c.version).where(table.c.twin_id == twin_id) for table in tables)
    )
    return query.where(schema.updates.c.version.in_(versions)).subquery()


def entry_version(view: View, twin_id: str, entry: CustodyEntry) -> int:
    """Returns the twin's version with its first entry; 0 if the mirror lacks that block."""
    query = select(func.min(schema.updates.c.version)).filter_by(
        twin_id=twin_id,
        height=entry.origin.height,
        transaction_index=entry.origin.index,
        kind=EVENT_KINDS[entry.kind].value,
    )
    return int(view.rows(query)[0][0] or 0)


def transaction(view: View, twin_id: str, version: int) -> Row[Any] | None:
    """Returns the update of a readable row, with the `signed` and `receipt` of its transaction.

    Those two may hold hidden things: ask `Draft.may_disclose` before anything depends on them.
    """
    update, stored = schema.updates.c, schema.transactions.c
    row: Row[Any] | None = view.row(
        select(schema.updates, stored.signed, stored.receipt)
        .where(update.twin_id == twin_id, update.version == version)
        .where(stored.height == update.height, stored.transaction_index == update.transaction_index)
    )
    return row


def addition(view: View, rule_version: str) -> Row[Any] | None:
    """Returns the `height`, `transaction_index` and `signed` of the addition of a rule's version.

    The transaction may hold other things than the rule, which everybody may read.
    """
    (rule, number), added = split_version_name(rule_version), schema.rule_versions.c
    stored = schema.transactions.c
    row: Row[Any] | None = view.row(
        select(stored.height, stored.transaction_index, stored.signed)
        .where(added.rule == rule, added.version == number)
        .where(stored.height == added.height, stored.transaction_index == added.transaction_index)
    )
    return row


def custody_between(view: View, twin_id: TwinId, from_us: int, to_us: int) -> range:
    """Returns the numbers of a period's entries of custody, and of the nearest on each side.

    It begins with no report, so that it names the hand-over in force. All a twin's readers may read
    them.
    """
    record = find_custody(view.state, twin_id) if view.visibility.knows(twin_id) else None
    numbers = range(1, record.entries + 1 if record else 1)

    def since_us(number: int) -> int:
        return custody_entry(view, twin_id, number).since_us

    first = max(bisect_left(numbers, from_us, key=since_us), 1)
    while first > 1 and custody_entry(view, twin_id, first).kind.is_report:
        first -= 1
    return range(first, min(bisect_left(numbers, to_us, key=since_us) + 1, len(numbers)) + 1)


def custody_entry(view: View, twin_id: TwinId, number: int) -> CustodyEntry:
    """Returns an entry that `custody_between` has named."""
    return load_entries(view.state, twin_id, [number])[0]


def has_samples_before(view: View, twin_id: TwinId, time_us: int) -> bool:
    """Returns whether any series of a twin begins before a time."""
    series = schema.series.c
    query = select(series.name).where(series.twin_id == twin_id, series.earliest_us < time_us)
    return any(view.visibility.reads_series(twin_id, key) for (key,) in view.rows(query))


def has_totals(view: View, key: TotalsKey) -> bool:
    """Returns whether a period of a series ever had a sample."""
    twin_id, series, _ = key
    return view.visibility.reads_series(twin_id, series) and bool(view.state.get(key.encode()))


def totals_at(view: View, key: TotalsKey) -> PeriodRecord | None:
    """Returns the newest totals of such a period."""
    raw = view.state.get(key.encode()) if has_totals(view, key) else None
    return PeriodRecord.decode(raw) if raw else None


def samples(view: View, twin_id: TwinId, series: str, need: Need) -> Subquery:
    """Returns the needed `sample_rows` of a series."""
    return _of_series(view, twin_id, series, table_for(view, [replace(need, series=series)]))


def counts(row: Any) -> Sql:
    """Returns the condition that one of those `samples`, given their columns, is not withdrawn."""
    return func.coalesce(row.type, "") != schema.WITHDRAWN


def value_in(row: Row[Any]) -> Any:
    """Returns the exact value of one of those `samples`."""
    return sample_of(row.number, row.json)


def totals(view: View, twin_id: TwinId, series: str) -> Subquery:
    """Returns the `totals` of a series."""
    return _of_series(view, twin_id, series, schema.totals)


def corrections(view: View, twin_id: TwinId, series: str) -> Subquery:
    """Returns the `corrections` of a series."""
    return _of_series(view, twin_id, series, schema.corrections)


def _of_series(view: View, twin_id: TwinId, series: str, table: Table) -> Subquery:
    own: Sql
    if "series_id" in table.c:
        own = of_series(twin_id, series, table)
    else:
        own = and_(table.c.twin_id == twin_id, table.c.series == series)
    return _if(select(table).where(own), is_readable=view.visibility.reads_series(twin_id, series))


def _if(query: Select[Any], *, is_readable: bool) -> Subquery:
    return query.where(true() if is_readable else false()).subquery()
