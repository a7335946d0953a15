"""Reads and checks the blocks that each node serves, and reduces them to what is counted.

The node is not trusted: every header must name its parent's hash, and the transactions and receipts
must be those that the header commits to.
"""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator

from twinledger.client import Block, connect
from twinledger.client.records.chain import body_of
from twinledger.demos.stage import PATIENCE_SECONDS
from twinledger.demos.water.tally import BlockContents, NodeChain, count_blocks
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.ledger.receipt import EventKind
from twinledger.ledger.trees.merkle import tree_hash


class ChainBroken(ValueError):  # noqa: N818 - it says what happened
    """A node served blocks that do not belong to one chain."""


async def read_chains(layout: Layout, height: int) -> dict[str, NodeChain]:
    """Streams all blocks up to a height from every node, and returns the counts by node."""

    async def read_own(node: NodeEntry) -> tuple[str, NodeChain]:
        # Ask only this node: another node's answer would hide a block that this one lacks.
        async with connect(
            node.client_address,
            profile=layout.profile,
            identity=layout.identity(),
            timeout_seconds=PATIENCE_SECONDS,
            discover=False,
        ) as ledger:
            blocks = read_chain(ledger.blocks(0, height), layout.chain_id)
            return node.name, count_blocks([block async for block in blocks])

    return dict(await asyncio.gather(*map(read_own, layout.nodes)))


async def read_chain(blocks: AsyncIterable[Block], chain_id: bytes) -> AsyncIterator[BlockContents]:
    """Checks blocks from genesis on, each against its header and its parent.

    Raises:
        ChainBroken: A block is not what its header says, or does not follow its parent.
    """
    parent_hash = chain_id
    async for block in blocks:
        yield read_block(block, parent_hash)
        parent_hash = block.header_hash


def read_block(block: Block, parent_hash: bytes) -> BlockContents:
    """Checks one block and returns the parts that are counted.

    Args:
        block: The block as served.
        parent_hash: The hash of the header before it; for genesis, the chain id.

    Raises:
        ChainBroken: The block is not what its header says, or does not follow its parent.
    """
    _check(block, parent_hash)
    committed = tuple(
        _id_of(raw)
        for raw, receipt in zip(block.transactions, block.receipts, strict=True)
        if receipt.committed
    )
    events = (event for receipt in block.receipts for event in receipt.events)
    updates = sum(event.kind is EventKind.SAMPLES_RECORDED for event in events)
    return BlockContents(block.height, block.header_hash, committed, updates)


def _check(block: Block, parent_hash: bytes) -> None:
    header = block.header
    if header.parent_hash != parent_hash:
        raise ChainBroken(f"block {block.height} does not name its parent's hash")
    if header.transactions_root != tree_hash(block.transactions):
        raise ChainBroken(f"the transactions of block {block.height} are not its header's")
    if header.receipts_root != tree_hash(receipt.leaf() for receipt in block.receipts):
        raise ChainBroken(f"the receipts of block {block.height} are not its header's")


def _id_of(raw: bytes) -> bytes:
    """Returns a transaction's id, computed from its bytes and not taken from its receipt."""
    decoded = body_of(raw)
    if decoded is None:
        raise ChainBroken("bytes that are no transaction have a receipt that says COMMITTED")
    return decoded[0]
