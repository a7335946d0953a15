"""Reports an optional value that no message has ever had: its path is probably misspelt."""

from collections import Counter
from typing import Final

from twinledger.client import Value
from twinledger.connectors import Outbox
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.mqtt.origins import digest_of
from twinledger.plugins.mqtt.settings import ReadingMapping

_MESSAGES_MAX: Final = 10
"""How many messages may lack a value before its first one."""


class Absences:
    """The mappings with `optional`. A mark records that one has had a value."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._counts = Counter[str]()
        self._seen: set[str] = set()
        self._unstored: dict[str, Value] = {}

    def note(self, mapping: ReadingMapping, *, has_value: bool) -> None:
        """Notes whether a message has the value of a mapping."""
        path = ".".join(filter(None, (mapping.each_at, mapping.value_at))) or "the payload"
        subject = f"{path} in {mapping.topic.text}"
        if subject in self._seen:
            return
        key = f"mqtt/seen/{digest_of(subject, b'').hex()}"
        if has_value or self._outbox.mark(key):
            self._seen.add(subject)
            self._unstored[key] = True
            self._outbox.problems.resolve(subject, Code.VALUE_NEVER_SEEN)
            return
        self._counts[subject] += 1
        if self._counts[subject] >= _MESSAGES_MAX:
            self._outbox.problems.report(subject, LedgerError(Code.VALUE_NEVER_SEEN))

    def take_marks(self) -> dict[str, Value]:
        """Returns the marks that are new since the last call."""
        marks = self._unstored
        self._unstored = {}
        return marks
