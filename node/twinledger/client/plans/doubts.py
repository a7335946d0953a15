"""Warns of times and positions that are probably wrong, though they may be meant. It is pure.

What is surely wrong, ``sending.guards`` refuses.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.plans.times import (
    EARLY_1970_US,
    WRONG_UNIT,
    TwinKey,
    early_warning,
    stated_times,
)
from twinledger.client.sending.guards import LEAD_US_MAX, named_values, observed_us
from twinledger.client.sending.plain_values import SERIES
from twinledger.inputs.findings import Finding
from twinledger.inputs.positions import LATITUDE_MAX, LONGITUDE_MAX
from twinledger.ledger.untrusted import excerpt
from twinledger.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.v1.value_pb2 import Value

_DEGREES: Final = {
    **dict.fromkeys(("latitude", "lat"), ("latitude", LATITUDE_MAX)),
    **dict.fromkeys(("longitude", "lon", "lng"), ("longitude", LONGITUDE_MAX)),
}
"""The names that a mirror's map reads as degrees. They may hold another notation, such as NMEA."""
_WITH_TIMES: Final = frozenset({"timestamp_value", "list_value", "map_value"})
_WARNINGS_MAX: Final = 8
UNLESS_OLD: Final = "Unless the data is that old, a clock was not set or a unit of time is wrong."


def doubts(operations: Iterable[Operation], now_us: int) -> list[Finding]:
    """Returns the first few warnings, each once. They quote no value, so a stream repeats them."""
    texts = [text for each in operations for text in _of_operation(each, now_us)]
    return texts and [*dict.fromkeys(texts)][:_WARNINGS_MAX]


def _of_operation(operation: Operation, now_us: int) -> Iterator[Finding]:
    time_us = observed_us(operation)
    if SAMPLE_LEAD_US_MAX < time_us - now_us <= LEAD_US_MAX:
        text = "The time of observation is in the future. Check the clock and its time zone."
        yield Finding("TIME_DOUBTFUL", text)
    elif time_us in EARLY_1970_US and not stated_times([operation]):  # else `times` warns
        yield Finding("TIME_DOUBTFUL", f"The observation is dated in 1970. {WRONG_UNIT}")
    for name, value in named_values(operation):
        if degrees_of(name) or value.WhichOneof("kind") in _WITH_TIMES:
            yield from _of_value(name, value)
    for batch in operation.record.batches[:] if operation.HasField("record") else ():
        if degrees_of(batch.series):
            yield from _of_numbers(batch.series, batch.doubles or batch.ints)


def _of_value(name: str, value: Value) -> Iterator[Finding]:
    match value.WhichOneof("kind"):
        case "int_value" | "double_value":
            yield from _of_numbers(name, [value.int_value or value.double_value])
        case "timestamp_value" if value.timestamp_value in EARLY_1970_US:
            text = f"{excerpt(name)} holds a time in 1970. {WRONG_UNIT}"
            yield Finding("TIME_DOUBTFUL", text, name=name)
        case "list_value":
            for item in value.list_value.items:
                yield from _of_value(name, item)
        case "map_value":
            for entry in value.map_value.entries:
                yield from _of_value(f"{name}/{entry.key}", entry.value)


def of_samples(part: TwinKey, times_us: Sequence[int], values: Iterable[object]) -> list[Finding]:
    """Returns the warnings for some samples of a file. `part` has the series' name."""
    early = early_warning((part[0], SERIES + part[1]), times_us, UNLESS_OLD)
    numbers = (each for each in values if isinstance(each, int | float))
    return [*_of_numbers(part[1], numbers), *filter(None, [early])]


@lru_cache(4096)
def degrees_of(name: str) -> tuple[str, int] | None:
    """Returns the coordinate that a path names and its largest value; None for other paths."""
    return _DEGREES.get(name.rpartition("/")[2].lower())


def _of_numbers(name: str, numbers: Iterable[float]) -> Iterator[Finding]:
    if degrees := degrees_of(name):
        kind, most = degrees
        if any(abs(each) > most for each in numbers):
            text = (
                f"{excerpt(name)} gets a number that is no {kind} (-{most} to {most} degrees), so"
                " no map will show it. Are latitude and longitude swapped?"
            )
            yield Finding("POSITION_DOUBTFUL", text, name=name)
