"""Records the rejected messages under the present mappings, each reading at most once.

Discarding them is the same pass, which keeps those that are not chosen and records nothing.
"""

from collections import Counter
from contextlib import aclosing
from typing import Final

from twinledger.client import Ledger
from twinledger.connectors.problems import Problems
from twinledger.connectors.readings import Row
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import first_few
from twinledger.plugins.kafka.batch import Batch
from twinledger.plugins.kafka.clients import Cluster, End, Reader
from twinledger.plugins.kafka.delivery import Delivery
from twinledger.plugins.kafka.letters import Letter, Letters, Note
from twinledger.plugins.kafka.messages import Mapper, Message
from twinledger.plugins.kafka.partitions import survey
from twinledger.plugins.kafka.positions import Outdated, Partition, Positions
from twinledger.system.consent import declared_paths

_ATTEMPTS_MAX: Final = 8
_SKIPPED_MAX: Final = 20_000
"""Reading past more messages takes longer than a new connection."""


class _Originals:
    """Reads the messages of letters without a copy. The offsets in one bundle ascend."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._reader: Reader | None = None
        self._source: tuple[Partition, str] | None = None
        self._log = range(0)
        self._latest: Message | End | None = None

    async def of(self, note: Note) -> Message | None:
        """Returns None if Kafka has deleted it."""
        partition = Partition(note.topic, note.partition)
        if self._source != (partition, note.topic_id):
            await self.aclose()
            self._source, self._log = (partition, note.topic_id), range(0)
            topic = (await self._cluster.topics([note.topic])).get(note.topic)
            if topic and topic.id == note.topic_id:
                self._log = (await self._cluster.logs([partition]))[partition]
        if note.offset not in self._log:
            return None
        latest = self._latest
        if not (self._reader and latest and 0 < note.offset - latest.offset < _SKIPPED_MAX):
            await self.aclose()
            self._reader = Reader(self._cluster, {partition: note.offset})
        while (latest := await self._reader.next()).offset < note.offset:
            pass
        self._latest = latest
        if isinstance(latest, Message) and latest[2:4] == (note.offset, note.time_ms):
            return latest
        return None

    async def aclose(self) -> None:
        if self._reader:
            await self._reader.aclose()
        self._reader = None


class Retry:
    """One pass over the letters that wait. Connectors and other retries may be running."""

    def __init__(
        self, cluster: Cluster, ledger: Ledger, problems: Problems, *, uncertain: bool
    ) -> None:
        self._cluster = cluster
        self._ledger = ledger
        self._problems = problems
        self._takes_uncertain = uncertain
        self._letters = Letters(cluster)
        self._mapper = Mapper(cluster.settings, problems)
        self._originals = _Originals(cluster)
        self._delivery = Delivery(
            ledger, cluster.settings.recording, self._letters, problems, Counter()
        )
        self._declared = declared_paths(cluster.settings.recording.public)
        self._counts = Counter(recorded=0, rejected=0, empty=0, lost=0)

    async def run(self) -> dict[str, int]:
        """Returns the number of messages by outcome."""
        end = (await self._letters.log()).stop if await self._letters.exists() else 0
        for attempts_left in reversed(range(_ATTEMPTS_MAX if end else 0)):
            try:
                async with aclosing(self._originals):
                    await self._attempt(end)
                break
            except Outdated:
                if not attempts_left:
                    raise
        return dict(self._counts)

    async def _attempt(self, end: int) -> None:
        own = self._letters.partition
        positions = await Positions.read(self._ledger, self._cluster.settings.ledger.positions)
        result = await survey(self._cluster, self._ledger, positions, [own])
        for error in result.stopped.values():
            raise error
        await result.commit(positions)
        self._mapper.forget_times()
        batch = Batch(positions, self._mapper)
        async with aclosing(self._letters.waiting(positions, positions.of[own], end)) as letters:
            async for record, letter, counts in letters:
                if counts:
                    await self._add(batch, record, letter)
                else:  # a new token makes sure that it never will
                    undecided = [
                        partition
                        for partition in positions.of
                        if positions.tokens[partition] == letter.note.token
                    ]
                    await positions.move(
                        {partition: positions.of[partition] for partition in undecided}
                    )
                if batch.is_full:
                    batch = await self._send(batch)
        batch.reach(own, end)
        await self._send(batch)

    async def _send(self, batch: Batch) -> Batch:
        await self._delivery.send(batch)
        self._counts.update(batch.counts)
        return Batch(batch.positions, self._mapper)

    async def _add(self, batch: Batch, record: Message, letter: Letter) -> None:
        note = letter.note
        if hindrance := self._hindrance(note):
            self._keep(batch, record, letter, hindrance)
            return
        message = letter.message if note.has_copy else await self._originals.of(note)
        if message is None:
            batch.counts["lost"] += 1
            error = LedgerError(Code.MESSAGES_LOST, f"offset {note.offset}, which was rejected")
            self._problems.report(str(Partition(note.topic, note.partition)), error)
        elif exposure := self._exposure(note, message):
            self._keep(batch, record, letter, exposure)
        else:
            batch.add(record, Letter(note, message))

    def _keep(self, batch: Batch, record: Message, letter: Letter, reason: LedgerError) -> None:
        self._problems.report(f"topic {letter.note.topic}", reason)
        batch.keep(record, letter)

    def _exposure(self, note: Note, message: Message) -> LedgerError | None:
        """A message that had readers publishes only what it would have then, or is declared."""
        if not note.private:
            return None
        names = set[str]()
        for route, row, _ in self._mapper.items(message, 0):
            if isinstance(row, Row) and not route.privacy and route.path not in note.public:
                names.update(row.public_names)
        unlisted = first_few(sorted(map(path_name, names - self._declared)))
        if not unlisted:
            return None
        detail = f"its messages had readers when they were rejected, and {unlisted} would be public"
        step = "Name readers for that, or list it in recording.public."
        return LedgerError(Code.CONFIG_INVALID, detail, next_step=step)

    def _hindrance(self, note: Note) -> LedgerError | None:
        if note.topic not in self._mapper.routes:
            return LedgerError(Code.CONFIG_INVALID, "no mapping has this topic any more")
        if self._takes_uncertain:
            return None
        for reason in note.reasons:
            if reason.code == Code.READING_UNCERTAIN:
                return LedgerError(Code.READING_UNCERTAIN, message=reason.reason)
        return None


class Discarding(Retry):
    """Gives up the letters whose reasons all have a code; without a code, every letter."""

    def __init__(
        self, cluster: Cluster, ledger: Ledger, problems: Problems, code: Code | None
    ) -> None:
        super().__init__(cluster, ledger, problems, uncertain=False)
        self._code = code
        self._counts["discarded"] = 0

    async def _add(self, batch: Batch, record: Message, letter: Letter) -> None:
        if self._code is None or {reason.code for reason in letter.note.reasons} == {self._code}:
            batch.counts["discarded"] += 1
        else:
            batch.keep(record, letter)
