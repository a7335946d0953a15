"""Formats times, counts and operations for the result of a verification."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from twinledger.ledger import json_form
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.transaction import operation_messages


def time_text(time_us: int) -> str:
    """Returns microseconds since 1970 as UTC, or as a bare number beyond the calendar's range."""
    try:
        return datetime.fromtimestamp(time_us / 1e6, tz=UTC).isoformat(timespec="milliseconds")
    except (ValueError, OverflowError, OSError):
        return f"{time_us} us"


def operation_json(body: bytes, index: int) -> Any:
    """Returns one operation of a transaction's body as JSON; None if it is absent or malformed."""
    try:
        operations = operation_messages(body)
        return json_form.to_json(operations[index]) if 0 <= index < len(operations) else None
    except LedgerError:
        return None


def plural(count: int, one: str, many: str) -> str:
    """Returns a count followed by its noun in the singular or plural."""
    return f"{count} {one if count == 1 else many}"
