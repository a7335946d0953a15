"""A watcher receives the updates that it asked for, and a cursor now and then."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing
from math import inf
from pathlib import Path
from typing import Any

import pytest

from scripts.benchmark.chain import Chain
from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from tests.support.node_parts.reading import AUDITOR, new_readers
from twinledger.core.ledger.errors import Code
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.watchers import Watchers
from twinledger.server.services import updates
from twinledger.server.services.twin_service import TwinService
from twinledger.server.services.updates import Updates, stored_updates
from twinledger.v1 import twin_service_pb2 as pb


@pytest.fixture
def chain(tmp_path: Path) -> Iterator[Chain]:
    chain = Chain.create(tmp_path / "data")
    chain.grow(100, twins=4)
    yield chain
    chain.close()


def service(chain: Chain, cursor_every_s: float = inf) -> TwinService:
    store = chain.stores.chain
    notifier = CommitNotifier[Any](chain.height)
    parts = (store, Updates(store), notifier, Watchers(), new_readers())
    return TwinService(*parts, cursor_every_s=cursor_every_s)


def grow(chain: Chain, node: TwinService, blocks: int = 1) -> None:
    """Execute blocks as a node does, whose watchers hear of each."""
    for _ in range(blocks):
        chain.grow(1, twins=4)
        block = chain.stores.chain.block(chain.height)
        node.notifier.advance(chain.height)
        node.watchers.executed(chain.height, [each.twin_id for each in stored_updates(block)])


async def messages(node: TwinService, **asked: Any) -> AsyncIterator[pb.WatchResponse]:
    async with aclosing(node.watch(pb.WatchRequest(**asked), AUDITOR)) as stream:  # type: ignore[type-var]
        async for raw in stream:
            yield pb.WatchResponse.FromString(raw)


@looped
async def test_one_call_watches_a_hundred_twins_at_most(chain: Chain) -> None:
    with refused(Code.BAD_REQUEST, "at most 100 twins"):
        await anext(messages(service(chain), twin_ids=[f"pump-{number}" for number in range(101)]))


@looped
async def test_only_blocks_with_updates_for_the_watcher_are_sent(chain: Chain) -> None:
    node = service(chain)
    expected = [location.height for location in chain.stores.chain.updates("pump-1", 0, 1000)]
    got = list[pb.WatchResponse]()
    stream = messages(node, twin_ids=["pump-1"], after=pb.Cursor(height=0, index=0))
    async for message in stream:
        got.append(message)
        if message.cursor.height == expected[-1]:
            break
    assert [message.cursor.height for message in got] == expected
    assert {update.twin_id for message in got for update in message.updates} == {"pump-1"}


@looped
async def test_a_watch_from_any_cursor_on_leaves_nothing_out_and_repeats_nothing(
    chain: Chain,
) -> None:
    node = service(chain)
    every = [location.version for location in chain.stores.chain.updates("pump-1", 0, 1000)]
    got, after = list[int](), pb.Cursor(height=0, index=0)
    while len(got) < len(every):
        stream = messages(node, twin_ids=["pump-1"], after=after)
        message = await anext(stream)
        await stream.aclose()  # type: ignore[attr-defined]
        got += [update.version for update in message.updates]
        after = message.cursor
    assert got == every


@looped
async def test_the_first_message_says_where_the_watch_begins(chain: Chain) -> None:
    node = service(chain)
    first = await anext(messages(node))
    assert not first.updates
    assert first.cursor == pb.Cursor(height=100, index=WHOLE_BLOCK)


@looped
async def test_blocks_that_have_nothing_for_a_watcher_are_not_read_for_it(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, read = service(chain), list[int]()

    def nothing(_: Updates, height: int) -> tuple[()]:
        read.append(height)
        return ()

    monkeypatch.setattr(Updates, "of_block", nothing)
    stream = messages(node, twin_ids=["elsewhere"])
    await anext(stream)

    async def next_one() -> pb.WatchResponse:
        return await anext(stream)

    waiting = asyncio.create_task(next_one())
    await asyncio.sleep(0)
    grow(chain, node, 20)
    assert chain.height == 120
    node.watchers.executed(120, ["elsewhere"])
    await until(lambda: bool(read))
    assert read == [120]
    waiting.cancel()


@looped
async def test_the_cursor_moves_on_past_blocks_without_updates(chain: Chain) -> None:
    node = service(chain, cursor_every_s=0)
    stream = messages(node, twin_ids=["elsewhere"])
    await anext(stream)
    grow(chain, node, 20)
    moved = await anext(stream)
    assert not moved.updates
    assert moved.cursor.height == 120


@looped
async def test_the_cache_of_blocks_is_bounded_by_bytes(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(updates, "_CACHE_BYTES", 10_000)
    kept = Updates(chain.stores.chain)
    for height in range(1, 101):
        assert kept.of_block(height) == kept.of_block(height)
        assert kept._cache.currsize <= 10_000
    assert kept._cache
