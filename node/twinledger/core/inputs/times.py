"""Reads times in ISO 8601, as counts since 1970, or relative to a time that the caller gives."""

import math
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Final, NamedTuple

from twinledger.core.inputs.durations import FROM_NOW, read_duration
from twinledger.core.ledger.canonical import EPOCH, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.patterns import lazy_pattern

WALL_EPOCH: Final = datetime(1970, 1, 1)  # noqa: DTZ001 - for times as a clock shows them
MICROSECOND: Final = timedelta(microseconds=1)
UNITS_NS: Final = {"s": 10**9, "ms": 10**6, "us": 1000, "ns": 1}
SECONDS_OR_MILLISECONDS: Final = range(10**9, 10**13)
"""The years from 2001 to 2286 in those units; as microseconds, the first months of 1970."""
UNSET_CLOCK_US: Final = range(-DAY_US, 365 * DAY_US)
"""The year 1970, in which a clock begins that was never set. In the east it begins before UTC's."""
_COARSE_FRACTION: Final = lazy_pattern(r"(?<![0-9]{2}:[0-9]{2}:[0-9]{2})(?<![0-9]{6})[.,][0-9]")
_MILLISECONDS: Final = lazy_pattern(r"\.[0-9]{3}[Z+-]")


class Time(NamedTuple):
    """A time as it is written.

    Attributes:
        clock_us: What the clock showed, in microseconds since it showed 1970.
        offset_us: How far that clock was ahead of UTC; None if the text does not say.
    """

    clock_us: int
    offset_us: int | None = None

    @classmethod
    def of(cls, time: datetime) -> "Time":
        """Returns the time of a datetime, with or without a zone."""
        offset = time.utcoffset()
        clock_us = (time.replace(tzinfo=None) - WALL_EPOCH) // MICROSECOND
        return cls(clock_us, None if offset is None else offset // MICROSECOND)

    def isoformat(self) -> str:
        """Returns it in ISO 8601, with its offset if it has one."""
        zone = None if self.offset_us is None else timezone(self.offset_us * MICROSECOND)
        return (WALL_EPOCH + self.clock_us * MICROSECOND).replace(tzinfo=zone).isoformat()


def read_time(text: str, now_us: int) -> int | None:
    """Returns the microseconds of `now-2h`, of ISO 8601 with a zone, or of a count; else None."""
    if relative := read_duration(text, FROM_NOW):
        return now_us + relative.us
    try:
        time_us, zoneless = parse_time(text)
    except ValueError, OverflowError:
        return None
    return None if zoneless else time_us


def wall_time(text: str) -> date | None:
    """Returns the date, or the date and time, of a text in ISO 8601 that has no zone; else None."""
    time = iso_time(text)
    if time is None or time.tzinfo is not None:
        return None
    try:
        return date.fromisoformat(text)
    except ValueError:
        return time


def missing_zone(wall: date) -> str:
    """Returns the words that refuse a time without a zone."""
    written = wall.isoformat() if isinstance(wall, datetime) else f"{wall}T00:00"
    return f"{wall.isoformat()} has no zone: write {written}Z for UTC, or an offset such as +01:00"


def read_iso(text: str) -> datetime:
    """Reads a time in ISO 8601, or raises ValueError.

    It refuses a fraction of an hour or a minute, which Python would take for one of a second.
    """
    if _COARSE_FRACTION.search(text):
        raise ValueError(f"{text} has a fraction without seconds")
    return datetime.fromisoformat(text)


def iso_time(text: str) -> datetime | None:
    """Returns a time as it was written in ISO 8601, with or without a zone; else None."""
    try:
        return None if text.isdecimal() else read_iso(text)
    except ValueError:
        return None


def counted_ns(count: float | Decimal, unit: str) -> int:
    """Returns `count` of a unit in `UNITS_NS` as nanoseconds. A double is exact only to 1 us."""
    if not isinstance(count, float):
        return int(count * UNITS_NS[unit])
    fraction, whole = math.modf(count)
    return int(whole) * UNITS_NS[unit] + round(fraction * UNITS_NS[unit] / 1000) * 1000


def microseconds(time: datetime | Timestamp | int) -> int:
    """Returns a point in time as microseconds since 1970.

    Raises:
        LedgerError: BAD_VALUE for a datetime without a time zone, which is ambiguous.
    """
    if isinstance(time, int):
        return time
    if isinstance(time, Timestamp):
        return time.us
    if time.tzinfo is None:
        detail = f"{time.isoformat()} has no time zone; give it one, as datetime.now(UTC) does"
        raise LedgerError(Code.BAD_VALUE, detail)
    return (time - EPOCH) // MICROSECOND


def stated_microseconds(time: datetime | Timestamp | int) -> int:
    """Converts a time that will be signed, where a wrong unit would stay in the history for ever.

    Raises:
        LedgerError: as `microseconds`; BAD_REQUEST for what looks like seconds or milliseconds.
    """
    if type(time) is int and time in SECONDS_OR_MILLISECONDS:
        detail = (
            f"the time {time} would be in 1970: give a datetime with a zone, or microseconds"
            " instead of seconds or milliseconds"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)
    return microseconds(time)


def parse_time(text: str) -> tuple[int, bool]:
    """Parses an ISO 8601 date or time, or microseconds since 1970.

    Returns:
        The microseconds, and whether the text has no zone, in which case it is read as UTC.

    Raises:
        ValueError: it is not a time.
    """
    if text.removeprefix("-").isdecimal():
        return int(text), False
    time = read_iso(text)
    zoneless = time.tzinfo is None
    return microseconds(time.replace(tzinfo=UTC) if zoneless else time), zoneless


def rfc_3339(text: str) -> str | None:
    """Returns a time in the form that a model's dateTime needs; None unless it has a zone."""
    try:
        time_us, zoneless = parse_time(text)
        return None if zoneless else Timestamp(time_us).isoformat()
    except ValueError, OverflowError:
        return None


def block_time(text: str, time_us: int) -> int:
    """Returns the time by which to look up a block.

    Commands print times to the millisecond, and a block's printed time must mean that block.
    """
    return time_us + 999 if _MILLISECONDS.search(text) else time_us
