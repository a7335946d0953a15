"""The points of one transaction at which a `when` of the second edition can have fired or failed.

The ledger's `Watcher` decides with a memory of which the mirror has no history. So these are the
points at which it acts with any memory, in its order, each with the values that it reads there.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.limits import HOUR_US
from twinledger.mirror.reading.series.past_values import UNKNOWN
from twinledger.twins.rules.deciding import Budget, Read, as_failure, is_true
from twinledger.twins.rules.definitions import Definition, RuleKind, Second
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.twins.rules.expressions import HAD, RELATED, Node
from twinledger.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.twins.rules.progress import Watch
from twinledger.twins.rules.watching import Watcher

_READING_WORK: Final = 4

Values = dict[str, tuple[object, object]]
"""The previous and the present value of each path; each may be MISSING or UNKNOWN."""


class NotKnown(Exception):  # noqa: N818 - it ends a replay, and is no error
    """A value is too large, or only a pruned block has it."""


class Occasion(NamedTuple):
    """A point at which a rule may have acted.

    Attributes:
        first_us: The earliest time that a firing there states for its cause.
        last_us: The latest.
        only_fails: Whether it is the condition that fails there.
    """

    first_us: int
    last_us: int
    values: Values
    only_fails: bool = False


def values_of(paths: Sequence[str], read: Read) -> Values:
    """Returns some paths as a reader has them now."""

    def known(path: str) -> object:
        with suppress(NotKnown, EvaluationError):
            return read(path)
        return UNKNOWN

    return {it: (known(it if it.startswith(RELATED) else HAD + it), known(it)) for it in paths}


@dataclass(slots=True)
class Replay:
    """One rule, twin and transaction. It is also the `Subject` of a `Watcher` without memory.

    Attributes:
        paths: The paths whose values are wanted.
        earlier: The twin before the transaction.
        is_new: Whether it did not exist then.
        changed_us: Returns the time of the cause; None if nothing that is read was written.
    """

    condition: Node
    second: Second
    paths: Sequence[str]
    budget: Budget
    now_us: int
    present: Read
    earlier: Read
    is_new: bool
    arrivals: Mapping[str, Arrivals]
    changed_us: Callable[[], int | None]
    _occasions: list[Occasion] = field(default_factory=list)

    def occasions(self, *, with_failures: bool) -> list[Occasion]:
        """Returns the occasions in their order. It can be asked once."""
        if self.second.silent:
            self._silences()
        elif self.second.duration_us:
            moments = self._moments()
            self._late_durations(moments)
            self._fresh_durations(moments)
        else:  # a memory and a dead time only take firings away
            rule = Definition("", "", RuleKind.WHEN, self.condition)
            Watcher(rule, self.second, self, self.now_us, self.budget).watch(self._moments())
        if with_failures:  # the ledger records one, after the firings
            moments = self._moments()
            if not self.second.silent:
                self._late_failures(moments)
            self._fresh_failure(moments)
        return self._occasions

    def became_true(self) -> bool:
        """Returns whether the condition is true at the end, and was not before."""
        return bool(self._truth(self._moments().read)) and not self._was_true()

    def _silences(self) -> None:
        """A silence fires before the write that ends it, unless that deletes a silent value."""
        if (past := self.past()) is not None and self._truth(past):
            self._add(0, self.now_us, past)
            paths, rest = self.second.silent, at_rest(self.present, self.budget)
            if any(rest(each) is MISSING and past(each) is not MISSING for each in paths):
                self._add(0, self.now_us, rest)

    def _late_durations(self, moments: Moments) -> None:
        duration_us, read = self.second.duration_us, moments.read
        gap_us, begun_us, true_us = max(HOUR_US, duration_us), NO_TIME, NO_TIME
        moments.begin_late()
        while moments.next_us != NO_TIME and not moments.is_corrected:
            time_us = min(moments.next_us, self.now_us)
            if true_us != NO_TIME and time_us - true_us <= gap_us:
                self._add(true_us + 1, time_us, read)
            moments.advance()
            if begun_us == NO_TIME:  # of an earlier transaction's run, the ledger has no value
                begun_us = time_us
                self._add(time_us - gap_us, time_us, read)
            true_us = time_us if self._truth(read) else NO_TIME
        if true_us != NO_TIME:  # it may join a run that arrived before it
            self._add(max(true_us + 1, begun_us + duration_us), true_us + duration_us, read)

    def _fresh_durations(self, moments: Moments) -> None:
        read, past = moments.read, self.past()
        is_true_now = is_unbroken = self._was_true()
        last_us = NO_TIME
        moments.begin_fresh()
        while moments.next_us != NO_TIME:
            time_us = min(moments.next_us, self.now_us)
            if is_true_now:
                self._add(last_us + 1, time_us, past if past and moments.is_first else read)
            moments.advance()
            is_true_now, last_us, moments.is_first = bool(self._truth(read)), time_us, False
            is_unbroken = is_unbroken and is_true_now
        moments.end()
        if moments.is_first or moments.is_corrected:
            if is_true_now and (change_us := self.changed_us()) is not None:
                self._add(last_us + 1, change_us, past or read)
                last_us = max(last_us, change_us)
            is_unbroken = is_unbroken and bool(self._truth(read))
        if is_unbroken:  # block time did the rest
            self._add(last_us + 1, self.now_us, at_rest(self.present, self.budget))

    def _late_failures(self, moments: Moments) -> None:
        """A duration also fails where the ledger cannot know how long it lasted."""
        duration_us, last_us = self.second.duration_us, -INT_MAX
        moments.begin_late()
        while moments.next_us != NO_TIME:
            time_us = min(moments.next_us, self.now_us)
            moments.advance()
            truth = self._truth(moments.read)
            is_apart = moments.is_corrected or time_us - last_us > max(HOUR_US, duration_us)
            if truth is None or (truth and duration_us and is_apart):
                self._add(time_us, time_us, moments.read, only_fails=True)
                if truth is None or moments.is_corrected:
                    return
            last_us = time_us

    def _fresh_failure(self, moments: Moments) -> None:
        moments.begin_fresh()
        while moments.next_us != NO_TIME:
            time_us = min(moments.next_us, self.now_us)
            moments.advance()
            if self._truth(moments.read) is None:
                self._add(time_us, time_us, moments.read, only_fails=True)
                return
            moments.is_first = False
        moments.end()
        if (moments.is_first or moments.is_corrected) and self._truth(moments.read) is None:
            self._add(self.now_us, self.now_us, moments.read, only_fails=True)

    def _moments(self) -> Moments:
        moments = Moments(self.present, self.earlier, self.budget)
        moments.add(self.second, {**self.arrivals})
        return moments

    def _truth(self, read: Read) -> bool | None:
        """Returns None if the condition fails."""
        try:
            return is_true(self.condition, read, self.now_us, self.budget)
        except EvaluationError:
            return None
        except LedgerError as refusal:
            as_failure(refusal, self.budget)  # it raises any other
            return None

    def _was_true(self) -> bool:
        return (past := self.past()) is not None and bool(self._truth(past))

    def _add(self, first_us: int, last_us: int, read: Read, *, only_fails: bool = False) -> None:
        if first_us <= last_us:
            self.budget.charge(_READING_WORK * len(self.paths))
            self._occasions.append(
                Occasion(first_us, last_us, values_of(self.paths, read), only_fails)
            )

    # The `Subject`.

    def load_watch(self) -> Watch:
        """Returns an empty memory."""
        return Watch()

    def past(self) -> Read | None:
        """Returns the twin before the transaction; None if it did not exist."""
        return None if self.is_new else at_rest(self.earlier, self.budget)

    def change_us(self) -> int | None:
        """Returns the time of the cause; None if nothing that the condition reads was written."""
        return self.changed_us()

    def written_us(self, is_past: bool) -> int:  # noqa: ARG002
        """Returns 0: only a rule with a duration has silences."""
        return 0

    def fire(self, time_us: int, read: Read) -> None:
        """Notes a moment at which the condition became true."""
        self._add(time_us, time_us, read)

    def hold_back(self, time_us: int) -> None:
        """Does nothing: there is no dead time here."""
