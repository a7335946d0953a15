"""Wraps the Kafka library's clients, which work in threads and are polled from the event loop.

The member of the group reads nothing, and a reader is in no group. So a slow ledger causes no
rebalance, and no rebalance or committed offset moves a reader.
"""

import asyncio
import hashlib
import threading
import zlib
from collections import deque
from collections.abc import AsyncGenerator, Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import aclosing, closing
from typing import Any, Final, NamedTuple

from confluent_kafka import (
    OFFSET_END,
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    ConfigResource,
    NewTopic,
    OffsetSpec,
)

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.kafka.messages import Message
from twinledger.plugins.kafka.positions import Outdated, Partition
from twinledger.plugins.kafka.settings import ClusterSection, Settings
from twinledger.system.files.text import as_utf8
from twinledger.system.files.user_files import read_file

POLL_SECONDS: Final = 0.02
_TIMEOUT_SECONDS: Final = 10
_CLOSE_SECONDS: Final = 3.0
_COORDINATOR_ATTEMPTS: Final = 20
_TAKEN_MAX: Final = 500
_REFUSALS: Final = ("_SSL", "AUTHENTICATION", "AUTHORIZATION", "SASL")


class Topic(NamedTuple):
    """A topic as the cluster has it now. Its public `id` is a digest of Kafka's."""

    id: str
    partitions: int


class End(NamedTuple):
    """A reader has had all committed messages of a partition before this offset."""

    topic: str
    partition: int
    offset: int


def _error_of(error: KafkaError, subject: str = "") -> LedgerError:
    is_refusal = any(refusal in error.name() for refusal in _REFUSALS)
    is_refusal |= "SSL alert number" in error.str()  # TLS 1.3 refuses a client after the handshake
    code = Code.KAFKA_REFUSED if is_refusal else Code.KAFKA_UNAVAILABLE
    return LedgerError(code, f"{subject}: {error.str()}" if subject else error.str())


def _configuration(cluster: ClusterSection) -> dict[str, Any]:
    protocol = "ssl" if cluster.tls else "plaintext"
    options: dict[str, Any] = {
        "bootstrap.servers": ",".join(cluster.brokers),
        "client.id": "twinledger",
        "security.protocol": f"sasl_{protocol}" if cluster.username else protocol,
        "allow.auto.create.topics": False,
        "enable.metrics.push": False,
        "log_level": 0,
        "reconnect.backoff.max.ms": 2000,
        "socket.keepalive.enable": True,
        "topic.metadata.refresh.interval.ms": 10_000,
    }
    key = cluster.key or cluster.certificate
    for name, file in {
        "ca": cluster.ca_file,
        "certificate": cluster.certificate,
        "key": key,
    }.items():
        if file:
            read_file(file, Code.CONFIG_INVALID)  # the library's error does not name the file
            options[f"ssl.{name}.location"] = str(file)
    if cluster.password_file:
        password = as_utf8(read_file(cluster.password_file, Code.CONFIG_INVALID))
        options["sasl.password"] = password.decode(errors="replace").rstrip("\r\n")
        options |= {"sasl.username": cluster.username, "sasl.mechanism": cluster.mechanism}
    return options


