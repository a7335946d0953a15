"""Decides between the zone that --zone names, that of a table, and that of the profile."""

from collections.abc import Collection, Sequence
from functools import lru_cache

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Block, Table, argument, quoted
from twinledger.bulk.tables.time_headers import names_time
from twinledger.bulk.tables.times.stated_zones import (
    ABBREVIATIONS,
    STANDARD_TIME,
    is_utc,
    stated_zone,
)
from twinledger.bulk.tables.times.time_numbers import date_format
from twinledger.bulk.tables.times.time_parts import heading_of
from twinledger.bulk.tables.times.zones import Zone, offset_name
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import clock_in, looks_like_time
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.times import Time
from twinledger.core.inputs.zones import parse_offset, read_table_zone
from twinledger.core.ledger.limits import DAY_US


class LocalClocks:
    """Knows the zone of the times that have no offset.

    Attributes:
        zone: That zone; UTC if nothing names one.
        is_given: Whether --zone is given.
        is_of_profile: Whether only the profile names the zone.
        is_known: Whether that option, the table or the profile names the zone.
        abbreviations: Remarks on what names such as EST were taken for.
        warnings: Says so if --zone has moved a time away from what the table states.
    """

    def __init__(
        self,
        table: Table,
        first: Block,
        columns: Sequence[int],
        mapping: TableMapping,
        doubts: Doubts,
    ) -> None:
        self._doubts = doubts
        headings = [heading_of(table, column) for column in columns]
        self._stated = stated = stated_zone(headings, table.titles)
        self.is_given = bool(mapping.zone)
        self.is_of_profile = bool(mapping.profile_zone) and not (self.is_given or stated)
        self.zone = Zone(mapping.zone or (mapping.profile_zone if self.is_of_profile else "UTC"))
        # Beside a column in UTC, --zone can only be meant for the local one.
        self._is_overruled = self.is_given and not (
            any(map(is_utc, headings)) and _has_local_column(table, first, columns)
        )
        if stated and stated.is_sure and not self._is_overruled:
            self.zone = Zone(stated.zone)
        self.is_known = self.is_given or self.is_of_profile or bool(stated and stated.is_sure)
        self._is_standard = any(map(STANDARD_TIME.search, headings))
        self.abbreviations: dict[str, None] = {}
        self.warnings: list[str] = []
        self._offset_named = lru_cache(maxsize=4096)(self._offset_on_day)

    def remarks(self) -> list[str]:
        """Returns which zone was used and why, as parts of a sentence."""
        remarks = [f"times in {self.zone.name}"]
        if self._is_standard:
            remarks.append("without summer time, as the header says")
        elif self.is_of_profile:
            remarks.append("as the profile says")
        elif self._stated and not self._is_overruled:
            remarks.append(f"as {self._stated.source} says")
        elif self._stated and self.warnings:
            remarks.append(f"although {self._stated.source} says {self._stated.zone}")
        return remarks

    def ask_for_zone(self, text: str, line: int) -> None:
        """Adds the doubt for a time without a zone."""
        answers = [
            FileAnswer("local time in a zone such as Europe/Berlin", {"zone": "ZONE"}, "ZONE"),
            FileAnswer("UTC", {"zone": "UTC"}),
        ]
        advice = "add --zone, such as --zone Europe/Berlin or --zone UTC"
        if stated := self._stated:
            answers.insert(0, FileAnswer(f"{stated.zone} all year", {"zone": stated.zone}))
            advice += f"; {stated.source} suggests --zone {argument(stated.zone)}"
        sentence = f"{quoted(text)} has no zone: {advice}"
        self._doubts.add(sentence, "zone", topic="--zone", line=line, answers=answers)

    def steady_offsets(self, clocks_us: Collection[int]) -> dict[int, int | None]:
        """Returns the offset on each day of these times; None if the clocks change on it."""
        days = self.zone.steady_offsets(clocks_us)
        if self._is_standard:
            days = {day: self.zone.seasons(day * DAY_US)[0] for day in days}
        stated = self._stated if self._is_overruled and not self.warnings else None
        if stated and days != Zone(stated.zone).steady_offsets(day * DAY_US for day in days):
            sentence = (
                f"--zone {self.zone.name} shifts the times, since {stated.source} says that they"
                f" are in {stated.zone}; if that is true, use --zone {argument(stated.zone)}"
            )
            self.warnings.append(advising(sentence, "zone", weight=Weight.WARN))
        return days

    def named(self, time: Time, name: str) -> Time:
        """Returns a time that is followed by its zone's name, or raises ValueError."""
        if name in ABBREVIATIONS:
            return Time(time.clock_us, self._offset_named(name, time.clock_us // DAY_US))
        if self.is_known and name == self.zone.name:
            return time
        offsets = set(Zone(name).offsets(time.clock_us)) if read_table_zone(name) else set()
        (offset_us,) = offsets  # a time that is skipped or repeated has two
        return Time(time.clock_us, offset_us)

    def _offset_on_day(self, name: str, day: int) -> int:
        offsets = [parse_offset(offset) or 0 for offset in ABBREVIATIONS[name]]
        noon_us = day * DAY_US + DAY_US // 2
        if self.zone.abbreviation(noon_us) == name:
            offsets = [self.zone.offsets(noon_us)[0]]
        offsets = [offset for offset in offsets if offset in self.zone.seasons(noon_us)] or offsets
        names = list(map(offset_name, offsets))
        if len(names) > 1:
            self._doubts.add(
                f"several zones are called {name}: use --zone {' or --zone '.join(names)}",
                "zone",
                topic="--zone",
                answers=[
                    FileAnswer(f"{name} is {zone_name}", {"zone": zone_name}) for zone_name in names
                ],
            )
        self.abbreviations[f"{name} is {names[0]}"] = None
        return offsets[0]


def _has_local_column(table: Table, first: Block, columns: Sequence[int]) -> bool:
    for index, cells in enumerate(first.columns if first.lines else ()):
        cell = written(cells[0])
        header = heading_of(table, index)
        is_time = looks_like_time(cell) and (clock_in(cell) or len(columns) > 1)
        is_number = names_time(header) and date_format(header, [cell])
        if (is_time or is_number) and index not in columns and not is_utc(header):
            return True
    return False
