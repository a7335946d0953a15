"""A twin's leaves in a state, as reads show them."""

from typing import Any

from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import SortedState
from twinledger.core.twins.commands import Command
from twinledger.core.twins.records import Property, Series
from twinledger.core.twins.state_kinds import (
    COMMAND,
    PROPERTY,
    SERIES,
    TwinLeafKind,
    leaf_records,
    twin_content,
)


def _of_kind(state: SortedState, twin_id: TwinId, kind: TwinLeafKind) -> tuple[Any, ...]:
    return tuple(twin_content(twin_id, leaf_records(state.scan, twin_id, [kind]))[kind.plural])


def properties(state: SortedState, twin_id: TwinId) -> tuple[Property, ...]:
    return _of_kind(state, twin_id, PROPERTY)


def series(state: SortedState, twin_id: TwinId) -> tuple[Series, ...]:
    return _of_kind(state, twin_id, SERIES)


def commands(state: SortedState, twin_id: TwinId) -> tuple[Command, ...]:
    return tuple(sorted(_of_kind(state, twin_id, COMMAND), key=lambda each: each.number))
