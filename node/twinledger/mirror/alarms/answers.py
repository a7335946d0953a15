"""The answers about alarms. Whether one is open is always that of the newest height."""

from dataclasses import dataclass
from typing import Any, Final

from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.json_form import record_to_json, value_to_json
from twinledger.twins.records import Origin
from twinledger.twins.rules.deciding import NOTICE_FAILED, NOTICE_MIGRATED, NOTICE_UNRELATED

NOTICES: Final = {
    NOTICE_FAILED: "The rule {} could not act on this twin; its firings say why.",
    NOTICE_MIGRATED: "The twin got another model. The rule {} still binds it, but may no longer"
    " find its values.",
    NOTICE_UNRELATED: "A relationship was removed through which the rule {} reads or acts.",
}
"""The meaning of each event that a rule with terms raises by itself, with a gap for the rule."""


@dataclass(frozen=True, slots=True)
class AlarmClosing:
    """The update that closed an alarm.

    Attributes:
        version: The version that it gave the twin.
        reason: Why, in the words of its authors; may be empty.
        origin: Who closed it, and when.
    """

    version: int
    reason: str
    origin: Origin


@dataclass(frozen=True, slots=True)
class RaisedAlarm:
    """One raised event.

    Attributes:
        version: The version that it gave the twin. A `close_alarm` through it closes this alarm,
            and the earlier ones of its twin and name.
        value: Its value; None if it has none, or if that is left out.
        value_left_out: Whether the value is too large for a list. The twin's history has it.
        time_us: The time of its cause if one was stated, else the block's.
        rule: The version of the rule that raised it; None if people or devices did.
        explanation: A sentence, if a rule with terms raised it about itself; else empty.
        closing: None while it is open.
    """

    twin_id: str
    name: str
    version: int
    value: CanonicalValue
    value_left_out: bool
    time_us: int
    rule: str | None
    explanation: str
    origin: Origin
    closing: AlarmClosing | None

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))


@dataclass(frozen=True, slots=True)
class AlarmGroup:
    """The alarms of one twin and name that meet a filter.

    Attributes:
        count: Their number.
    """

    count: int
    newest: RaisedAlarm
