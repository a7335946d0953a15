"""The steps of a replay, and a twin's values between them."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from sqlalchemy import select

from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.rules.moments import NO_TIME
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.history import EFFECTIVE_TIME

MODEL: Final = "model"
"""The column that has a value once the twin exists."""
RETIRED: Final = "retired"
UPDATES: Final = schema.updates.c
UPDATE_QUERY: Final = select(
    *(UPDATES.height, UPDATES.transaction_index, UPDATES.version, UPDATES.block_time_us),
    *(UPDATES.authors, UPDATES.kind, EFFECTIVE_TIME.label("time_us")),
)
"""Its first columns are an `Update`."""


class Update(NamedTuple):
    """A row of `updates`. A private sample has only a height, and its own time."""

    height: int
    transaction_index: int
    version: int
    block_time_us: int


class Role(Enum):
    """How a `Write` counts."""

    WRITTEN = auto()
    CORRECTED = auto()
    """The new value of a sample."""
    LATEST = auto()
    """A series' latest sample after a correction."""


class Write(NamedTuple):
    """A value with its own time. Columns and values are those of a `Scanner`."""

    time_us: int
    column: str
    value: object
    role: Role = Role.WRITTEN
    is_by_rule: bool = False


class Step(NamedTuple):
    """A transaction, real or supposed, or else a trigger.

    Attributes:
        now_us: The time that the rule takes for the block's.
        time_us: The own time of the change.
        update: The last one of the rule's own twin; None if that has not changed.
        is_written: Whether the twin's rules run. They do not after the effects of a `when`.
    """

    now_us: int
    time_us: int
    writes: Sequence[Write] = ()
    update: Update | None = None
    is_written: bool = False


class Course(NamedTuple):
    """The replay of one twin.

    Attributes:
        earlier: The steps that give the first values, and are not judged.
        begin_us: When the rule first looks at those; None if only a step makes it look.
        end_us: Until when time passes after the last step.
        is_cut: Whether it ends early, because the work ran out.
    """

    earlier: Sequence[Step]
    begin_us: int | None
    steps: Sequence[Step]
    end_us: int
    is_cut: bool = False


@dataclass(frozen=True, slots=True)
class Values:
    """The columns at one point, with their own times and the times at which they were written."""

    columns: dict[str, object] = field(default_factory=dict)
    own_us: dict[str, int] = field(default_factory=dict)
    written_us: dict[str, int] = field(default_factory=dict)
    by_rules: set[str] = field(default_factory=set)

    def get(self, column: str) -> object:
        """Returns a column's value, or MISSING."""
        return self.columns.get(column, MISSING)

    def latest_us(self, column: str) -> int:
        """Returns the time of a series' latest sample, or `NO_TIME`."""
        return NO_TIME if self.get(column) is MISSING else self.own_us[column]

    def after(self, writes: Iterable[Write], now_us: int) -> tuple["Values", list[Write]]:
        """Returns the values after `writes`, and the writes as the ledger would store them."""
        result = Values({**self.columns}, {**self.own_us}, {**self.written_us}, {*self.by_rules})
        stored = []
        for given in writes:
            write = given
            column = given.column
            is_sample = is_series(given.column)
            value: Any = given.value
            if is_sample and type(value) is int and type(result.get(column)) is float:
                write = given._replace(value=double_if_equal(value))
            is_newest = not is_sample or given.time_us >= result.latest_us(column)
            if given.role is Role.LATEST or (given.role is Role.WRITTEN and is_newest):
                result.columns[column], result.own_us[column] = write.value, given.time_us
            result.written_us[column] = now_us
            (result.by_rules.add if given.is_by_rule else result.by_rules.discard)(column)
            stored.append(write)
        return result, stored


def is_own(column: str) -> bool:
    """Returns whether a column is of the rule's own twin."""
    return " " not in column


def is_own_sample(column: str) -> bool:
    """Returns whether a column is a series of the rule's own twin."""
    return is_series(column) and " " not in column
