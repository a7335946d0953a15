"""Pages and their cursors.

A cursor holds the height of the first page, a digest of that block and of the query, and the
position of the last entry. So later pages neither skip nor repeat entries while the chain grows.
Cursors are not signed: a forged one is only another query, answered with the asker's rights.
"""

import base64
import hashlib
import json
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Self

from sqlalchemy import BigInteger, Select, literal, select, tuple_

from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.schema import blocks
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering.filters import UNSTORABLE
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.view import View

PAGE_MAX: Final = 1_000
_CURSOR_LENGTH_MAX: Final = 2_000


def check_limit(limit: int, most: int = PAGE_MAX, name: str = "limit") -> None:
    """Raises BAD_REQUEST unless a size lies between 1 and `most`."""
    if not 1 <= limit <= most:
        raise LedgerError(Code.BAD_REQUEST, f"{name} is between 1 and {most:,}")


@dataclass(frozen=True, slots=True)
class Paging:
    """The position in a list.

    Attributes:
        view: The view of the list's height.
        query: A text that differs between different lists.
        position: The sort key of the previous page's last entry; None on the first page.
    """

    view: View
    query: str
    position: tuple[Any, ...] | None = None

    @classmethod
    def resume(cls, view: View, after: str | None, query: object, *types: type) -> Self:
        """Reads a cursor whose position has these types. Raises BAD_CURSOR."""
        if not after:
            return cls(view, repr(query))
        height, digest, *position = _decode(after, (int, str, *types))
        if not 0 <= height <= view.newest_height:
            raise LedgerError(Code.BAD_CURSOR, "the mirror does not have its height")
        paging = cls(view.at(height), repr(query), tuple(position))
        if digest != paging._digest():
            raise LedgerError(Code.BAD_CURSOR, "it belongs to another question or history")
        return paging

    def page[Item](self, items: Sequence[Item], last: Sequence[object] | None) -> Page[Item]:
        """Returns a page. `last` is the position of its last entry, or None if no more follow."""
        cursor = None
        if last is not None:
            text = json.dumps([self.view.height, self._digest(), *last], separators=(",", ":"))
            cursor = base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")
        return Page(tuple(items), cursor, self.view.height)

    def by_name(
        self, query: Select[Any], limit: int
    ) -> tuple[Sequence[Any], Sequence[object] | None]:
        """Returns the next rows by their first column, a unique text, as `split` does."""
        name, (previous,) = query.selected_columns[0], self.position or ("",)
        rows = self.view.rows(query.where(name > previous).order_by(name).limit(limit + 1))
        return split(rows, limit, lambda row: row[:1])

    def _digest(self) -> str:
        block = self.view.scalar(select(blocks.c.hash).where(blocks.c.height == self.view.height))
        return hashlib.sha256(ascii((block, self.query)).encode()).hexdigest()[:12]


def split[Entry](
    entries: Sequence[Entry], limit: int, position: Callable[[Entry], Sequence[object]]
) -> tuple[Sequence[Entry], Sequence[object] | None]:
    """Returns the first `limit` entries and, if there are more, the position of the last."""
    return entries[:limit], position(entries[limit - 1]) if len(entries) > limit else None


def sql_position(*numbers: int) -> Sql:
    """Returns a position as an SQL row of 64-bit integers, to compare with a list's order."""
    return tuple_(*(literal(number, BigInteger) for number in numbers))


def _decode(cursor: str, types: Sequence[type]) -> list[Any]:
    try:
        raw = base64.b64decode(cursor[:_CURSOR_LENGTH_MAX] + "=" * (-len(cursor) % 4), b"-_", True)
        parts = json.loads(raw)
    except ValueError, RecursionError:
        raise LedgerError(Code.BAD_CURSOR) from None
    if type(parts) is not list or [*map(type, parts)] != [*types] or not all(map(_fits, parts)):
        raise LedgerError(Code.BAD_CURSOR)
    return parts


def _fits(part: float | str) -> bool:
    """Returns whether both databases take a part of a cursor as a parameter."""
    if isinstance(part, str):
        return not UNSTORABLE.search(part)
    return INT_MIN <= part <= INT_MAX if isinstance(part, int) else math.isfinite(part)
