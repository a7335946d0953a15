"""Signs transactions, and sends each until a node reports its outcome."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import Final, Protocol, TypeAlias, TypeVar

import grpc

from twinledger.client.connection.attempts import Begun, Deadline
from twinledger.client.connection.failures import (
    Expired,
    NotAccepted,
    Rejected,
    from_answer,
    rejected,
)
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.connection.shared_streams import CHECK_SECONDS, SLOW_SECONDS, Streamed
from twinledger.client.connection.warning import warn
from twinledger.client.operations import Operation
from twinledger.client.records.approvals import AskedApproval
from twinledger.client.records.receipts import (
    ProveReceipt,
    Stage,
    TransactionReceipt,
    TransactionStatus,
    Wait,
)
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import Twin
from twinledger.client.sending.asking import Asked, AskingTerms, asking_terms, refuse_if_asking
from twinledger.client.sending.consent import current_consent
from twinledger.client.sending.disclosure import Disclosure
from twinledger.client.sending.guards import check_operations
from twinledger.client.sending.signing import Draft, SigningQueue
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput, check_size
from twinledger.client.wire import PropertyValue
from twinledger.credentials.identity import Identity
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.transaction import Signer
from twinledger.v1 import ledger_service_pb2

Result = TypeVar("Result")
Attempt: TypeAlias = Callable[[Sequence[Operation]], Awaitable[Result]]
"""Submits or simulates the operations of one transaction."""
Sign: TypeAlias = Callable[[Sequence[Operation]], Awaitable[SignedTransaction]]

_UNTIMED_SECONDS_MAX: Final = SLOW_SECONDS + 2 * CHECK_SECONDS
"""The longest that a call waits on a stream before it is woken."""
_SIGNS_ITSELF: Final = "it signs or sends transactions of its own"


class RuleWarnings(Protocol):
    """The part of `rule_warnings.lookout` that a sender calls; it reads, so it stands above."""

    async def before(
        self, operations: Sequence[Operation], member: str, timeout_seconds: float | None, /
    ) -> Sequence[str]:
        """Warns about a member's transaction that is about to be signed or simulated."""

    async def before_item(
        self, item: TransactionInput, timeout_seconds: float | None, /, *, pipelined: bool = False
    ) -> None:
        """Does the same for an item of `submit_many`, or for a transaction that is signed."""

    def after(self, receipt: TransactionReceipt, /, *, simulated: bool = False) -> None:
        """Warns of the rules that failed after a transaction."""

    async def after_firings(self, receipt: TransactionReceipt, /) -> None:
        """Warns of the actions on each related twin that a transaction has only begun."""


class Writing(Protocol):
    """The part of `writing.writer` that this folder calls; it reads too."""

    async def warn_of(
        self, operations: Sequence[Operation], seconds: float | None, /, *, dry_run: bool = False
    ) -> None:
        """Warns of late and repeated values, and of labels that look like registered models."""

    async def private_values(
        self, twin: Twin, values: Mapping[str, PropertyValue], seconds: float | None, /
    ) -> Mapping[str, PropertyValue]:
        """Returns values, by section and path, as a twin's model takes them; warns of misfits."""

    def forget(self, operations: Iterable[Operation], /) -> None:
        """Notes that operations were not written after all."""

    async def send(
        self,
        operations: Sequence[Operation],
        attempt: Attempt[Result],
        seconds: float | None,
        /,
        *,
        dry_run: bool = False,
    ) -> Result:
        """Attempts a transaction, and again in another form if the ledger needs that."""

    async def send_again(
        self,
        operations: Sequence[Operation],
        attempt: Attempt[Result],
        seconds: float | None,
        rejection: Rejected,
        /,
    ) -> Result:
        """Continues `send` after a first attempt that the caller has made."""


class History(Protocol):
    """The part of `rehearsing.history_guard` that this folder and those above it call."""

    async def check(
        self,
        transactions: Sequence[Sequence[Operation]],
        seconds: float | None,
        /,
        *,
        dry_run: bool = False,
        member: str = "",
    ) -> None:
        """Raises OLD_SAMPLES_WOULD_COMMAND unless the call allows it; a dry run only warns."""

    async def refusals(
        self,
        transactions: Sequence[Sequence[Operation]],
        old_before_us: int,
        seconds: float | None,
        /,
    ) -> dict[str, LedgerError]:
        """Returns the error of each twin for which `check` would raise."""


