"""Formats times and operations for the result of a verification."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from twinledger.ledger import json_form
from twinledger.ledger.errors import LedgerError
from twinledger.v1 import operation_pb2


def time_text(time_us: int) -> str:
    """Returns microseconds since 1970 as UTC, or as a bare number beyond the calendar's range."""
    try:
        return datetime.fromtimestamp(time_us / 1e6, tz=UTC).isoformat(timespec="milliseconds")
    except (ValueError, OverflowError, OSError):
        return f"{time_us} us"


def operation_json(operation: operation_pb2.Operation) -> Any:
    """Returns an operation as JSON; None if it holds a malformed value."""
    try:
        return json_form.to_json(operation)
    except LedgerError:
        return None
