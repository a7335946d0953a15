"""Signs transactions, and sends each until a node reports its outcome."""

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import Any, Final

import grpc

from twinledger.client.connection.attempts import Begun, Deadline
from twinledger.client.connection.failures import Expired, rejected
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.connection.shared_streams import CHECK_SECONDS, SLOW_SECONDS, Streamed
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import (
    ProveReceipt,
    Stage,
    TransactionReceipt,
    TransactionStatus,
    Wait,
)
from twinledger.client.records.simulations import Simulation
from twinledger.client.sending.disclosure import Disclosure
from twinledger.client.sending.guards import check_operations
from twinledger.client.sending.signing import Draft, SigningQueue
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput, check_size
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import Signer
from twinledger.system.consent import current_consent
from twinledger.system.credentials.identity import Identity
from twinledger.system.rpc import NotAccepted, from_answer
from twinledger.v1 import ledger_service_pb2

_UNTIMED_SECONDS_MAX: Final = SLOW_SECONDS + 2 * CHECK_SECONDS
"""The longest that a call waits on a stream before it is woken."""


class Sender:
    """Signs and submits the transactions of one session, exactly as they are.

    `ObservedSender` and the portal extend it, to account for what is signed and sent.

    Attributes:
        disclosure: Decides which node may get a transaction; asked before every delivery.
    """

    def __init__(
        self, session: Session, co_signers: Sequence[Identity] = (), like: "Sender | None" = None
    ) -> None:
        """`co_signers` sign after the authors. It shares signatures and questions with `like`."""
        self._session = session
        self._co_signers = co_signers
        self._signing: SigningQueue = like._signing if like else SigningQueue()  # noqa: SLF001
        self.disclosure: Disclosure = like.disclosure if like else Disclosure(session)

    @property
    def co_authors(self) -> list[str]:
        """The names of those who sign after the authors."""
        return [signer.name for signer in self._co_signers]

    def draft(
        self,
        operations: Sequence[Operation],
        authors: Sequence[Identity] = (),
        lifetime_seconds: float | None = None,
    ) -> Draft:
        """Builds a transaction of `authors`, or of this client's identity when none is named."""
        if not authors and self._session.identity:
            authors = (self._session.identity,)
        if self._co_signers:
            authors = (*authors, *self._co_signers)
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
        lifetime_seconds: float | None = None,
    ) -> SignedTransaction:
        """Builds a transaction as `draft` does, and signs it with those of concurrent calls.

        It counts as a submission meanwhile. Otherwise the first calls of a burst would be sent
        last.
        """
        streams = self._session.streams
        streams.calls += 1
        try:
            return await self._signing.signed(self.draft(operations, authors, lifetime_seconds))
        finally:
            streams.calls -= 1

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
        check_size(len(transaction.raw))
        session, streamed = self._session, None
        seconds = session.seconds(timeout_seconds)
        session.streams.calls += 1
        session.streams.note_submission()
        transaction.deliveries.start_trying()
        try:
            is_plain = refused is None and prove_receipt is None and seconds > _UNTIMED_SECONDS_MAX
            if is_plain and (streamed := self._stream(transaction, wait)):
                await streamed.woken
                if isinstance(answer := streamed.answer, ledger_service_pb2.SubmitResult):
                    with suppress(LedgerError):  # `_try_nodes` meets it again, and handles it
                        if answer.HasField("status"):
                            status = status_of(transaction, answer.status, wait)
                            return self._taken(status, streamed.stream.node)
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

    def _stream(self, transaction: SignedTransaction, wait: Wait) -> Streamed | None:
        """Writes a busy client's transaction to the first node's stream, if that may get it."""
        if not self._shares_stream(transaction):
            return None
        node = self.disclosure.forwarder() or self._session.nodes.current
        if not self.disclosure.is_allowed(node, transaction):
            return None
        streamed = self._session.streams.send(node, transaction.raw, wait.to_message())
        transaction.deliveries.begin()
        return streamed

    async def _try_nodes(
        self,
        transaction: SignedTransaction,
        wait: Wait,
        seconds: float,
        prove_receipt: ProveReceipt | None,
        refused: tuple[RemoteNode, LedgerError] | None,
        streamed: Streamed | None,
    ) -> TransactionStatus:
        previous: RemoteNode | None = None

        async def attempt(
            node: RemoteNode, seconds: float, begun: Streamed | None = None
        ) -> TransactionStatus:
            nonlocal previous
            # A node that reports a rejection works, and stays the first to be asked and sent to.
            if previous and node is not previous and not attempts.refusals.has_rejected(previous):
                self._session.spare(previous.endpoint)
            previous = node
            if begun is None and not self.disclosure.is_allowed(node, transaction):
                deadline = Deadline(seconds)
                node = await self.disclosure.recipient(node, transaction, seconds)
                seconds = deadline.remaining
            message = await self._deliver(transaction, wait, node, seconds, begun, bool(refused))
            status = status_of(transaction, message, wait)
            if prove_receipt is not None:
                status = await prove_receipt(status, seconds)
            self.disclosure.answered(node)
            return self._taken(status, node)

        first: Begun[TransactionStatus] | None = None
        if streamed is not None:
            spent = time.monotonic() - streamed.sent_at
            first = Begun(streamed.stream.node, partial(attempt, begun=streamed), spent)
            seconds -= spent
        elif not refused and (forwarder := self.disclosure.forwarder()):
            first = Begun(forwarder, attempt, 0.0)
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
        raw = transaction.raw
        wait_for = wait.to_message()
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

    async def commit(
        self, operations: Sequence[Operation], timeout_seconds: float | None = None
    ) -> TransactionReceipt:
        """Signs and submits operations that need no plan. Raises like `submit`."""
        transaction = await self.sign(operations)
        return receipt_of(await self.submit(transaction, timeout_seconds=timeout_seconds))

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
        request = ledger_service_pb2.SimulateRequest(
            operations=[operation.SerializeToString() for operation in operations],
            co_authors=[*co_authors, *self.co_authors],
            is_public=current_consent().public,
        )
        check_size(request.ByteSize())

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


class ObservedSender(Sender):
    """The sender of `Ledger.with_options`, which calls the caller's functions."""

    def __init__(
        self,
        session: Session,
        co_signers: Sequence[Identity],
        like: Sender,
        before_signing: Callable[[Sequence[Operation]], None] | None,
        around_sending: Callable[[SignedTransaction], AbstractContextManager[object]] | None,
    ) -> None:
        super().__init__(session, co_signers, like)
        self._before_signing = before_signing
        self._around_sending = around_sending

    def draft(self, operations: Sequence[Operation], *terms: Any, **named: Any) -> Draft:
        """Builds a transaction, unless `before_signing` raises."""
        if self._before_signing is not None:
            self._before_signing(operations)
        return super().draft(operations, *terms, **named)

    async def submit(
        self, transaction: SignedTransaction, *terms: Any, **named: Any
    ) -> TransactionStatus:
        """Submits a transaction inside the context of `around_sending`."""
        with self._around_sending(transaction) if self._around_sending else nullcontext():
            return await super().submit(transaction, *terms, **named)
