"""The state of a variable: how far its values are stored, and where some may be missing.

These are marks of the outbox, stored in one step with the readings that change them:

    opcua/at/SUBJECT     [latest, highest, bad, watched, unit, lags], as `Variable` explains them
    opcua/gaps/SUBJECT   a list of [after, before, cause, noticed, previous], as in `Gap`
    opcua/value/SUBJECT  [latest, digest of that value], if its time does not tell it from others

SUBJECT is the destination, as in `Row.subject`, since that is where a value would be doubled.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, StrEnum, auto
from pathlib import Path
from typing import Any, Final

from twinledger.client import Value
from twinledger.connectors.opcua.settings import VariableMapping
from twinledger.connectors.private_table import Series
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.store import read_marks
from twinledger.inputs.unit_names import read_unit
from twinledger.ledger.canonical import decode

GAPS_MAX: Final = 32
"""How many gaps of one variable are kept apart. Then the two oldest become one."""
_POSITION: Final = "opcua/at/"
_GAPS: Final = "opcua/gaps/"
_VALUE: Final = "opcua/value/"


class Cause(StrEnum):
    """The reason for a gap. The names are stored."""

    NO_HISTORY = "the server gave no history"
    HISTORY_FAILED = "the history could not be read yet"
    HISTORY_SHORT = "the server's history does not cover it"
    SERVER_DOWN = "the server was down"
    CLOCK = "a clock went back"
    UNIT = "its unit changed"
    SEVERAL = "several gaps, and the values between them"


class Phase(Enum):
    """Says whether a variable's next value follows on from its last stored one."""

    BEHIND = auto()
    """It does not: there is a new subscription, or the server's queue has overflowed."""
    WAITING = auto()
    """It has caught up as far as a value that is not good. The next good one may be a repeat."""
    LIVE = auto()
    """It does."""


@dataclass(frozen=True, slots=True)
class Gap:
    """A period in which values of a series or a property may be missing.

    `cause` is a name of `Cause`, or one that a later release has stored. `previous_us` is the time
    of the value before it, from which a history is read.
    """

    kind: Kind
    twin: str
    name: str
    after_us: int
    before_us: int
    cause: str
    noticed_us: int
    previous_us: int


