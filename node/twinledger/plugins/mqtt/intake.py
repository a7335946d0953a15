"""Stores the broker's messages in the outbox, and only then acknowledges them.

So a crash loses nothing, but the broker sends again what was stored and not yet acknowledged. The
outbox knows a reading with a time of its own as a repeat. Any other message is known by its packet
id and digest, which are stored in the same commit as its readings. So is a message
that cannot be used, which is stored as it came.

The flag DUP should mark such a message, but aedes never sets it. So at the start of a connection
an unmarked one is compared too, with those whose acknowledgement may not have reached the broker.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NoReturn

from twinledger.client import Value
from twinledger.connectors import Answer, Outbox, Reading, Unusable
from twinledger.connectors.mapping.clocks import Clocks
from twinledger.core.inputs.times import stated_microseconds
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_prefix, escape_twin_id
from twinledger.core.ledger.untrusted import shortened
from twinledger.plugins.mqtt.absences import Absences
from twinledger.plugins.mqtt.contents import (
    Match,
    Share,
    matches_of,
    shares_of,
    unusable_of,
    without_value,
)
from twinledger.plugins.mqtt.origins import digest_of
from twinledger.plugins.mqtt.payloads import answer_of, content_of
from twinledger.plugins.mqtt.session import WINDOW, Message, Session
from twinledger.plugins.mqtt.settings import Settings

_Item = Reading | Answer | Unusable

OUTCOMES: Final = (
    "stored",
    "redelivered",
    "retained",
    "unmapped",
    "unreadable",
    "own",
    "empty",
    "ignored",
)
"""All that can become of a message."""

_COUNT: Final = "mqtt/count"
_CONFIRMED: Final = "mqtt/confirmed"
_REMEMBERED: Final = 30_000
"""For how many messages a packet id stays known. That must be fewer than the 65,535 after which
ids return, and more than a broker leaves unacknowledged: Mosquitto 2.0 exceeds `WINDOW`."""
_OPENING: Final = 100
"""The number of new messages on a connection after which the broker's redeliveries are over."""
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

    def note(self, message: Message, items: Sequence[_Item], *, is_undated: bool) -> None:
        """Counts a message. It remembers one whose repeat the outbox would not recognise."""
        if not message.packet_id:
            return
        if is_undated or (items and isinstance(items[-1], Unusable)):
            digest = digest_of(message.topic, message.payload)
            self._unstored[f"mqtt/{message.packet_id}"] = [self.count, digest]
            self.latest = self.count + 1
            self._opening_left -= 1
        self.count += 1

    def take_marks(self) -> dict[str, Value]:
        """Returns the marks that must be stored with the messages noted since the last call."""
        marks = self._unstored
        self._unstored = {}
        return marks | {_COUNT: self.count, _CONFIRMED: self.confirmed}

    def is_stored(self, message: Message) -> bool:
        """Returns whether a message is one that it remembers, and has come again."""
        if message.redelivered:
            self._opening_left = 0  # this broker sets DUP
        if not message.packet_id or not (message.redelivered or self._opening_left > 0):
            return False
        key = f"mqtt/{message.packet_id}"
        digest = digest_of(message.topic, message.payload)
        match self._unstored.get(key) or self._outbox.mark(key):
            case [int(count), earlier] if earlier == digest and self.count - count < _REMEMBERED:
                return message.redelivered or count in self._unconfirmed
        return False


