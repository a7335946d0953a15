"""Checks a database against its own newest header, in one snapshot and in bounded memory.

The header's hashes cover the records and, through its parents, every stored transaction. All other
rows are derived again from those. Whether the members certified that header is for the caller to
verify, with `Report.position`.

Each earlier header covers the versions of its height. No hash covers `certified_by`, the reasons
for refusals and failed replays, or those rows of `changes` that were copied from an earlier state
and have since been followed by others. The trees of checkpoints are checked by each proof instead.
"""

import json
import sqlite3
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain, groupby
from typing import Any, Final

from sqlalchemy import Connection, Row, Select, Table, false, func, literal, null, select, text

from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.receipt import EventKind, Refusal, receipts_match
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT, tree_hash
from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.series.totals import PeriodRecord, TotalsKey, chain_samples, periods_at
from twinledger.mirror.database import bulk, sample_tables, schema, subtrees
from twinledger.mirror.database.alarm_tables import CLOSED_ALARMS, COUNTED_ALARMS
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.connecting import Database, is_sqlite, streamed
from twinledger.mirror.database.deriving.changes import ChangeRows
from twinledger.mirror.database.deriving.history_rows import HistoryRows
from twinledger.mirror.database.deriving.state_rows import rows_of
from twinledger.mirror.database.findings import Finding, Findings
from twinledger.mirror.database.moved_samples import batches_of_day, name_of, recorded_rows
from twinledger.mirror.database.position import Position, read_position
from twinledger.mirror.database.roots import Roots, scratch_database
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.state_tables import COUNTED_TWINS
from twinledger.mirror.database.stored_changes import StoredPast, lacking_changes
from twinledger.mirror.database.stretches import SampleRow, Stretch, divide
from twinledger.mirror.database.values import NO_VALUE, columns, sample_of, value_of
from twinledger.mirror.database.versions.checking import unsound_heights
from twinledger.mirror.database.versions.lookups import query_rows

_PENDING_ROWS_MAX: Final = 20_000
_PENDING_BYTES_MAX: Final = 16 << 20
_PRINTS_RULES_ANEW: Final = 16
"""The migration to this version replaces the texts of rules, so earlier ones are not compared."""
_VALUE: Final = slice(4, 8)
"""The columns of the value in a row of `changes`."""
_REASONS: Final = {
    schema.transactions: "failed_operation",
    schema.firings: "position",
    schema.approval_attempts: "position",
}
"""The tables that hold refusals, each with the column of a refusal's position."""
_CHECKED_APART: Final = (
    *(schema.changes, schema.series_ids, schema.sample_rows, schema.replaced_samples),
    *(schema.alarms, schema.alarm_counts),
)
_AS_RAISED: Final = select(*[*schema.alarms.c][:-2], false(), null())
_RECORDED_SAMPLES: Final = select(
    schema.series_ids.c.twin_id, schema.series_ids.c.series, *[*sample_tables.AS_RECORDED.c][1:]
).where(schema.series_ids.c.series_id == sample_tables.AS_RECORDED.c.series_id)

_MOVED: Final = schema.moved_stretches.c
_SAMPLES_AT_END: Final = """SELECT series_id, time_us, version, position, type, number, text, json,
    height FROM sample_rows WHERE series_id = ? AND time_us = ? AND version = ?"""
_ANY_CORRECTION: Final = """SELECT 1 FROM corrections
    WHERE twin_id = ? AND series = ? AND time_us BETWEEN ? AND ? LIMIT 1"""


@dataclass(frozen=True, slots=True)
class Report:
    """The result of a check.

    Attributes:
        position: The database's position in the snapshot that was checked.
        records: The number of records that were hashed.
        transactions: The number of transactions that were hashed.
        findings: The first findings of each table. Empty if all is as the header says.
        finding_count: The number of all findings.
        unsound_heights: The heights from the first false one on, of each range of versions.
    """

    position: Position
    records: int
    transactions: int
    findings: tuple[Finding, ...]
    finding_count: int
    unsound_heights: tuple[range, ...] = ()

    @property
    def height(self) -> int | None:
        """The height of the state; None if it is being copied, so only history was checked."""
        return self.position.height


