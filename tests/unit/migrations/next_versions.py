"""Two artificial versions after the current one, for each kind of store.

Each appends "+" to every note, so a note shows how often it was migrated, and a migration that ran
twice or in part cannot pass for a whole one.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import plyvel
import psycopg

from tests.support.execution.chain import two_members
from tests.support.mirror.story import execute, opened, story
from twinledger.connectors import Reading
from twinledger.connectors import store as outbox
from twinledger.consensus import NodeId
from twinledger.core.execution.step import genesis_block
from twinledger.mirror.database import migrations as tables
from twinledger.mirror.database import schema
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REBUILD_CHAIN
from twinledger.server.storage.folder import migrations as folders
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.record import decode_folder
from twinledger.system.files import migration
from twinledger.system.files.migration import Format, Migration

STEPS = 2
NOTE = "n" * 6000
NOTES = 4
_ALL_ROWS = [
    str(table.select().order_by(*table.primary_key))
    for name, table in schema.metadata.tables.items()
    if name != "mirror"
]
"""As text, because SQLAlchemy would compile them again at each of hundreds of starts."""


class Subject:
    """A store at a path or address."""

    format: Format[Any]

    def __init__(self, location: str) -> None:
        self.location = location
        self.path = Path(location)

    def create(self) -> None:
        """Makes it in the current version, with the notes."""
        raise NotImplementedError

    def start(self) -> object:
        """Opens it as its program does, and returns the user's data."""
        raise NotImplementedError

    def state(self) -> tuple[int, list[str]]:
        """Returns the stored version and notes, without the help of the program."""
        raise NotImplementedError

    def change(self, target, progress) -> None:
        raise NotImplementedError

    @contextmanager
    def next_release(self) -> Iterator[None]:
        released = self.format.migrations
        self.format.migrations += (Migration("notes get a plus", self.change),) * STEPS
        try:
            yield
        finally:
            self.format.migrations = released


class Folder(Subject):
    format = folders.FORMAT

    def create(self):
        DataFolder.create(self.path, two_members().raw, NodeId("n"), reserve_bytes=1)
        with DataFolder.open(self.path, reserve_bytes=1) as folder:
            stores = folder.open_stores()
            stores.chain.apply(genesis_block(two_members()))
            stores.close()
        (self.path / "note").write_text(NOTE)
        with closing(plyvel.DB(str(self.path / "chain"))) as chain:
            for number in range(1, NOTES):
                chain.put(b"~%d" % number, NOTE.encode())

    def start(self):
        with (
            DataFolder.open(self.path, reserve_bytes=1, min_free_bytes=1) as folder,
            closing(folder.open_stores()) as stores,
        ):
            return folder.node_id, folder.genesis, stores.chain.header(0)

    def state(self):
        with closing(plyvel.DB(str(self.path / "chain"))) as chain:
            notes = [value.decode() for _, value in chain.iterator(prefix=b"~")]
        return self.version(), [(self.path / "note").read_text(), *notes]

    def version(self) -> int:
        return decode_folder((self.path / "folder").read_bytes()).version

    def change(self, target, progress):
        with target.edit("note").open("a") as note:
            note.write("+")
        with closing(Database(target.edit("chain"), REBUILD_CHAIN, cache_bytes=1 << 16)) as chain:
            for number in range(1, NOTES):
                key = b"~%d" % number
                chain.write([(key, (chain.get(key) or b"") + b"+")], sync=False)
                progress(number + 1, NOTES)


def _add_notes(url: str) -> None:
    execute(url, "CREATE TABLE notes (id INTEGER, note TEXT)")
    for number in range(NOTES):
        execute(url, f"INSERT INTO notes VALUES ({number}, '{NOTE}')")


def _change_notes(run, progress) -> None:
    """Rebuilds the table, as SQLite demands for most changes of a column."""
    run("CREATE TABLE new_notes (id INTEGER, note TEXT)")
    for number in range(NOTES):
        run(f"INSERT INTO new_notes SELECT id, note || '+' FROM notes WHERE id = {number}")
        progress(number + 1, NOTES)
    run("DROP TABLE notes")
    run("ALTER TABLE new_notes RENAME TO notes")


class Mirror(Subject):
    format = tables.FORMAT

    @property
    def url(self) -> str:
        return self.location if "://" in self.location else f"sqlite:///{self.location}"

    def create(self):
        with opened(self.url) as (_, writer):
            writer.append(story().blocks[:3])
        _add_notes(self.url)

    def start(self):
        with opened(self.url) as (database, writer), database.reading(None) as connection:
            return writer.position(), [connection.exec_driver_sql(q).all() for q in _ALL_ROWS]

    def state(self):
        connect: Any = psycopg.connect if "://" in self.location else sqlite3.connect
        with closing(connect(self.location)) as database:
            ((version,),) = database.execute("SELECT schema_version FROM mirror")
            return version, [note for (note,) in database.execute("SELECT note FROM notes")]

    def change(self, target, progress):
        _change_notes(target.exec_driver_sql, progress)


class Outbox(Subject):
    format = outbox.FORMAT

    def _open(self) -> closing[outbox.Store]:
        return closing(outbox.Store(self.path, bytes(32), "utility/gateway", 10**6))

    def create(self):
        with self._open() as store:
            store.add(
                [Reading("pump-7", "flow", each, each).row() for each in range(9)], {"a": b""}
            )
            with patch.object(migration, "logger"):  # a file is migrated once it needs that
                store.make_private([("pump-7", "flow")])
        _add_notes(f"sqlite:///{self.path}")

    def start(self):
        with self._open() as store:
            return store.status, store.oldest(99, 10**6, ()), store.marks()

    def state(self):
        with closing(sqlite3.connect(self.path)) as database:
            ((identifier,),) = database.execute("PRAGMA application_id")
            notes = [note for (note,) in database.execute("SELECT note FROM notes")]
        return int(identifier.to_bytes(4).removeprefix(b"TLO")), notes

    def change(self, target, progress):
        _change_notes(target.execute, progress)


SUBJECTS = {"folder": Folder, "mirror": Mirror, "outbox": Outbox}
