"""Chooses the other twins of a case: its work orders, and its parts."""

from collections.abc import Sequence
from typing import Any, Final

from sqlalchemy import Row, Select, and_, func, or_, select, union_all

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import escape_relationship
from twinledger.ledger.names import TwinId
from twinledger.ledger.untrusted import excerpt
from twinledger.mirror.alarms.work_orders import OPEN, STATUS
from twinledger.mirror.cases.draft import Draft, Piece, Queue
from twinledger.mirror.cases.events import MISSING, Company, update_piece
from twinledger.mirror.cases.scope import Scope, suggestion
from twinledger.mirror.cases.states import STATES, States, dated
from twinledger.mirror.database import schema
from twinledger.mirror.reading import incoming
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias

_STATES_MAX: Final = STATES + 6
"""A former part may need a state of its own."""
_NO_STATE: Final = "each needs a state of its own, and a shorter period leaves more for them"
_NEVER_HELD: Final = "no state before the period's end has the relationship"


class Related:
    """The twins that were related to a case's twin at some time in the period.

    A row stands for one such time, and has `source_id`, `key`, `version`, `height`, `time_us`, and
    the `next_version` and `next_height` that changed or removed the relationship.

    Attributes:
        orders: The rows of the work orders, and their number.
        parts: The rows of the others, one for each relationship, if they were asked for.
        has_all: Whether all parts were looked at.
    """

    def __init__(self, scope: Scope) -> None:
        """Raises BAD_REQUEST for the name of a relationship that the twin never had."""
        self._scope = scope
        links, self.has_all = incoming.links_ever(scope.view, scope.twin_id)
        query, is_order = _spells(scope, links)
        rows, total = scope.from_both_ends(query.where(is_order, _was_open(scope, query)))
        self.orders = rows, total
        self.parts: list[Row[Any]] = []
        if scope.request.with_parts or scope.request.relationships:
            self._find_parts(links, query.where(~is_order))

    def _find_parts(self, links: Select[Any], inward: Select[Any]) -> None:
        scope, change = self._scope, alias(schema.changes, "own").c
        own = select(change.twin_id.label("source_id"), change.key).distinct()
        own = own.where(change.twin_id == scope.twin_id, change.key.startswith(RELATIONSHIP_PREFIX))
        spells = union_all(inward, _spells(scope, own)[0]).subquery()
        query = select(spells)
        if wanted := [escape_relationship(each) for each in scope.request.relationships]:
            self._require_names(wanted, union_all(links, own).subquery())
            prefixes = (f"{RELATIONSHIP_PREFIX}{each}/" for each in wanted)
            query = query.where(
                or_(*(func.substr(spells.c.key, 1, len(it)) == it for it in prefixes))
            )
        rows, total = scope.from_both_ends(query)
        self.has_all &= len(rows) == total
        by_version = sorted(filter(self._is_readable, rows), key=lambda each: each.version)
        newest = {(each.source_id, each.key): each for each in by_version}
        self.parts = [each for each in rows if newest.get((each.source_id, each.key)) is each]

    def _require_names(self, wanted: Sequence[str], links: Any) -> None:
        rows = self._scope.view.rows(select(links))
        known = sorted({each.key.split("/")[1] for each in rows if self._is_readable(each)})
        for name in wanted:
            if name not in known:
                detail = (
                    f"{self._scope.twin_id} has no relationship {excerpt(name)} that you may read"
                )
                raise LedgerError(Code.BAD_REQUEST, detail + suggestion(name, known))

    def _is_readable(self, link: Row[Any]) -> bool:
        return self._scope.view.visibility.follows(link.source_id, *link.key.split("/")[1:])

    def other_of(self, link: Row[Any]) -> TwinId:
        """Returns the twin at the other end of a relationship."""
        is_own = link.source_id == self._scope.twin_id
        return TwinId(link.key.rpartition("/")[2] if is_own else link.source_id)

    def heights(self) -> list[int]:
        """Returns the heights at which the twins last got something dated before the end."""
        scope, change = self._scope, schema.changes.c
        rows = [*self.orders[0], *self.parts]
        query = select(func.max(change.height)).where(
            change.twin_id.in_({*map(self.other_of, rows)}),
            change.key.in_([STATUS, *scope.keys]),
            change.time_us < scope.to_us,
        )
        latest = scope.view.scalar(query) if rows and scope.request.to_us is not None else None
        return [latest or 0, *(each.height for each in rows)]

    def order_queue(self, draft: Draft, states: States) -> Queue[Row[Any]]:
        """Returns the work orders, each with its relationship, its status and its creation."""

        def piece_of(link: Row[Any]) -> Piece | str:
            piece = self._linked(draft, states, link, [STATUS])
            if not isinstance(piece, str):
                made = update_piece(self._scope, draft, link.source_id, 1, Company.ANY)
                if isinstance(made, str):
                    self._scope.left_out.append(f"The creation of some work orders: {made}.")
                else:
                    piece |= made
            return piece

        return Queue(self.orders[0], piece_of, self.orders[1])

    def part_queue(self, draft: Draft, states: States) -> Queue[Row[Any]]:
        """Returns the parts, each with its relationship, the chosen values, and any removal."""
        scope = self._scope

        def piece_of(link: Row[Any]) -> Piece | str:
            piece = self._linked(draft, states, link, scope.keys)
            if not isinstance(piece, str) and link.next_version and scope.has(link.next_time_us):
                ended = update_piece(
                    scope, draft, link.source_id, link.next_version, Company.CHOSEN
                )
                if isinstance(ended, str):
                    scope.left_out.append(f"The removal of some parts: {ended}.")
                else:
                    piece |= ended
            return piece

        return Queue(self.parts, piece_of)

    def _linked(
        self, draft: Draft, states: States, link: Row[Any], keys: Sequence[str]
    ) -> Piece | str:
        """Returns a state with a relationship and its other twin, or why there is none."""
        scope, other, heights = self._scope, self.other_of(link), draft.state_heights
        last = min(states.end, scope.last_height(other), (link.next_height or scope.newest + 1) - 1)
        if last < link.height:
            return _NEVER_HELD
        if last not in heights and len(heights) >= _STATES_MAX:
            return _NO_STATE

        def is_in_time(proof: Any) -> bool:
            if dated(proof) >= scope.to_us:
                scope.left_out.append("Values of related twins that are dated after the period.")
            return dated(proof) < scope.to_us

        try:
            piece = {} if last in heights else states.piece(last)
            piece |= draft.twin(last, link.source_id, [link.key])
            return piece | draft.twin(last, other, keys, is_in_time)
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            return MISSING


