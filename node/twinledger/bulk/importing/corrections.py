"""The corrections of an import: recorded samples for which the files have another value."""

from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby
from typing import Any, Final, NamedTuple

from twinledger.bulk.importing.findings import value_text
from twinledger.bulk.importing.staging import StagedSeries
from twinledger.bulk.records import Position
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.twins.series.adding import is_number
from twinledger.core.twins.series.corrections import SampleChange

CORRECTIONS_MAX: Final = 100_000
"""A wrong time zone or unit makes every sample differ, and corrections stay for ever."""
_HOURS_PER_CALL: Final = 24
_EXAMPLES_MAX: Final = 10


class _PlannedChange(NamedTuple):
    position: Position
    change: SampleChange


class PlannedCorrections:
    """The changes that an import will make, by twin and series.

    Attributes:
        reason: The reason for all of them; empty if the import corrects nothing.
        count: Their number.
    """

    def __init__(self) -> None:
        self.reason = ""
        self.count: int = 0
        self._planned = defaultdict[tuple[str, str], list[_PlannedChange]](list)
        self._names: dict[tuple[str, str], str] = {}

    def add(self, series: StagedSeries, position: Position, change: SampleChange) -> None:
        """Notes a change. The changes of one series come in the order of time."""
        self._names[series.twin_id, series.path] = str(series)
        self._planned[series.twin_id, series.path].append(_PlannedChange(position, change))
        self.count += 1

    def firsts(self) -> dict[tuple[str, str], _PlannedChange]:
        """Returns the first change of each series, after its position."""
        return {key: changes[0] for key, changes in self._planned.items()}

    def drop(self, series: tuple[str, str]) -> int:
        """Forgets the changes of a series, and returns their number."""
        count = len(self._planned.pop(series))
        self.count -= count
        return count

    def examples(self) -> tuple[str, ...]:
        """Returns the first few changes in words."""
        texts = (
            f"{position}: {self._names[key]} at {Timestamp(change.time_us).isoformat()} from"
            f" {value_text(change.old)} to "
            + ("nothing" if change.withdrawn else value_text(change.new))
            for key, planned in self._planned.items()
            for position, change in planned
        )
        return tuple(text for _, text in zip(range(_EXAMPLES_MAX), texts, strict=False))

    def groups(self) -> Iterator[tuple[str, str, list[SampleChange]]]:
        """Yields each twin and series with the changes of a few hours, so that memory suffices.

        A group waits for the next if it overtakes that one's old values, as a counter must not.
        """
        for key, planned in self._planned.items():
            changes = (correction.change for correction in planned)
            hours = [
                [*of_hour]
                for _, of_hour in groupby(changes, lambda change: hour_of(change.time_us))
            ]
            waiting = list[list[SampleChange]]()
            for start in range(0, len(hours), _HOURS_PER_CALL):
                end = start + _HOURS_PER_CALL
                waiting.append([change for hour in hours[start:end] for change in hour])
                if end >= len(hours) or not _overtakes(waiting[-1][-1], hours[end][0]):
                    while waiting:
                        yield *key, waiting.pop()


def _overtakes(change: SampleChange, later: SampleChange) -> bool:
    values: list[Any] = [change.old, later.old, change.new]
    return all(map(is_number, values)) and values in (sorted(values), sorted(values, reverse=True))
