"""Blocks and heads, as reads return them."""

from collections.abc import Sequence

from twinledger.client.records.receipts import ApprovalRun, approval_runs
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.header import BlockHeader, header_hash
from twinledger.core.ledger.receipt import (
    FAILURE_KINDS,
    EventKind,
    Firing,
    Receipt,
    Refusal,
    firings,
)
from twinledger.core.ledger.transaction import TransactionId, transaction_id
from twinledger.core.ledger.wire import optional, read_message
from twinledger.system.arguments.checking import checked_methods
from twinledger.v1 import block_pb2, ledger_service_pb2, transaction_pb2


@checked_methods
@frozen
class Block:
    """A block; its byte strings are exactly those that were hashed.

    Attributes:
        header: The decoded header.
        header_hash: The hash that identifies the block, computed locally.
        header_bytes: The encoded header, as received.
        kind: BLOCK or CONFIGURATION; None in a proven block, because the header does not record it.
        transactions: Serialized SignedTransactions, in order.
        receipts: Their receipts, in order, with the effects of rules.
        refusals: The node's reasons why some had no effect or rules failed; no proof covers them.
    """

    header: BlockHeader
    header_hash: bytes
    header_bytes: bytes
    kind: str | None
    transactions: tuple[bytes, ...]
    receipts: tuple[Receipt, ...]
    refusals: tuple[Refusal, ...] = ()

    @property
    def height(self) -> int:
        """Its height; 0 is genesis."""
        return self.header.height

    def body(self, index: int) -> tuple[TransactionId, transaction_pb2.TransactionBody] | None:
        """Returns the id and body of a transaction; None if its bytes are malformed."""
        return body_of(self.transactions[index])

    def refusal(self, index: int) -> Refusal | None:
        """Returns the node's reason why a transaction had no effect; None if it had one."""
        if index < len(self.receipts) and self.receipts[index].committed:
            return None
        return next((refusal for refusal in self.refusals if refusal.index == index), None)

    def firings(self, index: int) -> list[Firing]:
        """Returns the rules that fired or failed after a transaction, with the node's codes."""
        events = self.receipts[index].events
        if not any(event.kind is EventKind.RULE_FAILED for event in events):
            return firings(events)
        return firings(events, [refusal for refusal in self.refusals if refusal.index == index])

    def approvals(self, index: int) -> tuple[ApprovalRun, ...]:
        """Returns the approvals that a transaction executed or tried to, with the node's codes."""
        own = [refusal for refusal in self.refusals if refusal.index == index]
        return approval_runs(self.receipts[index].events, own)

    @classmethod
    def from_message(cls, message: block_pb2.Block, *, proven: bool = False) -> "Block":
        """Converts the protobuf message; with `proven` it omits the kind, which no proof covers.

        Raises:
            LedgerError: MALFORMED if the header or a receipt has an unknown format.
        """
        receipts = tuple(Receipt.decode(raw) for raw in message.receipts)
        return cls(
            BlockHeader.decode(message.header),
            header_hash(message.header),
            message.header,
            None if proven else _kind_of(message),
            tuple(message.transactions),
            receipts,
            refusals_of(message, receipts),
        )


def refusals_of(message: block_pb2.Block, receipts: Sequence[Receipt]) -> tuple[Refusal, ...]:
    """Returns the node's refusals, ignoring any for which the receipts show no failure."""
    return tuple(
        Refusal(
            refusal.index,
            refusal.code,
            optional(refusal, "failed_operation"),
        )
        for refusal in message.refusals
        if refusal.index < len(receipts)
        and _failed(receipts[refusal.index], refusal.failed_operation)
    )


def _failed(receipt: Receipt, position: int) -> bool:
    events = receipt.events[position : position + 1]
    return not receipt.committed or any(event.kind in FAILURE_KINDS for event in events)


def _kind_of(message: block_pb2.Block) -> str:
    return block_pb2.EntryKind.Name(message.kind).removeprefix("ENTRY_KIND_")


def body_of(raw: bytes) -> tuple[TransactionId, transaction_pb2.TransactionBody] | None:
    """Returns the id and body of a transaction in a block; None if the bytes are malformed.

    A faulty leader can put anything into a block; execution gives it a receipt and no effect.
    """
    try:
        signed = read_message(transaction_pb2.SignedTransaction, raw)
        body = read_message(transaction_pb2.TransactionBody, signed.body, newer=True)
    except LedgerError:
        return None
    return transaction_id(signed.body), body


@frozen
class Head:
    """The newest block that a node has executed or, with proven reads, the newest certified one.

    Attributes:
        chain_id: The chain's id, 32 bytes.
        header: The block's header.
        header_hash: Its hash, computed locally.
        certificate: The node's newest certificate, a signed note; empty if it has none. It is
            checked only if reads are verified.
        certified_height: The height that the certificate covers; None without a certificate.
    """

    chain_id: bytes
    header: BlockHeader
    header_hash: bytes
    certificate: bytes = b""
    certified_height: int | None = None

    @property
    def height(self) -> int:
        """Its height."""
        return self.header.height

    @classmethod
    def from_message(cls, message: ledger_service_pb2.GetHeadResponse) -> "Head":
        """Converts the protobuf message, and computes the header's hash."""
        return cls(
            message.chain_id,
            BlockHeader.decode(message.header),
            header_hash(message.header),
            message.certificate,
            message.certified_height if message.certificate else None,
        )
