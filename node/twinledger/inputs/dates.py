"""Reads the dates and times of day that tables have besides ISO 8601, such as 1.3.2026 8:00."""

import re
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import lru_cache
from itertools import repeat
from operator import floordiv, sub
from typing import Any, Final

from twinledger.inputs.times import MICROSECOND, WALL_EPOCH, Time, read_iso
from twinledger.inputs.zones import parse_offset
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import DAY_US, SECOND_US
from twinledger.ledger.untrusted import printable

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
CALENDAR_US: Final = range(-62_135_000_000 * SECOND_US, 253_402_000_000 * SECOND_US)
_EXCEL_DAYS_TO_1970: Final = 25_569
_SHAPE: Final = str.maketrans("123456789", "000000000")
_ISO_SHAPE: Final = re.compile(r"0000-00-00([T ]00:00(:00(\.0{1,6})?)?(?P<zone>Z|[+-]00:?00)?)?")
_SPACES: Final = str.maketrans("\u00a0\u202f", "  ")
_FIRST_YEAR: Final = 1969
"""A year of two digits lies in the hundred years from this one, as in `strptime`."""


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
    return (date(numbers["y"], numbers["m"], numbers["d"]) - WALL_EPOCH.date()).days * DAY_US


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


def iso_times(texts: list[str]) -> tuple[dict[str, int], bool] | None:
    """Returns ISO times by text, and whether they have an offset; None unless all are alike."""
    # `fromisoformat` alone would take 20260301 and 2026-03-01;12 too.
    shapes = [
        _ISO_SHAPE.fullmatch(each) for each in set("\n".join(texts).translate(_SHAPE).split("\n"))
    ]
    if not shapes[0] or not all(shapes):
        return None
    has_zone = bool(shapes[0]["zone"])
    epoch = WALL_EPOCH.replace(tzinfo=UTC) if has_zone else WALL_EPOCH
    try:
        spans: Any = map(sub, map(datetime.fromisoformat, texts), repeat(epoch))
        times = dict(zip(texts, map(floordiv, spans, repeat(MICROSECOND)), strict=True))
    except (ValueError, TypeError):  # such as 24:00, or times with and without an offset
        return None
    is_in_calendar = min(times.values()) in CALENDAR_US and max(times.values()) in CALENDAR_US
    return (times, has_zone) if is_in_calendar else None


def spreadsheet_time(days: Decimal) -> Time:
    """Returns the whole second that these days were rounded from, or else the millisecond."""
    seconds = (days - _EXCEL_DAYS_TO_1970) * 86_400
    precision = Decimal(1).scaleb(int(days.as_tuple().exponent)) * 86_400
    if abs(seconds - round(seconds)) <= precision / 2:
        return Time(round(seconds) * SECOND_US)
    return Time(round(seconds * 1000) * 1000)


def patterned_time(text: str, pattern: str) -> Time:
    """Reads a time by a pattern of `strptime`, or raises ValueError."""
    is_compact = text.isdigit() and pattern.replace("%", "").isalpha()
    if is_compact and len(text) != len(_formatted(WALL_EPOCH, pattern)):
        raise ValueError(text)  # strptime would read 2026111 as one of two days
    return Time.of(datetime.strptime(text, pattern))  # noqa: DTZ007 - the zone comes later


def _formatted(time: datetime, pattern: str) -> str:
    # On Windows, strftime refuses the characters that the locale lacks, such as those of Japanese.
    return re.sub(r"[ -~]+", lambda part: time.strftime(part[0]), pattern)


def check_pattern(pattern: str) -> None:
    """Raises BAD_REQUEST unless a pattern gives whole times."""
    # Without a year, strptime takes 1900; %Z is parsed and then dropped; %I needs %p.
    is_valid = bool(re.search("%[YyG]", pattern)) and "%Z" not in pattern
    try:
        if is_valid:  # Python 3.13 warns of a pattern without a year
            datetime.strptime(_formatted(WALL_EPOCH.replace(tzinfo=UTC), pattern), pattern)  # noqa: DTZ007
    except (ValueError, re.error):
        is_valid = False
    if not is_valid or ("%I" in pattern) != ("%p" in pattern):
        detail = (
            "--time-format takes s, ms, us, ns, excel, dmy, mdy, ymd or a pattern with a year, such"
            f" as '%d.%m.%Y %H:%M' (without %Z, and %I only with %p),"
            f" not '{printable(pattern, 60)}'"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)
