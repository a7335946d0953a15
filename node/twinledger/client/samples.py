"""The samples of one series: converts what callers have, checks it, and cuts it into batches.

A column of plain numbers is checked as a whole, by built-in functions. Only other columns, and
those with a fault, are examined sample by sample.
"""

import math
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from itertools import compress, count, groupby, pairwise
from operator import gt
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Final, TypeAlias

from twinledger.client.wire import PropertyValue, Value, from_message, to_message
from twinledger.core.inputs.times import SECONDS_OR_MILLISECONDS, microseconds, stated_microseconds
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.scans import surely_ascends
from twinledger.core.twins.records import SAMPLE_BYTES_MAX, SAMPLE_LEAD_US_MAX, SAMPLE_MAGNITUDE_MAX
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.system.arguments.checking import checked_fields
from twinledger.system.arguments.forms import READ_LATER, Time
from twinledger.v1 import telemetry_pb2

if TYPE_CHECKING:
    from twinledger.core.proofs.series import gaps as gaps_module
else:
    gaps_module = deferred("twinledger.core.proofs.series.gaps")

Pairs: TypeAlias = Annotated[Iterable[tuple[Time, Value]], READ_LATER]
"""The samples of a series: pairs of a time and a value, or `Samples`."""

_INTS: Final = range(-(2**63), 2**63)
_EXACT_AS_DOUBLE: Final = 2**53
_DOUBLES: Final = frozenset({float})
_NUMBERS: Final = frozenset({int, float})


@checked_fields
class Samples:
    """Samples of one series, as two columns. Iterating yields pairs of microseconds and a value.

    Attributes:
        times_us: The time of each sample, microseconds since 1970.
        values: The value of each sample.
    """

    __slots__ = ("_gaps", "times_us", "values")

    def __init__(
        self,
        times: Annotated[Iterable[Time], READ_LATER] = (),
        values: Annotated[Iterable[Value], READ_LATER] = (),
    ) -> None:
        """Copies and checks two columns: lists, or arrays of NumPy or pandas.

        A time is a datetime with a zone, or microseconds since 1970.

        Raises:
            LedgerError: the columns differ in length, or as `sample_of`, with the sample's index.
        """
        self.times_us: list[int] = _time_column(times)
        self.values: list[PropertyValue] = _column(values)
        if len(self.times_us) != len(self.values):
            detail = f"{len(self.times_us):,} times, but {len(self.values):,} values"
            raise LedgerError(Code.BAD_REQUEST, detail)
        for index in range(0 if are_plain(self.times_us, self.values) else len(self)):
            try:
                self.times_us[index], self.values[index] = sample_of(
                    self.times_us[index], self.values[index]
                )
            except LedgerError as error:
                raise LedgerError(error.code, f"sample {index:,}: {error.detail}") from None

    @property
    def gaps(self) -> "tuple[gaps_module.Gap, ...]":
        """The periods in which a read of a private series may lack samples, and why."""
        return getattr(self, "_gaps", ())

    @gaps.setter
    def gaps(self, gaps: "tuple[gaps_module.Gap, ...]") -> None:
        self._gaps = gaps

    def __len__(self) -> int:
        return len(self.times_us)

    def __iter__(self) -> Iterator[tuple[int, PropertyValue]]:
        return zip(self.times_us, self.values, strict=True)

    def __getitem__(self, part: slice) -> "Samples":
        return checked_samples(self.times_us[part], self.values[part])

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Samples) and [*self] == [*other]

    __hash__: ClassVar[None] = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"<Samples: {len(self):,}{', with gaps' if self.gaps else ''}>"

    def to_json(self) -> Any:
        """Returns its JSON form, the two columns, and `gaps` if it has any."""
        gaps = {"gaps": [gap.to_json() for gap in self.gaps]} if self.gaps else {}
        return {"times_us": self.times_us, "values": [*map(value_to_json, self.values)], **gaps}

    def to_frame(self) -> Any:
        """Returns a pandas DataFrame with the column `value`, indexed by `time` in UTC."""
        import pandas as pd  # noqa: PLC0415 - whoever wants a DataFrame has it

        times = pd.DatetimeIndex(pd.array(self.times_us, "int64").astype("datetime64[us]"))
        index = times.tz_localize("UTC").rename("time")
        return pd.DataFrame({"value": frame_column(self.values, index)})


