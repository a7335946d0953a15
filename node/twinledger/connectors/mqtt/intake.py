"""Stores the broker's messages in the outbox, and only then acknowledges them.

So a crash loses nothing, but the broker sends again what was stored and not yet acknowledged. The
outbox knows a reading with a time of its own as a repeat. Any other message is known by its packet
id and digest, which are stored in the same commit as its readings.

The flag DUP should mark such a message, but aedes never sets it. So at the start of a connection
an unmarked one is compared too, with those whose acknowledgement may not have reached the broker.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NoReturn

from twinledger.client import Value
from twinledger.connectors import Answer, Outbox, Reading
from twinledger.connectors.mapping.clocks import Clocks
from twinledger.connectors.mqtt.absences import Absences
from twinledger.connectors.mqtt.origins import digest_of
from twinledger.connectors.mqtt.payloads import (
    answer_of,
    content_of,
    entries_of,
    looks_like_code,
    reading_of,
    sparkplug_error,
)
from twinledger.connectors.mqtt.session import WINDOW, Message, Session
from twinledger.connectors.mqtt.settings import ReadingMapping, Settings
from twinledger.connectors.mqtt.topics import fill, names_in
from twinledger.inputs.times import stated_microseconds
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import escape_prefix, escape_twin_id
from twinledger.ledger.untrusted import excerpt, shortened

_Match = tuple[ReadingMapping, dict[str, str]]
"""A mapping, and the named parts of a topic that it matches."""

OUTCOMES: Final = ("stored", "redelivered", "retained", "unmapped", "unreadable", "own", "empty")
"""All that can become of a message."""

_COUNT: Final = "mqtt/count"
_CONFIRMED: Final = "mqtt/confirmed"
_REMEMBERED: Final = 30_000
"""For how many messages a packet id stays known. That must be fewer than the 65,535 after which
ids return, and more than a broker leaves unacknowledged: Mosquitto 2.0 exceeds `WINDOW`."""
_OPENING: Final = 100
"""After so many new messages of a connection, the broker's redeliveries are over."""
_CONFIRM_SECONDS: Final = 0.2
_PUT_ITEMS: Final = 5000
"""Messages with lists are stored in parts of about this many readings."""
_TOPICS_NAMED_MAX: Final = 20
_LOUD_SHARE: Final = 0.05
"""A topic with less of a flood is not named as its cause."""
_FLOOD_SECONDS: Final = 10.0
_QUIET_SECONDS: Final = 600.0
"""How long a topic must be free of a problem before it counts as ended."""


class _Deliveries:
    """The undated messages that are stored: a mark with a count and a digest for each packet id.

    Attributes:
        count: The number of messages with a packet id so far.
        latest: That number just after the latest undated one.
        confirmed: The broker is known to have the acknowledgements of so many.
    """

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self.count = self.latest = int(str(outbox.mark(_COUNT) or 0))
        self.confirmed = int(str(outbox.mark(_CONFIRMED) or self.count - WINDOW))
        self._unstored: dict[str, Value] = {}
        self._unconfirmed = range(0)
        """The messages of earlier connections that may come again without DUP."""
        self._opening_left = 0

    def begin(self, *, resumed: bool, trusts_dup: bool) -> None:
        """Notes a new connection. In a new session all marks are too old: ids begin anew."""
        if not resumed:
            self.count += _REMEMBERED
            self.confirmed = self.count
        self._unconfirmed = range(self.confirmed, self.count)
        self._opening_left = 0 if trusts_dup else _OPENING

    def note(self, message: Message, is_undated: bool) -> bool:
        """Counts a message; returns False if it is an undated one that is stored already."""
        if message.redelivered:
            self._opening_left = 0  # this broker sets DUP
        if is_undated:
            key, digest = f"mqtt/{message.packet_id}", digest_of(message.topic, message.payload)
            if self._is_stored(key, digest, message):
                return False
            self._unstored[key] = [self.count, digest]
            self.latest = self.count + 1
            self._opening_left -= 1
        self.count += 1
        return True

    def take_marks(self) -> dict[str, Value]:
        """Returns the marks that must be stored with the messages noted since the last call."""
        marks, self._unstored = self._unstored, {}
        return marks | {_COUNT: self.count, _CONFIRMED: self.confirmed}

    def _is_stored(self, key: str, digest: bytes, message: Message) -> bool:
        if not message.redelivered and self._opening_left <= 0:
            return False
        match self._unstored.get(key) or self._outbox.mark(key):
            case [int(count), earlier] if earlier == digest and self.count - count < _REMEMBERED:
                return message.redelivered or count in self._unconfirmed
        return False


