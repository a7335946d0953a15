"""Lists the earlier models of an exported twin, so that its samples from before a migration fit.

A ledger checks a sample against the model that its twin has at that moment, and that model gives
it its unit. So such a twin is created empty with an earlier model, gets that model's samples, and
is migrated to the next. The last migration brings its properties, and its relationships follow.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from twinledger.bulk.importing.spool import Hour
from twinledger.bulk.records import Position
from twinledger.core.ledger.limits import HOUR_US

PRESENT: Final = -1
"""The stage of the samples that the twin's present model takes."""


@dataclass(slots=True)
class Route:
    """One twin's way. A sample's *stage* is the index of the model under which it is recorded.

    Attributes:
        model: The present model.
        models: The models that it may have before, in order. The first is a free label, or empty.
        closed: Why a stage takes no samples, for each that does not.
        used: The stages that get new samples.
        awaited: For a twin that is in use with an earlier model, the next one that it needs. It is
            not migrated, and gets only the samples of the model that it has.
        is_resumed: Whether an import has left the twin with an earlier model. It counts as new.
        swapped: The series, file and line of each sample that would be recorded after a later one
            of the same time, and so take its place as the latest.
    """

    position: Position
    model: str
    models: list[str]
    closed: dict[int, str] = field(default_factory=dict)
    used: set[int] = field(default_factory=set)
    awaited: str = ""
    is_resumed: bool = False
    swapped: set[tuple[str, int, int]] = field(default_factory=set)
    _hours: dict[str, dict[int, int | dict[tuple[int, int], int]]] = field(default_factory=dict)
    """For each series and hour, the stage of all its samples, or of each file and line."""

    def assign(self, series: str, hour: Hour, stages: list[int]) -> None:
        """Sets the stages of all samples of an hour."""
        if len(distinct := set(stages)) > 1 or PRESENT not in distinct:
            row_stages = zip(zip(hour.files, hour.lines, strict=True), stages, strict=True)
            hours = self._hours.setdefault(series, {})
            hours[hour.times_us[0] // HOUR_US] = (
                dict(row_stages) if len(distinct) > 1 else stages[0]
            )

    def has(self, series: str) -> bool:
        """Returns whether a series has samples of an earlier model."""
        return series in self._hours

    def note_swaps(self, series: str, hour: Hour) -> None:
        """Adds to `swapped` from all samples of an hour, which have their stages."""
        first_stages: dict[int, int] = {}
        for index, stage in reversed([*enumerate(self.stages(series, hour))]):
            time_us = hour.times_us[index]
            turn = len(self.models) if stage == PRESENT else stage
            if turn > first_stages.get(time_us, turn):
                self.swapped.add((series, hour.files[index], hour.lines[index]))
            else:
                first_stages[time_us] = turn

    def stages(self, series: str, hour: Hour) -> list[int]:
        """Returns the stage of each sample of `hour`."""
        known = self._hours.get(series, {}).get(hour.times_us[0] // HOUR_US, PRESENT)
        if isinstance(known, int):
            return [known] * len(hour.lines)
        return [known[position] for position in zip(hour.files, hour.lines, strict=True)]

    def earlier(self) -> Iterator[int]:
        """Yields the stages that have any samples, some of them repeatedly."""
        for hours in self._hours.values():
            for known in hours.values():
                yield from ({known} if isinstance(known, int) else {*known.values()}) - {PRESENT}
