"""Streams that follow the chain and survive the loss of the node they read from."""

import asyncio
import math
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from typing import Final, TypeVar

from twinledger.client import wire
from twinledger.client.connection.attempts import Deadline, Pauses, Refusals
from twinledger.client.connection.failures import end_if_cancelled, from_answer
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.records.receipts import Cursor
from twinledger.client.records.twins import TwinUpdate, updates_of_block
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.v1 import block_pb2, ledger_service_pb2, twin_service_pb2

Message = TypeVar("Message")
Checked = TypeVar("Checked")

_SERVED_SECONDS: Final = 5.0
"""A stream that lasted longer was served, though a quiet chain may have sent nothing over it."""

_SILENT_SECONDS: Final = 30.0
"""After this long without a message the next node goes on with the stream. Mostly nothing happened,
but a node may also keep back what did."""

_WHOLE_BLOCK: Final = 2**32 - 1
"""A cursor index behind every transaction a block can hold."""


BlockStream = AsyncIterator[ledger_service_pb2.StreamBlocksResponse]

Updates = tuple[Sequence[twin_service_pb2.TwinUpdate], Cursor]
"""Updates, and the cursor from which the stream is resumed when it breaks after them."""

Check = Callable[[twin_service_pb2.WatchResponse, Cursor], Awaitable[Updates]]
"""Returns the updates of a message that came after a cursor; raises when they do not hold."""


async def unchecked(response: twin_service_pb2.WatchResponse, after: Cursor) -> Updates:
    """Returns the updates as the node sent them."""
    cursor = Cursor.from_message(response.cursor) if response.HasField("cursor") else after
    return response.updates, max(after, cursor)


async def watch(
    session: Session, twin_ids: Sequence[str], prefix: str, after: Cursor, check: Check
) -> AsyncGenerator[TwinUpdate, None]:
    """Every update from a cursor on, in chain order, without gaps, without end."""
    cursor = after

    def open_stream(node: RemoteNode) -> AsyncIterator[twin_service_pb2.WatchResponse]:
        request = wire.request(
            twin_service_pb2.WatchRequest,
            twin_ids=twin_ids,
            prefix=prefix,
            after=cursor.to_message(),
        )
        return node.twins.Watch(request).__aiter__()

    async def checked(response: twin_service_pb2.WatchResponse) -> Sequence[TwinUpdate]:
        nonlocal cursor
        previous = cursor
        updates, cursor = await check(response, previous)
        return updates_of_block(updates, previous)

    async for updates in resuming(session, open_stream, checked):
        for update in updates:
            yield update


async def blocks(
    session: Session, from_height: int, to_height: int | None
) -> AsyncGenerator[block_pb2.Block, None]:
    """Blocks in order, each once; without `to_height` it follows the chain without end."""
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

    async for block in resuming(session, open_stream, checked):
        yield block
        if to_height is not None and height > to_height:
            return


def stream_blocks(node: RemoteNode, from_height: int, to_height: int | None) -> BlockStream:
    """Asks one node for blocks."""
    request = wire.request(
        ledger_service_pb2.StreamBlocksRequest, from_height=from_height, to_height=to_height
    )
    return node.ledger.StreamBlocks(request).__aiter__()


def require_height(block: block_pb2.Block, height: int) -> None:
    """Refuses another block than the one that is due, with ANSWER_UNPROVEN."""
    found = BlockHeader.decode(block.header).height
    if found != height:
        raise LedgerError(Code.ANSWER_UNPROVEN, f"block {height} was due and {found} came")


async def newest(session: Session) -> Cursor:
    """The cursor behind the newest block."""

    async def attempt(node: RemoteNode, seconds: float) -> Cursor:
        request = ledger_service_pb2.GetHeadRequest()
        return behind_block((await node.ledger.GetHead(request, timeout=seconds)).height)

    return await session.read(attempt)


def behind_block(height: int) -> Cursor:
    """The cursor behind all transactions of a block."""
    return Cursor(height, _WHOLE_BLOCK)


async def resuming(
    session: Session,
    open_stream: Callable[[RemoteNode], AsyncIterator[Message]],
    check: Callable[[Message], Awaitable[Checked]],
) -> AsyncIterator[Checked]:
    """Checked messages of a stream that is opened again, at the next node, whenever one fails.

    Raises:
        LedgerError: no node has served the stream for the client's timeout, or enough refuse.
    """
    pauses, refusals = Pauses(session.nodes), Refusals(session.nodes)
    deadline: Deadline | None = None
    while True:
        node = refusals.next()
        quiet_since = time.monotonic()
        try:
            stream = open_stream(node)
            while (message := await _next(stream)) is not None:
                quiet_since = math.inf
                checked = await check(message)
                refusals.overrule(node)
                yield checked
                deadline, quiet_since = None, time.monotonic()
            failure = LedgerError(Code.CONNECTION_LOST, f"{node.address} ended the stream")
        except TimeoutError:
            # Whoever refuses a stream says so at once: this one only had nothing to tell.
            refusals.overrule(node)
            failure = LedgerError(Code.CONNECTION_LOST, f"{node.address} was silent")
        except Exception as error:  # noqa: BLE001 - an answer may lead to anything
            end_if_cancelled()
            failure = from_answer(error, node.address)
        refusals.note(node, failure)
        if deadline is None or time.monotonic() - quiet_since > _SERVED_SECONDS:
            deadline = Deadline(session.timeout_seconds)
            pauses.reset()
        session.nodes.leave(node)
        pause = pauses.next(failure)
        if pause >= deadline.remaining:
            raise failure
        await asyncio.sleep(pause)


async def _next(stream: AsyncIterator[Message]) -> Message | None:
    """The next message; None at the end of the stream, and for one that gRPC cannot read."""
    async with asyncio.timeout(_SILENT_SECONDS):
        return await anext(stream, None)
