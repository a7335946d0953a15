"""Chooses the states that show a twin's properties and owners over the period.

Each state costs a tree, so there are few, and all properties share them. A value is best shown in
the block before its successor was written: the verifier then knows that none lies between the two.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, Select, func, select

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.cases.draft import Draft, Piece
from twinledger.mirror.cases.scope import LARGER, Scope, event_time, named
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.proofs.claims import LeafProof
from twinledger.proofs.wording.phrases import moment, name, plural
from twinledger.twins.records import Origin
from twinledger.twins.state_kinds import read_leaf

STATES: Final = 12
OWNER: Final = "owner"
"""Owners have rows in `changes` as a property has, and every state shows one."""

_CHANGES: Final = schema.changes.c
_WRITTEN: Final = func.coalesce(_CHANGES.copied_at_height, _CHANGES.height)
_STATE_BYTES_MIN: Final = 1_500
"""With less room than this, no tree is built to see whether a state fits."""
_SIXTEENTHS: Final = (8, 4, 12, 2, 10, 6, 14, 1, 9, 5, 13, 3, 11, 7, 15)
"""Every beginning of this order is spread evenly."""


class Held(NamedTuple):
    """The first and the last height whose state has one value."""

    first: int
    last: int

    def is_shown(self, heights: Sequence[int]) -> bool:
        """Returns whether one of these states has the value."""
        return any(self.first <= each <= self.last for each in heights)


@dataclass(frozen=True, slots=True)
class _Course:
    """One property over the period.

    Attributes:
        key: Its key.
        count: The number of its values, with the one that it had at the beginning.
        earliest_us: The time of that one, or the beginning.
        ends: Its last and its first value.
        extremes: Its least and its greatest number.
        others: All its values if they are few, or else some at even times.
        is_removed: Whether it was removed in the period.
    """

    key: str
    count: int
    earliest_us: int
    ends: list[Held]
    extremes: list[Held]
    others: list[Held]
    is_removed: bool


def end_height(scope: Scope, related_heights: Sequence[int]) -> int:
    """Returns the height of the state at the period's end. Raises BAD_REQUEST if there is none.

    That is the last block before the end, or the last that brought something dated before it.
    """
    view, blocks, updates = scope.view, schema.blocks.c, schema.updates
    if scope.request.to_us is None:
        return scope.newest
    before = select(blocks.height).where(blocks.time_us < scope.to_us)
    of_twin = select(func.max(updates.c.height)).where(updates.c.twin_id == scope.twin_id)
    queries = (
        before.order_by(blocks.time_us.desc(), blocks.height.desc()).limit(1),
        of_twin.where(event_time(updates) < scope.to_us),
    )
    heights = [*related_heights, *(view.scalar(each) or 0 for each in queries)]
    created = view.scalar(of_twin.where(updates.c.version == 1)) or 0
    if max(heights) < created and not _has_samples_before(scope):
        detail = f"{scope.twin_id} has nothing dated before {moment(scope.to_us)}"
        raise LedgerError(Code.BAD_REQUEST, f"{detail}; choose a later end")
    return min(max(created, *heights), scope.last_height(scope.twin_id))


def _has_samples_before(scope: Scope) -> bool:
    series = schema.series.c
    query = select(series.name).filter_by(twin_id=scope.twin_id)
    rows = scope.view.rows(query.where(series.earliest_us < scope.to_us))
    return any(scope.view.visibility.reads_series(scope.twin_id, each) for (each,) in rows)


def dated(proof: LeafProof) -> int:
    """Returns the time of a leaf's value; for a series, that of its newest sample."""
    item: Any = read_leaf("", proof.leaf.key, proof.leaf.record)[1]
    origin: Origin = item.origin
    return int(item.latest_us) if is_series(proof.leaf.key.decode()) else origin.effective_time_us


