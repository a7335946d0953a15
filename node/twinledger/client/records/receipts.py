"""The result of a transaction: its receipt, its stage and its position in the chain."""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cache
from itertools import islice, takewhile
from operator import attrgetter
from typing import Any, Final

from twinledger.core.ledger.catalogue.fields import derived_fields
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.receipt import (
    APPROVAL_KINDS,
    DETAIL_LENGTH_MAX,
    RULE_KINDS,
    Event,
    EventKind,
    Firing,
    Outcome,
    Refusal,
    firings,
)
from twinledger.core.ledger.untrusted import from_node, received_fields
from twinledger.system.arguments.checking import checked_fields, checked_methods
from twinledger.system.arguments.forms import Count
from twinledger.v1 import block_pb2, ledger_service_pb2, twin_service_pb2

_RULE_KINDS: Final = frozenset(RULE_KINDS)
_APPROVAL_KINDS: Final = frozenset(APPROVAL_KINDS)
_NOTICED_KINDS: Final = frozenset({EventKind.TWIN_MIGRATED, EventKind.UNRELATED})
_DIGITS_MAX: Final = 20
# Calling an enum is slow. An unknown name raises, so no node can make these caches grow.
_outcome: Final = cache(Outcome)
_event_kind: Final = cache(EventKind)


@checked_fields
@checked_methods
@dataclass(frozen=True, slots=True, order=True)
class Cursor:
    """A position in the chain: after transaction `index` of the block at `height`."""

    height: int
    index: Count

    def __str__(self) -> str:
        return f"{self.height}:{self.index}"

    def to_json(self) -> str:
        """Returns its JSON form: the text that `parse` reads."""
        return str(self)

    @classmethod
    def parse(cls, text: str) -> "Cursor":
        """Reads `HEIGHT:INDEX`.

        Raises:
            LedgerError: BAD_REQUEST.
        """
        height, colon, index = text.partition(":")
        if not (colon and height.isdecimal() and index.isdecimal()):
            raise LedgerError(Code.BAD_REQUEST, f"a cursor is HEIGHT:INDEX, not {text!r}")
        return cls(int(height), int(index))

    @classmethod
    def from_message(cls, message: twin_service_pb2.Cursor) -> "Cursor":
        """Converts the protobuf message."""
        return cls(message.height, message.index)

    def to_message(self) -> twin_service_pb2.Cursor:
        """Returns the protobuf message."""
        return twin_service_pb2.Cursor(height=self.height, index=self.index)


@frozen
class ApprovalRun:
    """The attempt to execute an approval after a transaction that approved it.

    Attributes:
        position: The position of its APPROVAL_EXECUTED or APPROVAL_DEFERRED among the events.
        number: The approval's number.
        executed: Whether its operations took effect. If not, it stays open.
        events: The events of those operations, which follow `position`.
        code: The code of the error, if it was not executed and a node gave the reason; unproven.
        detail: The particulars of that error, only for those who may read everything; unproven.
    """

    position: int
    number: int
    executed: bool
    events: tuple[Event, ...]
    code: str = ""
    detail: str = ""


@frozen
class TransactionReceipt:
    """A transaction's hashed `Receipt`, with its position in the chain and any reason for failure.

    Attributes:
        transaction_id: 32 bytes.
        height: The block that contains it.
        index: Its position in that block, from 0.
        outcome: COMMITTED, or REJECTED if it had no effect. Its id is used up in both cases.
        events: One for each operation, in order; then those of its approvals and rules.
        block_time_us: The block's time, microseconds since 1970.
        code: The node's reason for the rejection, which no proof covers; None if not rejected.
        failed_operation: The index of the failed operation, according to the node; None if none
            failed.
        detail: The particulars of the rejection, according to the node. None unless this client is
            the transaction's first author or may read everything.
        firings: The rules that fired or failed after it. One that failed does not undo it.
        approvals: The approvals that it executed, or tried to.
    """

    transaction_id: bytes
    height: int
    index: int
    outcome: Outcome
    events: tuple[Event, ...]
    block_time_us: int
    code: str | None = None
    failed_operation: int | None = None
    detail: str | None = None
    firings: tuple[Firing, ...] = ()
    approvals: tuple[ApprovalRun, ...] = ()
    _fields: Mapping[str, str] | None = field(default=None, repr=False, compare=False)

    @property
    def fields(self) -> Mapping[str, str]:
        """What `detail` says, for a program; empty without it. docs/errors.md lists the names."""
        return (self._fields or derived_fields(self.code or "", self.detail)) if self.detail else {}

    @property
    def cursor(self) -> Cursor:
        """Its position in the chain: `watch(after=receipt.cursor)` yields all later updates."""
        return Cursor(self.height, self.index)

    @property
    def committed(self) -> bool:
        """Whether the transaction took effect."""
        return self.outcome is Outcome.COMMITTED

    @property
    def notices(self) -> list[Firing]:
        """The firings that look like the alarms which a rule with terms raises about itself.

        A receipt names neither an event nor a rule's terms. So it is only certain that each of them
        raised one alarm, after its rule failed or its twin was migrated or lost a relationship.
        """
        causes = {
            (event.kind, event.subject) for event in self.events if event.kind in _NOTICED_KINDS
        }
        causes_by_twin = Counter(subject for _, subject in causes)
        failed = {(firing.rule, firing.twin_id) for firing in self.firings if firing.failed}
        notices = list[Firing]()
        seen = Counter[tuple[str, str]]()
        for firing in reversed(self.firings):  # notices are the last of their rule and twin
            key = firing.rule, firing.twin_id
            seen[key] += 1
            is_alarm = [event.kind for event in firing.events] == [EventKind.EVENT_RAISED]
            if is_alarm and seen[key] <= causes_by_twin[firing.twin_id] + (key in failed):
                notices.append(firing)
        return notices[::-1]

    @property
    def firings_without_notices(self) -> list[Firing]:
        """The `firings` that are not among the `notices`."""
        positions = {notice.position for notice in self.notices}
        return [firing for firing in self.firings if firing.position not in positions]

    def to_json(self) -> Any:
        """Returns its JSON form, which includes the cursor, and `approvals` only if it has any."""
        content = record_to_json(self, cursor=self.cursor)
        if not self.approvals:
            del content["approvals"]
        return content

    @classmethod
    def from_message(cls, message: block_pb2.Receipt) -> "TransactionReceipt":
        """Converts the protobuf message; an unknown outcome or event is ANSWER_UNPROVEN."""
        try:
            outcome = _outcome(message.outcome)
            listed = message.events[:]
            events = [Event(_event_kind(e.kind), e.subject, e.version, e.effect) for e in listed]
        except ValueError as error:
            raise LedgerError(Code.ANSWER_UNPROVEN, f"its receipt is unreadable: {error}") from None
        code, detail = message.code, message.detail
        kinds = [e.kind for e in events] if len(events) > 1 else []
        return cls(
            message.transaction_id,
            message.height,
            message.index,
            outcome,
            tuple(events),
            message.block_time_us,
            (code and from_node(code, DETAIL_LENGTH_MAX)) or None,
            message.failed_operation if message.HasField("failed_operation") else None,
            (detail and from_node(detail, DETAIL_LENGTH_MAX)) or None,
            tuple(firings(events, _event_refusals(message)))
            if not _RULE_KINDS.isdisjoint(kinds)
            else (),
            approval_runs(events, _event_refusals(message))
            if not _APPROVAL_KINDS.isdisjoint(kinds)
            else (),
            received_fields(message.fields) if detail else None,
        )


