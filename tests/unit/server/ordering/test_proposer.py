"""A new leader makes no block before it has executed its own no-op (docs/design/consensus.md)."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest

from tests.support.client.looped import looped, until
from tests.support.node_parts.led import BEFORE, Led
from tests.support.node_parts.ordering import Leader
from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.fair_queue import Account
from twinledger.v1.ledger_service_pb2 import Error
from twinledger.v1.peer_service_pb2 import ForwardRefusal


def run_story(story: Callable[[Led], None]) -> None:
    async def run() -> None:
        story(Led())

    asyncio.run(run())


def test_a_new_leader_proposes_nothing_before_it_has_executed_its_own_no_op():
    def story(node: Led) -> None:
        node.take_block(b"ordered already")
        ordered = node.add(b"ordered already")
        node.add(b"waits")
        node.lead()
        no_op = node.core.last_index
        node.execute(no_op - 1, ordered)
        assert node.core.last_index == no_op
        assert node.pool.waiting

    run_story(story)


def test_transactions_that_an_earlier_leader_ordered_are_not_proposed_again():
    def story(node: Led) -> None:
        node.take_block(b"ordered already")
        ordered = node.add(b"ordered already")
        node.add(b"waits")
        node.lead()
        no_op = node.core.last_index
        node.execute(1, ordered)
        node.execute(no_op)
        assert node.core.last_index == no_op + 1
        last = node.replica._persists[-1].entries[-1]
        assert BlockBody.decode(last.payload).transactions == (b"waits",)

    run_story(story)


def test_a_leader_whose_clock_is_wrong_leaves_nothing_in_its_log_that_others_withhold_for_long():
    def story(node: Led) -> None:
        node.take_block()
        node.lead()
        node.hear_time(-3_600_000_000)
        node.add(b"waits")
        node.execute(node.core.last_index)
        assert node.core.last_index == node.notifier.height
        node.hear_time()
        node.proposer.wake()
        assert node.core.last_index == node.notifier.height + 1

    run_story(story)


def test_nobody_waits_for_several_of_the_most_expensive_transactions():
    def story(node: Led) -> None:
        node.take_block(b"ordered already")
        node.lead()
        node.execute(node.core.last_index)
        dear = [node.add(b"dear %d" % number, work=500_000) for number in range(2)]
        for each in dear:
            node.proposer.wake()
            assert node.core.last_index == node.notifier.height + 1
            node.execute(node.core.last_index, each)

    run_story(story)


def leading(node: Led) -> list[float]:
    """Have a node lead with nothing in flight; returns its clock, for the test to set."""
    now_s = [1.0]
    node.pool.now_s = lambda: now_s[0]
    node.take_block()
    node.lead()
    node.execute(node.core.last_index)
    return now_s


def arrive(node: Led, *raws: bytes, work: int = 20) -> list[TransactionId]:
    ids = list[TransactionId]()
    for raw in raws:
        ids.append(node.add(raw, work=work))
        node.proposer.wake()
    return ids


def newest_block(node: Led) -> tuple[bytes, ...]:
    return BlockBody.decode(node.replica._persists[-1].entries[-1].payload).transactions


def test_transactions_that_arrive_while_a_block_is_in_flight_share_the_next():
    def story(node: Led) -> None:
        leading(node)
        first, *_ = arrive(node, b"first", b"second", b"third")
        assert newest_block(node) == (b"first",)
        node.execute(node.core.last_index, first)
        assert newest_block(node) == (b"second", b"third")

    run_story(story)


def test_transactions_that_are_worth_a_block_do_not_wait_for_the_one_in_flight():
    def story(node: Led) -> None:
        leading(node)
        arrive(node, b"first", b"second", b"third", b"fourth", work=10_000)
        assert newest_block(node) == (b"second", b"third")

    run_story(story)


@looped
async def test_transactions_do_not_wait_for_a_block_that_travels_far() -> None:
    node = Led()
    now_s = leading(node)
    arrive(node, b"first", b"second")
    assert newest_block(node) == (b"first",)
    now_s[0] += 1
    await until(lambda: newest_block(node) == (b"second",))


def test_a_transaction_whose_forward_timed_out_is_not_proposed_twice_by_the_next_leader():
    async def story() -> None:
        node = Led()
        node.take_block(b"ordered already")
        late = asyncio.Event()

        class Slow:
            def send(self, _: object) -> None: ...

            async def forward(self, _: object) -> list[object]:
                await late.wait()
                raise LedgerError(Code.CONNECTION_LOST)

        node.replica.transport.peers[BEFORE] = Slow()  # type: ignore[assignment]
        node.add(b"waits")
        forwarding = asyncio.create_task(node.proposer.run())
        node.proposer.wake()
        await asyncio.sleep(0)
        assert not node.pool.waiting
        node.lead()
        no_op = node.core.last_index
        node.execute(no_op)
        assert node.core.last_index == no_op + 1
        late.set()
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert not node.pool.waiting
        forwarding.cancel()

    asyncio.run(story())


async def forwarded(node: Led) -> None:
    """Have the node forward whatever it may now."""
    forwarding = asyncio.create_task(node.proposer.run())
    node.proposer.wake()
    for _ in range(200):
        await asyncio.sleep(0)
    assert not forwarding.done(), "it forwards no more"
    forwarding.cancel()


def refusal(position: int, code: str = Code.POOL_FULL, retry_after_us: int = 1) -> ForwardRefusal:
    return ForwardRefusal(position=position, error=Error(code=code, retry_after_us=retry_after_us))


@looped
async def test_an_identity_whose_room_is_full_at_the_leader_holds_up_nobody_else() -> None:
    node, room = Led(), [1]

    def refuse(raws: list[bytes]) -> list[ForwardRefusal]:
        crowd = [position for position, raw in enumerate(raws) if raw.isdigit()]
        taken, room[0] = room[0], max(0, room[0] - len(crowd))
        return [refusal(position) for position in crowd[taken:]]

    leader = Leader(node, refuse)
    crowd, others = [b"%d" % number for number in range(1_000)], [b"o%d" % n for n in range(900)]
    for raw in crowd:
        node.add(raw)
    await forwarded(node)
    assert leader.batches == [crowd]
    for raw in others:
        node.add(raw, "other")
    node.add(b"1000")
    await forwarded(node)
    assert leader.batches[1:] == [others]
    room[0], leader.now_s = 10_000, 2.0
    await forwarded(node)
    assert len(leader.batches[2]) < 100
    assert [raw for batch in leader.batches[2:] for raw in batch] == [*crowd[1:], b"1000"]


@looped
async def test_a_leader_without_room_is_offered_few_large_transactions_again() -> None:
    node = Led()
    leader = Leader(node, lambda raws: [refusal(position) for position in range(len(raws))])
    node.pool.max_bytes = 64 << 20
    for number in range(100):
        node.add(b"%d" % number + bytes(20 << 10))
    await forwarded(node)
    assert sum(map(len, leader.batches)) == 100
    for now_s in range(2, 5):
        leader.batches.clear()
        leader.now_s = now_s
        await forwarded(node)
        (batch,) = leader.batches
        assert sum(map(len, batch)) <= 256 << 10


@pytest.mark.parametrize(
    "answer",
    [
        [refusal(1_000_000)],
        [refusal(0), refusal(0)],
        [refusal(0, "NO_SUCH_CODE")],
        [refusal(0, "")],
        [refusal(0, Code.BAD_SIGNATURE)],
        [refusal(0, retry_after_us=30 * 365 * 86_400 * 1_000_000)],
        [ForwardRefusal()],
    ],
)
def test_whatever_the_leader_answers_a_transaction_is_soon_offered_again(
    answer: list[ForwardRefusal], monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("twinledger.server.ordering.forwarding._FAILURE_PAUSE_S", 0)

    async def story() -> None:
        node = Led()
        leader = Leader(node, lambda _: answer if len(leader.batches) == 1 else [])
        node.add(b"waits")
        await forwarded(node)
        leader.now_s += 1
        await forwarded(node)
        assert leader.batches == [[b"waits"]] * 2
        assert len(node.pool) == 1

    asyncio.run(story())


@looped
async def test_the_leader_is_given_less_after_it_did_not_answer_in_time() -> None:
    """It may take longer to check as much as one call holds, and would never come to its end."""
    node, batches = Led(), list[int]()
    node.pool.max_transactions = node.pool.max_bytes = 20_000
    node.take_block(b"one")

    class Leader:
        async def forward(self, raws: list[bytes]) -> list[ForwardRefusal]:
            batches.append(len(raws))
            if len(raws) == 1_000:
                raise LedgerError(Code.CONNECTION_LOST)
            return []

    node.replica.transport.peers[BEFORE] = Leader()  # type: ignore[assignment]
    for number in range(1_000):
        node.add(b"%d" % number)
    forwarding = asyncio.create_task(node.proposer.run())
    node.proposer.wake()
    await until(lambda: len(batches) > 1)
    assert batches[1] < 100
    forwarding.cancel()


class Far:
    """A leader that answers when the test says so."""

    def __init__(self, node: Led) -> None:
        self.batches: list[list[bytes]] = []
        self.answers: list[asyncio.Future[list[ForwardRefusal]]] = []
        self.now_s = 1.0
        node.pool.max_transactions = node.pool.max_bytes = 1 << 30
        node.pool.now_s = lambda: self.now_s
        node.take_block(b"one")
        node.replica.transport.peers[BEFORE] = self  # type: ignore[assignment]

    def send(self, _: object) -> None: ...

    async def forward(self, raws: list[bytes]) -> list[ForwardRefusal]:
        self.batches.append(raws)
        self.answers.append(asyncio.get_running_loop().create_future())
        return await self.answers[-1]


@asynccontextmanager
async def forwarding(node: Led) -> AsyncIterator[Callable[[], Awaitable[None]]]:
    """Have a node forward; yields what lets it do all that it may do now."""

    async def go_on() -> None:
        node.proposer.wake()
        for _ in range(100):
            await asyncio.sleep(0)

    running = asyncio.create_task(node.proposer.run())
    try:
        yield go_on
        assert not running.done(), "it forwards no more"
    finally:
        running.cancel()


@looped
async def test_new_transactions_do_not_wait_for_the_answer_of_a_distant_leader() -> None:
    node = Led()
    leader = Far(node)
    async with forwarding(node) as go_on:
        for raw in (b"first", b"second", b"third"):
            node.add(raw)
            await go_on()
            leader.now_s += 1
        assert leader.batches == [[b"first"], [b"second"], [b"third"]]


@looped
async def test_transactions_that_arrive_while_a_near_leader_answers_share_a_call() -> None:
    node = Led()
    leader = Far(node)
    async with forwarding(node) as go_on:
        for raw in (b"first", b"second", b"third"):
            node.add(raw)
            await go_on()
        assert leader.batches == [[b"first"]]
        leader.answers[0].set_result([])
        await go_on()
        assert leader.batches == [[b"first"], [b"second", b"third"]]


@pytest.mark.parametrize(("size", "most"), [(10, 16), (2 << 20, 2)])
@looped
async def test_calls_that_a_leader_has_not_answered_are_bounded(size: int, most: int) -> None:
    node = Led()
    leader = Far(node)
    async with forwarding(node) as go_on:
        for number in range(20):
            node.add(b"%d" % number + bytes(size))
            await go_on()
            leader.now_s += 1
        assert len(leader.batches) == most


@looped
async def test_nobody_waits_for_the_answers_of_the_previous_leader() -> None:
    node = Led()
    leader = Far(node)
    async with forwarding(node) as go_on:
        for number in range(20):
            node.add(b"%d" % number)
            await go_on()
            leader.now_s += 1
        node.follow(2)
        await go_on()
        assert all(answer.cancelled() for answer in leader.answers[:-1])
        assert sorted(leader.batches[-1]) == sorted(b"%d" % number for number in range(20))


@looped
async def test_refused_transactions_of_several_calls_keep_their_order() -> None:
    node = Led()
    leader = Far(node)
    async with forwarding(node) as go_on:
        for number in range(4):
            node.add(b"%d" % number)
            await go_on()
            leader.now_s += 1
        for answer in leader.answers:
            answer.set_result([refusal(0)])
        await go_on()
        leader.now_s += 1
        await go_on()
        assert leader.batches[4:] == [[b"0", b"1", b"2", b"3"]]


def test_nobody_waits_for_several_small_transactions_with_the_most_expensive_rules():
    def story(node: Led) -> None:
        now_s = leading(node)
        node.pool.executed([(Account("maker", "device"), 20, 200_000)])
        for each in [node.add(b"dear %d" % number) for number in range(3)]:
            node.proposer.wake()
            now_s[0] += 1
            node.proposer.wake()
            assert node.core.last_index == node.notifier.height + 1
            last = node.replica._persists[-1].entries[-1]
            assert len(BlockBody.decode(last.payload).transactions) == 1
            node.execute(node.core.last_index, each)

    run_story(story)
