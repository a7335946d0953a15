"""From claims that were verified to the records that reads return. Nothing is checked here again.

Only where a claim leaves something open, the index of a transaction in its block, a node's word is
taken, and held against the path that was proven.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from twinledger.client.records.chain import Block
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Twin
from twinledger.client.wire import PropertyValue
from twinledger.ledger.canonical import decode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader, header_hash
from twinledger.ledger.names import PropertyPath, RelationshipName, Section, TwinId
from twinledger.ledger.receipt import Receipt
from twinledger.ledger.transaction import operation_messages
from twinledger.proofs import signed_transactions
from twinledger.proofs.block_paths import fits_index
from twinledger.proofs.claims import (
    BlockClaim,
    DisclosedLeaf,
    OutcomeProof,
    PartsClaim,
    TransactionClaim,
    TransactionsClaim,
    TwinClaim,
)
from twinledger.twins import records
from twinledger.twins.operations import registry
from twinledger.twins.records import Origin, Property, Relationship
from twinledger.twins.state_kinds import PROPERTY, RELATIONSHIP, twin_leaf_kind
from twinledger.v1 import twin_service_pb2

_HASH_BYTES = 32


def twin_of(claim: TwinClaim | PartsClaim, height: int) -> Twin:
    """The twin of a claim; what was proven in parts is a part."""
    if isinstance(claim, TwinClaim):
        return _twin(claim.id, claim.twin.record, claim.leaves, height, partial=False)
    (part,) = claim.twins
    leaves = tuple([each.leaf for each in part.leaves])
    return _twin(part.id, part.record, leaves, height, partial=True)


def twins_of(claim: PartsClaim, height: int) -> dict[str, Twin]:
    """The twins of a claim by id, without properties and relationships."""
    return {each.id: _twin(each.id, each.record, (), height) for each in claim.twins}


def relationships_of(claim: PartsClaim) -> dict[str, tuple[Relationship, ...]]:
    """The relationships of a claim by the twin that they start from."""
    return {
        part.id: tuple(
            _relationship(key, _leaf(each.leaf))
            for each in part.leaves
            if (key := each.leaf.key.decode("ascii")).startswith(_RELATIONSHIP)
        )
        for part in claim.twins
    }


def _twin(
    twin_id: str,
    record: bytes,
    leaves: Iterable[DisclosedLeaf],
    height: int,
    *,
    partial: bool = False,
) -> Twin:
    found = records.Twin.decode(TwinId(twin_id), record)
    shown = [
        (twin_leaf_kind(leaf.key, Code.PROOF_PROPERTY), leaf.key.decode("ascii"), _leaf(leaf))
        for leaf in leaves
    ]
    return Twin(
        found.twin_id,
        found.model,
        found.owner,
        found.version,
        found.history_head,
        found.retired,
        found.successor_id,
        tuple(_property(k, v) for kind, k, v in shown if kind is PROPERTY),
        tuple(_relationship(k, v) for kind, k, v in shown if kind is RELATIONSHIP),
        height,
        partial,
    )


_RELATIONSHIP = RELATIONSHIP.prefix.decode()


def _leaf(leaf: DisclosedLeaf) -> dict[str, Any]:
    record: Any = decode(leaf.record)
    return dict(record)


def _property(key: str, record: dict[str, Any]) -> Property:
    section, _, path = key.partition("/")
    value: PropertyValue = record["value"]
    return Property(PropertyPath(path), Section(section), value, Origin.read(record["origin"]))


def _relationship(key: str, record: dict[str, Any]) -> Relationship:
    name, _, target_id = key.removeprefix(_RELATIONSHIP).partition("/")
    return Relationship(RelationshipName(name), TwinId(target_id), Origin.read(record["origin"]))


def block_of(claim: BlockClaim) -> Block:
    """The block of a claim. No header tells an entry's kind, so it has none."""
    raw = claim.block.header
    receipts = tuple(Receipt.decode(each) for each in claim.receipts)
    header = BlockHeader.decode(raw)
    return Block(header, header_hash(raw), raw, None, claim.transactions, receipts)