class Cluster:
    """Asks and writes to the brokers. Its calls raise KAFKA_UNAVAILABLE or KAFKA_REFUSED."""

    def __init__(self, settings: Settings) -> None:
        """Reads the certificates and the password, or raises CONFIG_INVALID."""
        self.settings = settings
        self._options = _configuration(settings.cluster)
        errors = self._errors = deque[KafkaError](maxlen=16)
        self._admin = self._client(AdminClient, {"error_cb": errors.append})
        self._producer: Any = None
        self.salts: dict[str, str] = {}
        """Kafka's random id of each topic that `topics` has returned."""

    def _client(self, kind: Callable[[dict[str, Any]], Any], options: dict[str, Any]) -> Any:
        try:
            return kind(self._options | options)
        except KafkaException as error:
            raise LedgerError(Code.CONFIG_INVALID, f"cluster: {error.args[0].str()}") from None

    def consumer(self, options: dict[str, Any]) -> Any:
        """Returns a new consumer, which commits nothing by itself."""
        own = {"group.id": self.settings.group, "enable.auto.commit": False}
        return self._client(Consumer, own | options)

    async def _answer(self, future: Future[Any], subject: str = "", *absent: int) -> Any:
        """Returns None for the errors in `absent`. A failed login does not wait for the timeout."""
        cause, pause_seconds = None, 0.001
        while not future.done():
            await asyncio.sleep(pause_seconds)
            pause_seconds = min(2 * pause_seconds, POLL_SECONDS)
            self._admin.poll(0)
            while self._errors:
                if (event := self._errors.popleft()).name() != "_ALL_BROKERS_DOWN":
                    cause = _error_of(event)
                    if cause.code is Code.KAFKA_REFUSED:
                        raise cause
        try:
            return future.result()
        except KafkaException as error:
            if error.args[0].code() in absent:
                return None
            raise cause or _error_of(error.args[0], subject) from None

    async def id(self) -> str:
        """Returns the cluster's id."""
        answer = await self._answer(self._admin.describe_cluster(request_timeout=_TIMEOUT_SECONDS))
        return str(answer.cluster_id or "")

    async def topics(self, names: Iterable[str]) -> dict[str, Topic]:
        """Returns the topics of `names` that exist."""
        wanted = TopicCollection(sorted({*names}))
        topics = {}
        futures = self._admin.describe_topics(wanted, request_timeout=_TIMEOUT_SECONDS)
        for name, future in futures.items():
            if answer := await self._answer(future, name, KafkaError.UNKNOWN_TOPIC_OR_PART):
                salt = self.salts[name] = str(answer.topic_id)
                digest = hashlib.blake2b(salt.encode(), digest_size=10).hexdigest()
                topics[name] = Topic(digest, len(answer.partitions))
        return topics

    async def logs(self, partitions: Collection[Partition]) -> dict[Partition, range]:
        """Returns the offsets that each partition has, those of open transactions included."""
        bounds: dict[Partition, list[int]] = {partition: [] for partition in partitions}
        ends = OffsetSpec.earliest(), OffsetSpec.latest()  # type: ignore[no-untyped-call]
        for which in ends if partitions else ():
            wanted = {TopicPartition(*partition): which for partition in partitions}
            futures = self._admin.list_offsets(
                wanted,
                isolation_level=IsolationLevel.READ_UNCOMMITTED,
                request_timeout=_TIMEOUT_SECONDS,
            )
            for key, future in futures.items():
                partition = Partition(key.topic, key.partition)
                bounds[partition].append((await self._answer(future, str(partition))).offset)
        return {partition: range(*offsets) for partition, offsets in bounds.items()}

    async def group_remarks(self, partitions: Collection[Partition]) -> dict[Partition, str]:
        """Returns the text that was committed with each offset of the group."""

        def ask() -> Any:
            # The admin client's call for this crashes while the group has no coordinator.
            with closing(self.consumer({})) as consumer:
                return consumer.committed(
                    [TopicPartition(*partition) for partition in partitions], _TIMEOUT_SECONDS
                )

        for attempts_left in reversed(range(_COORDINATOR_ATTEMPTS)):
            try:
                offsets = await asyncio.to_thread(ask)
                break
            except KafkaException as error:
                if not (attempts_left and "COORDINATOR" in error.args[0].name()):
                    raise _error_of(error.args[0], f"group {self.settings.group}") from None
            await asyncio.sleep(_TIMEOUT_SECONDS / _COORDINATOR_ATTEMPTS)
        return {
            Partition(offset.topic, offset.partition): offset.metadata or "" for offset in offsets
        }

    async def members(self) -> list[str]:
        """Returns the client ids in the group. Only a member asks, as it needs a coordinator."""
        group = self.settings.group
        futures = self._admin.describe_consumer_groups([group], request_timeout=_TIMEOUT_SECONDS)
        return [member.client_id for member in (await self._answer(futures[group], group)).members]

    async def create(self, topic: str, options: dict[str, str], *, is_trial: bool) -> None:
        """Creates a topic with one partition, unless it exists."""
        wanted = [NewTopic(topic, 1, config=options)]
        future = self._admin.create_topics(
            wanted, validate_only=is_trial, request_timeout=_TIMEOUT_SECONDS
        )[topic]
        await self._answer(future, f"creating {topic}", KafkaError.TOPIC_ALREADY_EXISTS)
        for _ in range(0 if is_trial else int(_TIMEOUT_SECONDS / POLL_SECONDS)):
            if await self.topics([topic]):  # the controller answers before the brokers know it
                break
            await asyncio.sleep(POLL_SECONDS)

    async def options_of(self, topic: str) -> dict[str, str]:
        """Returns a topic's configuration; nothing if the cluster does not tell."""
        wanted = ConfigResource("topic", topic)
        future = self._admin.describe_configs([wanted], request_timeout=_TIMEOUT_SECONDS)[wanted]
        untold = KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError._UNSUPPORTED_FEATURE  # noqa: SLF001
        entries = await self._answer(future, topic, *untold) or {}
        return {name: entry.value for name, entry in entries.items()}

    async def write(self, messages: Iterable[Message]) -> None:
        """Returns once all replicas in sync have the messages, in their order."""
        if self._producer is None:
            options = {"enable.idempotence": True, "message.timeout.ms": 30_000}
            self._producer = self._client(Producer, options | {"queue.buffering.max.messages": 0})
        results = list[KafkaError | None]()
        count = 0
        topic = ""
        try:
            for topic, partition, _, _, key, value, headers, *_ in messages:
                self._producer.produce(
                    topic,
                    value,
                    key,
                    partition,
                    headers=headers,
                    on_delivery=lambda error, _: results.append(error),
                )
                count += 1
            while len(results) < count:
                await asyncio.sleep(POLL_SECONDS)
                self._producer.poll(0)
        except KafkaException as error:
            results.append(error.args[0])
        for failure in filter(None, results):
            raise _error_of(failure, f"writing to {topic}")


