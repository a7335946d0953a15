"""The versions of the mirror's tables and views. Each module migrates to the version in its name.

A mirror may hold blocks that every node has pruned, so a migration never empties a history table.
It spells out its statements, because `schema` and `views` move on. It leaves alone the tables,
views, indexes and grants that users have added, or keeps them with `additions`.
"""

from typing import Final

from sqlalchemy import Connection

from twinledger.files.migration import Format
from twinledger.mirror.database.migrations import v7

FORMAT: Final = Format[Connection](oldest=5, migrations=(v7.MIGRATION, v7.MIGRATION))
"""Add a migration with every change of `schema` or `views`."""


def migrated_as(version: int) -> int:
    """Returns the version from which `FORMAT` migrates a database.

    No release has version 6, which differs from 5 in a view that 7 replaces. So 5 goes to 7 in one
    transaction, and release 1.0.0 still opens a database whose migration has failed.
    """
    return max(version, 6)
