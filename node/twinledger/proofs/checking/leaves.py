"""Converts the disclosed leaves of a twin's tree to JSON, after their hashes were checked."""

from __future__ import annotations

from typing import Any

from twinledger.ledger.canonical import CanonicalValue, Timestamp, decode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.json_form import value_to_json
from twinledger.proofs.claims import DisclosedLeaf
from twinledger.twins import state_kinds
from twinledger.twins.tree import TwinLeaf


def twin_leaf(leaf: DisclosedLeaf) -> TwinLeaf:
    """Returns the leaf in the form that the twin's tree hashes."""
    return TwinLeaf(leaf.key, leaf.salt, leaf.record)


def leaf_json(leaf: DisclosedLeaf) -> dict[str, Any]:
    """Returns one leaf as JSON: its content, its authors, the block time and the observed time.

    Raises:
        LedgerError: PROOF_PROPERTY if its record is malformed.
    """
    key = leaf.key.decode("ascii", "backslashreplace")
    record = _record(leaf)
    origin = record.pop("origin")
    return {"key": key, **{name: value_to_json(item) for name, item in record.items()}, **origin}


def leaves_json(leaves: tuple[DisclosedLeaf, ...]) -> dict[str, Any]:
    """Returns leaves as JSON, one list for each kind; PROOF_PROPERTY for an unknown kind."""
    by_kind: dict[str, Any] = {kind.plural: [] for kind in state_kinds.TABLE.leaf_kinds}
    for leaf in leaves:
        by_kind[state_kinds.twin_leaf_kind(leaf.key, Code.PROOF_PROPERTY).plural].append(
            leaf_json(leaf)
        )
    return by_kind


def _record(leaf: DisclosedLeaf) -> dict[str, Any]:
    try:
        record: CanonicalValue = decode(leaf.record)
    except LedgerError as error:
        raise LedgerError(Code.PROOF_PROPERTY, error.detail) from None
    match record:
        case {
            "origin": {
                "authors": list(authors),
                "transaction": bytes(transaction),
                "height": int(height),
                "block_time": block_time,
                "observed_at": observed_at,
            },
            **rest,
        }:
            origin = {
                "authors": value_to_json(authors),
                "transaction_id": transaction.hex(),
                "height": height,
                "block_time_us": _microseconds(block_time),
                "observed_at_us": _microseconds(observed_at),
            }
            return {"origin": origin, **{str(name): item for name, item in rest.items()}}
        case _:
            raise LedgerError(Code.PROOF_PROPERTY, "an entry's record is malformed")


def _microseconds(time: CanonicalValue) -> int | None:
    return time.us if isinstance(time, Timestamp) else None