class States:
    """The states of the case's twin in a draft.

    Attributes:
        end: The height of the last.
    """

    def __init__(self, scope: Scope, draft: Draft, end: int) -> None:
        self.end = end
        self._scope, self._draft = scope, draft
        keys = [OWNER, *(key for key in scope.keys if not is_series(key))]
        self._courses = {key: _course(scope, key, end) for key in keys}
        self._unreachable = ""

    def piece(self, height: int) -> Piece:
        """Returns the twin at a height, with those of its values that belong to the period."""

        def belongs(proof: LeafProof) -> bool:
            earliest_us = self._courses[proof.leaf.key.decode()].earliest_us
            return earliest_us <= dated(proof) < self._scope.to_us

        keys = [key for key in self._courses if key != OWNER]
        return self._draft.twin(height, self._scope.twin_id, keys, belongs)

    def add_ends(self, bytes_max: int) -> None:
        """Adds the values at the end and at the beginning, and what proves how long they held."""
        scope, draft, floor = self._scope, self._draft, self._draft.room - bytes_max
        piece = self.piece(self.end)
        draft.insist({slot: each for slot, each in piece.items() if slot.kind != "leaf"})
        for slot in sorted(piece, key=lambda slot: draft.cost({slot: piece[slot]})):
            draft.add({slot: piece[slot]})
        if scope.request.to_us is not None and self.end < scope.newest:
            draft.insist(draft.header(self.end + 1))
        for position in (0, 1):
            ends = (each.ends[position] for each in self._courses.values() if each.ends[position:])
            for held in sorted(ends, key=lambda each: each.last):
                if not held.is_shown(draft.state_heights):
                    self._add(held.last, floor, with_next_header=True)

    def add_between(self, bytes_max: int) -> None:
        """Adds the extremes, then every value of the properties with few, then some of the rest."""
        draft, floor = self._draft, self._draft.room - bytes_max
        courses = sorted(self._courses.values(), key=lambda each: each.count)
        long = [each for each in courses if each.count > STATES]
        for held in chain.from_iterable(each.extremes for each in reversed(courses)):
            if not held.is_shown(draft.state_heights):
                self._add(held.last, floor)
        for held in (it for each in courses if each.count <= STATES for it in each.others):
            self._add(held.last, floor)
        for turn in zip_longest(*(each.others for each in long)):
            for held in filter(None, turn):
                if not held.is_shown(draft.state_heights):
                    self._add(held.last, floor)

    def _add(self, height: int, floor: int, *, with_next_header: bool = False) -> None:
        draft, heights = self._draft, self._draft.state_heights
        if height in heights or len(heights) >= STATES or draft.room - floor < _STATE_BYTES_MIN:
            return
        try:
            piece = self.piece(height)
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            self._unreachable = error.summary
            return
        if with_next_header and self._scope.request.from_us is not None:
            piece |= draft.header(height + 1)
        draft.add(piece, draft.room - floor)

    def omissions(self) -> Iterator[str]:
        """Yields a sentence for each property whose values are not all shown."""
        scope, leaves = self._scope, self._draft.records("leaf")
        own = [each.leaf for slot, each in leaves if slot.holder == scope.twin_id]
        for key, course in self._courses.items():
            total = course.count
            if key == OWNER:
                shown = sum(each.is_shown(self._draft.state_heights) for each in course.others)
                if shown < total:
                    yield f"The states of {total - shown:,} of {total:,} owners. {LARGER}"
                continue
            shown = len({each.record for each in own if each.key == key.encode()})
            if shown < total:
                yield (
                    f"{total - shown:,} of {plural(total, 'value')} of {named([key])}:"
                    f" {self._reason(course)}"
                )
            if course.is_removed:
                yield f"That {named([key])} was removed in the period: a file shows only values."
        newest_us = scope.view.scalar(select(schema.blocks.c.time_us).filter_by(height=self.end))
        if scope.request.to_us is not None and self.end == scope.newest and newest_us < scope.to_us:
            yield f"That nothing changed after {moment(newest_us)}: there is no later block yet."
        if self._unreachable:
            yield f"Some earlier states. {self._unreachable}"

    def _reason(self, course: _Course) -> str:
        heights = self._draft.state_heights
        is_plan_met = all(each.is_shown(heights) for each in course.others)
        if is_plan_met and len(course.others) < STATES:
            return "replaced within their own block, or recorded after a later owner took over."
        if is_plan_met or len(heights) >= STATES:
            return f"a file has at most {STATES} states. A shorter period gives more."
        return f"there is no room. {LARGER}"

    def absences(self) -> Iterator[str]:
        """Yields a sentence if some chosen properties had no value in the period."""
        shown = {slot.key.decode() for slot, _ in self._draft.records("leaf")}
        empty = [key for key, it in self._courses.items() if not it.count and key != OWNER]
        if keys := [key for key in empty if key not in shown]:
            yield f"{named(keys)}: {name(self._scope.twin_id)} had no such value in the period."


def _course(scope: Scope, key: str, end: int) -> _Course:
    """Reads a property's course: one pass in the database, and a few dozen steps in an index."""
    view, time_us = scope.view, _CHANGES.time_us
    own = (_CHANGES.twin_id == scope.twin_id, _CHANGES.key == key, _CHANGES.height <= scope.newest)
    rows: Select[Any] = select(
        _CHANGES.version, _WRITTEN.label("height"), time_us, _CHANGES.removed
    ).where(*own)
    newest_first = (time_us.desc(), _CHANGES.version.desc())
    before = view.row(rows.where(time_us <= scope.from_us).order_by(*newest_first).limit(1))
    begins = [before] if before and not before.removed else []
    dated_in = (time_us > scope.from_us, time_us < scope.to_us)
    during = rows.where(*dated_in, ~_CHANGES.removed)
    figures = (func.count(), func.min(_CHANGES.number), func.max(_CHANGES.number))
    count, least, greatest = view.row(during.with_only_columns(*figures))

    def earliest(*conditions: Sql) -> list[Row[Any]]:
        query = during.where(*conditions).order_by(time_us, _CHANGES.version)
        return [*view.rows(query.limit(1 if conditions else STATES))]

    def held(changes: Sequence[Row[Any]]) -> list[Held]:
        """Takes the value with which each one's block ended: no state shows another."""
        spans = []
        for each in changes:
            later = select(_WRITTEN).where(*own, _CHANGES.version > each.version)
            later = later.where(each.height < _WRITTEN)
            following = view.scalar(later.order_by(_CHANGES.version).limit(1))
            spans.append(Held(each.height, end if following is None else min(end, following - 1)))
        return [each for each in dict.fromkeys(spans) if each.first <= each.last]

    others, extremes = earliest(), list[Row[Any]]()
    last = [*view.rows(during.order_by(*newest_first).limit(1))] or begins
    ends = held(last) + held((begins + others)[:1])
    if least is not None and least != greatest:
        extremes = earliest(_CHANGES.number == least) + earliest(_CHANGES.number == greatest)
    if count + len(begins) > STATES:
        # Even times come first. Even versions fill up, in case most changes came in one burst.
        others = [
            row
            for column in (time_us, _CHANGES.version)
            for each in _steps(getattr(others[0], column.name), getattr(last[0], column.name))
            for row in view.rows(during.where(column >= each).order_by(column).limit(1))
        ]
    return _Course(
        key,
        count + len(begins),
        before.time_us if begins else scope.from_us,
        ends,
        held(extremes),
        held(begins + others),
        view.row(rows.where(*dated_in, _CHANGES.removed).limit(1)) is not None,
    )


def _steps(first: int, last: int) -> list[int]:
    return [first + (last - first) * each // 16 for each in _SIXTEENTHS]
