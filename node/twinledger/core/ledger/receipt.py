"""Receipts: the outcomes of a block's transactions. They are leaves of the receipts tree.

Every implementation must produce the same receipts, so they do not say which check failed. That is
in a `Refusal` beside them, which no hash covers: it is one node's own finding.

A receipt as nodes store and stream it also holds the effects of rules. Its leaf has only their ids,
because authors who may not read the twins get the leaf in the proof of their transaction.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, cast

from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import CanonicalValue, decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.ledger.untrusted import printable

FORMAT: Final = 1
NO_OPERATION = -1
"""The stored operation number of a refusal in which no operation failed."""
DETAIL_LENGTH_MAX: Final = 400
"""The most characters in the detail of a refusal."""
UNKNOWN_DURATION: Final = "it is not known for how long"
"""Ends the detail of a rule's failure on late or corrected samples, which mirrors can judge."""


class Outcome(StrEnum):
    """The outcome of a transaction in one block."""

    COMMITTED = "COMMITTED"
    """It took effect."""
    REJECTED = "REJECTED"
    """One of its operations failed. It had no effect and never will, because its id is used up."""
    NOT_CONSUMED = "NOT_CONSUMED"
    """This copy does not count: the id is free, and the transaction may take effect elsewhere."""


class EventKind(StrEnum):
    """The kinds of events in receipts."""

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
    EVENT_RAISED = "EVENT_RAISED"
    CONTENT_PUT = "CONTENT_PUT"
    CONTENT_SHARED = "CONTENT_SHARED"
    CONTENT_ERASED = "CONTENT_ERASED"
    RULE_FIRED = "RULE_FIRED"
    RULE_FAILED = "RULE_FAILED"
    RULE_ADDED = "RULE_ADDED"
    RULE_ACCEPTED = "RULE_ACCEPTED"
    RULE_DISABLED = "RULE_DISABLED"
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
    # Since protocol 2.
    SAMPLES_RECOUNTED = "SAMPLES_RECOUNTED"
    SAMPLES_CORRECTED = "SAMPLES_CORRECTED"
    FLEET_RULES_CHANGED = "FLEET_RULES_CHANGED"
    APPROVAL_ASKED = "APPROVAL_ASKED"
    APPROVED = "APPROVED"
    DECLINED = "DECLINED"
    APPROVAL_DECLINED = "APPROVAL_DECLINED"
    APPROVAL_WITHDRAWN = "APPROVAL_WITHDRAWN"
    APPROVAL_EXECUTED = "APPROVAL_EXECUTED"
    APPROVAL_DEFERRED = "APPROVAL_DEFERRED"
    ALARM_CLOSED = "ALARM_CLOSED"
    RULE_TRIGGERED = "RULE_TRIGGERED"
    RULE_ENDED = "RULE_ENDED"
    # Since protocol 3.
    SERIES_BOUND = "SERIES_BOUND"
    SERIES_UNSHARED = "SERIES_UNSHARED"
    SERIES_ERASED = "SERIES_ERASED"
    PRIVATE_MODELS_CHANGED = "PRIVATE_MODELS_CHANGED"
    SEGMENT_COMMITTED = "SEGMENT_COMMITTED"
    DAY_SEALED = "DAY_SEALED"
    SEAL_CONFIRMED = "SEAL_CONFIRMED"
    SEAL_DISPUTED = "SEAL_DISPUTED"
    TWIN_HANDED_OVER = "TWIN_HANDED_OVER"
    CUSTODY_REPORTED = "CUSTODY_REPORTED"


RULE_KINDS: Final = (EventKind.RULE_FIRED, EventKind.RULE_FAILED)
"""The kinds of the events that begin a firing. They have no operation."""
APPROVAL_KINDS: Final = (EventKind.APPROVAL_EXECUTED, EventKind.APPROVAL_DEFERRED)
"""The kinds of the events that begin the execution of an approval. They have none either."""
FAILURE_KINDS: Final = (EventKind.RULE_FAILED, EventKind.APPROVAL_DEFERRED)
"""The kinds of the events for which a committed transaction has a `Refusal`."""


@dataclass(frozen=True, slots=True)
class Event:
    """One thing that a transaction did.

    Attributes:
        kind: The kind of event.
        subject: The twin, model, identity, proposal (its number), node or witness affected.
            For a firing, the rule's version and the twin: ``acme/service@2 pump-7``. An action on
            each related twin adds that twin. For a trigger, the rule and the twin.
        version: The twin's new version; 0 for any other subject.
        effect: The id of the effect, if a rule or an approval generated the operation; else empty.
    """

    kind: EventKind
    subject: str
    version: int
    effect: bytes = b""

    def __str__(self) -> str:
        if self.kind in RULE_KINDS or self.kind is EventKind.RULE_TRIGGERED:
            words = zip(("", "on ", "for "), self.subject.split(" ", 2), strict=False)
            return f"{self.kind} {' '.join([first + second for first, second in words])}"
        return f"{self.kind} {self.subject}, version {self.version}"


