"""The versions of the mirror's tables and views. Each module migrates to the version in its name.

A mirror may hold blocks that every node has pruned, so a migration never empties a history table.
It spells out its statements, because `schema` and `views` move on. It leaves alone the tables,
views, indexes and grants that users have added, or keeps them with `additions`.
"""

from typing import Final

from sqlalchemy import Connection

from twinledger.files.migration import Format
from twinledger.mirror.database.migrations import v6, v7

FORMAT: Final = Format[Connection](oldest=5, migrations=(v6.MIGRATION, v7.MIGRATION))
"""Add a migration with every change of `schema` or `views`."""