async def _close(consumer: Any) -> None:
    """Without a broker, closing can take minutes. Nothing depends on its end."""
    thread = threading.Thread(target=consumer.close, daemon=True)
    thread.start()
    await asyncio.to_thread(thread.join, _CLOSE_SECONDS)


class Reader:
    """Reads the committed messages of the given partitions, each from an offset on."""

    def __init__(self, cluster: Cluster, offsets: Mapping[Partition, int]) -> None:
        self._consumer = cluster.consumer(
            {
                "isolation.level": "read_committed",
                "auto.offset.reset": "error",
                "enable.partition.eof": True,
                "enable.auto.offset.store": False,
                "check.crcs": True,
                "fetch.wait.max.ms": 100,
                "fetch.queue.backoff.ms": 20,
            }
        )
        self._consumer.assign(
            [TopicPartition(*partition, offset) for partition, offset in offsets.items()]
        )
        self._taken = deque[Any]()
        self._salts = cluster.salts

    def take(self) -> Message | End | None:
        """Returns what has arrived next, or raises `Outdated` if the log lacks the next offset."""
        if not self._taken:
            self._taken += self._consumer.consume(_TAKEN_MAX, 0)
            if not self._taken:
                return None
        event = self._taken.popleft()
        if (error := event.error()) is None:
            return Message(
                topic := event.topic(),
                event.partition(),
                event.offset(),
                event.timestamp()[1],
                event.key(),
                event.value(),
                _headers(event),
                event.leader_epoch() or 0,
                self._salts.get(topic, ""),
            )
        if error.name() == "_PARTITION_EOF":
            return End(event.topic(), event.partition(), event.offset())
        if error.name() in ("_AUTO_OFFSET_RESET", "_LOG_TRUNCATION"):
            raise Outdated(error.str())
        raise _error_of(error, event.topic() or "")

    async def next(self) -> Message | End:
        """Waits for what `take` returns."""
        for _ in range(int(3 * _TIMEOUT_SECONDS / POLL_SECONDS)):
            if event := self.take():
                if not self._taken:
                    await asyncio.sleep(0)
                return event
            await asyncio.sleep(POLL_SECONDS)
        raise LedgerError(Code.KAFKA_UNAVAILABLE, "no message arrives")

    def pause(self, partition: Partition) -> None:
        """Fetches no more of a partition."""
        self._consumer.pause([TopicPartition(*partition)])

    async def aclose(self) -> None:
        """Ends its connections."""
        self._taken.clear()
        await _close(self._consumer)


