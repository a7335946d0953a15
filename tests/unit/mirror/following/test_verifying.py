"""Blocks in several parts, and where several recoveries leave a mirror."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.execution.chain import Chain
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.refusals import refused
from twinledger.client.operations import create_twin
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.receipt import Receipt
from twinledger.mirror.following import verifying
from twinledger.v1.mirror_service_pb2 import BlockPart, ChangedRecords, StateRecord

CHAIN = bytes(range(32))
GENESIS = BlockHeader(0, 0, 0, CHAIN, *[bytes(32)] * 4)


def changes(*records: StateRecord) -> ChangedRecords:
    return ChangedRecords(records=records)


def test_a_block_is_whole_only_with_its_last_part_and_an_empty_value_is_no_deletion():
    assembler = verifying.Assembler(0)
    first = changes(StateRecord(key=b"empty", value=b""))
    assert assembler.add([BlockPart(header=GENESIS.encode(), changes=first, continued=True)]) == []
    batch = assembler.add([BlockPart(changes=changes(StateRecord(key=b"deleted")))])
    proven: Any = SimpleNamespace(claim=SimpleNamespace(header=GENESIS), chain_id=CHAIN, signers=())
    (block,) = verifying.verified(batch, None, proven)
    assert (block.body, block.writes) == (None, {b"empty": b"", b"deleted": None})


def test_a_block_is_refused_unless_its_receipts_have_exactly_their_effects():
    chain = Chain()
    adopt(chain, "when heat < 40 then raise cold raise colder")
    chain.append(chain.sign(create_twin("oven", model=MODEL, set={"heat": 1})))
    block = chain.newest
    header, receipt = block.header, Receipt.decode(block.receipts[0])
    proven: Any = SimpleNamespace(claim=SimpleNamespace(header=header), signers=())
    proven.chain_id = header.parent_hash

    def take(*effects: bytes) -> None:
        part = BlockPart(header=header.encode())
        part.body.transactions.extend(block.transactions)
        part.body.receipts.append(replace(receipt, effects=effects).encode())
        verifying.verified([verifying.ReceivedBlock(header, [part])], None, proven)

    first, second = receipt.effects
    take(first, second)
    for forged in ((), (first,), (second, first), (first, second.replace(b"colder", b"warmer"))):
        with refused(Code.ANSWER_UNPROVEN):
            take(*forged)


def test_a_node_cannot_continue_a_block_for_ever(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(verifying, "BLOCK_BYTES_MAX", 10_000)
    with refused(Code.ANSWER_UNPROVEN):
        verifying.Assembler(0).add([BlockPart(continued=True)] * 100)


@pytest.mark.parametrize(("epoch", "fork"), [(0, 10), (1, 40), (2, 70), (3, None)])
def test_the_lowest_fork_of_the_recoveries_that_a_mirror_has_missed_counts(
    monkeypatch: pytest.MonkeyPatch, epoch: int, fork: int | None
):
    proven: Any = SimpleNamespace(recovery=None)
    for number, height in enumerate((10, 40, 70), 1):
        at_fork = SimpleNamespace(height=height, proof=proven)
        proven = SimpleNamespace(recovery=SimpleNamespace(epoch=number, fork=at_fork))
    proven.chain_id = CHAIN
    proven.certificate = SimpleNamespace(checkpoint=SimpleNamespace(origin=origin_of(CHAIN, 3)))
    monkeypatch.setattr(verifying, "verify", lambda earlier, _chain_id: earlier)
    assert verifying.fork_since(epoch, proven) == fork