def check(database: Database) -> Report:
    """Compares every table with the newest header. A mirror may be writing meanwhile.

    Raises:
        LedgerError: MIRROR_NOT_READY if there are no tables, or a code that begins with DATABASE.
    """
    with database.reading(None, any_version=True) as connection, scratch_database() as scratch:
        position = read_position(connection)
        findings = Findings(scratch)
        _check_file(connection, findings)
        records = 0
        if position.height is not None and position.newest is not None:
            records = _check_state(connection, position.newest, Roots(scratch), findings)
        state_is_sound = position.height is not None and not findings.listed
        if _has(connection, schema.moved_days):
            _note_moved_samples(connection, findings)  # `_History` compares them
        transactions = _History(connection, position, findings).check()
        if _has(connection, schema.series_ids):
            _check_series_ids(connection, findings)
        if _has(connection, schema.replaced_samples):
            _check_replaced_keys(connection, findings)
        if _has(connection, schema.alarms):
            _check_alarms(connection, findings)
        if state_is_sound:  # otherwise its faults would be blamed on history
            _check_last_changes(connection, position, findings)
            _check_digests(connection, position, findings)
            if _has(connection, schema.corrections):
                _check_corrected_samples(connection, findings)
        unsound = _check_versions(connection, scratch, position, findings)
        listed = tuple(findings.listed)
        count = findings.counts.total()
        return Report(position, records, transactions, listed, count, unsound)


def _check_file(connection: Connection, findings: Findings) -> None:
    if is_sqlite(connection):  # queries go by the indexes, which nothing else here reads
        for fault in connection.scalars(text("PRAGMA integrity_check(20)")):
            if fault != "ok":
                findings.add("(file)", (fault,), "is SQLite's own finding")


def _version(connection: Connection) -> int:
    """Returns the version of the tables. They may not be migrated yet."""
    version: int = connection.execute(select(schema.mirror.c.schema_version)).scalar_one()
    return version


def _has(connection: Connection, table: Table) -> bool:
    return schema.is_in_version(table, _version(connection))


def _stored(column: Any, version: int) -> Any:
    """Returns a column, or what all its rows would have in a database that lacks it."""
    if column is schema.rule_versions.c.text and version < _PRINTS_RULES_ANEW:
        return literal("").label(column.name)
    if schema.NULL_BEFORE.get(column, 0) <= version:
        return column
    return (null() if column.nullable else literal(0)).label(column.name)


def _without_text(row: Values) -> Values:
    index = schema.rule_versions.c.keys().index("text")
    return (*row[:index], "", *row[index + 1 :])


def _note_stored(
    connection: Connection, table: Table, findings: Findings, query: Select[Any] | None = None
) -> None:
    if query is None:
        version = _version(connection)
        query = select(*(_stored(column, version) for column in table.columns))
    for rows in streamed(connection, query):
        findings.note_rows(table, map(tuple, rows), stored=True)


def _check_state(
    connection: Connection, header: BlockHeader, roots: Roots, findings: Findings
) -> int:
    count = 0
    version = _version(connection)
    tables = [table for table in schema.STATE_TABLES if _has(connection, table)]
    for records in streamed(connection, select(schema.records)):
        count += len(records)
        expected: defaultdict[Table, list[Values]] = defaultdict(list)
        for key, raw in records:
            with findings.unless_unreadable(schema.records, (key,)):
                roots.add([(key, raw)])
                for table, row in rows_of(key, raw):
                    expected[table].append(row)
        if version < _PRINTS_RULES_ANEW:
            expected[schema.rule_versions] = [*map(_without_text, expected[schema.rule_versions])]
        for table in tables:
            findings.note_rows(table, expected[table], stored=False)
    for twin_id in roots.mismatches(header.state_root):
        if twin_id:
            problem = "has another root than that of its properties, relationships and series"
            findings.add(schema.records.name, (f"twin/{twin_id}",), problem)
        else:
            problem = f"they do not have the state root of block {header.height}"
            findings.add(schema.records.name, (), problem)
    for groups in streamed(connection, COUNTED_TWINS):
        findings.note_rows(schema.twin_counts, map(tuple, groups), stored=False)
    for table in tables:
        _note_stored(connection, table, findings)
    findings.compare("the records")
    return count