def _headers(record: Any) -> Sequence[tuple[str, bytes | None]]:
    try:
        return record.headers() or ()
    except UnicodeDecodeError, SystemError:  # a name that is not UTF-8 must not stop a partition
        return ()


async def messages_in(
    cluster: Cluster, partition: Partition, offsets: range
) -> AsyncGenerator[Message]:
    """Yields the messages that a partition has at `offsets`."""
    if offsets:
        async with aclosing(Reader(cluster, {partition: offsets.start})) as reader:
            while (event := await reader.next()).offset < offsets.stop:
                if isinstance(event, Message):
                    yield event


class Member:
    """The connector as a member of its group.

    Attributes:
        partitions: Its share; None until it has one, and during a rebalance.
    """

    def __init__(self, cluster: Cluster) -> None:
        """Its client id tells the others the digest of each topic's mappings."""
        self._cluster = cluster
        self._marks = {
            topic: (f"-{zlib.crc32(topic.encode()):08x}.", cluster.settings.claim(topic))
            for topic in cluster.settings.topics
        }
        timeout_ms = cluster.settings.cluster.session_timeout_seconds * 1000
        self.partitions: frozenset[Partition] | None = None
        self._consumer = cluster.consumer(
            {
                "client.id": "twinledger" + "".join(map("".join, self._marks.values())),
                "partition.assignment.strategy": "roundrobin",
                "session.timeout.ms": timeout_ms,
                "heartbeat.interval.ms": min(timeout_ms // 3, 3000),
            }
        )
        self._consumer.subscribe(
            cluster.settings.topics, on_assign=self._assigned, on_revoke=self._revoked
        )
        self._polling = asyncio.create_task(self._poll())

    def _assigned(self, consumer: Any, partitions: list[Any]) -> None:
        self.partitions = frozenset(
            Partition(partition.topic, partition.partition) for partition in partitions
        )
        consumer.assign([TopicPartition(*partition, OFFSET_END) for partition in self.partitions])
        consumer.pause(partitions)

    def _revoked(self, _consumer: Any, _partitions: list[Any]) -> None:
        self.partitions = None

    async def _poll(self) -> LedgerError:
        while True:
            try:
                event = self._consumer.poll(0)
            except KafkaException as failure:
                return _error_of(failure.args[0], "the group")
            error = None if event is None else event.error()
            # The connector itself reports a topic that is missing.
            if error and not any(
                code in error.name() for code in ("UNKNOWN_TOPIC", "UNKNOWN_PART")
            ):
                return _error_of(error, "the group")
            await asyncio.sleep(5 * POLL_SECONDS)

    async def disputed(self, partitions: Collection[Partition]) -> set[Partition]:
        """Returns the `partitions` for which another member has other mappings."""
        members = await self._cluster.members() if partitions else []
        topics = {
            topic
            for topic, (mark, digest) in self._marks.items()
            if any(mark in member and mark + digest not in member for member in members)
        }
        return {partition for partition in partitions if partition.topic in topics}

    def check(self) -> None:
        """Raises the error that has ended its membership, if there is one."""
        if self._polling.done():
            raise self._polling.result()

    def publish(self, offsets: Mapping[Partition, int], remark: str) -> None:
        """Commits offsets for tools that show lag, and does not wait for the outcome."""
        own = [
            TopicPartition(*partition, offsets[partition], remark)
            for partition in self.partitions or ()
            if partition in offsets
        ]
        if own:
            self._consumer.commit(offsets=own, asynchronous=True)

    async def aclose(self) -> None:
        """Leaves the group."""
        self._polling.cancel()
        await _close(self._consumer)
