"""Decides what bare numbers mean as dates or as times of day, where one reading is plausible."""

import re
from collections.abc import Callable, Collection
from contextlib import suppress
from decimal import Decimal
from itertools import pairwise
from typing import Final

from twinledger.bulk.tables.time_headers import DATE_WORDS, names_time, part_named, words
from twinledger.core.inputs.dates import YEAR_MONTHS, patterned_time, spreadsheet_time
from twinledger.core.inputs.times import MICROSECOND, UNITS_NS, WALL_EPOCH, counted_ns
from twinledger.core.ledger.patterns import lazy_pattern

DAY_MINUTES: Final = 1440
PLAIN_NUMBER: Final = lazy_pattern(r"[0-9]{1,20}([.,][0-9]{1,20})?")
YEAR: Final = lazy_pattern(r"(1[789]|20)[0-9][0-9]")
INTERVAL_MINUTES: Final = {
    (DAY_MINUTES + extra) // minutes: minutes
    for minutes in (60, 30, 15, 10, 5)
    for extra in (0, 60)
}
"""The length of a day's intervals by their number, also for a day of 25 hours."""
_COMPACT: Final = {6: "%Y%m", 8: "%Y%m%d", 10: "%Y%m%d%H", 12: "%Y%m%d%H%M", 14: "%Y%m%d%H%M%S"}
_COUNTED: Final = {5: "excel", 9: "s", 10: "s", 12: "ms", 13: "ms", 16: "us", 19: "ns"}
"""Like `_COMPACT`, the likely value of --time-format by the number of digits."""

_SHORT_YEAR: Final = {6: "%y%m%d", 10: "%y%m%d%H%M", 12: "%y%m%d%H%M%S"}
_STATED: Final = lazy_pattern(r"\b(y+mmdd|ddmmy+|mmddy+|yyyymm|yyyyddd)(hh(?:mm(?:ss)?)?)?\b")
_FIELDS: Final = {"yyyy": "%Y", "yy": "%y", "mm": "%m", "ddd": "%j", "dd": "%d"}
_OTHER_ORIGIN: Final = lazy_pattern(
    r"\b(gps|julian|mjd|elapsed|run|up|boot|since(?! (1970|epoch)))\b"
)
_UNITS: Final = lazy_pattern(
    r"\b(?:(?P<s>s|secs?|seconds?|sek\w*)|(?P<ms>ms|msec|millis\w*)|(?P<us>us|μs|micros\w*)"
    r"|(?P<ns>ns|nanos\w*)|(?P<min>mins?|minute[sn]?)|(?P<h>h|hrs?|hours?)|(?P<d>d|days))\b"
)
_EXPONENT: Final = lazy_pattern(r"1\.[0-9]{7,20}[eE]\+?[01]?[0-9]")
"""With fewer digits, a spreadsheet has rounded the time away."""
_TICKS_MIN: Final = 20
_HOURS_MIN: Final = 4
_EPOCH_SECONDS: Final = range(10**9, 2**31)
_SPREADSHEET_DAYS: Final = range(32_874, 51_136)
"""From 1990 to 2039."""


def nearly_all(test: Callable[[str], object], cells: Collection[str]) -> bool:
    """Returns whether nine in ten cells pass a test. A broken row must not change a decision."""
    return bool(cells) and 10 * sum(map(bool, map(test, cells))) >= 9 * len(cells)


def number_in(cell: str) -> Decimal:
    """Returns the number in a cell, or raises ValueError."""
    if not PLAIN_NUMBER.fullmatch(cell):
        raise ValueError(cell)
    return Decimal(cell.replace(",", "."))


def time_unit_in(header: str) -> str | None:
    """Returns the unit of time that a header states, such as "ms"."""
    match = _UNITS.search(words(header))
    return match.lastgroup if match else None


