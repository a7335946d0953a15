"""Moves `stretches` out of `sample_rows`, and brings them back. It never touches the lake.

They come back from `transactions`: for a correction, for a cut, and when the operator wants them.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, groupby
from operator import attrgetter
from typing import Any, Final

from google.protobuf.message import DecodeError
from sqlalchemy import Connection, Select, bindparam, delete, select, update

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, WIDEST_LIMITS
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.twins.effects import applied_operations
from twinledger.core.twins.operations.registry import read_operation
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.connecting import begin_changing_schema, is_sqlite, streamed
from twinledger.mirror.database.migrations.additions import grant_column
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.stretches import SampleRow, Stretch, boundary_us
from twinledger.mirror.database.values import sample_columns
from twinledger.mirror.database.views import RECENT_SAMPLES, VIEWS, replace_view
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

STEP_SAMPLES = 20_000
"""About this many samples move or return in one SQL transaction."""
UNEXAMINED: Final = -1
"""The `height` of a day that may have more samples to move."""

_DAYS: Final = schema.moved_days.c
_IDS: Final = schema.series_ids.c
_MOVED: Final = schema.moved_stretches.c
_ROWS: Final = schema.sample_rows.c
_UPDATES: Final = schema.updates.c
_NAME: Final = "SELECT twin_id, series FROM series_ids WHERE series_id = ?"
_TRANSACTION: Final = (
    "SELECT signed, receipt FROM transactions WHERE height = ? AND transaction_index = ?"
)
_RECORDINGS: Final = select(_UPDATES.height, _UPDATES.transaction_index).where(
    _UPDATES.twin_id == bindparam("twin"),
    _UPDATES.version.between(bindparam("first"), bindparam("last")),
    _UPDATES.kind == EventKind.SAMPLES_RECORDED.value,
)
_REMOVAL: Final = delete(schema.sample_rows).where(
    _ROWS.series_id == bindparam("series_id"),
    _ROWS.time_us > bindparam("first_us"),
    _ROWS.time_us < bindparam("last_us"),
    _ROWS.version <= bindparam("last_version"),
)


@dataclass(frozen=True, slots=True)
class Move:
    """Stretches of one day whose samples were read back from the lake.

    Attributes:
        height: The newest block of the snapshot in which they were chosen.
        block_hash: That block's hash.
        examined_height: The day's new `height`; `UNEXAMINED` unless these are its last stretches.
    """

    day_us: int
    stretches: Sequence[Stretch]
    height: int
    block_hash: str
    examined_height: int


def move_out(connection: Connection, move: Move) -> bool:
    """Removes the samples of stretches; returns False if a cut or a correction came in between."""
    change = schema.corrections.c
    newer = select(change.height).where(
        change.height > move.height, change.time_us.between(move.day_us, move.day_us + DAY_US - 1)
    )
    has_state = select(schema.mirror.c.height).scalar_subquery().is_not(None)
    block = select(schema.blocks.c.hash).filter_by(height=move.height)
    block_hash = connection.scalar(block.where(has_state))
    if block_hash != move.block_hash or connection.scalar(select(newer.exists())):
        return False
    if boundary_us(connection) is None:
        _replace_view(connection, RECENT_SAMPLES)
        # With `security_invoker`, the view reads that column with its reader's rights.
        grant_column(connection, "moved_days", "from_us", ("sample_rows", "samples", "v_samples"))
    if move.stretches:
        removed = connection.execute(
            _REMOVAL, [stretch._asdict() for stretch in move.stretches]
        ).rowcount
        if removed != sum(stretch.samples for stretch in move.stretches):
            raise LedgerError(Code.DATABASE_DAMAGED, "sample_rows was changed by another program")
        bulk.insert(connection, schema.moved_stretches, move.stretches)
    day = select(_DAYS.samples, _DAYS.last_height).filter_by(from_us=move.day_us)
    samples, last_height = connection.execute(day).first() or (0, 0)
    samples += sum(stretch.samples for stretch in move.stretches)
    last_height = max([last_height, *(stretch.last_height for stretch in move.stretches)])
    row = move.day_us, move.examined_height, last_height, samples
    bulk.upsert(connection, schema.moved_days, [row])
    return True


def return_step(connection: Connection, from_us: int) -> bool:
    """Brings back a batch of samples of the last day that ends after a time; False if none."""
    end_us = boundary_us(connection)
    if end_us is None or end_us <= from_us:
        return False
    day_us = end_us - DAY_US
    count = 0
    for batch in batches_of_day(connection, day_us):
        count += _bring_back(connection, batch)
        if count >= STEP_SAMPLES:
            return True
    connection.execute(delete(schema.moved_days).filter_by(from_us=day_us))
    if boundary_us(connection) is None:
        _replace_view(connection, VIEWS["samples"])
    return True


def return_corrected(connection: Connection, after_height: int) -> None:
    """Brings back the hours in which a correction above a height touches a stretch."""
    if boundary_us(connection) is None:
        return
    change = schema.corrections.c
    touched = select(_MOVED.series_id, change.hour_us).where(
        change.height > after_height,
        _IDS.twin_id == change.twin_id,
        _IDS.series == change.series,
        _MOVED.series_id == _IDS.series_id,
        _MOVED.first_us.between(change.hour_us, change.time_us),
        _MOVED.last_us >= change.time_us,
    )
    _return_hours(connection, touched)


def return_above(connection: Connection, height: int) -> None:
    """Brings back the hours in which a stretch has a sample above a height, before a cut."""
    hours = select(_MOVED.series_id, (_MOVED.first_us // HOUR_US * HOUR_US).label("hour_us"))
    _return_hours(connection, hours.where(_MOVED.last_height > height))
    later = update(schema.moved_days).where(_DAYS.height > height)
    connection.execute(later.values(height=UNEXAMINED))


def forget_all(connection: Connection) -> None:
    """Forgets what has moved, when all history is removed."""
    if boundary_us(connection) is not None:
        _replace_view(connection, VIEWS["samples"])
    for table in (schema.moved_days, schema.moved_stretches):
        connection.execute(delete(table))


def batches_of_day(connection: Connection, day_us: int) -> Iterator[list[Stretch]]:
    """Yields a day's stretches in batches, each with whole hours of series."""
    ids = select(_IDS.series_id).order_by(_IDS.series_id).limit(100)
    previous = 0
    while series_ids := connection.scalars(ids.where(_IDS.series_id > previous)).all():
        # By hour, because the series of one hour often share their transactions.
        stretches = _stretches(connection, series_ids, day_us, DAY_US)
        yield from _batches(sorted(stretches, key=attrgetter("hour_us", "series_id")))
        previous = series_ids[-1]


