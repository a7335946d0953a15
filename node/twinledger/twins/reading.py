"""Reading twins from a state."""

from __future__ import annotations

from collections.abc import Iterator

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import PropertyPath, RelationshipName, Section, TwinId
from twinledger.ledger.state import SortedState, StateView
from twinledger.twins import state_keys
from twinledger.twins.records import Property, Relationship, Series, TwinRecord


def find_twin(state: StateView, twin_id: TwinId) -> TwinRecord | None:
    """Returns a twin, or None if none with this id was ever created."""
    raw = state.get(state_keys.twin_key(twin_id))
    return None if raw is None else TwinRecord.decode(twin_id, raw)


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


def properties(state: SortedState, twin_id: TwinId) -> tuple[Property, ...]:
    """Returns a twin's properties in byte order of section (desired, reported) and path."""
    prefix = state_keys.properties_prefix(twin_id)
    return tuple(
        [_read_property(key[len(prefix) :].decode(), raw) for key, raw in state.scan(prefix)]
    )


def _read_property(suffix: str, raw: bytes) -> Property:
    section, _, path = suffix.partition("/")
    return Property.decode(PropertyPath(path), Section(section), raw)


def relationships(state: SortedState, twin_id: TwinId) -> tuple[Relationship, ...]:
    """Returns a twin's outgoing relationships in byte order of name and target."""
    prefix = state_keys.relationships_prefix(twin_id)
    return tuple(
        [_read_relationship(key[len(prefix) :].decode(), raw) for key, raw in state.scan(prefix)]
    )


def _read_relationship(suffix: str, raw: bytes) -> Relationship:
    name, _, target_id = suffix.partition("/")
    return Relationship.decode(RelationshipName(name), TwinId(target_id), raw)


def series(state: SortedState, twin_id: TwinId) -> tuple[Series, ...]:
    """Returns a twin's series in byte order of their names."""
    prefix = state_keys.series_key(twin_id, "")
    return tuple(
        [Series.decode(key[len(prefix) :].decode(), raw) for key, raw in state.scan(prefix)]
    )
