"""Refuses times and positions that the ledger would accept and keep, though they are wrong.

Every transaction passes `check_operations` before it is signed or simulated.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.wire import PropertyValue, from_message
from twinledger.core.inputs.positions import (
    check_positions,
    degrees_of,
    impossible_degrees,
    may_hold_position,
)
from twinledger.core.inputs.times import UNSET_CLOCK_US
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import UNITS_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.consent import current_consent
from twinledger.v1.value_pb2 import Value

_OBSERVED: Final = frozenset(
    kind.name
    for kind in Operation.DESCRIPTOR.fields
    if kind.message_type and "observed_at_us" in kind.message_type.fields_by_name
)
LEAD_US_MAX: Final = 366 * UNITS_US["d"]
"""A wrong unit or year lies beyond. Less only warns: a device with a fast clock keeps writing."""
_IF_MEANT: Final = "If it is meant, add --allow-implausible (elsewhere: allow_implausible)"


def check_clock(name: str, time_us: int) -> None:
    """Raises BAD_SAMPLE_TIME for a time in 1970, unless the caller has said that it is meant."""
    if time_us in UNSET_CLOCK_US and not current_consent().allow_implausible:
        detail = (
            f"{excerpt(name)} is dated in 1970, as if a clock was never set, or seconds were taken"
            f" for microseconds. {_IF_MEANT}"
        )
        raise LedgerError(Code.BAD_SAMPLE_TIME, detail, next_step="Check the device's clock.")


def check_values(values: Mapping[str, PropertyValue]) -> None:
    """Raises BAD_VALUE for a position outside the globe, among values by their paths."""
    check_positions([*values.values()])
    if (path := impossible_degrees(values)) and not current_consent().allow_implausible:
        kind, most = degrees_of(path) or ("", 0)
        detail = (
            f"{excerpt(path)} gets a number that is no {kind} (-{most} to {most} degrees). Are"
            f" latitude and longitude swapped? {_IF_MEANT}"
        )
        raise LedgerError(Code.BAD_VALUE, detail, next_step="Check the position's source.")


def check_samples(series: str, earliest_us: int, values: Iterable[PropertyValue]) -> None:
    """Does both for the samples of a series."""
    check_clock(series, earliest_us)
    if not degrees_of(series):
        values = (value for value in values if type(value) in (list, dict))
    check_values({series: [*values]})


def check_operations(operations: Iterable[Operation], now_us: int) -> None:
    """Checks operations at the ledger's time. The ledger itself rejects samples from the future.

    Raises:
        LedgerError: BAD_SAMPLE_TIME for an observation in the far future; as `check_clock` and
            `check_values`.
    """
    for operation in operations:
        if operation.HasField("ask_approval"):
            check_operations(operation.ask_approval.operations, now_us)
        if (time_us := observed_us(operation)) is not None:
            _check_observation(time_us, now_us)
        batches = operation.record.batches[:] if operation.HasField("record") else ()
        for batch in batches:
            if batch.times_us and batch.times_us[0] < UNSET_CLOCK_US.stop:  # it has one hour
                check_clock(batch.series, batch.times_us[0])
        if may_hold_position(operation.SerializeToString()):
            _check_positions(operation)
            for batch in (batch for batch in batches if degrees_of(batch.series)):
                check_values({batch.series: [*batch.doubles, *batch.ints]})


def _check_observation(time_us: int, now_us: int) -> None:
    check_clock("observed_at", time_us)
    if (lead_us := time_us - now_us) > LEAD_US_MAX:
        detail = f"the time of observation is {lead_us // UNITS_US['d']:,} days in the future"
        raise LedgerError(Code.BAD_SAMPLE_TIME, detail)


def _check_positions(operation: Operation) -> None:
    values: dict[str, PropertyValue] = {}
    for name, message in named_values(operation):
        if message.WhichOneof("kind"):
            if name in values:  # a further sample, or a desired value beside a reported one
                check_values({name: values[name]})
            values[name] = from_message(message)
    check_values(values)


def observed_us(operation: Operation) -> int | None:
    """Returns an operation's time of observation, if it states one."""
    kind = operation.WhichOneof("kind") or ""
    if kind in _OBSERVED and (message := getattr(operation, kind)).HasField("observed_at_us"):
        return int(message.observed_at_us)
    return None


def named_values(operation: Operation) -> list[tuple[str, Value]]:
    """Returns an operation's values with their paths or names, except samples that are numbers.

    A deletion or an increment has an empty value.
    """
    match kind := operation.WhichOneof("kind") or "":
        case "create_twin" | "update_twin" | "migrate_twin":
            return [(change.path, change.set) for change in getattr(operation, kind).changes[:]]
        case "record":
            return [
                (batch.series, value)
                for batch in operation.record.batches[:]
                for value in batch.values[:]
            ]
        case "correct_samples":
            correction = operation.correct_samples
            return [(correction.series, change.new_value) for change in correction.changes]
        case "send_command" | "raise_event" | "answer_command":
            message = getattr(operation, kind)
            return [(message.name, message.result if kind == "answer_command" else message.value)]
        case "relate":
            entries = operation.relate.properties.map_value.entries
            return [(f"{operation.relate.name}/{entry.key}", entry.value) for entry in entries]
    return []
