"""Counts that follow from a twin's records, kept beside them so that execution never scans.

They are in no tree: whoever has the records can count again, as the installation of a snapshot
does. Keys are those of the state, cut where the counted records part:

* ``property/ID/SECTION/FOLDER``: the properties and folders right in a folder of paths; a path with
  a count has properties below it;
* ``relationship/ID``: the outgoing relationships of a twin;
* ``incoming/ID/MEMBER``: those to a twin that identities of a member made.
"""

from __future__ import annotations

from collections.abc import Iterator

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import MemberName, TwinId, member_of
from twinledger.ledger.state import StateDraft
from twinledger.twins.records import Origin, relationship_origin

_SECTION_DEPTH = 2
"""Slashes in the key of a section, the folder that is never counted."""


def add_property(state: StateDraft, key: bytes) -> None:
    """Counts a property that appears at a key of the state.

    Raises:
        LedgerError: PATH_CONFLICT, when it would lie below another, or above: a reader could not
            show them as one tree.
    """
    if state.tally(key):
        raise LedgerError(Code.PATH_CONFLICT, f"other properties lie below {_path(key)}")
    for folder in _folders(key):
        if state.count(folder, 1) > 1:
            return  # it was there, and so were those above it
        if state.get(folder) is not None:
            raise LedgerError(Code.PATH_CONFLICT, f"{_path(key)} lies below {_path(folder)}")


def remove_property(state: StateDraft, key: bytes) -> None:
    """Counts a property no more."""
    for folder in _folders(key):
        if state.count(folder, -1):
            return


def count_relationship(
    state: StateDraft, source_id: TwinId, target_id: TwinId, maker: MemberName, by: int
) -> int:
    """Counts a relationship that appears or disappears.

    Returns:
        How many the source has now, or the target has from its maker, whichever is more.
    """
    outgoing = state.count(f"relationship/{source_id}".encode(), by)
    return max(outgoing, state.count(f"incoming/{target_id}/{maker}".encode(), by))


def maker_of(origin: Origin) -> MemberName:
    """The member that a relationship counts for: its first author's."""
    return member_of(origin.authors[0])


def add_relationship(state: StateDraft, key: bytes, raw: bytes) -> None:
    """Counts a relationship, given its key and record in the state."""
    _, source_id, _, target_id = key.decode().split("/")
    maker = maker_of(relationship_origin(raw))
    count_relationship(state, TwinId(source_id), TwinId(target_id), maker, 1)


def _folders(key: bytes) -> Iterator[bytes]:
    """The folders that a property's key lies in, the deepest first."""
    for _ in range(key.count(b"/") - _SECTION_DEPTH - 1):
        key = key.rpartition(b"/")[0]
        yield key


def _path(key: bytes) -> str:
    return key.split(b"/", 3)[3].decode()
