"""Custody as reads return it, and the condition that a receiver sees before it accepts."""

from collections.abc import Iterator, Sequence
from typing import Any

from twinledger.client.records.twins import Twin
from twinledger.client.wire import PropertyValue, from_message
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.proofs.wording import phrases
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
    """The condition of a twin that is handed over or sold, as one node reports it, unverified.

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

    @property
    def alarm_sentences(self) -> list[str]:
        """What is known of its open alarms, for a person; empty if it has none."""
        twin = phrases.name(self.twin_id)
        sentences = []
        for alarm in self.alarms:
            text = f"{twin} has the open alarm {phrases.name(alarm.name)}"
            text += f", dated {phrases.moment(alarm.first_us)}"
            if alarm.count > 1:
                text += f" and raised {phrases.plural(alarm.count, 'time')}"
            if alarm.value is not None:
                text += f", with the value {phrases.value(alarm.value)}"
            sentences.append(f"{text}.")
        if self.has_hidden_alarms:
            hidden = f"{twin} has open alarms that are hidden from you. Ask its owner about them."
            sentences.append(hidden)
        return sentences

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


def limit_sentences(conditions: Sequence[TwinCondition]) -> Iterator[str]:
    """Yields what a node could not check, and what stays behind."""
    if unchecked := [condition for condition in conditions if condition.unchecked_before_us]:
        time = phrases.moment(max(condition.unchecked_before_us or 0 for condition in unchecked))
        yield (
            f"Alarms of {_twins(unchecked)} from before {time} were not looked for."
            " Your mirror lists them."
        )
    if unseen := [condition for condition in conditions if condition.has_mirror_alarms]:
        yield (
            f"The ledger may have missed alarms of {_twins(unseen)}, as on private or late"
            " readings. A mirror has those of the readings that you may read. For others, ask the"
            " giver and the owner of that time."
        )
    for condition in conditions:
        twin = phrases.name(condition.twin_id)
        if condition.parts_left:
            yield f"{twin} contains {phrases.names(condition.parts_left)}, which is not included."
        if condition.stays_with:
            yield f"After the sale, {phrases.name(condition.stays_with)} still has {twin}."


def _twins(conditions: Sequence[TwinCondition]) -> str:
    first = phrases.name(conditions[0].twin_id)
    others = len(conditions) - 1
    return phrases.listing([first, phrases.plural(others, "other twin")]) if others else first