def confirmed_digests(outbox: Outbox, keys: Iterable[str]) -> Iterator[str]:
    """Yields those marks that have the digest of a message which the broker will not repeat."""
    confirmed = int(str(outbox.mark(_CONFIRMED) or 0))
    for key in (key for key in keys if key.removeprefix("mqtt/").isdecimal()):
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
        self._settings = settings
        self._outbox = outbox
        self._problems = outbox.problems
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
        """Returns when all that the messages hold is on disk. Bad ones are kept and reported."""
        items: list[_Item] = []
        for message in messages:
            if len(items) >= _PUT_ITEMS:
                await self._outbox.put(items, marks=self._take_marks())
                items = []
            items += self._take(message)
        await self._outbox.put(items, marks=self._take_marks())

    def _take_marks(self) -> dict[str, Value]:
        return self._deliveries.take_marks() | self._absences.take_marks()

    def _take(self, message: Message) -> list[_Item]:
        """Returns the new items of a message, and counts its outcome."""
        topic = message.topic
        matches = matches_of(self._settings, topic)
        answered = {
            parts["twin"]
            for publication in self._settings.publish
            if publication.answers and (parts := publication.answers.match(topic))
            if _has_prefix(parts["twin"], publication.prefix)
        }
        self.heard.update(mapping.topic.filter for mapping, _ in matches)
        if self._deliveries.is_stored(message):
            self.counts["redelivered"] += 1
            return []
        items: list[_Item] = []
        if message.copy:
            self.counts["redelivered"] += 1
        elif not (matches or answered):
            items = self._take_unmapped(message)
        elif message.retained:
            self.counts["retained"] += 1
        else:
            items = self._take_mapped(message, matches, answered)
        # A local time in the hour that repeats may be read differently when it comes again.
        is_undated = any(not mapping.time_at or mapping.time_zone for mapping, _ in matches)
        self._deliveries.note(message, items, is_undated=is_undated or bool(answered))
        return items

    def _take_unmapped(self, message: Message) -> list[_Item]:
        topic = message.topic
        if any(pattern.match(topic) for pattern in self._settings.outgoing):
            self.counts["own"] += 1
            return []
        if self._settings.broker.ignores(topic):
            self.counts["ignored"] += 1
            return []
        self.counts["unmapped"] += 1
        self._report(topic, error := LedgerError(Code.TOPIC_UNMAPPED))
        if message.retained:  # the broker keeps it, and sends it again at each subscription
            return []
        return [unusable_of(topic, message.payload, self._next_arrival_us(), error, ())]

    def _take_mapped(
        self, message: Message, matches: Sequence[Match], answered: Iterable[str]
    ) -> list[_Item]:
        topic = message.topic
        payload = message.payload
        arrival_us = self._next_arrival_us()
        items: list[_Item] = []
        errors: list[LedgerError] = []
        try:
            items += [answer_of(twin_id, content_of(payload)) for twin_id in answered]
        except LedgerError as error:
            errors.append(error)
        shares = shares_of(matches, topic, payload, arrival_us, self._clocks)
        for share in shares:
            items += self._readings(share, message, arrival_us)
            errors += share.errors
        self.counts["unreadable" if errors else "stored" if items else "empty"] += 1
        if errors and self._may_be_private(matches):
            errors = [*map(without_value, errors)]
        if errors:
            items.append(unusable_of(topic, payload, arrival_us, errors[0], shares))
        self._note_problems(message, errors)
        return items

    def _may_be_private(self, matches: Sequence[Match]) -> bool:
        return self._outbox.has_private_series or any(
            mapping.is_private() for mapping, _ in matches
        )

    def _readings(self, share: Share, message: Message, arrival_us: int) -> list[Reading]:
        """Returns what a mapping has taken from a message, oldest first, and notes its times."""
        if share.readings is None:
            return []
        readings = share.oldest_first()
        last_index = max(share.readings, default=0) + len(share.errors)
        self._arrival_us = max(self._arrival_us, arrival_us + last_index)
        if share.match.mapping.optional:
            self._absences.note(share.match.mapping, has_value=bool(readings))
        if readings and not message.redelivered:
            newest = readings[-1]
            self._clocks.note((newest.twin, newest.name), stated_microseconds(newest.time))
        return readings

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
        for error in {
            problem.code: problem for problem in problems
        }.values():  # a message counts once
            self._report(message.topic, error)
        subject = _subject(message.topic)
        for code, subjects in self._named.items():
            if subject in subjects:
                self._problems.resolve(subject, code, quiet_seconds=_QUIET_SECONDS)

    def _note_flood(self, messages: Sequence[Message], behind_seconds: float) -> None:
        if behind_seconds < _FLOOD_SECONDS or len(messages) < WINDOW // 2:
            self._problems.resolve("the broker", Code.MESSAGE_FLOOD, quiet_seconds=_FLOOD_SECONDS)
            return
        topics = Counter(message.topic for message in messages)
        ((topic, count),) = topics.most_common(1)
        detail = f"the last {len(messages)} came on {len(topics)} topics"
        if count >= len(messages) * _LOUD_SHARE:
            detail = f"{count} of the last {len(messages)} came on {_subject(topic)}"
        self._problems.report("the broker", LedgerError(Code.MESSAGE_FLOOD, detail))

    def _report(self, topic: str, error: LedgerError) -> None:
        """Reports a problem. Few topics are named per code, so that they hide no other problem."""
        subjects = self._named.setdefault(error.code, set())
        subject = _subject(topic)
        if len(subjects) < _TOPICS_NAMED_MAX:
            subjects.add(subject)
        self._problems.report(subject if subject in subjects else "further topics", error)


def _has_prefix(twin: str, prefix: str) -> bool:
    try:
        return escape_twin_id(twin).startswith(escape_prefix(prefix))
    except LedgerError:
        return twin.startswith(prefix)  # the answer is then reported as unreadable


def _subject(topic: str) -> str:
    return f"topic {shortened(topic, 120)}"
