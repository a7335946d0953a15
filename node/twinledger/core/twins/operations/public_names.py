"""Finds the names in a value that have no public value yet.

Each field of an object is a name of its own, whether the object is stored whole or by fields.
"""

from functools import lru_cache
from typing import Final

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.escapes import escape_segment, segment_name
from twinledger.core.ledger.names import Section, TwinId
from twinledger.core.ledger.state import CountedState, split_leaf
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins import state_keys, tallies
from twinledger.core.twins.records import PROPERTY_FORM

_ABSENT: Final = object()


def first_new_path(
    state: CountedState, twin_id: TwinId, section: Section, path: str, value: CanonicalValue
) -> str | None:
    """Returns the path of a value, or of its first field, at which the twin has nothing public."""
    stored = _public_value(state, twin_id, section, path)
    if stored is not _ABSENT:
        return _first_new_field(stored, path, value)
    is_stored_by_fields = tallies.meets_property(state, twin_id, f"{section}/{path}")
    if not (is_stored_by_fields and isinstance(value, dict)):
        return path
    for key, field in value.items():
        field_path = f"{path}/{_segment(key)}"
        if new_path := first_new_path(state, twin_id, section, field_path, field):
            return new_path
    return None


def _first_new_field(stored: object, path: str, value: CanonicalValue) -> str | None:
    if not isinstance(value, dict):
        return None
    for key, field in value.items():
        field_path = f"{path}/{_segment(key)}"
        if not (isinstance(stored, dict) and key in stored):
            return field_path
        if new_path := _first_new_field(stored[key], field_path, field):
            return new_path
    return None


def _segment(key: str) -> str:
    """Returns a key as the segment of a path. One that fits no segment is only ever quoted."""
    with suppress_codes(Code.BAD_PATH):
        return escape_segment(key)
    return excerpt(key)


def _public_value(state: CountedState, twin_id: TwinId, section: Section, path: str) -> object:
    """Returns the property at a path, or that field of an object above it; else `_ABSENT`."""
    segments = path.split("/")
    for depth in range(len(segments), 0, -1):
        raw = state.get(state_keys.property_key(twin_id, section, "/".join(segments[:depth])))
        if raw is not None:
            return _field(_value_of(raw), segments[depth:])
    return _ABSENT


def _field(value: object, segments: list[str]) -> object:
    for segment in segments:
        if not isinstance(value, dict):
            return _ABSENT
        value = value.get(segment if segment in value else segment_name(segment), _ABSENT)
    return value


@lru_cache(16)
def _value_of(record: bytes) -> object:
    """One request can name a thousand fields of the same object."""
    return split_leaf(PROPERTY_FORM, record)[-1]
