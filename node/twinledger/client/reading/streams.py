"""Streams of blocks and updates that resume at another node when theirs fails."""

import asyncio
import math
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from dataclasses import replace
from typing import Any, Final

from grpc.aio import UnaryStreamCall

from twinledger.client.connection.attempts import Deadline, Pauses, Refusals
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.records.receipts import Cursor
from twinledger.client.records.twins import TwinUpdate, updates_of_block
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.system.rpc import end_if_cancelled, from_answer
from twinledger.v1 import block_pb2, ledger_service_pb2, twin_service_pb2

_SERVED_SECONDS: Final = 5.0
"""A stream that stays open this long counts as working, even if an idle chain sent nothing."""

_SILENT_SECONDS: Final = 30.0
"""After this long without a message, the stream moves to the next node. Usually nothing has
happened, but the node may also be withholding updates."""


type Stream[Message] = UnaryStreamCall[Any, Message]
type BlockStream = Stream[ledger_service_pb2.StreamBlocksResponse]

Updates = tuple[Sequence[twin_service_pb2.TwinUpdate], Cursor]
"""Updates, and the cursor at which the stream resumes if it breaks after them."""

Check = Callable[[twin_service_pb2.WatchResponse, Cursor], Awaitable[Updates]]
"""Checks a message that follows a cursor and returns its updates; raises if they are invalid."""


async def unchecked(response: twin_service_pb2.WatchResponse, after: Cursor) -> Updates:
    """Returns the updates as the node sent them."""
    cursor = Cursor.from_message(response.cursor) if response.HasField("cursor") else after
    return response.updates, max(after, cursor)


async def watch(
    session: Session,
    twin_ids: Sequence[str],
    prefix: str,
    after: Cursor,
    check: Check,
    *,
    segments: bool = False,
) -> AsyncGenerator[TwinUpdate]:
    """Yields every update after a cursor, in chain order, without gaps and without end."""
    cursor = after

    def open_stream(node: RemoteNode) -> "Stream[twin_service_pb2.WatchResponse]":
        request = twin_service_pb2.WatchRequest(
            twin_ids=twin_ids,
            prefix=prefix,
            after=cursor.to_message(),
            segments=segments,
        )
        return node.twins.Watch(request)

    async def checked(response: twin_service_pb2.WatchResponse) -> Sequence[TwinUpdate]:
        nonlocal cursor
        previous = cursor
        updates, cursor = await check(response, previous)
        return updates_of_block(updates, previous)

    async for updates in read_with_failover(session, open_stream, checked):
        for update in updates:
            yield update


async def blocks(
    session: Session, from_height: int, to_height: int | None
) -> AsyncGenerator[block_pb2.Block]:
    """Yields blocks in order, each once; without `to_height` it follows the chain endlessly."""
    height = from_height
    if to_height is not None and height > to_height:
        return

    def open_stream(node: RemoteNode) -> BlockStream:
        return stream_blocks(node, height, to_height)

    async def checked(response: ledger_service_pb2.StreamBlocksResponse) -> block_pb2.Block:
        nonlocal height
        require_height(response.block, height)
        height += 1
        return response.block

    async for block in read_with_failover(session, open_stream, checked):
        yield block
        if to_height is not None and height > to_height:
            return


def stream_blocks(node: RemoteNode, from_height: int, to_height: int | None) -> BlockStream:
    """Opens a stream of blocks at one node."""
    request = ledger_service_pb2.StreamBlocksRequest(from_height=from_height, to_height=to_height)
    return node.ledger.StreamBlocks(request)


def require_height(block: block_pb2.Block, height: int) -> None:
    """Raises ANSWER_UNPROVEN unless the block has the expected height."""
    actual = BlockHeader.decode(block.header).height
    if actual != height:
        raise LedgerError(Code.ANSWER_UNPROVEN, f"block {height} was due and {actual} came")


async def newest(session: Session) -> Cursor:
    """Returns the cursor after the newest block."""

    async def attempt(node: RemoteNode, seconds: float) -> Cursor:
        request = ledger_service_pb2.GetHeadRequest()
        return after_block((await node.ledger.GetHead(request, timeout=seconds)).height)

    return await session.read(attempt)


def after_block(height: int) -> Cursor:
    """Returns the cursor after all transactions of a block."""
    return Cursor(height, WHOLE_BLOCK)


async def resumable(history: AsyncGenerator[TwinUpdate]) -> AsyncGenerator[TwinUpdate]:
    """Yields a history's updates, each with a cursor from which a watch drops none of the rest.

    Each waits for the next one, because its transaction may go on in the next page.
    """
    held: TwinUpdate | None = None
    try:
        async with aclosing(history):
            async for update in history:
                if held:
                    yield before_its_transaction(held) if held.cursor == update.cursor else held
                held = update
    except LedgerError:
        if held:
            yield before_its_transaction(held)
        raise
    if held:
        yield held


def before_its_transaction(update: TwinUpdate) -> TwinUpdate:
    """Returns an update with a cursor from which a watch repeats its whole transaction."""
    height, index = update.cursor.height, update.cursor.index
    before = Cursor(height, index - 1) if index else after_block(max(height - 1, 0))
    return replace(update, cursor=before)


async def read_with_failover[Message, Checked](
    session: Session,
    open_stream: Callable[[RemoteNode], "Stream[Message]"],
    check: Callable[[Message], Awaitable[Checked]],
) -> AsyncIterator[Checked]:
    """Yields checked messages from a stream, reopening it at the next node whenever it fails.

    Raises:
        LedgerError: no node served the stream within the client's timeout, or enough nodes refused.
    """
    pauses = Pauses(session.nodes)
    refusals = Refusals(session.nodes)
    deadline: Deadline | None = None
    while True:
        node = refusals.next()
        quiet_since = time.monotonic()
        try:
            with _cancelling(open_stream(node)) as stream:
                while (message := await _next(stream)) is not None:
                    quiet_since = math.inf
                    checked = await check(message)
                    refusals.overrule(node)
                    yield checked
                    deadline, quiet_since = None, time.monotonic()
            failure = LedgerError(Code.CONNECTION_LOST, f"{node.address} ended the stream")
        except TimeoutError:
            # A refusal would have come at once, so this node merely had nothing to send.
            refusals.overrule(node)
            failure = LedgerError(Code.CONNECTION_LOST, f"{node.address} was silent")
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            end_if_cancelled()
            failure = from_answer(error, node.address)
        refusals.note(node, failure)
        if deadline is None or time.monotonic() - quiet_since > _SERVED_SECONDS:
            deadline = Deadline(session.timeout_seconds)
            pauses.reset()
        session.nodes.demote(node)
        pause = pauses.next(failure)
        if pause >= deadline.remaining:
            raise failure
        await asyncio.sleep(pause)


@contextmanager
def _cancelling[Message](call: Stream[Message]) -> Iterator[AsyncIterator[Message]]:
    """Yields a call's messages, and ends it afterwards: a dropped call stays open at its node."""
    try:
        yield aiter(call)
    finally:
        call.cancel()


async def _next[Message](stream: AsyncIterator[Message]) -> Message | None:
    """Returns the next message; None at the end of the stream, or if gRPC cannot parse it."""
    async with asyncio.timeout(_SILENT_SECONDS):
        return await anext(stream, None)
