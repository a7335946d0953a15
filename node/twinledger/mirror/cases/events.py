"""Chooses the operations of a case, and decides what may come along in their transactions."""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import Any, Final

from sqlalchemy import Row, Subquery, func, select

from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.ledger.transaction import operation_messages
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.checking.custody import ENTRIES_MAX
from twinledger.core.twins.custody import entry_key
from twinledger.core.twins.effects import EffectRecord
from twinledger.mirror.cases import readable
from twinledger.mirror.cases.draft import Draft, Piece, Queue, Slot
from twinledger.mirror.cases.scope import LISTED_MAX, Scope, event_time
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.v1.operation_pb2 import SECTION_DESIRED, Operation

HIDDEN: Final = "the proof would disclose a transaction, parts of which are hidden from you"
LATER: Final = "the same transaction has something dated after the period"
LATER_OWNER: Final = "its author would give away an owner from after the period"
UNCHOSEN: Final = "the same transaction has values that were not chosen"
OTHERS: Final = "the same transaction is also about twins or matters that were not chosen"
MISSING: Final = "this mirror lacks the block"

_OF_LIFE: Final = (EventKind.TWIN_TRANSFERRED.value, EventKind.TWIN_RETIRED.value)
_OF_RULES: Final = ("add_rule", "accept_rule")
_WITH_PROPERTIES: Final = ("create_twin", "update_twin", "migrate_twin")
_WITH_SAMPLES: Final = ("record", "recount_samples", "correct_samples")


class AllowedExtras(Enum):
    """The things that may come along with an operation."""

    ANY = auto()
    """All that is not from after the period: the operation matters too much."""
    CHOSEN = auto()
    """Only the chosen twins, relationships and values of the period."""


def update_piece(
    scope: Scope, draft: Draft, twin_id: str, version: int, accompanying: AllowedExtras
) -> Piece | str:
    """Returns the effect or transaction that gave a twin a version, or why it is left out."""
    row = readable.transaction(scope.view, twin_id, version)
    if row is None or row.height > scope.newest:
        return MISSING
    effect = _effect_of(row)
    piece = draft.operation(row.height, row.transaction_index, row.signed, effect)
    if piece is None:
        return HIDDEN
    if effect:
        (raw,) = (record for slot, record in piece.items() if slot.kind == "effect")
        operations = [EffectRecord.decode(raw).operation()]
    else:
        operations = [*operation_messages(signed_transactions.split(row.signed).body)]
    if accompanying is AllowedExtras.CHOSEN:
        for operation in operations:
            if reason := _why_unchosen(scope, operation, row.block_time_us):
                return reason
    if any(
        time_us >= scope.to_us
        for operation in operations
        for _, time_us in _dates(operation, row.block_time_us)
    ):
        return LATER
    return LATER_OWNER if scope.names_later_owner(row.authors, row.height) else piece


def _effect_of(update: Row[Any]) -> bytes:
    index: int = update.operation_index
    return Receipt.decode(update.receipt).events[index].effect


def _dates(operation: Operation, block_time_us: int) -> Iterator[tuple[str, int]]:
    """Yields the key and the time of each value in an operation, or else its kind and time."""
    kind = operation.WhichOneof("kind") or ""
    message: Any = getattr(operation, kind, None)
    is_dated = hasattr(message, "observed_at_us") and message.HasField("observed_at_us")
    time_us = message.observed_at_us if is_dated else block_time_us
    if kind in _WITH_PROPERTIES:
        for change in message.changes:
            section = "desired" if change.section == SECTION_DESIRED else "reported"
            yield f"{section}/{change.path}", time_us
    if kind in _WITH_SAMPLES:
        for batch in getattr(message, "batches", ()):
            yield from ((SERIES_PREFIX + batch.series, time_us) for time_us in batch.times_us)
        for change in getattr(message, "changes", ()):
            yield SERIES_PREFIX + message.series, change.time_us
    elif kind not in ("create_twin", "update_twin"):
        yield kind, time_us
    for inner in operation.ask_approval.operations:
        yield from _dates(inner, block_time_us)


def _why_unchosen(scope: Scope, operation: Operation, block_time_us: int) -> str:
    """Returns why an operation holds more than the request asks for; nothing if it does not."""
    kind = operation.WhichOneof("kind") or ""
    message: Any = getattr(operation, kind, None)
    if kind in ("relate", "unrelate"):
        key = f"{RELATIONSHIP_PREFIX}{message.name}/{message.target_id}"
        return "" if (message.source_id, key) in scope.links else OTHERS
    if kind not in ("create_twin", "update_twin", "record", "retire_twin"):
        return OTHERS
    is_related = (
        message.twin_id in (source_id, key.rpartition("/")[2]) for source_id, key in scope.links
    )
    if message.twin_id != scope.twin_id and not any(is_related):
        return OTHERS
    dates = _dates(operation, block_time_us)
    is_chosen = all(
        key in (*scope.keys, "retire_twin") and scope.has(time_us) for key, time_us in dates
    )
    return "" if is_chosen else UNCHOSEN


