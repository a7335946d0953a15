"""Divides time into intervals that follow a zone's clock and calendar."""

from bisect import bisect_left
from datetime import UTC, date, timedelta, tzinfo
from typing import Final, Self

from twinledger.core.inputs.durations import FROM_NOW, STEP, read_duration
from twinledger.core.inputs.zones import first_at, local_text, offset_us, zone_name
from twinledger.core.ledger.canonical import EPOCH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.series.range_totals import PERIODS_MAX, check_range

_MONTHS: Final = {"mo": 1, "y": 12}
_FIRST_MONDAY_US: Final = 4 * DAY_US
_CYCLE_DAYS, _CYCLE_MONTHS = 146_097, 4_800
"""The calendar repeats every 400 years, which carries it beyond the years that Python knows."""


def hour_bound(text: str, time_us: int, *, is_end: bool) -> int:
    """Returns a bound of whole hours. A time like now-2h is never one, so the range grows."""
    if not FROM_NOW.fullmatch(text):
        return time_us
    return time_us - time_us % HOUR_US + (HOUR_US if is_end else 0)


def check_hours(from_us: int, to_us: int, zone: tzinfo) -> None:
    """Raises BAD_REQUEST unless the ledger keeps totals for exactly this range."""
    for time_us in (from_us, to_us):
        if time_us % HOUR_US and offset_us(time_us, zone) % HOUR_US:
            detail = (
                f"totals are kept for whole hours of UTC, and {local_text(time_us, zone)} is not"
                " the start of one; a mirror adds up the samples instead, at"
                " /api/v1/twins/ID/samples/SERIES with every= and tz="
            )
            raise LedgerError(Code.BAD_REQUEST, detail)
    check_range(from_us, to_us)


@frozen
class Steps:
    """Cuts time into buckets, which begin at multiples of their length on a zone's clocks.

    Days begin at midnight, so one may have 23 or 25 hours. An hour that the clocks repeat is two
    buckets. Multiples count from 1970.

    Attributes:
        length_us: The usual length.
        zone: The zone.
        months: If not 0, a bucket has so many months of the calendar.
        origin_us: The wall time from which multiples count: a Monday for weeks.
    """

    length_us: int
    zone: tzinfo = UTC
    months: int = 0
    origin_us: int = 0

    @classmethod
    def parse(cls, text: str, zone: tzinfo = UTC) -> Self:
        """Reads a length such as `5m`, `1d`, `1w` or `3mo`, or raises BAD_REQUEST."""
        if (length := read_duration(text, STEP)) is None:
            detail = f"{excerpt(text)} is not a length like 500ms, 30s, 5m, 2h, 1d, 1w, 1mo or 1y"
            raise LedgerError(Code.BAD_REQUEST, detail)
        count, unit, length_us = length
        if unit in _MONTHS:
            return cls(length_us, zone, count * _MONTHS[unit])
        if unit == "w":
            return cls(length_us, zone, origin_us=_FIRST_MONDAY_US)
        if zone.utcoffset(None) is None and length_us % DAY_US and DAY_US % length_us:
            detail = f"in {zone_name(zone)} a length must divide a day or be whole days, not {text}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return cls(length_us, zone)

    def around(self, time_us: int) -> tuple[int, int]:
        """Returns the beginning and the excluded end of the bucket that a time lies in."""
        if self.length_us % DAY_US:
            return self._beginning(time_us), self._end(time_us)
        wall_us = time_us + offset_us(time_us, self.zone)
        first, following = self._days_around(wall_us)
        if first_at(following, self.zone) <= time_us:  # the clocks went back over midnight
            first, following = self._days_around(following)
        return first_at(first, self.zone), first_at(following, self.zone)

    def whole_hours(
        self, from_us: int, to_us: int, most: int = PERIODS_MAX
    ) -> list[tuple[int, int]]:
        """Returns the buckets of a range, cut off at its ends, for the ledger's totals.

        Raises:
            LedgerError: BAD_REQUEST for more than `most`, or unless all are whole hours of UTC.
        """
        check_hours(from_us, to_us, self.zone)
        ranges: list[tuple[int, int]] = []
        while from_us < to_us:
            end_us = min(self.around(from_us)[1], to_us)
            check_hours(from_us, end_us, self.zone)
            if len(ranges) == most:
                detail = f"more than {most:,} periods; make them longer or the range shorter"
                raise LedgerError(Code.BAD_REQUEST, detail)
            ranges.append((from_us, end_us))
            from_us = end_us
        return ranges

    def _days_around(self, wall_us: int) -> tuple[int, int]:
        if not self.months:
            first_us = wall_us - (wall_us - self.origin_us) % self.length_us
            return first_us, first_us + self.length_us
        cycles, days = divmod(wall_us // DAY_US, _CYCLE_DAYS)
        day = EPOCH + timedelta(days)
        month = cycles * _CYCLE_MONTHS + (day.year - EPOCH.year) * 12 + day.month - 1
        month -= month % self.months
        return _month_us(month), _month_us(month + self.months)

    def _beginning(self, time_us: int) -> int:
        first_us = time_us - self._elapsed_us(time_us)
        change_us = self._change(first_us, time_us)
        if change_us is None:
            return first_us
        return change_us if self._begins_at(change_us) else self._beginning(change_us - 1)

    def _end(self, time_us: int) -> int:
        end_us = time_us - self._elapsed_us(time_us) + self.length_us
        change_us = self._change(time_us, end_us)
        if change_us is None:
            return end_us
        return change_us if self._begins_at(change_us) else self._end(change_us)

    def _elapsed_us(self, time_us: int) -> int:
        return (time_us + offset_us(time_us, self.zone)) % self.length_us

    def _change(self, after_us: int, last_us: int) -> int | None:
        """Returns when the clocks are changed between two times, or None."""
        before = offset_us(after_us, self.zone)
        if offset_us(last_us, self.zone) == before:
            return None
        times = range(after_us, last_us + 1)
        return times[bisect_left(times, True, key=lambda us: offset_us(us, self.zone) != before)]

    def _begins_at(self, change_us: int) -> bool:
        """Returns whether a change of the clocks ends on a multiple, or jumps over one."""
        before, after = (us + offset_us(us, self.zone) for us in (change_us - 1, change_us))
        return after % self.length_us == 0 or before // self.length_us != after // self.length_us


def _month_us(month: int) -> int:
    """Returns the wall time at which a month begins, counted from January 1970."""
    cycles, rest = divmod(month, _CYCLE_MONTHS)
    first = date(EPOCH.year + rest // 12, rest % 12 + 1, 1)
    return (cycles * _CYCLE_DAYS + (first - EPOCH.date()).days) * DAY_US
