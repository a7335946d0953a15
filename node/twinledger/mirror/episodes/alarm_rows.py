"""The stored row of an alarm, and the decision whether the alarm is open."""
# ruff: noqa: S608 - only constants become part of a statement

import hashlib
from collections.abc import Container, Iterable
from dataclasses import dataclass
from enum import StrEnum
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection

from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.twins.rules.definitions import ALARMS
from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.series.past_values import version_before
from twinledger.mirror.reading.view import View

_NEWS: Final = attrgetter("state", "verdict", "holds", "corrected_height", "confirmed")
MAIN_FIGURES: Final = attrgetter("start_us", "end_us", "held_us", "peak")
"""The figures of an alarm or an episode whose change is reported."""


class Kind(StrEnum):
    """The subject of an alarm."""

    EPISODE = "episode"
    TOTAL = "total"
    """All episodes of a rule that says `in total`."""
    EVENT = "event"
    """A rule's notice, or an event of one of its earlier versions."""
    FAILURE = "failure"
    """The rule could not be evaluated, or could not act."""
    RECALL = "recall"
    """An action on each related twin has skipped at least one twin."""
    UNSENT = "unsent"
    """The condition holds, but its readings are too old for the rule's command."""


class AlarmState(StrEnum):
    """The list that has an alarm."""

    OPEN = "open"
    CLOSED = "closed"
    UNFOUNDED = "unfounded"
    RESOLVED = "resolved"
    """The recall was finished, or the command is no longer owed."""
    PENDING = "pending"
    """It is no alarm yet: its duration has not passed."""
    MERGED = "merged"
    """Late readings have made it a part of another."""


class Verdict(StrEnum):
    """How the ledger's firings and the readings compare."""

    AGREED = "agreed"
    MISSED = "missed"
    """The ledger did not fire. This is normal for private series and totals."""
    UNFOUNDED = "unfounded"
    NOT_CHECKED = "not_checked"


class Alarm(NamedTuple):
    """A row of `episode_alarms`. From `start_us` to `confirmed` it has an `Episode`, or None.

    Attributes:
        firings: The number of its rows in `episode_firings`.
        version: The twin's version at its newest firing, or else when it arose, at `height`. A
            closing must reach this version, and must not have been decided before `known_us`.
        time_us: The time of its newest firing's cause, or else the end of the rule's duration.
        from_us: With `to_us`, the sample time that it is about. Its figures can reach further.
            No private sample before `basis_us` has a part in it.
        holds: Whether its condition still holds; None if that is not known.
        corrected_height: The correction behind its figures, or 0. Then the `recorded_` figures
            are those without corrections; None if there was no episode. A sum of several always
            has an end.
        reason: The cause of a failure. It names no value.
        closed_version: Its last closing. If it is open all the same, it has returned.
        wake_us: When time alone opens it.
        sequence: It rises, among all alarms, when its state, verdict, `holds`, `confirmed` or
            `corrected_height` changes, or its start, or its figures once it is over. It is 0 while
            it is pending.
        opened_sequence: The sequence at which it last became open, or 0.
    """

    alarm_id: str
    twin_id: str
    name: str
    rule: str
    rule_version: int
    kind: str
    state: str = AlarmState.PENDING
    verdict: str = Verdict.NOT_CHECKED
    firings: int = 0
    version: int = 0
    height: int = 0
    block_time_us: int = 0
    time_us: int = 0
    known_us: int = 0
    from_us: int = 0
    to_us: int = 0
    basis_us: int = 0
    holds: bool | None = None
    start_us: int | None = None
    end_us: int | None = None
    held_us: int | None = None
    counted_us: int | None = None
    peak: float | None = None
    peak_us: int | None = None
    gaps: int | None = None
    gap_us: int | None = None
    confirmed: bool | None = None
    peak_path: str = ""
    unit: str = ""
    corrected_height: int = 0
    recorded_start_us: int | None = None
    recorded_end_us: int | None = None
    recorded_held_us: int | None = None
    recorded_peak: float | None = None
    reason: str = ""
    closed_version: int | None = None
    wake_us: int | None = None
    moment_us: int = 0
    last_height: int = 0
    peak_height: int = 0
    sequence: int = 0
    opened_sequence: int = 0

    @property
    def reach_us(self) -> int:
        """The end of the sample time that it and all its figures are about."""
        ends = [self.to_us]
        if self.start_us is not None:
            ends.append(self.end_us or END_US)
        if self.recorded_start_us is not None:
            last_us = self.recorded_start_us + (self.recorded_held_us or 0)
            ends.append(self.recorded_end_us or last_us + 1)
        return max(ends)

    @property
    def is_founded(self) -> bool:
        """Whether it has become an alarm, and no readings refute it."""
        return self.state != AlarmState.PENDING and self.verdict != Verdict.UNFOUNDED

    def rests_on(self, from_us: int, to_us: int, holes: Container[tuple[int, int]] = ()) -> bool:
        """Returns whether the samples of a period may have a part in it, or in its figures.

        A total around one of the `holes` was made without it.
        """
        is_around = self.kind == Kind.TOTAL and self.basis_us < from_us and to_us < self.reach_us
        is_without = is_around and (from_us, to_us) in holes
        return self.basis_us < to_us and from_us < self.reach_us and not is_without


