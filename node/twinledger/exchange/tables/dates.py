"""The usual spellings of dates and times of day."""

import re
from datetime import date, datetime, timedelta
from functools import lru_cache
from typing import Final, NamedTuple

from twinledger.arguments.iso_times import read_iso
from twinledger.ledger.limits import DAY_US, HOUR_US, SECOND_US

EPOCH: Final = datetime(1970, 1, 1)  # noqa: DTZ001 - for times as a clock shows them
MICROSECOND: Final = timedelta(microseconds=1)
ORDERS: Final = ("dmy", "mdy", "ymd")

_MONTHS: Final = {
    name[:length]: number
    for names in (
        "january february march april may june july august september october november december",
        "januar februar märz april mai juni juli august september oktober november dezember",
    )
    for number, name in enumerate(names.split(), start=1)
    for length in (3, 4, None)
} | {"mrz": 3}
_MONTH: Final = "|".join(sorted(_MONTHS, key=len, reverse=True))
_DATE: Final = (
    r"\d{4}[-/.]\d\d?[-/.]\d\d?|\d\d?[-/.]\d\d?[-/.](?:\d{4}|\d\d)"
    rf"|\d\d?(?:st|nd|rd|th|\.)?[- ]?(?:{_MONTH})\.?[- ,]*(?:\d{{4}}|\d\d)"
    rf"|(?:{_MONTH})\.? \d\d?(?:st|nd|rd|th)?,? \d{{4}}"
)
_OFFSET: Final = r"z|cest|cet|mesz|mez|utc|gmt|(?:utc|gmt)? ?[+-]\d\d?(?::?\d\d)?"
_CLOCK: Final = rf"(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:([ap])\.?m\.?)? ?({_OFFSET})?"
_WEEKDAY: Final = r"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?"
_FLAGS: Final = re.IGNORECASE | re.ASCII
CLOCK: Final = re.compile(_CLOCK, _FLAGS)
_TIME: Final = re.compile(rf"{_WEEKDAY}({_DATE})(?:(?:[T_]|,? +)(\d\d?:.+))?", _FLAGS)
_OTHER_ISO: Final = re.compile(r"\d{4}-?(\d\d-?\d\d[T ]\d[\d:.,Z+-]+|W\d\d[\dT :.Z+-]*)", re.ASCII)
_OFFSET_PARTS: Final = re.compile(r"(?:utc|gmt)? ?([+-])(\d\d?)(?::?([0-5]\d))?", _FLAGS)
_NAMED_OFFSETS: Final = {"z": 0, "utc": 0, "gmt": 0, "cet": 1, "mez": 1, "cest": 2, "mesz": 2}
_SPACES: Final = str.maketrans("\u00a0\u202f", "  ")
_FIRST_YEAR: Final = 1969
"""A year of two digits lies in the hundred years from this one, as in `strptime`."""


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
        clock_us = (time.replace(tzinfo=None) - EPOCH) // MICROSECOND
        return cls(clock_us, None if offset is None else offset // MICROSECOND)


class UnknownOrderError(Exception):
    """A date can be read only if the order of its parts is known."""


def looks_like_time(text: str) -> bool:
    """Returns whether a text has the form of a date, perhaps with a time of day."""
    text = text.strip().translate(_SPACES)
    return bool(_TIME.fullmatch(text) or _OTHER_ISO.fullmatch(text))


def date_in(text: str) -> str:
    """Returns the date in a time; an empty text if it has none."""
    match = _TIME.fullmatch(text if text.isascii() else text.translate(_SPACES))
    return match[1] if match else ""


def parse_date_and_clock(text: str, order: str | None) -> Time:
    """Parses a date, perhaps with a time of day. `order` is one of `ORDERS`.

    Raises:
        ValueError: It is no time.
        UnknownOrderError: It needs an `order`.
    """
    if match := _TIME.fullmatch(text if text.isascii() else text.translate(_SPACES)):
        day_us = parse_date(match[1], order)
        if not match[2]:
            return Time(day_us)
        if clock := _parse_clock(match[2]):
            return Time(day_us + clock.clock_us, clock.offset_us)
    if not _OTHER_ISO.fullmatch(text):
        raise ValueError(text)
    return Time.of(read_iso(text))


@lru_cache(maxsize=4096)
def parse_date(text: str, order: str | None) -> int:
    """Returns the microseconds of a date's midnight, or raises as `parse_date_and_clock` does."""
    parts = re.findall(rf"\d+|{_MONTH}", text.lower())
    if len(parts[0]) == len("yyyy") and parts[0].isdigit():
        order = "ymd"
    elif parts[0] in _MONTHS:
        order = "mdy"
    elif parts[1] in _MONTHS and len(parts[2]) == len("yyyy"):
        order = "dmy"
    elif order is None:
        raise UnknownOrderError
    numbers = {key: _MONTHS.get(it) or int(it) for key, it in zip(order, parts, strict=True)}
    if len(parts[order.index("y")]) <= len("yy"):
        numbers["y"] = _FIRST_YEAR + (numbers["y"] - _FIRST_YEAR) % 100
    return (date(numbers["y"], numbers["m"], numbers["d"]) - EPOCH.date()).days * DAY_US


@lru_cache(maxsize=4096)
def _parse_clock(text: str) -> Time | None:
    if not (match := CLOCK.fullmatch(text)):
        return None
    hour, minute, second = (int(each or 0) for each in match.group(1, 2, 3))
    fraction, half, offset = match.group(4, 5, 6)
    if minute >= 60 or second >= 60 or (half and not 1 <= hour <= 12):  # noqa: PLR2004
        return None
    if half:
        hour = hour % 12 + 12 * (half.lower() == "p")
    clock_us = (hour * 3600 + minute * 60 + second) * SECOND_US + int(f"{fraction or ''}000000"[:6])
    offset_us = offset and parse_offset(offset)
    if clock_us > DAY_US or (offset and offset_us is None):  # meters end a day with 24:00
        return None
    return Time(clock_us, offset_us if isinstance(offset_us, int) else None)


def parse_offset(text: str) -> int | None:
    """Returns the microseconds of an offset such as +01:00 or UTC+1; None for another text."""
    if text.lower() in _NAMED_OFFSETS:
        return _NAMED_OFFSETS[text.lower()] * HOUR_US
    if not (match := _OFFSET_PARTS.fullmatch(text)):
        return None
    offset_us = int(match[2]) * HOUR_US + int(match[3] or 0) * 60 * SECOND_US
    return None if offset_us >= DAY_US else -offset_us if match[1] == "-" else offset_us
