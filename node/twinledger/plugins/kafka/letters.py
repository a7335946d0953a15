"""The dead-letter topic: each *letter* is a message that was set aside, with a note.

Letters are written before the position passes their messages. If that move then fails, the next
connector records those messages or sets them aside again, and the first letters must not count. So
a position names its latest *bundle* of letters, and each bundle the one before. Only those count.

A retry reads this topic like any other, with a position on the ledger.
"""

import secrets
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from pydantic import BaseModel, ValidationError

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.kafka.clients import Cluster, messages_in
from twinledger.plugins.kafka.messages import Message
from twinledger.plugins.kafka.positions import ALL, Partition, Position, Positions

REASONS_MAX: Final = 8
_NOTE: Final = "twinledger-note"
_KEY: Final = "twinledger-key"
_LETTER_BYTES_MAX: Final = 900_000
_RECORD_BYTES: Final = 1_000_000
"""The topic must take so much at once: the library's largest batch of records."""
_HEADER_BYTES: Final = 10
_FRAME_BYTES: Final = 100
_COMPACTION_MS: Final = 3_600_000
_COMPACTION_MS_MAX: Final = 7 * 24 * _COMPACTION_MS


class Reason(NamedTuple):
    """Why a reading was not recorded. The names are empty if they could not be read."""

    twin: str
    name: str
    code: str
    reason: str


class Span(NamedTuple):
    """A message's readings of one series, and the days for which their mapping keeps them, or 0."""

    twin: str
    name: str
    keep_days: int
    first_us: int
    last_us: int


class Note(BaseModel):
    """Where a message came from, and what is left to do. It has no value of the message.

    Attributes:
        settled: The labels of its readings that a retry leaves out; without a target if erased.
        spans: The series whose erasure destroys the copy.
        has_all_spans: Whether the message has no readings but those.
        private: The templates of its topic's series that had readers.
        public: The paths of the routes that had none then. Notes of release 1.2.0 list none.
        has_copy: Whether the letter has the message. Otherwise a retry reads the original.
        erased: Whether this replaces an earlier letter, to destroy its copy.
        stands_for: The offset of that letter, if it had other readings to retry; else -1.
        owner: The name of the positions, since others may share the topic.
        bundle: Its bundle.
        previous: The bundle before that.
        token: The position that was to be moved. While it stands, the bundle may yet count.
    """

    topic: str
    topic_id: str
    partition: int
    offset: int
    time_ms: int
    reasons: list[Reason]
    settled: set[str]
    spans: list[Span]
    has_all_spans: bool
    private: set[str]
    public: set[str] = set()
    has_copy: bool = True
    erased: bool = False
    stands_for: int = -1
    owner: str = ""
    bundle: str = ""
    previous: str = ""
    token: str = ""


class Letter(NamedTuple):
    """A note and its message."""

    note: Note
    message: Message


