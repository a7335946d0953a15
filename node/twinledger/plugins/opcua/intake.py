"""Stores each value of a subscription once, and finds out where values are missing.

A change that a subscription reports is new, whatever its time. Its first value is not: it may be
stored already, or others may have come between. The same holds after an overflow. So the intake
first stores the history from the variable's position up to that value, and then the value if it is
later than the position. Positions are stored with the readings, so a crash changes none of this.
"""

import json
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import astuple
from typing import Final, TypeAlias

from asyncua.ua.status_codes import StatusCodes

from twinledger.client import Value
from twinledger.connectors import Outbox, Reading, Unusable
from twinledger.connectors.mapping.clocks import JUMP_US
from twinledger.connectors.problems import OTHERS
from twinledger.connectors.readings import Row
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.plugins.opcua.values import Change, datetime_of
from twinledger.plugins.opcua.variables import Cause, Phase, Variable
from twinledger.system.files import platform

Changes: TypeAlias = Mapping[Variable, Sequence[Change]]
Backfill: TypeAlias = Callable[[Mapping[Variable, Change], Sequence[Variable]], Awaitable[None]]
"""Stores the values that each variable had between its position and a change, or notes gaps.

The variables in the second argument have come back with their stored value and time.
"""

OUTCOMES: Final = ("live", "history", "repeat", "bad", "uncertain", "unusable")
_QUIET_SECONDS: Final = 60.0
_VARIABLES: Final = "the variables"
_UNCERTAIN: Final = 1
"""The first two bits of a status code."""


class _UniqueRow(Row):
    @property
    def digest(self) -> bytes:
        return os.urandom(16)


class _Recurrence(Reading):
    """A change under a stuck time. The outbox must keep it, even if it has had that value."""

    def row(self) -> Row:
        return _UniqueRow(*super().row())


