"""Reads the dates and times of day that tables have besides ISO 8601, such as 1.3.2026 8:00.

A pattern that the user gives goes to `strptime`. Names of months are listed here, because those of
`strptime` depend on the machine's locale and those of babel on its release, and a file must give
the same times everywhere.
"""

import re
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import lru_cache
from itertools import repeat
from operator import floordiv, sub
from typing import Any, Final

from twinledger.core.inputs.times import MICROSECOND, WALL_EPOCH, Time, read_iso
from twinledger.core.inputs.zones import parse_offset
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, SECOND_US
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import printable

ORDERS: Final = ("dmy", "mdy", "ymd")

_MONTH_NAMES: Final = (
    "january february march april may june july august september october november december",
    "januar februar märz april mai juni juli august september oktober november dezember",
    "janvier février mars avril mai juin juillet août septembre octobre novembre décembre",
    "jänner fevrier mrz avril maj juin juillet aout septembre octobre novembre desember",
    "enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre",
    "janeiro fevereiro março abril maio junho julho agosto setembro outubro novembro dezembro",
    "gennaio febbraio marzo aprile maggio giugno luglio agosto settembre ottobre novembre dicembre",
    "januari februari maart april mei juni juli augustus september oktober november december",
    "januari februari mrt april maj juni juli augusti september oktober november december",
    "ocak şubat mart nisan may\u0131s haziran temmuz ağustos eylül ekim kas\u0131m aral\u0131k",
    "január február március április május június július augusztus szeptember október november",
    (
        "ianuarie februarie martie aprilie mai iunie iulie august septembrie octombrie noiembrie"
        " decembrie"
    ),
    "januari februari maret april mei juni juli agustus september oktober nopember desember",
    "январь февраль март апрель май июнь июль август сентябрь октябрь ноябрь декабрь",
    "января февраля марта апреля мая июня июля августа сентября октября ноября декабря",
    "一月 二月 三月 四月 五月 六月 七月 八月 九月 十月 十一月 十二月",
)
"""Not Polish, Czech or Croatian: "listopad" is November in two of them and October in the third."""
MONTHS: Final = {
    name[:length]: number
    for names in _MONTH_NAMES
    for number, name in enumerate(names.split(), start=1)
    for length in (3, 4, None)
    if name[:length] != "jui"
}
"""The number of each month, by its names and their abbreviations in lower case."""
YEAR_MONTHS: Final = 12
_WORD: Final = r"(?:[^\W\d_]{3,10}|[^\W\d_]月)"
_DATE: Final = (
    r"\d{4}(?:[-/年]|\. ?)\d\d?(?:[-/月]|\. ?)\d\d?[.日]?"
    r"|\d\d?(?:[-/]|\. ?)\d\d?(?:[-/]|\. ?)(?:\d{4}|\d\d)"
    rf"|\d\d?(?:st|nd|rd|th|er|\.| de)?[-/ ]?{_WORD}\.?(?: de)?[-/ ,]*(?:\d{{4}}|\d\d)"
    rf"|{_WORD}\.?[-/ ] ?\d\d?(?:st|nd|rd|th)?(?:, ?|[-/ ])\d{{4}}|\d{{4}}[-/ ]{_WORD}[-/ ]\d\d?"
)
_YEAR: Final = r"(?:1[89]|20)\d\d"
_MONTH_OF_YEAR: Final = (
    rf"{_YEAR}[-/M](?:0[1-9]|1[0-2])|(?:0?[1-9]|1[0-2])/{_YEAR}|{_WORD}\.?[- ]{_YEAR}"
    rf"|{_YEAR}[- ]{_WORD}"
)
_OFFSET: Final = r"z|cest|cet|mesz|mez|utc|gmt|(?:utc|gmt)? ?[+-]\d\d?(?::?\d\d)?"
CLOCK: Final = lazy_pattern(
    r"(?ai)(\d\d?)[:h](\d\d|\d(?=:))(?::(\d\d?)(?:(?:[.,]|:(?=\d{3}(?!\d)))(\d+))?)?"
    rf"(?: ?(?:uhr|h))? ?(?:([ap])(?:\.? ?m\.?)?)? ?\(?({_OFFSET})?\)?"
)
_WEEKDAY: Final = (
    r"(?:(?:mo|tu|we|th|fr|sa|su|di|mi|do|so|lu|ma|me|je|ve|ju|vi|sá|gi|wo|vr|za|zo)"
    r"[^\W\d_]{0,8}\.?,? )??"
)
_TIME: Final = lazy_pattern(
    rf"(?i){_WEEKDAY}({_DATE}|(?:{_MONTH_OF_YEAR})$)(?:(?:[T_:-]|,? +(?:at |um |à |[-@] )?)"
    r"(\d\d?(?::.+|h\d\d)))?"
)
_PLAIN_TIME: Final = lazy_pattern(
    r"(?a)(\d\d?[-/.]\d\d?[-/.](?:\d{4}|\d\d)|\d{4}[-/.]\d\d?[-/.]\d\d?) (\d\d?:[ -~]{1,40})"
)
"""The commonest cases of `_TIME`, which this matches faster."""
_RESPELLINGS: Final = [
    (lazy_pattern(f"(?i){pattern}"), usual)
    for pattern, usual in (
        (rf"({_YEAR})([01]\d)([0-3]\d)[-:_ ]([0-2]\d)([0-5]\d)", r"\1-\2-\3 \4:\5"),
        (rf"({_YEAR})([01]\d)([0-3]\d)[-:_ ]([0-2]\d)([0-5]\d)(\d\d)", r"\1-\2-\3 \4:\5:\6"),
        (rf"({_YEAR})([01]\d)([0-3]\d)[-_ ]?(\d\d:\d\d.*)", r"\1-\2-\3 \4"),
        (rf"({_DATE})[-_T ](\d\d?)[-._](\d\d)[-._](\d\d(?:\.\d+)?(?: [ap]m)?)", r"\1 \2:\3:\4"),
        (rf"(\d\d?|{_WORD}) ?([-/.]) (\w{{1,10}}) ?\2 ({_YEAR}\b.*)", r"\1\2\3\2\4"),
        (rf"({_YEAR}) ?([-/.]) (\w{{1,10}}) ?\2 (\d.*)", r"\1\2\3\2\4"),
        (rf"({_DATE}),(\d\d?:\d\d(?::\d\d(?:\.\d+)?)?(?: ?[ap]m)?)", r"\1 \2"),
        (rf"({_DATE}),? (\d\d?) ?([ap]m)", r"\1 \2:00 \3"),
        (rf"(\d\d?:[\d:.]+(?: ?[ap]m)?),? +({_DATE})", r"\2 \1"),
        (r"(?:\w{3} )?(\w{3}) +(\d\d?) (\d\d:[\d:.]+(?: \S+)?) (\d{4})", r"\2 \1 \4 \3"),
        (rf"({_DATE}) (?:[-\u2013]|to|bis) (?:{_DATE})", r"\1"),
    )
]
"""Rarer spellings, such as 20160101:0010 or that of C's `ctime`, and their usual forms."""
_AFTER_OFFSET: Final = lazy_pattern(r"([+-]\d\d:?\d\d)(?: [A-Z]{3,4}| \(\D+\)|\[\D+\])$")
_DATE_PART: Final = lazy_pattern(rf"\d+|{_WORD}")
_MONTH_WORD: Final = lazy_pattern(_WORD)
_YEAR_OR_DAY: Final = lazy_pattern(r"[0-9]{2}")
_CHARACTERS_MAX: Final = 200
_WIDTHS: Final = {"Y": 4, "j": 3} | dict.fromkeys("ymdHIMS", 2)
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
    text = text.strip()
    return bool(_date_and_clock(text) or _OTHER_ISO.fullmatch(text))