def date_format(header: str, cells: Collection[str]) -> str | None:
    """Returns the value of --time-format for a column of numbers, if only one is plausible."""
    cells = [f"{Decimal(cell):f}" if _EXPONENT.fullmatch(cell) else cell for cell in cells]
    numbers = list(filter(PLAIN_NUMBER.fullmatch, cells))
    if 2 * len(numbers) <= len(cells):
        return None
    if stated := _STATED.search(header.lower().replace("_", " ")):
        pattern = re.sub("|".join(_FIELDS), lambda match: _FIELDS[match[0]], stated[1])
        if fits_pattern(pattern := pattern + "%H%M%S"[: len(stated[2] or "")], numbers):
            return pattern
    length = len(str(int(number_in(numbers[len(numbers) // 2]))))
    is_epoch = bool(re.search("epoch|unix|posix", words(header)))
    has_rival = not is_epoch and fits_pattern(_SHORT_YEAR.get(length), numbers)
    if (
        not is_epoch
        and nearly_all(YEAR.match, numbers)
        and fits_pattern(_COMPACT.get(length), numbers)
    ):
        # Read with a short year, 200501012330 and 200501020000 would be 01:23:30 and 02:00:00.
        days = {number[:8] for number in numbers}
        hours = {number[8:10] for number in numbers}
        is_clear = not has_rival or (len(days) > 1 and len(hours) >= _HOURS_MIN)
        if length == len("yyyymm"):
            is_clear = names_time(header) and (not has_rival or len(days) > YEAR_MONTHS)
            is_clear = is_clear or part_named(header) == "month"
        return _COMPACT[length] if is_clear else None
    # A few counts of seconds may look like such dates by chance, and are asked about.
    return None if has_rival else _counted_format(header, numbers, length)


def likely_formats(number: str) -> dict[str, str]:
    """Returns the values of --time-format that can read a number, each with the time it gives."""
    length = len(re.split("[.,]", number)[0])
    times = {}
    others = {
        5: ["%d%m%y"],
        6: ["%d%m%y", "%m%d%y"],
        7: ["%Y%j", "%d%m%Y"],
        8: ["%d%m%Y", "%m%d%Y"],
    }
    compact = _COMPACT.get(length) if YEAR.match(number) else None
    forms = compact, _COUNTED.get(length), _SHORT_YEAR.get(length), *others.get(length, ())
    for form in filter(None, forms):
        with suppress(ValueError, ArithmeticError):
            if form in UNITS_NS:
                time_us = counted_ns(number_in(number), form) // 1000
            elif form == "excel":
                time_us = spreadsheet_time(number_in(number)).clock_us
            else:
                time_us = patterned_time(number, form).clock_us
            times[form] = str(WALL_EPOCH + time_us * MICROSECOND)
    return times


def _counted_format(header: str, numbers: list[str], length: int) -> str | None:
    form = _COUNTED.get(length)
    unit = time_unit_in(header)
    is_time = names_time(header) or (not header.strip() and _tick(numbers))
    if not form or not is_time or _OTHER_ORIGIN.search(words(header)):
        return None
    if form == "excel":  # under "Time", these may be the seconds of a day
        is_date = DATE_WORDS.search(words(header)) or "excel" in words(header)
        fits = is_date and nearly_all(
            lambda cell: int(number_in(cell)) in _SPREADSHEET_DAYS, numbers
        )
        return form if fits else None
    scale = UNITS_NS["s"] // UNITS_NS[form]
    fits = nearly_all(lambda cell: int(number_in(cell)) // scale in _EPOCH_SECONDS, numbers)
    return form if fits and unit in (None, form) else None


def _tick(numbers: list[str]) -> bool:
    """Returns whether many numbers rise by one step, as neither a meter nor row numbers do."""
    steps = sorted(b - a for a, b in pairwise(map(number_in, numbers)))
    if len(numbers) < _TICKS_MIN or steps[0] <= 0:
        return False
    return steps[len(steps) // 10] == steps[-len(steps) // 10] > 1


def fits_pattern(pattern: str | None, numbers: Collection[str]) -> bool:
    """Returns whether a pattern reads nearly all of some cells."""

    def is_time(text: str) -> bool:
        try:
            patterned_time(text, pattern or "")
        except ValueError:
            return False
        return True

    return pattern is not None and nearly_all(is_time, numbers)


def clock_meanings(header: str, numbers: Collection[str]) -> list[str]:
    """Returns what all the distinct numbers beside the dates may mean, the likeliest first."""
    values = set(map(number_in, numbers))
    most = max(values)
    part = part_named(header)
    digits = max(len(re.split("[.,]", number)[0]) for number in numbers)
    unit = {"s": "second", "min": "minute", "h": "hour"}.get(time_unit_in(header) or "")
    if stated := re.search(r"\b(hh|hr|hour) ?(mm|mn|min|minute)( ?ss)?\b", words(header)):
        if all(map(str.isdigit, numbers)):
            return ["hhmmss" if stated[3] else "hhmm"]
    elif unit in ("second", "minute") and part != "period":
        return [unit]
    if fractions := {value % 1 for value in values} - {Decimal(0)}:
        return _fraction_meanings(most, fractions, is_hour="hour" in (part, unit))
    is_dense = 2 * len(values) > most
    minutes = INTERVAL_MINUTES.get(int(most)) if is_dense and min(values) == 1 else None
    if part == "period" or (minutes and most > 25):  # noqa: PLR2004
        fitting = [minutes for minutes in (30, 15, 60, 10, 5) if most * minutes <= DAY_MINUTES + 60]
        return (
            [f"{minutes}min"]
            if minutes
            else [*(f"{minutes}min" for minutes in fitting), "hhmm", "hour"]
        )
    return _whole_meanings(values, digits, is_hour="hour" in (part, unit))


def _fraction_meanings(most: Decimal, fractions: set[Decimal], *, is_hour: bool) -> list[str]:
    if most > 24:  # noqa: PLR2004
        return ["hhmmss", "second", "minute"]
    if most <= 1 and not is_hour:
        return ["fraction", "hour", "hh.mm"]
    is_decimal = max(fractions) >= Decimal("0.6") or fractions == {Decimal("0.5")}
    return ["hour"] if is_decimal else ["hh.mm"] if most > 1 else ["hh.mm", "hour"]


def _whole_meanings(values: set[Decimal], digits: int, *, is_hour: bool) -> list[str]:
    is_padded = digits > len("hh")
    most = max(values)
    padded = [f"{int(value):06}" for value in values]
    if most <= 25 and not is_padded:  # noqa: PLR2004
        is_clear = is_hour or most in (0, 23, 24)
        return ["hour"] if is_clear else ["hour", "hhmm"]
    if digits <= len("hhmm") and nearly_all(re.compile(r"00([01].|2[0-4])[0-5].").match, padded):
        return ["hhmm"] if digits > len("hh") else ["hhmm", "30min", "15min"]
    has_seconds = nearly_all(re.compile(r"([01].|2[0-4])([0-5].){2}$").match, padded)
    if digits > len("hhmm") and has_seconds:
        return ["hhmmss"]
    if most <= DAY_MINUTES:
        return ["minute", "second"]
    return ["second", "hhmmss" if has_seconds else "millisecond"]


def seconds_of(cell: str, meaning: str) -> Decimal:
    """Returns how much a number adds to its date's midnight, or raises ValueError."""
    number = number_in(cell)
    if meaning.endswith("min"):
        return (number - 1) * 60 * int(meaning.removesuffix("min"))
    if scale := {"hhmmss": 1, "hhmm": 100, "hh.mm": 10_000}.get(meaning):
        hours, rest = divmod(number * scale, 10_000)
        minutes, seconds = divmod(rest, 100)
        if max(minutes, seconds) >= 60:  # noqa: PLR2004
            raise ValueError(cell)
        return hours * 3600 + minutes * 60 + seconds
    if meaning in ("second", "millisecond"):
        return number if meaning == "second" else number / 1000
    length = {"fraction": 86_400, "hour": 3600, "minute": 60}[meaning]
    # 0.167 hours were rounded from ten minutes.
    seconds = number * length
    precision = Decimal(length).scaleb(int(number.as_tuple().exponent))
    minute = round(seconds / 60) * 60
    return Decimal(minute if abs(seconds - minute) <= precision / 2 else round(seconds))
