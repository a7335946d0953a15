"""Chooses the other twins of a case: its work orders, and its parts."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from sqlalchemy import Row, Subquery, Text, and_, func, or_, select, union_all

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_relationship
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.claims import LeafProof
from twinledger.core.proofs.wording.phrases import name, some
from twinledger.mirror.alarms.work_orders import STATUS, created_models
from twinledger.mirror.cases import readable
from twinledger.mirror.cases.draft import Draft, Piece, Queue
from twinledger.mirror.cases.events import MISSING, AllowedExtras, update_piece
from twinledger.mirror.cases.scope import LISTED_MAX, Scope, named
from twinledger.mirror.cases.states import STATES, States, dated
from twinledger.mirror.reading import incoming
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.typed_names import suggestion

_STATES_MAX: Final = STATES + 6
"""A former part may need a state of its own."""
_NO_STATE: Final = "each needs a state of its own, and a shorter period leaves more for them"
_NEVER_HELD: Final = "no state before the period's end has the relationship"
_FINISHED: Final = ("closed", "done", "completed", "finished", "resolved", "cancelled", "canceled")
"""With any other status, a work order counts as going on."""
_CREATION_BYTES_MAX: Final = 10_000
"""A work order does without a larger creation, which is an import of many things."""


class Related:
    """The twins that were related to a case's twin at some time in the period.

    A row stands for one such time, and has `source_id`, `key`, `other_id`, `version`, `height`,
    `time_us`, and the `next_version` and `next_height` that changed or removed the relationship.

    Attributes:
        orders: The rows of the work orders that went on in the period, and their number.
        parts: The rows of the others, one for each relationship, if they were asked for.
    """

    def __init__(self, scope: Scope) -> None:
        """Raises BAD_REQUEST for the name of a relationship that the twin never had."""
        self._scope = scope
        links, self._has_all = _links(scope)
        self._spells = spells = _spells(scope, links)
        other_id = spells.c.other_id
        self._has_status = and_(other_id != scope.twin_id, _has_status(scope, other_id))
        self._is_order = and_(self._has_status, _is_like_order(scope, other_id))
        self._goes_on = _goes_on(scope, other_id)
        self.orders = scope.from_both_ends(select(spells).where(self._is_order, self._goes_on))
        self.parts: list[Row[Any]] = []
        self._spells_of_parts: Sequence[Row[Any]] = ()
        if scope.request.with_parts or scope.request.relationships:
            self._find_parts(links)
        scope.links = {(row.source_id, row.key) for row in (*self.orders[0], *self.parts)}

    def _find_parts(self, links: Subquery) -> None:
        scope, key = self._scope, self._spells.c.key
        is_part: Sql = ~self._is_order
        if wanted := [
            escape_relationship(relationship) for relationship in scope.request.relationships
        ]:
            self._require_names(wanted, links)
            prefixes = (f"{RELATIONSHIP_PREFIX}{relationship}/" for relationship in wanted)
            is_wanted = or_(*(func.substr(key, 1, len(prefix)) == prefix for prefix in prefixes))
            is_part = and_(is_wanted, or_(is_part, ~self._goes_on))
        rows, total = scope.from_both_ends(select(self._spells).where(is_part))
        self._spells_of_parts = rows
        self._has_all &= len(rows) == total
        by_version = sorted(rows, key=lambda row: row.version)
        newest = {(row.source_id, row.key): row for row in by_version}
        self.parts = [row for row in rows if newest[row.source_id, row.key] is row]

    def _require_names(self, wanted: Sequence[str], links: Subquery) -> None:
        scope = self._scope
        known = {key.split("/")[1] for (key,) in scope.view.rows(select(links.c.key).distinct())}
        for relationship in wanted:
            if relationship not in known:
                detail = (
                    f"{scope.twin_id} has no relationship {excerpt(relationship)} that you may read"
                )
                raise LedgerError(Code.BAD_REQUEST, detail + suggestion(relationship, known))

    def heights(self) -> list[int]:
        """Returns the heights at which the twins last got something dated before the end."""
        scope = self._scope
        change = readable.changes(self._scope.view).c
        rows = [*self.orders[0], *self.parts]
        query = select(func.max(change.height)).where(
            change.twin_id.in_({row.other_id for row in rows}),
            change.key.in_([STATUS, *scope.keys]),
            change.time_us < scope.to_us,
        )
        latest = scope.view.scalar(query) if rows and scope.request.to_us is not None else None
        return [latest or 0, *(row.height for row in rows)]

    def order_queue(self, draft: Draft, states: States) -> Queue[Row[Any]]:
        """Returns the work orders, each with its relationship, its status and its creation."""

        def piece_of(link: Row[Any]) -> Piece | str:
            piece = self._linked(draft, states, link, [STATUS])
            if not isinstance(piece, str):
                made = update_piece(self._scope, draft, link.other_id, 1, AllowedExtras.ANY)
                if not isinstance(made, str) and draft.cost(made) > _CREATION_BYTES_MAX:
                    made = "the same transaction has too much else"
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
                    scope, draft, link.source_id, link.next_version, AllowedExtras.CHOSEN
                )
                if isinstance(ended, str):
                    scope.left_out.append(f"The removal of some parts: {ended}.")
                else:
                    piece |= ended
            return piece

        return Queue(self.parts, piece_of)

    def fitting_queue(self, draft: Draft, parts: Sequence[Row[Any]]) -> Queue[tuple[str, int]]:
        """Returns the period's fittings of `parts`, and their removals before the last."""
        scope = self._scope
        last = {(row.source_id, row.key): row for row in parts}
        updates = list[tuple[str, int]]()
        for link in self._spells_of_parts:
            newest = last.get((link.source_id, link.key))
            if newest and scope.has(link.time_us):
                updates.append((link.source_id, link.version))
            if newest and link is not newest and scope.has(link.next_time_us):
                updates.append((link.source_id, link.next_version))
        return Queue(
            [*dict.fromkeys(updates)],
            lambda update: update_piece(scope, draft, *update, AllowedExtras.CHOSEN),
        )

    def _linked(
        self, draft: Draft, states: States, link: Row[Any], keys: Sequence[str]
    ) -> Piece | str:
        """Returns a state with a relationship and its other twin, or why there is none."""
        scope = self._scope
        other = link.other_id
        heights = draft.state_heights
        last = min(states.end, scope.last_height(other), (link.next_height or scope.newest + 1) - 1)
        if last < link.height:
            return _NEVER_HELD
        if last not in heights and len(heights) >= _STATES_MAX:
            return _NO_STATE
        try:
            piece = {} if last in heights else states.piece(last)
            piece |= draft.twin(last, link.source_id, [link.key])
            return piece | draft.twin(
                last, other, keys, lambda proof: self._keeps(link, last, proof)
            )
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            return MISSING

    def _keeps(self, link: Row[Any], height: int, proof: LeafProof) -> bool:
        """Returns whether a related twin's value in a state may be shown, and notes it if not."""
        scope = self._scope
        key = proof.leaf.key.decode()
        time_us = dated(proof)
        if time_us >= scope.to_us:
            scope.left_out.append("Values of related twins that are dated after the period.")
            return False
        if is_series(key):
            row = readable.corrections(scope.view, link.other_id, key.removeprefix(SERIES_PREFIX)).c
            later = select(row.height).where(row.time_us == time_us, row.height > height)
            if scope.view.row(later.limit(1)):
                scope.left_out.append(
                    f"The last sample of {name(link.other_id)}'s {named([key])}: it was corrected"
                    " or withdrawn later. The evidence about that twin shows how."
                )
                return False
        return True

    def omissions(self, draft: Draft) -> Iterator[str]:
        """Yields sentences about the twins that no queue was given."""
        included = {slot.holder for slot, _ in draft.records("twin")}
        if ids := self._ids(self._is_order, ~self._goes_on) - included:
            yield (
                f"Work orders that were finished before the period: {_name_list(ids)}."
                " An earlier beginning includes them."
            )
        ids = self._ids(self._has_status, ~self._is_order, self._goes_on)
        if STATUS in self._scope.keys:
            ids -= {row.other_id for row in self.parts}
        if ids:
            yield (
                f"The status of related twins that may be work orders: {_name_list(ids)}."
                " To include it, ask for the parts, and name status among the values."
            )
        if not self._has_all:
            yield "Further related twins: there are too many to look at. Name a relationship."

    def _ids(self, *conditions: Sql) -> set[str]:
        other_id = self._spells.c.other_id
        query = select(other_id).distinct().where(*conditions).order_by(other_id)
        return {twin_id for (twin_id,) in self._scope.view.rows(query.limit(LISTED_MAX))}