def date_in(text: str) -> str:
    """Returns the date in a time; an empty text if it has none."""
    match = _date_and_clock(text)
    return match[1] if match else ""


def dates_within(sentence: str) -> list[str]:
    """Returns the dates among other words, as `parse_date` takes them."""
    sentence = re.sub(r"(\w{3} +\d\d?) \d\d:[\d:]+(?: [A-Z]+)?( \d{4})", r"\1\2", sentence)
    candidates = re.findall(rf"(?<![\w./-])(?=({_DATE})(?![\d:]|\.\d))", sentence)
    return list(filter(looks_like_time, candidates))


def clock_in(text: str) -> str:
    """Returns what follows the date in a time; an empty text if nothing does."""
    match = _date_and_clock(text)
    return (match[2] or "") if match else text[len("yyyymmddT") :]


def _date_and_clock(text: str) -> re.Match[str] | None:
    if match := _PLAIN_TIME.fullmatch(text):
        return match
    if not len("1/1/26") <= len(text) <= _CHARACTERS_MAX or not _YEAR_OR_DAY.search(text):
        return None
    if text.lstrip("-").replace(".", "", 1).isdigit():
        return None
    text = text if text.isascii() else text.translate(_SPACES)
    if not (match := _TIME.fullmatch(text)):
        spellings = (
            form_match.expand(to)
            for form, to in _RESPELLINGS
            if (form_match := form.fullmatch(text))
        )
        match = _TIME.fullmatch(next(spellings, ""))
    word = match and _MONTH_WORD.search(match[1])
    return None if word and word[0].lower() not in MONTHS else match