class _History:
    """Derives the history tables again from the stored headers and transactions."""

    def __init__(self, connection: Connection, position: Position, findings: Findings) -> None:
        self._connection = connection
        self._position = position
        self._findings = findings
        self._past = StoredPast(connection, StoredState(connection), position.history_from)
        self._rows = HistoryRows()
        self._changes = ChangeRows(self._past)
        self._counts = {"transaction_count": 0, "update_count": 0, "sample_count": 0}
        self._history_from = 0
        self._pending_bytes = 0
        self._reasons = [
            (table.c, table.c[position])
            for table, position in _REASONS.items()
            if _has(connection, table)
        ]

    def check(self) -> int:
        """Notes the differences, and returns the number of transactions."""
        mirror = self._connection.execute(select(schema.mirror)).one()
        parent_hash, height = mirror.chain_id, 0
        query = select(schema.blocks).order_by(schema.blocks.c.height)
        for row in chain.from_iterable(streamed(self._connection, query)):
            with self._findings.unless_unreadable(schema.blocks, (row.height,)):
                header = BlockHeader.decode(row.header)
                if row.height != height:
                    self._findings.add("blocks", (height,), "is missing")
                elif header.parent_hash.hex() != parent_hash:
                    self._findings.add("blocks", (height,), "does not follow the block before it")
                parent_hash = header.hash().hex()
                height = row.height + 1
                self._derive(header, row)
        self._note_expected()
        with self._findings.unless_unreadable(schema.subtrees, ()):
            rows = subtrees.completed_rows(self._connection, 0, self._position.next_height)
            self._findings.note_rows(schema.subtrees, rows, stored=False)
        for table in schema.HISTORY_TABLES:
            if table not in _CHECKED_APART and _has(self._connection, table):
                _note_stored(self._connection, table, self._findings)
        recorded = _RECORDED_SAMPLES if _has(self._connection, schema.corrections) else None
        _note_stored(self._connection, schema.samples, self._findings, recorded)
        if _has(self._connection, schema.alarms):
            _note_stored(self._connection, schema.alarms, self._findings, _AS_RAISED)
        self._note_stored_changes()
        self._findings.compare("the stored blocks")
        expected = {"history_from": self._history_from, **self._counts}
        if mirror.height is not None:
            expected |= {"height": height - 1, "changes_complete": True}
        for name, value in expected.items():
            if getattr(mirror, name) != value:
                self._findings.add("mirror", (name,), f"should be {value}")
        return self._counts["transaction_count"]

    def _derive(self, header: BlockHeader, row: Row[Any]) -> None:
        body = None if row.transactions is None else self._body(header)
        updates = self._rows.add(CertifiedBlock(header, (row.certified_by,), body, None))
        if updates is None:
            self._changes.skip_block()
            self._history_from = header.height + 1
        else:
            self._changes.add(updates, None)
        rows = self._rows
        tables = (rows.blocks, rows.transactions, rows.updates, rows.samples, rows.firings)
        pending = sum(map(len, tables)) + len(self._changes.rows)
        if pending > _PENDING_ROWS_MAX or self._pending_bytes > _PENDING_BYTES_MAX:
            self._note_expected()

    def _body(self, header: BlockHeader) -> Body:
        if header.transactions_root == EMPTY_ROOT:
            return Body((), ())
        table = schema.transactions
        query = select(table).where(table.c.height == header.height)
        rows = self._connection.execute(query.order_by(table.c.transaction_index)).all()
        body = Body(
            tuple([row.signed for row in rows]),
            tuple([row.receipt for row in rows]),
            tuple(self._refusals(header.height)),
        )
        self._pending_bytes += sum(map(len, (*body.transactions, *body.receipts)))
        if tree_hash(body.transactions) != header.transactions_root or not receipts_match(
            body.receipts, header.receipts_root
        ):
            problem = "they do not have the roots that the header of this block has"
            self._findings.add(table.name, (header.height,), problem)
        return body

    def _refusals(self, height: int) -> Iterator[Refusal]:
        """Yields the stored reasons for rejections, failed rules and deferred approvals."""
        for table, position in self._reasons:
            query = select(table.transaction_index, table.code, position, table.detail)
            query = query.where(table.height == height, table.code.is_not(None))
            for index, code, failed, detail in self._connection.execute(query):
                yield Refusal(index, code, failed, "", detail or "")

    def _note_expected(self) -> None:
        rows, note = self._rows, self._findings.note_rows
        note(schema.blocks, rows.blocks, stored=False)
        note(schema.transactions, rows.transactions, stored=False)
        note(schema.updates, rows.updates, stored=False)
        note(schema.samples, rows.samples, stored=False)
        note(schema.firings, rows.firings, stored=False)
        note(schema.approval_attempts, rows.approval_attempts, stored=False)
        if _has(self._connection, schema.alarms):
            note(schema.alarms, rows.alarms, stored=False)
            note(schema.alarm_closings, rows.alarm_closings, stored=False)
        changes = map(_with_value_apart, self._changes.rows.values())
        self._findings.note_rows_with_values(schema.changes, changes, stored=False)
        self._counts["transaction_count"] += len(rows.transactions)
        self._counts["update_count"] += len(rows.updates)
        self._counts["sample_count"] += len(rows.samples)
        self._pending_bytes = 0
        self._rows, self._changes = HistoryRows(), ChangeRows(self._past)

    def _note_stored_changes(self) -> None:
        table, findings = schema.changes, self._findings
        for rows in streamed(self._connection, select(table)):
            derived = []
            for row in rows:
                with findings.unless_unreadable(table, row[:3]):
                    value = NO_VALUE if row.json is None else columns(value_of(row.json))
                    if value != row[_VALUE]:
                        findings.add(table.name, row[:3], "has columns that differ from its json")
                    if row.copied_at_height is None or not self._may_be_copied(row):
                        without_value, content = _with_value_apart(tuple(row))
                        derived.append((without_value, content or "no value"))
            findings.note_rows_with_values(table, derived, stored=True)

    def _may_be_copied(self, change: Row[Any]) -> bool:
        """Returns whether a row is of a pruned block, or of a value that a migration converted."""
        if change.height < self._history_from:
            return True
        updates = schema.updates.c
        of_version = (updates.twin_id == change.twin_id) & (updates.version == change.version)
        kind = self._connection.scalar(select(updates.kind).where(of_version))
        return bool(kind == EventKind.TWIN_MIGRATED)


