"""Finds where this node's chain differs from the certified one, before the node stops.

A healthy node is asked, and every answer is checked against the certified head, so that node need
not be trusted. The first differing height is found by bisection over consistency proofs. Then that
block is compared: its header, its receipts, and its writes to the state.
"""

import logging
from collections.abc import Sequence
from dataclasses import dataclass

from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.witnesses import Certificate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.receipt import (
    APPROVAL_KINDS,
    RULE_KINDS,
    Event,
    Receipt,
    receipts_match,
)
from twinledger.core.ledger.trees.history_proof import (
    decode_path,
    verify_consistency,
    verify_inclusion,
)
from twinledger.server.certifying.queries import HeadQueries
from twinledger.server.certifying.state_difference import changed_keys, state_difference
from twinledger.server.peers.transport import Peer
from twinledger.server.storage.chain.reader import StoredBlock
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1.block_pb2 import Block
from twinledger.v1.peer_service_pb2 import (
    GetExecutedRequest,
    GetExecutedResponse,
    GetStateRequest,
    GetStateResponse,
)

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class DivergenceFinder:
    """Asks one peer after another until one can prove the difference."""

    own: OwnHeads
    chain: ChainStore
    queries: HeadQueries

    async def examine(self, contrary: Certificate) -> LedgerError:
        """Returns the DIVERGED error that stops this node, with the best diagnosis available."""
        head = contrary.checkpoint
        for peer in self.queries.connected():
            try:
                return LedgerError(Code.DIVERGED, await self._diagnose(peer, head))
            except LedgerError:
                continue  # unreachable, behind, or not on the certified branch: try the next
            except Exception:  # whatever it sent, try the next peer
                logger.exception(
                    "unexpected error while talking to a peer", extra={"peer": peer.node_id}
                )
        detail = f"at size {head.size}; no other node could prove where the chains differ"
        return LedgerError(Code.DIVERGED, detail)

    async def _diagnose(self, peer: Peer, head: Checkpoint) -> str:
        height = await self._first_difference(peer, head)
        block = await self._block(peer, height, head)
        difference = await self._difference(peer, height, block)
        return f"the first differing height is {height}: {difference}"

    async def _first_difference(self, peer: Peer, head: Checkpoint) -> int:
        same, other = 1, head.size  # genesis is the same: the nodes' hellos contain its hash
        while other - same > 1:
            size = (same + other) // 2
            if await self._root_within(peer, size, head) == self.own.head(size).root:
                same = size
            else:
                other = size
        return other - 1

    async def _root_within(self, peer: Peer, size: int, head: Checkpoint) -> bytes:
        root_within, path = await self.queries.consistency(peer, size, head.size)
        verify_consistency(root_within, size, head.root, head.size, path)
        return root_within

    async def _block(self, peer: Peer, height: int, head: Checkpoint) -> Block:
        """Returns a peer's block of a height, having checked it against the certified head."""
        request = GetExecutedRequest(hello=self.queries.hello(), height=height, size=head.size)
        answer = await peer.ask(request, GetExecutedResponse)
        path = decode_path(answer.path)
        verify_inclusion(head.root, head.size, height, answer.block.header, path)
        return answer.block

    async def _difference(self, peer: Peer, height: int, block: Block) -> str:
        certified, own = BlockHeader.decode(block.header), self.chain.header(height)
        own_block = self.chain.block(height)
        if certified.transactions_root != own.transactions_root:
            return "its transactions differ: this node was given another block"
        if (certified.term, certified.time_us) != (own.term, own.time_us):
            return "its term or time differs: this node was given another block"
        if certified.receipts_root != own.receipts_root:
            return _receipts_difference(own_block, block.receipts, certified)
        if certified.state_root != own.state_root:
            return await self._state_difference(peer, own_block, certified)
        return "its header differs"

    async def _state_difference(
        self, peer: Peer, own_block: StoredBlock, certified: BlockHeader
    ) -> str:
        height = certified.height
        keys = changed_keys(self.chain.trees, own_block, height)
        request = GetStateRequest(hello=self.queries.hello(), height=height, keys=keys)
        answer = await peer.ask(request, GetStateResponse)
        for key, value in zip(keys, answer.values, strict=False):
            difference = state_difference(self.chain.trees, key, value, certified)
            if difference is not None:
                return difference
        return "the state differs, but not in the keys that this block wrote"


def _receipts_difference(
    own_block: StoredBlock, receipts: Sequence[bytes], certified: BlockHeader
) -> str:
    is_certified = receipts_match(receipts, certified.receipts_root)
    if not is_certified or len(receipts) != len(own_block.receipts):
        raise LedgerError(Code.PROOF_INVALID, "the receipts are not those of the block")
    for own, other in zip(own_block.receipts, receipts, strict=True):
        if own != other:
            mine, theirs = Receipt.decode(own), Receipt.decode(other)
            # The receipt of a transaction that did not count has no id.
            transaction_id = (mine.transaction_id or theirs.transaction_id).hex()
            outcomes = f"{_describe(mine)} here, {_describe(theirs)} certified"
            return f"transaction {transaction_id}: {outcomes}"
    return "its receipts differ"


def _describe(receipt: Receipt) -> str:
    events = ", ".join(map(_describe_event, receipt.events))
    return f"{receipt.outcome} ({events})" if events else receipt.outcome


def _describe_event(event: Event) -> str:
    """Names an effect only by its id: the report goes to the log."""
    if event.kind in (*RULE_KINDS, *APPROVAL_KINDS):
        return f"{event.kind} {event.subject}"
    effect = f" by effect {event.effect.hex()[:12]}" if event.effect else ""
    return f"{event.subject} version {event.version}{effect}"
