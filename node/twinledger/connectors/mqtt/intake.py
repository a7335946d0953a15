"""Stores the broker's messages in the outbox, and only then acknowledges them.

So a crash loses nothing, but the broker sends again what was stored and not yet acknowledged. The
outbox knows a reading with a time of its own as a repeat. Any other message is known by its packet
id and digest, which are stored in the same commit as its readings.
"""

import hashlib
import time
from collections import Counter
from collections.abc import Sequence
from typing import Final, NoReturn

from twinledger.client import Value
from twinledger.client.wire import stated_microseconds
from twinledger.connectors import Answer, Outbox, Reading
from twinledger.connectors.mqtt.payloads import answer_of, content_of, reading_of
from twinledger.connectors.mqtt.session import WINDOW, Message, Session
from twinledger.connectors.mqtt.settings import Settings
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import shortened

OUTCOMES: Final = ("stored", "redelivered", "retained", "unmapped", "unreadable", "own")
"""All that can become of a message."""

_COUNT: Final = "mqtt/count"
_REMEMBERED: Final = 30_000
"""For how many messages a packet id stays known. That must be fewer than the 65,535 after which
ids return, and more than a broker leaves unacknowledged: Mosquitto 2.0 exceeds `WINDOW`."""
_TOPICS_NAMED_MAX: Final = 20
_CLOCKS_MAX: Final = 10_000
_CLOCK_JUMP_US: Final = 600 * 10**6
_FLOOD_SECONDS: Final = 10.0
_QUIET_SECONDS: Final = 600.0
"""How long a topic must be free of a problem before it counts as ended."""


