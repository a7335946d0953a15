"""The index of the Iceberg tables' files. One transaction changes it and their catalogue."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, timedelta
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, delete, select, update

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import bulk, schema

CATALOG: Final = "twinledger"
NAMESPACE: Final = "ledger"
PUBLIC_SAMPLES: Final = "public_samples"
PUBLIC_CORRECTIONS: Final = "public_corrections"
PRIVATE_SAMPLES: Final = "private_samples"
PRIVATE_CORRECTIONS: Final = "private_corrections"
PUBLIC: Final = (PUBLIC_SAMPLES, PUBLIC_CORRECTIONS)
PRIVATE: Final = (PRIVATE_SAMPLES, PRIVATE_CORRECTIONS)
TABLES: Final = (*PUBLIC, *PRIVATE)
FILES: Final = schema.lake_files.c
_IS_OURS: Final = schema.iceberg_tables.c.catalog_name == CATALOG


class LakeState(NamedTuple):
    """The row of the table `lake`.

    Attributes:
        lake_id: A random name, which the store has too.
        location: An absolute path, or s3://BUCKET/PREFIX.
        revision: It rises with each commit, to its time in milliseconds, and with each cut.
        public_height: The public tables have exactly the blocks up to this one.
        private_height: The private ones have at least those up to this one.
        keeps_versions: Whether the bucket does.
    """

    lake_id: str
    location: str
    revision: int = 0
    public_height: int = 0
    private_height: int = 0
    keeps_versions: bool = False


class LakeFile(NamedTuple):
    """A Parquet file with rows of one day.

    Attributes:
        digest: Its SHA-256. The file is salted, so nobody can test a guess of a value by it.
        parts: The digests of its row groups; empty if it is private, as these are not salted.
        run: The files of one run continue each other's order, by `position`.
        height: The lake's height in the commit that added it.
        revision: That commit's.
        damaged: Whether it is lost, altered, or rests on blocks that were cut off.
    """

    table_name: str
    day: int
    digest: str
    size: int
    row_count: int
    parts: bytes
    first_slot: int
    last_slot: int
    first_us: int
    last_us: int
    first_height: int
    last_height: int
    first_twin: str
    last_twin: str
    run: str = ""
    position: int = 0
    height: int = 0
    revision: int = 0
    damaged: bool = False

    @property
    def name(self) -> str:
        """Its path in the store."""
        return f"{day_folder(self.table_name, self.day)}/{self.digest[:32]}.parquet"


def day_folder(table_name: str, day: int) -> str:
    """Returns the path of a day's files in the store."""
    return f"{table_name}/data/{date(1970, 1, 1) + timedelta(day)}"


@dataclass(frozen=True, slots=True)
class Commit:
    """A change of the lake. `metadata` has the new address of each table that it changes."""

    before: LakeState | None
    after: LakeState
    stored: Sequence[LakeFile] = ()
    removed: Sequence[LakeFile] = ()
    metadata: Mapping[str, str | None] = field(default_factory=dict)


def read_state(connection: Connection) -> LakeState | None:
    """Returns how far the lake has come; None without one, as before the database's migration."""
    version = connection.execute(select(schema.mirror.c.schema_version)).scalar_one()
    if not schema.is_in_version(schema.lake, version):
        return None
    row = connection.execute(select(*schema.lake.c[LakeState._fields])).first()
    return None if row is None else LakeState(*row)


def read_files(connection: Connection, *conditions: Any) -> list[LakeFile]:
    """Returns the files that meet `conditions` on `FILES`, by day and in the order of runs."""
    query = select(schema.lake_files).where(*conditions)
    rows = connection.execute(query.order_by(FILES.day, FILES.run, FILES.position))
    return list(map(LakeFile._make, rows))


def read_catalog(connection: Connection) -> dict[str, str]:
    """Returns the address of each table's metadata."""
    table = schema.iceberg_tables.c
    query = select(table.table_name, table.metadata_location)
    rows = connection.execute(query.where(_IS_OURS, table.table_namespace == NAMESPACE))
    return {name: address for name, address in rows if address}


def store_commit(connection: Connection, commit: Commit) -> None:
    """Applies a commit, or raises MIRROR_NOT_READY if the database has changed under it."""
    if read_state(connection) != commit.before:
        raise LedgerError(Code.MIRROR_NOT_READY, "its blocks changed while the lake was written")
    change = update(schema.lake) if commit.before else schema.lake.insert()
    connection.execute(change.values(commit.after._asdict()))
    bulk.delete(connection, schema.lake_files, [file[:3] for file in commit.removed])
    bulk.upsert(connection, schema.lake_files, [tuple(file) for file in commit.stored])
    rows = [(CATALOG, NAMESPACE, *entry, None, "TABLE") for entry in commit.metadata.items()]
    bulk.upsert(connection, schema.iceberg_tables, rows)


def cut(connection: Connection, height: int) -> None:
    """Has all written again that may rest on the blocks above a height."""
    if state := read_state(connection):
        is_later = FILES.table_name.in_(PUBLIC) & (FILES.height > height)
        connection.execute(update(schema.lake_files).where(is_later).values(damaged=True))
        after = state._replace(
            revision=state.revision + 1,
            public_height=min(state.public_height, max(height, 0)),
            private_height=min(state.private_height, max(height, 0)),
        )
        store_commit(connection, Commit(state, after))


def forget(connection: Connection) -> None:
    """Leaves a database that has no lake."""
    connection.execute(delete(schema.lake))
    connection.execute(delete(schema.lake_files))
    ours = schema.iceberg_tables.c.table_name.in_(TABLES)
    connection.execute(delete(schema.iceberg_tables).where(_IS_OURS, ours))
