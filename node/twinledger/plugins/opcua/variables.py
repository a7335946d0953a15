"""The state of a variable: how far its values are stored, and where some may be missing.

These are marks of the outbox, stored in one step with the readings that change them:

    opcua/start/SUBJECT  the time of the first start, until there is a position
    opcua/at/SUBJECT     [latest, highest, bad, watched, unit, checked, server, is_stuck], as in
                         `Variable`; the last two may be missing
    opcua/gaps/SUBJECT   a list of [after, before, cause, noticed, watched], as in `Gap`
    opcua/value/SUBJECT  [latest, digest of that value], since a source's time may be stuck

SUBJECT is the destination, as in `Row.subject`, since that is where a value would be doubled.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, StrEnum, auto
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.client import Value
from twinledger.connectors.private_table import Series
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.store import read_marks
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.canonical import decode
from twinledger.plugins.opcua.settings import VariableMapping

GAPS_MAX: Final = 32
"""How many gaps of one variable are kept apart. Then the two oldest become one."""
_DELIVERY_US: Final = 60 * 10**6
"""How long a value that only the ledger knows may have taken to reach the server."""
_START: Final = "opcua/start/"
_POSITION: Final = "opcua/at/"
_GAPS: Final = "opcua/gaps/"
_VALUE: Final = "opcua/value/"


class Cause(StrEnum):
    """The reason for a gap. The names are stored."""

    NO_HISTORY = "the server gave no history"
    HISTORY_FAILED = "the history could not be read yet"
    HISTORY_SHORT = "the server's history does not cover it"
    SERVER_DOWN = "the server was down"
    DELETED = "the server lacked the variable"
    CLOCK = "a clock went back or stood still"
    UNIT = "its unit changed"
    SEVERAL = "several gaps, and the values between them"


class Phase(Enum):
    """Says whether a variable's next value follows on from its last stored one."""

    BEHIND = auto()
    """It does not: it was deleted or newly subscribed to, or the server's queue has overflowed."""
    WAITING = auto()
    """It has caught up as far as a value that is not good. The next good one may be a repeat."""
    LIVE = auto()
    """It does."""


@dataclass(frozen=True, slots=True)
class Gap:
    """A period in which values of a series or a property may be missing.

    `cause` is a name of `Cause`, or one that a later release has stored. The period cannot begin
    at `watched_us`, which is that of `Variable`: a source may deliver its values any time later.
    """

    kind: Kind
    twin: str
    name: str
    after_us: int
    before_us: int
    cause: str
    noticed_us: int
    watched_us: int


class _StoredPosition(NamedTuple):
    """The attributes of a `Variable` that the outbox keeps, in their stored order.

    Another release may have stored fewer of them, or more.
    """

    latest_us: int = 0
    highest_us: int = 0
    bad_us: int = 0
    watched_us: int = 0
    stored_unit: str = ""
    checked_us: int = 0
    server_us: int = 0
    is_stuck: bool = False