def _name_list(twin_ids: set[str]) -> str:
    listed = some([name(twin_id) for twin_id in sorted(twin_ids)])
    return f"{listed} or so" if len(twin_ids) == LISTED_MAX else listed


def _links(scope: Scope) -> tuple[Subquery, bool]:
    """Returns the readable relationships that ever were, and whether those are all."""
    view = scope.view
    change = readable.changes(scope.view).c
    ever, has_all = incoming.links_ever(view, scope.twin_id)
    inward = ever.add_columns(ever.selected_columns.source_id.label("other_id"))
    up_to_last_slash = func.rtrim(change.key, func.replace(change.key, "/", ""))
    target_id = func.substr(change.key, func.length(up_to_last_slash) + 1, type_=Text)
    outward = select(change.twin_id, change.key, target_id).distinct()
    outward = outward.where(
        change.twin_id == scope.twin_id,
        change.key > RELATIONSHIP_PREFIX,
        change.key < RELATIONSHIP_PREFIX.replace("/", "0"),  # "0" follows "/"
    )
    both = union_all(inward, outward).subquery()
    return select(both).where(rights.sees(view, both.c.other_id)).subquery(), has_all


def _spells(scope: Scope, link: Subquery) -> Subquery:
    """Returns the rows of `Related` for the relationships in `link`."""
    changes = readable.changes(scope.view)
    later = readable.changes(scope.view).c
    change = changes.c
    following = (
        select(later.version)
        .where(later.twin_id == change.twin_id, later.key == change.key)
        .where(later.version > change.version, later.height <= scope.newest)
        .order_by(later.version)
        .limit(1)
    )
    version, height, time_us = (
        following.with_only_columns(later[column]).scalar_subquery().label(f"next_{column}")
        for column in ("version", "height", "time_us")
    )
    written = change.written.label("height")
    return (
        select(*link.c, change.version, written, change.time_us, version, height, time_us)
        .join(changes, and_(change.twin_id == link.c.source_id, change.key == link.c.key))
        .where(~change.removed, change.time_us < scope.to_us, change.height <= scope.newest)
        .where(func.coalesce(time_us, scope.to_us) > scope.from_us)
        .subquery()
    )


