"""The state of a variable: how far its values are stored, and where some may be missing.

Both are marks of the outbox, stored in one step with the readings that change them:

    opcua/at/SUBJECT     a time in microseconds, or [latest, highest] if these differ
    opcua/gaps/SUBJECT   a list of [after, before, cause, noticed], with times in microseconds

SUBJECT is the destination, as in `Row.subject`, since that is where a value would be doubled.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from pathlib import Path
from typing import Any, Final

from twinledger.client import Value
from twinledger.connectors.opcua.settings import VariableMapping
from twinledger.connectors.readings import Kind
from twinledger.connectors.store import read_marks

GAPS_MAX: Final = 32
"""How many gaps of one variable are kept apart. Then the two oldest become one."""
_POSITION: Final = "opcua/at/"
_GAPS: Final = "opcua/gaps/"


class Cause(StrEnum):
    """The reason for a gap. The names are stored."""

    NO_HISTORY = "the server gave no history"
    HISTORY_SHORT = "the server's history does not cover it"
    SERVER_DOWN = "the server was down"
    CLOCK = "a clock went back"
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

    `cause` is a name of `Cause`, or one that a later release has stored.
    """

    kind: Kind
    twin: str
    name: str
    after_us: int
    before_us: int
    cause: str
    noticed_us: int


class Variable:
    """A mapped variable.

    Attributes:
        latest_us: The time of the value that was stored last; 0 if there is none.
        highest_us: No stored value is later, except those of a clock that was far ahead.
        latest_value: That value, if this process has seen it.
        queue_size: How many values the server keeps for it between two of its messages.
    """

    def __init__(
        self, mapping: VariableMapping, mark: Callable[[str], Any] = lambda _key: None
    ) -> None:
        row = mapping.row()
        self.mapping, self.subject, self.kind = mapping, row.subject, Kind(row.kind)
        self.label = f"variable {mapping.node}"
        position = mark(_POSITION + self.subject) or 0
        self.latest_us: int = position[0] if isinstance(position, list) else position
        self.highest_us: int = position[1] if isinstance(position, list) else position
        self.latest_value: Value = None
        self.phase, self.unit, self.queue_size = Phase.BEHIND, "", 1
        self._mark = mark
        self._gaps: list[list[Any]] | None = None
        """All its gaps, while some are not stored yet."""

    @property
    def known_us(self) -> int:
        """A value up to this time may be stored already; 0 before the first subscription."""
        return max(self.latest_us, self.highest_us)

    def add_gap(self, after_us: int, before_us: int, cause: Cause, now_us: int) -> None:
        """Notes a gap. One that begins where the last one begins has only grown."""
        gaps = self._gaps or [*map(list, self._mark(_GAPS + self.subject) or ())]
        if gaps and gaps[-1][0] == after_us:
            before_us = max(before_us, gaps.pop()[1])
        gaps.append([after_us, before_us, cause.name, now_us])
        if len(gaps) > GAPS_MAX:
            one, other = gaps[:2]
            gaps[:2] = [[min(one[0], other[0]), max(one[1], other[1]), Cause.SEVERAL.name, one[3]]]
        self._gaps = gaps

    def take_marks(self) -> dict[str, Value]:
        """Returns the marks to store with its latest readings."""
        is_steady = self.latest_us == self.highest_us
        position = self.latest_us if is_steady else [self.latest_us, self.highest_us]
        marks: dict[str, Value] = {_POSITION + self.subject: position}
        if self._gaps:
            marks[_GAPS + self.subject], self._gaps = self._gaps, None
        return marks


def read_gaps(outbox_file: Path) -> list[Gap]:
    """Returns all gaps in the order in which they were noticed, whether or not a connector runs."""
    gaps = []
    marks: dict[str, Any] = read_marks(outbox_file, _GAPS)
    for key, periods in marks.items():
        kind, name, _, twin = key.removeprefix(_GAPS).split(" ")
        for after_us, before_us, cause, noticed_us in periods:
            gaps.append(Gap(Kind(kind), twin, name, after_us, before_us, cause, noticed_us))
    return sorted(gaps, key=lambda gap: gap.noticed_us)
