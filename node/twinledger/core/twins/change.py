"""The steps that all updates of a twin share: the origin, the work, and the next version."""

from __future__ import annotations

from typing import Any, Final, final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.twins import state_keys
from twinledger.core.twins.history import next_head
from twinledger.core.twins.records import Origin, SeriesSpan, TwinRecord, encode_origin
from twinledger.core.twins.series.recounts import Recount
from twinledger.core.twins.tree import leaf_salt

_REPLACED_BYTES: Final = 2_048
_REPLACED_WORK: Final = 16
"""The cost of `_REPLACED_BYTES`. An operation's own work covers a smaller record. Every property
can be deleted under the limits that allowed it to be written."""


@final
class Detail:
    """Something that an operation did, which rules of the second edition need and no record has.

    Attributes:
        position: The position of the operation's event.
        kind: The kind of that event.
        twin_id: Its twin.
        name: The key of the series, or the name of the relationship.
        times_us: The times of the samples that it recorded, or to which it gave new values.
        values: The values of these samples, as the series stores them.
        span: The series before the operation; None if it had no sample.
        authors: The authors of a correction, which may be an approval's.
        changed_us: The times of all changes of a correction, ascending.
        recounts: The recounts that a correction took; first that of its own hour.
    """

    __slots__ = (
        "authors",
        "changed_us",
        "kind",
        "name",
        "position",
        "recounts",
        "span",
        "times_us",
        "twin_id",
        "values",
    )

    def __init__(
        self,
        position: int,
        kind: EventKind,
        twin_id: str,
        name: str,
        times_us: list[int],
        values: list[Any],
        span: SeriesSpan | None = None,
        authors: tuple[IdentityRecord, ...] = (),
        changed_us: tuple[int, ...] = (),
        recounts: tuple[Recount, ...] = (),
    ) -> None:
        self.authors: Final = authors
        self.changed_us: Final = changed_us
        self.recounts: Final = recounts
        self.span: Final = span
        self.position: Final = position
        self.kind: Final = kind
        self.twin_id: Final = twin_id
        self.name: Final = name
        self.times_us: Final = times_us
        self.values: Final = values

    @property
    def is_correction(self) -> bool:
        """Whether a correction brought its samples."""
        return self.kind is EventKind.SAMPLES_CORRECTED


def note_change(context: Context, kind: EventKind, twin_id: str, name: str = "") -> None:
    """Leaves a migration, a changed relationship or a trigger for the rules that follow."""
    if context.details is not None:
        context.details.append(Detail(context.operation_index, kind, twin_id, name, [], []))


def origin_of(context: Context, observed_at_us: int | None) -> Origin:
    """Returns the origin of the records that an operation writes."""
    return Origin(
        context.transaction_id,
        tuple([author.identity for author in context.authors]),
        observed_at_us,
        context.time_us,
        context.height,
        context.transaction_index,
    )


def encoded_origin(context: Context, observed_at_us: int | None) -> bytes:
    """Returns the origin of the records that an operation writes, as they contain it."""
    return encode_origin(
        context.transaction_id,
        [author.identity for author in context.authors],
        observed_at_us,
        context.time_us,
        context.height,
        context.transaction_index,
    )


def chained_salt(context: Context, key: bytes, previous: bytes | None) -> bytes:
    """Returns the salt of a state tree's leaf that keeps part of its `previous` record.

    Whoever sees only this transaction must not be able to test guesses about the rest.
    """
    return leaf_salt(context.salt, context.operation_index, key + (previous or b""))


def charge_for_replacing(context: Context, record: bytes) -> None:
    """Counts the size of a record that an operation replaces or deletes as work.

    A node reads the record and stores a copy for earlier heights, all of a block's in one batch.
    Without this, a few bytes that delete many large values would exhaust every node's memory.
    """
    context.budget.charge(len(record) // _REPLACED_BYTES * _REPLACED_WORK)


def store_update(
    state: StateDraft,
    twin: TwinRecord,
    context: Context,
    kind: EventKind,
    property_count: int | None = None,
) -> Event:
    """Stores the twin's next version and returns the event."""
    after = next_version(twin, context, property_count)
    state.put(state_keys.twin_key(after.twin_id), after)
    return Event(kind, after.twin_id, after.version)


def next_version(
    twin: TwinRecord, context: Context, property_count: int | None = None
) -> TwinRecord:
    """Returns the twin after one more update, with the next version and history head.

    The property root is not updated here. It is computed once, after the whole block is judged.
    """
    version = twin.version + 1
    count = twin.property_count if property_count is None else property_count
    head = next_head(
        twin.history_head,
        twin.twin_id,
        version,
        context.history_id,
        context.operation_index,
        context.height,
        Timestamp(context.time_us),
    )
    # Not dataclasses.replace: that takes three times as long, and this is the hot path.
    return TwinRecord(
        twin.twin_id,
        twin.model,
        twin.owner,
        version,
        head,
        twin.retired,
        twin.successor_id,
        count,
        twin.property_root,
        twin.property_height,
    )
