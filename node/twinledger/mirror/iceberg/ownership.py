"""Ties a location to one mirror. Its writer deletes files that it does not know."""

import json
import secrets
from pathlib import Path
from typing import Any, Final

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.database.lake_index import TABLES
from twinledger.mirror.iceberg.stores import Store, parse_location
from twinledger.mirror.lake.copies import LakeLink
from twinledger.mirror.lake.manifest import FOLDER_NAME
from twinledger.mirror.lake.messages import mirror_name

_MARKER: Final = "twinledger.json"
_VERSION: Final = 1
_DROP: Final = "give the lake up with the mirror's command drop-lake"


def chosen_location(mirror_folder: Path, typed: str | None) -> str | None:
    """Returns where a mirror keeps its tables. It goes on without --lake: erasures need that."""
    link = LakeLink.load(mirror_folder)
    if typed is None:
        return link.location if link else None
    location = parse_location(typed)
    if Path(location).resolve().is_relative_to(mirror_folder.resolve() / FOLDER_NAME):
        detail = f"--lake: {location} is for the mirror's own files; name another folder"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    if link and link.location != location:
        raise located_elsewhere(link.location)
    return location


def located_elsewhere(location: str) -> LedgerError:
    """Returns the error for a second lake. No erasure would reach the first."""
    remedy = f"Name that one with --lake, or first {_DROP}."
    return LedgerError(Code.CONFIG_INVALID, f"this mirror's lake is {location}", next_step=remedy)


def claim(
    store: Store, location: str, mirror_folder: Path, lake_id: str | None, *, has_history: bool
) -> tuple[LakeLink, str]:
    """Makes sure that a store is this mirror's, and returns its link and the lake's id.

    `lake_id` is the database's. A mirror keeps its lake if it loses its folder or its database,
    but not if the tables may have samples of blocks that a new database lacks.
    """
    link, marker, name = LakeLink.load(mirror_folder), _marker(store), mirror_name(mirror_folder)
    if not marker:
        if link or lake_id:
            raise _vanished(store)
        if any(map(store.sizes, TABLES)):
            raise _foreign(store, "has other files in the folders of its tables")
    elif marker["mirror"] != name:
        if link or marker["lake_id"] != lake_id:
            raise _foreign(store, "belongs to another mirror")
    elif link and marker["lake_id"] != lake_id and not has_history:
        problem = f"may have samples that this database lacks; restore that, or {_DROP}"
        raise LedgerError(Code.LAKE_UNAVAILABLE, f"{store.url} {problem}")
    lake_id = lake_id or secrets.token_hex(16)
    if marker != (own := {"version": _VERSION, "lake_id": lake_id, "mirror": name}):
        store.put(_MARKER, json.dumps(own).encode())
    if link is None:
        link = LakeLink(location, secrets.token_hex(16))
        link.save(mirror_folder)
    return link, lake_id


def require_present(store: Store) -> str:
    """Returns the name of a store's mirror, or raises LAKE_UNAVAILABLE."""
    if not (marker := _marker(store)):
        raise _vanished(store)
    return str(marker["mirror"])


def require_own(store: Store, mirror_folder: Path) -> None:
    """Raises unless the store is there, and is this mirror's."""
    if require_present(store) != mirror_name(mirror_folder):
        raise _foreign(store, "belongs to another mirror")


def release(store: Store, mirror_folder: Path) -> None:
    """Deletes all tables, and frees the location."""
    if store.get(_MARKER, 0, 3) != b"{}":
        require_own(store, mirror_folder)
        for name in TABLES:
            store.delete(name, lambda _: True)
        store.put(_MARKER, b"{}")


def _marker(store: Store) -> dict[str, Any]:
    try:
        marker = dict(json.loads(store.get(_MARKER, 0, 1_000) or b"{}"))
    except (ValueError, TypeError):
        marker = {"version": None}
    if marker and (marker.get("version") != _VERSION or {"lake_id", "mirror"} - marker.keys()):
        raise _foreign(store, f"has a {_MARKER} that is damaged or of a newer release")
    return marker


def _vanished(store: Store) -> LedgerError:
    detail = f"{store.url} lacks its {_MARKER}; mount or restore it, or {_DROP} --abandon"
    return LedgerError(Code.LAKE_UNAVAILABLE, detail)


def _foreign(store: Store, problem: str) -> LedgerError:
    remedy = "Give each mirror an empty folder or prefix of its own."
    return LedgerError(Code.CONFIG_INVALID, f"{store.url} {problem}", next_step=remedy)