def parse_date_and_clock(text: str, order: str | None) -> Time:
    """Parses a date, perhaps with a time of day. `order` is one of `ORDERS`.

    Raises:
        ValueError: It is no time.
        UnknownOrderError: It needs an `order`.
    """
    if match := _date_and_clock(text):
        day_us = parse_date(match[1], order)
        if not match[2]:
            return Time(day_us)
        if clock := parse_clock(match[2]):
            return Time(day_us + clock.clock_us, clock.offset_us)
    if not _OTHER_ISO.fullmatch(text):
        raise ValueError(text)
    return Time.of(read_iso(text))


@lru_cache(maxsize=4096)
def parse_date(text: str, order: str | None) -> int:
    """Returns the microseconds of a date's midnight, or raises as `parse_date_and_clock` does."""
    parts = _DATE_PART.findall(text.lower())
    if len(parts) == len(("year", "month")):
        parts = [*sorted(parts, key=lambda part: not re.fullmatch(_YEAR, part)), "1"]
    if len(parts[0]) == len("yyyy") and parts[0].isdigit():
        order = "ymd"
    elif parts[0] in MONTHS:
        order = "mdy"
    elif parts[1] in MONTHS and len(parts[2]) == len("yyyy"):
        order = "dmy"
    elif order is None:
        raise UnknownOrderError
    numbers = {key: MONTHS.get(part) or int(part) for key, part in zip(order, parts, strict=True)}
    if len(parts[order.index("y")]) <= len("yy"):
        numbers["y"] = full_year(numbers["y"])
    return (date(numbers["y"], numbers["m"], numbers["d"]) - WALL_EPOCH.date()).days * DAY_US


@lru_cache(maxsize=4096)
def parse_clock(text: str) -> Time | None:
    """Returns a time of day as a time of 1 January 1970, or None."""
    if not (match := CLOCK.fullmatch(text) or CLOCK.fullmatch(_AFTER_OFFSET.sub(r"\1", text))):
        return None
    hour, minute, second = (int(digits or 0) for digits in match.group(1, 2, 3))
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


def full_year(year: int) -> int:
    """Returns the year that two digits stand for."""
    return _FIRST_YEAR + (year - _FIRST_YEAR) % 100


