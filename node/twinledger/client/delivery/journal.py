"""Notes each transaction before it is sent, so that its content takes effect at most once.

Content is signed again only when it is certain that its first transaction has no effect. The
import, the outbox and the portal each keep such notes in a format of their own.
"""

from asyncio import CancelledError
from collections.abc import Awaitable, Callable, Iterable, Sequence
from enum import Enum, auto
from typing import Protocol

from twinledger.client.connection.failures import Expired, NoEffect
from twinledger.client.operations import Operation
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.core.ledger.errors import LedgerError
from twinledger.system.rpc import RETRYABLE


class Ending(Enum):
    """How the sending of a transaction has ended. Only the first two are beyond doubt."""

    EFFECT = auto()
    NO_EFFECT = auto()
    """A block has rejected it, or it has expired."""
    REFUSED = auto()
    """Every node that got it has refused it for good."""
    NOT_TAKEN = auto()
    """No node got it, or each claims to be busy, and may have passed it on all the same."""


class Journal(Protocol):
    """The transactions of one sender that may yet take effect."""

    async def begin(self, transaction: SignedTransaction, /) -> None:
        """Notes a transaction. Only then may it be sent."""

    async def end(self, transaction: SignedTransaction, ending: Ending, /) -> None:
        """Notes its ending. This is not called while its outcome is unknown."""


async def commit[Result](
    writer: Writer,
    plan: WritePlan,
    journal: Journal,
    submit: Callable[[SignedTransaction], Awaitable[Result]],
    timeout_seconds: float | None = None,
    lifetimes_seconds: Iterable[float | None] = (None,),
) -> Result:
    """Warns of a plan's consequences, and signs, notes and submits it.

    After each expiry it is signed again, with the next lifetime.
    """

    async def attempt(operations: Sequence[Operation]) -> Result:
        for lifetime_seconds in lifetimes_seconds:
            transaction = await writer.sender.sign(operations, (), lifetime_seconds)
            await journal.begin(transaction)
            try:
                return await conclude(journal, transaction, submit(transaction))
            except Expired as error:
                expiry = error
                if writer.session.time.now_us <= transaction.expires_at_us:
                    break  # an unverified answer is not enough to sign the content again
        raise expiry

    if plan.refusal is None:
        planner = writer.planner
        planner.announce(await planner.consequences(plan.operations, timeout_seconds), plan.meant)
    return await writer.send(plan, attempt, timeout_seconds)


async def conclude[Result](
    journal: Journal, transaction: SignedTransaction, submission: Awaitable[Result]
) -> Result:
    """Awaits the submission of a noted transaction, and tells the journal how it has ended."""
    try:
        result = await submission
    except (LedgerError, CancelledError) as error:
        if isinstance(error, NoEffect):
            await journal.end(transaction, Ending.NO_EFFECT)
        elif not transaction.deliveries.open:
            is_final = isinstance(error, LedgerError) and error.code not in RETRYABLE
            await journal.end(transaction, Ending.REFUSED if is_final else Ending.NOT_TAKEN)
        raise
    await journal.end(transaction, Ending.EFFECT)
    return result
