"""A node that is offered more than it can take refuses the rest unparsed, and stays fair."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, aclosing
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from scripts.benchmark.chain import ADMIN
from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from tests.support.node_parts.ordering import Waiting, World, world
from twinledger.consensus import EntryKind
from twinledger.core.execution.prepare import prepare_all
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.errors import Code
from twinledger.server.calls.admission_control import CallSender
from twinledger.server.ordering import preparation
from twinledger.server.services.ledger_service import MAX_BATCH, LedgerService
from twinledger.v1 import ledger_service_pb2 as pb

SHARE = 25
"""The share of one identity in the pool of 100 transactions."""


def caller(identity: str = ADMIN.identity, party: object = ("utility", True)) -> Any:
    sender = CallSender(identity, party, lambda: None)
    return SimpleNamespace(sender=sender, record=None, take=lambda count: count)


class Node:
    """The ledger service of a node that executes nothing, and what it has parsed."""

    def __init__(self, here: World, monkeypatch: pytest.MonkeyPatch) -> None:
        self.here, self.pool, self.parsed = here, here.node.pool, list[bytes]()
        self.pool.max_bytes = 1 << 20
        unused: dict[str, Any] = dict.fromkeys(("chain", "chain_id", "reads", "heads", "proving"))
        readers = cast("Any", SimpleNamespace(run=None))
        self.service = LedgerService(
            submission=here.submission, notifier=here.node.notifier, readers=readers, **unused
        )

        def counting(raws: list[bytes], *rest: Any) -> Any:
            self.parsed += raws
            return prepare_all(raws, *rest)

        monkeypatch.setattr(preparation, "prepare_all", counting)
        self._made = 0

    def transactions(self, count: int) -> list[bytes]:
        self._made += count
        return [self.here.transaction(f"t{self._made - n}") for n in range(count)]

    async def batch(self, count: int) -> Counter[str]:
        """Returns the error codes of a batch; an empty one for each accepted transaction."""
        results = await self.results(self.transactions(count), caller())
        return Counter(result.error.code for result in results)

    async def results(
        self, raws: list[bytes], by: Any, wait_for: Any = pb.WAIT_FOR_NONE
    ) -> list[pb.SubmitResult]:
        """Returns the results of a stream of one message, in the order of its transactions."""
        async with self.stream([raws], by, wait_for) as responses:
            results = [result async for response in responses for result in response.results]
        return sorted(results, key=lambda result: result.sequence)

    def stream(self, messages: list[list[bytes]], by: Any, wait_for: Any = pb.WAIT_FOR_NONE) -> Any:
        async def requests() -> AsyncIterator[pb.SubmitStreamRequest]:
            for raws in messages:
                yield pb.SubmitStreamRequest(transactions=raws, wait_for=wait_for)
                await asyncio.sleep(0)

        return aclosing(cast("Any", self.service.submit_stream(requests(), by)))

    def execute(self, count: int) -> None:
        for pending in self.pool.take(count, 1 << 20, 1 << 20):
            self.pool.remove(pending.id)


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[], Node]]:
    """Returns a function that makes the node, which needs a running loop."""
    with ExitStack() as stack:
        yield lambda: Node(stack.enter_context(world(tmp_path)), monkeypatch)


@looped
async def test_at_three_times_the_capacity_only_what_is_accepted_is_parsed(
    start: Callable[[], Node],
) -> None:
    node = start()
    assert await node.batch(2 * SHARE) == {"": SHARE, Code.POOL_FULL: SHARE}
    for _ in range(3):
        node.execute(9)
        at_once = await asyncio.gather(*(node.batch(9) for _ in range(3)))
        assert sum(at_once, Counter[str]()) == {"": 9, Code.POOL_FULL: 18}
    assert len(node.parsed) == SHARE + 3 * 9
    node.execute(SHARE)
    assert not node.pool._use.shares()
    assert await node.batch(SHARE) == {"": SHARE}, "it recovers at once"


@looped
async def test_a_single_call_is_refused_unparsed_with_resource_exhausted(
    start: Callable[[], Node],
) -> None:
    node = start()
    await node.batch(SHARE)
    with refused(Code.POOL_FULL):
        await node.service.submit(pb.SubmitRequest(transaction=b"never parsed"), caller())
    assert len(node.parsed) == SHARE
    assert CATALOGUE[Code.POOL_FULL].status == "RESOURCE_EXHAUSTED"


@looped
async def test_a_stream_is_answered_while_its_signatures_wait_for_a_thread(
    start: Callable[[], Node],
) -> None:
    """Else the overload piles up in the connection, where nobody can refuse it."""
    node = start()
    node.here.submission.preparation.executor = Waiting()
    async with node.stream([node.transactions(SHARE) for _ in range(3)], caller()) as responses:
        results = list[pb.SubmitResult]()
        while len(results) < 2 * SHARE:
            results += (await anext(responses)).results
    assert [each.sequence for each in results] == list(range(SHARE, 3 * SHARE))
    assert all(each.error.code == Code.POOL_FULL and each.error.retry_after_us for each in results)
    await asyncio.sleep(0)
    assert (node.parsed, node.pool._use.shares()) == ([], {}), "the caller has left"


@looped
async def test_one_turn_of_the_loop_admits_one_batch_however_many_wait(
    start: Callable[[], Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Four streams made turns of 0.3 s, and the overloaded leader was replaced."""
    node = start()
    threads = node.here.submission.preparation.executor = Waiting()
    batches = asyncio.gather(*(node.batch(5) for _ in range(4)))
    await until(lambda: len(threads.given) == 4)
    threads.work()
    pending = set[int]()
    while not batches.done():
        pending.add(len(node.pool))
        await asyncio.sleep(0)
    assert pending == {0, 5, 10, 15, 20}


