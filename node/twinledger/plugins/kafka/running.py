"""Runs the connector. After any failure it connects anew, and begins at the ledger's positions.

It is in its group only while it reaches the ledger, so others take over from one that does not.
"""

import asyncio
import logging
import random
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import aclosing
from dataclasses import replace
from functools import cache
from typing import Final, NoReturn

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from twinledger.client import Identity, Ledger, connect
from twinledger.connectors.courier import LEDGER
from twinledger.connectors.metrics import problems_metric, serving_metrics
from twinledger.connectors.problems import Problem, Problems
from twinledger.core.ledger.deferred import import_deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.kafka.batch import Batch
from twinledger.plugins.kafka.clients import POLL_SECONDS, Cluster, Member, Reader
from twinledger.plugins.kafka.delivery import Delivery
from twinledger.plugins.kafka.erasure import Eraser
from twinledger.plugins.kafka.letters import Letters
from twinledger.plugins.kafka.messages import Mapper, Message, without_value
from twinledger.plugins.kafka.partitions import (
    Survey,
    group_remark,
    missing_topic,
    register,
    survey,
)
from twinledger.plugins.kafka.positions import Outdated, Partition, Positions
from twinledger.plugins.kafka.settings import Settings
from twinledger.system.rpc import RETRYABLE, end_if_cancelled

_KAFKA: Final = "Kafka"
_PREFIX: Final = "twinledger_kafka_"
_TIMEOUT_SECONDS: Final = 20.0
_PAUSE_SECONDS_MIN: Final = 0.1
_PAUSE_SECONDS_MAX: Final = 10.0
_REVIEW_SECONDS: Final = 15.0
_QUIET_SECONDS: Final = 600.0
_OUTDATED_MAX: Final = 8
"""The number of fresh starts in a row that a rebalance no longer explains."""
_SLICE: Final = 1000
"""The number of messages after which other tasks get a turn."""
_OF_SETTINGS: Final = (Code.KAFKA_REFUSED, Code.CONFIG_INVALID, Code.POSITION_UNUSABLE)
_DISPUTED: Final = LedgerError(
    Code.READINGS_DELAYED,
    message="It waits, because another connector of the group has other mappings for this topic.",
    next_step="Only one of them gets each message, so give all the same [[readings]].",
)
_REMAPPED: Final = (
    "%s was recorded with other mappings until now. Each message is read only once, so keep all"
    " mappings of a topic in one file."
)

_logger = logging.getLogger(__name__)


class Connector:
    """One member of the group.

    Attributes:
        messages: The messages of finished batches, by outcome.
        readings: The readings by outcome.
        share: Its partitions; None while it has no share, not even an empty one.
        lag: How many of their offsets were not settled at the latest review.
        gaps: How many gaps they have ever had.
        failures: How often in a row it has had to begin again.
        awaited: The topics that it has ever found missing.
    """

    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        on_problem: Callable[[Problem], None],
        on_assigned: Callable[[list[str]], None],
    ) -> None:
        self.settings = settings
        self._identity = identity
        self._on_assigned = on_assigned
        self.problems = Problems(on_problem)
        self.mapper = Mapper(settings, self.problems)
        self.messages = Counter(recorded=0, rejected=0, empty=0)
        self.readings = Counter(recorded=0, rejected=0, discarded=0)
        self.share: frozenset[Partition] | None = None
        self.lag = self.gaps = self.failures = 0
        self.warn_once = cache(_logger.warning)
        self.awaited = set[str]()
        self._announced: frozenset[Partition] | None = None

    async def run(self) -> NoReturn:
        """Runs until it is cancelled. Raises only for wrong settings, before its first share."""
        import_deferred()
        listen = self.settings.metrics.listen
        async with serving_metrics(listen, None, self._metrics, self._why_not_ready):
            while True:
                try:
                    await self._connect()
                except LedgerError as error:
                    end_if_cancelled()
                    if self._announced is None and error.code in _OF_SETTINGS:
                        raise
                    self.share = None
                    self._report(error)
                await self.pause()

    async def _connect(self) -> None:
        cluster = Cluster(self.settings)
        profile = self.settings.ledger.profile
        await cluster.id()
        async with connect(
            profile=profile, identity=self._identity, timeout_seconds=_TIMEOUT_SECONDS
        ) as ledger:
            await Positions.read(ledger, self.settings.ledger.positions)
            await Letters(cluster).create()
            async with aclosing(Member(cluster)) as member:
                await _Connection(self, cluster, member, ledger).run()

    async def pause(self) -> None:
        """Waits after a failure; for a random time, since two connectors can fail each other."""
        seconds = min(_PAUSE_SECONDS_MIN * 2 ** min(self.failures, 10), _PAUSE_SECONDS_MAX)
        self.failures += 1
        await asyncio.sleep(random.uniform(seconds / 2, seconds))  # noqa: S311 - no secret

    def note_share(self, share: frozenset[Partition] | None) -> None:
        """Notes the partitions that it reads from now on."""
        self.share = share
        if share is not None and share != self._announced:
            self._announced = share
            self._on_assigned([*map(str, sorted(share))])

    def note_health(self) -> None:
        """Ends the problems that held up all messages."""
        self.failures = 0
        self.problems.resolve(_KAFKA)
        self.problems.resolve(LEDGER)

    def _report(self, error: LedgerError) -> None:
        if error.code in RETRYABLE or error.code is Code.EXPIRED:
            step = "If this lasts, check the nodes and the network. The messages wait in Kafka."
            error = LedgerError(Code.READINGS_DELAYED, error.summary, next_step=step)
        is_of_kafka = error.code in (Code.KAFKA_UNAVAILABLE, Code.KAFKA_REFUSED)
        self.problems.report(_KAFKA if is_of_kafka else LEDGER, without_value(error))

    def _why_not_ready(self) -> str:
        return "it has not joined its group" if self.share is None else ""

    def _metrics(self) -> Iterator[Metric]:
        for name, text, value in (
            (
                "connected",
                "1 while it has Kafka, the ledger and its group.",
                self.share is not None,
            ),
            ("partitions", "Its share of the partitions.", len(self.share or ())),
            ("lag", "Offsets of its partitions that are not settled.", self.lag),
            ("gaps", "How often Kafka has deleted unread messages of its partitions.", self.gaps),
        ):
            yield GaugeMetricFamily(_PREFIX + name, text, value)
        for name, counts in (("messages", self.messages), ("readings", self.readings)):
            metric = CounterMetricFamily(_PREFIX + name, f"Settled {name}.", labels=["outcome"])
            for outcome, count in counts.items():
                metric.add_metric([outcome], count)
            yield metric
        yield problems_metric(_PREFIX, self.problems.open)


