"""Shows how far the topics are recorded, and tries the settings. Neither changes anything."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from twinledger.client import Identity, Ledger, connect, operations
from twinledger.client.internal.writing import has_private_series, writer_of
from twinledger.connectors.mapping.remarks import destination_remark, privacy_remark
from twinledger.connectors.problems import Problem, Problems
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.plugins.kafka.clients import Cluster, Reader
from twinledger.plugins.kafka.letters import Letter, Letters
from twinledger.plugins.kafka.messages import Fault, Mapper, Message
from twinledger.plugins.kafka.partitions import missing_topic, partitions_of, survey
from twinledger.plugins.kafka.positions import PATH, Positions
from twinledger.plugins.kafka.settings import Settings, TopicMapping

_TIMEOUT_SECONDS: Final = 10.0
_REASONS_MAX: Final = 1000
_TRIED_MAX: Final = 100


@dataclass(frozen=True)
class Progress:
    """A partition, with the offset of its next message and the number of offsets from there on."""

    partition: str
    position: int
    waiting: int
    gaps: int


@dataclass
class Rejection:
    """The messages that wait with one reason; `latest` is TOPIC:PARTITION@OFFSET."""

    twin: str
    name: str
    code: str
    reason: str
    count: int = 0
    latest: str = ""


@dataclass(frozen=True)
class Status:
    """The state of a whole group, by the ledger and Kafka."""

    partitions: list[Progress]
    problems: tuple[Problem, ...]
    rejected: int
    rejections: list[Rejection]


async def read_status(cluster: Cluster, ledger: Ledger) -> Status:
    """Returns the status, whether or not a connector runs."""
    settings = cluster.settings
    letters = Letters(cluster)
    problems = Problems(lambda _: None)
    partitions = await partitions_of(cluster, settings.topics)
    for topic in sorted({*settings.topics} - {partition.topic for partition in partitions}):
        problems.report(f"topic {topic}", missing_topic(topic))
    positions = await Positions.read(ledger, settings.ledger.positions)
    logs, starts, stopped = await survey(
        cluster, ledger, positions, [*partitions, letters.partition]
    )
    progress = []
    for partition, log in logs.items():
        if error := stopped.get(partition):
            problems.report(str(partition), error)
        if position := starts.get(partition) or positions.of.get(partition):
            if position.gaps:
                problems.report(
                    str(partition),
                    LedgerError(Code.MESSAGES_LOST, position.last_gap),
                    position.gaps,
                )
            if partition != letters.partition:
                progress.append(
                    Progress(
                        str(partition),
                        position.offset,
                        max(log.stop - position.offset, 0),
                        position.gaps,
                    )
                )
    if not (start := starts.get(letters.partition)):
        return Status(progress, problems.open, 0, [])
    async with aclosing(letters.waiting(positions, start, logs[letters.partition].stop)) as waiting:
        return Status(progress, problems.open, *await _rejections(waiting))


async def waiting_letters(cluster: Cluster, ledger: Ledger) -> AsyncGenerator[Letter]:
    """Yields each rejected message that waits for a retry, the oldest first."""
    letters = Letters(cluster)
    positions = await Positions.read(ledger, cluster.settings.ledger.positions)
    logs, starts, stopped = await survey(cluster, ledger, positions, [letters.partition])
    for error in stopped.values():
        raise error
    if start := starts.get(letters.partition):
        end = logs[letters.partition].stop
        async with aclosing(letters.waiting(positions, start, end)) as waiting:
            async for _, letter, counts in waiting:
                if counts:
                    yield letter


async def _rejections(
    letters: AsyncIterator[tuple[Message, Letter, bool]],
) -> tuple[int, list[Rejection]]:
    count = 0
    rejections = dict[object, Rejection]()
    async for _, (note, _), counts in letters:
        count += counts
        for reason in note.reasons if counts else ():
            if reason in rejections or len(rejections) < _REASONS_MAX:
                entry = rejections.setdefault(reason, Rejection(*reason))
                entry.count += 1
                entry.latest = f"{note.topic}:{note.partition}@{note.offset}"
    return count, [*rejections.values()]


async def check(
    settings: Settings, identity: Identity
) -> AsyncGenerator[tuple[str, str | LedgerError]]:
    """Yields each thing that it tried, with a remark or an error. It does not join the group."""
    cluster: Cluster | None = None
    try:
        await (trial := Cluster(settings)).id()
        cluster = trial
        yield "Kafka", f"{', '.join(settings.cluster.brokers)} accepts the connector"
        for topic in settings.topics:
            yield f"topic {topic}", await _outcome(_check_topic(cluster, topic))
        yield f"topic {settings.rejected_topic}", await _outcome(_check_letters(cluster))
    except LedgerError as error:
        yield "Kafka", error
    try:
        async with connect(
            profile=settings.ledger.profile, identity=identity, timeout_seconds=_TIMEOUT_SECONDS
        ) as ledger:
            await ledger.consortium()
            yield "the ledger", f"accepts {identity.name}"
            yield "the positions", await _outcome(_check_positions(settings, cluster, ledger))
            for mapping in settings.readings:
                yield mapping.topic, await _outcome(_check_mapping(settings, ledger, mapping))
    except LedgerError as error:
        yield "the ledger", error


async def _outcome(remark: Awaitable[str]) -> str | LedgerError:
    try:
        return await remark
    except LedgerError as error:
        return error


async def _check_topic(cluster: Cluster, topic: str) -> str:
    """Maps the latest messages of its longest partition."""
    if not (logs := await cluster.logs(await partitions_of(cluster, [topic]))):
        raise missing_topic(topic)
    partition = max(logs, key=lambda partition: len(logs[partition]))
    offsets = logs[partition][-_TRIED_MAX:]
    tried = 0
    errors = list[LedgerError]()
    mapper = Mapper(cluster.settings, Problems(lambda _: None))
    async with aclosing(Reader(cluster, {partition: offsets.start})) as reader:
        while isinstance(message := await reader.next(), Message) and message.offset in offsets:
            tried += 1
            errors += [
                item.error for _, item, _ in mapper.items(message, 0) if isinstance(item, Fault)
            ][:1]
    if tried and len(errors) == tried:
        raise errors[-1]
    fitting = f"the mappings read {tried - len(errors)} of {tried} recent messages"
    return f"has {plural(len(logs), 'partition')}; {fitting if tried else 'no message to try'}"


async def _check_letters(cluster: Cluster) -> str:
    letters = Letters(cluster)
    copy_all = cluster.settings.rejected.copy_all
    await letters.create(is_trial=True)
    if not await letters.exists():
        return "will be created for rejected messages"
    if copy_all or await letters.compaction_ms():
        return "takes rejected messages"
    return "takes rejected messages, but no copy of one that may be private: it is not compacted"


async def _check_positions(settings: Settings, cluster: Cluster | None, ledger: Ledger) -> str:
    positions = await Positions.read(ledger, twin_id := settings.ledger.positions)
    trial = operations.update_twin(twin_id, set={f"{PATH}/check": ""})
    await writer_of(ledger).sender.simulate([trial], None)
    if cluster:
        partitions = await partitions_of(cluster, settings.topics)
        result = await survey(cluster, ledger, positions, partitions)
        for partition, error in result.stopped.items():
            raise LedgerError(error.code, f"{partition}: {error.detail}", next_step=error.next_step)
    return f"are kept in {twin_id}"


async def _check_mapping(settings: Settings, ledger: Ledger, mapping: TopicMapping) -> str:
    is_private = mapping.is_private() or settings.recording.is_private()
    if is_private and not await has_private_series(writer_of(ledger).session):
        raise Feature.PRIVATE_SERIES.missing()
    privacy = privacy_remark(mapping, settings.recording, settings.readings)
    return await destination_remark(ledger, mapping) + privacy
