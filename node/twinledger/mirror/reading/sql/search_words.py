"""SQL for a word of a search: a part of an id or of a text in a property, or a long integer."""

import re
from functools import partial
from typing import Any, Final
from unicodedata import normalize

from sqlalchemy import FromClause, Select, and_, or_, select, union_all

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.escapes import MARKER, twin_name
from twinledger.mirror.database import schema
from twinledger.mirror.database.deriving.typed_values import Item, Kind, fold
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql import changed_twins, typed_lookups
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.view import View

_SERIAL_NUMBER: Final = re.compile(r"[1-9][0-9]{4,18}")
_DATED: Final = re.compile(r"[0-9]{4}-[0-9]{2}")
"""Only a word that begins like this is sought in times, since most times contain any number."""


def has_word(moment: Moment, twin_id: Sql, word: str) -> Sql:
    """Returns the condition on a twin. In history it finds the values of changed twins only."""
    view = moment.view
    if moment.from_history:
        search = partial(changed_twins.holders, view, partial(_is_in_item, word))
        holders = view.once(("word", word, view.height), search)
        in_value: Sql = twin_id.in_(listed_ids(view, holders))
    else:
        in_value = typed_lookups.has_row(view, twin_id, partial(_is_in_row, word))
    return or_(is_in_name(view, twin_id, word), in_value)


def is_in_id(view: View, twin_id: Sql, word: str) -> Sql:
    """Returns the condition that a twin's id or its own name contains a word, in any case."""
    return or_(twin_id.icontains(word, autoescape=True), is_in_name(view, twin_id, word))


def is_in_name(view: View, twin_id: Sql, word: str) -> Sql:
    """Returns the condition that a twin's own name contains a word, in any case.

    The database cannot undo an escape, and would find "2" in that of every space.
    """
    in_id: Sql = twin_id.icontains(word, autoescape=True)
    if MARKER in word:  # it is an id already
        return in_id
    named, others = view.once(("name", word), partial(_escaped_twins, view, word))
    if others:
        in_id = and_(in_id, twin_id.not_in(listed_ids(view, others)))
    return or_(in_id, twin_id.in_(listed_ids(view, named))) if named else in_id


def _escaped_twins(view: View, word: str) -> tuple[list[str], list[str]]:
    """Returns the escaped ids that have a word only in their name, and only in their escape."""
    twin_id = schema.twins.c.twin_id
    folded = normalize("NFC", word).lower()
    plain = max(re.findall("[a-z0-9]+", folded), key=len, default="")
    query = select(twin_id).where(
        twin_id.contains(MARKER, autoescape=True), twin_id.icontains(plain)
    )
    named = list[str]()
    others = list[str]()
    for (escaped_id,) in view.rows(query):
        is_found = folded in escaped_id.lower()
        if is_found != (folded in twin_name(escaped_id).lower()):
            (others if is_found else named).append(escaped_id)
    return named, others


def candidates(view: View, word: str, few: int) -> Select[Any] | None:
    """Returns a query for the twins that have a word, if they are few. It ignores rights.

    No index finds a part of a text, so both tables are read, once in a query.
    """
    twin_id, table = schema.twins.c.twin_id, schema.typed_values
    query = union_all(
        select(twin_id).where(is_in_name(view, twin_id, word)),
        select(table.c.twin_id).where(_is_in_row(word, table)),
    )
    rows = view.once(("word", word), lambda: view.rows(query.limit(few)))
    return listed_ids(view, [twin_id for (twin_id,) in rows]) if len(rows) < few else None


def _is_in_row(word: str, table: FromClause) -> Sql:
    test = table.c.folded.contains(fold(word), autoescape=True)
    if not _DATED.match(word):
        test = and_(test, table.c.instant_us.is_(None))
    if number := _serial_number(word):
        test = or_(test, table.c.int64 == number)
    return and_(test, ~table.c.key.startswith(SERIES_PREFIX))


def _is_in_item(word: str, item: Item) -> bool:
    if item.value.kind is Kind.TEXT or (item.value.folded and _DATED.match(word)):
        return fold(word) in str(item.value.folded)
    return item.value.int64 is not None and item.value.int64 == _serial_number(word)


def _serial_number(word: str) -> int | None:
    return int(word) if _SERIAL_NUMBER.fullmatch(word) and int(word) <= INT_MAX else None
