"""Chooses the states that show a twin's properties and owners over the period.

Each state costs a tree, so there are few, and all properties share them. A value is best shown in
the block before its successor was written: the verifier then knows that none lies between the two.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, pairwise, zip_longest
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, Select, func, select

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.proofs.claims import LeafProof
from twinledger.core.proofs.wording.phrases import moment, name, plural
from twinledger.core.twins.records import Origin
from twinledger.core.twins.series.totals import TOTALS, PeriodRecord
from twinledger.core.twins.state_kinds import read_leaf
from twinledger.mirror.cases import readable
from twinledger.mirror.cases.draft import Draft, Piece, Queue
from twinledger.mirror.cases.events import AllowedExtras, update_queue
from twinledger.mirror.cases.readable import BLOCKS, MODEL, OWNER
from twinledger.mirror.cases.scope import LARGER, Scope, event_time, named
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.sql.aliases import Sql

STATES: Final = 12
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
        return any(self.first <= height <= self.last for height in heights)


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
    """

    key: str
    count: int
    earliest_us: int
    ends: list[Held]
    extremes: list[Held]
    others: list[Held]


def end_height(scope: Scope, related_heights: Sequence[int]) -> int:
    """Returns the height of the state at the period's end. Raises BAD_REQUEST if there is none.

    That is the last block before the end, or the last that brought something dated before it.
    """
    view = scope.view
    blocks = BLOCKS
    updates = readable.updates(scope.view, scope.twin_id)
    if scope.request.to_us is None:
        return scope.newest
    before = select(blocks.height).where(blocks.time_us < scope.to_us)
    of_twin = select(func.max(updates.c.height))
    queries = (
        before.order_by(blocks.time_us.desc(), blocks.height.desc()).limit(1),
        of_twin.where(event_time(updates) < scope.to_us),
    )
    heights = [*related_heights, *(view.scalar(query) or 0 for query in queries)]
    created = view.scalar(of_twin.where(updates.c.version == 1)) or 0
    is_early = max(heights) < created and not scope.private_series  # their samples make no update
    if is_early and not readable.has_samples_before(view, scope.twin_id, scope.to_us):
        detail = f"{scope.twin_id} has nothing dated before {moment(scope.to_us)}"
        raise LedgerError(Code.BAD_REQUEST, f"{detail}; choose a later end")
    last = scope.last_height(scope.twin_id)
    if last < created:
        detail = (
            f"the block that created {scope.twin_id} also has its transfer or retirement, which is"
            f" not dated before {moment(scope.to_us)}"
        )
        raise LedgerError(Code.BAD_REQUEST, f"{detail}; choose a later end")
    return min(max(created, *heights), last)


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
        keys = [OWNER, *(key for key in scope.own_keys if not is_series(key))]
        self._courses = {key: _course(scope, key, end) for key in keys}
        self._removals = {key: _removals(scope, draft, key) for key in keys[1:]}
        self._migrations = _migrations(scope, end)
        self._too_large: set[str] = set()
        self._unreachable = ""

    def piece(self, height: int) -> Piece:
        """Returns the twin at a height, with those of its values that belong to the period.

        A value that a later state shows is not repeated: it would prove nothing more.
        """
        later = {
            (slot.key, record.leaf.record)
            for slot, record in self._draft.records("leaf")
            if slot.holder == self._scope.twin_id and slot.height > height
        }

        def belongs(proof: LeafProof) -> bool:
            earliest_us = self._courses[proof.leaf.key.decode()].earliest_us
            is_new = (proof.leaf.key, proof.leaf.record) not in later
            return is_new and earliest_us <= dated(proof) < self._scope.to_us

        keys = [key for key in self._courses if key != OWNER]
        return self._draft.twin(height, self._scope.twin_id, keys, belongs)

    def add_ends(self, bytes_max: int) -> None:
        """Adds the values at the end and at the beginning, and what proves how long they held."""
        scope = self._scope
        draft = self._draft
        floor = self._draft.room - bytes_max
        piece = self.piece(self.end)
        draft.insist({slot: record for slot, record in piece.items() if slot.kind != "leaf"})
        for slot in sorted(piece, key=lambda slot: draft.cost({slot: piece[slot]})):
            if not draft.add({slot: piece[slot]}) and slot.kind == "leaf":
                self._too_large.add(slot.key.decode())
        if scope.request.to_us is not None and self.end < scope.newest:
            draft.insist(draft.header(self.end + 1))
        for old, new in self._migrations[
            :1
        ]:  # with two models, the verifier gives no series a unit
            if old.written < new.written:
                self._add(new.written - 1, floor)
        for position in (0, 1):
            ends = (
                course.ends[position] for course in self._courses.values() if course.ends[position:]
            )
            for held in sorted(ends, key=lambda held: held.last):
                if not held.is_shown(draft.state_heights):
                    self._add(held.last, floor, with_next_header=True)

    def add_first_model(self, bytes_max: int) -> None:
        """Adds the twin before its first sample, or else the verifier gives no series a unit."""
        scope, draft = self._scope, self._draft
        update = readable.updates(scope.view, scope.twin_id).c
        versions = [
            PeriodRecord.decode(record.value).first_version
            for slot, record in draft.records("value")
            if slot.key.startswith(TOTALS) and record.value
        ]
        query = select(update.height).where(update.version < min(versions, default=0))
        height = scope.view.scalar(query.order_by(update.version.desc()).limit(1))
        own = [slot.height for slot, _ in draft.records("twin") if slot.holder == scope.twin_id]
        if height and height < min(own) and len(draft.state_heights) <= STATES:
            with suppress_codes(Code.PRUNED):
                draft.add(draft.twin(height, scope.twin_id), bytes_max)

    def add_between(self, bytes_max: int) -> None:
        """Adds removals, extremes, every value of the properties with few, and some of the rest."""
        draft = self._draft
        floor = self._draft.room - bytes_max
        for queue in self._removals.values():
            queue.fill(draft, (draft.room - floor) // 4)
        courses = sorted(self._courses.values(), key=lambda course: course.count)
        long = [course for course in courses if course.count > STATES]
        for held in chain.from_iterable(course.extremes for course in reversed(courses)):
            if not held.is_shown(draft.state_heights):
                self._add(held.last, floor)
        for held in (
            other for course in courses if course.count <= STATES for other in course.others
        ):
            self._add(held.last, floor)
        for turn in zip_longest(*(course.others for course in long)):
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
        scope = self._scope
        leaves = self._draft.records("leaf")
        own = [record.leaf for slot, record in leaves if slot.holder == scope.twin_id]
        for key, course in self._courses.items():
            total = course.count
            if key == OWNER:
                included = sum(other.is_shown(self._draft.state_heights) for other in course.others)
                if included < total:
                    yield f"The states of {total - included:,} of {total:,} owners. {LARGER}"
                continue
            included = len({leaf.record for leaf in own if leaf.key == key.encode()})
            if included < total:
                yield (
                    f"{total - included:,} of {plural(total, 'value')} of {named([key])}:"
                    f" {self._reason(course)}"
                )
            own_name = named([key])
            yield from self._removals[key].omissions(
                f"removal of {own_name}", f"removals of {own_name}"
            )
        for old, new in self._migrations:
            yield (
                f"The migration from the model {name(old.text)} to {name(new.text)} on"
                f" {moment(new.time_us)}. Values from before it may have other units."
            )
        newest_us = scope.view.scalar(select(BLOCKS.time_us).where(BLOCKS.height == self.end))
        if scope.request.to_us is not None and self.end == scope.newest and newest_us < scope.to_us:
            yield f"That nothing changed after {moment(newest_us)}: there is no later block yet."
        if self._unreachable:
            yield f"Some earlier states. {self._unreachable}"

    def _reason(self, course: _Course) -> str:
        if course.key in self._too_large:
            return "there is no room. A larger size gives more."
        heights = self._draft.state_heights
        is_plan_met = all(other.is_shown(heights) for other in course.others)
        if is_plan_met and len(course.others) < STATES:
            return "replaced within their own block, or recorded after a later owner took over."
        if is_plan_met or len(heights) >= STATES:
            return f"a file has at most {STATES} states. A shorter period gives more."
        return f"there is no room. {LARGER}"

    def absences(self) -> Iterator[str]:
        """Yields a sentence if any chosen property had no value in the period."""
        included = {slot.key.decode() for slot, _ in self._draft.records("leaf")}
        empty = [key for key, course in self._courses.items() if not course.count and key != OWNER]
        if keys := [key for key in empty if key not in included]:
            yield f"{named(keys)}: {name(self._scope.twin_id)} had no such value in the period."


def _removals(scope: Scope, draft: Draft, key: str) -> Queue[Row[Any]]:
    """Returns the operations that removed a property in the period, which no state shows."""
    changes = readable.changes_of(scope.view, scope.twin_id, key)
    query = select(changes.c.version, changes.c.height, changes.c.time_us)
    query = query.where(changes.c.removed, scope.during(changes))
    rows, total = scope.from_both_ends(query)
    return update_queue(scope, draft, rows, AllowedExtras.CHOSEN, total)


def _migrations(scope: Scope, end: int) -> list[tuple[Row[Any], Row[Any]]]:
    """Returns the model before and after the last migrations since the beginning, newest first."""
    model = readable.changes_of(scope.view, scope.twin_id, MODEL).c
    query = select(model.text, model.time_us, model.written).where(model.written <= end)
    pairs = pairwise(scope.view.rows(query.order_by(model.version.desc()).limit(STATES)))
    return [
        (old, new) for new, old in pairs if old.text != new.text and new.time_us >= scope.from_us
    ]


def _course(scope: Scope, key: str, end: int) -> _Course:
    """Reads a property's course: one pass in the database, and a few dozen steps in an index."""
    view = scope.view
    change = readable.changes_of(scope.view, scope.twin_id, key).c
    time_us = change.time_us
    is_proven = change.height <= scope.newest
    rows: Select[Any] = select(
        change.version, change.written.label("height"), time_us, change.removed
    ).where(is_proven)
    newest_first = (time_us.desc(), change.version.desc())
    before = view.row(rows.where(time_us <= scope.from_us).order_by(*newest_first).limit(1))
    begins = [before] if before and not before.removed else []
    dated_in = (time_us > scope.from_us, time_us < scope.to_us)
    during = rows.where(*dated_in, ~change.removed)
    figures = (func.count(), func.min(change.number), func.max(change.number))
    count, least, greatest = view.row(during.with_only_columns(*figures))

    def earliest(*conditions: Sql) -> list[Row[Any]]:
        query = during.where(*conditions).order_by(time_us, change.version)
        return [*view.rows(query.limit(1 if conditions else STATES))]

    def held(changes: Sequence[Row[Any]]) -> list[Held]:
        """Uses the value with which each row's block ended, since no state shows another."""
        spans = []
        for change_row in changes:
            later = select(change.written).where(is_proven, change.version > change_row.version)
            later = later.where(change_row.height < change.written)
            following = view.scalar(later.order_by(change.version).limit(1))
            spans.append(
                Held(change_row.height, end if following is None else min(end, following - 1))
            )
        return [span for span in dict.fromkeys(spans) if span.first <= span.last]

    others = earliest()
    extremes = list[Row[Any]]()
    last = [*view.rows(during.order_by(*newest_first).limit(1))] or begins
    ends = held(last) + held((begins + others)[:1])
    if least is not None and least != greatest:
        extremes = earliest(change.number == least) + earliest(change.number == greatest)
    if count + len(begins) > STATES:
        # Even times come first. Even versions fill up, in case most changes came in one burst.
        others = [
            row
            for column in (time_us, change.version)
            for step in _steps(getattr(others[0], column.name), getattr(last[0], column.name))
            for row in view.rows(during.where(column >= step).order_by(column).limit(1))
        ]
    return _Course(
        key,
        count + len(begins),
        before.time_us if begins else scope.from_us,
        ends,
        held(extremes),
        held(begins + others),
    )


def _steps(first: int, last: int) -> list[int]:
    return [first + (last - first) * sixteenth // 16 for sixteenth in _SIXTEENTHS]
