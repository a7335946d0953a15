"""The node's RPCs for a mirror, with typed errors. Nothing that they return is verified yet."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Any, Final

import grpc.aio

from twinledger.client import Ledger
from twinledger.client.internal.connection import RemoteNode, session_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.system.rpc import end_if_cancelled, from_rpc
from twinledger.v1 import mirror_service_pb2 as pb

_STATE_SILENT_SECONDS: Final = 60.0
"""How long a node may take for the next records of its state."""


async def blocks(
    ledger: Ledger, from_height: int
) -> AsyncGenerator[pb.StreamCertifiedBlocksResponse]:
    """Yields certified blocks without end.

    Raises:
        LedgerError: the node's refusal; CONNECTION_LOST.
    """
    node = session_of(ledger).nodes.current
    call = node.mirror.StreamCertifiedBlocks(
        pb.StreamCertifiedBlocksRequest(from_height=from_height)
    )
    async with aclosing(_messages(node, call, None)) as messages:
        async for message in messages:
            yield message
    raise LedgerError(Code.CONNECTION_LOST, f"{node.address} ended the stream of blocks")


def state(ledger: Ledger) -> AsyncGenerator[pb.StreamStateResponse]:
    """Yields the whole state after one block; raises the node's refusal, or CONNECTION_LOST."""
    node = session_of(ledger).nodes.current
    return _messages(node, node.mirror.StreamState(pb.StreamStateRequest()), _STATE_SILENT_SECONDS)


async def confirm_archived(ledger: Ledger, newest: BlockHeader) -> bool:
    """Confirms that all bodies up to a block are stored; returns whether the node waits for that.

    Raises:
        LedgerError: the node's refusal; CONNECTION_LOST.
    """
    request = pb.ConfirmArchivedRequest(height=newest.height, header_hash=newest.hash())

    async def attempt(node: RemoteNode, timeout_seconds: float) -> bool:
        return (await node.mirror.ConfirmArchived(request, timeout=timeout_seconds)).awaited

    return await session_of(ledger).ask(attempt)


async def _messages[Message](
    node: RemoteNode, call: grpc.aio.UnaryStreamCall[Any, Message], silent_seconds: float | None
) -> AsyncGenerator[Message]:
    stream: AsyncIterator[Message] = aiter(call)
    try:
        while True:
            async with asyncio.timeout(silent_seconds):
                message = await anext(stream, None)
            if message is None:
                return
            yield message
    except grpc.aio.AioRpcError as error:
        end_if_cancelled()
        raise from_rpc(error, node.address) from error
    except TimeoutError:
        raise LedgerError(Code.CONNECTION_LOST, f"{node.address} fell silent") from None
    finally:
        call.cancel()  # a dropped call stays open at its node
