"""Finds where this node's chain differs from the certified one, before the node stops.

A healthy node is asked, and every answer is checked against the certified head, so that node need
not be trusted. The first differing height is found by bisection over consistency proofs. Then that
block is compared: its header, its receipts, and its writes to the state.
"""

import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.witnesses import Certificate
from twinledger.core.ledger.canonical import CanonicalValue, decode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.names import TwinId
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
from twinledger.core.ledger.trees.state_proof import StateProof, verify_absence, verify_presence
from twinledger.core.ledger.wire import optional
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import TWINS, twin_key
from twinledger.core.twins.state_kinds import leaf_position, twin_leaf_kind, twin_leaves
from twinledger.core.twins.tree import TwinLeaf
from twinledger.core.twins.tree_proof import verify_leaves
from twinledger.server.certifying.queries import HeadQueries
from twinledger.server.peers.bounds import KEYS_MAX
from twinledger.server.peers.transport import Peer
from twinledger.server.storage.chain.reader import StoredBlock
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.chain.trees import ChainTrees
from twinledger.v1.block_pb2 import Block
from twinledger.v1.peer_service_pb2 import (
    GetExecutedRequest,
    GetExecutedResponse,
    GetStateRequest,
    GetStateResponse,
    StateValue,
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
        certified = BlockHeader.decode(block.header)
        own = self.chain.header(height)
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
        keys = _changed_keys(self.chain.trees, own_block, height)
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
            mine = Receipt.decode(own)
            theirs = Receipt.decode(other)
            # The receipt of a transaction that did not count has no id.
            transaction_id = (mine.transaction_id or theirs.transaction_id).hex()
            outcomes = f"{_describe_receipt(mine)} here, {_describe_receipt(theirs)} certified"
            return f"transaction {transaction_id}: {outcomes}"
    return "its receipts differ"


def _describe_receipt(receipt: Receipt) -> str:
    events = ", ".join(map(_describe_event, receipt.events))
    return f"{receipt.outcome} ({events})" if events else receipt.outcome


def _describe_event(event: Event) -> str:
    """Names an effect only by its id: the report goes to the log."""
    if event.kind in (*RULE_KINDS, *APPROVAL_KINDS):
        return f"{event.kind} {event.subject}"
    effect = f" by effect {event.effect.hex()[:12]}" if event.effect else ""
    return f"{event.subject} version {event.version}{effect}"


# Differences in the state.


def _changed_keys(trees: ChainTrees, block: StoredBlock, height: int) -> list[bytes]:
    """Returns the keys of the state tree that a block wrote, as far as this node knows them."""
    keys = dict.fromkeys(_updated_twin_keys(block))
    for key in trees.replaced_keys(height):
        position = leaf_position(key, Code.DATA_DAMAGED)
        keys[twin_key(position.twin_id) if position else key] = None
    return list(keys)[:KEYS_MAX]


def _updated_twin_keys(block: StoredBlock) -> Iterator[bytes]:
    for raw in block.receipts:
        for event in Receipt.decode(raw).events:
            if event.version:
                yield twin_key(TwinId(event.subject))


def state_difference(
    trees: ChainTrees, key: bytes, certified: StateValue, header: BlockHeader
) -> str | None:
    """Checks a peer's proof of a certified value, and describes how this node's value differs.

    Returns None if the values are equal.

    Raises:
        LedgerError: PROOF_INVALID if the peer's answer is not the certified value.
    """
    value = optional(certified, "value")
    _verify_value(key, value, certified.proof, header)
    own = trees.value_at(key, header.height)
    if key.startswith(TWINS) and value is not None and own is not None:
        return _twin_difference(trees, key, own, value, certified, header.height)
    if own == value:
        return None
    ours = _describe_value(own)
    theirs = _describe_value(value)
    return f"'{key.decode(errors='replace')}' is {ours} here, {theirs} certified"


def _verify_value(key: bytes, value: bytes | None, proof: bytes, header: BlockHeader) -> None:
    if value is None:
        verify_absence(header.state_root, key, StateProof.decode(proof))
    else:
        verify_presence(header.state_root, key, value, StateProof.decode(proof))


def _twin_difference(
    trees: ChainTrees, key: bytes, own: bytes, value: bytes, certified: StateValue, height: int
) -> str | None:
    twin_id = TwinId(key[len(TWINS) :].decode())
    theirs = {leaf.key: TwinLeaf(leaf.key, leaf.salt, leaf.record) for leaf in certified.leaves}
    verify_leaves(TwinRecord.decode(twin_id, value).property_root, theirs.values())
    # The leaves as they are on this disk, whatever they hash to.
    ours = twin_leaves(lambda prefix: trees.values_at(prefix, height).items(), twin_id)
    for leaf_key in sorted(theirs.keys() | ours.keys()):
        noun = twin_leaf_kind(leaf_key, Code.PROOF_INVALID).name
        difference = _leaf_difference(noun, ours.get(leaf_key), theirs.get(leaf_key))
        if difference is not None:
            return f"twin {twin_id}, {leaf_key.decode(errors='replace')}: {difference}"
    return None if own == value else f"twin {twin_id}: its own record differs"


def _leaf_difference(noun: str, own: TwinLeaf | None, certified: TwinLeaf | None) -> str | None:
    if own == certified:
        return None
    here, there = (_decode_record(leaf) for leaf in (own, certified))
    if here.get("origin") == there.get("origin") or not own or not certified:
        written_by = _transaction_id_of(here or there)
    else:
        written_by = f"{_transaction_id_of(here)} here, {_transaction_id_of(there)} certified"
    ours = _describe_record(noun, here)
    theirs = _describe_record(noun, there)
    return f"{ours} here, {theirs} certified, written by transaction {written_by}"


def _decode_record(leaf: TwinLeaf | None) -> dict[str, CanonicalValue]:
    if leaf is None:
        return {}
    try:
        record = decode(leaf.record)
    except LedgerError:
        return {"value": leaf.record}
    return record if isinstance(record, dict) else {"value": record}


def _describe_record(noun: str, record: dict[str, CanonicalValue]) -> str:
    if not record:
        return "nothing"
    return repr(record["value"]) if "value" in record else f"a {noun}"


def _transaction_id_of(record: dict[str, CanonicalValue]) -> str:
    origin = record.get("origin")
    transaction_id = origin.get("transaction") if isinstance(origin, dict) else None
    return transaction_id.hex() if isinstance(transaction_id, bytes) else "unknown"


def _describe_value(value: bytes | None) -> str:
    return "nothing" if value is None else f"{len(value)} bytes ({value[:16].hex()}...)"
