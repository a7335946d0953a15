"""Turns readings into pieces of episodes. It is pure, and sees nothing of how they arrived.

All that has one time is one moment, and a value holds until the next. Where a series has several
values at one time, the condition holds if it does for any of them.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import groupby, product
from math import prod
from operator import itemgetter
from typing import Final, NamedTuple, TypeAlias

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.rules.deciding import (
    Budget,
    entry_at,
    is_true,
    leaf_keys,
    stored_in_parts,
)
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import BEFORE, HAD, RELATED, related_path
from twinledger.mirror.database.values import storable
from twinledger.mirror.episodes import pieces
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.pieces import COUNTED, END_US, Piece, State
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX
from twinledger.mirror.triggers.deadlines import next_change_us

Reading: TypeAlias = tuple[int, str, object, int]
"""Its time, column, value and height. A column is a key of the twin, or `KEY TWIN` of a related
one. A height of 0 marks what nobody wrote then. A time of -1 gives a value without a moment."""

LIFE: Final = "life"
"""The column that is True from the twin's creation, and False once the rule ends for it."""
DOUBT: Final = "doubt"
"""The column that says why readings may be missing; empty where none are."""
NULL: Final = "a reading is null"
_CHOICES_MAX: Final = 256
_MOMENT_WORK: Final = 10
_Outcome: TypeAlias = tuple[str, str]
_FALSE: Final[_Outcome] = ("", "")
_HELD: Final[_Outcome] = (State.HELD, "")
_RANKS: Final = (State.DROPOUT, "", State.UNKNOWN, State.FAILED, State.HELD)
_TIME: Final = itemgetter(0)


class Unreadable(NamedTuple):
    """Stands for a value that cannot be had, with the outcome of a condition that needs it."""

    state: str
    reason: str


