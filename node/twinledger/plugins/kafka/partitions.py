"""Compares the ledger's positions with Kafka's logs, before any message of them is recorded."""

from collections.abc import Collection
from contextlib import aclosing
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final, NamedTuple

from twinledger.client import Ledger
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.kafka.batch import anchor_of
from twinledger.plugins.kafka.clients import Cluster, Reader, Topic
from twinledger.plugins.kafka.messages import Message
from twinledger.plugins.kafka.positions import Partition, Position, Positions
from twinledger.plugins.kafka.settings import Settings

_ONE_FILE: Final = (
    "Keep all mappings of a topic in one file. To change them and cluster.group, start once with"
    " only one of the changes."
)


class Survey(NamedTuple):
    """The partitions that exist, among those that were asked for.

    Attributes:
        logs: The offsets that Kafka has.
        starts: The position from which to go on. It is new at a first start, and after a gap.
        stopped: The reason for each partition that has none.
    """

    logs: dict[Partition, range]
    starts: dict[Partition, Position]
    stopped: dict[Partition, LedgerError]

    async def commit(self, positions: Positions) -> None:
        """Has the ledger take the positions that are new."""
        await positions.move(
            {
                partition: new
                for partition, new in self.starts.items()
                if new != positions.of.get(partition)
            }
        )


def group_remark(ledger: Ledger, twin_id: str) -> str:
    """Returns the text by which a group's offsets name the twin that they follow."""
    return f"twinledger {ledger.chain_id.hex()[:16]} {twin_id}"


def missing_topic(topic: str) -> LedgerError:
    """Returns the error for a topic that the settings name and Kafka lacks."""
    step = "Check its spelling, or create it. A running connector then finds it."
    return LedgerError(
        Code.KAFKA_UNAVAILABLE, topic, message=f"Kafka has no topic {topic}.", next_step=step
    )


async def survey(
    cluster: Cluster, ledger: Ledger, positions: Positions, partitions: Collection[Partition]
) -> Survey:
    """Finds out where each partition goes on. It changes nothing."""
    settings = cluster.settings
    cluster_id = await cluster.id()
    await _require_no_former_letters(cluster, positions)
    topics = await cluster.topics(
        [*settings.topics, *(partition.topic for partition in partitions)]
    )
    rivals = _rivals(settings, positions, topics)
    existing = [
        partition
        for partition in partitions
        if partition.topic in topics and partition.number < topics[partition.topic].partitions
    ]
    result = Survey(await cluster.logs(existing), {}, {})
    new = [partition for partition in existing if partition not in positions.of]
    remarks = await cluster.group_remarks(new) if new else {}
    if any(remarks.values()):  # another connector may have begun since the positions were read
        begun = (await Positions.read(ledger, settings.ledger.positions)).of
        remarks = {
            partition: remark for partition, remark in remarks.items() if partition not in begun
        }
    for partition, log in result.logs.items():
        first = Position(cluster_id, topics[partition.topic].id, ((log.start, 0),))
        if position := positions.of.get(partition):
            start = _continuation(position, first, log)
        elif (remark := remarks.get(partition, "")).startswith(group_remark(ledger, "")):
            start = f"its group has recorded it before, with positions in {remark.split()[-1]}"
        elif Partition(partition.topic, 0) in positions.of:  # it was added later
            start = _continuation(replace(first, steps=((0, 0),)), first, log)
        else:
            start = first
        if isinstance(start, str):
            result.stopped[partition] = LedgerError(Code.POSITION_UNUSABLE, start)
        elif group := rivals.get(partition.topic):
            detail = f"the group {group} records it with other mappings"
            error = LedgerError(Code.POSITION_UNUSABLE, detail, next_step=_ONE_FILE)
            result.stopped[partition] = error
        else:
            result.starts[partition] = start
    await _check_anchors(cluster, result)
    return result


async def register(
    cluster: Cluster, ledger: Ledger, positions: Positions, awaited: Collection[str] = ()
) -> None:
    """Gives all partitions of new topics a position, so `start` holds for no later one.

    That can take several transactions, so partition 0 comes last and marks a topic as known.
    The `awaited` topics did not exist when the connector began, so all their messages are new.
    """
    stale = await _require_no_former_letters(cluster, positions)
    await positions.move(
        {partition: replace(positions.of[partition], letters_topic="") for partition in stale}
    )
    settings = cluster.settings
    known = {partition.topic for partition in positions.of if partition.number == 0}
    if names := {*settings.topics, settings.rejected_topic} - known:
        new = {*await partitions_of(cluster, names)} - positions.of.keys()
        result = await survey(cluster, ledger, positions, sorted(new, reverse=True))
        older = {*settings.topics} - {*awaited}
        is_late = settings.cluster.start == "latest"
        ends = {
            partition: log.stop
            for partition, log in result.logs.items()
            if is_late and partition.topic in older
        }
        anchors = await _anchors_before(cluster, result.logs, ends)
        for partition, first in result.starts.items():
            if partition.topic != settings.rejected_topic:
                result.starts[partition] = replace(
                    first.advanced({}, ends.get(partition, first.offset)),
                    anchor=anchors.get(partition, ()),
                    group=settings.group,
                    claim=settings.claim(partition.topic),
                )
        await result.commit(positions)


