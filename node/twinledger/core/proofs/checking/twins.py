"""Checks the claims about a head and about one twin, under a certified head.

Each check raises a LedgerError with the claim's own code, or returns what is proven. Bytes are
interpreted only after their hash has been checked: any fault in them is then the ledger's own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.state_proof import StateProof, verify_absence, verify_presence
from twinledger.core.proofs.checking import leaves
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.trust import check_included, errors_as, read_consortium
from twinledger.core.proofs.claims import (
    AbsentClaim,
    HeadClaim,
    PropertyClaim,
    SilenceClaim,
    TwinClaim,
    TwinProof,
)
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import twin_key
from twinledger.core.twins.tree import TwinLeaf
from twinledger.core.twins.tree_proof import verify_leaf, verify_leaves, verify_no_leaf

if TYPE_CHECKING:
    from twinledger.core.proofs.checking import openings
    from twinledger.core.proofs.wording import shapes
else:
    openings = deferred("twinledger.core.proofs.checking.openings")
    shapes = deferred("twinledger.core.proofs.wording.shapes")


def check_head(claim: HeadClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of a head: its newest block, and the consortium after it."""
    header = check_included(head, claim.block)
    if header.height != head.height:
        raise LedgerError(Code.PROOF_INCLUSION, "the block is not the newest that was signed")
    consortium = read_consortium(header, claim.consortium)
    facts = {
        "consortium": consortium.name,
        "members": [member.name for member in consortium.members],
        "set_number": consortium.set_number,
        "epoch": consortium.epoch,
    }
    return checked_claim("head", header, facts, consortium=consortium)


def check_twin(claim: TwinClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of a whole twin."""
    header, twin, content = whole_twin(claim.id, claim.twin, claim.leaves, head)
    whole = {**twin_facts(twin), **content}
    return checked_claim("twin", header, {"twin": whole}, **shapes.twin_leaves(whole))


def check_property(claim: PropertyClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of one property or relationship of a twin, or of its absence."""
    header, twin = checked_twin(claim.id, claim.twin, head)
    with errors_as(Code.PROOF_PROPERTY):
        leaves.check_leaf_key(claim.key)
        proof = StateProof.decode(claim.proof)
        if claim.leaf is None:
            verify_no_leaf(twin.property_root, claim.key, proof)
        elif claim.leaf.key != claim.key:
            raise LedgerError(Code.PROOF_PROPERTY, "it proves another entry")
        else:
            verify_leaf(twin.property_root, leaves.twin_leaf(claim.leaf), proof)
    leaf = None if claim.leaf is None else leaves.leaf_json(claim.leaf)
    facts = {"twin": twin_facts(twin), "key": claim.key.decode("ascii"), "leaf": leaf}
    if claim.opening:
        facts["opening"] = openings.checked_opening(claim, head)
    return checked_claim("property", header, facts, **shapes.of_property(facts))


def check_absent(claim: AbsentClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim that a twin did not exist."""
    header = check_included(head, claim.block)
    with errors_as(Code.PROOF_STATE):
        key = twin_key(names.twin_id(claim.id))
        verify_absence(header.state_root, key, StateProof.decode(claim.proof))
    return checked_claim("absent", header, {"twin_id": claim.id}, id=claim.id)


def check_silence(claim: SilenceClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim that a twin had no update between two blocks."""
    first_header, first = checked_twin(claim.id, claim.first, head)
    header, last = checked_twin(claim.id, claim.last, head)
    if first_header.height >= header.height:
        raise LedgerError(Code.PROOF_SILENCE, "the first block is not before the last")
    if (first.version, first.history_head) != (last.version, last.history_head):
        raise LedgerError(Code.PROOF_SILENCE, "its version or history changed")
    twin = twin_facts(last)
    facts = {"twin": twin, "from_height": first_header.height, "to_height": header.height}
    return checked_claim("silence", header, facts, twin=twin, first_header=first_header)


def checked_twin(
    twin_id: str, twin_proof: TwinProof, head: Checkpoint
) -> tuple[BlockHeader, TwinRecord]:
    """Checks a twin's record under the state root of a block that the head includes.

    Raises:
        LedgerError: PROOF_INCLUSION, PROOF_STATE.
    """
    header = check_included(head, twin_proof.block)
    with errors_as(Code.PROOF_STATE):
        checked: TwinId = names.twin_id(twin_id)
        proof = StateProof.decode(twin_proof.proof)
        verify_presence(header.state_root, twin_key(checked), twin_proof.record, proof)
        return header, TwinRecord.decode(checked, twin_proof.record)


def checked_leaves(
    twin_id: str, twin_proof: TwinProof, disclosed: tuple[Any, ...], head: Checkpoint
) -> tuple[BlockHeader, TwinRecord]:
    """Checks a twin's record as `checked_twin` does, and that it has exactly these leaves.

    Raises:
        LedgerError: PROOF_INCLUSION, PROOF_STATE, PROOF_PROPERTY.
    """
    header, twin = checked_twin(twin_id, twin_proof, head)
    tree_leaves: list[TwinLeaf] = [leaves.twin_leaf(leaf) for leaf in disclosed]
    if tree_leaves != sorted(tree_leaves):
        raise LedgerError(Code.PROOF_PROPERTY, "its entries are not in the order of keys")
    with errors_as(Code.PROOF_PROPERTY):
        verify_leaves(twin.property_root, tree_leaves)
    return header, twin


def whole_twin(
    twin_id: str, twin_proof: TwinProof, disclosed: tuple[Any, ...], head: Checkpoint
) -> tuple[BlockHeader, TwinRecord, dict[str, Any]]:
    """Checks a twin with all its leaves; returns the header, the twin and its content.

    The content, with `twin_facts`, is the JSON form that a twin has in the SDK.

    Raises:
        LedgerError: PROOF_INCLUSION, PROOF_STATE, PROOF_PROPERTY.
    """
    header, twin = checked_leaves(twin_id, twin_proof, disclosed, head)
    content = leaves.leaves_json(disclosed)
    by_path = {
        section.value: {
            leaf["path"]: leaf["value"]
            for leaf in content["properties"]
            if leaf["section"] == section
        }
        for section in names.Section
    }
    return header, twin, {**content, "height": header.height, "partial": False, **by_path}


def twin_facts(twin: TwinRecord) -> dict[str, Any]:
    """Returns a twin's record as JSON."""
    return {
        "id": twin.twin_id,
        "version": twin.version,
        "owner": twin.owner,
        "model": twin.model,
        "retired": twin.retired,
        "successor": twin.successor_id,
        "history_head": twin.history_head.hex(),
    }
