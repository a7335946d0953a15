"""Refuses times and positions that the ledger would accept and keep, though they are wrong.

Every transaction passes `check_operations` before it is signed or simulated.
"""

from collections.abc import Iterable
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.wire import from_message
from twinledger.inputs.positions import check_positions
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import UNITS_US
from twinledger.v1.value_pb2 import Value

_OBSERVED: Final = frozenset(
    kind.name
    for kind in Operation.DESCRIPTOR.fields
    if kind.message_type and "observed_at_us" in kind.message_type.fields_by_name
)
LEAD_US_MAX: Final = 366 * UNITS_US["d"]
"""A wrong unit or year lies beyond. Less only warns: a device with a fast clock keeps writing."""


def check_operations(operations: Iterable[Operation], now_us: int) -> None:
    """Checks operations at the ledger's time. The ledger itself rejects samples from the future.

    Raises:
        LedgerError: BAD_SAMPLE_TIME for an observation in the far future; as `check_positions`.
    """
    for operation in operations:
        if operation.HasField("ask_approval"):
            check_operations(operation.ask_approval.operations, now_us)
        if (lead_us := observed_us(operation) - now_us) > LEAD_US_MAX:
            detail = f"the time of observation is {lead_us // UNITS_US['d']:,} days in the future"
            raise LedgerError(Code.BAD_SAMPLE_TIME, detail)
        if b"coordinates" in operation.SerializeToString():  # far cheaper than decoding each value
            for _, value in named_values(operation):
                if value.WhichOneof("kind"):
                    check_positions(from_message(value))


def observed_us(operation: Operation) -> int:
    """Returns an operation's time of observation; 0 if it states none."""
    kind = operation.WhichOneof("kind") or ""
    return int(getattr(operation, kind).observed_at_us) if kind in _OBSERVED else 0


def named_values(operation: Operation) -> list[tuple[str, Value]]:
    """Returns an operation's values with their paths or names, except samples that are numbers.

    A deletion or an increment has an empty value.
    """
    match kind := operation.WhichOneof("kind") or "":
        case "create_twin" | "update_twin" | "migrate_twin":
            return [(each.path, each.set) for each in getattr(operation, kind).changes[:]]
        case "record":
            return [
                (each.series, it) for each in operation.record.batches[:] for it in each.values[:]
            ]
        case "send_command" | "raise_event":
            return [(getattr(operation, kind).name, getattr(operation, kind).value)]
        case "relate":
            entries = operation.relate.properties.map_value.entries
            return [(f"{operation.relate.name}/{each.key}", each.value) for each in entries]
        case "answer_command":
            return [(operation.answer_command.name, operation.answer_command.result)]
    return []
