"""Reads lengths of time, such as 30s, and times that are counted from now, such as now-2h."""

import re
from datetime import timedelta
from math import ceil
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, UNITS_US
from twinledger.core.ledger.patterns import lazy_pattern

WAIT: Final = lazy_pattern(r"([1-9][0-9]{0,4})([smhd])")
"""The form of an option that says how long."""
STEP: Final = lazy_pattern(r"([1-9][0-9]{0,4})(ms|s|m|h|d|w|mo|y)")
"""The form of a bucket's length."""
FROM_NOW: Final = lazy_pattern(r"now(?:([+-][0-9]{1,7})([smhd]))?")
_LENGTHS_US: Final = UNITS_US | {"w": 7 * DAY_US, "mo": 30 * DAY_US, "y": 360 * DAY_US}


class Duration(NamedTuple):
    """A length as it is written, and in microseconds, where a month has 30 days."""

    number: int
    unit: str
    us: int


def read_duration(text: str, form: re.Pattern[str]) -> Duration | None:
    """Returns the duration that a text is in one of this module's forms, or None."""
    if (match := form.fullmatch(text)) is None:
        return None
    number = int(match[1] or 0)
    unit = match[2] or "s"
    return Duration(number, unit, number * _LENGTHS_US[unit])


_KEEP_DAYS_MAX: Final = 40_000
_DAYS: Final = {"d": 1, "w": 7, "mo": 31, "y": 365.25}
"""They are rounded up, since a retention is often a legal minimum."""


def keep_days(keep: str | timedelta) -> int:
    """Returns a retention in days, 0 for ever; raises BAD_REQUEST."""
    if keep == "forever":
        return 0
    if isinstance(keep, timedelta):
        days = ceil(keep / timedelta(days=1))
    else:
        duration = read_duration(str(keep), STEP)
        days = ceil(duration.number * _DAYS.get(duration.unit, 0)) if duration else 0
    if not 0 < days <= _KEEP_DAYS_MAX:
        detail = f"keep is like 30d, 8w, 6mo, 10y or forever, and 1 to {_KEEP_DAYS_MAX:,} days"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return days
