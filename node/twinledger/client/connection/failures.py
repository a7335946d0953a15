"""The errors of the SDK's calls. ``system.rpc`` converts those of gRPC.

::

    LedgerError              has a code from the catalogue; the base of all below
    |-- NotAccepted          the node refused the request
    |   |-- NotReached       no connection was made, so the node never saw the request
    |   |-- NotSigned        the caller's own key did not sign the call's token, so none was made
    |   `-- NotTrusted       the client knows no node that it may hand the request to
    |-- Unconfirmed          too few nodes refused, and the others were busy
    |-- NoEffect             the transaction has no effect and never will
    |   |-- Rejected         it is in a block, without effect; carries the receipt
    |   |   `-- KeptOut      it would be rejected, and is in no block: that would publish a value
    |   `-- Expired          the ledger's time has passed its expiry, and it is in no block
    `-- OutcomeUnknown       a node may have the transaction (in ``sending.transactions``)
"""

from dataclasses import replace
from typing import Self

from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.ledger.catalogue.steps import Step, fill_in
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import Outcome
from twinledger.core.twins.operations.exposure import kept_out_operation
from twinledger.system.rpc import NotAccepted


class NotSigned(NotAccepted):
    """The caller's key failed. Asking another node cannot help, and no node can claim this."""


class NotTrusted(NotAccepted):
    """The client may hand the request to none of its nodes. No node can claim this."""


class Unconfirmed(LedgerError):  # noqa: N818 - it is a state of the request
    """Too few nodes refused the request, and the others were too busy to look at it."""


class NoEffect(LedgerError):  # noqa: N818 - it is a state of the transaction
    """The transaction has no effect and never will, whichever nodes have it."""


class Expired(NoEffect):
    """The ledger's time has passed the transaction's expiry, and it is in no block."""

    def __init__(self, detail: str) -> None:
        super().__init__(Code.EXPIRED, detail)


class Rejected(NoEffect):
    """The transaction is in a block, but had no effect.

    One with a plain value that may be private, or for a twin that does not exist, is rejected
    before that, and is in no block.

    Attributes:
        receipt: Its position in the chain, and the operation that failed. Height 0 means no block.
    """

    def __init__(
        self, code: Code, detail: str, receipt: TransactionReceipt, *, next_step: str = ""
    ) -> None:
        super().__init__(code, detail, fields=receipt.fields, next_step=next_step)
        self.receipt = receipt

    @property
    def next_step(self) -> str:
        """The advice, with the model in its command."""
        return fill_in(super().next_step, model=self.fields.get("model"))

    def without_first(self, count: int) -> "Rejected":
        """Returns the error as it would be without the transaction's first `count` operations."""
        position = max(0, (self.receipt.failed_operation or 0) - count)
        return rejected(replace(self.receipt, failed_operation=position))


class RuleLacksRight(Rejected):
    """RULE_VIOLATED, because a `require` may not read what it checks. The values may be valid.

    Attributes:
        rule: The rule's version, such as `maker/plausible@1`.
        twin_id: The twin.
        path: The first path that the rule's member may not read.
        relationship: If that is a path of a related twin, the relationship to it; else empty.
    """

    def __init__(
        self,
        detail: str,
        receipt: TransactionReceipt,
        rule: str,
        twin_id: str,
        path: str,
        relationship: str = "",
    ) -> None:
        super().__init__(Code.RULE_VIOLATED, detail, receipt)
        self.rule = rule
        self.twin_id = twin_id
        self.path = path
        self.relationship = relationship

    @property
    def next_step(self) -> str:
        """The advice, with the grant that is missing."""
        subject = f"member:{self.rule.partition('/')[0]}:operator"
        twin = "TARGET" if self.relationship else self.twin_id
        grant = Step.GRANT_ACCESS.inline(
            twin=twin, subject=subject, permission="read", path=self.path
        )
        if self.relationship:
            return (
                "Your values may be valid: the rule rejects what it may not read. The owner of the"
                f" twin that {self.twin_id} has as its {self.relationship} can grant that right:"
                f" {grant}. The member that related the two twins needs it too."
            )
        return (
            "Your values may be valid: the rule rejects what it may not read. An admin of the"
            f" twin's owner can disable the rule, or grant that right: {grant}. For a new twin,"
            " put the grant into the transaction that creates it."
        )


class KeptOut(Rejected):
    """The transaction is in no block, since it has a plain value that may be meant to be private.

    Attributes:
        is_final: Whether the own member's node or a trusted answer says so, which spares other
            members the question.
    """

    is_final = False

    @classmethod
    def of(cls, refusal: LedgerError, transaction_id: bytes, *, is_final: bool = False) -> Self:
        """Returns the rejection for a refusal of ``exposure.kept_out``."""
        receipt = TransactionReceipt(
            transaction_id,
            0,
            0,
            Outcome.REJECTED,
            (),
            0,
            refusal.code.value,
            kept_out_operation(refusal),
            refusal.detail,
            _fields=refusal.fields,
        )
        rejection = cls(refusal.code, refusal.detail, receipt)
        rejection.is_final = is_final
        return rejection


def deadline_exceeded(address: str) -> LedgerError:
    """Returns the error of a call that timed out, for a request without a call of its own."""
    return LedgerError(Code.CONNECTION_LOST, f"{address}: Deadline Exceeded")


def client_closed() -> LedgerError:
    """Returns the error for a call after the end of the client's `with`."""
    return LedgerError(Code.BAD_REQUEST, "this client has been closed; use it inside its `with`")


def rejected(receipt: TransactionReceipt) -> Rejected:
    """Returns the error of a receipt that had no effect."""
    detail = receipt.detail or f"block {receipt.height}, transaction {receipt.index}"
    if receipt.failed_operation:
        detail += f" (operation {receipt.failed_operation}, counted from 0)"
    if receipt.code is None or receipt.code not in Code.__members__:
        return Rejected(Code.INTERNAL, f"unknown code {receipt.code}: {detail}", receipt)
    match receipt.code, receipt.fields:
        case Code.RULE_VIOLATED, {"rule": rule, "twin": twin_id, "unreadable": path, **rest}:
            return RuleLacksRight(
                detail, receipt, rule, twin_id, path, rest.get("relationship", "")
            )
    return Rejected(Code(receipt.code), detail, receipt)


def not_approvable(fault: str) -> LedgerError:
    """Returns the error for a write that cannot be put up for approval."""
    return LedgerError(Code.NOT_APPROVABLE, f"{fault}. Nothing was sent")
