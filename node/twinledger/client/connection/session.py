"""What the parts of one client share: its nodes, its chain, who signs, and what it has seen."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeVar

from twinledger.client.connection.all_members import confirmed_height
from twinledger.client.connection.attempts import LATE_SECONDS, Attempts, Deadline
from twinledger.client.connection.failures import Expired, Rejected
from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.connection.nodes import Node, Nodes
from twinledger.client.connection.seen import Seen
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import Stage, TransactionReceipt, TransactionStatus, Wait
from twinledger.client.sending.transactions import SignedTransaction, sign_transaction
from twinledger.credentials.identity import Identity
from twinledger.credentials.profile import Profile
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.transaction import Signer
from twinledger.v1 import ledger_service_pb2

Answer = TypeVar("Answer")

TIMEOUT_SECONDS: Final = 30.0
"""How long a call tries unless the caller says otherwise."""

Settle = Callable[[TransactionStatus, float], Awaitable[TransactionStatus]]
"""Has a node prove a receipt, within so many seconds, as far as this client wants proofs."""

Send = Callable[[Node, SignedTransaction, float], Awaitable[ledger_service_pb2.TransactionStatus]]
"""Submits a transaction to a node, within so many seconds; returns where it stands there."""

_CATCH_UP_POLL_SECONDS: Final = 0.02
_CATCH_UP_SECONDS: Final = 2.0
"""A node gets this long to execute what this client has seen elsewhere; then another is asked."""


@dataclass(slots=True)
class Session:
    """One client's connection to a ledger.

    Attributes:
        nodes: The nodes it knows.
        identity: Who signs unless a call names others; None for a client that only reads.
        chain_id: The chain, 32 bytes.
        timeout_seconds: How long a call tries, unless it says otherwise.
        profile: The nodes it trusts; None when it speaks plaintext to addresses.
        seen: The height that reads never go behind.
        time: What time it is on the ledger, by which transactions expire.
    """

    nodes: Nodes
    identity: Identity | None
    chain_id: bytes = b""
    timeout_seconds: float = TIMEOUT_SECONDS
    profile: Profile | None = None
    seen: Seen = field(default_factory=Seen)
    time: LedgerTime = field(default_factory=LedgerTime)

    def attempts(self, timeout_seconds: float | None) -> Attempts:
        """The tries of one request, within `timeout_seconds`."""
        return Attempts(
            self.nodes,
            Deadline(self.timeout_seconds if timeout_seconds is None else timeout_seconds),
        )

    def sign(
        self,
        operations: Sequence[Operation],
        authors: Sequence[Identity] = (),
        lifetime_seconds: float | None = None,
    ) -> SignedTransaction:
        """Signs a transaction as `authors`, or as this client's identity when none is named."""
        if not authors and self.identity:
            authors = (self.identity,)
        expires_at_us = self.time.expiry_us(lifetime_seconds)
        return sign_transaction(self.chain_id, authors, operations, expires_at_us)

    def signer(self, author: Identity | None = None) -> Signer:
        """Returns who signs: the one that is given, or this client's identity.

        Raises:
            LedgerError: BAD_REQUEST when there is neither.
        """
        found = author or self.identity
        if found is None:
            raise LedgerError(
                Code.BAD_REQUEST, "nobody signs: connect with an identity, or name one"
            )
        return Signer(names.IdentityName(found.name), found.key)

    async def ask(
        self, call: Callable[[Node, float], Awaitable[Answer]], timeout_seconds: float | None = None
    ) -> Answer:
        """Asks node after node, however far each has come."""
        return await self.attempts(timeout_seconds).run(call)

    async def read(
        self, call: Callable[[Node, float], Awaitable[Answer]], timeout_seconds: float | None = None
    ) -> Answer:
        """Reads from a node that has executed everything this client has seen."""

        async def attempt(node: Node, seconds: float) -> Answer:
            deadline = Deadline(seconds)
            await self._catch_up(node, deadline)
            return await call(node, deadline.remaining)

        return await self.ask(attempt, timeout_seconds)

    async def await_seen(self, timeout_seconds: float | None) -> None:
        """Waits until the node that is asked first has executed everything this client has seen."""
        await self.ask(lambda node, left: self._catch_up(node, Deadline(left)), timeout_seconds)

    async def _catch_up(self, node: Node, deadline: Deadline) -> None:
        # The last question has as long as the first: a slow link is no lost connection.
        patience = Deadline(min(deadline.remaining, _CATCH_UP_SECONDS))
        wanted = self.seen.height
        while self.nodes.reached(node) < wanted:
            timeout = min(deadline.remaining, LATE_SECONDS)
            request = ledger_service_pb2.GetHeadRequest()
            height = (await node.ledger.GetHead(request, timeout=timeout)).height
            self.nodes.note_reached(node, height)
            wanted = min(wanted, self.seen.height)
            if height < wanted:
                if patience.remaining <= _CATCH_UP_POLL_SECONDS:
                    detail = f"{node.address} is at {height}, not yet at {wanted}"
                    await self._doubt(node)
                    raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
                await asyncio.sleep(_CATCH_UP_POLL_SECONDS)

    async def _doubt(self, node: Node) -> None:
        """Asks whether there is more to wait for: it takes a leader to tell."""
        request, claimed = ledger_service_pb2.GetReadHeightRequest(), self.seen.height
        newest = (await node.ledger.GetReadHeight(request, timeout=LATE_SECONDS)).height
        if newest < claimed:  # that is only the leader's word
            executed = await confirmed_height(self.nodes, _executed, LATE_SECONDS)
            self.seen.prove(min(claimed, executed))
        if self.seen.height == claimed:  # else a block came after the answer
            others = len(self.nodes.owners) - 1  # besides the member that claimed more
            self.seen.doubt(self.nodes.owner(node), newest, min(self.nodes.needed, others))

    async def submit(
        self,
        transaction: SignedTransaction,
        wait: Wait = Wait.COMMITTED,
        timeout_seconds: float | None = None,
        *,
        settled: Settle | None = None,
        refused: tuple[Node, LedgerError] | None = None,
        send: Send | None = None,
    ) -> TransactionStatus:
        """Sends the same signed bytes to node after node until one tells where they stand.

        Args:
            transaction: The signed bytes.
            wait: What they wait for.
            timeout_seconds: How long to try.
            settled: What proves the receipt; None to take the node's word.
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

        async def attempt(node: Node, seconds: float) -> TransactionStatus:
            with transaction.delivery(node.address):
                if send is None:
                    message = (await node.ledger.Submit(request, timeout=seconds)).status
                else:
                    message = await send(node, transaction, seconds)
            status = status_of(transaction, message, wait)
            if settled is not None:
                status = await settled(status, seconds)
            self.note(status.receipt, node)
            if status.receipt is not None:
                receipt_of(status)
            return status

        attempts = self.attempts(timeout_seconds)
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

    def note(self, receipt: TransactionReceipt | None, node: Node) -> None:
        """Remembers that `node` has executed the block of a receipt, and that we know of it."""
        if receipt is not None:
            self.seen.take(receipt.height, node.endpoint)
            self.nodes.note_reached(node, receipt.height)


async def _executed(node: Node, seconds: float) -> tuple[int, None]:
    head = await node.ledger.GetHead(ledger_service_pb2.GetHeadRequest(), timeout=seconds)
    return head.height, None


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
