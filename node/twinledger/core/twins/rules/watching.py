"""The decisions of a `when` of the second edition about one twin after one transaction.

It fires once in each *run*, a stretch of time in which its condition is true, as soon as that run
has lasted for the rule's duration.

Two clocks measure a run. Samples and updates measure it by their own times, so imported history
fires as it would have then. Between them block time goes on, and the run is due when the rest of
its duration has passed since the ledger heard of it. No writer can put that time off.

Under protocol 3 each firing has an `Age`, by which `old_data` decides what it leaves out. It is
that of the run's least old moment, however late the rule acts. A waiting run has it as the time by
which `until_us` is later than its duration's end; a late run that has acted, as the time from its
`until_us` to its `acted_us`.

Execution, the SDK's rehearsal and a mirror's trials all decide here. Nothing here needs a state.
"""

from __future__ import annotations

from typing import Final, Protocol, final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.receipt import UNKNOWN_DURATION
from twinledger.core.twins.rules import old_data
from twinledger.core.twins.rules.deciding import Budget, Read, as_failure, is_true
from twinledger.core.twins.rules.definitions import Definition, Edition2Clauses
from twinledger.core.twins.rules.evaluating import EvaluationError
from twinledger.core.twins.rules.moments import NO_TIME, Moments
from twinledger.core.twins.rules.old_data import NEWS, NO_DEBT, OLD_US, Age, Debt, of_moment
from twinledger.core.twins.rules.progress import Run, Watch
from twinledger.core.twins.rules.support import Reading


class Subject(Protocol):
    """The twin that a `when` watches. Each method is called only when its answer is needed."""

    def load_watch(self) -> Watch:
        """Returns the rule's memory of the twin, which the caller changes. It is asked once."""
        ...

    def past(self) -> Read | None:
        """Returns the twin before the transaction, `at_rest`; None if it did not exist."""
        ...

    def change_us(self) -> int | None:
        """Returns the time of the cause; None if nothing that the condition reads was written."""
        ...

    def support(self, is_past: bool, begins: bool) -> Reading | None:
        """Returns the result of `find_support`, before the transaction or after it."""
        ...

    def written_us(self, is_past: bool) -> int:
        """Returns the last sign of life of the values that must be silent, or 0."""
        ...

    def fire(self, time_us: int, read: Read) -> None:
        """Plans a firing with this time of its cause, and the values that `read` returns now."""
        ...

    def hold_back(self, time_us: int) -> None:
        """Notes a firing that fell into the dead time."""
        ...


def due_us(second: Edition2Clauses, run: Run, written_us: int) -> int | None:
    """Returns the block time at which a run fires if its condition stays true; None if it has."""
    if not second.silent:
        return None if run.acted_us else run.until_us
    if run.acted_us > written_us:
        return None
    return max(run.until_us, written_us + second.duration_us)


def late_gap_us(second: Edition2Clauses) -> int:
    """Returns how far apart two late samples of a run may be. The ledger sees none between them."""
    return max(HOUR_US, second.duration_us)


