"""Reading twins from a state."""

from __future__ import annotations

from collections.abc import Iterator
from typing import cast

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import Overlay, SortedState, StateView
from twinledger.core.twins import state_keys
from twinledger.core.twins.records import Relationship, TwinRecord
from twinledger.core.twins.state_kinds import RELATIONSHIP, leaf_records, twin_content


def find_twin(state: StateView, twin_id: TwinId) -> TwinRecord | None:
    """Returns a twin, or None if none with this id was ever created."""
    key = state_keys.twin_key(twin_id)
    entry = state.entry(key) if isinstance(state, Overlay) else state.get(key)
    if isinstance(entry, bytes):
        return TwinRecord.decode(twin_id, entry)
    return cast("TwinRecord | None", entry)


def load_twin(state: StateView, twin_id: TwinId) -> TwinRecord:
    """Returns a twin that must exist.

    Raises:
        LedgerError: TWIN_NOT_FOUND.
    """
    twin = find_twin(state, twin_id)
    if twin is None:
        raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
    return twin


def load_active_twin(state: StateView, twin_id: TwinId) -> TwinRecord:
    """Returns a twin that must exist and not be retired.

    Raises:
        LedgerError: TWIN_NOT_FOUND or TWIN_RETIRED.
    """
    twin = load_twin(state, twin_id)
    if twin.retired:
        raise LedgerError(Code.TWIN_RETIRED, twin_id)
    return twin


def twins(state: SortedState, prefix: str = "") -> Iterator[TwinRecord]:
    """Yields the twins whose ids begin with the prefix, in byte order of their ids."""
    for key, raw in state.scan(state_keys.TWINS + prefix.encode()):
        yield TwinRecord.decode(TwinId(key[len(state_keys.TWINS) :].decode()), raw)


def relationships(state: SortedState, twin_id: TwinId) -> tuple[Relationship, ...]:
    """Returns a twin's outgoing relationships in byte order of name and target."""
    leaves = leaf_records(state.scan, twin_id, [RELATIONSHIP])
    return tuple(twin_content(twin_id, leaves)[RELATIONSHIP.plural])
