"""An operator's view of a connector: its counts, and what it has set aside."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.connectors.problems import Problem
from twinledger.connectors.set_aside import (
    Rejection,
    count_unusable,
    discard_set_aside,
    read_rejections,
    read_set_aside,
    request_retry,
)
from twinledger.connectors.store import read_status
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural

_SOURCE_LENGTH_MAX: Final = 120
_COUNTS: Final = ("recorded", "waiting", "repeats", "rejected", "unusable", "discarded")
_READING_COLUMNS: Final = ("twin", "name", "count", "code", "reason")
_MESSAGE_COLUMNS: Final = ("source", "count", "code", "reason")


class Report(NamedTuple):
    """Something to tell the user: a record for `--json`, and a text for people."""

    record: Any
    text: str


class Table(NamedTuple):
    """A table for people, perhaps below a heading."""

    columns: Sequence[str]
    rows: Sequence[Sequence[object]]
    heading: str = ""


@dataclass(frozen=True)
class StatusReport:
    """A connector's status.

    Attributes:
        record: What `--json` prints. The other fields are for people.
        counts: Its counts, by name.
        problems: Its open problems.
        set_aside: Tables of what it has set aside. They may be empty.
        details: Further tables.
    """

    record: Any
    counts: Mapping[str, int]
    problems: Sequence[Problem]
    set_aside: Sequence[Table]
    details: Sequence[Table] = ()


class Inspection(ABC):
    """The work of `connect status`, `list`, `retry` and `discard`, while the connector may run."""

    @abstractmethod
    def status(self) -> StatusReport:
        """Returns the status."""

    @abstractmethod
    def list_set_aside(self, code: Code | None, show: Callable[[dict[str, object]], None]) -> None:
        """Shows the JSON of each reading and message that is set aside, or of those with a code."""

    @abstractmethod
    def retry(self, *, uncertain: bool) -> Report:
        """Has them sent again; with `uncertain` also those that may be on the ledger."""

    @abstractmethod
    def discard(self, code: Code | None) -> tuple[int, int]:
        """Deletes them, or those with a code. Returns the numbers of readings and of messages."""


class OutboxInspection(Inspection):
    """The inspection of an outbox's file."""

    def __init__(self, file: Path, *, rereads_messages: bool = False) -> None:
        """`rereads_messages` says whether the connector maps unusable messages anew for a retry."""
        self.file = file
        self._rereads_messages = rereads_messages

    def status(self) -> StatusReport:
        """Returns the counts of the file."""
        status = read_status(self.file)
        readings = [
            (group.twin, group.name, group.count, str(group.error.code), group.error.message)
            for group in read_rejections(self.file)
        ]
        messages = [
            (source, count, str(error.code), error.message)
            for source, count, error in count_unusable(self.file)
        ]
        record = {
            "status": status,
            "rejections": [dict(zip(_READING_COLUMNS, row, strict=True)) for row in readings],
            "unusable": [dict(zip(_MESSAGE_COLUMNS, row, strict=True)) for row in messages],
        }
        shortened = [(printable(source, _SOURCE_LENGTH_MAX), *rest) for source, *rest in messages]
        return StatusReport(
            record,
            counts={name: getattr(status, name) for name in _COUNTS},
            problems=status.problems,
            set_aside=[Table(_MESSAGE_COLUMNS, shortened), Table(_READING_COLUMNS, readings)],
        )

    def list_set_aside(self, code: Code | None, show: Callable[[dict[str, object]], None]) -> None:
        """Shows each with its value, even a private one."""
        for item in read_set_aside(self.file, code):
            line: dict[str, object]
            if isinstance(item, Rejection):
                line = {"kind": item.kind, "twin": item.twin, "name": item.name}
                line["value"] = value_to_json(item.value)
            else:
                line = message_json(item.source, item.payload)
            reason = {"code": item.error.code, "reason": item.error.message}
            show(line | {"time_us": item.time_us} | reason)

    def retry(self, *, uncertain: bool) -> Report:
        """Notes the request in the file. The connector sends them, now or when it next runs."""
        messages = read_status(self.file).unusable if self._rereads_messages else 0
        count = request_retry(self.file, uncertain=uncertain)
        text = f"The connector will send {plural(count, 'reading')} again."
        if messages:
            text += (
                f" It will read {plural(messages, 'message')} with the settings of its last start."
            )
        return Report({"count": count, "messages": messages}, text)

    def discard(self, code: Code | None) -> tuple[int, int]:
        """Deletes them from the file."""
        return discard_set_aside(self.file, code)


def message_json(source: str, payload: bytes | None) -> dict[str, object]:
    """Returns a message as JSON. Its payload is a text if it is UTF-8, and otherwise bytes."""
    try:
        content = value_to_json(None if payload is None else payload.decode())
    except UnicodeDecodeError:
        content = value_to_json(payload)
    return {"kind": "message", "source": source, "payload": content}
