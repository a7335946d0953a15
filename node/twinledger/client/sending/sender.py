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
from twinledger.client.sending.transactions import SignedTransaction, sign_transaction
from twinledger.credentials.identity import Identity
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.transaction import Signer
from twinledger.v1 import ledger_service_pb2

Send = Callable[
    [RemoteNode, SignedTransaction, float], Awaitable[ledger_service_pb2.TransactionStatus]
]
"""Submits a transaction to a node, within so many seconds; returns where it stands there."""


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
        """Returns who signs: the one that is given, or this client's identity.

        Raises:
            LedgerError: BAD_REQUEST when there is neither.
        """
        found = author or self._session.identity
        if found is None:
            raise LedgerError(
                Code.BAD_REQUEST, "nobody signs: connect with an identity, or name one"
            )
        return Signer(names.IdentityName(found.name), found.key)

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
        """Sends the same signed bytes to node after node until one tells where they stand.

        Args:
            transaction: The signed bytes.
            wait: What they wait for.
            timeout_seconds: How long to try.
            prove_receipt: What proves the receipt; None to take the node's word.
            refused: A node that refused them already, and why: others are asked.
            send: What sends them, with the same `wait`; None for a call of their own.

        Raises:
            NoEffect: a block holds it, without effect; or it has expired, and none does.
            OutcomeUnknown: no node tells, and some may have the transaction.
            LedgerError: every node that it was sent to refused it.
        """
        transaction.check_size()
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
            with transaction.deliveries.to_come():
                return await attempts.run(attempt)
        except asyncio.CancelledError:
            if attempts.refusals.best is not None:
                transaction.deliveries.leave_open()
            raise
        except LedgerError as failure:
            ended = transaction.ended(failure)
            if ended is failure:
                raise
            raise ended from failure

    async def commit(
        self, operation: Operation, timeout_seconds: float | None, authors: Sequence[Identity] = ()
    ) -> TransactionReceipt:
        """Signs and submits a single operation, and returns its receipt. Raises like `submit`."""
        transaction = self.sign([operation], authors)
        return receipt_of(await self.submit(transaction, timeout_seconds=timeout_seconds))


def status_of(
    transaction: SignedTransaction, message: ledger_service_pb2.TransactionStatus, wait: Wait
) -> TransactionStatus:
    """Where a transaction stands that was sent to a node: with its receipt, if it waited for one.

    Raises:
        Expired: the ledger's time has passed its expiry, and no block holds it.
        LedgerError: ANSWER_UNPROVEN for an answer to something else.
    """
    status = TransactionStatus.from_message(message)
    receipt, known = status.receipt, f"transaction {transaction.id.hex()}"
    if transaction.id != status.transaction_id or (
        receipt and receipt.transaction_id != transaction.id
    ):
        raise LedgerError(Code.ANSWER_UNPROVEN, f"it is about another one than {known}")
    if status.stage is Stage.EXPIRED:
        raise Expired(known)
    if receipt is None and not (wait is Wait.NONE and status.stage is Stage.PENDING):
        raise LedgerError(Code.ANSWER_UNPROVEN, f"{known} is {status.stage} without a receipt")
    return status


def receipt_of(status: TransactionStatus) -> TransactionReceipt:
    """The receipt of a transaction that had its effect.

    Raises:
        Rejected: a block holds it, without effect.
        LedgerError: INTERNAL when there is no receipt.
    """
    if status.receipt is None:
        raise LedgerError(Code.INTERNAL, "the call did not wait for a receipt")
    if status.receipt.committed:
        return status.receipt
    raise _rejected(status.receipt)


def _rejected(receipt: TransactionReceipt) -> Rejected:
    where = f"block {receipt.height}, transaction {receipt.index}"
    if receipt.failed_operation is not None:
        where += f", operation {receipt.failed_operation}"
    if receipt.code is None or receipt.code not in Code.__members__:
        return Rejected(Code.INTERNAL, f"unknown code {receipt.code} in {where}", receipt)
    return Rejected(Code(receipt.code), where, receipt)