class Intake:
    """Collects readings, positions and gaps, and stores them together.

    Attributes:
        counts: The values since the start, by `OUTCOMES`.
        gap_count: The gaps since the start.
        now_us: When the changes that are being stored had arrived.
    """

    def __init__(self, outbox: Outbox) -> None:
        self.counts = Counter(dict.fromkeys(OUTCOMES, 0))
        self.gap_count = 0
        self._outbox, self._problems = outbox, outbox.problems
        self._readings: list[Reading | Unusable] = []
        self._changed: set[Variable] = set()
        self._troubled: set[Variable] = set()
        """The variables whose latest value is not good."""
        self._recovered: dict[Variable, float] = {}
        """Since when their values are good again, by the monotonic clock."""
        self.now_us = platform.now_us()

    async def note_start(self, variables: Iterable[Variable]) -> None:
        """Stores when new variables were first wanted, so that no wait for them goes unnoticed."""
        marks: dict[str, Value] = {}
        for variable in variables:
            marks |= variable.start(self.now_us)
        await self._outbox.put(marks=marks)

    async def store(self, changes: Changes, backfill: Backfill) -> None:
        """Stores what a subscription has reported, after the values that are missing before it."""
        self.now_us = platform.now_us()
        self._end_problems()
        while changes:
            runs = {}
            rest = {}
            for variable, own in changes.items():
                count = self._run_length(variable, own)
                runs[variable] = own[:count]
                if own[count:]:
                    rest[variable] = own[count:]
            ends = {
                variable: own[0]
                for variable, own in runs.items()
                if self._is_behind(variable, own[0])
            }
            quiet = [variable for variable, own in runs.items() if _is_quiet(variable, own[0])]
            if ends or quiet:
                await backfill(ends, quiet)
            for variable, own in runs.items():
                for change in own:
                    self._take(variable, change)
            await self.commit()
            changes = rest

    def _run_length(self, variable: Variable, changes: Sequence[Change]) -> int:
        """Returns how many changes can follow each other without a look at the history."""
        if changes[0].follows_overflow:
            variable.phase = Phase.BEHIND
        is_waiting = variable.phase is not Phase.LIVE and not _is_good(changes[0])
        for count in range(1, len(changes)):
            if is_waiting or changes[count].follows_overflow or changes[count - 1].is_deletion:
                return count
        return len(changes)

    def _is_behind(self, variable: Variable, change: Change) -> bool:
        """Returns whether the history is needed. Where it cannot help, this notes the gap."""
        if variable.phase is Phase.LIVE or not variable.known_us or _is_placeholder(change):
            return False
        is_later = change.time_us > variable.known_us
        time_us = change.time_us
        is_old = not is_later or time_us == variable.bad_us
        if not _is_good(change) and is_old and not _was_updated(variable, change):
            return False
        if variable.has_other_unit:  # the history does not say which of its values have which
            after_us = min(variable.checked_us or variable.known_us, time_us - 1)
            variable.close_gaps(0, Cause.UNIT)
            self.note_gap(
                variable, range(after_us, max(time_us, variable.known_us + 1)), Cause.UNIT
            )
            return False
        if _has_doubtful_time(variable, change):
            if _may_be_unchanged(variable, change):
                return True
            times = variable.latest_us or variable.known_us, min(time_us, variable.known_us)
            self.note_gap(variable, range(min(times) - 1, max(times) + 1), Cause.CLOCK)
        return is_later and variable.phase is Phase.BEHIND

    def _take(self, variable: Variable, change: Change) -> None:
        if not isinstance(reading := change.outcome, Reading):
            self._take_bad(variable, change)
            if change.is_deletion:
                self._note_deletion(variable, change.time_us)
            return
        time_us, is_timed = change.time_us, change.has_source_time
        if variable.is_repeat(time_us, reading.value, has_source_time=is_timed):
            self.counts["repeat"] += 1
            self._note_recovery(variable)
            if time_us == variable.latest_us or not is_timed:
                variable.note_value(reading.value)
        else:
            if variable.gaps:  # their history would bring this value again
                variable.close_gaps(time_us, Cause.CLOCK)
            if time_us == variable.latest_us and variable.is_latest(reading.value) is False:
                change = change._replace(outcome=_Recurrence(*astuple(reading)))
            self.add(variable, change, "live")
        variable.phase, variable.stored_unit = Phase.LIVE, variable.unit
        variable.server_us = change.server_us
        variable.checked_us = min(variable.checked_us or time_us, time_us)
        self._changed.add(variable)

    def _take_bad(self, variable: Variable, change: Change) -> None:
        if not _is_placeholder(change):
            self.add(variable, change, "live")
        if not variable.known_us:  # from now on an outage is a gap
            variable.bad_us = min(change.time_us, self.now_us)
        elif _is_placeholder(change):
            return
        elif variable.phase is not Phase.BEHIND or change.time_us > variable.known_us:
            variable.bad_us = change.time_us
        elif change.time_us != variable.bad_us:
            return  # an old time does not show that nothing was missed
        variable.server_us = change.server_us
        if variable.phase is Phase.BEHIND:
            variable.phase = Phase.WAITING
        self._changed.add(variable)

    def _note_deletion(self, variable: Variable, time_us: int) -> None:
        """Begins a gap, which grows until the variable has a value again."""
        variable.phase, after_us = Phase.BEHIND, variable.known_us
        self.note_gap(variable, range(after_us, max(time_us, after_us + 1)), Cause.DELETED)

    async def note_absent(self, variables: Iterable[Variable], until_us: int) -> None:
        """Lengthens the gaps of those that were deleted, and were still missing at a time."""
        for variable in variables:
            if variable.was_deleted_after(variable.known_us):
                variable.add_gap(range(variable.known_us, until_us), Cause.DELETED, self.now_us)
                self._changed.add(variable)
        await self.commit()

    def add(self, variable: Variable, change: Change, outcome: str) -> None:
        """Adds a value that is not stored yet, or counts it if it is no reading."""
        if not isinstance(change.outcome, Reading):
            severity = change.status >> 30
            self.counts[
                "uncertain" if severity == _UNCERTAIN else "bad" if severity else "unusable"
            ] += 1
            self._troubled.add(variable)
            self._recovered.pop(variable, None)
            self._problems.report(variable.label, change.outcome)
            is_repeat = variable.phase is not Phase.LIVE and change.time_us == variable.bad_us
            if change.unusable_text and not is_repeat:
                self._readings.append(_unusable(variable, change, change.outcome, self.now_us))
            return
        if outcome == "history" and change.time_us < variable.known_us:  # it fills an earlier gap
            self._readings.append(change.outcome)
            self.counts[outcome] += 1
            return
        if not change.has_source_time:
            detail = (
                f"{variable.label} has no source time, so it gets the server's or the arrival's"
            )
            self._problems.report(_VARIABLES, LedgerError(Code.SOURCE_TIME_DOUBTFUL, detail))
        if (back_us := variable.latest_us - change.time_us) > JUMP_US:
            detail = f"by {back_us // 60_000_000:,} minutes, for {variable.label}"
            self._problems.report(_VARIABLES, LedgerError(Code.CLOCK_WENT_BACK, detail))
        self._note_recovery(variable)
        variable.note_value(change.outcome.value)
        variable.is_stuck = change.time_us == variable.latest_us
        variable.latest_us = change.time_us
        if variable.highest_us < change.time_us <= self.now_us + SAMPLE_LEAD_US_MAX:
            variable.highest_us = change.time_us
        self._readings.append(change.outcome)
        self._changed.add(variable)
        self.counts[outcome] += 1

    def note_gap(self, variable: Variable, period: range, cause: Cause) -> None:
        """Adds a gap, which is stored with the next readings."""
        variable.add_gap(period, cause, self.now_us)
        self._changed.add(variable)
        self.gap_count += 1
        detail = f"{cause}, for the {variable.subject}"
        self._problems.report(_VARIABLES, LedgerError(Code.READINGS_MISSED, detail))

    def note_tie(self, variable: Variable, time_us: int) -> None:
        """Adds the gap around a time that several values have had."""
        self.note_gap(variable, range(time_us - 1, time_us + 1), Cause.CLOCK)

    def note_read(self, variable: Variable, from_us: int, to_us: int) -> None:
        """Notes that the values of a period are added, or lie in a new gap."""
        variable.shorten_gap(from_us, to_us)
        self._changed.add(variable)

    async def note_watched(self, variables: Iterable[Variable], until_us: int) -> None:
        """Stores that those that have caught up have missed nothing, and have kept their units."""
        for variable in variables:
            if not (
                variable.phase is Phase.BEHIND or variable.has_other_unit or variable.open_gaps()
            ):
                variable.watched_us, variable.checked_us = until_us, variable.latest_us
                self._changed.add(variable)
        await self.commit()

    async def commit(self) -> None:
        """Returns when all that was added is on disk. It waits while the outbox is full."""
        marks: dict[str, Value] = {}
        for variable in self._changed:
            marks |= variable.take_marks()
        readings, self._readings, self._changed = self._readings, [], set()
        if marks or readings:
            await self._outbox.put(readings, marks)

    def _note_recovery(self, variable: Variable) -> None:
        if variable in self._troubled:
            self._troubled.remove(variable)
            self._recovered[variable] = time.monotonic()

    def _end_problems(self) -> None:
        """Ends those that have been quiet, also of a variable that has not changed since."""
        self._problems.resolve(_VARIABLES, quiet_seconds=_QUIET_SECONDS)
        quiet_since = time.monotonic() - _QUIET_SECONDS
        for variable in [
            variable for variable, since in self._recovered.items() if since <= quiet_since
        ]:
            del self._recovered[variable]
            self._problems.resolve(variable.label, quiet_seconds=_QUIET_SECONDS)
        if not self._troubled:
            self._problems.resolve(OTHERS, Code.VALUE_NOT_GOOD, _QUIET_SECONDS)