@looped
async def test_junk_that_waits_for_its_check_leaves_room_for_other_callers(
    start: Callable[[], Node],
) -> None:
    node = start()
    threads = node.here.submission.preparation.executor = Waiting()
    junk = [b"%d" % number for number in range(100)]
    async with node.stream([junk], caller("utility/other")) as responses:
        await anext(responses)
        assert await node.batch(2) == {"": 2}
        threads.work()


@pytest.mark.parametrize("count", [0, MAX_BATCH + 1])
@looped
async def test_messages_before_a_bad_one_are_answered_before_the_stream_fails(
    start: Callable[[], Node], count: int
) -> None:
    node = start()
    answered = list[int]()
    async with node.stream([node.transactions(5), [b""] * count], caller()) as responses:
        with refused(Code.BAD_REQUEST):
            async for response in responses:
                answered += [each.sequence for each in response.results]
    assert answered == list(range(5))


@looped
async def test_a_stream_holds_no_room_while_it_waits_for_its_turn_to_read(
    start: Callable[[], Node],
) -> None:
    """Its caller decides how long that takes. Room that is never freed gets the leader blamed."""
    node, reads = start(), list[object]()
    stored = node.transactions(1)
    node.here.chain.extend([(EntryKind.BLOCK, encode_body(time.time_ns() // 1000, stored))])

    async def behind_other_reads(*arguments: object) -> None:
        reads.append(arguments)
        await asyncio.Event().wait()

    node.service.readers = cast("Any", SimpleNamespace(run=behind_other_reads))
    async with node.stream([stored, [b"junk"] * SHARE], caller()) as responses:
        answering = asyncio.ensure_future(anext(responses))
        await until(lambda: bool(reads))
        for _ in range(10):
            await asyncio.sleep(0)
        used = dict(node.pool._use.shares())
        answering.cancel()
        await asyncio.wait([answering])
    assert not used


@looped
async def test_pending_transactions_that_get_no_room_wait_for_no_admission(
    start: Callable[[], Node],
) -> None:
    """Nothing would bound them, and they would keep those that do hold room from freeing it."""
    node = start()
    raws = node.transactions(SHARE)
    first = await node.results(raws, caller())
    node.service.submission = cast(
        "Any", SimpleNamespace(pool=node.pool, notifier=node.here.node.notifier)
    )
    assert await node.results(raws, caller()) == first
    waiting = asyncio.create_task(node.results(raws, caller(), pb.WAIT_FOR_COMMITTED))
    await until(lambda: node.here.node.notifier.awaited == SHARE)
    waiting.cancel()


@looped
async def test_the_many_batches_of_one_party_do_not_stand_before_that_of_another(
    start: Callable[[], Node],
) -> None:
    node, done = start(), list[str]()
    threads = node.here.submission.preparation.executor = Waiting()

    async def junk(party: str, number: int) -> None:
        raws = [f"{party} {number} {each}".encode() for each in range(3)]
        await node.results(raws, caller(party, party))
        done.append(party)

    batches = asyncio.gather(*(junk("greedy", number) for number in range(8)), junk("other", 0))
    await until(lambda: len(threads.given) == 9)
    threads.work()
    await batches
    assert done.index("other") <= 2
