"""The things that a person or an application can ask the mirror to sign.

An action takes effect by one transaction, apart from the recounts that a correction needs. This
module has the general ones; `twins` and `patches` (with `merging`) change twins, and
`agreements` answers other members.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from twinledger.client.ledger import Ledger
from twinledger.client.operations import Operation
from twinledger.client.records.approvals import AskedApproval
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.client.sending.asking import EXPIRES_SECONDS
from twinledger.client.sending.consent import NO_CONSENT, Consent
from twinledger.ledger.errors import Code, LedgerError


@dataclass(frozen=True, slots=True)
class Action:
    """A call of the SDK, which only the signer makes.

    Attributes:
        call: Makes the call with the actor's client, and returns the receipt. Its second argument
            is True for a draft. The call then ends at its first transaction, and must not have
            staged any content. Both calls must come to the same operations.
        is_simulated: False if the call tries its operations out by itself.
        trial: Returns the effect of such a call, or None if the actor may not see it.
        consent: The refusals that the actor has chosen to override.
    """

    call: Callable[[Ledger, bool], Awaitable[TransactionReceipt]]
    is_simulated: bool = True
    trial: Callable[[Ledger], Awaitable[Simulation | None]] | None = None
    consent: Consent = NO_CONSENT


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

    async def ask(ledger: Ledger, *, dry_run: bool) -> AskedApproval:
        return await ledger.approvals.ask_for(
            lambda: action.call(ledger, False),  # asking stages nothing
            reason=reason,
            approvers=approvers,
            expires_seconds=expires_seconds,
            dry_run=dry_run,
        )

    async def call(ledger: Ledger, _is_draft: bool) -> TransactionReceipt:
        return present((await ask(ledger, dry_run=False)).receipt)

    async def trial(ledger: Ledger) -> Simulation | None:
        return (await ask(ledger, dry_run=True)).preview.simulation

    return Action(call, is_simulated=False, trial=trial, consent=action.consent)


def present(receipt: TransactionReceipt | None) -> TransactionReceipt:
    """Returns the receipt of a call that has none only after a dry run."""
    if receipt is None:
        raise LedgerError(Code.INTERNAL, "a write has no receipt")
    return receipt
