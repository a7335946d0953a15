"""Numbers, values, names and times as a page shows them. Times are in the viewer's zone.

These words are rounded, for a glance. The exact ones, for proofs, are in `proofs/wording`.
"""

import math
import re
import time
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.escapes import path_name, relationship_name
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, SECOND_US
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.untrusted import printable, shortened
from twinledger.core.proofs.wording import phrases, units
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models.family import short_name
from twinledger.mirror.graphs.coordinates import on_globe
from twinledger.mirror.graphs.layout import Point
from twinledger.portal.explorer import atlas, viewer_zone

_SPANS: Final = (("year", 365 * DAY_US), ("day", DAY_US), ("hour", HOUR_US), ("minute", MINUTE_US))
_PLAIN_NUMBER_MIN: Final = 1e-4
_PLAIN_NUMBER_LIMIT: Final = 1e15
_DIGITS: Final = range(3, 8)
"""Beyond seven, a number that a device held in 32 bits has only noise."""
_NAMED_MAX: Final = 3
_PROPERTIES_MAX: Final = 8
_PROPERTY_CHARACTERS_MAX: Final = 120
_RULE_VERSION: Final = re.compile(r"(?<![\w/.-])([a-z][\w.-]*/[\w.-]+)@[0-9]+\b(?![.-]?\w)")


def now_us() -> int:
    """Returns the time by this machine's clock."""
    return time.time_ns() // 1000


def number(figure: float) -> str:
    """Returns three significant digits or all whole ones, grouped: `6.68`, `20,952`.

    Limits end in 0 or 5, so a number that would be rounded onto one keeps more digits: `69.96`.
    """
    if isinstance(figure, int) or figure == 0:
        return f"{int(figure):,}"
    if not _PLAIN_NUMBER_MIN <= abs(figure) < _PLAIN_NUMBER_LIMIT:
        return f"{figure:.3g}"
    exponent = math.floor(math.log10(abs(figure)))
    for digits in _DIGITS:
        text = f"{figure:,.{max(0, digits - 1 - exponent)}f}"
        if not text.endswith(("0", "5")):
            break
    return text.rstrip("0").rstrip(".") if "." in text else text


def exact(content: CanonicalValue, unit: str = "") -> str:
    """Returns a value like `value`, but a number with all digits that are not rounding errors."""
    if point := on_globe(content):
        return atlas.coordinates(point)
    if not isinstance(content, float) or _may_be_year(content, unit):
        return value(content, unit)
    return f"{content:,.15g}\N{NO-BREAK SPACE}{units.symbol(unit)}".rstrip()


def _may_be_year(figure: float, unit: str) -> bool:
    return not unit and figure.is_integer() and len(f"{figure:.0f}") == len("2019")


def is_number(content: CanonicalValue) -> bool:
    """Returns whether a value is a number, which a boolean is not."""
    return type(content) in (int, float)


def has_chart(content: CanonicalValue) -> bool:
    """Returns whether a value can be drawn over time: a number or a boolean."""
    return isinstance(content, int | float)


def size(count_bytes: int) -> str:
    """Returns `12 bytes` or `1.5 MB`."""
    for name, unit in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if count_bytes >= unit:
            return f"{number(count_bytes / unit)}\N{NO-BREAK SPACE}{name}"
    return plural(count_bytes, "byte")


def value(content: CanonicalValue, unit: str = "") -> str:
    """Returns a value with the symbol of its DTDL unit: `6.68 m`; or `near Kassel, Germany`."""
    if isinstance(content, float) and _may_be_year(content, unit):  # as in figures over a period
        content = int(content)
    match content:
        case bool():
            return phrases.value(content)
        case int() if not unit:  # it may be a year, a postcode or a serial number
            return str(content)
        case int() | float():
            return f"{number(content)}\N{NO-BREAK SPACE}{units.symbol(unit)}".rstrip()
        case str():
            return printable(content, phrases.TEXT_CHARACTERS_MAX) or "an empty text"
        case Timestamp():
            return moment(content.us)
        case _:
            return position(point) if (point := on_globe(content)) else phrases.value(content)


def position(point: Point) -> str:
    """Returns `near Kassel, Germany` for a longitude and a latitude; far from towns, these."""
    return atlas.locality(point) or atlas.coordinates(point, 2)


def key(text: str) -> str:
    """Returns `level` for `telemetry/level` or `reported/level`, and `desired level`."""
    text = path_name(text)
    section, _, path = text.partition("/")
    if section in ("reported", "telemetry") and path:
        return path
    return f"desired {path}" if section == "desired" and path else text


