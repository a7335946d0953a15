"""Busy witnesses sign in rounds, and at once when somebody waits."""

import asyncio
from collections.abc import Awaitable, Callable

from tests.support.walks.virtual_time import virtual_time
from tests.unit.server.certifying.heads_network import Network
from twinledger.core.consortium.heads.signing import MAX_BATCH
from twinledger.server.certifying.heads import PAUSE_S, Pauses
from twinledger.server.peers.coalescing import HURRY_S

ROUND = 4 * 3
"""The messages of one round among four witnesses."""


def run_story(story: Callable[[Network], Awaitable[None]]) -> None:
    async def run() -> None:
        network = Network(4)
        for node in network.nodes:
            node.pauses = Pauses()
        async with network.running():
            await asyncio.sleep(2 * PAUSE_S)
            network.sent.clear()
            await story(network)

    with virtual_time() as loop:
        loop.run_until_complete(run())


async def execute(network: Network, blocks: int) -> int:
    """Have blocks executed within a small part of a pause; return the size that they come to."""
    for _ in range(blocks):
        size = network.execute()
        await asyncio.sleep(PAUSE_S / 1000)
    return size


def certified(network: Network) -> int:
    return min(honest.certified_size for honest in network.honest)


def test_a_lone_block_is_certified_at_once_and_those_that_follow_it_share_a_round() -> None:
    async def story(network: Network) -> None:
        first = await execute(network, 1)
        last = await execute(network, 10)
        assert (certified(network), network.sent.total()) == (first, ROUND)
        await asyncio.sleep(PAUSE_S)
        assert (certified(network), network.sent.total()) == (last, 2 * ROUND)

    run_story(story)


def test_a_caller_who_waits_at_one_node_ends_the_pauses_of_all_for_a_while() -> None:
    async def story(network: Network) -> None:
        size = await execute(network, 2)
        async with asyncio.timeout(PAUSE_S / 2):
            await network.nodes[1].notifier.certified(size - 1)
        assert await execute(network, 2) == certified(network)
        await asyncio.sleep(2 * HURRY_S)
        assert await execute(network, 2) > certified(network)

    run_story(story)


def test_a_stream_of_certified_blocks_ends_no_pause() -> None:
    async def story(network: Network) -> None:
        size = await execute(network, 2)
        stream = asyncio.create_task(network.nodes[1].notifier.certified(size - 1, hurry=False))
        await asyncio.sleep(PAUSE_S / 2)
        assert not stream.done()
        await stream

    run_story(story)


def test_a_pause_ends_before_more_heads_wait_than_are_signed_at_once() -> None:
    async def story(network: Network) -> None:
        assert await execute(network, 2 * MAX_BATCH) - certified(network) < MAX_BATCH

    run_story(story)


def test_a_pause_that_is_ended_during_the_round_before_it_does_not_begin() -> None:
    async def story() -> None:
        pauses = Pauses()
        pauses.end()
        async with asyncio.timeout(PAUSE_S / 2):
            await pauses.pause()

    with virtual_time() as loop:
        loop.run_until_complete(story())
