"""Keeps large values from filling a query's memory and time.

One value can be as large as a transaction, and a device can write thousands. So a query selects
only small ones, and the lengths of the others. Those are fetched one by one, within the allowance
of the view, or left out if the view is brief.

Time goes with items, not characters: an empty map has two characters, and costs as much as a long
text when it is decoded, written out and proven. So lists and maps of any size count their items.
"""

from typing import Any, Final

from sqlalchemy import Select, case, func

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import values
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.view import ITEMS_MAX, LARGE_CHARACTERS_MAX, View

SMALL_CHARACTERS_MAX: Final = 1_024
"""The longest JSON of a small value."""
_CHARACTERS_PER_ITEM: Final = 64


def small(json: Sql) -> Sql:
    """Returns the JSON of a small value, and NULL for a large one."""
    return case((func.length(json) <= SMALL_CHARACTERS_MAX, json))


def length(json: Sql) -> Sql:
    """Returns the length of a large value's JSON, and NULL for a small one."""
    return case((func.length(json) > SMALL_CHARACTERS_MAX, func.length(json)))


def fits(view: View, characters: int) -> bool:
    """Returns whether a query may still fetch a large value."""
    return not view.brief and characters <= view.budget.characters and view.budget.items > 0


def fetch(view: View, characters: int, query: Select[Any]) -> str:
    """Returns the JSON of a large value, or raises ANSWER_TOO_LARGE."""
    _require_items(view)
    if not fits(view, characters):
        detail = f"its large values have more than {LARGE_CHARACTERS_MAX:,} characters"
        raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
    view.budget.characters -= characters
    return str(view.scalar(query))


def may_decode(view: View, json: str | None) -> bool:
    """Returns whether a query may still decode a value. A short, plain one it always may."""
    return view.budget.items > 0 or not items_in(json)


def decode(view: View, json: str | None, number: float | None = None) -> CanonicalValue:
    """Returns the value in a row's `json`, or else its `number`. Raises ANSWER_TOO_LARGE.

    The check comes before the count, so that any single value can be read.
    """
    if items := items_in(json):
        _require_items(view)
        view.budget.items -= items
    return values.sample_of(number, json)


def items_in(json: str | None) -> int:
    """Returns at least the number of a value's items, and more for its length, without parsing."""
    if not json:
        return 0
    marks = sum(map(json.count, ",[{")) if json.startswith(("[", "{")) else 0
    return marks + len(json) // _CHARACTERS_PER_ITEM


def _require_items(view: View) -> None:
    if view.budget.items <= 0:
        detail = f"its lists, maps and long texts count as more than {ITEMS_MAX:,} items"
        raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
