"""Finds the moments of one transaction at which a `when` of the second edition fired or failed.

A receipt names no sample, and the ledger decides with a memory of which the mirror has no history.
So the firings are matched with all points at which it acts with any memory: by their order, and by
the times that their effects state. A value is known only if every possible match gives the same.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.twins.rules.deciding import Budget
from twinledger.core.twins.rules.definitions import Edition2Clauses
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.rules.expressions import RELATED
from twinledger.core.twins.rules.watching import late_gap_us
from twinledger.mirror.causes.scenes import Moment, Scene, Values
from twinledger.mirror.episodes.pieces import State
from twinledger.mirror.reading.series.past_values import UNKNOWN

_ONLY_VALUES: Final = ("record", "correct_samples", "update_twin")
_NOT_KNOWN: Final = (UNKNOWN, UNKNOWN)


class Recorded(NamedTuple):
    """A firing or a failure, with the time of its cause if an effect states that."""

    failed: bool
    time_us: int | None


class Match(NamedTuple):
    """The values that a rule read.

    Attributes:
        time_us: The time of the cause; None if it is not known.
        by_effect: Whether the rule failed because another's effect made its condition true.
    """

    time_us: int | None = None
    values: Values = {}  # noqa: RUF012 - nobody changes it
    by_effect: bool = False


class _Point(NamedTuple):
    """A point at which a rule may have acted, with the times that a firing there can state."""

    first_us: int
    last_us: int
    moment: Moment
    only_fails: bool = False


def became_true(scene: Scene) -> bool | None:
    """Returns whether a scene's updates made a condition true; None if that is not known."""
    with suppress_codes(Code.RULE_TOO_COSTLY):
        past = scene.past()
        end = scene.end()
        if State.UNKNOWN not in (end.state, past and past.state):
            return end.is_true and not (past and past.is_true)
    return None


def of_when(
    scene: Scene, second: Edition2Clauses, acts: Sequence[Recorded], *, may_owe: bool
) -> list[Match]:
    """Returns what a `when` read at each act. If it `may_owe` a command, one may only send that."""
    possible: list[list[_Point]] = [[] for _ in acts]
    with suppress_codes(Code.RULE_TOO_COSTLY):
        has_failed = any(act.failed for act in acts)
        points = _Points(scene, second, has_failed=has_failed).all(may_owe=may_owe) if acts else []
        for index, point in _matches(acts, points, scene.budget):
            possible[index].append(point)
        # The mirror has no history of rights, so a failure may be that of reading a related twin.
        denied = {
            path: _NOT_KNOWN for path in scene.paths if has_failed and path.startswith(RELATED)
        }
        return [_agreed(*pair, denied) for pair in zip(acts, possible, strict=True)]
    return [Match(act.time_us) for act in acts]