class _Deliveries:
    """The undated messages that are stored: a mark with a count and a digest for each packet id."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._count = int(str(outbox.mark(_COUNT) or 0))
        self._unstored: dict[str, Value] = {}

    def forget(self) -> None:
        """Makes all marks too old, because packet ids begin anew."""
        self._count += _REMEMBERED

    def note(self, message: Message, is_undated: bool) -> bool:
        """Counts a message; returns False if it is an undated one that is stored already."""
        if is_undated:
            key = f"mqtt/{message.packet_id}"
            content = message.topic.encode() + b"\0" + message.payload
            digest = hashlib.sha256(content).digest()[:8]
            match message.redelivered and (self._unstored.get(key) or self._outbox.mark(key)):
                case [int(count), earlier] if self._count - count < _REMEMBERED:
                    if earlier == digest:
                        return False
            self._unstored[key] = [self._count, digest]
        self._count += 1
        return True

    def take_marks(self) -> dict[str, Value]:
        """Returns the marks that must be stored with the messages noted since the last call."""
        marks, self._unstored = self._unstored, {}
        return marks | {_COUNT: self._count}


class Intake:
    """The direction from the broker to the outbox.

    Attributes:
        counts: The number of messages by outcome.
    """

    def __init__(self, settings: Settings, outbox: Outbox) -> None:
        self.counts = Counter(dict.fromkeys(OUTCOMES, 0))
        self._settings, self._outbox, self._problems = settings, outbox, outbox.problems
        self._deliveries = _Deliveries(outbox)
        self._named: dict[Code, set[str]] = {}
        self._clocks: dict[tuple[str, str], int] = {}
        self._arrival_us = 0

    async def run(self, session: Session) -> NoReturn:
        """Stores messages until the connection is lost, and raises the reason."""
        if not session.resumed:
            self._deliveries.forget()
        keeping_up_at = time.monotonic()
        while True:
            messages = await session.receive()
            if len(messages) < WINDOW // 2:
                keeping_up_at = time.monotonic()
            await self.store(messages)
            session.acknowledge(messages)
            self._note_flood(messages, time.monotonic() - keeping_up_at)

    async def store(self, messages: Sequence[Message]) -> None:
        """Returns when all that the messages hold is on disk. Bad ones are reported and skipped."""
        items = [item for message in messages for item in self._take(message)]
        await self._outbox.put(items, marks=self._deliveries.take_marks())

    def _take(self, message: Message) -> list[Reading | Answer]:
        """Returns the new items of a message, and counts its outcome."""
        topic = message.topic
        mappings = [
            (each, parts)
            for each in self._settings.readings
            if (parts := each.topic.match(topic)) is not None
        ]
        answered = {
            parts["twin"]
            for each in self._settings.publish
            if each.answers and (parts := each.answers.match(topic))
            if parts["twin"].startswith(each.prefix)
        }
        is_undated = bool(answered) or any(not each.time_at for each, _ in mappings)
        if outcome := self._reason_to_skip(message, bool(mappings or answered), is_undated):
            self.counts[outcome] += 1
            return []
        items: list[Reading | Answer] = []
        errors = []
        try:
            content, arrival_us = content_of(message.payload), self._next_arrival_us()
            items += [answer_of(twin_id, content) for twin_id in answered]
        except LedgerError as error:
            errors, mappings = [error], []
        for mapping, parts in mappings:  # one bad value does not cost the message's others
            try:
                reading = reading_of(mapping, parts, content, arrival_us)
            except LedgerError as error:
                errors.append(error)
                continue
            items.append(reading)
            self._note_clock(reading, message)
        self._note_outcome(message, errors)
        return items

    def _reason_to_skip(self, message: Message, is_mapped: bool, is_undated: bool) -> str | None:
        if message.packet_id and not self._deliveries.note(message, is_undated):
            return "redelivered"
        if is_mapped:
            return "retained" if message.retained else None
        if any(each.match(message.topic) for each in self._settings.outgoing):
            return "own"
        self._report(message.topic, LedgerError(Code.TOPIC_UNMAPPED))
        return "unmapped"

    def _next_arrival_us(self) -> int:
        """Returns the time, but never the same twice: equal readings would count as one."""
        now_us = time.time_ns() // 1000
        is_stalled = 0 <= self._arrival_us - now_us < 10**6
        self._arrival_us = self._arrival_us + 1 if is_stalled else now_us
        return self._arrival_us

    def _note_outcome(self, message: Message, errors: Sequence[LedgerError]) -> None:
        self.counts["unreadable" if errors else "stored"] += 1
        problems = [*errors] if message.packet_id else [*errors, LedgerError(Code.QOS_TOO_LOW)]
        for each in problems:
            self._report(message.topic, each)
        subject = _subject(message.topic)
        for code, subjects in self._named.items():
            if subject in subjects:
                self._problems.resolve(subject, code, quiet_seconds=_QUIET_SECONDS)

    def _note_clock(self, reading: Reading, message: Message) -> None:
        series, time_us = (reading.twin, reading.name), stated_microseconds(reading.time)
        if message.redelivered:
            return
        back_us = self._clocks.pop(series, time_us) - time_us
        if len(self._clocks) >= _CLOCKS_MAX:
            del self._clocks[next(iter(self._clocks))]
        self._clocks[series] = time_us
        if back_us > _CLOCK_JUMP_US:
            detail = f"by {back_us // 60_000_000:,} minutes"
            self._report(message.topic, LedgerError(Code.CLOCK_WENT_BACK, detail))

    def _note_flood(self, messages: Sequence[Message], behind_seconds: float) -> None:
        if behind_seconds < _FLOOD_SECONDS or len(messages) < WINDOW // 2:
            self._problems.resolve("the broker", Code.MESSAGE_FLOOD, quiet_seconds=_FLOOD_SECONDS)
            return
        ((topic, count),) = Counter(each.topic for each in messages).most_common(1)
        detail = f"{count} of the last {len(messages)} came on {_subject(topic)}"
        self._problems.report("the broker", LedgerError(Code.MESSAGE_FLOOD, detail))

    def _report(self, topic: str, error: LedgerError) -> None:
        """Names only some topics for each code, so that endless topics hide no other problem."""
        subjects, subject = self._named.setdefault(error.code, set()), _subject(topic)
        if len(subjects) < _TOPICS_NAMED_MAX:
            subjects.add(subject)
        self._problems.report(subject if subject in subjects else "further topics", error)


def _subject(topic: str) -> str:
    return f"topic {shortened(topic, 120)}"
