"""A busy leader's commit index rides on its next Append, and is never held for long."""

import asyncio
from collections.abc import Awaitable, Callable

from tests.support.walks.virtual_time import virtual_time
from twinledger.consensus import (
    Append,
    AppendAccepted,
    EntryKind,
    HeartbeatResponse,
    Index,
    Message,
    NodeId,
    ReadResponse,
    Term,
    make_entry,
)
from twinledger.server.peers.coalescing import HOLD_S, HURRY_S, Coalescer

PAIR = (NodeId("leader"), NodeId("follower"), Term(1))


def commit(index: int) -> Append:
    return Append(*PAIR, Index(index), Term(1), bytes(32), (), Index(index))


def block(index: int) -> Append:
    entry = make_entry(bytes(32), Index(index), Term(1), EntryKind.BLOCK, b"")
    return Append(*PAIR, Index(index - 1), Term(1), bytes(32), (entry,), Index(index - 1))


def run_story(story: Callable[[Coalescer, list[Message]], Awaitable[None]]) -> None:
    """Run a story just after the first commit was announced."""

    async def run() -> None:
        sent = list[Message]()
        coalescer = Coalescer(sent.append)
        coalescer.send(commit(1))
        assert sent.pop() == commit(1)
        await story(coalescer, sent)

    with virtual_time() as loop:
        loop.run_until_complete(run())


def test_of_blocks_in_quick_succession_only_the_last_commit_needs_a_message() -> None:
    async def story(coalescer: Coalescer, sent: list[Message]) -> None:
        for index in (2, 3, 4):
            coalescer.send(block(index))
            coalescer.send(commit(index))
            await asyncio.sleep(HOLD_S / 2)
        await asyncio.sleep(HOLD_S)
        assert sent == [block(2), block(3), block(4), commit(4)]

    run_story(story)


def test_a_commit_after_a_quiet_time_is_announced_at_once() -> None:
    async def story(coalescer: Coalescer, sent: list[Message]) -> None:
        await asyncio.sleep(10 * HOLD_S)
        coalescer.send(commit(2))
        assert sent == [commit(2)]

    run_story(story)


def test_a_follower_that_reads_learns_the_commit_that_its_read_needs() -> None:
    async def story(coalescer: Coalescer, sent: list[Message]) -> None:
        answer = ReadResponse(*PAIR, bytes(16), Index(2))
        coalescer.send(commit(2))
        coalescer.send(answer)
        assert sent == [commit(2), answer]

    run_story(story)


def test_nothing_is_held_while_the_followers_clients_wait() -> None:
    async def story(coalescer: Coalescer, sent: list[Message]) -> None:
        coalescer.send(commit(2))
        coalescer.hurry()
        coalescer.send(commit(3))
        await asyncio.sleep(2 * HURRY_S)
        coalescer.send(commit(4))
        coalescer.send(commit(5))
        assert sent == [commit(2), commit(3), commit(4)]

    run_story(story)


def test_a_repeated_acknowledgement_is_replaced_by_the_next_or_leaves_with_a_heartbeat() -> None:
    sent = list[Message]()
    coalescer, beat = Coalescer(sent.append), HeartbeatResponse(*PAIR, 1)
    first, second = (AppendAccepted(*PAIR, Index(index)) for index in (1, 2))
    for message in (first, first, second, second):
        coalescer.send(message)
    assert sent == [first, second]
    coalescer.send(beat)
    assert sent == [first, second, second, beat]


def test_an_acknowledgement_is_repeated_at_once_on_a_new_stream() -> None:
    sent = list[Message]()
    coalescer, accepted = Coalescer(sent.append), AppendAccepted(*PAIR, Index(1))
    coalescer.send(accepted)
    coalescer.reset()
    coalescer.send(accepted)
    assert sent == [accepted, accepted]
