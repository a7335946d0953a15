"""The outcomes of a call's transactions are read once for each block, and returned in pieces."""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Any, cast

import pytest

from scripts.benchmark.chain import TIME_US, Chain
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import Refusal
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.proofs.building.sources import Location
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.statuses import settled
from twinledger.server.ordering.submission import Submission
from twinledger.server.services.outcomes import MESSAGE_PARTS, Outcomes
from twinledger.server.storage.chain.reader import ChainReader


class InBlocks:
    """Knows that everything stands in a block."""

    def __init__(self) -> None:
        self.notifier, self.pool = CommitNotifier[Any](0), Pool(100, 1 << 20)

    async def submit(self, raws: Sequence[bytes], *_: object) -> Any:
        return [(TransactionId(raw), Location(1, 0)) for raw in raws]


async def nothing(_: Sequence[Location]) -> Sequence[Any]:
    return []


@looped
async def test_thousands_of_outcomes_leave_in_many_messages() -> None:
    async with Outcomes(
        cast("Submission", InBlocks()), nothing, Account("a", "a/device")
    ) as outcomes:
        outcomes.refuse(0, 2 * MESSAGE_PARTS + 1, LedgerError(Code.RATE_LIMITED))
        reader = asyncio.create_task(asyncio.sleep(0))
        reader.add_done_callback(outcomes.wake)
        admitter = asyncio.create_task(outcomes.admit_always())
        sizes, got = list[int](), list[int]()
        while (batch := await outcomes.batch(reader, admitter)) is not None:
            sizes.append(len(batch))
            got += [sequence for sequence, _, _ in batch]
        admitter.cancel()
    assert sizes == [MESSAGE_PARTS, MESSAGE_PARTS, 1]
    assert got == list(range(2 * MESSAGE_PARTS + 1))


@looped
async def test_a_block_that_cannot_be_read_now_does_not_refuse_what_it_holds() -> None:
    async def busy(_: Sequence[Location]) -> Sequence[Any]:
        raise LedgerError(Code.OVERLOADED)

    async with Outcomes(cast("Submission", InBlocks()), busy, Account("a", "a/device")) as outcomes:
        outcomes.offer([b"a"], 0, 0)
        with refused(Code.OUTCOME_UNKNOWN, "OVERLOADED"):
            await outcomes.admit()


def test_the_receipts_of_a_block_are_read_once_for_all_its_transactions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    chain, read = Chain.create(tmp_path / "data"), list[int]()
    raws = [chain.sign(1, op.create_twin(f"t{number}"), salt=number) for number in range(20)]
    chain.extend([(EntryKind.BLOCK, encode_body(TIME_US, raws))])
    block_outcomes = ChainReader.outcomes

    def counted(reader: ChainReader, height: int) -> tuple[tuple[bytes, ...], tuple[Refusal, ...]]:
        read.append(height)
        return block_outcomes(reader, height)

    monkeypatch.setattr(ChainReader, "outcomes", counted)
    locations = [Location(1, number) for number in (*range(19, -1, -1), 3)]
    outcomes = settled(chain.stores.chain, locations)
    chain.close()
    assert read == [1]
    assert [outcome.index for outcome in outcomes] == [
        location.transaction_index for location in locations
    ]
    assert [outcome.receipt.events[0].subject for outcome in outcomes[:2]] == ["t19", "t18"]