def _news(alarm: Alarm) -> object:
    """The figures of an episode that goes on change with each reading."""
    return _NEWS(alarm), alarm.start_us if alarm.holds else MAIN_FIGURES(alarm)


@dataclass(slots=True)
class AlarmTable:
    """The alarms of one store, during one of its transactions.

    Attributes:
        now_us: The time up to which the mirror would have heard of readings.
        heard_us: Since when it has been in touch with its ledger.
    """

    view: View
    store: Connection
    is_private: bool
    now_us: int
    heard_us: int
    sequence: int

    def select(self, condition: str, *parameters: object) -> list[Alarm]:
        """Returns the alarms that meet a condition."""
        query = f"SELECT * FROM episode_alarms WHERE {condition}"
        return [*map(Alarm._make, bulk.all_rows(self.store, query, *parameters))]

    def id_of(self, *parts: object) -> str:
        """Returns an id that every mirror gives to the same parts."""
        return hashlib.sha256(" ".join(map(str, (self.is_private, *parts))).encode()).hexdigest()[
            :20
        ]

    def has_closings(self, twin_id: str, name: str) -> bool:
        """Returns whether anybody has ever closed a twin's alarms of a name."""
        query = "SELECT 1 FROM alarm_closings WHERE twin_id = ? AND name = ? LIMIT 1"
        return bool(bulk.all_rows(self.view.connection, query, twin_id, name))

    def arisen(self, alarm: Alarm, height: int) -> Alarm:
        """Returns an alarm without a firing as one that a block has caused."""
        time_us = block_time_us(self.view, height)
        version = version_before(self.view, alarm.twin_id, height + 1) or 1
        return alarm._replace(
            version=version, height=height, block_time_us=time_us, known_us=time_us
        )

    def save(self, alarms: Iterable[Alarm], stored: Iterable[Alarm]) -> None:
        """Decides which of `alarms` are open, and writes those that differ from their rows."""
        earlier = {alarm.alarm_id: alarm for alarm in stored}
        rows = []
        for new_alarm in alarms:
            alarm = self._settled(new_alarm)
            old = earlier.get(new_alarm.alarm_id)
            if alarm.state != AlarmState.PENDING and (old is None or _news(old) != _news(alarm)):
                self.sequence = max(self.sequence + 1, self.now_us)  # it outlasts lost tables
                alarm = alarm._replace(sequence=self.sequence)
                if alarm.state == AlarmState.OPEN and not (old and old.state == alarm.state):
                    alarm = alarm._replace(opened_sequence=self.sequence)
            if alarm != old:
                rows.append(alarm)
        bulk.upsert(self.store, episode_schema.alarms, rows)

    def _settled(self, alarm: Alarm) -> Alarm:
        if alarm.state in (AlarmState.MERGED, AlarmState.RESOLVED):
            return alarm._replace(wake_us=None)
        opens_us = max(alarm.known_us, alarm.wake_us or 0)
        if alarm.state == AlarmState.PENDING and opens_us > self.now_us:
            return alarm._replace(wake_us=opens_us)
        is_unfounded = alarm.verdict == Verdict.UNFOUNDED
        is_dismissed = is_unfounded and not self._is_protected(alarm)
        state = AlarmState.UNFOUNDED if is_dismissed else AlarmState.OPEN
        wake_us = None
        # If a new firing or date puts an episode beyond its closing, it has returned too.
        keeps_closing = alarm.kind in (Kind.EPISODE, Kind.TOTAL) and not is_dismissed
        version = alarm.closed_version if keeps_closing else None
        for closing in self.closings(alarm):
            version = closing[0]
            return_us = None
            if not is_unfounded:
                return_us = self._return_us(alarm, closing)
            elif keeps_closing and (alarm.state, alarm.closed_version) == (state, version):
                return_us = 0  # it had returned, so only a newer closing ends it
            if return_us is None or return_us > self.now_us:
                state, wake_us = AlarmState.CLOSED, return_us
                break
        return alarm._replace(state=state, closed_version=version, wake_us=wake_us)

    def _is_protected(self, alarm: Alarm) -> bool:
        """Returns whether only its rule's parties may end it. One side can send late samples."""
        if alarm.kind not in (Kind.EPISODE, Kind.TOTAL):
            return False
        if alarm.state == AlarmState.UNFOUNDED and not alarm.firings:
            return False
        second = condition_of(self.view, alarm.rule, alarm.rule_version).rule.second
        return second is not None and ALARMS in second.protects

    def closings(self, alarm: Alarm) -> list[Any]:
        """Returns the first and the last closing that cover an alarm, from its present one on."""
        query = """SELECT version, height, block_time_us, observed_at_us FROM alarm_closings
            WHERE twin_id = ? AND name = ? AND version >= ? AND through_version >= ? AND height <= ?
            AND (? OR block_time_us >= ? AND coalesce(observed_at_us, block_time_us) >= ?)
            ORDER BY version"""
        first = max(alarm.version, alarm.closed_version or 0)
        known_us = alarm.known_us
        parameters = (
            *(alarm.twin_id, alarm.name, first, alarm.version, self.view.height),
            *(not known_us, known_us, known_us),
        )
        rows = bulk.all_rows(self.view.connection, f"{query} LIMIT 1", *parameters)
        return rows and rows + bulk.all_rows(
            self.view.connection, f"{query} DESC LIMIT 1", *parameters
        )

    def _return_us(self, alarm: Alarm, closing: Any) -> int | None:
        """Returns when an alarm opens again after a closing; None if nothing says that it will."""
        version, height, closed_us, seen_us = closing
        if alarm.start_us is None and alarm.recorded_start_us is None:
            return None
        if alarm.state == AlarmState.OPEN and alarm.closed_version == version:
            return 0
        condition = condition_of(self.view, alarm.rule, alarm.rule_version)
        grace_us = 0 if condition.in_total else condition.duration_us
        grace_us = max(grace_us, condition.rule.dead_time_us)
        if condition.silent:
            return closed_us + max(grace_us, HOUR_US) if alarm.holds else None
        if alarm.peak_height > height or (
            seen_us is not None and block_time_us(self.view, alarm.peak_height) > seen_us
        ):
            return 0
        is_unseen = alarm.last_height > height
        if seen_us is not None and seen_us < closed_us:
            closed_us = seen_us
            is_unseen = block_time_us(self.view, alarm.last_height) > seen_us
        if not (alarm.holds or condition.in_total) and alarm.moment_us < closed_us:
            grace_us = max(grace_us, HOUR_US)  # its last readings were on their way
        return 0 if is_unseen and abs(alarm.moment_us - closed_us) >= grace_us else None
