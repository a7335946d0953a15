"""Checking the claims that a client reads by: blocks, values of the state, parts of twins.

What they show is proven, each item for itself. That nothing else is there is proven only where the
claim's sentence says so.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import Any

from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.heads.checkpoint import Checkpoint
from twinledger.ledger.receipt import Receipt
from twinledger.ledger.trees.merkle import tree_hash
from twinledger.ledger.trees.state_proof import StateProof, verify_absence, verify_presence
from twinledger.proofs.block_paths import position_of
from twinledger.proofs.checking import leaves
from twinledger.proofs.checking.rendering import plural, time_text
from twinledger.proofs.checking.result import CheckedClaim
from twinledger.proofs.checking.transactions import check_outcome
from twinledger.proofs.checking.trust import included, refusing
from twinledger.proofs.checking.twins import AGREED, twin_facts
from twinledger.proofs.claims import (
    BlockClaim,
    BlockOutcomes,
    PartProof,
    PartsClaim,
    StateClaim,
    TransactionsClaim,
    ValueProof,
)
from twinledger.twins.records import Twin
from twinledger.twins.state_keys import twin_key
from twinledger.twins.state_kinds import state_leaf_kind
from twinledger.twins.tree_proof import verify_leaf

_OTHER_TWINS = "that there are no other twins, and that these have nothing else"
_OTHER_TRANSACTIONS = "that there are no other transactions"
_HASH_BYTES = 32


def check_block(claim: BlockClaim, head: Checkpoint) -> CheckedClaim:
    """A whole block."""
    header = included(head, claim.block)
    with refusing(Code.PROOF_TRANSACTION):
        if tree_hash(claim.transactions) != header.transactions_root:
            raise LedgerError(Code.PROOF_TRANSACTION, "the block has other transactions")
        if tree_hash(claim.receipts) != header.receipts_root:
            raise LedgerError(Code.PROOF_TRANSACTION, "the block has other receipts")
        receipts = [Receipt.decode(raw) for raw in claim.receipts]
    held = plural(len(receipts), "transaction", "transactions")
    said = (f"{_block(header)} holds exactly {held}: they are all in this file.",)
    return CheckedClaim(
        header, said, (AGREED,), {"transactions": [_outcome(each) for each in receipts]}
    )


def check_state(claim: StateClaim, head: Checkpoint) -> CheckedClaim:
    """Values of the state."""
    header = included(head, claim.block)
    with refusing(Code.PROOF_STATE):
        _check_ascending([each.key for each in claim.values])
        for each in claim.values:
            _check_value(header, each)
    said = [
        f"{_after(header)} the state had {'nothing' if each.value is None else 'this'}"
        f" at exactly {names.quoted(each.key)}."
        for each in claim.values
    ]
    values = {
        names.escaped(each.key): None if each.value is None else each.value.hex()
        for each in claim.values
    }
    return CheckedClaim(header, tuple(said), (), {"values": values})


def check_parts(claim: PartsClaim, head: Checkpoint) -> CheckedClaim:
    """Records of twins, and some of their properties and relationships."""
    header = included(head, claim.block)
    with refusing(Code.PROOF_STATE):
        _check_ascending([each.id.encode() for each in claim.twins])
    found = [_checked_part(header, each) for each in claim.twins]
    said = tuple(
        f"{_after(header)} twin {twin['id']} was at version {twin['version']} and had, among"
        f" others perhaps, what this file shows."
        for twin in found
    )
    return CheckedClaim(header, said, (AGREED, _OTHER_TWINS), {"twins": found})


def check_transactions(claim: TransactionsClaim, head: Checkpoint) -> CheckedClaim:
    """Transactions of some blocks, each with what became of it."""
    headers = [included(head, each.block) for each in claim.blocks]
    with refusing(Code.PROOF_TRANSACTION):
        if not headers:
            raise LedgerError(Code.PROOF_TRANSACTION, "it shows no block")
        _check_ascending([header.height for header in headers])
    found = [
        outcome
        for header, each in zip(headers, claim.blocks, strict=True)
        for outcome in _checked_outcomes(header, each)
    ]
    said = tuple(
        f"{_block(header)} holds {plural(len(each.transactions), 'transaction', 'transactions')}"
        f" that this file shows."
        for header, each in zip(headers, claim.blocks, strict=True)
    )
    return CheckedClaim(headers[-1], said, (AGREED, _OTHER_TRANSACTIONS), {"transactions": found})


def _check_value(header: BlockHeader, shown: ValueProof) -> None:
    state_leaf_kind(shown.key, Code.PROOF_STATE)
    proof = StateProof.decode(shown.proof)
    if shown.value is None:
        verify_absence(header.state_root, shown.key, proof)
    else:
        verify_presence(header.state_root, shown.key, shown.value, proof)


def _checked_part(header: BlockHeader, shown: PartProof) -> dict[str, Any]:
    with refusing(Code.PROOF_STATE):
        twin_id = names.twin_id(shown.id)
        proof = StateProof.decode(shown.proof)
        verify_presence(header.state_root, twin_key(twin_id), shown.record, proof)
        twin = Twin.decode(twin_id, shown.record)
    with refusing(Code.PROOF_PROPERTY):
        _check_ascending([each.leaf.key for each in shown.leaves])
        for each in shown.leaves:
            leaf = leaves.twin_leaf(each.leaf)
            verify_leaf(twin.property_root, leaf, StateProof.decode(each.proof))
    return {**twin_facts(twin), **leaves.all_shown(tuple(each.leaf for each in shown.leaves))}


def _checked_outcomes(header: BlockHeader, shown: BlockOutcomes) -> list[dict[str, Any]]:
    checked = [check_outcome(header, each) for each in shown.transactions]
    with refusing(Code.PROOF_TRANSACTION):
        _check_ascending(
            [position_of(e.sides, len(e.receipt_path) // _HASH_BYTES) for e in shown.transactions]
        )
    return [
        {"height": header.height, "authors": list(authors), **_outcome(receipt)}
        for receipt, authors in checked
    ]


def _check_ascending(found: Iterable[Any]) -> None:
    if not all(one < other for one, other in pairwise(found)):
        raise LedgerError(Code.PROOF_INVALID, "what it shows is not in order, or comes twice")


def _outcome(receipt: Receipt) -> dict[str, Any]:
    return {"transaction_id": receipt.transaction_id.hex(), "outcome": str(receipt.outcome)}


def _block(header: BlockHeader) -> str:
    return f"The block of height {header.height} ({time_text(header.time_us)})"


def _after(header: BlockHeader) -> str:
    return f"After the block of height {header.height}"
