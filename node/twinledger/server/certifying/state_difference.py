"""Describes the first difference between a block's writes on this node and the certified ones."""

from collections.abc import Iterator

from twinledger.core.ledger.canonical import CanonicalValue, decode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.trees.state_proof import StateProof, verify_absence, verify_presence
from twinledger.core.ledger.wire import optional
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import TWINS, twin_key
from twinledger.core.twins.state_kinds import leaf_position, twin_leaf_kind, twin_leaves
from twinledger.core.twins.tree import TwinLeaf
from twinledger.core.twins.tree_proof import verify_leaves
from twinledger.server.peers.bounds import KEYS_MAX
from twinledger.server.storage.chain.reader import StoredBlock
from twinledger.server.storage.chain.trees import ChainTrees
from twinledger.v1.peer_service_pb2 import StateValue


def changed_keys(trees: ChainTrees, block: StoredBlock, height: int) -> list[bytes]:
    """Returns the keys of the state tree that a block wrote, as far as this node knows them."""
    keys = dict.fromkeys(_subjects(block))
    for key in trees.replaced_keys(height):
        position = leaf_position(key, Code.DATA_DAMAGED)
        keys[twin_key(position.twin_id) if position else key] = None
    return list(keys)[:KEYS_MAX]


def _subjects(block: StoredBlock) -> Iterator[bytes]:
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
    _verify(key, value, certified.proof, header)
    own = trees.value_at(key, header.height)
    if key.startswith(TWINS) and value is not None and own is not None:
        return _twin_difference(trees, key, own, value, certified, header.height)
    if own == value:
        return None
    ours, theirs = _describe_value(own), _describe_value(value)
    return f"'{key.decode(errors='replace')}' is {ours} here, {theirs} certified"


def _verify(key: bytes, value: bytes | None, proof: bytes, header: BlockHeader) -> None:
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
    here, there = (_record(leaf) for leaf in (own, certified))
    if here.get("origin") == there.get("origin") or not own or not certified:
        by = _transaction(here or there)
    else:
        by = f"{_transaction(here)} here, {_transaction(there)} certified"
    ours, theirs = _describe_record(noun, here), _describe_record(noun, there)
    return f"{ours} here, {theirs} certified, written by transaction {by}"


def _record(leaf: TwinLeaf | None) -> dict[str, CanonicalValue]:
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


def _transaction(record: dict[str, CanonicalValue]) -> str:
    origin = record.get("origin")
    transaction_id = origin.get("transaction") if isinstance(origin, dict) else None
    return transaction_id.hex() if isinstance(transaction_id, bytes) else "unknown"


def _describe_value(value: bytes | None) -> str:
    return "nothing" if value is None else f"{len(value)} bytes ({value[:16].hex()}...)"