@final
class Watcher:
    """One `when` and one twin.

    Attributes:
        error: The first failure of the condition. A moment at which it fails counts as not true.
        ages: After `watch`, that of each firing, in their order. All are news before protocol 3.
    """

    def __init__(
        self,
        definition: Definition,
        second: Edition2Clauses,
        subject: Subject,
        now_us: int,
        budget: Budget,
        protocol: int = Feature.SECOND_EDITION.since,
        *,
        may_owe: bool = True,
    ) -> None:
        """Unless it `may_owe`, the memory has no debt, and is not loaded to look for one."""
        self.error: EvaluationError | None = None
        self.ages: Final[list[Age]] = []
        self._definition: Final = definition
        self._knows_old_data: Final[bool] = Feature.OLD_DATA.is_in(protocol)
        self._minds_age: Final = old_data.minds_age(definition, protocol)
        self._may_owe = may_owe
        self._is_undated = False
        """Whether a run has begun without a sample, and no support was sought yet."""
        self._alive_us = 0
        """The last sign of life before the transaction, if a silence has asked for it."""
        self._newest = -1
        """The position in `ages` of the last firing that no late sample caused."""
        self._truth = False
        """Whether the condition was true at the last moment."""
        self._condition: Final = definition.expression
        self._dead_time_us: Final = definition.dead_time_us
        self._second: Final = second
        self._subject: Final = subject
        self._now_us: Final = now_us
        self._budget: Final = budget
        self._watch: Watch | None = None
        self._run: Run | None = None
        self._held: bool | None = None
        self._is_known: bool = second.is_timed
        """Whether `_run` is known. Else the earlier state has it, which is read only if needed."""

    def watch(self, moments: Moments) -> None:
        """Goes through a transaction's moments, and has the subject fire."""
        second = self._second
        if second.is_timed:
            self._run = self._memory().run
        if second.is_restless and (past := self._subject.past()) is not None:
            # What became due must not depend on whether a trigger came before this write.
            self._take(self.holds(past), self._now_us, past)
            self._ask_support(past, True)
            if second.silent:
                self._fire_if_due(past, True)
        moments.begin_late()
        if moments.next_us != NO_TIME and not second.silent:
            if second.duration_us and moments.is_corrected:
                self._watch_corrected(moments)
            else:
                self._watch_late(moments)
        moments.begin_fresh()
        self._watch_fresh(moments)
        if moments.is_first or moments.is_corrected:
            moments.end()
            self._watch_end(moments)
        if second.is_timed or self._minds_age:
            moments.end()
            moments.is_resting = True
        if second.is_timed:
            self._fire_if_due(moments.read, False)
            self._memory().run = self._run
        if self._minds_age:
            self._ask_support(moments.read, False)
            self._settle_debt()

    def holds(self, read: Read) -> bool:
        """Returns whether the condition is true. A failure is not noted."""
        error = self.error
        truth = self._is_true(read)
        self.error = error
        return truth

    def _watch_fresh(self, moments: Moments) -> None:
        read, second = moments.read, self._second
        is_measured = second.duration_us > 0 and not second.silent
        while moments.next_us != NO_TIME:
            time_us = self._now_us if second.silent else min(moments.next_us, self._now_us)
            if is_measured and self._has_lasted(self._run, time_us):
                self._fire_run((self._subject.past() if moments.is_first else None) or read)
            moments.advance()
            self._take(self._is_true(read), time_us, read)
            if is_measured:
                self._hasten(time_us)
            self._is_undated = False
            # The support speaks for the last moment. It cannot see the others.
            if self._minds_age and self._is_borne_out() and moments.next_us != NO_TIME:
                is_old = self._now_us - time_us > OLD_US
                self._vouch(Reading(time_us, self._now_us, is_superseded=is_old), read)
            if second.reads_before:
                self._rest(moments)
            moments.is_first = False

    def _watch_end(self, moments: Moments) -> None:
        """Takes the one moment of a transaction that brings no sample."""
        read = moments.read
        run = self._run
        second = self._second
        truth = self._is_true(read)
        is_waiting = run is not None and run.acted_us == 0
        begins = truth and run is None and (self._is_known or not self._was_true())
        change_us = None
        if (is_waiting or begins) and not second.silent:
            change_us = self._subject.change_us()
        if change_us is not None and self._has_lasted(run, change_us):
            self._fire_run(self._subject.past() or read)
        self._take(truth, self._now_us if change_us is None else change_us, read)
        if change_us is not None:
            self._hasten(change_us)
        if second.reads_before:
            self._rest(moments)

    def _take(self, truth: bool, time_us: int, read: Read) -> None:
        """Begins, continues or ends the present run."""
        self._truth = truth
        if not truth:
            self._run = None
        elif not self._is_known and self._was_true():
            self._run = Run(time_us, self._now_us, self._now_us)
        elif self._run is None:
            self._run = Run(time_us, self._now_us + self._second.duration_us)
            self._is_undated = self._minds_age
            if self._second.duration_us == 0:
                self._fire_run(read)
        self._is_known = True

    def _rest(self, moments: Moments) -> None:
        """Ends a run that only the change from the previous value made true."""
        if self._run is not None and not self._holds_at_rest(moments):
            self._run = None

    def _hasten(self, time_us: int) -> None:
        run = self._run
        if run is not None and run.acted_us == 0 and time_us > run.since_us:
            left_us = run.since_us + self._second.duration_us - time_us
            run.until_us = min(run.until_us, self._now_us + left_us)

    def _has_lasted(self, run: Run | None, time_us: int) -> bool:
        if run is None or run.acted_us != 0:
            return False
        return time_us - run.since_us >= self._second.duration_us

    def _fire_run(self, read: Read) -> None:
        run = self._run
        if run is not None:
            run.acted_us = self._now_us
            time_us = min(run.since_us + self._second.duration_us, self._now_us)
            self._fire(time_us, read, False, self._age_of(run))

    def _age_of(self, run: Run) -> Age:
        return of_moment(run.until_us - run.since_us - self._second.duration_us)

    def _fire_if_due(self, read: Read, is_past: bool) -> None:
        run, second = self._run, self._second
        if run is None:
            return
        written_us = self._subject.written_us(is_past) if second.silent else 0
        if is_past:
            self._alive_us = written_us
        elif self._knows_old_data and written_us not in (0, self._alive_us):
            self._hear(run, written_us)
        time_us = due_us(second, run, written_us)
        if time_us is None:
            return
        if time_us > self._now_us:
            run.acted_us = 0  # a write has ended the last silence
        elif second.silent:
            # A sample that is older than the duration does not end a silence that was reported.
            is_reported = self._knows_old_data and run.acted_us != 0 and not is_past
            run.acted_us = self._now_us
            if not is_reported:
                self._fire(time_us, read, False, NEWS)
        else:
            self._fire_run(read)

    def _hear(self, run: Run, own_us: int) -> None:
        """Takes a new sign of life. A recent one begins the silence anew, as in protocol 2."""
        if 0 <= self._now_us - own_us <= OLD_US:
            run.until_us = self._now_us + self._second.duration_us
            run.acted_us = 0
        elif own_us < self._alive_us:  # it has replaced a newer value
            run.until_us = max(run.until_us, self._alive_us + self._second.duration_us)

    def _is_borne_out(self) -> bool:
        return self._truth and (self._run is None or self._run.acted_us != 0)

    def _debt(self) -> Debt:
        """Returns what the last firing owes."""
        if self._newest >= 0:
            return old_data.debt_of(self.ages[self._newest], self._definition)
        return self._memory().debt if self._may_owe else NO_DEBT

    def _ask_support(self, read: Read, is_past: bool) -> None:
        """Dates a run that has begun without a sample, or lets a reading bear an old one out."""
        run = self._run
        begins = self._is_undated
        self._is_undated = False
        if not (self._minds_age and self._truth):
            return
        if run is not None and run.acted_us == 0:
            self._date_waiting(run, is_past, begins)
        elif begins and self._newest >= 0:
            reading = self._subject.support(is_past, True)
            self.ages[self._newest] = NEWS if reading is None else reading.age
        elif self._debt() != NO_DEBT and (reading := self._subject.support(is_past, False)):
            self._vouch(reading, read)

    def _date_waiting(self, run: Run, is_past: bool, begins: bool) -> None:
        rule = self._definition
        debt = old_data.debt_of(self._age_of(run), rule)
        reading = self._subject.support(is_past, begins) if begins or debt != NO_DEBT else None
        if reading is None:
            return
        age = of_moment(reading.age_us)
        since_us = run.until_us - self._second.duration_us - age.age_us
        if old_data.payment(age, debt, rule) is not None:
            run.since_us = since_us
        elif begins and old_data.unsent(age, rule):
            run.since_us = min(run.since_us, since_us)

    def _vouch(self, reading: Reading, read: Read) -> None:
        """Makes this transaction's last firing as recent as a reading, or pays an earlier debt."""
        if self._newest >= 0:
            age = self.ages[self._newest]
            is_superseded = age.is_superseded and reading.is_superseded
            self.ages[self._newest] = Age(min(age.age_us, reading.age_us), is_superseded, age.debt)
        elif self._may_owe and (paid := reading.payment(self._debt(), self._definition)):
            self._newest = len(self.ages)
            self.ages.append(paid)
            self._subject.fire(reading.time_us, read)
            if self._dead_time_us and (late := self._memory().late) is not None:
                late.acted_us = min(late.acted_us, max(late.until_us + paid.age_us, 1))

    def _settle_debt(self) -> None:
        # With a dead time it outlasts the run, because the next one may be held back.
        debt = self._debt() if self._is_borne_out() or self._dead_time_us else NO_DEBT
        if self._may_owe or debt != NO_DEBT:
            self._memory().debt = debt

    def _watch_corrected(self, moments: Moments) -> None:
        """Fails if a corrected value begins a run: the samples around it decide on its length."""
        while moments.next_us != NO_TIME:
            is_present = self._is_in_present_run(min(moments.next_us, self._now_us), 0)
            moments.advance()
            if not is_present and self._is_true(moments.read):
                self._doubt("a corrected value makes the condition true")

    def _doubt(self, reason: str) -> None:
        self.error = self.error or EvaluationError(f"{reason}, but {UNKNOWN_DURATION}")

    def _watch_late(self, moments: Moments) -> None:
        """Finds runs among late samples. None of them changes the present run."""
        read = moments.read
        watch = self._memory()
        gap_us = late_gap_us(self._second)
        recent_us = moments.latest_us - HOUR_US
        run = watch.late
        later = watch.late
        is_begun = False
        while moments.next_us != NO_TIME:
            time_us = min(moments.next_us, self._now_us)
            is_present = self._is_in_present_run(time_us, recent_us)
            is_cut = run is not None and run.acted_us == 0 and time_us - run.until_us > gap_us
            if run is not None and (is_present or not 0 <= time_us - run.until_us <= gap_us):
                run = None
            if not is_begun:
                moments.advance()
            if run is not None and self._has_lasted(run, time_us):
                self._fire_late(run, read, time_us)
            if is_begun:
                moments.advance()
            is_begun = True
            run = None if is_present else self._take_late(moments, read, run, time_us)
            if is_cut and run is not None:
                self._doubt("late samples that lie far apart make the condition true")
        if run is not None and later is not None and 0 <= later.since_us - run.until_us <= gap_us:
            self._join(run, later, read)
        watch.late = run

    def _take_late(self, moments: Moments, read: Read, run: Run | None, time_us: int) -> Run | None:
        if not self._is_true(read):
            return None
        if run is None:
            run = Run(time_us, time_us)
            if self._second.duration_us == 0:
                self._fire_late(run, read, time_us)
        if self._minds_age and run.acted_us != 0:
            self._pay_late(run, read, time_us)
        run.until_us = time_us
        return None if self._second.reads_before and not self._holds_at_rest(moments) else run

    def _pay_late(self, run: Run, read: Read, time_us: int) -> None:
        """Lets a further sample of a late run send what the earlier ones were too old for."""
        earlier = of_moment(run.acted_us - run.until_us)
        age = of_moment(self._now_us - time_us)
        run.acted_us = time_us + min(earlier.age_us, age.age_us)
        debt = old_data.debt_of(earlier, self._definition)
        if (paid := old_data.payment(age, debt, self._definition)) is not None:
            self.ages.append(paid)
            self._subject.fire(time_us, read)
            if self._dead_time_us:  # its firing has left the debt to the present run too
                watch = self._memory()
                rest = old_data.debt_of(paid, self._definition)
                watch.debt = old_data.lesser(watch.debt, rest)

    def _join(self, run: Run, later: Run, read: Read) -> None:
        """Continues a late run with one that came before it, as when a logger is read backwards."""
        run.until_us, run.acted_us = later.until_us, run.acted_us or later.acted_us
        if self._has_lasted(run, run.until_us):
            self._fire_late(run, read, run.until_us)

    def _fire_late(self, run: Run, read: Read, moment_us: int) -> None:
        age = of_moment(self._now_us - moment_us)
        count = len(self.ages)
        self._fire(run.since_us + self._second.duration_us, read, True, age)
        owed_us = age.age_us if len(self.ages) > count else 0  # the dead time may hold it back
        run.acted_us = max(run.until_us + owed_us, 1) if self._minds_age else self._now_us

    def _is_in_present_run(self, time_us: int, recent_us: int) -> bool:
        if self._second.is_timed:
            return self._run is not None and time_us >= self._run.since_us
        return time_us >= recent_us and self._was_true()

    def _fire(self, time_us: int, read: Read, is_late: bool, age: Age) -> None:
        if self._dead_time_us:
            watch = self._memory()
            for last_us in (watch.fired_us, watch.late_fired_us):
                if last_us is not None and abs(time_us - last_us) < self._dead_time_us:
                    self._subject.hold_back(time_us)
                    return
            if is_late:
                watch.late_fired_us = time_us
            else:
                watch.fired_us = time_us
        if not is_late:
            self._newest = len(self.ages)
        elif self._minds_age and self._now_us - time_us < self._dead_time_us:
            # It may hold back a run that begins now.
            watch = self._memory()
            new = old_data.debt_of(age, self._definition)
            watch.debt = Debt(max(watch.debt.unsent_us, new.unsent_us), new.is_unset)
            self._may_owe = True
        self.ages.append(age if self._minds_age else NEWS)
        self._subject.fire(time_us, read)

    def _is_true(self, read: Read) -> bool:
        try:
            return is_true(self._condition, read, self._now_us, self._budget)
        except EvaluationError as error:
            self.error = self.error or error
        except LedgerError as refusal:
            failure = as_failure(refusal, self._budget)
            self.error = self.error or failure
        return False

    def _holds_at_rest(self, moments: Moments) -> bool:
        moments.is_resting = True
        truth = self.holds(moments.read)
        moments.is_resting = False
        return truth

    def _was_true(self) -> bool:
        held = self._held
        if held is None:
            past = self._subject.past()
            held = past is not None and self.holds(past)
            self._held = held
        return held

    def _memory(self) -> Watch:
        watch = self._watch
        if watch is None:
            watch = self._watch = self._subject.load_watch()
        return watch
