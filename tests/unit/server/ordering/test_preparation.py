"""Each transaction is prepared once, kept within a bound, and again when it was dropped."""

import asyncio
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from typing import Any, cast

import pytest

from tests.support.execution.chain import Chain
from tests.support.ledger.wire import set_, update
from tests.support.node_parts.ordering import Waiting
from twinledger.core.execution.prepare import Prepared, prepare, prepare_all
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import Limits
from twinledger.server.ordering import preparation
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.preparation import (
    CHUNK,
    MAX_INLINE,
    MAX_INLINE_BYTES,
    READ_FACTOR,
    Preparation,
)
from twinledger.server.ordering.submission import Submission
from twinledger.server.services.outcomes import Outcomes

CALLER = Account("a", "a/device")


@pytest.fixture
def prepared_now(monkeypatch):
    """Counts what is really prepared."""
    seen = list[bytes]()

    def counting(raws, limits, chain_id):
        seen.extend(raws)
        return prepare_all(raws, limits, chain_id)

    monkeypatch.setattr(preparation, "prepare_all", counting)
    return seen


@pytest.fixture
def preparing():
    with ThreadPoolExecutor(2) as threads:
        yield Preparation(threads, Limits, bytes(32))


def raws(count: int, size: int = 20) -> list[bytes]:
    return [number.to_bytes(size, "big") for number in range(count)]


@pytest.mark.parametrize("count", [1, MAX_INLINE, MAX_INLINE + 1, 3 * CHUNK + 1])
def test_each_transaction_is_prepared_once_and_returned_at_its_position(
    preparing, prepared_now, count
):
    wanted = raws(count)
    preparing.start(wanted)
    for _ in range(2):
        assert [item.raw for item in preparing.collect(wanted)] == wanted
    assert sorted(prepared_now) == wanted


@pytest.mark.parametrize("count", [1, MAX_INLINE])
def test_a_transaction_that_is_slow_to_parse_is_parsed_in_a_thread(prepared_now, count):
    threads = Waiting()
    large = raws(count, size=MAX_INLINE_BYTES // count + 1)
    Preparation(threads, Limits, bytes(32)).start(large)
    assert not prepared_now
    threads.work()
    assert prepared_now == large


def test_a_heavy_submitter_delays_neither_other_callers_nor_blocks(prepared_now):
    """A device that sent batches with wrong signatures had others wait for six seconds."""
    threads = Waiting()
    preparing = Preparation(threads, Limits, bytes(32))
    much, little, ordered = raws(50 * CHUNK, size=2000), raws(3, size=30), raws(3, size=40)
    preparing.start(much, Account("a", "a/device"))
    preparing.start(little, Account("b", "b/device"))
    preparing.start([*ordered, much[-1]])
    threads.work()
    before = {raw: number for number, raw in enumerate(prepared_now)}
    turns = 2 * CHUNK + len(little) + len(ordered)
    assert max(before[raw] for raw in (*little, *ordered, much[-1])) < turns + CHUNK
    assert len(before) == len(prepared_now) == len({*much, *little, *ordered})


def test_a_block_waits_for_one_large_transaction_of_others_and_not_for_many(prepared_now):
    """One device's batches of 1 MB held up each block for a second."""
    threads = Waiting()
    preparing = Preparation(threads, Limits, bytes(32))
    large, ordered = raws(5, size=200_000), raws(MAX_INLINE + 1)
    preparing.start(large, CALLER)
    preparing.start(ordered)
    threads.work()
    assert prepared_now == [large[0], *ordered, *large[1:]]


def test_a_caller_that_leaves_does_not_cancel_work_that_a_block_needs():
    """Else the execution of the block raised, and the node stopped."""
    many = raws(MAX_INLINE + 1)

    async def leave(preparing: Preparation) -> None:
        waiting = asyncio.create_task(preparing.prepared(many, CALLER))
        await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])

    with ThreadPoolExecutor(1) as threads:
        busy = threading.Event()
        threads.submit(busy.wait)
        preparing = Preparation(threads, Limits, bytes(32))
        try:
            asyncio.run(leave(preparing))
        finally:
            busy.set()
        assert [item.raw for item in preparing.collect(many)] == many


def test_abandoned_work_is_cancelled_when_nobody_else_waits_for_it(prepared_now):
    """One device that sent batches and left had a node keep them all, and check them all."""
    left, shared, ordered = raws(5 * CHUNK), raws(CHUNK, size=30), raws(CHUNK, size=40)
    threads = Waiting()
    preparing = Preparation(threads, Limits, bytes(32))
    unused: dict[str, Any] = dict.fromkeys(("chain", "notifier", "proposer", "current_refusal"))
    unused["screening"] = unused["allowance"] = None
    unused["pool"] = pool = Pool(20_000, 64 << 20)
    submission = Submission(preparation=preparing, limits=Limits, block_time_us=0, **unused)

    async def submit(wanted: list[bytes]) -> None:
        async with Outcomes(submission, cast("Any", None), CALLER) as outcomes:
            outcomes.offer(wanted, 0, 0)
            await outcomes.admit()

    async def leave() -> None:
        leaving = asyncio.create_task(submit([*shared, *left, *ordered]))
        staying = asyncio.create_task(preparing.prepared(shared, CALLER))
        await asyncio.sleep(0)
        preparing.start(ordered)
        for _ in range(2):
            leaving.cancel()
            await asyncio.wait([leaving])
            leaving = asyncio.create_task(submit(left))
            await asyncio.sleep(0)
        leaving.cancel()
        await asyncio.wait([leaving])
        assert len(threads.given) <= 7, "no calls are left behind either"
        threads.work()
        assert [item.raw for item in await staying] == shared

    asyncio.run(leave())
    assert sorted(prepared_now) == sorted([*shared, *ordered])
    assert set(preparing._kept) == {*shared, *ordered}
    assert not pool._use.shares(), "nor is any room left reserved"