def check_receipt(claim: TransactionClaim, answered: TransactionReceipt) -> None:
    """Checks a receipt that a node answered against the claim that proves it.

    Index, code and failed operation are the node's word; a committed transaction has none of the
    last two.

    Raises:
        LedgerError: ANSWER_UNPROVEN when another receipt is proven.
    """
    _check_place(claim, answered.index)
    header, found = BlockHeader.decode(claim.block.header), _receipt(claim)
    proven = TransactionReceipt(
        found.transaction_id,
        header.height,
        answered.index,
        found.outcome,
        found.events,
        header.time_us,
        None if found.committed else answered.code,
        None if found.committed else answered.failed_operation,
    )
    if proven != answered:
        raise LedgerError(Code.ANSWER_UNPROVEN, "another receipt is proven than was answered")


@dataclass(frozen=True, slots=True)
class ProvenTransaction:
    """A transaction of a block, and what became of it."""

    header: BlockHeader
    shown: OutcomeProof
    receipt: Receipt

    def updates(self, index: int) -> Iterator[twin_service_pb2.TwinUpdate]:
        """The updates that it made, as a node tells them.

        Args:
            index: Its place in the block, as a node tells it.

        Raises:
            LedgerError: ANSWER_UNPROVEN when it cannot stand there.
        """
        _check_place(self.shown, index)
        if not self.receipt.committed:
            return
        split = signed_transactions.split(self.shown.transaction)
        operations = operation_messages(split.body)
        for number, (operation, event) in enumerate(
            zip(operations, self.receipt.events, strict=True)
        ):
            if event.version:
                yield twin_service_pb2.TwinUpdate(
                    twin_id=event.subject,
                    version=event.version,
                    operation=operation,
                    operation_index=number,
                    origin=twin_service_pb2.Origin(
                        transaction_id=self.receipt.transaction_id,
                        authors=signed_transactions.authors(split),
                        observed_at_us=registry.observed_at_us(operation),
                        block_time_us=self.header.time_us,
                        cursor=twin_service_pb2.Cursor(height=self.header.height, index=index),
                    ),
                )


def transactions_of(claim: TransactionsClaim) -> Mapping[bytes, ProvenTransaction]:
    """The transactions of a claim by their ids."""
    found = {}
    for block in claim.blocks:
        header = BlockHeader.decode(block.block.header)
        for shown in block.transactions:
            receipt = _receipt(shown)
            found[receipt.transaction_id] = ProvenTransaction(header, shown, receipt)
    return found


def proven_update(
    told: twin_service_pb2.TwinUpdate, proven: Mapping[bytes, ProvenTransaction]
) -> twin_service_pb2.TwinUpdate:
    """The update that a node told, as its transaction proves it; withheld when that is not shown.

    Raises:
        LedgerError: ANSWER_UNPROVEN when the transaction made no such update.
    """
    found = proven.get(told.origin.transaction_id)
    if found is None:
        place = twin_service_pb2.Origin(cursor=told.origin.cursor)
        return twin_service_pb2.TwinUpdate(
            twin_id=told.twin_id, version=told.version, origin=place, withheld=True
        )
    index = told.origin.cursor.index
    if found.header.height == told.origin.cursor.height:
        for update in found.updates(index):
            if (update.twin_id, update.version) == (told.twin_id, told.version):
                return update
    said = f"transaction {told.origin.transaction_id.hex()} made no such update"
    raise LedgerError(Code.ANSWER_UNPROVEN, said)


def _receipt(shown: TransactionClaim | OutcomeProof) -> Receipt:
    return Receipt.decode(shown.receipt)


def _check_place(shown: TransactionClaim | OutcomeProof, index: int) -> None:
    if not fits_index(index, shown.sides, len(shown.receipt_path) // _HASH_BYTES):
        said = f"its path in the block leads to another place than {index}"
        raise LedgerError(Code.ANSWER_UNPROVEN, said)