class Variable:
    """A mapped variable.

    Attributes:
        latest_us: The time of the value that was stored last; 0 if there is none.
        highest_us: No stored value is later, except those of a clock that was far ahead.
        bad_us: The time of the last value that was no reading, or else of the first start.
        watched_us: By this machine's clock, no change was missed up to then, except in `gaps`.
        stored_unit: The unit of the stored values.
        checked_us: The values up to this time are surely in that unit; 0 if it is not known.
        server_us: The server's time of the value at `latest_us`, or a later one; 0 if unknown.
        is_stuck: Whether the value that was stored last has the time of the one before it.
        started_us: The time of the first start, by this machine's clock; 0 once it has a position
            in the outbox.
        has_position: Whether the outbox or the ledger has said what is stored.
        unit: The unit of the values that come now.
        subscribed_us: When its subscription was made, by the server's clock.
        queue_size: How many values the server keeps for it between two of its messages.
    """

    def __init__(
        self, mapping: VariableMapping, mark: Callable[[str], Any] = lambda _key: None
    ) -> None:
        row = mapping.row()
        self.mapping = mapping
        self.subject = row.subject
        self.kind = Kind(row.kind)
        self.twin = row.twin
        self.name = row.name
        self.label = f"variable {mapping.node}"
        position = mark(_POSITION + self.subject)
        self.has_position = position is not None
        self.started_us: int = mark(_START + self.subject) or 0
        stored = _StoredPosition(*(position or ())[: len(_StoredPosition._fields)])
        self.latest_us = stored.latest_us
        self.highest_us = stored.highest_us
        self.bad_us = stored.bad_us
        self.watched_us = stored.watched_us
        self.stored_unit = stored.stored_unit
        self.checked_us = stored.checked_us
        self.server_us = stored.server_us
        self.is_stuck = stored.is_stuck
        self.phase = Phase.BEHIND
        self.unit = ""
        self.subscribed_us = 0
        self.queue_size = 1
        self.gaps = [
            Gap(self.kind, row.twin, row.name, *stored_gap)
            for stored_gap in mark(_GAPS + self.subject) or ()
        ]
        self._stored_gaps = [*self.gaps]
        self._value: Value = None
        """The value at `latest_us`, if this process has seen it."""
        digest_us, digest = mark(_VALUE + self.subject) or (0, b"")
        self._digest: bytes = digest if digest_us == self.latest_us else b""
        self._is_on_ledger: Callable[[Value], bool] | None = None
        self._needs_digest = False

    @property
    def known_us(self) -> int:
        """A value up to this time may be stored already; 0 before the first subscription."""
        return max(self.latest_us, self.highest_us) or self.bad_us

    @property
    def has_other_unit(self) -> bool:
        """Whether its values come in another unit than the stored ones did."""
        return bool(self.stored_unit) and not is_same_unit(self.unit, self.stored_unit)

    def start(self, now_us: int) -> dict[str, Value]:
        """Notes its first start, and returns the mark for that."""
        self.started_us = now_us
        return {_START + self.subject: now_us}

    def count_wait(self, lead_us: int) -> None:
        """Counts the time since the variable's first start as an outage, if no value is stored yet.

        Args:
            lead_us: How far the server's clock is ahead of this machine's.
        """
        if self.started_us and not self.latest_us:
            self.bad_us = self.started_us + min(lead_us, 0)
            self.server_us = self.started_us + lead_us

    def resume_from(self, time_us: int, is_on_ledger: Callable[[Value], bool]) -> None:
        """Takes the ledger's latest value, which a function recognises, for the last stored one."""
        self.latest_us = self.highest_us = time_us
        self.server_us = time_us + _DELIVERY_US
        self._is_on_ledger = is_on_ledger

    def is_latest(self, value: Value) -> bool | None:
        """Returns whether this is the value at `latest_us`; None if that is not known."""
        if self._value is not None:
            return value == self._value
        if self._is_on_ledger:
            return self._is_on_ledger(value)
        return _digest_of(value) == self._digest if self._digest else None

    def is_repeat(self, time_us: int, value: Value, *, has_source_time: bool) -> bool:
        """Returns whether a value from the subscription is stored already, or may be."""
        if self.phase is Phase.LIVE:
            return time_us == self.latest_us and bool(self.is_latest(value))
        if not self.has_other_unit:
            if not has_source_time and self.is_latest(value):
                return True
            if time_us == self.latest_us:
                return self.is_latest(value) is not False
        return bool(self.latest_us) and time_us <= self.known_us

    def note_value(self, value: Value) -> None:
        """Remembers the value at `latest_us`."""
        self._value = value
        self._is_on_ledger = None
        self._needs_digest = True

    def add_gap(self, period: range, cause: Cause, now_us: int) -> None:
        """Notes a gap. One that begins with the last one, and has its cause, has grown."""
        gaps = self.gaps
        gap = Gap(
            self.kind,
            self.twin,
            self.name,
            after_us=period.start,
            before_us=period.stop,
            cause=cause.name,
            noticed_us=now_us,
            watched_us=self.watched_us,
        )
        if gaps and (gaps[-1].after_us, gaps[-1].cause) == (gap.after_us, gap.cause):
            last = gaps.pop()
            gap = replace(last, before_us=max(gap.before_us, last.before_us), noticed_us=now_us)
        gaps.append(gap)
        if len(gaps) > GAPS_MAX:
            one, other = gaps[:2]
            merged = replace(
                one,
                after_us=min(one.after_us, other.after_us),
                before_us=max(one.before_us, other.before_us),
                cause=Cause.SEVERAL.name,
            )
            gaps[:2] = [merged]

    def was_deleted_after(self, time_us: int) -> bool:
        """Returns whether the server has deleted it just after the value of a time."""
        return any((gap.after_us, gap.cause) == (time_us, Cause.DELETED.name) for gap in self.gaps)

    def open_gaps(self) -> list[Gap]:
        """Returns the gaps for which the history is to be read again."""
        return [gap for gap in self.gaps if gap.cause == Cause.HISTORY_FAILED.name]

    def shorten_gap(self, from_us: int, to_us: int) -> None:
        """Takes a period off the start of open gaps, since the history has been read for it."""
        for gap in self.open_gaps():
            if from_us <= gap.after_us < to_us:
                at = self.gaps.index(gap)
                rest = replace(gap, after_us=to_us)
                self.gaps[at : at + 1] = [rest] if to_us < gap.before_us else []

    def close_gaps(self, from_us: int, cause: Cause) -> None:
        """Gives up the open gaps that reach beyond a time."""
        for gap in self.open_gaps():
            if gap.before_us > from_us:
                self.gaps[self.gaps.index(gap)] = replace(gap, cause=cause.name)

    def take_marks(self) -> dict[str, Value]:
        """Returns the marks to store with its latest readings."""
        times = self.latest_us, self.highest_us, self.bad_us, self.watched_us
        position: Value = [*times, self.stored_unit, self.checked_us, self.server_us, self.is_stuck]
        marks = {_POSITION + self.subject: position}
        if self.started_us:
            marks[_START + self.subject], self.started_us = None, 0
        if self._needs_digest:
            marks[_VALUE + self.subject] = [self.latest_us, _digest_of(self._value)]
            self._needs_digest = False
        if self.gaps != self._stored_gaps:
            self._stored_gaps = [*self.gaps]
            marks[_GAPS + self.subject] = [
                [gap.after_us, gap.before_us, gap.cause, gap.noticed_us, gap.watched_us]
                for gap in self.gaps
            ]
        return marks


