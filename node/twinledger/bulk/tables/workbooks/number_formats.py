"""The number formats of a spreadsheet that change what a cell means: codes, percentages, times."""

import re
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from functools import lru_cache
from typing import Final

BUILT_IN: Final = {
    **dict.fromkeys(map(str, (*range(14, 18), 22, *range(27, 37), *range(50, 59))), "yyyy-mm-dd"),
    **dict.fromkeys(map(str, (*range(18, 22), 32, 33, 45, 47)), "h:mm"),
    "46": "[h]:mm",
    "9": "0%",
    "10": "0.00%",
}
"""By id, a format of the same kind as each that a file does not spell out."""
DAY_ZERO: Final = datetime.fromisoformat("1899-12-30")
FORMAT_CHARACTERS_MAX: Final = 255

_DAY: Final = timedelta(days=1)
_DAYS_TO_1904: Final = 1462
_FALSE_LEAP_DAY: Final = 60
_DURATION_DAYS_MAX: Final = 20_000
"""A larger number that is shown as a time of day has a date, after 1954."""
_ELAPSED: Final = re.compile(r"(?i)\[(h+|m+|s+)\]")
_LITERAL: Final = r'"[^"]*"|\\.'
_CODE: Final = re.compile(rf"(?:{_LITERAL}|[0 -])*0")


@lru_cache(maxsize=1024)
def is_percentage(number_format: str) -> bool:
    """Returns whether a format shows 0.85 as 85 %."""
    return "%" in re.sub(_LITERAL, "", number_format)


@lru_cache(maxsize=1024)
def is_code(number_format: str) -> bool:
    """Returns whether a format pads with zeros, as 00000 and "P-"000 do."""
    is_padded = re.sub(_LITERAL, "", number_format).count("0") > 1
    return is_padded and bool(_CODE.fullmatch(number_format))


def code_text(digits: str, number_format: str) -> str:
    """Returns a whole number as a format of codes shows it."""
    parts = re.findall(rf"{_LITERAL}|.", number_format)
    zeros = [index for index, part in enumerate(parts) if part == "0"]
    parts = [part.removeprefix("\\") if part[0] != '"' else part[1:-1] for part in parts]
    digits = digits.zfill(len(zeros))
    surplus = len(digits) - len(zeros)
    for index, digit_text in zip(
        zeros, (digits[: surplus + 1], *digits[surplus + 1 :]), strict=True
    ):
        parts[index] = digit_text
    return "".join(parts)


@lru_cache(maxsize=1024)
def _time_letters(number_format: str) -> frozenset[str]:
    text = _ELAPSED.sub("h", number_format).lower()
    text = re.sub(rf"{_LITERAL}|[_*].|\[[^]]*\]|general|standard", "", text).partition(";")[0]
    is_number = re.search(r"[#?]|(?<![.,0])0", text)  # with a bare unit, as in 0.0 kWh
    return frozenset(() if is_number else re.findall("[ymdhs]", text))


def is_clock(number_format: str) -> bool:
    """Returns whether a format shows a time of day or a duration, and no date."""
    letters = _time_letters(number_format)
    return not letters.isdisjoint("hs") and "y" not in letters and "d" not in letters


def duration_of(days: float) -> timedelta | None:
    """Returns a number in a clock's format as a duration, unless it is a time of day or a date."""
    if not abs(days) < _DURATION_DAYS_MAX:
        return None
    span = _span(days)
    return span if span.days else None


def meaning(number: float, number_format: str, is_from_1904: bool = False) -> object:
    """Returns a number as the code, date, time or duration that its format makes of it."""
    if not _time_letters(number_format):
        is_padded = is_code(number_format) and number.is_integer() and number >= 0
        return code_text(str(int(number)), number_format) if is_padded else number
    with suppress(OverflowError, ValueError):
        span = _span(number)
        is_short = span < _DAY or (is_clock(number_format) and number < _DURATION_DAYS_MAX)
        if is_short or _ELAPSED.search(number_format):
            return span
        shift = _DAYS_TO_1904 if is_from_1904 else number < _FALSE_LEAP_DAY
        return date_or_time(DAY_ZERO + span + shift * _DAY)
    return number


def _span(days: float) -> timedelta:
    """A spreadsheet resolves milliseconds. Further digits are errors of rounding."""
    return timedelta(milliseconds=round(days * 86_400_000))


def date_or_time(moment: datetime) -> date:
    """Returns midnight as its date, since a spreadsheet stores both alike."""
    return moment.date() if moment.time() == time() and not moment.tzinfo else moment


def time_text(cell: date | time | timedelta) -> str:
    """Returns a time in ISO 8601, and a duration as in -30:00:00.045000."""
    if not isinstance(cell, timedelta):
        return cell.isoformat()
    hours, rest = divmod(abs(cell), timedelta(hours=1))
    sign = "-" if cell.days < 0 else ""
    return f"{sign}{hours:02}{(DAY_ZERO + rest).time().isoformat()[2:]}"
