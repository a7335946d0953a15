"""Reads time zones and offsets, and finds the times that a zone's clocks show.

A *wall time* is what the zone's clocks show, in microseconds since they showed 1970.
"""

import re
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from functools import cache
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError, available_timezones

from twinledger.core.inputs.times import MICROSECOND, microseconds
from twinledger.core.ledger.canonical import EPOCH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.core.ledger.untrusted import excerpt

_ISO_OFFSET: Final = re.compile(r"UTC|Z|[+-]\d\d(:?\d\d)?")
_OFFSET_PARTS: Final = re.compile(r"(?ai)(?:utc|gmt)? ?([+-])(\d\d?)(?::?([0-5]\d))?")
_NAMED_OFFSETS: Final = {"z": 0, "utc": 0, "gmt": 0, "cet": 1, "mez": 1, "cest": 2, "mesz": 2}
_KNOWN_FROM_US: Final = -700_000 * DAY_US
"""In the year 53. Before it, a zone keeps its offset."""
_KNOWN_TO_US: Final = 2_900_000 * DAY_US
"""In the year 9909. After it, a zone keeps its offset."""


@cache
def zone_names() -> frozenset[str]:
    """Returns the IANA names that this machine knows."""
    return frozenset(available_timezones() - {"localtime"})  # that would be the server's


def read_zone_name(name: str) -> tzinfo | None:
    """Returns the zone of `UTC` or of an IANA name, or None.

    It is for a setting that is made once, where a fixed offset would be wrong for half of the year.
    """
    if name == "UTC":
        return UTC
    if name.rpartition("/")[2].lower() == "localtime":  # it differs from machine to machine
        return None
    try:
        return ZoneInfo(name)
    except ZoneInfoNotFoundError, ValueError, OSError, RecursionError:  # one import for each /
        return None


def read_zone(text: str) -> tzinfo | None:
    """Returns the zone of an offset in ISO 8601 or of a name, or None."""
    if _ISO_OFFSET.fullmatch(text):
        return _fixed_zone(text)
    return read_zone_name(text)


def read_table_zone(text: str) -> tzinfo | None:
    """Like `read_zone`, but also takes the offsets that tables have, such as UTC+1 and MEZ."""
    if text.lower() == "cet":  # after a time it is an offset, but as a zone it has summer time
        return read_zone_name(text)
    return _fixed_zone(text) or read_zone_name(text)


def _fixed_zone(offset: str) -> tzinfo | None:
    ahead_us = parse_offset(offset)
    return None if ahead_us is None else timezone(ahead_us * MICROSECOND)


def parse_offset(text: str) -> int | None:
    """Returns the microseconds of an offset such as +01:00 or UTC+1; None for another text."""
    if text.lower() in _NAMED_OFFSETS:
        return _NAMED_OFFSETS[text.lower()] * HOUR_US
    if not (match := _OFFSET_PARTS.fullmatch(text)):
        return None
    ahead_us = int(match[2]) * HOUR_US + int(match[3] or 0) * 60 * SECOND_US
    if ahead_us >= DAY_US:
        return None
    return -ahead_us if match[1] == "-" else ahead_us


def zone_named(name: str) -> tzinfo:
    """Returns the zone that a query names, or raises BAD_REQUEST."""
    # The name may be a stranger's, so only a listed one is looked up on the disk.
    is_known = _ISO_OFFSET.fullmatch(name) or name in zone_names()
    zone = read_zone(name) if is_known else None
    if zone is None:
        hint = "; in a URL write + as %2B" if name.startswith(" ") else ""
        detail = f"{excerpt(name)} is not a time zone like Europe/Berlin, UTC or +05:30{hint}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return zone


def zone_name(zone: tzinfo) -> str:
    """Returns the name that `zone_named` takes."""
    return str(zone).removeprefix("UTC") or "UTC"


def offset_us(time_us: int, zone: tzinfo) -> int:
    """Returns how far a zone's clocks are ahead of UTC at a time."""
    return (_known(time_us).astimezone(zone).utcoffset() or timedelta()) // MICROSECOND


def local_text(time_us: int, zone: tzinfo) -> str:
    """Returns a time in ISO 8601 with the zone's offset; empty beyond the calendar."""
    if not _KNOWN_FROM_US <= time_us <= _KNOWN_TO_US:
        return ""
    time = _known(time_us).astimezone(zone)
    return time.isoformat(timespec="auto" if time.second or time.microsecond else "minutes")


def instants(wall: datetime, zone: tzinfo) -> tuple[int, int]:
    """Returns when a zone's clocks show a time, by their offset before and after a change.

    The two are equal at most times. The first is earlier in a repeated hour, and later in a
    skipped one (PEP 495).
    """
    before_us, after_us = (microseconds(wall.replace(tzinfo=zone, fold=n)) for n in (0, 1))
    return before_us, after_us


def local_microseconds(time: date, zone: tzinfo) -> int:
    """Returns the beginning of a date in a zone, or the time at which its clocks show `time`.

    A datetime that has a zone of its own keeps it.

    Raises:
        LedgerError: BAD_REQUEST if the clocks skip that time or show it twice.
    """
    if not isinstance(time, datetime):
        return first_at((time - EPOCH.date()).days * DAY_US, zone)
    if time.tzinfo is not None:
        return microseconds(time)
    before_us, after_us = instants(time, zone)
    if before_us != after_us:
        first, second = (time.replace(tzinfo=zone, fold=fold) for fold in (0, 1))
        detail = (
            f"the clocks of {zone_name(zone)} skip or repeat {time.isoformat()}:"
            f" write {first.isoformat()} or {second.isoformat()}"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)
    return before_us


def _known(time_us: int) -> datetime:
    return EPOCH + max(_KNOWN_FROM_US, min(time_us, _KNOWN_TO_US)) * MICROSECOND


def first_at(wall_us: int, zone: tzinfo) -> int:
    """Returns the first time at which a zone's clocks show a wall time, or jump over it."""
    wall = _known(wall_us).replace(tzinfo=zone)
    return wall_us - (wall.utcoffset() or timedelta()) // MICROSECOND
