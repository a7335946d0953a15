"""Checks the claims behind proven reads: blocks, state values, parts of twins, transactions.

Each disclosed item is proven on its own. That there are no further items is proven only where the
claim's statement says so.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.receipt import Receipt, receipts_match
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.ledger.trees.state_proof import StateProof, verify_absence, verify_presence
from twinledger.core.ledger.untrusted import exact_ascii
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.block_paths import position_of
from twinledger.core.proofs.checking import leaves
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.totals import totals_in
from twinledger.core.proofs.checking.trust import check_included, errors_as
from twinledger.core.proofs.checking.twins import twin_facts
from twinledger.core.proofs.claims import (
    BlockClaim,
    BlockOutcomes,
    Claim,
    PartProof,
    PartsClaim,
    StateClaim,
    TransactionsClaim,
    ValueProof,
)
from twinledger.core.twins.models import read_model
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import twin_key
from twinledger.core.twins.tree_proof import verify_leaf

if TYPE_CHECKING:
    from twinledger.core.proofs.checking import transactions
    from twinledger.core.proofs.wording import summaries
    from twinledger.core.twins import effects as effects_module
    from twinledger.core.twins import state_kinds
else:
    transactions = deferred("twinledger.core.proofs.checking.transactions")
    effects_module = deferred("twinledger.core.twins.effects")
    state_kinds = deferred("twinledger.core.twins.state_kinds")
    summaries = deferred("twinledger.core.proofs.wording.summaries")

_HASH_BYTES = 32


def check_block(claim: BlockClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of a whole block."""
    header = check_included(head, claim.block)
    with errors_as(Code.PROOF_TRANSACTION):
        if tree_hash(claim.transactions) != header.transactions_root:
            raise LedgerError(Code.PROOF_TRANSACTION, "the block has other transactions")
        is_paired = len(claim.receipts) == len(claim.transactions)
        if not is_paired or not receipts_match(claim.receipts, header.receipts_root):
            raise LedgerError(Code.PROOF_TRANSACTION, "the block has other receipts")
        receipts = [Receipt.decode(raw) for raw in claim.receipts]
    facts = {"transactions": [_outcome(receipt) for receipt in receipts]}
    return checked_claim("block", header, facts, entries=receipts)


def checked_values(claim: StateClaim, head: Checkpoint) -> BlockHeader:
    """Checks each value of a claim by itself, and returns the header of their block."""
    header = check_included(head, claim.block)
    check_values(header, claim.values)
    return header