def update_queue(
    scope: Scope,
    draft: Draft,
    rows: Sequence[Row[Any]],
    accompanying: AllowedExtras,
    total: int = 0,
) -> Queue[Row[Any]]:
    """Returns the updates of the case's twin that have the `version` of `rows`."""

    def piece_of(row: Row[Any]) -> Piece | str:
        return update_piece(scope, draft, scope.twin_id, row.version, accompanying)

    def least_bytes(row: Row[Any]) -> int:
        update = readable.transaction(scope.view, scope.twin_id, row.version)
        if update is None or update.height > scope.newest or _effect_of(update):
            return 0
        height = update.height
        index = update.transaction_index
        signed = update.signed
        if not draft.may_disclose(height, index, signed, b""):
            return 0
        return draft.cost({Slot("transaction", height, index): signed})

    return Queue(rows, piece_of, total, least_bytes)


def alarms(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the alarms of the period: of each name the last and the first, and so on."""
    table = readable.alarms(scope.view, scope.twin_id)
    return _queue(scope, draft, table, "name", scope.during(table))


def open_alarms(scope: Scope, draft: Draft) -> tuple[Queue[Row[Any]], int]:
    """Returns earlier alarms that were still open when the period began, and the number left out.

    Nobody may ever close alarms, and all of them would bury the period. So it takes the newest of
    each name, unless that name recurs in the period.
    """
    table = readable.alarms(scope.view, scope.twin_id)
    closing = readable.closings(scope.view, scope.twin_id)
    closed = select(closing.c.version).where(event_time(closing) < scope.from_us)
    was_open = func.coalesce(table.c.closed_version, 0).not_in(closed)
    is_earlier = (event_time(table) < scope.from_us) & (table.c.height <= scope.newest)
    earlier = select(table).where(is_earlier & was_open).subquery()
    newest = select(func.max(earlier.c.version)).group_by(earlier.c.name)
    recurring = select(table.c.name).where(scope.during(table)).correlate(None)
    is_chosen = earlier.c.version.in_(newest.correlate(None)) & earlier.c.name.not_in(recurring)
    queue = _queue(scope, draft, earlier, "name", is_chosen)
    (counted,) = scope.view.rows(select(func.count()).select_from(earlier))
    return queue, counted[0] - queue.total


def clauses(scope: Scope, draft: Draft) -> Queue[str]:
    """Returns the additions of the rules that raised the period's alarms."""
    table = readable.alarms(scope.view, scope.twin_id)
    query = select(table.c.authors).where(scope.during(table)).distinct()
    authors = scope.view.rows(query.order_by(table.c.authors).limit(LISTED_MAX))

    def piece_of(version: str) -> Piece | str:
        if (row := readable.addition(scope.view, version)) is None:
            return MISSING
        operations = operation_messages(signed_transactions.split(row.signed).body)
        if any(operation.WhichOneof("kind") not in _OF_RULES for operation in operations):
            return OTHERS
        return draft.public_operation(row.height, row.transaction_index, row.signed, b"")

    return Queue([author for (author,) in authors if is_rule_version(author)], piece_of)


def custody(scope: Scope, draft: Draft) -> Queue[int]:
    """Returns the numbers of the period's hand-overs and reports, from the one in force before."""
    view, twin_id = scope.view, scope.twin_id
    numbers = [*readable.custody_between(view, twin_id, scope.from_us, scope.to_us)[:ENTRIES_MAX]]
    while numbers:
        entry = readable.custody_entry(view, twin_id, numbers[-1])
        time_us = entry.origin.effective_time_us if entry.kind.is_report else entry.since_us
        if time_us < scope.to_us and entry.origin.height <= scope.newest:
            break
        numbers.pop()

    def piece_of(number: int) -> Piece | None:
        is_next = number == numbers[len(queue.added)]  # a verifier refuses a run with a hole
        return draft.values(scope.newest, [entry_key(twin_id, number)]) if is_next else None

    queue = Queue(numbers, piece_of)
    return queue


def closings(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the closings of alarms, in the same order."""
    table = readable.closings(scope.view, scope.twin_id)
    return _queue(scope, draft, table, "name", scope.during(table))


def ownership(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the transfers and the retirement."""
    table = readable.updates(scope.view, scope.twin_id)
    return _queue(scope, draft, table, "kind", table.c.kind.in_(_OF_LIFE) & scope.during(table))


def creation(scope: Scope, draft: Draft) -> Queue[Row[Any]]:
    """Returns the creation, if it lies in the period."""
    table = readable.updates(scope.view, scope.twin_id)
    query = select(table.c.version).where(table.c.version == 1, scope.during(table))
    return update_queue(scope, draft, scope.view.rows(query), AllowedExtras.CHOSEN)


def _queue(scope: Scope, draft: Draft, table: Subquery, group: str, where: Sql) -> Queue[Row[Any]]:
    time_us = event_time(table).label("time_us")
    query = select(table.c.version, table.c.height, time_us, table.c[group]).where(where)
    rows, total = scope.from_both_ends(query, group)
    return update_queue(scope, draft, rows, AllowedExtras.ANY, total)
