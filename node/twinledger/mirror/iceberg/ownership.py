"""Ties a location to one database, because its writer deletes the files that it does not know.

The store's marker has the lake's id and last revision. A database that lacks this commit, or a copy
of the mirror's folder, stays out until an operator has it adopt the lake.
"""

import json
import secrets
from pathlib import Path
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.lake_index import TABLES, LakeState
from twinledger.mirror.iceberg.stores import MARKER, Store, parse_location
from twinledger.mirror.lake.copies import LakeLink

_VERSION: Final = 1
_FREE: Final = b"{}"
_DROP: Final = "give the lake up with the mirror's command drop-lake"


def chosen_location(mirror_folder: Path, typed: str | None) -> str | None:
    """Returns where a mirror keeps its tables. It goes on without --lake: erasures need that."""
    link = LakeLink.load(mirror_folder)
    if typed is None:
        return link.location if link else None
    location = parse_location(typed)
    if location[0] == "/" and Path(location).resolve().is_relative_to(mirror_folder.resolve()):
        detail = "--lake must be outside the mirror's folder, whose backups no erasure reaches"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    if link and link.location != location:
        raise located_elsewhere(link.location)
    return location


def located_elsewhere(location: str) -> LedgerError:
    """Returns the error for a second lake. No erasure would reach the first."""
    remedy = f"Name that one with --lake, or first {_DROP}."
    return LedgerError(Code.CONFIG_INVALID, f"this mirror's lake is {location}", next_step=remedy)


def require_original(store: Store, mirror_folder: Path) -> LakeLink | None:
    """Returns a folder's link, if it has one. Raises DATABASE_FOREIGN for a copy."""
    link = LakeLink.load(mirror_folder)
    if link and link.inode != mirror_folder.stat().st_ino:
        raise _taken(store, "belongs to the mirror of which this folder is a copy")
    return link


def require_free(store: Store, *, may_be_new: bool) -> None:
    """Raises unless a lake can begin in a store."""
    marker = read_marker(store) if store.get(MARKER, 0, 1) or not may_be_new else {}
    if marker and not may_be_new:
        raise _taken(store)
    if marker or any(map(store.sizes, TABLES)):
        detail = f"{store.url} has other tables; give each mirror an empty folder or prefix"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    store.put(MARKER, _FREE)


def read_marker(store: Store) -> dict[str, Any]:
    """Returns the marker, which is empty in a free store. Raises LAKE_UNAVAILABLE."""
    if (raw := store.get(MARKER, 0, 1_000)) is None:
        detail = f"{store.url} lacks its {MARKER}; mount or restore it, or {_DROP} --abandon"
        raise LedgerError(Code.LAKE_UNAVAILABLE, detail)
    try:
        marker = dict(json.loads(raw))
    except ValueError, TypeError:
        marker = {"version": None}
    if marker and (marker.get("version") != _VERSION or type(marker.get("revision")) is not int):
        detail = f"the {MARKER} of {store.url} is damaged, or of a newer release"
        raise LedgerError(Code.LAKE_UNAVAILABLE, detail)
    return marker


def require_own(store: Store, state: LakeState | None, marker: Any = None) -> bool:
    """Raises DATABASE_FOREIGN unless a database has the store's last commit.

    Returns whether the marker has the database's last commit too.
    """
    marker = read_marker(store) if marker is None else marker
    if state and not marker and not state.revision:
        return False
    if not state or marker.get("lake_id") != state.lake_id or marker["revision"] > state.revision:
        raise _taken(store)
    return bool(marker["revision"] == state.revision)


def stamp(store: Store, state: LakeState) -> None:
    """Writes the marker, after the database has this state."""
    marker = {"version": _VERSION, "lake_id": state.lake_id, "revision": state.revision}
    store.put(MARKER, json.dumps(marker).encode())


def renamed(state: LakeState | None, location: str) -> LakeState:
    """Returns a lake under a new id, which no other database has."""
    return (state or LakeState("", location))._replace(lake_id=secrets.token_hex(16))


def release(store: Store, state: LakeState | None) -> None:
    """Deletes all tables, and frees the location."""
    if read_marker(store):
        require_own(store, state)
        for name in TABLES:
            store.delete(name, lambda _: True)
        store.put(MARKER, _FREE)


def _taken(
    store: Store, why: str = "has a commit that this mirror's database lacks"
) -> LedgerError:
    problem = f"{store.url} {why}"
    remedy = "If this mirror replaces the one that made it, stop it and run its command adopt-lake."
    detail = f"{problem}. {remedy}"
    message = f"{problem}."
    return LedgerError(Code.DATABASE_FOREIGN, detail, message=message, next_step=remedy)