def confirmed_digests(outbox: Outbox, keys: Iterable[str]) -> Iterator[str]:
    """Yields those marks that have the digest of a message which the broker will not repeat."""
    confirmed = int(str(outbox.mark(_CONFIRMED) or 0))
    for key in (each for each in keys if each.removeprefix("mqtt/").isdecimal()):
        match outbox.mark(key):
            case [int(count), bytes()] if count < confirmed:
                yield key


class Intake:
    """The direction from the broker to the outbox.

    Attributes:
        counts: The number of messages by outcome.
        heard: The filters of the mappings for which a message has arrived in this connection.
    """

    def __init__(self, settings: Settings, outbox: Outbox) -> None:
        self.counts = Counter(dict.fromkeys(OUTCOMES, 0))
        self.heard: set[str] = set()
        self._settings, self._outbox, self._problems = settings, outbox, outbox.problems
        self._deliveries = _Deliveries(outbox)
        self._named: dict[Code, set[str]] = {}
        self._acknowledged = 0
        """The count of deliveries up to which this connection has acknowledged."""
        self._clocks = Clocks()
        self._absences = Absences(outbox)
        self._arrival_us = 0

    async def run(self, session: Session) -> NoReturn:
        """Stores messages until the connection is lost, and raises the reason."""
        trusts_dup = self._settings.broker.version == "5"
        self._deliveries.begin(resumed=session.resumed, trusts_dup=trusts_dup)
        self._acknowledged = 0
        self.heard.clear()
        keeping_up_at = time.monotonic()
        while True:
            messages = await session.receive()
            if len(messages) < WINDOW // 2:
                keeping_up_at = time.monotonic()
            await self.store(messages)
            session.acknowledge(messages)
            self._acknowledged = self._deliveries.count
            self._note_flood(messages, time.monotonic() - keeping_up_at)

    async def confirm(self, session: Session) -> NoReturn:
        """Records which acknowledgements have reached the broker, beside `run`.

        With MQTT 5 only an erasure needs that, to know which digests it may delete.
        """
        deliveries = self._deliveries
        while True:
            await asyncio.sleep(_CONFIRM_SECONDS)
            if self._settings.broker.version == "5" and not self._outbox.has_private_series:
                continue
            count = self._acknowledged
            if deliveries.confirmed < min(count, deliveries.latest) and not session.is_full:
                await session.round_trip()
                deliveries.confirmed = count
                await self._outbox.put([], marks={_CONFIRMED: count})

    async def store(self, messages: Sequence[Message]) -> None:
        """Returns when all that the messages hold is on disk. Bad ones are reported and skipped."""
        items: list[Reading | Answer] = []
        for message in messages:
            if len(items) >= _PUT_ITEMS:
                await self._outbox.put(items, marks=self._take_marks())
                items = []
            items += self._take(message)
        await self._outbox.put(items, marks=self._take_marks())

    def _take_marks(self) -> dict[str, Value]:
        return self._deliveries.take_marks() | self._absences.take_marks()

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
            if _has_prefix(parts["twin"], each.prefix)
        }
        self.heard.update(each.topic.filter for each, _ in mappings)
        # A local time in the hour that repeats may be read differently when it comes again.
        is_undated = bool(answered) or any(
            not each.time_at or each.time_zone for each, _ in mappings
        )
        if outcome := self._reason_to_skip(message, bool(mappings or answered), is_undated):
            self.counts[outcome] += 1
            return []
        items: list[Reading | Answer] = []
        errors: list[LedgerError] = []
        contents: dict[bool, Any] = {}
        arrival_us = self._next_arrival_us()
        try:
            items += [answer_of(twin_id, content_of(message.payload)) for twin_id in answered]
        except LedgerError as error:
            errors.append(error)
        for mapping, parts in _without_overridden(mappings):
            try:  # one bad value does not cost the message's others
                if mapping.text not in contents:
                    contents[mapping.text] = content_of(message.payload, as_text=mapping.text)
                taken = self._readings(mapping, parts, contents[mapping.text], arrival_us, errors)
            except LedgerError as error:
                errors.append(sparkplug_error(topic) or error)
                continue
            items += taken
            if mapping.optional:
                self._absences.note(mapping, has_value=bool(taken))
            if taken and not message.redelivered:
                newest = taken[-1]
                self._clocks.note((newest.twin, newest.name), stated_microseconds(newest.time))
        self.counts["unreadable" if errors else "stored" if items else "empty"] += 1
        if any(
            looks_like_code(message.payload, is_property=not each.series)
            for each, _ in mappings
            if each.is_bare()
        ):
            errors.append(LedgerError(Code.NUMBER_AMBIGUOUS, excerpt(message.payload.decode())))
        if errors and (
            self._outbox.has_private_series or any(it.is_private() for it, _ in mappings)
        ):
            errors = [*map(_without_value, errors)]
        self._note_problems(message, errors)
        return items

    def _readings(
        self,
        mapping: ReadingMapping,
        parts: Mapping[str, str],
        content: Any,
        arrival_us: int,
        errors: list[LedgerError],
    ) -> list[Reading]:
        """Returns what a mapping takes from a message, oldest first, and adds to `errors`."""
        readings = []
        self._clocks.begin_message()
        for time_us, entry in enumerate(entries_of(mapping, content), arrival_us):
            self._arrival_us = max(self._arrival_us, time_us)
            try:
                readings.append(reading_of(mapping, parts, entry, time_us, self._clocks))
            except LedgerError as error:
                errors.append(_with_advice(error))
        readings.sort(key=lambda each: stated_microseconds(each.time))
        return readings

    def _reason_to_skip(self, message: Message, is_mapped: bool, is_undated: bool) -> str | None:
        if (message.packet_id and not self._deliveries.note(message, is_undated)) or message.copy:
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

    def _note_problems(self, message: Message, errors: Sequence[LedgerError]) -> None:
        problems = [*errors, *self._clocks.warnings]
        self._clocks.warnings.clear()
        if not message.packet_id:
            problems.append(LedgerError(Code.QOS_TOO_LOW))
        for each in {each.code: each for each in problems}.values():  # a message counts once
            self._report(message.topic, each)
        subject = _subject(message.topic)
        for code, subjects in self._named.items():
            if subject in subjects:
                self._problems.resolve(subject, code, quiet_seconds=_QUIET_SECONDS)

    def _note_flood(self, messages: Sequence[Message], behind_seconds: float) -> None:
        if behind_seconds < _FLOOD_SECONDS or len(messages) < WINDOW // 2:
            self._problems.resolve("the broker", Code.MESSAGE_FLOOD, quiet_seconds=_FLOOD_SECONDS)
            return
        topics = Counter(each.topic for each in messages)
        ((topic, count),) = topics.most_common(1)
        detail = f"the last {len(messages)} came on {len(topics)} topics"
        if count >= len(messages) * _LOUD_SHARE:
            detail = f"{count} of the last {len(messages)} came on {_subject(topic)}"
        self._problems.report("the broker", LedgerError(Code.MESSAGE_FLOOD, detail))

    def _report(self, topic: str, error: LedgerError) -> None:
        """Names only some topics for each code, so that endless topics hide no other problem."""
        subjects, subject = self._named.setdefault(error.code, set()), _subject(topic)
        if len(subjects) < _TOPICS_NAMED_MAX:
            subjects.add(subject)
        self._problems.report(subject if subject in subjects else "further topics", error)


