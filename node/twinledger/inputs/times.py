"""Reads times as people type them, on the command line or in a URL."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final

from twinledger.arguments.iso_times import read_iso
from twinledger.ledger.canonical import EPOCH, Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import HOUR_US, UNITS_US

_RELATIVE_TIME: Final = re.compile(r"now(?:(?P<count>[+-][0-9]{1,7})(?P<unit>[smhd]))?")
_MILLISECONDS: Final = re.compile(r"\.[0-9]{3}[Z+-]")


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
    return (time - EPOCH) // timedelta(microseconds=1)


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
    except (ValueError, OverflowError):
        return None


def relative_time(text: str) -> int | None:
    """Returns the microseconds of `now`, `now-2h` or `now+30d`; None for any other text."""
    relative = _RELATIVE_TIME.fullmatch(text)
    if relative is None:
        return None
    offset_us = int(relative["count"] or 0) * UNITS_US.get(relative["unit"], 0)
    return microseconds(datetime.now(UTC)) + offset_us


def hour_bound(text: str, time_us: int, *, is_end: bool) -> int:
    """Returns a bound of whole hours. A time like now-2h is never one, so the range grows."""
    if not _RELATIVE_TIME.fullmatch(text):
        return time_us
    return time_us - time_us % HOUR_US + (HOUR_US if is_end else 0)


def block_time(text: str, time_us: int) -> int:
    """Returns the time by which to look up a block.

    Commands print times to the millisecond, and a block's printed time must mean that block.
    """
    return time_us + 999 if _MILLISECONDS.search(text) else time_us