def relationship(name: str) -> str:
    """Returns `is part of` for `isPartOf` or `is_part_of`, and an own name as it is."""
    if (own := relationship_name(name)) != name:
        return own
    return re.sub(r"(?<=[a-z])(?=[A-Z])|_", " ", name).lower()


def properties(of_link: Mapping[str, CanonicalValue]) -> str:
    """Returns `slot: 3, torque: 12.5`; of many properties the first few."""
    named = [
        f"{name}: {exact(property_value)}"
        for name, property_value in sorted(of_link.items())[:_PROPERTIES_MAX]
    ]
    if len(of_link) > _PROPERTIES_MAX:
        named.append(f"and {len(of_link) - _PROPERTIES_MAX:,} more")
    return ", ".join(shortened(text, _PROPERTY_CHARACTERS_MAX) for text in named)


def model(model_id: str) -> str:
    """Returns `Pump` for `dtmi:maker:Pump;2`; any other model as it is."""
    return short_name(model_id) if model_id else "no model"


def kind(model_id: str, owner: str) -> str:
    """Returns `Pump · Owner: utility`, or without a model `Twin · Owner: utility`."""
    return f"{model(model_id or 'Twin')} · Owner: {owner}"


def without_versions(sentence: str) -> str:
    """Returns a sentence with `maker/cold` for `maker/cold@1`. It is not for values."""
    return _RULE_VERSION.sub(r"\1", sentence)


def authors(identities: Sequence[str]) -> str:
    """Returns `gateway-29 (utility)` or `rule acme/service@2`; of many authors the first few."""
    named = [_author(identity) for identity in identities[:_NAMED_MAX]]
    if len(identities) > _NAMED_MAX:
        named.append(plural(len(identities) - _NAMED_MAX, "other"))
    return phrases.listing(named)


def _author(identity: str) -> str:
    member, _, name = identity.partition("/")
    return f"rule {identity}" if is_rule_version(identity) else f"{name} ({member})"


def duration(span_us: int) -> str:
    """Returns a length of time in its largest unit, rounded down: `3 minutes`."""
    for name, unit_us in _SPANS:
        if span_us >= unit_us:
            return plural(span_us // unit_us, name)
    return f"{span_us // SECOND_US} s"


def age(time_us: int, present_us: int) -> str:
    """Returns `3 min ago`; for a time that lies ahead, `in 6 days`."""
    if -MINUTE_US < present_us - time_us < SECOND_US:  # clocks differ a little
        return "just now"
    span = re.sub("minutes?", "min", duration(abs(present_us - time_us)))
    return f"{span} ago" if time_us < present_us else f"in {span}"


def day(time_us: int, beside_us: int | None = None) -> str:
    """Returns `2 Jun`, with the year unless it is this one, and that of a time beside it too."""
    date = viewer_zone.local(time_us)
    today = datetime.now(viewer_zone.current())
    if date is None:
        return "beyond the calendar"
    other = date if beside_us is None else viewer_zone.local(beside_us) or date
    year = "" if date.year == today.year == other.year else f" {date.year}"
    return f"{date.day} {date:%b}{year}"


def clock(time_us: int, *, seconds: bool = False) -> str:
    """Returns `21:00`, for where the day and the zone stand nearby."""
    date = viewer_zone.local(time_us)
    return "" if date is None else date.strftime("%H:%M:%S" if seconds else "%H:%M")


def moment(time_us: int, beside_us: int | None = None, *, seconds: bool = False) -> str:
    """Returns `2 Jun 21:00 CEST`."""
    date = viewer_zone.local(time_us)
    if date is None:
        return "a time beyond the calendar"
    zone = viewer_zone.abbreviation(date)
    return f"{day(time_us, beside_us)} {clock(time_us, seconds=seconds)} {zone}"


def reading_time(time_us: int) -> str:
    """Returns a `moment`, with its seconds unless they are zero."""
    return moment(time_us, seconds=bool(time_us // SECOND_US % 60))


def period(from_us: int, to_us: int) -> str:
    """Returns `2 Jun (UTC)` or `2 Jun to 8 Jun (UTC)` for whole days, and else both moments."""
    if any(time_us % MINUTE_US or clock(time_us) != "00:00" for time_us in (from_us, to_us)):
        seconds = to_us - from_us < 10 * MINUTE_US
        return f"{moment(from_us, seconds=seconds)} to {moment(to_us, from_us, seconds=seconds)}"
    days = dict.fromkeys((day(from_us), day(to_us - 1, from_us)))
    return f"{' to '.join(days)} ({viewer_zone.name()})"


def time_parameter(time_us: int) -> str:
    """Returns a time for an address, as `filters.time_of` reads it."""
    return (
        str(time_us) if Timestamp(time_us).in_calendar() is None else Timestamp(time_us).isoformat()
    )
