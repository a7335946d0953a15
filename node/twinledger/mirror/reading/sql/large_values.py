"""Keeps large values from filling a question's memory.

One value can be as large as a transaction, and a device can write thousands. So a query selects
only small ones, and the lengths of the others. Those are fetched one by one, within the allowance
of the view, or left out if the view is brief.
"""

from typing import Any, Final

from sqlalchemy import Select, case, func

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.view import LARGE_CHARACTERS_MAX, View

SMALL_CHARACTERS_MAX: Final = 1_024
"""The longest JSON of a small value."""


def small(json: Sql) -> Sql:
    """Returns the JSON of a small value, and NULL for a large one."""
    return case((func.length(json) <= SMALL_CHARACTERS_MAX, json))


def length(json: Sql) -> Sql:
    """Returns the length of a large value's JSON, and NULL for a small one."""
    return case((func.length(json) > SMALL_CHARACTERS_MAX, func.length(json)))


def fits(view: View, characters: int) -> bool:
    """Returns whether a question may still fetch a large value."""
    return not view.brief and characters <= view.allowance.characters


def fetch(view: View, characters: int, query: Select[Any]) -> str:
    """Returns the JSON of a large value, or raises ANSWER_TOO_LARGE."""
    if not fits(view, characters):
        detail = f"its large values have more than {LARGE_CHARACTERS_MAX:,} characters"
        raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
    view.allowance.characters -= characters
    return str(view.scalar(query))
