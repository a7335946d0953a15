"""Counts whether every acknowledged transaction took effect exactly once.

It compares the ids for which clients hold receipts with the blocks that each node serves. The SDK
has proven every block that it yields, so no node is trusted.
"""

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from twinledger.client import Block, connect
from twinledger.core.ledger.receipt import EventKind
from twinledger.demos.stage import PATIENCE_SECONDS
from twinledger.devnet.layout import Layout, NodeEntry

TransactionId = bytes


@dataclass(frozen=True, slots=True)
class BlockContents:
    """The counted parts of one block.

    Attributes:
        height: Its height.
        header_hash: Its header's hash.
        committed: The transactions that took effect in it, in order.
        updates: How many updates of twins they made together.
    """

    height: int
    header_hash: bytes
    committed: tuple[TransactionId, ...]
    updates: int


@dataclass(frozen=True, slots=True)
class NodeChain:
    """The counts from one node's blocks.

    Attributes:
        height: The height of its last block.
        head: The hash of that block's header.
        effects: How often each transaction took effect.
        updates: How many updates of twins there were.
    """

    height: int
    head: bytes
    effects: Counter[TransactionId]
    updates: int


@dataclass(frozen=True, slots=True)
class Tally:
    """The counts over all nodes.

    Attributes:
        chains: The counts from each node's blocks, by node.
        confirmed: The number of acknowledged transactions that took effect on every node.
        lost: The acknowledged transactions that at least one node lacks.
        duplicated: Transactions that took effect more than once on some node.
    """

    chains: dict[str, NodeChain]
    confirmed: int
    lost: frozenset[TransactionId]
    duplicated: frozenset[TransactionId]

    @property
    def heads_equal(self) -> bool:
        """True when all nodes have one head at one height."""
        return len({(chain.height, chain.head) for chain in self.chains.values()}) == 1

    @property
    def updates(self) -> int:
        """The lowest number of twin updates on any node."""
        return min(chain.updates for chain in self.chains.values())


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
            blocks = [contents_of(block) async for block in ledger.blocks(0, height)]
            return node.name, count_blocks(blocks)

    return dict(await asyncio.gather(*map(read_own, layout.nodes)))


def contents_of(block: Block) -> BlockContents:
    """Returns the parts of a block that are counted."""
    committed = tuple(receipt.transaction_id for receipt in block.receipts if receipt.committed)
    events = (event for receipt in block.receipts for event in receipt.events)
    updates = sum(event.kind is EventKind.SAMPLES_RECORDED for event in events)
    return BlockContents(block.height, block.header_hash, committed, updates)


def count_blocks(blocks: Iterable[BlockContents]) -> NodeChain:
    """Counts one node's blocks, which begin at genesis and follow one another.

    Raises:
        ValueError: A height is missing, or there is no block at all.
    """
    effects: Counter[TransactionId] = Counter()
    height = -1
    head = b""
    updates = 0
    for block in blocks:
        if block.height != height + 1:
            raise ValueError(f"block {height + 1} is missing: {block.height} came instead")
        height, head = block.height, block.header_hash
        effects.update(block.committed)
        updates += block.updates
    if height < 0:
        raise ValueError("there is no block, not even genesis")
    return NodeChain(height, head, effects, updates)


def tally(acknowledged: Collection[TransactionId], chains: Mapping[str, NodeChain]) -> Tally:
    """Compares the acknowledged transactions with each node's blocks."""
    wanted = frozenset(acknowledged)
    per_node = [chain.effects for chain in chains.values()]
    lost = frozenset(id_ for id_ in wanted if not all(effects[id_] for effects in per_node))
    twice = frozenset(id_ for effects in per_node for id_, times in effects.items() if times > 1)
    return Tally(dict(chains), len(wanted) - len(lost), lost, twice)