def frame_column(values: list[Any], index: Any = None) -> Any:
    """Returns values as a pandas Series. None is missing, and no int is rounded to a double."""
    import pandas as pd  # noqa: PLC0415

    present = [value for value in values if value is not None]
    dtype = None
    if present and all(type(value) is int for value in present):
        dtype = "int64" if len(present) == len(values) else "Int64"
    elif any(type(value) is int and abs(value) > _EXACT_AS_DOUBLE for value in present):
        dtype = "object"
    values = [value.to_datetime() if isinstance(value, Timestamp) else value for value in values]
    return pd.Series(values, index=index, dtype=dtype)


def checked_samples(times_us: list[int], values: list[PropertyValue]) -> Samples:
    """Wraps columns that are known to be valid, without copying or checking them again."""
    samples = Samples.__new__(Samples)
    samples.times_us, samples.values = times_us, values
    return samples


def _column(items: Any) -> list[Any]:
    return list(items.tolist() if hasattr(items, "tolist") else items)


def _time_column(times: Any) -> list[Any]:
    if getattr(getattr(times, "dtype", None), "kind", "") != "M":
        return _column(times)
    if getattr(times.dtype, "tz", None) is None:  # NumPy never has one
        detail = "the times have no zone; give them one: pandas.DatetimeIndex(times).tz_localize"
        raise LedgerError(Code.BAD_VALUE, detail)
    return _column(times.values.astype("datetime64[us]").astype("int64"))


def _plain_times(times: list[Any]) -> bool:
    """Returns whether a column surely holds valid microseconds."""
    if set(map(type, times)) != {int}:
        return False
    return bool(min(times) >= SECONDS_OR_MILLISECONDS.stop and max(times) < CALENDAR_END_US)


def _plain_values(values: list[Any]) -> bool:
    """Returns whether a column surely holds valid numbers."""
    types = set(map(type, values))
    if not (types and types <= _NUMBERS):
        return False
    ints = [value for value in values if type(value) is int] if int in types else [0]
    if min(ints) not in _INTS or max(ints) not in _INTS:
        return False
    return bool(sum(map(abs, values)) <= SAMPLE_MAGNITUDE_MAX)  # false with a NaN


def are_plain(times: list[Any], values: list[Any]) -> bool:
    """Returns whether two columns surely hold valid microseconds and numbers."""
    return _plain_times(times) and _plain_values(values)


def sample_of(time: Any, value: Any) -> tuple[int, PropertyValue]:
    """Converts and checks one sample, as far as that needs no ledger.

    Raises:
        LedgerError: BAD_REQUEST, BAD_SAMPLE_TIME, BAD_VALUE, NOT_FINITE, SAMPLE_TOO_LARGE or
            VALUE_TOO_DEEP.
    """
    if type(value) is float and abs(value) <= SAMPLE_MAGNITUDE_MAX:  # as nearly all are
        is_aware = type(time) is datetime and time.tzinfo is not None
        time_us = microseconds(time) if is_aware else time
        if type(time_us) is int and SECONDS_OR_MILLISECONDS.stop <= time_us < CALENDAR_END_US:
            return time_us, value
    return _time_us(time), _value(value)


def _time_us(time: Any) -> int:
    if hasattr(time, "dtype") and not time.shape:  # a scalar of NumPy
        (time,) = _time_column(time.reshape(1))
    if isinstance(time, Timestamp):
        time = time.us
    if type(time) is not int and not isinstance(time, datetime):
        detail = f"a time is a datetime or an int of microseconds, not {type(time).__name__}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    time_us = stated_microseconds(time)
    if not 0 <= time_us < CALENDAR_END_US:
        raise LedgerError(Code.BAD_SAMPLE_TIME, "it is not within the years 1970 to 9999")
    return time_us


def _value(value: Any) -> PropertyValue:
    if hasattr(value, "dtype") and value.dtype.kind in "biuf":
        value = value.tolist()
    if type(value) is not float or not math.isfinite(value):
        value = from_message(to_message(value))  # checked, and no longer the caller's object
    if isinstance(value, float):
        if abs(value) > SAMPLE_MAGNITUDE_MAX:
            raise LedgerError(Code.SAMPLE_TOO_LARGE, repr(value))
    elif (size := len(encode(value))) > SAMPLE_BYTES_MAX:
        raise LedgerError(Code.SAMPLE_TOO_LARGE, f"{size:,} bytes")
    checked: PropertyValue = value
    return checked


