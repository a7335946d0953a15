"""The things that a person or an application can ask the mirror to sign.

An action takes effect by one transaction, apart from the recounts that a correction needs. This
module has the general ones; `twins` changes twins, and `agreements` answers other members.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from twinledger.client.ledger import Ledger
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.asking import EXPIRES_SECONDS
from twinledger.ledger.errors import Code, LedgerError


@dataclass(frozen=True, slots=True)
class Action:
    """A call of the SDK, which only the signer makes.

    Attributes:
        call: Makes the call with the actor's client, and returns the receipt. Its second argument
            is True for a draft. The call then ends at its first transaction, and must not have
            staged any content. Both calls must come to the same operations.
        is_simulated: False if the call tries its operations out by itself.
    """

    call: Callable[[Ledger, bool], Awaitable[TransactionReceipt]]
    is_simulated: bool = True


def submit(*operations: Operation) -> Action:
    """Submits operations that succeed or fail together."""
    return Action(lambda ledger, _is_draft: ledger.submit(*operations))


def ask_approval(
    action: Action,
    reason: str,
    approvers: Sequence[str] = (),
    expires_seconds: float = EXPIRES_SECONDS,
) -> Action:
    """Puts an action up for the approval of those whose signatures it needs, or of `approvers`."""

    async def call(ledger: Ledger, _is_draft: bool) -> TransactionReceipt:
        asked = await ledger.approvals.ask_for(
            lambda: action.call(ledger, False),  # asking stages nothing
            reason=reason,
            approvers=approvers,
            expires_seconds=expires_seconds,
        )
        return present(asked.receipt)

    return Action(call, is_simulated=False)


def present(receipt: TransactionReceipt | None) -> TransactionReceipt:
    """Returns the receipt of a call that has none only after a dry run."""
    if receipt is None:
        raise LedgerError(Code.INTERNAL, "a write has no receipt")
    return receipt