def _unusable(variable: Variable, change: Change, error: LedgerError, now_us: int) -> Unusable:
    """Returns a value that is no reading as a message, from which a person can read it."""
    content = {"time": datetime_of(change.time_us).isoformat(), "value": change.unusable_text}
    mapping = variable.mapping
    time_us = now_us if error.code is Code.BAD_SAMPLE_TIME else change.time_us
    samples = [(mapping.twin, mapping.series, time_us)] if mapping.series else []
    return Unusable(str(mapping.node), now_us, json.dumps(content).encode(), error, samples)


def _has_doubtful_time(variable: Variable, change: Change) -> bool:
    """The history cannot tell which values of a period that came twice are stored."""
    if variable.is_stuck or (
        change.time_us <= variable.known_us and _was_updated(variable, change)
    ):
        return True
    if not (isinstance(change.outcome, Reading) and variable.latest_us):
        return False
    if change.time_us == variable.latest_us:
        return variable.is_latest(change.outcome.value) is False
    return change.time_us <= variable.known_us or variable.latest_us < variable.highest_us


def _is_quiet(variable: Variable, change: Change) -> bool:
    is_comparable = variable.phase is Phase.BEHIND and not variable.has_other_unit
    return is_comparable and _may_be_unchanged(variable, change)


def _may_be_unchanged(variable: Variable, change: Change) -> bool:
    """Returns whether at most the server's time is new, which any client's read may have caused."""
    return (
        isinstance(change.outcome, Reading)
        and change.time_us == variable.latest_us == variable.known_us
        and bool(variable.is_latest(change.outcome.value))
        and not (variable.is_stuck or change.follows_overflow)
    )


def _was_updated(variable: Variable, change: Change) -> bool:
    """Returns whether the server shows that it got a value during the outage.

    Its time from the subscription on may be only that of its first look.
    """
    is_within = 0 < variable.server_us < change.server_us < variable.subscribed_us
    return is_within or change.follows_overflow


def _is_good(change: Change) -> bool:
    return isinstance(change.outcome, Reading)


def _is_placeholder(change: Change) -> bool:
    return change.status == StatusCodes.BadWaitingForInitialData
