"""Proven streams of blocks, histories and watches; the plain streams indicate what to prove.

Blocks are linked by their hashes, so one proof covers a run of them. Updates are proven by their
transactions and receipts, one page or one block at a time.
"""

from collections.abc import AsyncGenerator, Mapping, Sequence
from typing import Final

from twinledger.client import proofs
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.reading import streams
from twinledger.client.reading.light_client import LightClient
from twinledger.client.reading.proven_records import (
    ProvenTransaction,
    proven_update,
    transactions_of,
)
from twinledger.client.reading.verified_access import twin_version
from twinledger.client.records.chain import Block
from twinledger.client.records.receipts import Cursor
from twinledger.client.records.twins import TwinUpdate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader, header_hash
from twinledger.core.ledger.receipt import receipts_match
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.v1 import block_pb2, twin_service_pb2
from twinledger.v1 import ledger_service_pb2 as pb

_RUN_BLOCKS: Final = 64
_RUN_BYTES: Final = 8 << 20
"""The limits of a run of blocks that share one proof."""

Updates = Sequence[twin_service_pb2.TwinUpdate]


async def blocks(
    light: LightClient, from_height: int, to_height: int | None
) -> AsyncGenerator[Block]:
    """Yields blocks in order, each proven under a head that covers it."""
    due = from_height
    parent = b""
    size = 0
    certified = -1
    run: list[block_pb2.Block] = []

    def open_stream(node: RemoteNode) -> streams.BlockStream:
        # Blocks that the previous node left unproven are requested again.
        run.clear()
        return streams.stream_blocks(node, due, to_height)

    async def checked(response: pb.StreamBlocksResponse) -> Sequence[block_pb2.Block]:
        nonlocal due, parent, size, certified
        message = response.block
        height = due + len(run)
        streams.require_height(message, height)
        _require_linked(message, header_hash(run[-1].header) if run else parent)
        run.append(message)
        size = message.ByteSize() + (size if len(run) > 1 else 0)
        if height > certified:
            certified = await light.height(height)
        if height not in (certified, to_height) and len(run) < _RUN_BLOCKS and size <= _RUN_BYTES:
            return ()
        await _prove_last(light, height, message.header)
        due, parent, proven = height + 1, header_hash(message.header), run.copy()
        run.clear()
        return proven

    if to_height is not None and from_height > to_height:
        return
    async for proven in streams.read_with_failover(light.session, open_stream, checked):
        for block in proven:
            yield Block.from_message(block, proven=True)
        if to_height is not None and due > to_height:
            return


def _require_linked(message: block_pb2.Block, parent: bytes) -> None:
    """Raises unless the block matches its header's roots and follows `parent`, if there is one."""
    header = BlockHeader.decode(message.header)
    if parent and header.parent_hash != parent:
        raise _unproven(f"block {header.height} does not follow the one before it")
    if tree_hash(message.transactions) != header.transactions_root:
        raise _unproven(f"block {header.height} has other transactions")
    if not receipts_match(message.receipts, header.receipts_root):
        raise _unproven(f"block {header.height} has other receipts")


async def _prove_last(light: LightClient, height: int, header: bytes) -> None:
    question = proofs.block_transactions(height)
    answer = await light.ask(question, min_height=height, at_head=False)
    if answer.claim.blocks[0].block.header != header:
        raise _unproven(f"the certified block of height {height} is a different block")


async def history(
    light: LightClient, request: twin_service_pb2.GetHistoryRequest
) -> AsyncGenerator[TwinUpdate]:
    """Yields a twin's updates in order and without gaps, up to its proven version."""
    version, height = await twin_version(light, request.twin_id)
    # Any node that serves the pages must have reached this height.
    light.session.seen.prove(height)

    async def attempt(node: RemoteNode, seconds: float) -> list[twin_service_pb2.TwinUpdate]:
        page = (await node.twins.GetHistory(request, timeout=seconds)).updates
        reported = [twin_update for twin_update in page if twin_update.version <= version]
        question = proofs.updates(
            request.twin_id,
            after_version=request.after_version,
            page_size=max(1, len(reported)),
        )
        proven = transactions_of((await light.ask(question, seconds, at_head=False)).claim)
        updates = _contiguous(request, reported, proven)
        if not updates:
            detail = f"{request.twin_id} has version {version}, but no update after version"
            raise _unproven(f"{detail} {request.after_version} was returned")
        return updates

    while request.after_version < version:
        for update in await light.session.read(attempt):
            yield TwinUpdate.from_message(update)
            request.after_version = update.version


def _contiguous(
    request: twin_service_pb2.GetHistoryRequest,
    reported: Updates,
    proven: Mapping[bytes, ProvenTransaction],
) -> list[twin_service_pb2.TwinUpdate]:
    """Returns the leading updates that the page of proofs covers, each proven or withheld."""
    updates = list[twin_service_pb2.TwinUpdate]()
    for version, update in enumerate(reported, request.after_version + 1):
        if (update.twin_id, update.version) != (request.twin_id, version):
            raise _unproven(f"update {version} of {request.twin_id} is missing")
        if not update.withheld and update.origin.transaction_id not in proven and updates:
            # The proofs ended early, or this update is hidden: the next page starts with it.
            break
        updates.append(proven_update(update, proven))
    return updates


async def watch(
    light: LightClient,
    twin_ids: Sequence[str],
    prefix: str,
    after: Cursor | None,
    *,
    segments: bool = False,
) -> AsyncGenerator[TwinUpdate]:
    """Yields the proven updates of the given twins, or of all, in chain order."""

    async def checked(
        response: twin_service_pb2.WatchResponse, previous: Cursor
    ) -> streams.Updates:
        updates, cursor = await streams.unchecked(response, previous)
        if not updates:
            # With a cursor far ahead, one node could silence the streams of all others.
            certified = streams.after_block(light.certified_height)
            return (), max(previous, min(cursor, certified))
        height = _height_of(updates, previous)
        for twin_update in updates:
            is_watched = twin_update.twin_id in twin_ids or twin_update.twin_id.startswith(
                prefix or "\0"
            )
            if not (is_watched or not (twin_ids or prefix) if twin_update.twin_id else segments):
                raise _unproven(f"it includes {twin_update.twin_id}, which is not watched")
        indexes = {update.origin.cursor.index for update in updates}
        question = proofs.block_transactions(height, indexes)
        answer = await light.ask(question, min_height=height, at_head=False)
        proven = transactions_of(answer.claim)
        return [proven_update(update, proven) for update in updates], streams.after_block(height)

    begin = after or streams.after_block(await light.height())
    async for update in streams.watch(
        light.session, twin_ids, prefix, begin, checked, segments=segments
    ):
        yield update


def _height_of(updates: Updates, previous: Cursor) -> int:
    """Returns the one block of a message's updates; raises if they are out of order."""
    cursors = [Cursor.from_message(update.origin.cursor) for update in updates]
    heights = {cursor.height for cursor in cursors}
    if len(heights) != 1 or cursors != sorted(cursors) or cursors[0] <= previous:
        raise _unproven("the updates are not in order")
    return heights.pop()


def _unproven(detail: str) -> LedgerError:
    return LedgerError(Code.ANSWER_UNPROVEN, detail)
