"""The totals of a series for each hour, day and month of UTC: leaves of the state tree.

Samples stay in their blocks, which nodes may prune; totals stay for ever (docs/design/twins.md). A
period that never had a sample has no leaf. Sums and digests advance sample by sample in the order
of recording, so they do not depend on how the samples were cut into batches.
"""

from __future__ import annotations

import re
import struct
from calendar import monthrange
from collections.abc import Iterable, Sequence
from datetime import date
from functools import reduce
from hashlib import sha256
from itertools import product
from operator import add
from types import NoneType
from typing import Any, Final, NamedTuple

from twinledger.ledger import domains, names
from twinledger.ledger.canonical import EPOCH, CanonicalValue, encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import DAY_US, HOUR_US, PATH_DEPTH_MAX
from twinledger.ledger.names import TwinId
from twinledger.ledger.state import decode_leaf
from twinledger.ledger.untrusted import excerpt

TOTALS: Final = b"totals/"
CALENDAR_END_US: Final = 253_402_300_800_000_000
"""The end of the year 9999. Periods lie between 1970 and this time."""

_FIRST_DAY: Final = EPOCH.toordinal()
_PERIOD: Final = re.compile(r"([0-9]{4})-([0-9]{2})(?:-([0-9]{2})(?:T([0-9]{2}))?)?")
_NUMBER_SAMPLE: Final = struct.Struct(">qBd")
"""A time and a canonical double."""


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
    days, hour = divmod(time_us // HOUR_US, 24)
    day = date.fromordinal(_FIRST_DAY + days)
    day_us, name = days * DAY_US, day.isoformat()
    hour_us, month_us = day_us + hour * HOUR_US, day_us - (day.day - 1) * DAY_US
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
        """Returns the canonical leaf.

        Only a corrected period has the last two items. A verifier for protocol 1 then refuses the
        leaf, and so cannot show its figures without saying that they were corrected.
        """
        return encode(list(self if self.revisions else self[:-2]))

    @classmethod
    def decode(cls, raw: bytes) -> PeriodRecord:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        fields: Any = decode_leaf(raw)
        types = tuple(map(type, fields)) if type(fields) is list else ()
        if types not in _RECORD_TYPES:
            raise LedgerError(Code.DATA_DAMAGED, "the record of a period's totals")
        return cls(*fields)

    def with_numbers(self, numbers: Sequence[float]) -> PeriodRecord:
        """Returns the record with more numbers in its totals. Of equal extremes the first stays."""
        least, greatest = min(numbers), max(numbers)
        return self._replace(
            numbers=self.numbers + len(numbers),
            min=least if self.min is None else min(self.min, least),
            max=greatest if self.max is None else max(self.max, greatest),
            # Not sum(): it compensates for rounding since Python 3.12.
            sum=reduce(add, numbers, self.sum),
        )


_RECORD_TYPES: Final = frozenset(
    (bytes, int, int, least, greatest, float, int, int, bytes, *corrected)
    for least, greatest in [*product((int, float), repeat=2), (NoneType, NoneType)]
    for corrected in [(), (int, int)]
)


def chain_samples(
    digest: bytes, times_us: Iterable[int], values: Iterable[CanonicalValue]
) -> bytes:
    """Returns an hour's digest after more samples. Before the first one it is 32 zero bytes."""
    prefix, pack = domains.SAMPLE, _NUMBER_SAMPLE.pack
    for time_us, value in zip(times_us, values, strict=True):
        sample = pack(time_us, 4, value) if type(value) is float else sample_bytes(time_us, value)
        digest = sha256(prefix + digest + sample).digest()
    return digest


def sample_bytes(time_us: int, value: CanonicalValue) -> bytes:
    """Returns a sample as a digest hashes it.

    An int counts as the double that equals it, if there is one. So a file of samples can be checked
    without knowing whether ``5`` was sent as an int or as a double.
    """
    if type(value) is float or (type(value) is int and float(value) == value):
        return _NUMBER_SAMPLE.pack(time_us, 4, value)
    return time_us.to_bytes(8, "big") + encode(value)