def approval_runs(events: Sequence[Event], refusals: Iterable[Refusal]) -> tuple[ApprovalRun, ...]:
    """Returns the approvals among a receipt's events, with reasons from its refusals."""
    reasons = {refusal.failed_operation: (refusal.code, refusal.detail) for refusal in refusals}
    runs = []
    for position, event in enumerate(events):
        if event.kind in _APPROVAL_KINDS:
            if not (event.subject.isdecimal() and len(event.subject) < _DIGITS_MAX):
                raise LedgerError(Code.ANSWER_UNPROVEN, "its receipt names no approval")
            executed = event.kind is EventKind.APPROVAL_EXECUTED
            effects = tuple(takewhile(attrgetter("effect"), islice(events, position + 1, None)))
            reason = ("", "") if executed else reasons.get(position, ("", ""))
            runs.append(ApprovalRun(position, int(event.subject), executed, effects, *reason))
    return tuple(runs)


def _event_refusals(message: block_pb2.Receipt) -> list[Refusal]:
    return [
        Refusal(
            message.index,
            from_node(event.code, DETAIL_LENGTH_MAX),
            position,
            detail=from_node(event.detail, DETAIL_LENGTH_MAX),
        )
        for position, event in enumerate(message.events)
        if event.code
    ]


class Wait(StrEnum):
    """How long a submission waits."""

    NONE = "none"
    """Until a node has accepted the transaction."""
    COMMITTED = "committed"
    """Until the transaction is in a block."""
    CERTIFIED = "certified"
    """Until a quorum of the members has signed a head that covers that block."""

    def to_message(self) -> ledger_service_pb2.WaitFor.ValueType:
        """Returns the protobuf enum value."""
        return _WAITS[self]


_WAITS: Final = {
    Wait.NONE: ledger_service_pb2.WAIT_FOR_NONE,
    Wait.COMMITTED: ledger_service_pb2.WAIT_FOR_COMMITTED,
    Wait.CERTIFIED: ledger_service_pb2.WAIT_FOR_CERTIFIED,
}


class Stage(StrEnum):
    """The progress of a transaction."""

    UNKNOWN = "UNKNOWN"
    PENDING = "PENDING"
    COMMITTED = "COMMITTED"
    REJECTED = "REJECTED"
    EXPIRED = "EXPIRED"
    CERTIFIED = "CERTIFIED"


_STAGES: Final = {
    ledger_service_pb2.STAGE_UNKNOWN: Stage.UNKNOWN,
    ledger_service_pb2.STAGE_PENDING: Stage.PENDING,
    ledger_service_pb2.STAGE_COMMITTED: Stage.COMMITTED,
    ledger_service_pb2.STAGE_REJECTED: Stage.REJECTED,
    ledger_service_pb2.STAGE_EXPIRED: Stage.EXPIRED,
    ledger_service_pb2.STAGE_CERTIFIED: Stage.CERTIFIED,
}


@frozen
class TransactionStatus:
    """A transaction's stage according to a node, with the receipt once it is in a block."""

    transaction_id: bytes
    stage: Stage
    receipt: TransactionReceipt | None

    @classmethod
    def from_message(cls, message: ledger_service_pb2.TransactionStatus) -> "TransactionStatus":
        """Converts the protobuf message."""
        receipt = (
            TransactionReceipt.from_message(message.receipt)
            if message.HasField("receipt")
            else None
        )
        stage = _STAGES.get(message.stage, Stage.UNKNOWN)
        return cls(message.transaction_id, stage, receipt)


ProveReceipt = Callable[[TransactionStatus, float], Awaitable[TransactionStatus]]
"""Proves a status's receipt within a timeout in seconds, if this client verifies its reads."""
