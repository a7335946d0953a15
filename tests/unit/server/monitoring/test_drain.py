"""A node is taken out of service: it hands over leadership, drains, and reports what is pending."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any
from unittest.mock import Mock

import pytest

from tests.support.ledger.refusals import refused
from tests.support.node_parts.led import BEFORE, ME, TICKS, Led
from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.monitoring.drain import Drain

WAITING = TransactionId(b"waits".ljust(32, b"\0"))

Story = Callable[[Led, Drain], Coroutine[Any, Any, None]]


def run_story(story: Story) -> None:
    async def run() -> None:
        node = Led()
        await story(node, Drain(ME, node.replica, node.pool, node.notifier))

    asyncio.run(run())


def leading(node: Led) -> None:
    node.connect()
    node.take_block(b"one")
    node.lead()


def test_a_non_leader_hands_nothing_over_and_names_the_leader() -> None:
    async def story(node: Led, drain: Drain) -> None:
        node.take_block(b"one")
        with pytest.raises(LedgerError) as refused:
            await drain.transfer(None)
        assert (refused.value.code, refused.value.detail) == (Code.NOT_LEADING, "before leads")

    run_story(story)


def test_leadership_goes_to_the_named_node_and_the_answer_names_the_leader() -> None:
    async def story(node: Led, drain: Drain) -> None:
        leading(node)
        handing = asyncio.create_task(drain.transfer(BEFORE))
        await asyncio.sleep(0)
        assert node.core.transferee == BEFORE
        node.follow(term=3)
        assert await handing == (BEFORE, 3)

    run_story(story)


@pytest.mark.parametrize("to", [NodeId("stranger"), ME])
def test_leadership_goes_only_to_another_voter(to: NodeId) -> None:
    async def story(node: Led, drain: Drain) -> None:
        leading(node)
        with refused(Code.TRANSFER_FAILED):
            await drain.transfer(to)
        assert node.replica.leads

    run_story(story)


def test_a_transfer_that_nobody_takes_up_is_reported_as_failed() -> None:
    async def story(node: Led, drain: Drain) -> None:
        leading(node)
        with refused(Code.TRANSFER_FAILED, BEFORE):
            await drain.transfer(None)

    run_story(story)


def test_a_leader_that_drains_takes_no_writes_and_hands_over_whenever_it_leads() -> None:
    async def story(node: Led, drain: Drain) -> None:
        assert drain.refusal() is None
        leading(node)
        drain.begin()
        assert node.core.transferee == BEFORE
        refusal = drain.refusal()
        assert refusal is not None
        assert (refusal.code, refusal.retry_after_us > 0) == (Code.DRAINING, True)
        assert drain.waits_for()[0] == "It still leads: no other voter has taken over."
        drain.undo()
        assert drain.refusal() is None

    run_story(story)


@pytest.mark.parametrize("behind_s", [60, 3_600])
def test_of_two_whose_clocks_are_far_apart_the_one_that_is_behind_leads(behind_s: int) -> None:
    async def story(node: Led, drain: Drain) -> None:
        leading(node)
        drain.look()
        node.hear_time(-behind_s * 1_000_000)
        drain.look()
        assert node.core.transferee == (BEFORE if behind_s > 600 else None)

    run_story(story)


def test_a_leader_that_loses_its_quorum_just_as_it_hands_over_goes_on_running() -> None:
    async def story() -> None:
        node, loop = Led(heartbeat_ticks=4, tick_s=1.0), Mock(time=lambda: 0.0)
        leading(node)
        node.hear_time(-3_600_000_000)
        for _ in range(TICKS - 2):
            node.core.tick()
        with node.replica._ticker.running(loop):
            node.replica.advance()
            loop.time = lambda: 3.0  # the hand-over makes up for these ticks first
            assert node.replica.successor_in_time() == BEFORE
            Drain(ME, node.replica, node.pool, node.notifier).look()
        assert not node.replica.leads

    asyncio.run(story())


def test_draining_waits_for_work_in_progress() -> None:
    async def story(node: Led, drain: Drain) -> None:
        node.connect()
        node.take_block(b"one")
        assert node.add(b"waits") == WAITING
        outcomes: list[Any] = []
        node.notifier.subscribe(WAITING, outcomes.append)
        drain.begin()
        first, second = drain.waits_for()[:2]
        assert first == "Transactions that wait here to be ordered: 1."
        assert second == "Answers that are awaited here: 1."

    run_story(story)


def test_a_node_that_the_quorum_depends_on_is_not_safe_to_stop() -> None:
    async def story(node: Led, drain: Drain) -> None:
        node.connect()
        node.take_block(b"one")
        drain.begin()
        (reason,) = drain.waits_for()
        assert reason.startswith("Without it 1 of 2 voters answer, and a majority is 2")

    run_story(story)
