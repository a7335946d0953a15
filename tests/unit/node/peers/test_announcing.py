"""A busy leader's commit index rides on its next Append, and is never held for long."""

import asyncio
from collections.abc import Awaitable, Callable

from tests.walks.virtual_time import virtual_time
from twinledger.consensus import (
    Append,
    EntryKind,
    Index,
    Message,
    NodeId,
    ReadResponse,
    Term,
    make_entry,
)
from twinledger.node.peers.announcing import HOLD_S, HURRY_S, Announcer

PAIR = (NodeId("leader"), NodeId("follower"), Term(1))


def commit(index: int) -> Append:
    return Append(*PAIR, Index(index), Term(1), bytes(32), (), Index(index))


def block(index: int) -> Append:
    entry = make_entry(bytes(32), Index(index), Term(1), EntryKind.BLOCK, b"")
    return Append(*PAIR, Index(index - 1), Term(1), bytes(32), (entry,), Index(index - 1))


def run_story(story: Callable[[Announcer, list[Message]], Awaitable[None]]) -> None:
    """Run a story just after the first commit was announced."""

    async def run() -> None:
        sent = list[Message]()
        announcer = Announcer(sent.append)
        announcer.send(commit(1))
        assert sent.pop() == commit(1)
        await story(announcer, sent)

    with virtual_time() as loop:
        loop.run_until_complete(run())


def test_of_blocks_in_quick_succession_only_the_last_commit_needs_a_message() -> None:
    async def story(announcer: Announcer, sent: list[Message]) -> None:
        for index in (2, 3, 4):
            announcer.send(block(index))
            announcer.send(commit(index))
            await asyncio.sleep(HOLD_S / 2)
        await asyncio.sleep(HOLD_S)
        assert sent == [block(2), block(3), block(4), commit(4)]

    run_story(story)


def test_a_commit_after_a_quiet_time_is_announced_at_once() -> None:
    async def story(announcer: Announcer, sent: list[Message]) -> None:
        await asyncio.sleep(10 * HOLD_S)
        announcer.send(commit(2))
        assert sent == [commit(2)]

    run_story(story)


def test_a_follower_that_reads_learns_the_commit_that_its_read_needs() -> None:
    async def story(announcer: Announcer, sent: list[Message]) -> None:
        answer = ReadResponse(*PAIR, bytes(16), Index(2))
        announcer.send(commit(2))
        announcer.send(answer)
        assert sent == [commit(2), answer]

    run_story(story)


def test_nothing_is_held_while_the_followers_clients_wait() -> None:
    async def story(announcer: Announcer, sent: list[Message]) -> None:
        announcer.send(commit(2))
        announcer.hurry()
        announcer.send(commit(3))
        await asyncio.sleep(2 * HURRY_S)
        announcer.send(commit(4))
        announcer.send(commit(5))
        assert sent == [commit(2), commit(3), commit(4)]

    run_story(story)