@dataclass(frozen=True, slots=True)
class Receipt:
    """The outcome of a transaction, with its events.

    Attributes:
        transaction_id: Its id; empty when it is NOT_CONSUMED, so that nobody mistakes that for the
            final outcome of the transaction.
        outcome: Its outcome in this block.
        events: When COMMITTED, one for each signed operation; then, for each executed approval and
            each firing of a rule, its own event and one for each of its effects. Else none.
        effects: The canonical effects, in the order of their events; none in a leaf.
    """

    transaction_id: bytes
    outcome: Outcome
    events: tuple[Event, ...]
    effects: tuple[bytes, ...] = ()

    @property
    def committed(self) -> bool:
        """Whether the transaction took effect."""
        return self.outcome is Outcome.COMMITTED

    @property
    def consumed(self) -> bool:
        """Whether the transaction used its id up."""
        return self.outcome is not Outcome.NOT_CONSUMED

    def encode(self) -> bytes:
        """Returns the canonical receipt, with its effects."""
        return encode_receipt(self.transaction_id, self.outcome, list(self.events), self.effects)

    def leaf(self) -> bytes:
        """Returns its leaf in the receipts tree: the canonical receipt without its effects."""
        return encode_receipt(self.transaction_id, self.outcome, list(self.events))

    @classmethod
    def decode(cls, raw: bytes) -> Receipt:
        """Reads a canonical receipt or a leaf, and checks any effects against their ids.

        Raises:
            LedgerError: MALFORMED.
        """
        fields = decode(raw)
        if not isinstance(fields, list) or not _LEAF_FIELDS <= len(fields) <= _LEAF_FIELDS + 1:
            raise LedgerError(Code.MALFORMED, "it is no receipt")
        version, transaction_id, name, events = fields[:_LEAF_FIELDS]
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
        decoded = tuple([_decode_event(event) for event in events])
        effects = _decode_effects(fields[-1], decoded) if len(fields) > _LEAF_FIELDS else ()
        return cls(transaction_id, outcome, decoded, effects)


def encode_receipt(
    transaction_id: bytes, outcome: Outcome, events: list[Event], effects: Sequence[bytes] = ()
) -> bytes:
    """Returns the canonical receipt with these fields."""
    items = [_event_items(event) for event in events]
    if effects:
        return encode([FORMAT, transaction_id, str(outcome), items, list(effects)])
    return encode([FORMAT, transaction_id, str(outcome), items])


def _event_items(event: Event) -> list[CanonicalValue]:
    if event.effect:
        return [str(event.kind), event.subject, event.version, event.effect]
    return [str(event.kind), event.subject, event.version]


def effect_id(raw: bytes) -> bytes:
    """Returns the id of a canonical effect."""
    return domains.domain_hash(domains.EFFECT, raw)


def receipt_leaf(raw: bytes) -> bytes:
    """Returns the leaf of a stored receipt. One without effects is its own leaf.

    Raises:
        LedgerError: MALFORMED if it has effects, and they or the receipt are wrong.
    """
    return Receipt.decode(raw).leaf() if raw.startswith(_WITH_EFFECTS) else raw


def receipts_root(receipts: Sequence[bytes]) -> bytes:
    """Returns the root over the receipts of a block that this program executed."""
    return tree_hash([receipt_leaf(raw) for raw in receipts])


def receipts_match(receipts: Sequence[bytes], root: bytes) -> bool:
    """Returns whether these are the receipts under a root, each with exactly its effects."""
    try:
        return receipts_root(receipts) == root and not any(map(_lacks_effects, receipts))
    except LedgerError:
        return False


def _lacks_effects(raw: bytes) -> bool:
    # Effects follow one of these events, so most receipts need no decoding.
    if raw.startswith(_WITH_EFFECTS) or not (b"RULE_FIRED" in raw or b"APPROVAL_EXECUTED" in raw):
        return False
    return any(event.effect for event in Receipt.decode(raw).events)


NOT_CONSUMED: Final = Receipt(b"", Outcome.NOT_CONSUMED, ())
"""The receipt of every transaction that did not use up its id."""
NOT_CONSUMED_BYTES: Final = NOT_CONSUMED.encode()