def name_of(connection: Connection, series_id: int) -> Values:
    """Returns the twin and the name of a series."""
    return bulk.first_row(connection, _NAME, (series_id,)) or ("", "")


def recorded_rows(connection: Connection, stretches: Sequence[Stretch]) -> list[list[SampleRow]]:
    """Returns the samples that the stored transactions have inside each of `stretches`."""
    result: list[list[SampleRow]] = [[] for _ in stretches]
    by_hour = defaultdict[tuple[str, str, int], list[tuple[Stretch, list[SampleRow]]]](list)
    spans = set[tuple[str, int, int]]()
    transactions = set[tuple[int, int]]()
    ids = {stretch.series_id for stretch in stretches}
    names = {identifier: name_of(connection, identifier) for identifier in ids}
    for stretch, rows in zip(stretches, result, strict=True):
        twin_id, series = names[stretch.series_id]
        by_hour[twin_id, series, stretch.first_us // HOUR_US].append((stretch, rows))
        spans.add((twin_id, stretch.first_version, stretch.last_version))
    for twin_id, first, last in spans:
        span = {"twin": twin_id, "first": first, "last": last}
        transactions.update(map(tuple, connection.execute(_RECORDINGS, span)))
    twin_ids = {twin_id for twin_id, _ in names.values()}
    for height, index in sorted(transactions):
        for version, record in _recordings(connection, height, index, twin_ids):
            samples = (
                (batch.series, *sample)
                for batch in record.batches
                for sample in zip(batch.times_us, batch.values, strict=True)
            )
            for position, (series, time_us, value) in enumerate(samples):
                for stretch, rows in by_hour.get((record.twin_id, series, time_us // HOUR_US), ()):
                    is_between = stretch.first_us < time_us < stretch.last_us
                    if is_between and stretch.first_version <= version <= stretch.last_version:
                        rows.append(
                            SampleRow(
                                stretch.series_id,
                                time_us,
                                version,
                                position,
                                *sample_columns(value),
                                height,
                            )
                        )
    return result


def _recordings(
    connection: Connection, height: int, index: int, twin_ids: set[str]
) -> list[tuple[int, Any]]:
    """Returns the versions and the operations by which a transaction gave `twin_ids` samples."""
    signed, receipt = bulk.first_row(connection, _TRANSACTION, (height, index)) or (b"", b"")
    try:
        body = TransactionBody.FromString(SignedTransaction.FromString(signed).body)
        applied = applied_operations(Receipt.decode(receipt), body.operations, ())
        return [
            (event.version, read_operation(message, WIDEST_LIMITS).value)
            for _, event, message, _, _ in applied
            if event.kind is EventKind.SAMPLES_RECORDED and event.subject in twin_ids
        ]
    except LedgerError, DecodeError, TypeError:
        return []  # the callers count the samples, and name the stretch that lacks some


def _return_hours(connection: Connection, hours: Select[int, int]) -> None:
    # Sorting reads all of them before the first one is changed.
    ordered = hours.distinct().order_by(*reversed([*hours.selected_columns]))
    stretches = (
        stretch
        for series_id, hour_us in chain.from_iterable(streamed(connection, ordered))
        for stretch in _stretches(connection, [series_id], hour_us, HOUR_US)
    )
    for batch in _batches(stretches):
        _bring_back(connection, batch)


def _stretches(
    connection: Connection, series_ids: Sequence[int], from_us: int, length_us: int
) -> list[Stretch]:
    query = select(schema.moved_stretches).where(
        _MOVED.series_id.in_(series_ids), _MOVED.first_us.between(from_us, from_us + length_us - 1)
    )
    return [*map(Stretch._make, connection.execute(query))]


def _batches(stretches: Iterable[Stretch]) -> Iterator[list[Stretch]]:
    batch = list[Stretch]()
    count = 0
    for _, of_hour in groupby(stretches, attrgetter("hour_us", "series_id")):
        for stretch in of_hour:
            batch.append(stretch)
            count += stretch.samples
        if count >= STEP_SAMPLES:
            yield batch
            batch = []
            count = 0
    if batch:
        yield batch


def _bring_back(connection: Connection, stretches: Sequence[Stretch]) -> int:
    by_day = defaultdict[int, int](int)
    recorded = recorded_rows(connection, stretches)
    for stretch, rows in zip(stretches, recorded, strict=True):
        if len(rows) != stretch.samples:
            heights = f"{stretch.first_height} to {stretch.last_height}"
            detail = f"the transactions of the blocks {heights} lack samples that were moved"
            raise LedgerError(Code.DATABASE_DAMAGED, detail)
        by_day[stretch.day_us] += stretch.samples
    bulk.insert(connection, schema.sample_rows, sorted(chain.from_iterable(recorded)))
    bulk.delete(connection, schema.moved_stretches, [stretch[:2] for stretch in stretches])
    for day_us, count in by_day.items():
        day = update(schema.moved_days).filter_by(from_us=day_us)
        connection.execute(day.values(samples=_DAYS.samples - count, height=UNEXAMINED))
    return sum(by_day.values())


def _replace_view(connection: Connection, query: str) -> None:
    begin_changing_schema(connection)
    replace_view(connection, "samples", query)
    if not is_sqlite(connection):
        connection.exec_driver_sql("SET LOCAL enable_seqscan = off")  # as the writer has it
