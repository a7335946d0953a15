"""The totals of a series for each hour, day and month of UTC: leaves of the state tree.

Samples stay in their blocks, which nodes may prune; totals stay for ever (docs/design/twins.md). A
period that never had a sample has no leaf. Sums and digests advance sample by sample in the order
of recording, so they do not depend on how the samples were cut into batches.
"""

from __future__ import annotations

import re
from calendar import monthrange
from collections.abc import Sequence
from datetime import date
from functools import lru_cache
from typing import Any, Final, NamedTuple

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import EPOCH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, PATH_DEPTH_MAX
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.series.adding import add_numbers, encode_fields, read_fields
from twinledger.core.twins.series.adding import chain_samples as chain_samples  # noqa: PLC0414
from twinledger.core.twins.series.adding import sample_bytes as sample_bytes  # noqa: PLC0414

TOTALS: Final = b"totals/"
CALENDAR_END_US: Final = 253_402_300_800_000_000
"""The end of the year 9999. Periods lie between 1970 and this time."""

_FIRST_DAY: Final = EPOCH.toordinal()
_PERIOD: Final = re.compile(r"([0-9]{4})-([0-9]{2})(?:-([0-9]{2})(?:T([0-9]{2}))?)?")


class Period(NamedTuple):
    """An hour, day or month, named ``2026-12-24T18``, ``2026-12-24`` or ``2026-12``."""

    from_us: int
    to_us: int
    name: str

    @property
    def is_hour(self) -> bool:
        """Whether it is an hour. Only hours have digests."""
        return self.to_us - self.from_us == HOUR_US

    @classmethod
    def parse(cls, name: str) -> Period:
        """Returns the period of a name, or raises BAD_REQUEST."""
        if parts := _PERIOD.fullmatch(name):
            year, month, day, hour = parts.groups()
            if int(year) >= EPOCH.year and "01" <= month <= "12":
                days = date(int(year), int(month), 1).toordinal() - _FIRST_DAY + int(day or 1) - 1
                time_us = days * DAY_US + int(hour or 0) * HOUR_US
                for period in periods_at(min(time_us, CALENDAR_END_US - 1)):
                    if period.name == name:
                        return period
        raise LedgerError(Code.BAD_REQUEST, f"{excerpt(name)} names no hour, day or month")


def periods_at(time_us: int) -> tuple[Period, Period, Period]:
    """Returns the month, the day and the hour that contain a time of the calendar."""
    return periods_of_hour(time_us // HOUR_US)


@lru_cache(maxsize=256)  # most samples are of the same few hours
def periods_of_hour(hours: int) -> tuple[Period, Period, Period]:
    """Returns the result of `periods_at` for the time `hours` hours after 1970 began."""
    days, hour = divmod(hours, 24)
    day = date.fromordinal(_FIRST_DAY + days)
    day_us = days * DAY_US
    name = day.isoformat()
    hour_us = day_us + hour * HOUR_US
    month_us = day_us - (day.day - 1) * DAY_US
    return (
        Period(month_us, month_us + monthrange(day.year, day.month)[1] * DAY_US, name[:7]),
        Period(day_us, day_us + DAY_US, name),
        Period(hour_us, hour_us + HOUR_US, f"{name}T{hour:02}"),
    )


def hour_text(time_us: int) -> str:
    """Returns the beginning of a time's hour as a user may type it: ``2026-12-24T18:00Z``."""
    return f"{periods_at(time_us)[-1].name}:00Z"


class TotalsKey(NamedTuple):
    """The parts of a state key ``totals/ID/SERIES/PERIOD``."""

    twin_id: TwinId
    series: str
    period: Period

    def encode(self) -> bytes:
        """Returns the state key."""
        return TOTALS + f"{self.twin_id}/{self.series}/{self.period.name}".encode()

    @classmethod
    def parse(cls, text: str) -> TotalsKey:
        """Reads a key without its prefix. Raises BAD_TWIN_ID, BAD_PATH or BAD_REQUEST."""
        twin_id, _, rest = text.partition("/")
        series, _, period = rest.rpartition("/")
        return cls(names.twin_id(twin_id), names.path(series, PATH_DEPTH_MAX), Period.parse(period))


class PeriodRecord(NamedTuple):
    """The leaf of one series and period. It is a list, because there is one for every hour.

    Attributes:
        salt: 16 bytes, so that the leaf's hash does not confirm guessed totals.
        samples: The number of samples.
        numbers: How many of them are numbers. Only those have a part in the next three.
        min: The least; None without numbers.
        max: The greatest; None without numbers.
        sum: Their sum, always as a double: 64-bit counters would soon overflow an int.
        first_version: The version of the twin that added the first sample.
        last_version: The version that added the last one.
        digest: The end of the hash chain over an hour's samples; empty for a day or month.
        corrections: How many samples were replaced or withdrawn. The figures are those afterwards.
        revisions: The number of operations that did so.
    """

    salt: bytes
    samples: int
    numbers: int
    min: float | None
    max: float | None
    sum: float
    first_version: int
    last_version: int
    digest: bytes
    corrections: int = 0
    revisions: int = 0

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        return encode_fields(list(self))

    @classmethod
    def decode(cls, raw: bytes) -> PeriodRecord:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        return cls(*read_fields(raw))

    def with_numbers(self, numbers: Sequence[float]) -> PeriodRecord:
        """Returns the record with more numbers in its totals. Of equal extremes the first stays."""
        fields: list[Any] = list(self)
        add_numbers(fields, list(numbers))
        return PeriodRecord(*fields)
