"""Formats times for the result of a verification."""

from __future__ import annotations

from twinledger.ledger.canonical import Timestamp


def time_text(time_us: int) -> str:
    """Returns microseconds since 1970 as UTC, or as a bare number beyond the calendar's range."""
    time = Timestamp(time_us).in_calendar()
    return time.isoformat(timespec="milliseconds") if time else f"{time_us} us"
