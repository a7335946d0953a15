"""Concurrent reads share a call, and each keeps its own answer, error, timeout and fate."""

import asyncio
from collections.abc import Sequence
from functools import partial

import grpc
import pytest
from grpc.aio import AioRpcError, Metadata

from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from twinledger.client.connection import shared_reads
from twinledger.client.connection.shared_reads import READS_MAX, SharedReads
from twinledger.core.ledger.errors import Code


class Node:
    """Answers a number with its negative, once it is open. A shared call leaves out 13."""

    def __init__(self) -> None:
        self.reads = SharedReads[int, int]("node:1")
        self.calls: list[int | list[int]] = []
        self.open = asyncio.Event()
        self.status: grpc.StatusCode | None = None
        self.cancelled = 0

    def start(self, number: int, seconds: float = 60, head: int = 0) -> asyncio.Task[int]:
        alone = partial(self._alone, number)
        return asyncio.create_task(self.reads.read(number, seconds, alone, self._together, head))

    async def read(self, *numbers: int) -> list[int | BaseException]:
        tasks = [*map(self.start, numbers)]
        self.open.set()
        return await asyncio.gather(*tasks, return_exceptions=True)

    async def _alone(self, number: int, _: float) -> int:
        self.calls.append(number)
        await asyncio.sleep(0)
        await self.open.wait()
        return -number

    async def _together(self, numbers: Sequence[int], _: float) -> list[int | None]:
        self.calls.append([*numbers])
        if self.status:
            raise AioRpcError(self.status, Metadata(), Metadata())
        try:
            await self.open.wait()
        except asyncio.CancelledError:
            self.cancelled += 1
            raise
        return [None if each == 13 else -each for each in numbers]


@looped
async def test_a_lone_read_has_a_call_of_its_own_and_overlapping_ones_share():
    node = Node()
    assert await node.read(1) == [-1]
    assert await node.read(2, 3, 4) == [-2, -3, -4]
    assert await node.read(5, 13, 6) == [-5, -13, -6]
    assert await node.read(7) == [-7]
    assert node.calls == [1, 2, [3, 4], [5, 13, 6], 13, 7]


@looped
async def test_many_reads_make_bounded_calls_and_at_least_two():
    node, many = Node(), range(100, 103 + 2 * READS_MAX)
    assert await node.read(*many) == [-each for each in many]
    assert await node.read(*range(20, 36)) == [-each for each in range(20, 36)]
    sizes = [len(each) for each in node.calls if isinstance(each, list)]
    assert sizes == [READS_MAX, READS_MAX, 2, 8, 8]


@looped
async def test_only_reads_under_one_head_share_a_call():
    node = Node()
    tasks = [node.start(number, head=number % 2) for number in range(5)]
    node.open.set()
    assert await asyncio.gather(*tasks) == [0, -1, -2, -3, -4]
    assert node.calls == [0, [1, 3], [2, 4]]


@pytest.mark.parametrize("calls_end", [True, False])
@looped
async def test_reads_of_different_turns_gather_behind_two_calls_but_not_for_ever(
    monkeypatch: pytest.MonkeyPatch, calls_end: bool
):
    node = Node()
    tasks = [node.start(1), node.start(2)]
    await until(lambda: node.calls == [1, 2])
    if calls_end:
        monkeypatch.setattr(shared_reads, "GATHER_SECONDS", 3600)
        for number in (3, 4):
            tasks.append(node.start(number))
            for _ in range(3):
                await asyncio.sleep(0)
        node.open.set()
    else:
        tasks += [node.start(3), node.start(4)]
    await until(lambda: node.calls == [1, 2, [3, 4]])
    node.open.set()
    assert await asyncio.gather(*tasks) == [-1, -2, -3, -4]


@looped
async def test_a_read_that_times_out_or_is_cancelled_leaves_the_others_waiting():
    node = Node()
    first, cancelled, hasty, patient = node.start(1), node.start(2), node.start(3, 0), node.start(4)
    with refused(Code.CONNECTION_LOST, "node:1: Deadline Exceeded"):
        await hasty
    await until(lambda: len(node.calls) == 2)
    cancelled.cancel()
    await asyncio.wait([cancelled])
    node.open.set()
    assert (await first, await patient, node.cancelled) == (-1, -4, 0)


@looped
async def test_a_call_ends_when_all_its_readers_have_left():
    node = Node()
    tasks = [node.start(number) for number in range(3)]
    await until(lambda: node.calls == [0, [1, 2]])
    for task in tasks:
        task.cancel()
    await until(lambda: node.cancelled == 1)


@looped
async def test_a_lost_call_fails_each_read_and_a_refused_one_is_made_singly():
    node = Node()
    node.status = grpc.StatusCode.UNAVAILABLE
    assert [*map(type, await node.read(1, 2, 3))] == [int, AioRpcError, AioRpcError]
    node.status = grpc.StatusCode.INVALID_ARGUMENT
    assert await node.read(4, 5) == [-4, -5]
    assert node.calls == [1, [2, 3], [4, 5], 4, 5]
