"""Telling what disclosed leaves of a twin's tree say, once hashes have pinned them."""

from __future__ import annotations

from typing import Any

from twinledger.ledger.canonical import CanonicalValue, Timestamp, decode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.json_form import value_to_json
from twinledger.proofs.claims import DisclosedLeaf
from twinledger.twins import state_kinds
from twinledger.twins.tree import TwinLeaf


def twin_leaf(leaf: DisclosedLeaf) -> TwinLeaf:
    """The leaf as the twin's tree hashes it."""
    return TwinLeaf(leaf.key, leaf.salt, leaf.record)


def shown(leaf: DisclosedLeaf) -> dict[str, Any]:
    """One leaf for programs: what it says, who wrote it, and both clocks.

    Raises:
        LedgerError: PROOF_PROPERTY, when its record is none.
    """
    key = leaf.key.decode("ascii", "backslashreplace")
    record = _record(leaf)
    origin = record.pop("origin")
    return {"key": key, **{name: value_to_json(item) for name, item in record.items()}, **origin}


def all_shown(leaves: tuple[DisclosedLeaf, ...]) -> dict[str, Any]:
    """All leaves for programs, in one list for each kind; PROOF_PROPERTY for an unknown kind."""
    found: dict[str, Any] = {kind.plural: [] for kind in state_kinds.TABLE.leaf_kinds}
    for leaf in leaves:
        found[state_kinds.twin_leaf_kind(leaf.key, Code.PROOF_PROPERTY).plural].append(shown(leaf))
    return found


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
            raise LedgerError(Code.PROOF_PROPERTY, "a leaf's record is none of the twin's")


def _microseconds(time: CanonicalValue) -> int | None:
    return time.us if isinstance(time, Timestamp) else None