def check_state(claim: StateClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of state values, which may be the totals of a series."""
    header = checked_values(claim, head)
    with errors_as(Code.PROOF_STATE):
        totals = totals_in(claim)
    values = {
        exact_ascii(proof.key): None if proof.value is None else proof.value.hex()
        for proof in claim.values
    }
    facts = {"values": values} | ({"totals": totals.to_json()} if totals else {})
    return checked_claim("state", header, facts, values=claim.values, totals=totals)


def check_parts(claim: PartsClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of twins' records and their disclosed properties and relationships."""
    header = check_included(head, claim.block)
    with errors_as(Code.PROOF_STATE):
        check_ascending([twin.id.encode() for twin in claim.twins])
    twins = [checked_part(header, twin) for twin in claim.twins]
    return checked_claim(
        "parts", header, {"twins": twins}, twins=[{"twin": twin} for twin in twins]
    )


def check_transactions(claim: TransactionsClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of transactions in blocks, and of their outcomes."""
    headers = [check_included(head, block_outcomes.block) for block_outcomes in claim.blocks]
    with errors_as(Code.PROOF_TRANSACTION):
        if not headers:
            raise LedgerError(Code.PROOF_TRANSACTION, "it shows no block")
        check_ascending([header.height for header in headers])
    outcomes = [
        outcome
        for header, block_outcomes in zip(headers, claim.blocks, strict=True)
        for outcome in _checked_outcomes(header, block_outcomes)
    ]
    pairs = zip(headers, claim.blocks, strict=True)
    blocks = [
        {"header": header, "outcomes": block_outcomes.transactions}
        for header, block_outcomes in pairs
    ]
    return checked_claim("transactions", headers[-1], {"transactions": outcomes}, blocks=blocks)


def check_readable(claim: Claim) -> None:
    """Checks the records of a checked claim that only its sentences read.

    Proven reads have no sentences and decode these records themselves, so they skip this.

    Raises:
        LedgerError: PROOF_TRANSACTION or PROOF_STATE if the witnesses signed a malformed record.
    """
    with errors_as(Code.PROOF_STATE if isinstance(claim, StateClaim) else Code.PROOF_TRANSACTION):
        effects: list[bytes] = []
        if isinstance(claim, BlockClaim):
            receipts = map(Receipt.decode, claim.receipts)
            for raw, receipt in zip(claim.transactions, receipts, strict=True):
                effects += receipt.effects
                if receipt.consumed:
                    signed_transactions.authors(signed_transactions.split(raw))
        elif isinstance(claim, TransactionsClaim):
            effects += [
                raw
                for outcomes in claim.blocks
                for transaction in outcomes.transactions
                for raw in transaction.effects
            ]
        elif isinstance(claim, StateClaim):
            for record, proof in zip(summaries.models_in(claim), claim.values, strict=False):
                # Protobuf also takes None, or 1 for True, which the ledger never writes.
                fields: Any = decode(proof.value or b"")
                if read_model(record.model).encoded != encode(fields["definition"]):
                    raise LedgerError(Code.PROOF_STATE, "the record of a model")
        for raw in effects:
            effects_module.EffectRecord.decode(raw).operation()


def check_values(header: BlockHeader, disclosed: Sequence[ValueProof]) -> None:
    """Checks state values, which must be in order, or raises PROOF_STATE."""
    with errors_as(Code.PROOF_STATE):
        check_ascending([value_proof.key for value_proof in disclosed])
        for proof in disclosed:
            check_value(header, proof)


def check_value(header: BlockHeader, disclosed: ValueProof) -> None:
    """Checks a state value, or its absence, under a block's state root."""
    state_kinds.state_leaf_kind(disclosed.key, Code.PROOF_STATE)
    proof = StateProof.decode(disclosed.proof)
    if disclosed.value is None:
        verify_absence(header.state_root, disclosed.key, proof)
    else:
        verify_presence(header.state_root, disclosed.key, disclosed.value, proof)


def checked_part(header: BlockHeader, disclosed: PartProof) -> dict[str, Any]:
    """Checks a twin's record and its `disclosed` leaves, and returns them as JSON."""
    with errors_as(Code.PROOF_STATE):
        twin_id = names.twin_id(disclosed.id)
        proof = StateProof.decode(disclosed.proof)
        verify_presence(header.state_root, twin_key(twin_id), disclosed.record, proof)
        twin = TwinRecord.decode(twin_id, disclosed.record)
    with errors_as(Code.PROOF_PROPERTY):
        check_ascending([leaf_proof.leaf.key for leaf_proof in disclosed.leaves])
        for leaf_proof in disclosed.leaves:
            leaf = leaves.twin_leaf(leaf_proof.leaf)
            verify_leaf(twin.property_root, leaf, StateProof.decode(leaf_proof.proof))
    return {
        **twin_facts(twin),
        **leaves.leaves_json(tuple(leaf_proof.leaf for leaf_proof in disclosed.leaves)),
    }


def _checked_outcomes(header: BlockHeader, disclosed: BlockOutcomes) -> list[dict[str, Any]]:
    checked = [
        transactions.check_outcome(header, transaction) for transaction in disclosed.transactions
    ]
    with errors_as(Code.PROOF_TRANSACTION):
        check_ascending(
            [
                position_of(e.sides, len(e.receipt_path) // _HASH_BYTES)
                for e in disclosed.transactions
            ]
        )
    return [
        {"height": header.height, "authors": list(authors), **_outcome(receipt)}
        for receipt, authors in checked
    ]


def check_ascending(keys: Iterable[Any]) -> None:
    """Raises PROOF_INVALID unless the keys ascend strictly."""
    if not all(key < other for key, other in pairwise(keys)):
        raise LedgerError(Code.PROOF_INVALID, "its entries are out of order or duplicated")


def _outcome(receipt: Receipt) -> dict[str, Any]:
    return {"transaction_id": receipt.transaction_id.hex(), "outcome": str(receipt.outcome)}
