"""Custody as reads return it, and the condition that a receiver sees before it accepts."""

from typing import Any

from twinledger.client.records.twins import Twin
from twinledger.client.wire import PropertyValue, from_message
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.twins.custody import CustodyEntry
from twinledger.v1 import consortium_service_pb2 as pb


@frozen
class Custody:
    """Who has a twin, and who had it.

    Attributes:
        custodian: The member that has it. Without any entry that is its owner.
        since_us: Since when; None without any entry.
        report: `lost` or `unanswered` if its owner has said so since the last hand-over; else None.
        entries: Its hand-overs, sales and reports, oldest first.
        earlier: How many entries come before those.
    """

    twin_id: str
    owner: str
    custodian: str
    since_us: int | None
    report: str | None
    entries: tuple[CustodyEntry, ...] = ()
    earlier: int = 0


@frozen
class OpenAlarm:
    """The open alarms of one name that the ledger raised.

    Attributes:
        count: Their number.
        first_us: The time of the earliest.
        value: The value of the last one; None if it has none, or a large one.
        height: The block that raised the last one.
    """

    name: str
    count: int
    first_us: int
    value: PropertyValue
    height: int

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))


@frozen
class TwinCondition:
    """The condition of a twin that is handed over or sold, by one node's word.

    Attributes:
        twin: Its first 100 values. None for a part, and if this identity may read none.
        alarms: Its open alarms that this identity may read.
        has_hidden_alarms: Whether it has others.
        alarm_height: The block that raised the newest of them all; 0 if there is none.
        unchecked_before_us: The time before which alarms were not looked for, if there is one.
        has_mirror_alarms: Whether it can have alarms that only a mirror knows.
        parts_left: The twins that it contains, and that are not handed over with it.
        stays_with: In a sale, the member that keeps the thing, if that is not the buyer.
    """

    twin_id: str
    twin: Twin | None
    alarms: tuple[OpenAlarm, ...]
    has_hidden_alarms: bool
    alarm_height: int
    unchecked_before_us: int | None
    has_mirror_alarms: bool
    parts_left: tuple[str, ...]
    stays_with: str | None

    @classmethod
    def from_message(cls, message: pb.TwinCondition, height: int) -> "TwinCondition":
        """Converts the protobuf message."""
        return cls(
            message.twin_id,
            Twin.from_message(message.values, height) if message.HasField("values") else None,
            tuple(map(_alarm, message.alarms)),
            message.has_hidden_alarms,
            message.alarm_height,
            message.unchecked_before_us or None,
            message.has_mirror_alarms,
            tuple(message.parts_left),
            message.stays_with or None,
        )


def _alarm(message: pb.OpenAlarm) -> OpenAlarm:
    value = from_message(message.value) if message.HasField("value") else None
    return OpenAlarm(message.name, message.count, message.first_us, value, message.height)
