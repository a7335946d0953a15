"""Approvals as reads return them, and the results of asking for and answering one."""

from typing import Any, Final

from twinledger.client.records.custody import TwinCondition, limit_sentences
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import operation_json, record_to_json
from twinledger.core.ledger.receipt import DETAIL_LENGTH_MAX
from twinledger.core.ledger.untrusted import from_node
from twinledger.core.twins.approvals import Answer, ApprovalRecord, ApprovalStatus, Seat
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.operation_pb2 import Operation

SIGNATURES_MISSING: Final = frozenset(
    {Code.ACCESS_DENIED, Code.SIGN_OFF_MISSING, Code.NOT_A_VOTER, Code.PARTY_MISSING}
)
"""The refusals that the signature of another identity may overcome."""
RECOUNT_NEEDED: Final = (Code.HOUR_CHANGED, Code.RECOUNT_MISSING)
"""The rejections that another recount can remove."""


@frozen
class Approval:
    """Operations that wait, or waited, until other identities agree to them.

    Attributes:
        number: Approvals are numbered from 1.
        status: Whether it is open at the ledger's time, or how it ended.
        reason: Why the asker wants it, in the asker's words.
        asked: The asker's identity and transaction.
        expires_at_us: The last block time at which it can be approved.
        operations: The operations, which are executed all or none.
        seats: The parties that are asked, each with its newest answer.
        required: How many of them must approve at least.
        closed: The answer that ended it, if one did.
        hash: The hash that an approver signs, 32 bytes.
        waits_for_me: Whether it waits for this client's identity; unverified.
        height: The height at which it was read.
    """

    number: int
    status: ApprovalStatus
    reason: str
    asked: Answer
    expires_at_us: int
    operations: tuple[Operation, ...]
    seats: tuple[Seat, ...]
    required: int
    closed: Answer | None
    hash: bytes
    waits_for_me: bool
    height: int

    @property
    def asker(self) -> str:
        """The identity that asked."""
        return self.asked.identity

    @property
    def unanswered(self) -> list[str]:
        """The parties that have not answered."""
        return [seat.party for seat in self.seats if seat.answer is None]

    def to_json(self) -> Any:
        """Returns its JSON form, which names the asker. A malformed operation is null."""
        operations = [*map(operation_json, self.operations)]
        return record_to_json(self, asker=self.asker, operations=operations)

    @classmethod
    def from_message(cls, message: pb.ListedApproval, height: int, now_us: int) -> "Approval":
        """Converts the protobuf message."""
        record = ApprovalRecord.decode(message.number, message.record)
        status = record.status_at(now_us)
        return cls(
            record.number,
            status,
            record.reason,
            record.asked,
            record.expires_at_us,
            tuple(record.messages()),
            record.seats,
            record.required,
            record.closed,
            record.hash,
            message.waits_for_caller and status is ApprovalStatus.OPEN,
            height,
        )


@frozen
class BindingChange:
    """A version of a rule that `ends` for a twin, or begins to bind it, with an approval."""

    twin_id: str
    rule: str
    ends: bool


@frozen
class ApprovalPreview:
    """One node's unproven word on executing an approval now. It is empty unless that is open.

    Attributes:
        outdated: Why it can no longer be executed; None if nothing that it rests on has changed.
        simulation: The outcome if somebody of each party approves, which may be a rejection. None
            if this identity may not read enough.
        binding_changes: The rules that it would end or begin for its twins.
        conditions: The values and open alarms of the twins that it hands over or sells.
    """

    outdated: str | None
    simulation: Simulation | None
    binding_changes: tuple[BindingChange, ...]
    conditions: tuple[TwinCondition, ...] = ()

    @property
    def alarm_height(self) -> int:
        """The block of the newest open alarm in `conditions`, or 0: the `seen` of `approve`."""
        return max((condition.alarm_height for condition in self.conditions), default=0)

    @property
    def caveats(self) -> list[str]:
        """Sentences on what the node could not check of `conditions`, and what stays behind."""
        return [*limit_sentences(self.conditions)]

    @property
    def needs_recount(self) -> bool:
        """Whether the hour of its correction has changed. Approving presents the hour again."""
        return self.simulation is not None and self.simulation.receipt.code in RECOUNT_NEEDED

    def to_json(self) -> Any:
        """Returns its JSON form, which has `conditions` only if there are any."""
        return record_to_json(self, without=() if self.conditions else ("conditions",))

    @classmethod
    def from_message(cls, message: pb.PreviewApprovalResponse) -> "ApprovalPreview":
        """Converts the protobuf message."""
        return cls(
            from_node(message.outdated, DETAIL_LENGTH_MAX) or None,
            Simulation.from_message(message.simulation) if message.HasField("simulation") else None,
            tuple(
                BindingChange(change.twin_id, change.rule, change.ends)
                for change in message.binding_changes
            ),
            tuple(
                TwinCondition.from_message(condition, message.height)
                for condition in message.conditions
            ),
        )


@frozen
class AskedApproval:
    """The result of asking. The operations have not been executed.

    Attributes:
        number: The approval's number; None after a dry run.
        operations: The operations that wait.
        parties: The parties that are asked.
        required: How many of them must approve at least.
        expires_at_us: The last block time at which it can be approved.
        preview: The check that was made before.
        receipt: The receipt of the transaction that asked; None after a dry run.
    """

    number: int | None
    operations: tuple[Operation, ...]
    parties: tuple[str, ...]
    required: int
    expires_at_us: int
    preview: ApprovalPreview
    receipt: TransactionReceipt | None


@frozen
class AnsweredApproval:
    """The result of approving, declining or withdrawing. Like any receipt, it is unverified.

    Attributes:
        approval: The approval as it was read and signed, before the answer.
        status: Its status after the answer.
        waits_for: The parties that have not answered, if it is still open.
        code: Why it was not executed although enough parties have approved; else None.
        detail: The particulars of that, only for those who may read everything.
        receipt: The receipt; after a dry run, the one that it would get, if a node may say so.
    """

    approval: Approval
    status: ApprovalStatus
    waits_for: tuple[str, ...]
    code: str | None
    detail: str | None
    receipt: TransactionReceipt | None

    @property
    def executed(self) -> bool:
        """Whether the operations took effect or, after a dry run, would."""
        return self.status is ApprovalStatus.EXECUTED

    @property
    def lacks_signatures(self) -> bool:
        """Whether `code` is a refusal that the signature of another identity may overcome."""
        return self.code in SIGNATURES_MISSING


EXPIRES_SECONDS: Final = 7 * 24 * 3600.0


@frozen
class AskingTerms:
    """The arguments of `Approvals.ask`, apart from the operations."""

    reason: str
    approvers: tuple[str, ...] = ()
    expires_seconds: float = EXPIRES_SECONDS
    dry_run: bool = False
    timeout_seconds: float | None = None