def _spells(scope: Scope, links: Select[Any]) -> tuple[Select[Any], Sql]:
    """Returns the query for the rows of some relationships, and the test for a work order."""
    link, change = links.subquery(), alias(schema.changes, "spell")
    later, first = alias(schema.changes, "later").c, alias(schema.updates, "first").c
    following = (
        select(later.version)
        .where(later.twin_id == change.c.twin_id, later.key == change.c.key)
        .where(later.version > change.c.version, later.height <= scope.newest)
        .order_by(later.version)
        .limit(1)
    )
    version, height, time_us = (
        following.with_only_columns(later[each]).scalar_subquery().label(f"next_{each}")
        for each in ("version", "height", "time_us")
    )
    written = func.coalesce(change.c.copied_at_height, change.c.height).label("height")
    query = (
        select(*link.c, change.c.version, written, change.c.time_us, version, height, time_us)
        .join(change, and_(change.c.twin_id == link.c.source_id, change.c.key == link.c.key))
        .where(~change.c.removed, change.c.time_us < scope.to_us, change.c.height <= scope.newest)
        .where(func.coalesce(time_us, scope.to_us) > scope.from_us)
    )
    status = alias(schema.changes, "status").c
    is_order = and_(
        select(first.version)
        .where(first.twin_id == link.c.source_id, first.version == 1, first.authors.contains("@"))
        .exists(),
        select(status.key).where(status.twin_id == link.c.source_id, status.key == STATUS).exists(),
        rights.reads(scope.view, link.c.source_id, STATUS),
    )
    return query, is_order


def _was_open(scope: Scope, spells: Select[Any]) -> Sql:
    """Returns the condition that a work order was not closed for good before the period."""
    status = alias(schema.changes, "open").c
    of_order = select(status.text).where(
        status.twin_id == spells.selected_columns.source_id, status.key == STATUS
    )
    before = of_order.where(status.time_us < scope.from_us).order_by(status.version.desc())
    during = of_order.where(status.time_us >= scope.from_us, status.time_us < scope.to_us)
    return or_(before.limit(1).scalar_subquery() == OPEN, during.exists())