def _has_status(scope: Scope, twin_id: Sql) -> Sql:
    change = readable.changes(scope.view).c
    return select(change.key).where(change.twin_id == twin_id, change.key == STATUS).exists()


def _is_like_order(scope: Scope, twin_id: Sql) -> Sql:
    """Returns the condition that a rule made a twin, or that its model is one of work orders.

    A status alone does not say so: a valve has one too, and must not come without being asked for.
    """
    twin = readable.twins(scope.view).c
    spelled: Sql = func.lower(twin.model)
    for separator in "_- ":
        spelled = func.replace(spelled, separator, "", type_=Text)
    of_rules = twin.model.in_(created_models(scope.view) or ())
    is_like = or_(twin.by_rule, of_rules, spelled.contains("workorder"))
    return select(twin.twin_id).where(twin.twin_id == twin_id, is_like).exists()


def _goes_on(scope: Scope, twin_id: Sql) -> Sql:
    """Returns the condition that a twin was neither finished nor retired before the period."""
    change = readable.changes(scope.view).c
    own = select(func.lower(change.text)).where(change.twin_id == twin_id)
    status = own.where(change.key == STATUS)
    is_earlier = change.time_us < scope.from_us
    before = status.where(is_earlier).order_by(change.version.desc()).limit(1).scalar_subquery()
    during = status.where(~is_earlier, change.time_us < scope.to_us)
    retired = own.where(change.key == readable.RETIRED, change.json == "true", is_earlier)
    return and_(
        or_(func.coalesce(before, "").not_in(_FINISHED), during.exists()), ~retired.exists()
    )