class Letters:
    """The first partition of the topic."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.partition = Partition(cluster.settings.rejected_topic, 0)
        self._counted = range(0)
        self._bytes = 0
        """Some offsets from the retry's position on, and their size."""

    async def exists(self) -> bool:
        """Returns whether Kafka has the topic."""
        return bool(await self._cluster.topics([self.partition.topic]))

    async def create(self, *, is_trial: bool = False) -> None:
        """Creates the topic, or raises CONFIG_INVALID if it exists and would lose letters."""
        if await self.exists():
            options = await self._cluster.options_of(topic := self.partition.topic)
            if int(options.get("max.message.bytes") or _RECORD_BYTES) < _RECORD_BYTES:
                detail = f"the topic {topic} takes only small messages"
                step = f"In Kafka, raise its max.message.bytes to at least {_RECORD_BYTES}."
                raise LedgerError(Code.CONFIG_INVALID, detail, next_step=step)
            if _retention(options, "ms") >= 0:
                detail = f"the topic {topic} deletes rejected messages after a time"
                step = "In Kafka, set its retention.ms to -1."
                raise LedgerError(Code.CONFIG_INVALID, detail, next_step=step)
        else:
            size = self._cluster.settings.rejected.max_mib << 20
            options = {
                "cleanup.policy": "compact,delete",
                "max.message.bytes": str(_RECORD_BYTES),
                "retention.ms": "-1",
                "retention.bytes": str(size),
                "segment.bytes": str(size // 4),
                "max.compaction.lag.ms": str(_COMPACTION_MS),
            }
            await self._cluster.create(self.partition.topic, options, is_trial=is_trial)

    async def compaction_ms(self) -> int:
        """Returns how soon Kafka destroys a letter that another has replaced; 0 if not soon."""
        options = await self._cluster.options_of(self.partition.topic)
        lag_ms = int(options.get("max.compaction.lag.ms") or 0)
        is_soon = lag_ms <= _COMPACTION_MS_MAX and "compact" in options.get("cleanup.policy", "")
        return lag_ms if is_soon else 0

    async def log(self) -> range:
        """Returns the offsets that Kafka has."""
        return (await self._cluster.logs([self.partition]))[self.partition]

    async def store(
        self,
        letters: Sequence[Letter],
        positions: Positions,
        source: Partition,
        may_be_private: bool,
    ) -> str:
        """Writes a bundle and returns its name. It makes no copy that an erasure would miss."""
        copy_all = self._cluster.settings.rejected.copy_all
        can_erase = await self.compaction_ms() > 0
        bundle = secrets.token_hex(8)
        records = []
        for number, (note, message) in enumerate(letters):
            note.bundle, note.previous = bundle, positions.of[source].letters
            note.owner, note.token = positions.name, positions.tokens[source]
            if (may_be_private or note.private) and not copy_all:
                note.has_copy &= can_erase and note.has_all_spans
            records.append(self.record_of(f"{bundle}-{number}".encode(), note, message))
        size = sum(map(_size, records))
        if source != self.partition:  # a retry passes as many as it writes
            await self._require_room(positions, size)
        await self._cluster.write(records)
        if (end := (await self.log()).stop) == self._counted.stop + len(records):
            self._counted, self._bytes = range(self._counted.start, end), self._bytes + size
        return bundle

    async def _require_room(self, positions: Positions, size: int) -> None:
        """Kafka keeps the newest bytes. Half are left for retries, erasures and other writers."""
        topic = self.partition.topic
        log = await self.log()
        if (limit := _retention(await self._cluster.options_of(topic), "bytes")) < 0:
            return
        position = positions.of.get(self.partition)
        present = await self._cluster.topics([topic])
        start = log.start
        if position and topic in present and position.topic_id == present[topic].id:
            start = max(start, position.offset)
        if start != self._counted.start or log.stop < self._counted.stop:
            self._counted = range(start, start)
            self._bytes = 0
        new = range(self._counted.stop, log.stop)
        async with aclosing(messages_in(self._cluster, self.partition, new)) as records:
            self._bytes += sum([_size(record) async for record in records])
        self._counted = range(start, log.stop)
        if self._bytes + size > limit // 2:
            text = f"Recording waits, because {topic} has no room for more rejected messages."
            step = (
                "Remove their causes and retry them, discard them, or raise the topic's"
                " retention.bytes in Kafka."
            )
            raise LedgerError(Code.SET_ASIDE_FULL, message=text, next_step=step)

    def record_of(self, key: bytes | None, note: Note, message: Message) -> Message:
        """Returns a letter as it is written."""
        headers = [*message.headers, (_KEY, message.key), (_NOTE, note.model_dump_json().encode())]
        record = Message(*self.partition, 0, 0, key, message.value, headers)
        if note.has_copy and _size(record) <= _LETTER_BYTES_MAX:
            return record
        text = note.model_copy(update={"has_copy": False, "spans": []}).model_dump_json().encode()
        return Message(*self.partition, 0, 0, key, b"", [(_KEY, None), (_NOTE, text)])

    async def read(self, offsets: range) -> AsyncGenerator[tuple[Message, Letter]]:
        """Yields each record that is a letter, whether or not it counts."""
        async with aclosing(messages_in(self._cluster, self.partition, offsets)) as records:
            async for record in records:
                if [name for name, _ in record.headers[-2:]] != [_KEY, _NOTE]:
                    continue
                *headers, (_, key), (_, text) = record.headers
                try:
                    note = Note.model_validate_json(text or b"")
                except ValidationError:  # no connector wrote it
                    continue
                message = Message(
                    note.topic,
                    note.partition,
                    note.offset,
                    note.time_ms,
                    key,
                    record.value,
                    headers,
                )
                yield record, Letter(note, message)

    async def waiting(
        self, positions: Positions, start: Position, end: int
    ) -> AsyncGenerator[tuple[Message, Letter, bool]]:
        """Yields the letters that wait for a retry, and whether each counts already or may yet.

        No others before `end` will ever count, if that was read before the positions.
        """
        offsets = range(start.offset, end)
        previous = dict[str, str]()
        replacements = dict[bytes | None, Letter | None]()
        async with aclosing(self.read(range(start.offset, (await self.log()).stop))) as letters:
            async for record, letter in letters:
                previous[letter.note.bundle] = letter.note.previous
                if letter.note.erased:
                    replacements[record.key] = letter if letter.note.stands_for in offsets else None
        counting = set[str]()
        tokens = {*positions.tokens.values()}
        for position in positions.of.values():
            bundle = position.letters
            while bundle in previous:
                counting.add(bundle)
                bundle = previous.pop(bundle)
        async with aclosing(self._replaced(offsets, replacements)) as letters:
            async for record, letter in letters:
                counts = letter.note.bundle in counting
                if start.mask_at(record.offset) != ALL and (counts or letter.note.token in tokens):
                    yield record, letter, counts

    async def _replaced(
        self, offsets: range, replacements: Mapping[bytes | None, Letter | None]
    ) -> AsyncGenerator[tuple[Message, Letter]]:
        """Yields a replacement at the offset that it stands for, so no retry takes both."""
        pending = sorted(
            filter(None, replacements.values()), key=lambda letter: -letter.note.stands_for
        )

        def before(end: int) -> Iterator[tuple[Message, Letter]]:
            while pending and pending[-1].note.stands_for < end:
                letter = pending.pop()
                record = Message(*self.partition, letter.note.stands_for, 0, None, b"", [])
                letter.note.erased, letter.note.stands_for = False, -1
                yield record, letter

        async with aclosing(self.read(offsets)) as letters:
            async for record, letter in letters:
                for earlier in before(record.offset):
                    yield earlier
                if record.key not in replacements:
                    yield record, letter
        for earlier in before(offsets.stop):
            yield earlier


def _size(record: Message) -> int:
    """Returns at least the bytes that a record takes in the log."""
    sizes = (
        _HEADER_BYTES + len(name.encode()) + len(value or b"") for name, value in record.headers
    )
    return _FRAME_BYTES + len(record.key or b"") + len(record.value or b"") + sum(sizes)


def _retention(options: Mapping[str, str], unit: str) -> int:
    """Returns beyond how many `ms` or `bytes` a topic deletes records; -1 if it does not."""
    deletes = "delete" in options.get("cleanup.policy", "")
    return int(options.get(f"retention.{unit}") or -1) if deletes else -1