class Scanner:
    """One condition and one twin, at one moment. It can go on with later readings.

    Attributes:
        time_us: The last moment.
        outcome: The state and the reason since then; both empty if the condition is false.
        wake_us: When the passing of time alone may change that.
    """

    __slots__ = (
        *("_from_us", "_peak", "_pieces", "_previous", "_private", "_ties", "_times_us"),
        *("_unreadable", "_values", "budget", "condition", "outcome", "time_us", "wake_us"),
    )

    def __init__(self, condition: Condition, private: Iterable[str] = ()) -> None:
        """The `private` columns count for the `basis_us` of pieces."""
        self.condition = condition
        self.budget = Budget(INT_MAX)
        self.time_us = -1
        self.outcome = _FALSE
        self.wake_us = END_US
        self._from_us = 0
        self._values: dict[str, object] = {}
        self._private = tuple(private)
        self._times_us: dict[str, int] = {}
        self._ties: dict[str, list[object]] = {}
        self._previous: dict[str, object] = {}
        self._pieces: list[Piece] = []
        self._peak: tuple[float, float] | None = None
        self._unreadable: Unreadable | None = None

    def scan(
        self, readings: Iterable[Reading], from_us: int, to_us: int, now_us: int, work_max: int
    ) -> tuple[list[Piece], int]:
        """Returns the pieces of a period, and its end, which is earlier if the work ran out.

        The readings are in order of time, and end before `to_us`. Unless this continues an earlier
        call, they begin with each column's last two times before the period.
        """
        self._pieces, self._from_us, self.budget.used = [], from_us, 0
        is_begun = False
        for time_us, moment in groupby(readings, _TIME):
            if time_us < from_us:
                self._take(time_us, moment)
                continue
            if not is_begun:
                is_begun = True
                self._begin()
            if self.wake_us < time_us:
                self._pass(time_us, work_max)
            if self._is_spent(work_max):
                return self._end(min(time_us, self.wake_us))
            self._judge(*self._take(time_us, moment))
        if not is_begun:
            self._begin()
        until_us = max(now_us, from_us, self.time_us + 1) + 1 if to_us == END_US else to_us
        self._pass(until_us, work_max)
        return self._end(self.wake_us if self.wake_us < until_us else to_us)

    def stays_false(self, reading: Reading) -> bool:
        """Handles a later sample if the condition is false before and after it, as it mostly is.

        This is a short cut: if it returns False, nothing has changed, and `scan` must take it.
        """
        time_us, column, value, height = reading
        values = self._values
        earlier = self._values.get(column, MISSING)
        if (
            self.outcome is not _FALSE
            or not self.condition.is_plain
            or self._ties
            or time_us <= self.time_us
            or not (height and column.startswith(SERIES_PREFIX))
        ):
            return False
        values[column], self.budget.used = value, 0
        if self._evaluate() is not _FALSE:
            values[column] = earlier
            return False
        self.time_us = self._times_us[column] = time_us
        return True

    def _is_spent(self, work_max: int) -> bool:
        return self.budget.used > work_max and self.time_us >= self._from_us

    def _begin(self) -> None:
        """Continues the state from before the period, which only a new scanner must judge."""
        if self._previous and self.time_us >= 0:
            self.wake_us = self._from_us
        else:
            self._turn(self._from_us)

    def _end(self, end_us: int) -> tuple[list[Piece], int]:
        result = self._pieces
        self._pieces = []
        if result and result[-1].end_us == END_US:
            result[-1].end_us = end_us
        return [piece for piece in result if piece.start_us < piece.end_us], end_us

    def _pass(self, until_us: int, work_max: int) -> None:
        """Scans the moments at which nothing was written."""
        while self.wake_us < until_us and not self._is_spent(work_max):
            self.time_us = max(self.wake_us, self._from_us)
            self._previous = {}
            self._judge(0, False)

    def _take(self, time_us: int, moment: Iterable[Reading]) -> tuple[int, bool]:
        """Changes the values. Returns the moment's height, and whether it has a sample."""
        values = self._values
        ties = self._ties
        greatest = 0
        has_sample = False
        self.time_us = time_us
        previous = self._previous = {}
        for _, column, value, height in moment:
            is_sample = column.startswith(SERIES_PREFIX)
            if column not in previous:
                previous[column] = values.get(column, MISSING)
                ties.pop(column, None)
            elif is_sample:
                ties.setdefault(column, [values[column]]).append(value)
            values[column] = value
            if height:
                self._times_us[column] = time_us
                greatest = max(greatest, height)
                has_sample = has_sample or is_sample
            elif is_sample:
                self._times_us.pop(column, None)
        for column in ties and ties.keys() & previous:
            ties[column] = [
                value for _, value in sorted({repr(tie): tie for tie in ties[column]}.items())
            ]
            values[column] = ties[column][-1]
        return greatest, has_sample

    def _judge(self, height: int, has_sample: bool) -> None:
        condition, time_us = self.condition, self.time_us
        self.budget.used += _MOMENT_WORK
        outcome = self._best_of_ties() if self._ties else self._evaluate()
        self.wake_us = END_US
        if condition.silent and outcome is _HELD:
            outcome = self._silence()
        if (doubt := self._values.get(DOUBT)) and (outcome is not _HELD or condition.silent):
            outcome = State.UNKNOWN, str(doubt)
        is_over = self._values.get(LIFE) is False
        self.outcome = outcome = _FALSE if is_over else outcome
        if outcome is not _FALSE or self._pieces:
            self._turn(time_us)
        if height and outcome[0] in COUNTED:
            piece = self._pieces[-1]
            confirming = height if has_sample or not condition.has_samples else 0
            piece.note_moments(1, time_us, height, confirming, height)
            if has_sample:
                piece.note_readings(1, time_us, time_us)
            if self._peak and outcome is _HELD:
                piece.note_peak(*self._peak, time_us, height)
        if self._previous and condition.reads_before:
            self.wake_us = time_us + 1  # a change lasts only for its own moment
            return
        self._previous = {}
        if condition.reads_now and not is_over:
            change_us = next_change_us(
                condition.node, self.read, time_us, self.budget, 30 * DAY_US, 1
            )
            self.wake_us = min(self.wake_us, change_us)

    def _turn(self, time_us: int) -> None:
        """Ends the last piece unless the outcome continues it, and begins the next."""
        if self._pieces and (last := self._pieces[-1]).end_us == END_US:
            if (last.state, last.reason) == self.outcome and last.moments < pieces.MOMENTS_MAX:
                return
            last.end_us = time_us
        if self.outcome is not _FALSE:
            times_us = (us for column, us in self._times_us.items() if column in self._private)
            basis_us = min(times_us, default=time_us) if self.outcome[0] in COUNTED else time_us
            self._pieces.append(Piece(time_us, END_US, *self.outcome, basis_us))

    def _evaluate(self) -> _Outcome:
        condition = self.condition
        self._peak = None
        self._unreadable = None
        try:
            if not is_true(condition.node, self.read, self.time_us, self.budget):
                return _FALSE
        except EvaluationError as error:
            if self._unreadable:
                return self._unreadable.state, self._unreadable.reason
            return (
                (State.DROPOUT, NULL)
                if self._has_null()
                else (State.FAILED, storable(error.reason))
            )
        except LedgerError as error:
            return State.FAILED, error.detail
        with suppress(EvaluationError):  # it holds without that value
            self._peak = condition.peak(self.read, self.time_us, self.budget)
        return _HELD

    def _has_null(self) -> bool:
        for path in self.condition.node.paths:
            with suppress(EvaluationError):
                if self.read(path) is None:
                    return True
        return False

    def _best_of_ties(self) -> _Outcome:
        if prod(map(len, self._ties.values())) > _CHOICES_MAX:
            return State.FAILED, "too many readings have one time"
        results = []
        columns = sorted(self._ties)
        for choice in product(
            *(self._ties[column] for column in columns)
        ):  # the last is as `_take` left it
            self._values.update(zip(columns, choice, strict=True))
            results.append((self._evaluate(), self._peak))
        outcome, self._peak = max(
            results, key=lambda entry: (_RANKS.index(entry[0][0]), entry[1] or ())
        )
        return outcome

    def _silence(self) -> _Outcome:
        keys = [key for path in self.condition.silent for key in leaf_keys(path)]
        for value in map(self._values.get, keys):
            if type(value) is Unreadable and value.state == State.UNKNOWN:
                return value
        times_us = [self._times_us[key] for key in keys if key in self._times_us]
        written_us = max(times_us, default=self._times_us.get(LIFE))
        if written_us is None:
            return _FALSE
        if self.time_us >= (due_us := written_us + self.condition.duration_us):
            return _HELD
        self.wake_us = due_us
        return State.ARMED, ""

    def read(self, path: str) -> object:
        """Returns a path of an expression at this moment, or MISSING. Raises EvaluationError."""
        value = self._values.get(path, MISSING)
        if value is not MISSING and type(value) is not Unreadable:
            return value
        if path.startswith((BEFORE, HAD)):
            own = path.partition("/")[2]
            value = self._known(self._values | self._previous, own)
            return self.read(own) if value is MISSING and path.startswith(BEFORE) else value
        return self._known(self._values, path)

    def _known(self, values: Mapping[str, object], path: str) -> object:
        value = value_in(values, path, has_dropouts=True)
        if type(value) is Unreadable:
            self._unreadable = value
            # The error is compiled and cannot be subclassed, so `_unreadable` carries the cause.
            raise EvaluationError(value.reason)
        return value


