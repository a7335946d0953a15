"""The keys of a twin's records in the agreed state. Ids contain no '/', so keys never collide.

A twin's own record is a leaf of the state tree. Its properties and relationships are leaves of the
twin's own tree, where they have other keys: see ``state_kinds``.
"""

from __future__ import annotations

from twinledger.core.ledger.names import RelationshipName, Section, TwinId

TWINS = b"twin/"
PROPERTIES = b"property/"
RELATIONSHIPS = b"relationship/"
TELEMETRY = b"telemetry/"


def twin_key(twin_id: TwinId) -> bytes:
    """Returns the state key of a twin's own record."""
    return f"twin/{twin_id}".encode()


def property_key(twin_id: TwinId, section: Section, path: str) -> bytes:
    """Returns the state key of a property."""
    return f"property/{twin_id}/{section}/{path}".encode()


def relationship_key(twin_id: TwinId, name: RelationshipName, target_id: TwinId) -> bytes:
    """Returns the state key of a relationship."""
    return f"relationship/{twin_id}/{name}/{target_id}".encode()


def relationship_leaf_key(name: RelationshipName, target_id: TwinId) -> bytes:
    """Returns the key of a relationship in its twin's tree."""
    return f"relationship/{name}/{target_id}".encode()


def series_key(twin_id: TwinId, series: str) -> bytes:
    """Returns the state key of a series."""
    return f"telemetry/{twin_id}/{series}".encode()


def series_leaf_key(series: str) -> str:
    """Returns the key of a series in its twin's tree, which is also its path in access rules."""
    return f"telemetry/{series}"