async def move(cluster: Cluster, ledger: Ledger, partition: Partition, offset: int) -> None:
    """Sets a position on an operator's word."""
    if partition not in await partitions_of(cluster, [partition.topic]):
        raise LedgerError(Code.BAD_REQUEST, f"Kafka has no partition {partition}")
    log = (await cluster.logs([partition]))[partition]
    if not log.start <= offset <= log.stop:
        detail = f"the offset of {partition} must be from {log.start} to {log.stop}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    topic = (await cluster.topics([partition.topic]))[partition.topic]
    new = Position(await cluster.id(), topic.id, ((offset, 0),))
    positions = await Positions.read(ledger, cluster.settings.ledger.positions)
    await register(cluster, ledger, positions)
    old = positions.of.get(partition, new)
    moved = replace(old, cluster=new.cluster, topic_id=new.topic_id, steps=new.steps, group="")
    anchors = await _anchors_before(cluster, {partition: log}, {partition: offset})
    await positions.move({partition: replace(moved, anchor=anchors.get(partition, ()))})


async def partitions_of(cluster: Cluster, topics: Collection[str]) -> list[Partition]:
    """Returns the partitions of those topics that exist."""
    existing = await cluster.topics(topics)
    return [
        Partition(name, number) for name in existing for number in range(existing[name].partitions)
    ]


def _rivals(settings: Settings, positions: Positions, topics: dict[str, Topic]) -> dict[str, str]:
    """Returns by topic another group with other mappings. Its connectors may still be running."""
    return {
        topic: position.group
        for (topic, _), position in positions.of.items()
        if position.group not in ("", settings.group)
        and topic in topics
        and position.topic_id == topics[topic].id
        and position.claim != settings.claim(topic)
    }


async def _require_no_former_letters(cluster: Cluster, positions: Positions) -> list[Partition]:
    """Returns the partitions that still name another topic of letters, which must be deleted."""
    own = "", cluster.settings.rejected_topic
    former = {
        partition: at.letters_topic
        for partition, at in positions.of.items()
        if at.letters_topic not in own
    }
    for topic in await cluster.topics(former.values()) if former else ():
        detail = f"rejected messages are in {topic}, where no retry or erasure would reach them"
        step = "Name that in rejected.topic. To change it, retry its messages and delete it first."
        raise LedgerError(Code.CONFIG_INVALID, detail, next_step=step)
    return [*former]


def _continuation(position: Position, first: Position, log: range) -> Position | str:
    """Returns where a log goes on, or why that is not known."""
    if position.cluster != first.cluster:
        return f"its position is of the cluster {position.cluster}, and this is {first.cluster}"
    if position.topic_id != first.topic_id:
        gap = f"any from offset {position.offset} on, as the topic was deleted and made again"
        position = replace(position, topic_id=first.topic_id, steps=first.steps, anchor=())
    elif (end := position.steps[-1][0]) > log.stop:
        return f"the log was truncated: it ends at offset {log.stop}, and was read up to {end}"
    elif position.offset < log.start:
        gap = f"offsets {position.offset} to {log.start - 1}"
        position = position.advanced({}, log.start)
    else:
        return position
    noticed = f"noticed at {datetime.now(UTC):%Y-%m-%dT%H:%MZ}"
    return replace(position, gaps=position.gaps + 1, last_gap=f"{gap}, {noticed}")


async def _check_anchors(cluster: Cluster, result: Survey) -> None:
    """Stops each partition whose log was truncated, and has since grown past its position.

    Compaction may have removed the anchor. But a message that took a passed offset is of a later
    leader than the anchor was.
    """
    stretches = {
        partition: range(start.anchor[0], start.anchor[0] + 1)
        if partition.topic == cluster.settings.rejected_topic  # not all its records are anchors
        else range(start.anchor[0], max(start.anchor[0] + 1, start.steps[-1][0]))
        for partition, start in result.starts.items()
        if start.anchor and start.anchor[0] in result.logs[partition]
    }
    for partition, message in (await _search_back(cluster, result.logs, stretches)).items():
        anchor = result.starts[partition].anchor
        if message.leader_epoch > anchor[2] or (
            message.offset == anchor[0] and anchor_of(message) != anchor
        ):
            detail = f"the log was truncated: offset {message.offset} has another message now"
            result.stopped[partition] = LedgerError(Code.POSITION_UNUSABLE, detail)
            del result.starts[partition]


async def _anchors_before(
    cluster: Cluster, logs: dict[Partition, range], ends: dict[Partition, int]
) -> dict[Partition, tuple[int, ...]]:
    stretches = {
        partition: range(end - 1, end)
        for partition, end in ends.items()
        if end - 1 in logs[partition]
    }
    last = await _search_back(cluster, logs, stretches)
    return {partition: anchor_of(message) for partition, message in last.items()}


async def _search_back(
    cluster: Cluster, logs: dict[Partition, range], stretches: dict[Partition, range]
) -> dict[Partition, Message]:
    """Returns the last message in or before `stretches` of each partition that has one."""
    last: dict[Partition, Message] = {}
    while stretches:
        last |= await _last_messages(cluster, stretches)
        stretches = {
            partition: range(max(logs[partition].start, at.start - 64 * len(at)), at.start)
            for partition, at in stretches.items()
            if partition not in last and at.start > logs[partition].start
        }
    return last


async def _last_messages(
    cluster: Cluster, stretches: dict[Partition, range]
) -> dict[Partition, Message]:
    """Returns the last message within `stretches` of each partition that has one there."""
    last = {}
    waiting = dict(stretches)
    async with aclosing(
        Reader(cluster, {partition: at.start for partition, at in waiting.items()})
    ) as reader:
        while waiting:
            event = await reader.next()
            if offsets := waiting.get(partition := Partition(*event[:2])):
                if isinstance(event, Message) and event.offset in offsets:
                    last[partition] = event
                if not isinstance(event, Message) or event.offset >= offsets[-1]:
                    reader.pause(partition)
                    del waiting[partition]
    return last