def _with_value_apart(change: Values) -> tuple[Values, str | None]:
    """Returns a row of `changes` without its value, and the value with doubles for ints.

    Whether the writer could know that 5 was stored as 5.0 depends on what was pruned at the time.
    """
    content = change[_VALUE][-1]
    if content is not None and change[_VALUE][0] in ("int", "list", "map"):
        content = repr(json.loads(content, parse_int=lambda digits: double_if_equal(int(digits))))
    return change[: _VALUE.start] + change[_VALUE.stop :], content


def _check_versions(
    connection: Connection, scratch: sqlite3.Connection, position: Position, findings: Findings
) -> tuple[range, ...]:
    if not _has(connection, schema.record_versions):
        return ()
    unsound = unsound_heights(connection, scratch, position.next_height)
    for heights in unsound:
        problem = "the rows of this height do not give the state of its block"
        findings.add(schema.record_versions.name, (heights.start,), problem)
    return tuple(unsound)


def _check_series_ids(connection: Connection, findings: Findings) -> None:
    """Finds what the view `samples` does not show: ids and rows that lack each other."""
    ids, rows = schema.series_ids.c, schema.sample_rows.c
    first = select(func.min(rows.height)).where(rows.series_id == ids.series_id).scalar_subquery()
    misdated = select(ids.twin_id, ids.series).where(ids.height.is_distinct_from(first))
    for key in chain.from_iterable(streamed(connection, misdated)):
        findings.add(schema.series_ids.name, key, "does not have the height of its first sample")
    has_name = select(ids.series_id).where(ids.series_id == rows.series_id).exists()
    nameless = select(rows.series_id).where(~has_name).distinct()
    for key in chain.from_iterable(streamed(connection, nameless)):
        findings.add(schema.sample_rows.name, key, "is of no series")


def _check_replaced_keys(connection: Connection, findings: Findings) -> None:
    rows, replaced = schema.sample_rows, schema.replaced_samples
    has_sample = select(rows).where(sample_tables.same_sample(rows, replaced)).exists()
    strays = select(*replaced.primary_key).where(~has_sample)
    for key in chain.from_iterable(streamed(connection, strays)):
        findings.add(replaced.name, key, "is of no sample")


def _check_corrected_samples(connection: Connection, findings: Findings) -> None:
    """Applies every correction again to the samples as they were recorded."""
    rows, replaced = schema.sample_rows, schema.replaced_samples
    with findings.unless_unreadable(replaced, ()):
        for current, earlier in sample_tables.expected_rows(connection):
            findings.note_rows(rows, current, stored=False)
            findings.note_rows(replaced, earlier, stored=False)
    is_corrected = select(replaced).where(sample_tables.same_sample(rows, replaced)).exists()
    _note_stored(connection, rows, findings, select(rows).where(is_corrected))
    _note_stored(connection, replaced, findings)
    findings.compare("the corrections")


