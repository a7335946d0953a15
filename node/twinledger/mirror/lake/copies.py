"""Files that tell the lake's writer how far Iceberg tables and episodes have applied erasures."""

import json
import secrets
import sqlite3
from contextlib import closing, suppress
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from sqlalchemy import Connection

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.lake.manifest import Manifest
from twinledger.system.files import durable, paths
from twinledger.system.files.user_files import errors_naming

LINK_FILE: Final = "iceberg.json"
EPISODES_FILE: Final = "private-episodes.sqlite"
_PURGE_FILE: Final = "purged.json"
_WAIT_S: Final = 0.2


class LakeLink(NamedTuple):
    """Where a mirror keeps Iceberg tables. The file exists before any sample goes there.

    `inode` is that of the mirror's folder, and so differs in a copy.
    """

    location: str
    secret: str
    inode: int

    @classmethod
    def new(cls, mirror_folder: Path, location: str) -> "LakeLink":
        """Returns one for a folder that exists."""
        return cls(location, secrets.token_hex(16), mirror_folder.stat().st_ino)

    def save(self, mirror_folder: Path) -> None:
        """Stores it in the mirror's folder."""
        with errors_naming(path := mirror_folder / LINK_FILE):
            durable.replace(path, json.dumps(self._asdict()).encode(), private=True)

    @classmethod
    def load(cls, mirror_folder: Path) -> "LakeLink | None":
        """Returns it, if there is one. Raises CONFIG_INVALID."""
        with errors_naming(path := mirror_folder / LINK_FILE):
            try:
                fields = json.loads(path.read_bytes())
                return cls(str(fields["location"]), str(fields["secret"]), int(fields["inode"]))
            except FileNotFoundError, NotADirectoryError:
                return None
            except ValueError, TypeError, KeyError:
                remedy = "Delete it, and start the mirror with the --lake that it had."
                detail = f"{path} is damaged"
                raise LedgerError(Code.CONFIG_INVALID, detail, next_step=remedy) from None


class Purge(NamedTuple):
    """The tables have nothing of the slots of an `erasure_mark`, nor what expires by a time."""

    mark: str = ""
    time_us: int = 0

    def save(self, folder: Path) -> None:
        """Stores it in the lake's folder, so that it is deleted and restored with the manifest."""
        if paths.exists(folder) and self != self.load(folder):
            durable.replace(folder / _PURGE_FILE, json.dumps(self).encode())

    @classmethod
    def load(cls, folder: Path) -> "Purge":
        """Returns the last one, or one of nothing."""
        try:
            mark, time_us = json.loads((folder / _PURGE_FILE).read_bytes())
            return cls(str(mark), int(time_us))
        except FileNotFoundError, ValueError, TypeError:
            return cls()


def erased_episodes(mirror_folder: Path, database: Connection) -> tuple[int, int] | None:
    """Returns the height and the time whose erasures have reached the file of private episodes.

    Without that file it returns None. Its keeper makes it before it reads any sample.
    """
    if not paths.exists(path := mirror_folder / EPISODES_FILE):
        return None
    address = f"{path.absolute().as_uri()}?mode=ro"
    query = "SELECT height, block_hash, time_us"
    heads = []
    with (
        suppress(sqlite3.Error),
        closing(sqlite3.connect(address, timeout=_WAIT_S, uri=True)) as file,
    ):
        heads = file.execute(f"{query} FROM episode_head WHERE time_us > 0").fetchall()
    on_chain = "SELECT 1 FROM blocks WHERE height = ? AND hash = ?"
    return next((head[::2] for head in heads if all_rows(database, on_chain, *head[:2])), (0, 0))


def erasure_mark(manifest: Manifest) -> str:
    """Returns a digest of the slots that are erased from a lake's files."""
    query = "SELECT group_concat(slot) FROM (SELECT slot FROM hidden WHERE is_gone ORDER BY slot)"
    return sha256(f"{manifest.value(query)}".encode()).hexdigest()