def value_in(
    columns: Mapping[str, object], path: str, name: str = "the twin", *, has_dropouts: bool = False
) -> object:
    """Returns an own or related path as the ledger reads it: a value, MISSING or `Unreadable`.

    Only if it `has_dropouts` are the entries of a null sample null, and not missing.

    Raises:
        EvaluationError: the ledger cannot read it either. `name` is the twin's in the reason.
    """
    target = ""
    if path.startswith(RELATED):
        relationship, path = related_path(path)
        prefix = f"{RELATIONSHIP_PREFIX}{relationship}/"
        links = [k for k, value in columns.items() if k.startswith(prefix) and value is not MISSING]
        if unread := [columns[link] for link in links if type(columns[link]) is Unreadable]:
            return unread[0]
        if len(links) > 1:
            raise EvaluationError(f"{name} has more than one {relationship}")
        if not links:
            return MISSING
        target = links[0][len(prefix) :]
    for key in leaf_keys(path):
        value = columns.get(f"{key} {target}" if target else key, MISSING)
        is_dropout = value is None and has_dropouts and key.startswith(SERIES_PREFIX)
        if is_dropout or type(value) is Unreadable:
            return value
        if value is not MISSING:
            return entry_at(value, key, path)
    if not path.startswith(SERIES_PREFIX):
        _require_no_parts(columns, path, target)
    return MISSING


def _require_no_parts(columns: Mapping[str, object], path: str, target: str) -> None:
    """Raises EvaluationError if there are values below a property's path."""
    for column, value in columns.items():
        key, _, twin_id = column.partition(" ")
        if key.startswith(f"{path}/") and twin_id == target and value is not MISSING:
            raise stored_in_parts(path)
