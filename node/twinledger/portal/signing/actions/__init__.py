"""The things that a person or an application can ask the mirror to sign.

An action takes effect by one transaction, apart from the recounts that a correction needs and the
binding of a private series. This module has the general ones; `twins` and `patches` (with
`merging`) change twins, `custody` hands them over, and `agreements` answers other members.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace

from twinledger.client import Ledger, Operation, Simulation, TransactionReceipt
from twinledger.client.internal.reading import EXPIRES_SECONDS, AskingTerms
from twinledger.client.internal.writing import Asker, not_approvable, writer_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.consent import NO_CONSENT, Consent


@dataclass(frozen=True, slots=True)
class Action:
    """A change, which only the signer makes. Each function gets the actor's client.

    Attributes:
        build: Returns the operations. Its second argument is True if they are only to be shown or
            approved, and then it stages no content. Both must give the same operations.
        send: Makes the change, if that takes more than submitting those operations.
        trial: Returns the effect, or None if the actor may not see it. With it, the operations are
            neither planned nor simulated for a draft, since `build` has checked them.
        recounted: Returns the operations after the recounts that their approval needs.
        consent: The refusals that the actor has chosen to override.
    """

    build: Callable[[Ledger, bool], Awaitable[Sequence[Operation]]]
    send: Callable[[Ledger], Awaitable[TransactionReceipt]] | None = None
    trial: Callable[[Ledger], Awaitable[Simulation | None]] | None = None
    recounted: Callable[[Ledger], Awaitable[Sequence[Operation]]] | None = None
    consent: Consent = NO_CONSENT


def submit(*operations: Operation) -> Action:
    """Submits operations that succeed or fail together."""

    async def build(_ledger: Ledger, _is_draft: bool) -> Sequence[Operation]:
        return operations

    return Action(build)


def ask_approval(
    action: Action,
    reason: str,
    approvers: Sequence[str] = (),
    expires_seconds: float = EXPIRES_SECONDS,
) -> Action:
    """Puts an action up for the approval of those whose signatures it needs, or of `approvers`."""
    terms = AskingTerms(reason, tuple(approvers), expires_seconds)
    dry = replace(terms, dry_run=True)

    async def changes(ledger: Ledger) -> Sequence[Operation]:
        built = await (action.recounted(ledger) if action.recounted else action.build(ledger, True))
        if has_segment(built):
            raise not_approvable("it would hold samples of a private series")
        return built

    async def build(ledger: Ledger, _is_draft: bool) -> Sequence[Operation]:
        return (await Asker(writer_of(ledger), dry).transaction(await changes(ledger)))[0]

    async def send(ledger: Ledger) -> TransactionReceipt:
        return present((await Asker(writer_of(ledger), terms).ask(await changes(ledger))).receipt)

    async def trial(ledger: Ledger) -> Simulation | None:
        return (await Asker(writer_of(ledger), dry).ask(await changes(ledger))).preview.simulation

    return Action(build, send, trial, consent=action.consent)


def has_segment(operations: Sequence[Operation]) -> bool:
    """Returns whether operations stand for private samples, which no node can try out."""
    return any(operation.HasField("commit_segment") for operation in operations)


def present(receipt: TransactionReceipt | None) -> TransactionReceipt:
    """Returns the receipt of a call that has none only after a dry run."""
    if receipt is None:
        raise LedgerError(Code.INTERNAL, "a write has no receipt")
    return receipt
