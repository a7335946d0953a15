"""Aliases of tables, each made once: making one costs more than most queries do."""

from functools import cache
from typing import Any, TypeAlias

from sqlalchemy import ColumnElement, FromClause, Table

Sql: TypeAlias = ColumnElement[Any]
"""An expression or a condition."""


@cache
def alias(table: Table, role: str) -> FromClause:
    """Returns a table's alias for one role. A subquery needs another role than its outer query."""
    result = table.alias(f"{table.name}_{role}")
    len(result.c)  # its columns are made on first use, which threads must not do at once
    return result
