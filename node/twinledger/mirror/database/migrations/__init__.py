"""The versions of the mirror's tables and views. Each module migrates to the version in its name.

A mirror may hold blocks that every node has pruned, so a migration never empties a history table.
It spells out its statements, because `schema` and `views` move on. It leaves alone the tables,
views, indexes and grants that users have added, or keeps them with `additions`.
"""

from collections.abc import Callable
from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import v7, v8, v9, v10, v11, v12, v13, v14, v15, v16
from twinledger.system.files.migration import Format, Migration, Progress

_PREVIOUS: Final = 15


def _to_version_16(connection: Connection, progress: Progress) -> None:
    version = connection.exec_driver_sql("SELECT schema_version FROM mirror").scalar_one()
    steps: dict[int, Callable[[], None]] = {
        7: lambda: v7.migrate(connection, progress),
        8: lambda: v8.migrate(connection),
        9: lambda: v9.migrate(connection, progress),
        10: lambda: v10.migrate(connection),
        11: lambda: v11.migrate(connection),
        12: lambda: v12.migrate(connection),
        13: lambda: v13.migrate(connection),
        14: lambda: v14.migrate(connection),
        15: lambda: v15.migrate(connection),
        16: lambda: v16.migrate(connection),
    }
    for step in (step for result, step in steps.items() if result > version):
        step()


_TO_VERSION_16: Final = Migration(
    "the tables get what they lack of this version, and rules are printed anew", _to_version_16
)
FORMAT: Final = Format[Connection](oldest=5, migrations=(_TO_VERSION_16,) * 11)
"""Add a migration with every change of `schema` or `views`."""


def migrated_as(version: int) -> int:
    """Returns the version from which `FORMAT` migrates a database.

    Every version goes to 16 in one transaction, so the release that wrote a database still opens it
    after a failed migration.
    """
    return max(version, _PREVIOUS)