def test_the_event_loop_waits_for_no_thread_when_others_evict_the_entries_it_needs(
    monkeypatch, prepared_now
):
    """Twelve batches of 1 MB at once held it for two seconds, and an election begins after 0.3."""
    many, others = raws(MAX_INLINE + 1), raws(MAX_INLINE + 1, size=21)
    monkeypatch.setattr(preparation, "MAX_KEPT_BYTES", READ_FACTOR * sum(map(len, others)))

    async def submit(preparing: Preparation, threads: Waiting) -> list[Prepared]:
        waiting = asyncio.create_task(preparing.prepared(many, CALLER))
        await asyncio.sleep(0)
        preparing.start(others)
        threads.work()
        return await waiting

    threads = Waiting()
    prepared = asyncio.run(submit(Preparation(threads, Limits, bytes(32)), threads))
    assert [item.raw for item in prepared] == many
    assert prepared_now == [*many, *others], "each is prepared once"


def test_a_queued_transaction_is_not_evicted_and_prepared_twice(monkeypatch, prepared_now):
    """One device with 7 MB of transactions had those of all others checked twice."""
    many, others = raws(3 * CHUNK), raws(3 * CHUNK, size=21)
    monkeypatch.setattr(preparation, "MAX_KEPT_BYTES", READ_FACTOR * sum(map(len, others)))
    threads = Waiting()
    preparing = Preparation(threads, Limits, bytes(32))
    for wanted in (many, others, many):
        preparing.start(wanted, CALLER)
    threads.work()
    assert prepared_now == [*many, *others]
    assert list(preparing._kept) == others


def test_an_evicted_transaction_is_prepared_again(preparing, prepared_now):
    wanted = raws(1)
    preparing.collect(wanted)
    preparing.forget(wanted)
    preparing.collect(wanted)
    assert len(prepared_now) == 2


def test_the_cache_is_bounded_in_bytes(preparing, monkeypatch):
    monkeypatch.setattr(preparation, "MAX_KEPT_BYTES", 1000 * READ_FACTOR)
    for raw in raws(50, size=100):
        preparing.start([raw])
    assert len(preparing._kept) == 10
    assert [item.raw for item in preparing.collect(raws(50, size=100))] == raws(50, size=100)


def test_a_chunk_gets_the_verdicts_that_its_transactions_get_alone():
    chain = Chain()
    good, limits = chain.sign(update("pump", set_("x", 1))), chain.genesis.limits
    chunk = [good[:-1] + bytes([good[-1] ^ 1]), b"no transaction", good]
    for chain_id, codes in (
        (chain.genesis.chain_id, [Code.BAD_SIGNATURE, Code.MALFORMED, None]),
        (bytes(32), [Code.WRONG_CHAIN, Code.MALFORMED, Code.WRONG_CHAIN]),
    ):
        together = prepare_all(chunk, limits, chain_id)
        assert [each.error and each.error.code for each in together] == codes
        for each, alone in zip(
            together, (prepare(r, limits, chain_id) for r in chunk), strict=True
        ):
            assert (each.raw, each.transaction) == (alone.raw, alone.transaction)
            assert str(each.error) == str(alone.error)


def test_a_signature_error_keeps_no_context_and_no_traceback():
    """The garbage collector held the event loop for half a second to look at thousands of those."""
    chain = Chain()
    raw = chain.sign(update("pump", set_("x", 1)))
    read = prepare(raw[:-1] + bytes([raw[-1] ^ 1]), chain.genesis.limits, chain.genesis.chain_id)
    assert read.error is not None
    assert read.error.code == Code.BAD_SIGNATURE
    assert (read.error.__context__, read.error.__traceback__) == (None, None)


@pytest.mark.slow
@pytest.mark.parametrize(("lists", "changes"), [(50_000, 1), (0, 2_000)])
def test_a_transaction_takes_no_more_memory_than_is_counted(lists: int, changes: int):
    chain = Chain()
    raw = chain.sign(update("pump", *[set_("ab", [[] for _ in range(lists)])] * changes))
    tracemalloc.start()
    try:
        read = prepare(raw, chain.genesis.limits, chain.genesis.chain_id)
        assert read.error is None
        assert tracemalloc.get_traced_memory()[0] <= READ_FACTOR * len(raw)
    finally:
        tracemalloc.stop()