def _check_alarms(connection: Connection, findings: Findings) -> None:
    """Compares which alarms are closed with the closings, and their counts with the alarms."""
    alarm = schema.alarms.c
    closed = select(alarm.twin_id, alarm.version, alarm.closed, alarm.closed_version)
    closed = closed.where(alarm.closed | alarm.closed_version.is_not(None))
    for table, expected, stored, source in (
        (schema.alarms, CLOSED_ALARMS, closed, "the closings"),
        (schema.alarm_counts, COUNTED_ALARMS, None, "the alarms"),
    ):
        for rows in streamed(connection, expected):
            findings.note_rows(table, map(tuple, rows), stored=False)
        _note_stored(connection, table, findings, stored)
        findings.compare(source)


def _check_last_changes(connection: Connection, position: Position, findings: Findings) -> None:
    link_json = _stored(schema.relationships.c.properties, _version(connection))
    for query in lacking_changes(position, link_json):
        for row in chain.from_iterable(streamed(connection, query)):
            findings.add(schema.changes.name, row[:2], "its last row differs from the state")


def _check_digests(connection: Connection, position: Position, findings: Findings) -> None:
    """Compares the samples of each hour with its totals, unless some of them may be pruned."""
    samples = schema.samples.c
    state = StoredState(connection)
    hour = (samples.twin_id, samples.series, samples.time_us // HOUR_US)
    query = select(*hour, samples.time_us, samples.number, samples.json)
    ordered = query.order_by(*hour, samples.version, samples.position)
    rows = chain.from_iterable(streamed(connection, ordered))
    for (twin_id, series, number), of_hour in groupby(rows, lambda row: row[:3]):
        key = (twin_id, series, number * HOUR_US)
        with findings.unless_unreadable(schema.samples, key):
            count, digest = 0, ZERO_HASH
            for row in of_hour:
                count += 1
                digest = chain_samples(digest, [row.time_us], [sample_of(row.number, row.json)])
            raw = state.get(TotalsKey(twin_id, series, periods_at(key[2])[-1]).encode())
            totals = None if raw is None else PeriodRecord.decode(raw)
            if totals is not None and count < totals.samples and position.history_from:
                continue
            if totals is None or digest != totals.digest:
                findings.add(schema.samples.name, key, "this hour differs from its totals' digest")


def _note_moved_samples(connection: Connection, findings: Findings) -> None:
    """Notes the samples that have moved to a lake as stored ones, and reports false stretches."""
    for day in connection.execute(select(schema.moved_days)).all():
        samples, last_height = 0, 0
        with findings.unless_unreadable(schema.moved_days, day[:1]):
            for batch in batches_of_day(connection, day.from_us):
                for stretch, rows in zip(batch, recorded_rows(connection, batch), strict=True):
                    _note_stretch(connection, findings, stretch, sorted(rows))
                    samples, last_height = (
                        samples + len(rows),
                        max(last_height, stretch.last_height),
                    )
            if samples != day.samples or last_height > day.last_height:
                findings.add(schema.moved_days.name, day[:1], "differs from its stretches")
    has_day = (_MOVED.first_us // DAY_US * DAY_US).in_(select(schema.moved_days.c.from_us))
    strays = select(_MOVED.series_id, _MOVED.first_us).where(~has_day)
    for key in chain.from_iterable(streamed(connection, strays)):
        findings.add(schema.moved_stretches.name, key, "is of no day")


def _note_stretch(
    connection: Connection, findings: Findings, stretch: Stretch, rows: list[SampleRow]
) -> None:
    name = name_of(connection, stretch.series_id)
    times = (stretch.first_us, stretch.last_us)
    findings.note_rows(schema.samples, ((*name, *row[1:]) for row in rows), stored=True)
    firsts, lasts = (
        sorted(
            map(SampleRow._make, query_rows(connection, _SAMPLES_AT_END, (stretch.series_id, *end)))
        )
        for end in zip(times, (stretch.first_version, stretch.last_version), strict=True)
    )
    formed = map(Stretch.of, divide([*firsts, *rows, *lasts], (), stretch.last_height))
    if [*formed] != [stretch] or bulk.first_row(connection, _ANY_CORRECTION, (*name, *times)):
        findings.add(schema.moved_stretches.name, stretch[:2], "differs from the stored blocks")