class _Connection:
    """The connector's work for as long as Kafka and the ledger both answer."""

    _positions: Positions

    def __init__(
        self, connector: Connector, cluster: Cluster, member: Member, ledger: Ledger
    ) -> None:
        self._connector = connector
        self._cluster = cluster
        self._member = member
        self._ledger = ledger
        self._settings, self._problems = connector.settings, connector.problems
        self._twin_id = self._settings.ledger.positions
        self._letters = Letters(cluster)
        self._eraser = Eraser(cluster, ledger)
        self._delivery = Delivery(
            ledger, self._settings.recording, self._letters, self._problems, connector.readings
        )
        self._share: frozenset[Partition] | None = None
        self._stopped: dict[Partition, LedgerError] = {}
        self._followed: Collection[Partition] = ()
        self._disputed = set[Partition]()
        self._review_at = 0.0

    async def run(self) -> NoReturn:
        while True:
            try:
                await self._follow(await self._begin())
            except Outdated:
                if self._connector.failures >= _OUTDATED_MAX:
                    raise
                await self._connector.pause()

    async def _begin(self) -> dict[Partition, int]:
        """Returns the offsets from which to read its share."""
        self._share = self._member.partitions
        positions = self._positions = await Positions.read(self._ledger, self._twin_id)
        await register(self._cluster, self._ledger, positions, self._connector.awaited)
        result = await survey(self._cluster, self._ledger, positions, self._share or ())
        for partition, start in result.starts.items():
            if start.gaps > (positions.of[partition].gaps if partition in positions.of else 0):
                self._problems.resolve(str(partition))  # so that each gap is printed
                self._problems.report(
                    str(partition), LedgerError(Code.MESSAGES_LOST, start.last_gap)
                )
        await result.commit(positions)
        await self._claim(result)
        await result.commit(positions)
        for partition in result.starts:
            self._problems.resolve(str(partition), Code.POSITION_UNUSABLE)
        self._stopped, self._followed = result.stopped, result.starts.keys()
        await self._review()
        self._connector.note_share(self._share)
        return {partition: start.offset for partition, start in result.starts.items()}

    async def _claim(self, result: Survey) -> None:
        """New mappings wait for the old connectors to end.

        Otherwise each would miss some messages.
        """
        settings, starts = self._settings, result.starts
        claims = {topic: settings.claim(topic) for topic in settings.topics}
        changed = {
            partition
            for partition, start in starts.items()
            if start.claim != claims[partition.topic]
        }
        disputed = await self._member.disputed(changed)
        for partition in self._disputed - disputed:
            self._problems.resolve(str(partition), _DISPUTED.code)
        for topic in {
            partition.topic for partition in changed - disputed if starts[partition].claim
        }:
            self._connector.warn_once(_REMAPPED, topic)
        for partition in disputed:
            result.stopped[partition] = _DISPUTED
            del starts[partition]
        for partition, start in starts.items():
            starts[partition] = replace(start, group=settings.group, claim=claims[partition.topic])
        self._disputed = disputed

    async def _follow(self, offsets: dict[Partition, int]) -> None:
        """Records batch after batch, until its share changes."""
        mapper, seconds = self._connector.mapper, self._settings.recording.max_age_seconds
        mapper.forget_times()
        batch = Batch(self._positions, mapper)
        due_at = time.monotonic() + seconds
        async with aclosing(Reader(self._cluster, offsets)) as reader:
            while self._member.partitions in (None, self._share):
                self._member.check()
                await asyncio.sleep(0 if (has_more := _fill(batch, reader)) else POLL_SECONDS)
                now = time.monotonic()
                # A backlog goes in full batches, which cost far less for each message.
                if batch.is_full or (now >= due_at and batch.partitions and not has_more):
                    await self._send(batch)
                    batch = Batch(self._positions, mapper)
                    due_at = now + seconds
                if now >= self._review_at:
                    if await self._member.disputed(self._disputed) != self._disputed:
                        return
                    await self._compare_positions()
                    await self._review()
                    if not batch.partitions and self._share is not None:
                        self._connector.note_health()

    async def _send(self, batch: Batch) -> None:
        await self._require_same_topics(batch.partitions)
        await self._delivery.send(batch)
        self._connector.messages.update(batch.counts)
        self._connector.note_health()
        self._publish()

    def _publish(self) -> None:
        offsets = {partition: self._positions.of[partition].offset for partition in self._followed}
        self._member.publish(offsets, group_remark(self._ledger, self._twin_id))

    async def _require_same_topics(self, partitions: Collection[Partition]) -> Collection[str]:
        """A reader would go on at its offset in a topic that was made again. Returns all topics."""
        topics = await self._cluster.topics(self._settings.topics)
        for partition in partitions:
            expected = (
                self._positions.of[partition].topic_id if partition in self._followed else None
            )
            if expected != (topics[partition.topic].id if partition.topic in topics else None):
                raise Outdated(f"the topic {partition.topic} was deleted or made again")
        return topics

    async def _compare_positions(self) -> None:
        """Notices a move by an operator, or a false receipt, also while no message comes."""
        own = self._positions
        present = await Positions.read(self._ledger, self._twin_id)
        if any(
            present.tokens.get(partition) != own.tokens.get(partition)
            for partition in self._share or ()
        ):
            raise Outdated("another connector records the same partition")
        self._positions.of |= present.of
        self._positions.tokens |= present.tokens

    async def _review(self) -> None:
        """Does what no message prompts: problems, figures and erasures."""
        problems, positions = self._problems, self._positions.of
        topics = await self._require_same_topics({*(self._share or ())} - self._stopped.keys())
        for topic in self._settings.topics:
            if topic in topics:
                problems.resolve(f"topic {topic}", Code.KAFKA_UNAVAILABLE)
            else:
                self._connector.awaited.add(topic)
                problems.report(f"topic {topic}", missing_topic(topic))
        for partition, error in self._stopped.items():
            problems.report(str(partition), error)
        logs = await self._cluster.logs(self._followed)
        self._connector.lag = sum(max(logs[log].stop - positions[log].offset, 0) for log in logs)
        self._connector.gaps = sum(positions[log].gaps for log in logs)
        if not topics or Partition(min(topics), 0) in (self._share or ()):  # one is enough
            await self._review_letters()
        for problem in problems.open:
            problems.resolve(problem.subject, problem.code, quiet_seconds=_QUIET_SECONDS)
        self._publish()
        self._review_at = time.monotonic() + _REVIEW_SECONDS

    async def _review_letters(self) -> None:
        subject = f"topic {self._letters.partition.topic}"
        if count := await self._eraser.sweep(self._positions):
            error = LedgerError(Code.SERIES_ERASED, "copies of rejected messages were destroyed")
            self._problems.report(subject, error, count)
        position = self._positions.of.get(self._letters.partition)
        if position and position.offset < (await self._letters.log()).start:
            self._problems.report(subject, LedgerError(Code.READINGS_DISCARDED))


def _fill(batch: Batch, reader: Reader) -> bool:
    """Adds at most `_SLICE` of the arrived messages, and returns whether more may wait."""
    for _ in range(_SLICE):
        if batch.is_full or (event := reader.take()) is None:
            return batch.is_full
        if isinstance(event, Message):
            batch.add(event)
        elif event.offset > batch.positions.of[Partition(*event[:2])].offset:
            # Passes the markers of transactions, whose later deletion would look like a gap.
            batch.reach(event[:2], event.offset)
    return True