class _Points:
    """The points of one scene, in the order in which the ledger's `Watcher` comes to them."""

    def __init__(self, scene: Scene, second: Edition2Clauses, *, has_failed: bool) -> None:
        self._scene = scene
        self._second = second
        self._has_failed = has_failed
        self._late, self._fresh = (
            scene.samples(second, are_late=are_late) for are_late in (True, False)
        )
        self._past = scene.past()
        self._is_corrected = scene.is_corrected
        self._rest = scene.end(is_resting=True)
        self._change_us = scene.change_us()
        self._ends = [] if self._fresh and not self._is_corrected else [self._end()]
        self._gap_us = late_gap_us(second)
        self._may_be_denied = has_failed and bool(second.relationships)

    def all(self, *, may_owe: bool) -> list[_Point]:
        """Returns all points, or none if the condition is unknown at any moment."""
        moments = (self._past, self._rest, *self._late, *self._fresh)
        if any(moment and moment.state == State.UNKNOWN for moment in moments):
            return []
        if self._second.silent:
            points = [*self._silences()]
        elif self._second.duration_us:
            points = [*self._late_durations(), *self._fresh_durations()]
        else:
            points = [*self._beginnings()]
        last = [*self._fresh, *self._ends][-1]
        if may_owe and last.is_true and not self._second.silent:
            first_us = 0 if self._ends else last.time_us  # it states the time of any reading
            points.append(_Point(first_us, self._scene.now_us if self._ends else first_us, last))
        points += self._failures() if self._has_failed else ()
        return [point for point in points if point.first_us <= point.last_us]

    def _end(self) -> Moment:
        """Returns the moment of a transaction that brings no sample, or a correction."""
        end = self._scene.end()
        if self._fresh:  # which previous values it has depends on the series
            end = end._replace(values={})
        return end._replace(time_us=end.time_us if self._change_us is None else self._change_us)

    def _beginnings(self) -> Iterator[_Point]:
        past = self._past
        second = self._second
        scene = self._scene
        if second.is_restless and past and past.is_true:
            yield _Point(scene.now_us, scene.now_us, past)
        kinds = {update.operation.WhichOneof("kind") for update in scene.updates}
        has_other_rights = bool(second.relationships) and not kinds.issubset(_ONLY_VALUES)
        is_always = second.reads_before or self._may_be_denied
        for old, moment in pairwise([None, *self._late]):
            is_run = old and old.is_true and moment and moment.time_us - old.time_us <= self._gap_us
            if moment and moment.is_true and (is_always or not is_run):
                yield _Point(moment.time_us, moment.time_us, moment)
        for old, moment in pairwise(
            [None if has_other_rights else past, *self._fresh, *self._ends]
        ):
            if moment and moment.is_true and (is_always or not (old and old.is_true)):
                yield _Point(moment.time_us, moment.time_us, moment)

    def _silences(self) -> Iterator[_Point]:
        """A silence fires before the write that ends it, unless that deletes a silent value."""
        past = self._past
        rest = self._rest
        now_us = self._scene.now_us
        if past and past.is_true:
            yield _Point(0, now_us, past)
            for path in self._second.silent:
                old, new = (moment.values.get(path, _NOT_KNOWN)[1] for moment in (past, rest))
                if new is UNKNOWN or (new is MISSING and old is not MISSING):
                    yield _Point(0, now_us, rest)
            # Under protocol 3, a sample that is too old ends no silence.
            if (alive_us := self._scene.alive_us()) is not None:
                yield _Point(alive_us + self._second.duration_us, now_us, rest)

    def _late_durations(self) -> Iterator[_Point]:
        late = [] if self._is_corrected else self._late
        duration_us = self._second.duration_us
        for first in late[:1]:  # of an earlier transaction's run, the ledger has no value
            yield _Point(first.time_us - self._gap_us, first.time_us, first)
        for old, moment in pairwise(late):
            if old.is_true and moment.time_us - old.time_us <= self._gap_us:
                yield _Point(old.time_us + 1, moment.time_us, old)
        if late and (last := late[-1]).is_true:  # it may join a run that arrived before it
            first_us = max(last.time_us + 1, late[0].time_us + duration_us)
            yield _Point(first_us, last.time_us + duration_us, last)

    def _fresh_durations(self) -> Iterator[_Point]:
        old = self._past
        last_us = -1
        for moment in self._fresh:
            if old and old.is_true:
                yield _Point(last_us + 1, moment.time_us, old)
            old, last_us = moment, moment.time_us
        if self._ends and old and old.is_true and self._change_us is not None:
            yield _Point(last_us + 1, self._change_us, self._past or self._ends[0])
            last_us = max(last_us, self._change_us)
        if all(moment and moment.is_true for moment in (self._past, *self._fresh, *self._ends)):
            yield _Point(last_us + 1, self._scene.now_us, self._rest)  # block time did the rest

    def _failures(self) -> Iterator[_Point]:
        """The ledger records the first, after the firings."""
        late = [] if self._second.silent else self._late
        doubted = []
        for old, moment in pairwise([None, *late]) if self._second.duration_us else ():
            # A duration also fails where the ledger cannot know how long it lasted.
            is_near = old and moment and moment.time_us - old.time_us <= self._gap_us
            doubted += (
                [moment]
                if moment and moment.is_true and (self._is_corrected or not is_near)
                else []
            )
        ends = [end._replace(time_us=self._scene.now_us) for end in self._ends]
        failed = [
            [moment for moment in moments if moment.state == State.FAILED][:1]
            for moments in (late, self._fresh + ends)
        ]
        denied = [*late, *self._fresh, *ends] if self._may_be_denied else []
        for moment in (
            *doubted[: 1 if self._is_corrected else None],
            *failed[0],
            *failed[1],
            *denied,
        ):
            yield _Point(moment.time_us, moment.time_us, moment, only_fails=True)


def _matches(
    acts: Sequence[Recorded], points: Sequence[_Point], budget: Budget
) -> Iterator[tuple[int, _Point]]:
    """Yields each act's index with the points that it has in any match of all acts, in order."""

    def fits(act: Recorded, position: int) -> bool:
        point = points[position]
        if act.time_us is not None and not point.first_us <= act.time_us <= point.last_us:
            return False
        return act.failed or not point.only_fails

    def nearest(ordered: Sequence[Recorded], positions: Iterator[int]) -> list[int]:
        return [next(filter(partial(fits, act), positions), -1) for act in ordered]

    firsts = nearest(acts, iter(range(len(points))))
    lasts = nearest(acts[::-1], reversed(range(len(points))))[::-1]
    for index, act in enumerate(acts) if -1 not in firsts else ():
        positions = range(firsts[index], lasts[index] + 1)
        budget.charge(len(positions))
        yield from ((index, points[position]) for position in positions if fits(act, position))


def _agreed(act: Recorded, possible: Sequence[_Point], denied: Values) -> Match:
    if not possible:
        return Match(act.time_us)
    times_us = {time_us for point in possible for time_us in (point.first_us, point.last_us)}
    values = {
        path: pair
        for path, pair in possible[0].moment.values.items()
        if all(_same(pair, point.moment.values.get(path, _NOT_KNOWN)) for point in possible)
    }
    return Match(times_us.pop() if len(times_us) == 1 else act.time_us, {**values, **denied})


def _same(one: tuple[object, object], other: tuple[object, object]) -> bool:
    return one == other and [*map(type, one)] == [*map(type, other)]
