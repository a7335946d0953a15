"""Acts on plans: submits them, or simulates them.

A plan can be outdated by another writer, and a client that may not read cannot plan fully. Then
the operations get another form after a block has rejected them. They take effect at most once,
because the own member's node must report that rejection, or another must prove it.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import replace
from functools import partial
from typing import Final

from twinledger.client.connection.failures import KeptOut, Rejected
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.order import Ticket, changed_twin
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.planner import Planner
from twinledger.client.plans.rereading import in_turn, until_current
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import Stage, TransactionReceipt, TransactionStatus, Wait
from twinledger.client.records.simulations import Simulation
from twinledger.client.sending.sender import Sender, receipt_of
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.system.consent import consenting
from twinledger.system.credentials.identity import Identity
from twinledger.system.warning import warn
from twinledger.v1.ledger_service_pb2 import GetTransactionRequest

type Attempt[Result] = Callable[[Sequence[Operation]], Awaitable[Result]]
"""Submits or simulates the operations of one transaction."""

_OF_A_FORM: Final = (Code.PATH_CONFLICT, Code.PROPERTY_NOT_FOUND, Code.MODEL_VIOLATION)
_BUSY: Final = (
    "The client must read this object to change it, and other writes to the twin keep coming"
    " between. Write it in the form in which it is stored: whole, or by fields"
)


@frozen
class Writer:
    """The write path of one client.

    Attributes:
        refuses_misfits: Whether a private value that does not fit its model is an error.
    """

    session: Session
    reads: Reads
    planner: Planner
    sender: Sender
    refuses_misfits: bool = False

    def commit(
        self, operation: Operation, timeout_seconds: float | None, authors: Sequence[Identity] = ()
    ) -> Awaitable[TransactionReceipt]:
        """Does what `commit_all` does, for a single operation."""
        return self.commit_all([operation], timeout_seconds, authors)

    async def commit_all(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        authors: Sequence[Identity] = (),
        wait: Wait = Wait.COMMITTED,
    ) -> TransactionReceipt:
        """Plans and submits operations that succeed or fail together."""
        began = time.monotonic()
        timeout_seconds = self.session.seconds(timeout_seconds)
        ticket = Ticket(self.planner.queues, operations)
        try:
            plan = await self.planner.plan(operations, timeout_seconds, authors)
            if ticket.earlier:
                async with best_effort(self.session, timeout_seconds):
                    await ticket.wait(then_leaves=not plan.height)
            if not plan.height:  # otherwise it may yet be read and signed again
                ticket.leave()
            timeout_seconds -= min(time.monotonic() - began, timeout_seconds / 3)
            return await self.submit(plan, timeout_seconds, wait)
        finally:
            ticket.leave()

    async def apply(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        authors: Sequence[Identity],
        dry_run: bool,
    ) -> TransactionReceipt | Simulation:
        """Commits operations or, in a dry run, simulates them."""
        if dry_run:
            return await self.simulate(operations, timeout_seconds, self.co_authors(authors))
        return await self.commit_all(operations, timeout_seconds, authors)

    def co_authors(self, authors: Sequence[Identity]) -> list[str]:
        """Returns the names of the authors besides this client's own identity."""
        return [author.name for author in authors if author.name != self.sender.signer().identity]

    async def submit(
        self, plan: WritePlan, timeout_seconds: float | None, wait: Wait = Wait.COMMITTED
    ) -> TransactionReceipt:
        """Warns of a plan's findings, and signs and sends it. Raises like `Sender.submit`."""

        async def attempt(operations: Sequence[Operation]) -> TransactionStatus:
            return await self.relay(
                await self.sender.sign(operations, plan.authors), wait, timeout_seconds
            )

        return await self.warn_after(receipt_of(await self.send(plan, attempt, timeout_seconds)))

    def relay(
        self, transaction: SignedTransaction, wait: Wait, timeout_seconds: float | None
    ) -> Awaitable[TransactionStatus]:
        """Sends a signed transaction without a look at it. A certified receipt is proven."""
        prove = self.reads.prove_receipt if wait is Wait.CERTIFIED else None
        return self.sender.submit(transaction, wait, timeout_seconds, prove_receipt=prove)

    async def simulate(
        self,
        what: WritePlan | Sequence[Operation],
        timeout_seconds: float | None,
        co_authors: Sequence[str] = (),
    ) -> Simulation:
        """Warns of a plan's findings, and asks a node what it would do, even if one stops it."""
        if not isinstance(plan := what, WritePlan):
            with consenting(allow_commands=True):  # the simulation shows the commands themselves
                plan = await self.planner.plan(
                    plan, timeout_seconds, dry_run=True, refuses_misfits=False
                )
        if plan.refusal and not isinstance(plan.refusal, Rejected):
            plan = replace(plan, refusal=None)
        attempt = partial(
            self.sender.simulate, timeout_seconds=timeout_seconds, co_authors=co_authors
        )
        simulation = await self.send(plan, attempt, timeout_seconds, dry_run=True)
        await self.planner.lookout.after(simulation.receipt, simulated=True)
        return simulation

    async def simulate_as_is(
        self, operations: Sequence[Operation], timeout_seconds: float | None
    ) -> Simulation:
        """Simulates operations whose values were checked, and warns only of their consequences."""
        findings = await self.planner.consequences(operations, timeout_seconds, dry_run=True)
        return await self.simulate(WritePlan(tuple(operations), tuple(findings)), timeout_seconds)

    async def warn_after(self, receipt: TransactionReceipt) -> TransactionReceipt:
        """Warns of the rules that failed or are not finished, and returns the receipt."""
        await self.planner.lookout.after(receipt)
        if receipt.firings:
            await self.planner.lookout.after_firings(receipt)
        return receipt

    async def send[Result](
        self,
        plan: WritePlan,
        attempt: Attempt[Result],
        timeout_seconds: float | None,
        *,
        dry_run: bool = False,
        rejection: Rejected | None = None,
    ) -> Result:
        """Warns of a plan's findings and attempts it, again if it proves to need another form.

        `rejection` is that of a first attempt, if the caller has made one.

        Raises:
            LedgerError: the plan's refusal, or the error of the last attempt.
        """
        try:
            if plan.findings:
                plan.check()
                warn(plan.findings)
            if rejection is None and not (plan.height and plan.meant):
                try:
                    return await attempt(plan.operations)
                except Rejected as error:
                    rejection = error
            return await self._send_in_turn(plan, attempt, timeout_seconds, rejection, dry_run)
        except BaseException:
            self.planner.forget(plan.meant)
            raise

    async def _send_in_turn[Result](
        self,
        plan: WritePlan,
        attempt: Attempt[Result],
        timeout_seconds: float | None,
        rejection: Rejected | None,
        dry_run: bool,
    ) -> Result:
        twin_ids = {*map(changed_twin, plan.meant)} - {""}
        has_turn = dry_run

        async def renew(plan: WritePlan, rejection: Rejected | None) -> WritePlan:
            nonlocal has_turn
            if rejection:
                plan = await self._amended(plan, twin_ids, rejection, timeout_seconds, dry_run)
            if plan.height and not has_turn:
                has_turn = True
                await stack.enter_async_context(self._turn(min(twin_ids), timeout_seconds))
                if self.session.seen.height > plan.height:
                    plan = await self.planner.refit(plan, twin_ids, timeout_seconds, refuses=False)
                    plan.check()
            return plan

        async with AsyncExitStack() as stack:
            first = await renew(plan, rejection)
            return await until_current(
                first, lambda write_plan: attempt(write_plan.operations), renew, _BUSY
            )

    async def _amended(
        self,
        plan: WritePlan,
        twin_ids: set[str],
        rejection: Rejected,
        timeout_seconds: float | None,
        dry_run: bool,
    ) -> WritePlan:
        """Returns a rejected plan in another form, or raises the rejection if none may help."""
        is_overtaken = plan.height and rejection.code is Code.VERSION_MISMATCH
        failed = plan.meant[rejection.receipt.failed_operation or 0 :][:1]
        if isinstance(rejection, KeptOut) or not (
            failed and (is_overtaken or rejection.code in _OF_A_FORM)
        ):
            raise rejection
        form = partial(
            self.planner.forms.plan, plan, timeout_seconds=timeout_seconds, refuses=False
        )
        try:
            amended = await form([changed_twin(failed[0])])
            if len(twin_ids) > 1 and amended.operations != plan.operations:
                amended = await form(twin_ids)
        except LedgerError as reason:
            rejection.detail += f". No other form can be written: {reason.message}"
            raise rejection from None
        if amended.operations == plan.operations or not (
            dry_run or await self.is_sure(rejection.receipt, timeout_seconds)
        ):
            raise rejection
        return amended

    def _turn(
        self, twin_id: str, timeout_seconds: float | None
    ) -> AbstractAsyncContextManager[None]:
        lock = self.planner.forms.turns.setdefault(twin_id, asyncio.Lock())
        late = f"the change of {twin_id} was not sent in time. {_BUSY}"
        return in_turn(
            lock, self.session.seconds(timeout_seconds), LedgerError(Code.VERSION_MISMATCH, late)
        )

    async def is_sure(self, receipt: TransactionReceipt, timeout_seconds: float | None) -> bool:
        """Returns whether a rejected transaction has really had no effect, and never will."""
        request = GetTransactionRequest(transaction_id=receipt.transaction_id)

        async def attempt(node: RemoteNode, seconds: float) -> TransactionStatus | None:
            if not self.session.is_own(node.endpoint):
                return None
            response = await node.ledger.GetTransaction(request, timeout=seconds)
            return TransactionStatus.from_message(response.status)

        async with best_effort(self.session, timeout_seconds):
            claimed = TransactionStatus(receipt.transaction_id, Stage.REJECTED, receipt)
            status = await self.session.read(attempt)
            status = status or await self.reads.prove_receipt(claimed, None)
            return status.receipt is not None and not status.receipt.committed
        return False