def check_not_ahead(series: str, time_us: int, now_us: int) -> None:
    """Raises BAD_SAMPLE_TIME for a time that the ledger would reject, if its own is `now_us`."""
    if time_us > now_us + SAMPLE_LEAD_US_MAX:
        detail = f"a sample of {series} is {(time_us - now_us) // 10**6:,} seconds in the future"
        raise LedgerError(Code.BAD_SAMPLE_TIME, detail)


def samples_by_series(samples: Mapping[str, Pairs]) -> dict[str, Samples]:
    """Converts the argument `samples` of the calls that record; an error names the series."""
    converted = {}
    for series, pairs in samples.items():
        try:
            converted[series] = pairs if isinstance(pairs, Samples) else _from_pairs(pairs)
        except LedgerError as error:
            raise LedgerError(error.code, f"samples[{series!r}]: {error.detail}") from None
    return converted


def _from_pairs(pairs: Iterable[Any]) -> Samples:
    rows = list(pairs)
    try:
        times = [time for time, _ in rows]
        values = [value for _, value in rows]
    except TypeError, ValueError:
        detail = "expected pairs of a time and a value, or Samples(times, values)"
        raise LedgerError(Code.BAD_REQUEST, detail) from None
    return Samples(times, values)


def in_order_of_time(samples: Samples) -> Samples:
    """Returns samples sorted by time. Samples of one time keep their order, as the last counts."""
    times_us, values = samples.times_us, samples.values
    if surely_ascends(times_us) or not any(map(gt, times_us, times_us[1:], strict=False)):
        return samples
    order = sorted(range(len(times_us)), key=times_us.__getitem__)
    return checked_samples([times_us[index] for index in order], [values[index] for index in order])


def are_batches_of_one_hour(columns: Iterable[Samples]) -> bool:
    """Returns whether all have samples of the same hour, and `cut_into_batches` would cut none."""
    hours = set[int]()
    for samples in columns:
        times_us = samples.times_us
        if len(times_us) != 1:
            if not (times_us and times_us == sorted(times_us) and _column_name(samples.values)):
                return False
            hours.add(times_us[-1] // HOUR_US)
        hours.add(times_us[0] // HOUR_US)
    return len(hours) == 1


def cut_into_batches(samples: Samples) -> Iterator[Samples]:
    """Cuts at each full hour, where time steps back, and where values need another column."""
    times_us = samples.times_us
    steps_back = compress(count(1), map(gt, times_us, times_us[1:], strict=False))
    for first, stop in pairwise([0, *steps_back, len(times_us)]):
        start = first
        while start < stop:
            end = bisect_left(times_us, (times_us[start] // HOUR_US + 1) * HOUR_US, start, stop)
            yield from _cut_by_column(samples[start:end])
            start = end


def _cut_by_column(samples: Samples) -> Iterator[Samples]:
    if _column_name(samples.values):
        yield samples
        return
    start = 0
    for _, run in groupby(samples.values, lambda value: _column_name([value])):
        end = start + len([*run])
        yield samples[start:end]
        start = end


def _column_name(values: list[Any]) -> str | None:
    """Returns the column of a batch that holds all these values exactly, if there is one."""
    types = set(map(type, values))
    if types == _DOUBLES:
        return "doubles"
    if types == _NUMBERS:
        ints = [value for value in values if type(value) is int]
        return "doubles" if max(map(abs, ints)) <= _EXACT_AS_DOUBLE else None
    if types.isdisjoint(_NUMBERS):
        return "values"
    return None if len(types) > 1 else "ints"


def batch_message(series: str, samples: Samples) -> telemetry_pb2.Batch:
    """Returns the message of a batch from `cut_into_batches`, or of a part of one."""
    name = str(_column_name(samples.values))
    column: dict[str, Any] = {
        name: map(to_message, samples.values) if name == "values" else samples.values
    }
    return telemetry_pb2.Batch(series=series, times_us=samples.times_us, **column)
