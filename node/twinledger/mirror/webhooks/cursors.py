"""A webhook's stored position: a small file that outlives the mirror's database."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter, ValidationError

from twinledger.files import durable
from twinledger.files.user_files import errors_naming
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.webhooks.events import Position

CURSORS_FOLDER: Final = "webhooks"
"""The folder of these files, in the mirror's folder."""
FORMAT: Final = 1


@dataclass(frozen=True, slots=True)
class StoredCursor:
    """How far a webhook has come.

    Attributes:
        chain_id: The chain, in hex.
        after: The entry's `after` when it was last read. Only a new number moves the position.
        added_at_us: When the webhook was added.
        position: Every event up to it was delivered. None until the block at `added_at_us` is
            known, which may need a whole copy of the ledger.
    """

    chain_id: str
    after: int | None
    added_at_us: int
    position: Position | None
    format: int = FORMAT


_ADAPTER: Final = TypeAdapter(StoredCursor)


def load(path: Path) -> StoredCursor | None:
    """Returns the cursor in a file, or None if there is no file. Raises CONFIG_INVALID."""
    with errors_naming(path):
        try:
            cursor = _ADAPTER.validate_json(path.read_bytes(), strict=True)
        except FileNotFoundError:
            return None
        except ValidationError:
            cursor = None
    if cursor is None or cursor.format != FORMAT:
        detail = f"{path} is damaged or of a newer version; set `after` and delete the file"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return cursor


def save(path: Path, cursor: StoredCursor) -> None:
    """Replaces the file durably, or raises CONFIG_INVALID."""
    with errors_naming(path):
        path.parent.mkdir(mode=0o700, exist_ok=True)
        durable.replace(path, json.dumps(asdict(cursor)).encode(), sole_writer=True, private=True)