def _without_overridden(matches: list[_Match]) -> list[_Match]:
    """Leaves out a mapping that gives no plain id, if one with a fixed twin stands in for it."""
    fixed = {(each.series, each.property) for each, _ in matches if not names_in(each.twin)}
    return [
        (each, parts)
        for each, parts in matches
        if (each.series, each.property) not in fixed or _is_twin_id(fill(each.twin, parts))
    ]


def _has_prefix(twin: str, prefix: str) -> bool:
    try:
        return escape_twin_id(twin).startswith(escape_prefix(prefix))
    except LedgerError:
        return twin.startswith(prefix)  # the answer is then reported as unreadable


def _is_twin_id(text: str) -> bool:
    try:
        names.twin_id(text)
    except LedgerError:
        return False
    return True


def _without_value(error: LedgerError) -> LedgerError:
    if error.detail.endswith(" is not a number"):
        return LedgerError(error.code, "the value is not a number")
    is_quoted = error.code in (Code.NUMBER_AMBIGUOUS, Code.BAD_VALUE, Code.SAMPLE_TOO_LARGE)
    return LedgerError(error.code) if is_quoted else error


def _with_advice(error: LedgerError) -> LedgerError:
    if error.code is not Code.BAD_TWIN_ID:
        return error
    return LedgerError(error.code, f"{error.detail}; give this topic a mapping with a fixed twin")


def _subject(topic: str) -> str:
    return f"topic {shortened(topic, 120)}"
