"""The versions of the mirror's tables and views. Each module migrates to the version in its name.

A mirror may hold blocks that every node has pruned, so a migration never empties a history table.
It spells out its statements, because `schema` and `views` move on. It leaves alone the tables,
views, indexes and grants that users have added, or keeps them with `additions`.
"""

from typing import Final

from sqlalchemy import Connection

from twinledger.files.migration import Format, Migration, Progress
from twinledger.mirror.database.migrations import v7, v8, v9, v10

_PREVIOUS: Final = 9


def _to_version_10(connection: Connection, progress: Progress) -> None:
    version = connection.exec_driver_sql("SELECT schema_version FROM mirror").scalar_one()
    if version < _PREVIOUS - 2:
        v7.migrate(connection, progress)
    if version < _PREVIOUS - 1:
        v8.migrate(connection)
    if version < _PREVIOUS:
        v9.migrate(connection, progress)
    v10.migrate(connection)


_TO_VERSION_10: Final = Migration(
    "the tables get what they lack of this version, such as the versions of records", _to_version_10
)
FORMAT: Final = Format[Connection](oldest=5, migrations=(_TO_VERSION_10,) * 5)
"""Add a migration with every change of `schema` or `views`."""


def migrated_as(version: int) -> int:
    """Returns the version from which `FORMAT` migrates a database.

    No release has a version from 6 to 9. So 5 goes to 10 in one transaction, and release 1.0.0
    still opens a database whose migration has failed.
    """
    return max(version, _PREVIOUS)
