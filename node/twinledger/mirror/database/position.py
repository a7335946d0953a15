"""Reads a database's chain id, the version of its tables, and its newest block."""

from dataclasses import dataclass

from sqlalchemy import Connection, inspect, select

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.untrusted import excerpt
from twinledger.mirror.database import schema


@dataclass(frozen=True, slots=True)
class Position:
    """How far a database has come.

    Attributes:
        height: The height of the state, which is that of `newest`; None if it must be copied.
        newest: The newest block's header; None if there is no block.
        history_from: The height from which no block's body is missing.
        changes_complete: Whether the last row of each key in `changes` is its newest value.
        checkpoint: The last signed note that was stored with blocks; None after a cut.
        proof: Likewise, the bundle that certifies them.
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


def identify(connection: Connection, database_name: str) -> str | None:
    """Returns the chain id of a mirror's database in hex, or None if it has no tables.

    Raises:
        LedgerError: DATABASE_FOREIGN, DATABASE_NEWER, DATABASE_OLDER or DATABASE_DAMAGED.
    """
    inspector = inspect(connection)
    tables = inspector.get_table_names()
    if not tables:
        return None
    mirror = schema.mirror
    columns = inspector.get_columns(mirror.name) if mirror.name in tables else []
    # Every version has these two columns.
    if not {"chain_id", "schema_version"} <= {column["name"] for column in columns}:
        detail = f"{database_name} has the table {excerpt(min(tables))}"
        raise LedgerError(Code.DATABASE_FOREIGN, detail)
    rows = connection.execute(select(mirror.c.chain_id, mirror.c.schema_version).limit(2)).all()
    if len(rows) != 1 or type(rows[0].schema_version) is not int:
        raise LedgerError(Code.DATABASE_DAMAGED, f"{database_name} does not say which it is")
    chain_id, version = rows[0]
    if version != schema.VERSION:
        code = Code.DATABASE_NEWER if version > schema.VERSION else Code.DATABASE_OLDER
        detail = f"{database_name} has tables of version {version}, not {schema.VERSION}"
        raise LedgerError(code, detail)
    if missing := set(schema.metadata.tables).difference(tables):
        raise LedgerError(Code.DATABASE_DAMAGED, f"{database_name} lacks the table {min(missing)}")
    return str(chain_id)
