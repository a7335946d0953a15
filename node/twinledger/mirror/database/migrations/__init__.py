"""Brings a database that a release wrote to the present version of the tables and views.

Read `to_16` (the shortest), then `to_15`, then `to_10` with `schema_10`. They write their SQL with
`statements`, and keep what users have added to the database with `additions`.

A mirror may hold blocks that every node has pruned, so a migration never empties a history table.
It spells out its statements, because `schema` and `views` move on.

Alembic is not used. It keeps the version in a table of its own, whereas released mirrors read
`mirror.schema_version` to refuse a newer database, and it has no operations for views and grants.
"""

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import to_10, to_15, to_16
from twinledger.system.files.migration import Format, Migration, Progress

_OF_RELEASE_1_0: Final = 5
_OF_RELEASE_1_1: Final = 10
_OF_RELEASE_1_2: Final = 15


def _to_version_16(connection: Connection, progress: Progress) -> None:
    version = connection.exec_driver_sql("SELECT schema_version FROM mirror").scalar_one()
    if version == _OF_RELEASE_1_0:
        to_10.migrate(connection, progress)
    if version <= _OF_RELEASE_1_1:
        to_15.migrate(connection)
    to_16.migrate(connection)


_TO_VERSION_16: Final = Migration(
    "the tables get what they lack of this version, and rules are printed anew", _to_version_16
)
FORMAT: Final = Format[Connection](oldest=_OF_RELEASE_1_2, migrations=(_TO_VERSION_16,))
"""Add a migration with every change of `schema` or `views`."""


def migrated_as(version: int) -> int:
    """Returns the version of `FORMAT` that a stored version counts as.

    The first migration takes the versions of all earlier releases to 16 in one transaction, so the
    release that wrote a database still opens it after a failure. No release wrote 6 to 9 or 11 to
    14, and `FORMAT` does not know them.
    """
    return FORMAT.oldest if version in (_OF_RELEASE_1_0, _OF_RELEASE_1_1) else version
