"""Formats times for the result of a verification."""

from __future__ import annotations

from datetime import UTC, datetime


def time_text(time_us: int) -> str:
    """Returns microseconds since 1970 as UTC, or as a bare number beyond the calendar's range."""
    try:
        return datetime.fromtimestamp(time_us / 1e6, tz=UTC).isoformat(timespec="milliseconds")
    except (ValueError, OverflowError, OSError):
        return f"{time_us} us"