class Asking(Protocol):
    """The part of `approvals.asker` that a sender calls."""

    async def ask(self, operations: Sequence[Operation], terms: AskingTerms, /) -> AskedApproval:
        """Puts operations up for approval."""


class Sender:
    """Signs and submits the transactions of one session.

    Attributes:
        disclosure: Decides which node may get a transaction; asked before every delivery.
        co_signers: Identities that sign every transaction after its authors.
        around_sign: Gets the operations of `sign` and the function that signs them, so that a
            program can refuse a transaction or store it.
        around_submit: Entered for each single submission, so that a program can account for them.
        rule_warnings: Sees the transactions of `sign` and `simulate`; None if nobody is warned.
        writer: Sees those of `write`; None if they are sent only as they are.
        history: Sees all the transactions of a call with samples; None if nothing is checked.
        asker: Gets those of `write` instead, while a call asks for approval.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._signing = SigningQueue()
        self.disclosure: Disclosure = Disclosure(session)
        self.co_signers: Sequence[Identity] = ()
        self.around_sign: Callable[[Sequence[Operation], Sign], Awaitable[SignedTransaction]] | None
        self.around_sign = None
        self.around_submit: Callable[[SignedTransaction], AbstractContextManager[object]]
        self.around_submit = nullcontext
        self.rule_warnings: RuleWarnings | None = None
        self.writer: Writing | None = None
        self.history: History | None = None
        self.asker: Callable[[], Asking] | None = None

    def draft(
        self,
        operations: Sequence[Operation],
        authors: Sequence[Identity] = (),
        lifetime_seconds: float | None = None,
    ) -> Draft:
        """Builds a transaction of `authors`, or of this client's identity when none is named."""
        refuse_if_asking(_SIGNS_ITSELF)
        if not authors and self._session.identity:
            authors = (self._session.identity,)
        if self.co_signers:
            authors = (*authors, *self.co_signers)
        check_operations(operations, self._session.time.now_us)
        expires_at_us = self._session.time.expiry_us(lifetime_seconds)
        return Draft(self._session.chain_id, authors, operations, expires_at_us)

    def draft_of(self, item: TransactionInput) -> Draft | SignedTransaction:
        """Builds the transaction of an item of `submit_many`, unless it is signed already."""
        if isinstance(item, SignedTransaction):
            return item
        return self.draft([item] if isinstance(item, Operation) else item)

    async def sign(
        self,
        operations: Sequence[Operation],
        authors: Sequence[Identity] = (),
        timeout_seconds: float | None = None,
    ) -> SignedTransaction:
        """Builds a transaction as `draft` does, and signs it with those of concurrent calls.

        It counts as a submission meanwhile, or the first calls of a burst would be sent last.
        """
        streams = self._session.streams
        streams.calls += 1
        try:
            await self.warn_before(operations, authors, timeout_seconds)
            if self.around_sign:
                return await self.around_sign(
                    operations, lambda sent: self._signing.signed(self.draft(sent, authors))
                )
            return await self._signing.signed(self.draft(operations, authors))
        finally:
            streams.calls -= 1

    async def sign_expiring(
        self, operations: Sequence[Operation], lifetime_seconds: float
    ) -> SignedTransaction:
        """Signs a transaction with a lifetime of its own, at once and without warnings."""

        async def sign(sent: Sequence[Operation]) -> SignedTransaction:
            return self.draft(sent, (), lifetime_seconds).signed()

        return await (self.around_sign(operations, sign) if self.around_sign else sign(operations))

    async def check_history(
        self,
        transactions: Sequence[Sequence[Operation]],
        timeout_seconds: float | None,
        *,
        dry_run: bool = False,
        authors: Sequence[Identity] = (),
    ) -> None:
        """Stops a call whose old samples would command a machine, before any of it is sent."""
        if self.history:
            member = authors[0].member if authors else ""
            await self.history.check(transactions, timeout_seconds, dry_run=dry_run, member=member)

    async def warn_before(
        self,
        operations: Sequence[Operation],
        authors: Sequence[Identity],
        timeout_seconds: float | None,
    ) -> None:
        """Warns of the rules that a transaction would end, pass by or keep from working."""
        author = authors[0] if authors else self._session.identity
        if self.rule_warnings and author:
            warn(await self.rule_warnings.before(operations, author.member, timeout_seconds))

    async def warn_after(self, receipt: TransactionReceipt) -> TransactionReceipt:
        """Warns of the rules that failed or are not finished, and returns the receipt."""
        if self.rule_warnings:
            self.rule_warnings.after(receipt)
            if receipt.firings:
                await self.rule_warnings.after_firings(receipt)
        return receipt

    def signer(self, author: Identity | None = None) -> Signer:
        """Returns `author` as a signer, or else this client's identity.

        Raises:
            LedgerError: BAD_REQUEST if there is neither.
        """
        identity = author or self._session.identity
        if identity is None:
            raise LedgerError(
                Code.BAD_REQUEST, "nobody signs: connect with an identity, or name one"
            )
        return Signer(names.IdentityName(identity.name), identity.key)

    async def submit(
        self,
        transaction: SignedTransaction,
        wait: Wait = Wait.COMMITTED,
        timeout_seconds: float | None = None,
        *,
        prove_receipt: ProveReceipt | None = None,
        refused: tuple[RemoteNode, LedgerError] | None = None,
    ) -> TransactionStatus:
        """Sends the same signed bytes to node after node, until one reports their status.

        Nearly always the first node does. So a busy client writes the transaction to that node's
        stream and waits without a task or a timer. Only if no good answer comes within a second
        does `_try_nodes` take over, and it continues that attempt as its first.

        Args:
            transaction: The signed transaction.
            wait: The stage to wait for.
            timeout_seconds: How long to try.
            prove_receipt: Proves the receipt; None to trust the node.
            refused: A node that has refused it in a pipeline, with the reason. Other nodes are
                asked, over streams, since such refusals seldom come alone.

        Raises:
            NoEffect: it is in a block but had no effect, or it has expired and is in none.
            OutcomeUnknown: no node reports its status, and some node may have it.
            LedgerError: every node that it was sent to refused it.
        """
        refuse_if_asking(_SIGNS_ITSELF)
        with self.around_submit(transaction):
            return await self._submit(transaction, wait, timeout_seconds, prove_receipt, refused)

    async def _submit(
        self,
        transaction: SignedTransaction,
        wait: Wait,
        timeout_seconds: float | None,
        prove_receipt: ProveReceipt | None,
        refused: tuple[RemoteNode, LedgerError] | None,
    ) -> TransactionStatus:
        check_size(len(transaction.raw))
        session, streamed = self._session, None
        seconds = session.seconds(timeout_seconds)
        session.streams.calls += 1
        session.streams.note_submission()
        transaction.deliveries.start_trying()
        try:
            is_plain = refused is None and prove_receipt is None and seconds > _UNTIMED_SECONDS_MAX
            if (
                is_plain
                and self._shares_stream(transaction)
                and self.disclosure.is_allowed(node := session.nodes.current, transaction)
            ):
                streamed = session.streams.send(node, transaction.raw, wait.to_message())
                transaction.deliveries.begin()
                await streamed.woken
                if isinstance(answer := streamed.answer, ledger_service_pb2.SubmitResult):
                    with suppress(LedgerError):  # `_try_nodes` meets it again, and handles it
                        if answer.HasField("status"):
                            return self._taken(status_of(transaction, answer.status, wait), node)
            return await self._try_nodes(
                transaction, wait, seconds, prove_receipt, refused, streamed
            )
        except LedgerError as error:
            failure = error
        finally:
            session.streams.calls -= 1
            transaction.deliveries.stop_trying()
            if streamed is not None:
                streamed.forget()
        self.disclosure.forget(transaction)
        outcome = transaction.ended(failure)
        if outcome is failure:
            raise failure
        raise outcome from failure

    async def _try_nodes(
        self,
        transaction: SignedTransaction,
        wait: Wait,
        seconds: float,
        prove_receipt: ProveReceipt | None,
        refused: tuple[RemoteNode, LedgerError] | None,
        streamed: Streamed | None,
    ) -> TransactionStatus:
        async def attempt(
            node: RemoteNode, seconds: float, begun: Streamed | None = None
        ) -> TransactionStatus:
            if begun is None and not self.disclosure.is_allowed(node, transaction):
                deadline = Deadline(seconds)
                node = await self.disclosure.recipient(node, transaction, seconds)
                seconds = deadline.remaining
            message = await self._deliver(transaction, wait, node, seconds, begun, bool(refused))
            status = status_of(transaction, message, wait)
            if prove_receipt is not None:
                status = await prove_receipt(status, seconds)
            return self._taken(status, node)

        first = None
        if streamed is not None:
            spent = time.monotonic() - streamed.sent_at
            first = Begun(streamed.stream.node, partial(attempt, begun=streamed), spent)
            seconds -= spent
        attempts = self._session.attempts(seconds)
        if refused:
            by, refusal = refused
            attempts.refusals.note(by, self.disclosure.failure(refusal, transaction.id, by))
        try:
            return await attempts.run(attempt, first)
        except asyncio.CancelledError:
            if attempts.refusals.best is not None:
                transaction.deliveries.leave_open()
            raise

    async def _deliver(
        self,
        transaction: SignedTransaction,
        wait: Wait,
        node: RemoteNode,
        seconds: float,
        begun: Streamed | None,
        prefers_stream: bool,
    ) -> ledger_service_pb2.TransactionStatus:
        """Hands a transaction to a node, or continues the `begun` delivery; returns the answer."""
        raw, wait_for = transaction.raw, wait.to_message()
        try:
            with transaction.delivery(node.address, is_counted=begun is not None):
                if begun is not None:
                    return await begun.status(seconds)
                if prefers_stream or self._shares_stream(transaction):
                    return await self._session.streams.send(node, raw, wait_for).status(seconds)
                request = ledger_service_pb2.SubmitRequest(transaction=raw, wait_for=wait_for)
                return (await node.ledger.Submit(request, timeout=seconds)).status
        except NotAccepted as error:
            raise self.disclosure.failure(error, transaction.id, node) from error.__cause__

    def _shares_stream(self, transaction: SignedTransaction) -> bool:
        # The stream ends with the caller's key, and gRPC may drop the last answers before an error.
        return self._session.streams.is_busy and not transaction.deliveries.may_end_keys

    def _taken(self, status: TransactionStatus, node: RemoteNode) -> TransactionStatus:
        """Notes the height of a node's answer and returns the answer, or raises `Rejected`."""
        self._session.note(status.receipt, node)
        if status.receipt is not None:
            receipt_of(status)
        return status

    async def write(
        self,
        operations: Sequence[Operation],
        attempt: Attempt[Result],
        timeout_seconds: float | None,
        *,
        dry_run: bool = False,
        authors: Sequence[Identity] = (),
    ) -> Result:
        """Warns of a transaction's traps, and attempts it in the form that the ledger needs."""
        if not dry_run and asking_terms():
            await self.ask_instead(operations, authors)
        if self.writer is None:
            return await attempt(operations)
        await self.writer.warn_of(operations, timeout_seconds, dry_run=dry_run)
        return await self.writer.send(operations, attempt, timeout_seconds, dry_run=dry_run)

    async def ask_instead(
        self, operations: Sequence[Operation], authors: Sequence[Identity] = ()
    ) -> None:
        """If the current call asks for approval, does so for a transaction and raises `Asked`."""
        if (terms := asking_terms()) and self.asker:
            if any(each.name != self.signer().identity for each in authors):
                refuse_if_asking("only the asker signs it, so it takes no other authors")
            raise Asked(await self.asker().ask(operations, terms))

    async def commit(
        self, operation: Operation, timeout_seconds: float | None, authors: Sequence[Identity] = ()
    ) -> TransactionReceipt:
        """Signs and submits a single operation, and returns its receipt. Raises like `submit`."""
        return await self.commit_all([operation], timeout_seconds, authors)

    async def commit_all(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        authors: Sequence[Identity] = (),
    ) -> TransactionReceipt:
        """Does the same for operations that succeed or fail together."""

        async def attempt(sent: Sequence[Operation]) -> TransactionStatus:
            transaction = await self.sign(sent, authors, timeout_seconds)
            return await self.submit(transaction, timeout_seconds=timeout_seconds)

        status = await self.write(operations, attempt, timeout_seconds, authors=authors)
        return await self.warn_after(receipt_of(status))

    async def simulate(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        co_authors: Sequence[str] = (),
    ) -> Simulation:
        """Asks a node what a transaction would do. Nothing is signed, so no node can commit it.

        Raises:
            Rejected: it would have no effect.
            LedgerError: it would be refused, or this identity may not simulate it.
        """
        check_operations(operations, self._session.time.now_us)
        attempt = partial(
            self.simulate_once, timeout_seconds=timeout_seconds, co_authors=co_authors
        )
        return await self.write(operations, attempt, timeout_seconds, dry_run=True)

    async def simulate_once(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        co_authors: Sequence[str] = (),
    ) -> Simulation:
        """Simulates operations exactly as they are, without the writer's warnings and forms."""
        request = ledger_service_pb2.SimulateRequest(
            operations=[each.SerializeToString() for each in operations],
            co_authors=[*co_authors, *(each.name for each in self.co_signers)],
            is_public=current_consent().public,
        )
        check_size(request.ByteSize())
        await self.warn_before(operations, (), timeout_seconds)

        async def attempt(node: RemoteNode, seconds: float) -> Simulation:
            deadline = Deadline(seconds)
            node = await self.disclosure.simulator(node, operations, seconds)
            try:
                answer = await node.ledger.Simulate(request, timeout=deadline.remaining)
            except grpc.aio.AioRpcError as error:
                refusal = from_answer(error, node.address)
                raise self.disclosure.failure(refusal, bytes(32), node) from error
            # Later reads are no older than the state that it ran on, so they can explain it.
            self._session.seen.claim(answer.receipt.height - 1, node.endpoint)
            return Simulation.from_message(answer)

        simulation = await self._session.read(attempt, timeout_seconds)
        if not simulation.receipt.committed:
            raise rejected(simulation.receipt)
        if self.rule_warnings:
            self.rule_warnings.after(simulation.receipt, simulated=True)
        return simulation