def is_same_unit(one: str, other: str) -> bool:
    """Returns whether two names or symbols mean one unit."""
    return one == other or (read_unit(one) or one) == (read_unit(other) or other)


def _digest_of(value: Value) -> bytes:
    return hashlib.blake2b(repr(value).encode(), digest_size=16).digest()


def erased_digests(
    marks: Mapping[str, bytes], gone: Mapping[Series, Iterable[range]]
) -> dict[str, bytes]:
    """Returns the marks that could tell a value of an erased or expired period."""
    erased = {}
    for series, periods in gone.items():
        if (key := _VALUE + Row(Kind.SAMPLE, *series, 0, b"").subject) in marks:
            mark: Any = decode(marks[key])
            if any(mark[0] in period for period in periods):
                erased[key] = marks[key]
    return erased


def read_gaps(outbox_file: Path) -> list[Gap]:
    """Returns all gaps in the order in which they were noticed, whether or not a connector runs."""
    gaps = list[Gap]()
    marks: dict[str, Any] = read_marks(outbox_file, _GAPS)
    for key, periods in marks.items():
        kind, name, _, twin = key.removeprefix(_GAPS).split(" ")
        gaps += (Gap(Kind(kind), twin, name, *period) for period in periods)
    return sorted(gaps, key=lambda gap: gap.noticed_us)
