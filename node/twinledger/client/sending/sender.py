"""Signs transactions, and sends one at a time until a node reports its outcome."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from twinledger.client.connection.failures import Expired, Rejected
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import (
    ProveReceipt,
    Stage,
    TransactionReceipt,
    TransactionStatus,
    Wait,
)
from twinledger.client.records.simulations import Simulation
from twinledger.client.sending.transactions import SignedTransaction, check_size, sign_transaction
from twinledger.credentials.identity import Identity
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.transaction import Signer
from twinledger.v1 import ledger_service_pb2

Send = Callable[
    [RemoteNode, SignedTransaction, float], Awaitable[ledger_service_pb2.TransactionStatus]
]
"""Submits a transaction to a node, with a timeout in seconds; returns its status there."""


class Sender:
    """Signs and submits the transactions of one session."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def sign(
        self,
        operations: Sequence[Operation],
        authors: Sequence[Identity] = (),
        lifetime_seconds: float | None = None,
    ) -> SignedTransaction:
        """Signs a transaction as `authors`, or as this client's identity when none is named."""
        if not authors and self._session.identity:
            authors = (self._session.identity,)
        expires_at_us = self._session.time.expiry_us(lifetime_seconds)
        return sign_transaction(self._session.chain_id, authors, operations, expires_at_us)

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
        send: Send | None = None,
    ) -> TransactionStatus:
        """Sends the same signed bytes to node after node, until one reports their status.

        Args:
            transaction: The signed transaction.
            wait: The stage to wait for.
            timeout_seconds: How long to try.
            prove_receipt: Proves the receipt; None to trust the node.
            refused: A node that has already refused it, with the reason; other nodes are asked.
            send: Sends it, with the same `wait`; None to use a `Submit` call of its own.

        Raises:
            NoEffect: it is in a block but had no effect, or it has expired and is in none.
            OutcomeUnknown: no node reports its status, and some node may have it.
            LedgerError: every node that it was sent to refused it.
        """
        check_size(len(transaction.raw))
        request = ledger_service_pb2.SubmitRequest(
            transaction=transaction.raw, wait_for=wait.to_message()
        )

        async def attempt(node: RemoteNode, seconds: float) -> TransactionStatus:
            with transaction.delivery(node.address):
                if send is None:
                    message = (await node.ledger.Submit(request, timeout=seconds)).status
                else:
                    message = await send(node, transaction, seconds)
            status = status_of(transaction, message, wait)
            if prove_receipt is not None:
                status = await prove_receipt(status, seconds)
            self._session.note(status.receipt, node)
            if status.receipt is not None:
                receipt_of(status)
            return status

        attempts = self._session.attempts(timeout_seconds)
        if refused:
            attempts.refusals.note(*refused)
        try:
            with transaction.deliveries.while_trying():
                return await attempts.run(attempt)
        except asyncio.CancelledError:
            if attempts.refusals.best is not None:
                transaction.deliveries.leave_open()
            raise
        except LedgerError as failure:
            error = transaction.ended(failure)
            if error is failure:
                raise
            raise error from failure

    async def commit(
        self, operation: Operation, timeout_seconds: float | None, authors: Sequence[Identity] = ()
    ) -> TransactionReceipt:
        """Signs and submits a single operation, and returns its receipt. Raises like `submit`."""
        transaction = self.sign([operation], authors)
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
            operations=[each.SerializeToString() for each in operations], co_authors=co_authors
        )
        check_size(request.ByteSize())

        async def attempt(node: RemoteNode, seconds: float) -> Simulation:
            answer = await node.ledger.Simulate(request, timeout=seconds)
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
    receipt, label = status.receipt, f"transaction {transaction.id.hex()}"
    if transaction.id != status.transaction_id or (
        receipt and receipt.transaction_id != transaction.id
    ):
        raise LedgerError(Code.ANSWER_UNPROVEN, f"it is about a transaction other than {label}")
    if status.stage is Stage.EXPIRED:
        raise Expired(label)
    if receipt is None and not (wait is Wait.NONE and status.stage is Stage.PENDING):
        raise LedgerError(Code.ANSWER_UNPROVEN, f"{label} is {status.stage} without a receipt")
    return status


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


def rejected(receipt: TransactionReceipt) -> Rejected:
    """Returns the error of a receipt that had no effect."""
    detail = receipt.detail or f"block {receipt.height}, transaction {receipt.index}"
    if receipt.failed_operation:
        detail += f" (operation {receipt.failed_operation}, counted from 0)"
    if receipt.code is None or receipt.code not in Code.__members__:
        return Rejected(Code.INTERNAL, f"unknown code {receipt.code}: {detail}", receipt)
    return Rejected(Code(receipt.code), detail, receipt)