def status_of(
    transaction: SignedTransaction, message: ledger_service_pb2.TransactionStatus, wait: Wait
) -> TransactionStatus:
    """Converts and checks a node's answer to a submission; it has a receipt if one was awaited.

    Raises:
        Expired: the ledger's time has passed its expiry, and it is in no block.
        LedgerError: ANSWER_UNPROVEN if the answer does not match the request.
    """
    status = TransactionStatus.from_message(message)
    receipt = status.receipt
    if transaction.id != status.transaction_id or (
        receipt and receipt.transaction_id != transaction.id
    ):
        detail = f"it is about a transaction other than {_label(transaction)}"
        raise LedgerError(Code.ANSWER_UNPROVEN, detail)
    if status.stage is Stage.EXPIRED:
        raise Expired(_label(transaction))
    if receipt is None and not (wait is Wait.NONE and status.stage is Stage.PENDING):
        detail = f"{_label(transaction)} is {status.stage} without a receipt"
        raise LedgerError(Code.ANSWER_UNPROVEN, detail)
    return status


def _label(transaction: SignedTransaction) -> str:
    return f"transaction {transaction.id.hex()}"


def receipt_of(status: TransactionStatus) -> TransactionReceipt:
    """Returns the receipt of a transaction that took effect.

    Raises:
        Rejected: it is in a block, but had no effect.
        LedgerError: INTERNAL if there is no receipt.
    """
    if status.receipt is None:
        raise LedgerError(Code.INTERNAL, "the call did not wait for a receipt")
    if status.receipt.committed:
        return status.receipt
    raise rejected(status.receipt)
