"""The answers about approvals. They are always those of the newest height."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from twinledger.core.ledger.json_form import operation_json, record_to_json
from twinledger.core.twins.records import Origin
from twinledger.mirror.reading.chain import ApprovalAttempt
from twinledger.v1.operation_pb2 import Operation


class Standing(StrEnum):
    """The status of an approval. The state has an expired or outdated one as open."""

    OPEN = "open"
    EXECUTED = "executed"
    DECLINED = "declined"
    WITHDRAWN = "withdrawn"
    EXPIRED = "expired"
    OUTDATED = "outdated"


class SeatStatus(StrEnum):
    """The answer of a party. An approval has lapsed if its key can no longer sign."""

    UNANSWERED = "unanswered"
    APPROVED = "approved"
    DECLINED = "declined"
    LAPSED = "lapsed"


@dataclass(frozen=True, slots=True)
class PartyAnswer:
    """A party that is asked, and the newest answer for it.

    Attributes:
        party: A member or an identity, as access rules name it.
        status: Its answer. `lapsed` is an approval by a key that can no longer sign.
        reason: Why it declined; else empty.
        origin: The transaction of the answer, whose author answered; None without an answer.
    """

    party: str
    status: SeatStatus
    reason: str
    origin: Origin | None


@dataclass(frozen=True, slots=True)
class ApprovalSummary:
    """An approval without its operations.

    Attributes:
        obstacle: Why it is outdated, and so can no longer be executed; else None. You learn that
            only if you are asked, or see all its twins.
        reason: Why the asker wants it. Nobody has checked that it describes the operations.
        asked: The transaction that asked for it, whose author is the asker.
        expires_at_us: The last block time at which it can be approved.
        twins: The twins that it updates.
        required: How many of the seats must approve.
        waits_for_you: Whether it is open, and you can answer for a seat that has not approved.
            Also if it was deferred after somebody else approved for your seat.
        first_sentence: The beginning of its first operation in words, to follow `asks to`.
    """

    number: int
    status: Standing
    obstacle: str | None
    reason: str
    asked: Origin
    expires_at_us: int
    twins: tuple[str, ...]
    required: int
    seats: tuple[PartyAnswer, ...]
    waits_for_you: bool
    operation_count: int
    first_sentence: str


@dataclass(frozen=True, slots=True)
class RuleChanges:
    """The rules that a twin would lose and gain with its new owner or model, or by `end_rule`.

    Attributes:
        known: False if the twin does not exist, or is hidden and nobody who sees it asks you.
        ending: The versions of rules that would no longer bind it.
        starting: The versions of rules that would begin to bind it.
        following: The rules that come with the twin to its new owner, as the transfer lists them.
    """

    twin_id: str
    known: bool
    ending: tuple[str, ...] = ()
    starting: tuple[str, ...] = ()
    following: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ApprovalDetail(ApprovalSummary):
    """An approval with its operations.

    Attributes:
        hash: An approver's transaction names it.
        sentences: Each operation in words, to follow `asks to`. Large values are abridged.
        rule_changes: For each twin that it transfers or migrates; empty unless it is open.
        attempt: The newest attempt to execute it; None if the mirror knows of none.
        closed: The transaction that ended it; None unless one did.
        closing_reason: The reason given with that transaction; may be empty.
    """

    hash: bytes
    operations: tuple[Operation, ...]
    sentences: tuple[str, ...]
    rule_changes: tuple[RuleChanges, ...]
    attempt: ApprovalAttempt | None
    closed: Origin | None
    closing_reason: str

    def to_json(self) -> Any:
        """Returns its JSON form, in which an operation with a malformed value is null."""
        return record_to_json(self, operations=[*map(operation_json, self.operations)])
