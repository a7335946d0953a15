"""Writes names, values and dates for a sentence, so that they cannot pass for its own words.

A name has no spaces, and all other untrusted text stands between double quotes. Nothing else in a
sentence is a double quote, so a reader and a program both see where such a text ends.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from math import floor
from typing import Final

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.escapes import relationship_name, with_own_names
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.untrusted import legible_quote

_REASON_MAX: Final = 1_000
TEXT_CHARACTERS_MAX: Final = 80
"""Of a longer text a sentence quotes only the beginning, so that it cannot bury the sentence."""
_ITEMS_MAX: Final = 8
_TWO_YEARS_DAYS: Final = 731
_NAME: Final = re.compile(r"[A-Za-z0-9._:/-]{1,1100}")
_BOTH: Final = re.compile(r'("[^"]*") \[([A-Za-z0-9._:/-]+)\]')
# Not strftime, whose names depend on the locale.
_MONTHS: Final = (
    *("January", "February", "March", "April", "May", "June"),
    *("July", "August", "September", "October", "November", "December"),
)
_MEAN_SCALES: Final = ((1, 1e12, 100), (0.01, 1, 10_000))
"""A mean from one size to another is rounded to such fractions."""


def name(text: str) -> str:
    """Returns an id, a path or an address as it is; anything else is quoted.

    An escape follows the name that it stands for, because names can look alike and escapes cannot.
    """
    if not _NAME.fullmatch(text):
        return text if is_rule_version(text) else legible_quote(text)
    return _both(with_own_names(text, str), text)


def relationship(text: str) -> str:
    """Like `name`, for the name of a relationship."""
    own = relationship_name(text)
    return name(text) if own == text else _both(own, text)


def _both(own: str, escaped: str) -> str:
    return escaped if own == escaped else f"{legible_quote(own)} [{escaped}]"


def without_escapes(sentence: str) -> str:
    """Returns a sentence with own names alone, for where it is no part of a proof."""

    def own(both: re.Match[str]) -> str:
        return both[1] if both[0] in (name(both[2]), relationship(both[2])) else both[0]

    return _BOTH.sub(own, sentence)


def names(texts: Iterable[str]) -> str:
    """Returns names as `a, b and c`."""
    return listing(map(name, texts))


def listing(phrases: Iterable[str]) -> str:
    """Returns phrases as `a, b and c`."""
    items = list(phrases)
    return " and ".join(filter(None, [", ".join(items[:-1]), *items[-1:]]))


def some(phrases: Sequence[str], most: int = 5) -> str:
    """Returns the first phrases as `a, b and 7 more`."""
    rest = len(phrases) - most
    return listing([*phrases[:most], f"{rest:,} more"] if rest > 0 else phrases)


def capital(sentence: str) -> str:
    """Returns a sentence that begins with a capital."""
    return sentence[:1].upper() + sentence[1:]


def noun(count: int, singular: str, many: str = "") -> str:
    """Returns the singular or the plural, which by default ends in an added s."""
    return singular if count == 1 else many or f"{singular}s"


def plural(count: int, singular: str, many: str = "") -> str:
    """Returns `1 twin` or `1,200 twins`."""
    return f"{count:,} {noun(count, singular, many)}"


def value(content: CanonicalValue) -> str:
    """Returns a property's value, or says what it is if it is too large for a sentence."""
    match content:
        case str() if len(content) > TEXT_CHARACTERS_MAX:
            beginning = legible_quote(content[:TEXT_CHARACTERS_MAX])
            return f"a text of {len(content)} characters that begins {beginning}"
        case str():
            return legible_quote(content)
        case bytes():
            return f"{plural(len(content), 'byte')} of binary data"
        case Timestamp():
            return moment(content.us)
        case list() | dict():
            return _collection(content)
        case _:
            return "null" if content is None else repr(content).lower()


def is_shortened(content: CanonicalValue) -> bool:
    """Returns whether `value` leaves something out."""
    if not isinstance(content, list | dict):
        is_long = isinstance(content, str) and len(content) > TEXT_CHARACTERS_MAX
        return is_long or isinstance(content, bytes)
    items = [*content.values()] if isinstance(content, dict) else content
    return _are_counted(items) or any(map(is_shortened, items))


def _are_counted(items: list[CanonicalValue]) -> bool:
    return len(items) > _ITEMS_MAX or any(isinstance(item, list | dict) for item in items)


def for_reason(reason: str) -> str:
    """Returns `giving the reason "..."`."""
    return f"giving the reason {whole_text(reason)}"


def whole_text(text: str) -> str:
    """Returns a reason or a note in quotes. One that the ledger allows is quoted whole."""
    return (legible_quote if len(text) <= _REASON_MAX else value)(text)


def rounded(number: float) -> str:
    """Returns a sum or a mean without the last digits, which are only its rounding errors."""
    return repr(number if number.is_integer() else float(f"{number:.15g}"))


def roughly(mean: float) -> str:
    """Returns a mean in few digits."""
    for least, limit, scale in _MEAN_SCALES:
        if least <= abs(mean) < limit:
            return rounded(floor(mean * scale + 0.5) / scale)
    return rounded(mean)


def _collection(content: list[CanonicalValue] | dict[str, CanonicalValue]) -> str:
    items = list(content.values()) if isinstance(content, dict) else content
    if _are_counted(items):
        kind = "table" if isinstance(content, dict) else "list"
        return f"a {kind} of {plural(len(items), 'entry', 'entries')}"
    if isinstance(content, dict):
        entries = (f"{legible_quote(key)}: {value(item)}" for key, item in content.items())
        return "{" + ", ".join(entries) + "}"
    return "[" + ", ".join(map(value, items)) + "]"


def duration(span_us: int) -> str:
    """Returns `10 hours and 15 minutes`, rounded down to two units."""
    hours, minutes = divmod(span_us // MINUTE_US, 60)
    days, hours = divmod(hours, 24)
    if days >= _TWO_YEARS_DAYS:
        return f"over {plural(days * 2 // _TWO_YEARS_DAYS, 'year')}"
    parts = [(days, "day"), (hours, "hour"), (0 if days else minutes, "minute")]
    return listing(plural(count, unit) for count, unit in parts if count) or "less than a minute"


def time_text(time_us: int) -> str:
    """Returns microseconds since 1970 as UTC, or as a bare number beyond the calendar's range."""
    time = Timestamp(time_us).in_calendar()
    return time.isoformat(timespec="milliseconds") if time else f"{time_us} us"


def day(time_us: int) -> str:
    """Returns the day in UTC, such as `17 December 2026`."""
    time = Timestamp(time_us).in_calendar()
    if time is None:
        return f"a day outside the calendar ({time_us} microseconds from 1970)"
    return f"{time.day} {_MONTHS[time.month - 1]} {time.year}"


def moment(time_us: int) -> str:
    """Returns the day and the second, such as `17 December 2026 at 08:00:07 UTC`."""
    time = Timestamp(time_us).in_calendar()
    return day(time_us) + ("" if time is None else f" at {time:%H:%M:%S} UTC")
