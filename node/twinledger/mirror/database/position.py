"""Reads a database's chain id, the version of its tables, and its newest block."""

from dataclasses import dataclass
from typing import Final, NamedTuple

from sqlalchemy import Connection, func, inspect, select

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.database import schema
from twinledger.mirror.database.migrations import FORMAT, migrated_as

_LABEL_COLUMNS: Final = frozenset({"chain_id", "schema_version"})
"""The columns that the table `mirror` has in every version."""


class Label(NamedTuple):
    """The chain that a database mirrors, in hex, and the version of its tables."""

    chain_id: str
    version: int


@dataclass(frozen=True, slots=True)
class Position:
    """How far a database has come.

    Attributes:
        height: The height of the state, which is that of `newest`; None if it must be copied.
        newest: The newest block's header; None if there is no block.
        history_from: The height from which no block's body is missing.
        changes_complete: Whether the last row of each key in `changes` is its newest value.
        checkpoint: The last signed note that was stored with blocks; None after a cut.
        proof: The bundle that certifies the last stored blocks; None after a cut.
    """

    height: int | None
    newest: BlockHeader | None
    history_from: int
    changes_complete: bool
    checkpoint: bytes | None
    proof: bytes | None

    @property
    def next_height(self) -> int:
        """The height of the block that must be appended next."""
        return 0 if self.newest is None else self.newest.height + 1


def read_position(connection: Connection) -> Position:
    """Returns how far the database has come."""
    blocks = schema.blocks.c
    newest = select(blocks.header).order_by(blocks.height.desc()).limit(1).scalar_subquery()
    row = connection.execute(select(schema.mirror, newest.label("header"))).first()
    if row is None:
        raise LedgerError(Code.DATABASE_DAMAGED, "the table mirror is empty")
    header = None if row.header is None else _decode_header(row.header)
    return Position(
        row.height, header, row.history_from, row.changes_complete, row.checkpoint, row.proof
    )


def _decode_header(raw: bytes) -> BlockHeader:
    try:
        return BlockHeader.decode(raw)
    except LedgerError as error:
        raise LedgerError(Code.DATABASE_DAMAGED, f"in blocks, {error.detail}") from None


def identify(
    connection: Connection, database_name: str, *, any_version: bool = False
) -> str | None:
    """Returns the chain id of a database that can be read, in hex; None if it has no tables.

    With `any_version` it may still need a migration.

    Raises:
        LedgerError: DATABASE_FOREIGN, DATABASE_NEWER, DATABASE_OLDER or DATABASE_DAMAGED.
    """
    label = read_label(connection, database_name)
    if label is None:
        return None
    if not (any_version or FORMAT.is_usable(migrated_as(label.version))):
        detail = f"{database_name} is not migrated yet from version {label.version}"
        raise LedgerError(Code.DATABASE_OLDER, detail)
    tables = schema.metadata.tables.values()
    required = {table.name for table in tables if schema.is_in_version(table, label.version)}
    if missing := required.difference(inspect(connection).get_table_names()):
        raise LedgerError(Code.DATABASE_DAMAGED, f"{database_name} lacks the table {min(missing)}")
    return label.chain_id


def read_label(connection: Connection, database_name: str) -> Label | None:
    """Returns the label of a mirror's database of a known version; None if it has no tables.

    Raises:
        LedgerError: DATABASE_FOREIGN, DATABASE_NEWER, DATABASE_OLDER or DATABASE_DAMAGED.
    """
    mirror = schema.mirror
    if not _has_label(connection):
        # Of PostgreSQL's search path, only the schema in which tables are created must be empty.
        inspector = inspect(connection)
        if tables := inspector.get_table_names(inspector.default_schema_name):
            detail = f"{database_name} has the table {excerpt(min(tables))}"
            raise LedgerError(Code.DATABASE_FOREIGN, detail)
        return None
    rows = connection.execute(select(mirror.c.chain_id, mirror.c.schema_version).limit(2)).all()
    if len(rows) != 1 or type(rows[0].schema_version) is not int:
        raise LedgerError(Code.DATABASE_DAMAGED, f"{database_name} does not say which it is")
    chain_id, version = rows[0]
    if not FORMAT.knows(migrated_as(version)):
        code = Code.DATABASE_NEWER if version > FORMAT.version else Code.DATABASE_OLDER
        detail = f"{database_name} has tables of version {version}, not {FORMAT.version}"
        raise LedgerError(code, detail)
    return Label(str(chain_id), version)


def _has_label(connection: Connection) -> bool:
    """Returns whether the name `mirror` leads to a mirror's table that is this role's to use.

    It may be further down the search path: new tables in front of it would hide an archive.
    """
    inspector = inspect(connection)
    name = schema.mirror.name
    if name not in inspector.get_table_names():
        return False
    if not {column["name"] for column in inspector.get_columns(name)} >= _LABEL_COLUMNS:
        return False
    return name in inspector.get_table_names(inspector.default_schema_name) or bool(
        connection.scalar(select(func.has_table_privilege(name, "SELECT")))
    )