class Variable:
    """A mapped variable.

    Attributes:
        latest_us: The time of the value that was stored last; 0 if there is none.
        highest_us: No stored value is later, except those of a clock that was far ahead.
        bad_us: The time of the last value that was no reading, or else of the first start.
        watched_us: By this machine's clock, no change was missed up to then, except in `gaps`.
        stored_unit: The unit of the stored values.
        lags: Whether a change has ever come with a time before `watched_us`.
        has_position: Whether the outbox or the ledger has said what is stored.
        unit: The unit of the values that come now.
        queue_size: How many values the server keeps for it between two of its messages.
    """

    def __init__(
        self, mapping: VariableMapping, mark: Callable[[str], Any] = lambda _key: None
    ) -> None:
        row = mapping.row()
        self.mapping, self.subject, self.kind = mapping, row.subject, Kind(row.kind)
        self.twin, self.name, self.label = row.twin, row.name, f"variable {mapping.node}"
        position = mark(_POSITION + self.subject)
        self.has_position = position is not None
        stored: tuple[int, int, int, int, str, bool] = position or (0, 0, 0, 0, "", False)
        self.latest_us, self.highest_us, self.bad_us, self.watched_us = stored[:4]
        self.stored_unit, self.lags = stored[4:]
        self.phase, self.unit, self.queue_size = Phase.BEHIND, "", 1
        self.gaps = [Gap(self.kind, *row[1:3], *it) for it in mark(_GAPS + self.subject) or ()]
        self._stored_gaps = [*self.gaps]
        self._value: Value = None
        """The value at `latest_us`, if this process has seen it."""
        digest_us, digest = mark(_VALUE + self.subject) or (0, b"")
        self._digest: bytes = digest if digest_us == self.latest_us else b""
        self._is_resumed = self._needs_digest = False

    @property
    def known_us(self) -> int:
        """A value up to this time may be stored already; 0 before the first subscription."""
        return max(self.latest_us, self.highest_us) or self.bad_us

    @property
    def has_other_unit(self) -> bool:
        """Whether its values come in another unit than the stored ones did."""
        return bool(self.stored_unit) and not is_same_unit(self.unit, self.stored_unit)

    def resume_from(self, time_us: int, value: Value) -> None:
        """Takes the ledger's latest value for the one that was stored last."""
        self.latest_us = self.highest_us = time_us
        self._digest, self._is_resumed = _digest_of(value), True

    def is_repeat(self, time_us: int, value: Value, *, has_source_time: bool) -> bool:
        """Returns whether a value from the subscription is stored already, or may be."""
        if self.phase is Phase.LIVE:
            return time_us == self.latest_us and value == self._value
        is_seen = self._value is not None
        is_same = value == self._value if is_seen else _digest_of(value) == self._digest
        if is_same and not has_source_time:
            return True
        if time_us == self.latest_us:
            # The ledger's value may be converted or corrected, so only our own digest can differ.
            return is_same or not (is_seen or (self._digest and not self._is_resumed))
        return bool(self.latest_us) and time_us <= self.known_us

    def note_value(self, value: Value, *, needs_digest: bool = False) -> None:
        """Remembers the value at `latest_us`; with `needs_digest` also beyond this process."""
        self._value, self._needs_digest = value, needs_digest

    def add_gap(self, previous_us: int, period: range, cause: Cause, now_us: int) -> None:
        """Notes a gap. One that overlaps the last one, and follows the same value, has grown."""
        after_us, before_us, gaps = period.start, period.stop, self.gaps
        same = (previous_us, cause.name)
        if (
            gaps
            and (gaps[-1].previous_us, gaps[-1].cause) == same
            and after_us <= gaps[-1].before_us
        ):
            last = gaps.pop()
            after_us, before_us = min(after_us, last.after_us), max(before_us, last.before_us)
        destination = self.kind, self.twin, self.name
        gaps.append(Gap(*destination, after_us, before_us, cause.name, now_us, previous_us))
        if len(gaps) > GAPS_MAX:
            one, other = gaps[:2]
            merged = replace(
                one,
                after_us=min(one.after_us, other.after_us),
                before_us=max(one.before_us, other.before_us),
                cause=Cause.SEVERAL.name,
            )
            gaps[:2] = [merged]

    def open_gaps(self) -> list[Gap]:
        """Returns the gaps for which the history is to be read again."""
        return [each for each in self.gaps if each.cause == Cause.HISTORY_FAILED.name]

    def shorten_gap(self, from_us: int, to_us: int) -> None:
        """Takes a period off the start of open gaps, since the history has been read for it."""
        for gap in self.open_gaps():
            if from_us <= gap.previous_us < to_us:
                rest = replace(gap, previous_us=to_us, after_us=max(gap.after_us, to_us))
                at = self.gaps.index(gap)
                self.gaps[at : at + 1] = [rest] if to_us < gap.before_us else []

    def close_gaps(self, from_us: int, cause: Cause) -> None:
        """Gives up the open gaps that reach beyond a time."""
        for gap in self.open_gaps():
            if gap.before_us > from_us:
                self.gaps[self.gaps.index(gap)] = replace(gap, cause=cause.name)

    def take_marks(self) -> dict[str, Value]:
        """Returns the marks to store with its latest readings."""
        times = self.latest_us, self.highest_us, self.bad_us, self.watched_us
        marks: dict[str, Value] = {_POSITION + self.subject: [*times, self.stored_unit, self.lags]}
        if self._needs_digest:
            marks[_VALUE + self.subject] = [self.latest_us, _digest_of(self._value)]
            self._needs_digest = False
        if self.gaps != self._stored_gaps:
            self._stored_gaps = [*self.gaps]
            marks[_GAPS + self.subject] = [
                [it.after_us, it.before_us, it.cause, it.noticed_us, it.previous_us]
                for it in self.gaps
            ]
        return marks


def is_same_unit(one: str, other: str) -> bool:
    """Returns whether two names or symbols mean one unit."""
    return one == other or (read_unit(one) or one) == (read_unit(other) or other)


def _digest_of(value: Value) -> bytes:
    """The ledger may give an integer back as a double."""
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return hashlib.blake2b(repr(value).encode(), digest_size=16).digest()


def erased_digests(
    marks: Mapping[str, bytes], gone: Mapping[Series, Iterable[range]]
) -> dict[str, bytes]:
    """Returns the marks that could tell a value of an erased or expired period."""
    erased = {}
    for series, periods in gone.items():
        if (key := _VALUE + Row(Kind.SAMPLE, *series, 0, b"").subject) in marks:
            mark: Any = decode(marks[key])
            if any(mark[0] in each for each in periods):
                erased[key] = marks[key]
    return erased


def read_gaps(outbox_file: Path) -> list[Gap]:
    """Returns all gaps in the order in which they were noticed, whether or not a connector runs."""
    gaps = list[Gap]()
    marks: dict[str, Any] = read_marks(outbox_file, _GAPS)
    for key, periods in marks.items():
        kind, name, _, twin = key.removeprefix(_GAPS).split(" ")
        gaps += (Gap(Kind(kind), twin, name, *each) for each in periods)
    return sorted(gaps, key=lambda gap: gap.noticed_us)
