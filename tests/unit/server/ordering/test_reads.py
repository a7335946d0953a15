"""Reads share ReadIndex requests, of which one is in flight at a time."""

import asyncio
from types import SimpleNamespace
from typing import Any

from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from twinledger.consensus import Index, NotLeader, ReadsFull
from twinledger.core.ledger.errors import Code
from twinledger.server.ordering.reads import ReadHeights


@looped
async def test_reads_that_arrive_while_a_request_is_under_way_share_the_next_one() -> None:
    asked = list[bytes]()
    replica: Any = SimpleNamespace(read_index=asked.append, leadership=(3, "utility-1"))
    reads = ReadHeights(replica)
    first = asyncio.create_task(reads.height())
    await until(lambda: len(asked) == 1)
    later = [asyncio.create_task(reads.height()) for _ in range(10)]
    for _ in range(10):
        await asyncio.sleep(0)
    assert len(asked) == 1
    reads.answered(asked[0], Index(7))
    assert await first == 7
    await until(lambda: len(asked) == 2)
    reads.answered(asked[1], Index(9))
    assert await asyncio.gather(*later) == [9] * 10
    assert len(asked) == 2


@looped
async def test_a_read_without_a_leader_says_that_none_is_known() -> None:
    def read_index(_context: bytes) -> None:
        raise NotLeader(None)

    replica: Any = SimpleNamespace(read_index=read_index, leadership=None)
    with refused(Code.NO_LEADER, "this node knows of none"):
        await ReadHeights(replica).height()


@looped
async def test_a_read_that_finds_no_answer_says_whether_the_leader_changed() -> None:
    asked = list[bytes]()
    replica: Any = SimpleNamespace(read_index=asked.append, leadership=(3, "utility-1"))
    reads = ReadHeights(replica)
    for leadership, reason in (
        ((3, "utility-1"), "no majority confirmed in time that utility-1 leads"),
        (None, "the leader changed"),
        ((4, "sensors-1"), "the leader changed"),
    ):
        replica.leadership = (3, "utility-1")
        read = asyncio.create_task(reads.height())
        await until(lambda: bool(asked))
        replica.leadership = leadership
        reads.answered(asked.pop(), None)
        with refused(Code.NO_LEADER, reason):
            await read


@looped
async def test_a_node_with_too_many_waiting_reads_is_overloaded() -> None:
    def full(_: bytes) -> None:
        raise ReadsFull("too many reads wait")

    replica: Any = SimpleNamespace(read_index=full, leadership=(3, "utility-1"))
    with refused(Code.OVERLOADED, "too many reads wait"):
        await ReadHeights(replica).height()
