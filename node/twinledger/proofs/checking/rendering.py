"""Formats times for the result of a verification."""

from __future__ import annotations

from datetime import timedelta

from twinledger.ledger.canonical import EPOCH


def time_text(time_us: int) -> str:
    """Returns microseconds since 1970 as UTC, or as a bare number beyond the calendar's range."""
    try:
        return (EPOCH + timedelta(microseconds=time_us)).isoformat(timespec="milliseconds")
    except OverflowError:
        return f"{time_us} us"
