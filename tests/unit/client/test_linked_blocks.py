"""A node's blocks are accepted only if they form one chain and match their headers."""

from dataclasses import replace

import pytest

from twinledger.client.reading.verified_streams import _require_linked
from twinledger.client.records.chain import Block
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import Event, EventKind, Outcome, Receipt
from twinledger.core.ledger.transaction import transaction_id
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.demos.water.tally import contents_of
from twinledger.v1 import block_pb2, transaction_pb2

PARENT = b"p" * 32
COMMITTED, REJECTED = Outcome.COMMITTED, Outcome.REJECTED
BODIES = [
    transaction_pb2.TransactionBody(salt=b"%d" % number).SerializeToString() for number in range(3)
]


def make_block(outcomes: list[Outcome], bodies: list[bytes] = BODIES) -> block_pb2.Block:
    transactions = [
        transaction_pb2.SignedTransaction(body=body).SerializeToString() for body in bodies
    ]
    updated = (
        Event(EventKind.SAMPLES_RECORDED, "tank-1", 2),
        Event(EventKind.RELATED, "tank-1", 3),
    )
    receipts = [
        Receipt(transaction_id(body), outcome, updated if outcome is COMMITTED else ())
        for body, outcome in zip(bodies, outcomes, strict=True)
    ]
    encoded = [receipt.encode() for receipt in receipts]
    header = BlockHeader(
        height=7,
        term=2,
        time_us=5,
        parent_hash=PARENT,
        transactions_root=tree_hash(transactions),
        receipts_root=tree_hash(encoded),
        state_root=b"s" * 32,
        consortium_hash=b"c" * 32,
    )
    return block_pb2.Block(header=header.encode(), transactions=transactions, receipts=encoded)


def test_a_sound_block_is_accepted_and_says_what_took_effect() -> None:
    block = make_block([COMMITTED, REJECTED, COMMITTED])
    _require_linked(block, PARENT)
    contents = contents_of(Block.from_message(block))
    assert contents.committed == (transaction_id(BODIES[0]), transaction_id(BODIES[2]))
    assert contents.updates == 2
    assert contents.height == 7
    assert contents.header_hash == BlockHeader.decode(block.header).hash()


def test_a_block_that_names_another_parent_is_refused() -> None:
    with pytest.raises(LedgerError, match="block 7 does not follow"):
        _require_linked(make_block([COMMITTED] * 3), b"q" * 32)


def test_a_hidden_transaction_does_not_go_unnoticed() -> None:
    block = make_block([COMMITTED] * 3)
    del block.transactions[1]
    del block.receipts[1]
    with pytest.raises(LedgerError, match="block 7 has other transactions"):
        _require_linked(block, PARENT)


def test_a_receipt_that_was_changed_does_not_go_unnoticed() -> None:
    block = make_block([COMMITTED] * 3)
    changed = replace(Receipt.decode(block.receipts[0]), outcome=REJECTED, events=())
    block.receipts[0] = changed.encode()
    with pytest.raises(LedgerError, match="block 7 has other receipts"):
        _require_linked(block, PARENT)
