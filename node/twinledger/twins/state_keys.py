"""Where the agreed state keeps what belongs to a twin. Ids hold no '/', so keys never collide.

A twin's own record is a leaf of the state tree. Its properties and relationships are leaves of the
twin's own tree, which has keys of its own: ``property/ID/reported/PATH`` in the state is
``reported/PATH`` there, and ``relationship/ID/NAME/TARGET`` is ``relationship/NAME/TARGET``.
"""

from __future__ import annotations

from twinledger.ledger.names import RelationshipName, Section, TwinId

TWINS = b"twin/"
PROPERTIES = b"property/"
RELATIONSHIPS = b"relationship/"


def twin_key(twin_id: TwinId) -> bytes:
    """The twin's own leaf."""
    return f"twin/{twin_id}".encode()


def properties_prefix(twin_id: TwinId) -> bytes:
    """Before the keys of all of a twin's properties."""
    return f"property/{twin_id}/".encode()


def property_key(twin_id: TwinId, section: Section, path: str) -> bytes:
    """One property's record."""
    return f"property/{twin_id}/{section.value}/{path}".encode()


def property_leaf_key(section: Section, path: str) -> bytes:
    """One property's leaf in its twin's tree."""
    return f"{section.value}/{path}".encode()


def relationships_prefix(twin_id: TwinId) -> bytes:
    """Before the keys of all of a twin's outgoing relationships."""
    return f"relationship/{twin_id}/".encode()


def relationship_key(twin_id: TwinId, name: RelationshipName, target_id: TwinId) -> bytes:
    """One relationship's record."""
    return f"relationship/{twin_id}/{name}/{target_id}".encode()


def relationship_leaf_key(name: RelationshipName, target_id: TwinId) -> bytes:
    """One relationship's leaf in its twin's tree."""
    return f"relationship/{name}/{target_id}".encode()
