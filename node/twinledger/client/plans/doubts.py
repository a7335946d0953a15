"""Warns of times that are probably wrong, though they are often meant. It is pure.

What is surely wrong, ``sending.guards`` refuses.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.sending.guards import LEAD_US_MAX, named_values, observed_us
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.v1.value_pb2 import Value

_WRONG_UNIT_US: Final = range(10**8, 365 * DAY_US)
"""As microseconds: Unix times since 1973 in seconds or milliseconds, and 20270301080000. As a
value, such as a date of birth, a time in 1970 is no sign of a clock that was never set."""
_WITH_TIMES: Final = frozenset({"timestamp_value", "list_value", "map_value"})
_WARNINGS_MAX: Final = 8


def doubts(operations: Iterable[Operation], now_us: int) -> list[Finding]:
    """Returns the first few warnings, each once. They quote no value, so a stream repeats them."""
    texts = [text for operation in operations for text in _of_operation(operation, now_us)]
    return texts and [*dict.fromkeys(texts)][:_WARNINGS_MAX]


def _of_operation(operation: Operation, now_us: int) -> Iterator[Finding]:
    time_us = observed_us(operation)
    if time_us is not None and SAMPLE_LEAD_US_MAX < time_us - now_us <= LEAD_US_MAX:
        text = "The time of observation is in the future. Check the clock and its time zone."
        yield Finding("TIME_DOUBTFUL", text)
    for name, value in named_values(operation):
        if value.WhichOneof("kind") in _WITH_TIMES:
            yield from _of_value(name, value)


def _of_value(name: str, value: Value) -> Iterator[Finding]:
    match value.WhichOneof("kind"):
        case "timestamp_value" if value.timestamp_value in _WRONG_UNIT_US:
            question = "Were seconds or milliseconds taken for microseconds?"
            text = f"{excerpt(name)} holds a time in 1970. {question}"
            yield Finding("TIME_DOUBTFUL", text, name=name)
        case "list_value":
            for item in value.list_value.items:
                yield from _of_value(name, item)
        case "map_value":
            for entry in value.map_value.entries:
                yield from _of_value(f"{name}/{entry.key}", entry.value)
