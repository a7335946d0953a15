"""Receipts: the outcomes of a block's transactions. They are leaves of the receipts tree.

Every implementation must produce the same receipts, so they do not say which check failed. That is
in a `Refusal` beside them, which no hash covers: it is one node's own finding.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, cast

from twinledger.ledger.canonical import CanonicalValue, decode, encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable

FORMAT: Final = 1
NO_OPERATION = -1
"""The stored operation number of a refusal in which no operation failed."""
DETAIL_LENGTH_MAX: Final = 400
"""The most characters in the detail of a refusal."""


class Outcome(StrEnum):
    """The outcome of a transaction in one block."""

    COMMITTED = "COMMITTED"
    """It took effect."""
    REJECTED = "REJECTED"
    """One of its operations failed. It had no effect and never will, because its id is used up."""
    NOT_CONSUMED = "NOT_CONSUMED"
    """This copy does not count: the id is free, and the transaction may take effect elsewhere."""


class EventKind(StrEnum):
    """The kinds of effect that operations have."""

    TWIN_CREATED = "TWIN_CREATED"
    TWIN_UPDATED = "TWIN_UPDATED"
    RELATED = "RELATED"
    UNRELATED = "UNRELATED"
    TWIN_RETIRED = "TWIN_RETIRED"
    TWIN_MIGRATED = "TWIN_MIGRATED"
    TWIN_TRANSFERRED = "TWIN_TRANSFERRED"
    POLICY_CHANGED = "POLICY_CHANGED"
    SAMPLES_RECORDED = "SAMPLES_RECORDED"
    MODEL_REGISTERED = "MODEL_REGISTERED"
    COMMAND_SENT = "COMMAND_SENT"
    COMMAND_ANSWERED = "COMMAND_ANSWERED"
    IDENTITY_ADMITTED = "IDENTITY_ADMITTED"
    IDENTITY_REVOKED = "IDENTITY_REVOKED"
    KEY_ROTATED = "KEY_ROTATED"
    PROPOSED = "PROPOSED"
    VOTED = "VOTED"
    PROPOSAL_PASSED = "PROPOSAL_PASSED"
    PROPOSAL_REJECTED = "PROPOSAL_REJECTED"
    PROPOSAL_WITHDRAWN = "PROPOSAL_WITHDRAWN"
    NODE_UPDATED = "NODE_UPDATED"
    NODE_REPLACED = "NODE_REPLACED"
    WITNESS_DISQUALIFIED = "WITNESS_DISQUALIFIED"


@dataclass(frozen=True, slots=True)
class Event:
    """One effect of a transaction.

    Attributes:
        kind: The kind of effect.
        subject: The twin, model, identity, proposal (its number), node or witness affected.
        version: The twin's new version; 0 for any other subject.
    """

    kind: EventKind
    subject: str
    version: int


@dataclass(frozen=True, slots=True)
class Receipt:
    """The outcome of a transaction, with its events.

    Attributes:
        transaction_id: Its id; empty when it is NOT_CONSUMED, so that nobody mistakes that for the
            final outcome of the transaction.
        outcome: Its outcome in this block.
        events: One for each operation when COMMITTED, else none.
    """

    transaction_id: bytes
    outcome: Outcome
    events: tuple[Event, ...]

    @property
    def committed(self) -> bool:
        """Whether the transaction took effect."""
        return self.outcome is Outcome.COMMITTED

    @property
    def consumed(self) -> bool:
        """Whether the transaction used its id up."""
        return self.outcome is not Outcome.NOT_CONSUMED

    def encode(self) -> bytes:
        """Returns the canonical receipt."""
        return encode_receipt(self.transaction_id, self.outcome, list(self.events))

    @classmethod
    def decode(cls, raw: bytes) -> Receipt:
        """Reads a canonical receipt.

        Raises:
            LedgerError: MALFORMED.
        """
        fields = decode(raw)
        if not isinstance(fields, list) or len(fields) != _RECEIPT_FIELDS:
            raise LedgerError(Code.MALFORMED, "it is no receipt")
        version, transaction_id, name, events = fields
        if not (
            type(version) is int
            and isinstance(transaction_id, bytes)
            and isinstance(name, str)
            and isinstance(events, list)
        ):
            raise LedgerError(Code.MALFORMED, "it is no receipt")
        if version != FORMAT:
            raise LedgerError(Code.MALFORMED, f"receipt format {version} is unknown")
        outcome = _OUTCOMES.get(name)
        if outcome is None:
            raise LedgerError(Code.MALFORMED, "a receipt has an unknown outcome")
        return cls(transaction_id, outcome, tuple([_decode_event(event) for event in events]))


def encode_receipt(transaction_id: bytes, outcome: Outcome, events: list[Event]) -> bytes:
    """Returns the canonical receipt with these fields."""
    items: CanonicalValue = [[str(each.kind), each.subject, each.version] for each in events]
    return encode([FORMAT, transaction_id, str(outcome), items])


NOT_CONSUMED: Final = Receipt(b"", Outcome.NOT_CONSUMED, ())
"""The receipt of every transaction that did not use up its id."""
NOT_CONSUMED_BYTES: Final = NOT_CONSUMED.encode()


@dataclass(frozen=True, slots=True)
class Refusal:
    """The reason why a transaction of a block had no effect, according to one node.

    Transactions that the block had no room for have none.

    Attributes:
        index: The transaction's position in the block.
        code: The code of the error.
        failed_operation: The operation that failed, from 0; None if no operation failed.
        author: The first author, if an operation failed; else empty.
        detail: The particulars of that failure, for a person. They contain only what `author` may
            read, so they are not for others, except those who may read everything.
    """

    index: int
    code: str
    failed_operation: int | None
    author: str = ""
    detail: str = ""


def stored_detail(text: str) -> str:
    """Returns a text as a refusal holds it: in ASCII, on which all versions of Python agree."""
    beginning = text[: DETAIL_LENGTH_MAX + 1]
    return printable(beginning.encode("ascii", "backslashreplace").decode(), DETAIL_LENGTH_MAX)


def encode_refusals(refusals: Iterable[Refusal]) -> bytes:
    """Returns the refusals of a block as a canonical value."""
    return encode(
        [
            [
                each.index,
                each.code,
                NO_OPERATION if each.failed_operation is None else each.failed_operation,
                each.author,
                each.detail,
            ]
            for each in refusals
        ]
    )


def decode_refusals(raw: bytes) -> tuple[Refusal, ...]:
    """Reads the refusals of a block.

    Raises:
        LedgerError: MALFORMED.
    """
    items = decode(raw)
    if not isinstance(items, list):
        raise LedgerError(Code.MALFORMED, "the list of refusals is malformed")
    return tuple([_decode_refusal(item) for item in items])


def _decode_refusal(item: CanonicalValue) -> Refusal:
    if _kinds(item) != [int, str, int, str, str]:
        raise LedgerError(Code.MALFORMED, "a refusal is malformed")
    index, code, failed, author, detail = cast("list[Any]", item)
    # It may come from another node's snapshot, and no hash vouches for it.
    possible = index in _POSITIONS and (failed == NO_OPERATION or failed in _POSITIONS)
    if not possible or not _CODE.fullmatch(code):
        raise LedgerError(Code.MALFORMED, "a refusal has an invalid position or code")
    if any(text != stored_detail(text) for text in (author, detail)):
        raise LedgerError(Code.MALFORMED, "a refusal has text that is too long or does not print")
    return Refusal(index, code, None if failed == NO_OPERATION else failed, author, detail)


def _decode_event(event: CanonicalValue) -> Event:
    if isinstance(event, list) and len(event) == _EVENT_FIELDS:
        name, subject, version = event
        if isinstance(name, str) and isinstance(subject, str) and type(version) is int:
            kind = _EVENT_KINDS.get(name)
            if kind is None:
                raise LedgerError(Code.MALFORMED, "a receipt's event is of an unknown kind")
            return Event(kind, subject, version)
    raise LedgerError(Code.MALFORMED, "a receipt's event is malformed")


def _kinds(value: CanonicalValue) -> list[type]:
    """Returns the exact types of a list's items. Unlike patterns, they distinguish True from 1."""
    return [type(item) for item in value] if isinstance(value, list) else []


_RECEIPT_FIELDS: Final = 4
_EVENT_FIELDS: Final = 3
_EVENT_KINDS: Final = {kind.value: kind for kind in EventKind}
_OUTCOMES: Final = {outcome.value: outcome for outcome in Outcome}
_POSITIONS = range(1 << 32)
_CODE = re.compile(r"[A-Z0-9_]{1,64}")
