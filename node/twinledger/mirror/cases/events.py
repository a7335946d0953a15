"""Chooses the operations of a case, and decides what may come along in their transactions."""

from collections.abc import Iterator
from enum import Enum, auto
from typing import Any, Final

from sqlalchemy import Row, Table, select

from twinledger.ledger.receipt import EventKind, Receipt
from twinledger.ledger.transaction import operation_messages
from twinledger.mirror.cases.draft import Draft, Piece, Queue
from twinledger.mirror.cases.scope import Scope, event_time
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.proofs import signed_transactions
from twinledger.twins.access_rules import EVENTS
from twinledger.twins.effects import EffectRecord
from twinledger.twins.operations.registry import observed_at_us
from twinledger.v1.operation_pb2 import SECTION_DESIRED, Operation

HIDDEN: Final = "the proof would disclose a transaction, parts of which are hidden from you"
LATER: Final = "the same transaction has values or owners from after the period"
UNCHOSEN: Final = "the same transaction has values that were not chosen"
MISSING: Final = "this mirror lacks the block"

_OF_LIFE: Final = (EventKind.TWIN_TRANSFERRED.value, EventKind.TWIN_RETIRED.value)
_WITH_PROPERTIES: Final = ("create_twin", "update_twin", "migrate_twin")
_UPDATES: Final = schema.updates.c


class Company(Enum):
    """The things that may come along with an operation."""

    ANY = auto()
    """All but values and owners from after the period: the operation matters too much."""
    CHOSEN = auto()
    """Only the chosen values of the period."""


def update_piece(
    scope: Scope, draft: Draft, twin_id: str, version: int, company: Company
) -> Piece | str:
    """Returns the effect or transaction that gave a twin a version, or why it is left out."""
    stored = schema.transactions.c
    row = scope.view.row(
        select(schema.updates, stored.signed, stored.receipt)
        .where(_UPDATES.twin_id == twin_id, _UPDATES.version == version)
        .where(stored.height == _UPDATES.height)
        .where(stored.transaction_index == _UPDATES.transaction_index)
    )
    if row is None or row.height > scope.newest:
        return MISSING
    receipt = Receipt.decode(row.receipt)
    effect = receipt.events[row.operation_index].effect
    piece = draft.operation(row.height, row.transaction_index, row.signed, effect)
    if piece is None:
        return HIDDEN
    if effect:
        (raw,) = (each for slot, each in piece.items() if slot.kind == "effect")
        operations = [EffectRecord.decode(raw).operation()]
    else:
        operations = [*operation_messages(signed_transactions.split(row.signed).body)]
    for each in operations:
        if company is Company.CHOSEN:
            if not _is_chosen(scope, each, row.block_time_us):
                return UNCHOSEN
        elif any(time_us >= scope.to_us for _, time_us in _values(each, row.block_time_us)):
            return LATER
    return piece


def _values(operation: Operation, block_time_us: int) -> Iterator[tuple[str, int]]:
    """Yields the key and the time of each value or owner that an operation writes."""
    kind = operation.WhichOneof("kind")
    observed_us = (
        observed_at_us(operation) if kind in (*_WITH_PROPERTIES, "transfer_twin") else None
    )
    time_us = block_time_us if observed_us is None else observed_us
    if kind == "transfer_twin":
        yield "owner", time_us
    for change in getattr(operation, kind).changes if kind in _WITH_PROPERTIES else ():
        section = "desired" if change.section == SECTION_DESIRED else "reported"
        yield f"{section}/{change.path}", time_us
    for batch in operation.record.batches:
        yield from ((SERIES_PREFIX + batch.series, each) for each in batch.times_us)


def _is_chosen(scope: Scope, operation: Operation, block_time_us: int) -> bool:
    kind = operation.WhichOneof("kind")
    if kind == "unrelate":
        return scope.twin_id in (operation.unrelate.source_id, operation.unrelate.target_id)
    if kind not in ("create_twin", "update_twin", "record"):
        return False
    return getattr(operation, kind).twin_id == scope.twin_id and all(
        key in scope.keys and scope.has(time_us)
        for key, time_us in _values(operation, block_time_us)
    )


def alarms(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the readable alarms of the period: of each name the last and the first, and so on."""
    return _named_events(scope, draft, schema.alarms)


def closings(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the closings of alarms, in the same order."""
    return _named_events(scope, draft, schema.alarm_closings)


def _named_events(scope: Scope, draft: Draft, table: Table) -> Queue[Row[Any]]:
    is_readable = rights.reads(scope.view, table.c.twin_id, f"{EVENTS}/" + table.c.name)
    return _queue(scope, draft, table, "name", is_readable, Company.ANY)


def ownership(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the transfers and the retirement."""
    return _queue(scope, draft, schema.updates, "kind", _UPDATES.kind.in_(_OF_LIFE), Company.ANY)


def creation(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the creation, if it lies in the period."""
    return _queue(scope, draft, schema.updates, "kind", _UPDATES.version == 1, Company.CHOSEN)


def _queue(
    scope: Scope, draft: Draft, table: Table, group: str, where: Sql, company: Company
) -> Queue[Row[Any]]:
    query = select(
        table.c.version, table.c.height, event_time(table).label("time_us"), table.c[group]
    )
    query = query.where(table.c.twin_id == scope.twin_id, where, scope.during(table))
    rows, total = scope.from_both_ends(query, group)
    return Queue(
        rows, lambda row: update_piece(scope, draft, scope.twin_id, row.version, company), total
    )