def iso_times(texts: list[str]) -> tuple[dict[str, int], bool] | None:
    """Returns ISO times by text, and whether they have an offset; None unless all are alike."""
    # `fromisoformat` alone would take 20260301 and 2026-03-01;12 too.
    shapes = [
        _ISO_SHAPE.fullmatch(shape) for shape in set("\n".join(texts).translate(_SHAPE).split("\n"))
    ]
    if not shapes[0] or not all(shapes):
        return None
    has_zone = bool(shapes[0]["zone"])
    epoch = WALL_EPOCH.replace(tzinfo=UTC) if has_zone else WALL_EPOCH
    try:
        spans: Any = map(sub, map(datetime.fromisoformat, texts), repeat(epoch))
        times = dict(zip(texts, map(floordiv, spans, repeat(MICROSECOND)), strict=True))
    except ValueError, TypeError:  # such as 25:00, or times with and without an offset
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
    """Reads a time by a pattern of `strptime`, or raises ValueError.

    Adjacent fields are one number, which may have lost its first zeros: `strptime` alone reads 130
    as 13:00. The hour 24 ends its day.
    """
    shape, runs = _runs_of(pattern)
    if "24" not in text and max(map(len, runs), default=1) == 1:
        return Time.of(datetime.strptime(text, pattern))  # noqa: DTZ007 - the zone comes later
    if len(text) > _CHARACTERS_MAX or not (match := shape.fullmatch(text)):
        raise ValueError(text)
    ends_day = False
    for group, fields in reversed(list(enumerate(runs, start=1))):
        digits = _padded(match[group], fields)
        if "H" in fields:
            at = sum(map(_WIDTHS.__getitem__, fields.partition("H")[0]))
            if ends_day := digits.startswith("24", at):
                digits = f"{digits[:at]}00{digits[at + 2 :]}"
        text = text[: match.start(group)] + digits + text[match.end(group) :]
    time = Time.of(datetime.strptime(text, pattern))  # noqa: DTZ007 - the zone comes later
    if ends_day and time.clock_us % DAY_US:
        raise ValueError(text)
    return Time(time.clock_us + ends_day * DAY_US, time.offset_us)


@lru_cache(maxsize=64)
def _runs_of(pattern: str) -> tuple[re.Pattern[str], list[str]]:
    """Returns an expression with a group for each run of adjacent numbers, and their fields."""
    shape = ""
    runs = []
    for run, other, literal in re.findall(
        r"(?s)((?:%[YjymdHIMS])+(?:%f)?)|((?:%[^YjymdHIMS][^%]*)+)|(\s+|.)", pattern
    ):
        if run:
            runs.append(fields := run.replace("%", ""))
            shape += rf" ?(\d{{1,{sum(_WIDTHS.get(field, 6) for field in fields)}}}+)"
        else:
            shape += ".+?" if other else r"\s+" if literal.isspace() else re.escape(literal)
    return re.compile(shape, re.IGNORECASE), runs


def _padded(digits: str, fields: str) -> str:
    width = sum(_WIDTHS.get(field, 3) for field in fields)
    if len(fields) == 1 or len(digits) == width:
        return digits
    if fields.endswith("f"):
        is_valid = digits[0] == "0" or len(digits) - width not in (-1, 2)
        is_valid = is_valid or fields[0] not in "HIdm"
        width = 0
    else:  # 2026111 may be one of two days
        is_clock = set(fields) <= set("HIMS")
        is_valid = (is_clock or width - len(digits) < _WIDTHS[fields[0]]) and fields[0] not in "Yy"
        is_valid = is_valid and (digits[0] != "0" or not int(digits) or fields == "HM")
    if not is_valid:
        raise ValueError(digits)
    return digits.zfill(width)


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
    except ValueError, re.error:
        is_valid = False
    if not is_valid or ("%I" in pattern) != ("%p" in pattern):
        detail = (
            "--time-format takes s, ms, us, ns, excel, dmy, mdy, ymd or a pattern with a year, such"
            f" as '%d.%m.%Y %H:%M' (without %Z, and %I only with %p),"
            f" not '{printable(pattern, 60)}'"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)
