"""A block wakes only the watchers of the twins that it updated."""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack

import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.server.ordering.watchers import Watchers


@pytest.mark.parametrize(
    ("twin_ids", "prefix", "updated", "woken"),
    [
        ([], "", ["tank"], True),
        ([], "", [], False),
        (["pump-7"], "", ["pump-7"], True),
        (["pump-7"], "", ["pump-70", "pump"], False),
        ([], "pump-", ["a", "pump-7", "z"], True),
        ([], "pump-", ["pump", "pumps"], False),
        (["tank"], "pump-", ["tank"], True),
        (["tank"], "pump-", ["pump-7"], True),
        (["tank"], "pump-", ["other"], False),
    ],
)
def test_a_watcher_is_woken_only_by_updates_that_it_wants(
    twin_ids: list[str], prefix: str, updated: list[str], woken: bool
) -> None:
    watchers = Watchers()
    with watchers.watching(twin_ids, prefix) as watcher:
        watchers.executed(7, updated)
        assert watcher.updated_at == (7 if woken else None)
        assert any(map(watcher.wants, updated)) == woken


@looped
async def test_the_first_block_counts_until_the_watcher_begins_again() -> None:
    watchers = Watchers()
    with watchers.watching(["tank"], "") as watcher:
        watchers.executed(7, ["tank"])
        watchers.executed(8, ["tank"])
        assert await watcher.updated(60) == 7
        watcher.begin()
        assert await watcher.updated(0) is None
        watchers.executed(9, ["tank"])
        assert await watcher.updated(60) == 9


@looped
async def test_a_block_that_all_watch_wakes_them_in_many_turns_of_the_loop() -> None:
    watchers, turns = Watchers(), list[int]()
    with ExitStack() as stack:
        every = [stack.enter_context(watchers.watching([], "")) for _ in range(1000)]
        waiting = [asyncio.create_task(each.updated(60)) for each in every]
        await asyncio.sleep(0)
        watchers.executed(7, ["tank"])
        while not all(task.done() for task in waiting):
            before = _done(waiting)
            await asyncio.sleep(0)
            turns.append(_done(waiting) - before)
    assert max(turns) <= 100
    assert sum(turns) == 1000


@looped
async def test_a_node_that_stops_waits_for_no_watcher() -> None:
    watchers = Watchers()
    with watchers.watching(["tank"], "") as before:
        waiting = asyncio.create_task(before.updated(60))
        await asyncio.sleep(0)
        watchers.close()
        with refused(Code.STOPPING):
            await waiting
    with watchers.watching([], "") as later, refused(Code.STOPPING):
        await later.updated(60)


def _done(tasks: Sequence["asyncio.Task[int | None]"]) -> int:
    return sum(task.done() for task in tasks)


def test_nothing_is_kept_of_a_watcher_that_left() -> None:
    watchers = Watchers()
    with watchers.watching(["a", "b"], "c"):
        pass
    assert watchers == Watchers()