@dataclass(frozen=True, slots=True)
class Refusal:
    """The reason why a transaction of a block had no effect, according to one node.

    Transactions that the block had no room for have none. A committed transaction has one for each
    RULE_FAILED: `failed_operation` is then that event's position, and `author` the rule's version.
    It has one for each APPROVAL_DEFERRED too, whose `author` is the asker. Under protocol 3, a
    RULE_FIRED has one if it has left out an action.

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


@dataclass(frozen=True, slots=True)
class Firing:
    """One rule's turn on one twin after a transaction.

    Attributes:
        position: The position of its RULE_FIRED or RULE_FAILED among the receipt's events.
        rule: The rule's version, like ``acme/service@2``.
        twin_id: The twin that caused it.
        failed: Whether it was refused. It then has no effects, and its cause stands.
        events: The events of its effects, which follow `position`.
        code: The code of the error, if it failed or left out an action, and a node gave the
            reason; unproven.
        detail: The particulars of that error, only for those who may read everything; unproven.
        related_id: The twin that an action on each related twin has reached; else empty.
    """

    position: int
    rule: str
    twin_id: str
    failed: bool
    events: tuple[Event, ...]
    code: str = ""
    detail: str = ""
    related_id: str = ""

    @property
    def has_left_out(self) -> bool:
        """Whether a node says that it fired without an action, such as an outdated command."""
        return not self.failed and self.code != ""


def firing_event(rule: str, twin_id: str, related_id: str = "", *, failed: bool) -> Event:
    """Returns the event that begins a firing of a rule's version."""
    subject = f"{rule} {twin_id} {related_id}" if related_id else f"{rule} {twin_id}"
    return Event(EventKind.RULE_FAILED if failed else EventKind.RULE_FIRED, subject, 0)


def firings(events: Sequence[Event], refusals: Iterable[Refusal] = ()) -> list[Firing]:
    """Returns the firings among a receipt's events, with reasons from that receipt's refusals."""
    reasons = {refusal.failed_operation: (refusal.code, refusal.detail) for refusal in refusals}
    starts = [position for position, event in enumerate(events) if event.kind in RULE_KINDS]
    result: list[Firing] = []
    for start, end in zip(starts, [*starts[1:], len(events)], strict=False):
        rule, _, twins = events[start].subject.partition(" ")
        twin_id, _, related_id = twins.partition(" ")
        failed = events[start].kind is EventKind.RULE_FAILED
        code, detail = reasons.get(start, ("", ""))
        effects = tuple(events[start + 1 : end])
        result.append(Firing(start, rule, twin_id, failed, effects, code, detail, related_id))
    return result


def stored_detail(text: str) -> str:
    """Returns a text as a refusal holds it: in ASCII, on which all versions of Python agree."""
    beginning = text[: DETAIL_LENGTH_MAX + 1]
    return printable(beginning.encode("ascii", "backslashreplace").decode(), DETAIL_LENGTH_MAX)


def refusals_by_index(refusals: Iterable[Refusal]) -> dict[int, list[Refusal]]:
    """Returns a block's refusals by the positions of their transactions."""
    grouped: dict[int, list[Refusal]] = {}
    for refusal in refusals:
        grouped.setdefault(refusal.index, []).append(refusal)
    return grouped


def encode_refusals(refusals: Iterable[Refusal]) -> bytes:
    """Returns the refusals of a block as a canonical value."""
    return encode(
        [
            [
                refusal.index,
                refusal.code,
                NO_OPERATION if refusal.failed_operation is None else refusal.failed_operation,
                refusal.author,
                refusal.detail,
            ]
            for refusal in refusals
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
    if isinstance(event, list) and _EVENT_FIELDS <= len(event) <= _EVENT_FIELDS + 1:
        name = event[0]
        subject = event[1]
        version = event[2]
        if isinstance(name, str) and isinstance(subject, str) and type(version) is int:
            kind = _EVENT_KINDS.get(name)
            if kind is None:
                raise LedgerError(Code.MALFORMED, "a receipt's event is of an unknown kind")
            if len(event) == _EVENT_FIELDS:
                return Event(kind, subject, version)
            effect = event[-1]
            if isinstance(effect, bytes) and len(effect) == len(domains.ZERO_HASH):
                return Event(kind, subject, version, effect)
    raise LedgerError(Code.MALFORMED, "a receipt's event is malformed")


def _decode_effects(field: CanonicalValue, events: tuple[Event, ...]) -> tuple[bytes, ...]:
    ids = [event.effect for event in events if event.effect]
    if ids and _kinds(field) == [bytes] * len(ids):
        effects = cast("list[bytes]", field)
        if [effect_id(effect) for effect in effects] == ids:
            return tuple(effects)
    raise LedgerError(Code.MALFORMED, "a receipt's effects do not match their ids")


def _kinds(value: CanonicalValue) -> list[type]:
    """Returns the exact types of a list's items. Unlike patterns, they distinguish True from 1."""
    return [type(item) for item in value] if isinstance(value, list) else []


_LEAF_FIELDS: Final = 4
_WITH_EFFECTS: Final = encode([None] * 5)[:-5]
"""The beginning of every list of five items."""
_EVENT_FIELDS: Final = 3
_EVENT_KINDS: Final = {kind.value: kind for kind in EventKind}
_OUTCOMES: Final = {outcome.value: outcome for outcome in Outcome}
_POSITIONS = range(1 << 32)
_CODE = re.compile(r"[A-Z0-9_]{1,64}")
