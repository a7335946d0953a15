"""Queries for the summary figures of the whole ledger."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from sqlalchemy import FromClause, func, select

from twinledger.core.consortium.governance.proposals import Status
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database import schema
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import chain, consortium
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.chain import BlockSummary
from twinledger.mirror.reading.facets import twins_by_model
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.fetching import link_key
from twinledger.mirror.reading.view import View

LAG_ALARM: Final = 100
"""The number of certified blocks by which a mirror may be behind without an alarm."""
CERTIFICATE_ALARM_US: Final = 30 * DAY_US
_PROPOSALS_EXAMINED: Final = 1_000


@dataclass(frozen=True, slots=True)
class Counts:
    """The numbers of things that an identity may see. `twins` includes `retired_twins`."""

    twins: int
    relationships: int
    series: int
    samples: int
    models: int
    members: int
    identities: int
    open_proposals: int
    retired_twins: int


@dataclass(frozen=True, slots=True)
class Rate:
    """The blocks of a period of block time. Their contents are None unless the reader reads all."""

    from_us: int
    to_us: int
    blocks: int
    transactions: int | None
    updates: int | None
    samples: int | None


@dataclass(frozen=True, slots=True)
class Alarm:
    """Something that needs a person: a stable `kind`, a sentence, and the next step if any."""

    kind: str
    text: str
    advice: str = ""


@dataclass(frozen=True, slots=True)
class Overview:
    """The consortium's name, the newest block with those who certified it, counts and alarms."""

    name: str
    newest: BlockSummary
    counts: Counts
    alarms: tuple[Alarm, ...]


def overview(view: View, progress: Progress) -> Overview:
    """Returns the overview of the newest height, given ``mirror.follower.progress``."""
    view = view.at(view.newest_height)
    agreed = consortium.current(view)
    alarms = [*_consortium_alarms(agreed, view.visibility.time_us)]
    if view.reader.role is not Role.DEVICE:  # as for a node's status
        alarms = [*_mirror_alarms(progress), *_node_alarms(progress), *alarms]
    newest = chain.block(view, view.height)
    return Overview(agreed.name, newest, _counts(view, agreed), tuple(alarms))


def last_active_us(view: View) -> int:
    """Returns the time of the newest block, skipping empty ones if the reader may know of them."""
    block = schema.blocks.c
    query = select(block.time_us).where(block.height <= view.height, block.transactions > 0)
    rows = (
        view.rows(query.order_by(block.height.desc()).limit(1)) if view.visibility.sees_all else ()
    )
    return int(rows[0].time_us) if rows else chain.block(view, view.height).time_us


def rates(
    view: View,
    *,
    every_us: int = 60_000_000,
    periods: int = 60,
    until_us: int | None = None,
    offset_us: int = 0,
) -> tuple[Rate, ...]:
    """Returns the rates of the last periods up to a time, by default now; the oldest first.

    Periods begin at the round times of a clock that is `offset_us` ahead of UTC.
    """
    check_limit(periods, name="the number of periods")
    check_limit(every_us, 366 * DAY_US, "the length of a period")
    until_us = view.visibility.time_us if until_us is None else until_us
    first_us = ((until_us + offset_us) // every_us - periods + 1) * every_us - offset_us
    block = schema.blocks.c
    contents = (block.transactions, block.updates, block.samples)
    number, *parts = (
        select(((block.time_us - first_us) // every_us).label("number"), *contents)
        .where(block.time_us >= first_us, block.height <= view.height)
        .subquery()
        .c
    )
    query = select(number, func.count(), *map(_sum, parts)).group_by(number)
    sums = {number: [*map(int, rest)] for number, *rest in view.rows(query)}
    result = []
    for index in range(periods):
        from_us, (blocks, *rest) = first_us + index * every_us, sums.get(index, [0] * 4)
        disclosed = [count if view.visibility.sees_all else None for count in rest]
        result.append(Rate(from_us, from_us + every_us, blocks, *disclosed))
    return tuple(result)


def _sum(column: Sql) -> Sql:
    return func.coalesce(func.sum(column), 0)


def _counts(view: View, agreed: Consortium) -> Counts:
    def count(table: FromClause, *where: Sql) -> int:
        return int(view.scalar(select(func.count()).select_from(table).where(*where)))

    def readable(twin_id: Sql, key: Sql) -> list[Sql]:
        if view.visibility.sees_all:
            return []
        return [twin_id.in_(rights.candidates(view)), rights.reads(view, twin_id, key)]

    links = schema.relationships
    series = schema.series.c
    proposals = schema.proposals.c
    ((series_count, samples),) = view.rows(
        select(func.count(), _sum(series.count)).where(
            *readable(series.twin_id, SERIES_PREFIX + series.name)
        )
    )
    identity = schema.identities.c
    members = [member.name for member in agreed.members]
    undecided = select(proposals.number).where(proposals.status == Status.OPEN.value)
    numbers = view.rows(undecided.order_by(proposals.number.desc()).limit(_PROPOSALS_EXAMINED))
    return Counts(
        twins=sum(twins for _, twins in twins_by_model(view)),
        relationships=count(links, *readable(links.c.source_id, link_key(links))),
        series=series_count,
        samples=int(samples),
        models=count(schema.models),
        members=len(members),
        identities=count(schema.identities, ~identity.revoked, identity.member.in_(members)),
        open_proposals=consortium.open_among(view, (number for (number,) in numbers)),
        retired_twins=_retired_twins(view),
    )


def _retired_twins(view: View) -> int:
    counts = schema.twin_counts.c
    twin = alias(schema.twins, "retired_twins").c
    if view.visibility.sees_all:
        return int(view.scalar(select(_sum(counts.count)).where(counts.retired)))
    visible = twin.twin_id.in_(rights.candidates(view)), rights.sees(view, twin.twin_id)
    return int(view.scalar(select(func.count(twin.twin_id)).where(twin.retired, *visible)))


def _mirror_alarms(progress: Progress) -> Iterator[Alarm]:
    if progress.error is not None:
        text = f"The mirror does not follow its node. {progress.error.message}"
        yield Alarm("mirror_waiting", text, progress.error.next_step)
    elif progress.lag is not None and progress.lag > LAG_ALARM:
        text = f"The mirror is {progress.lag:,} certified blocks behind its node."
        yield Alarm("mirror_behind", text, "If that grows, give its database a faster machine.")


def _node_alarms(progress: Progress) -> Iterator[Alarm]:
    if progress.node is None:
        return
    for warning in progress.node.warnings:
        yield Alarm("node_warning", f"{progress.node.node_id}: {warning}")
    # Absence from certificates proves nothing: they are made from the first signatures to arrive.
    for peer in progress.node.peers:
        if not peer.connected:
            text = f"{peer.node_id} does not answer {progress.node.node_id}, so it signs nothing."
            yield Alarm("witness_silent", text, "Ask its member to start it.")


def _consortium_alarms(agreed: Consortium, now_us: int) -> Iterator[Alarm]:
    for member, node in agreed.nodes:
        if node.disqualified:
            text = f"{node.node_id} signed two histories, and its signatures count no more."
            yield Alarm("witness_disqualified", text, f"{member} registers another witness key.")
        left_us = node.certificates[-1].valid_until_us - now_us
        if left_us <= CERTIFICATE_ALARM_US:
            days = plural(-(-left_us // DAY_US), "day")
            ends = f"ends within {days}" if left_us > 0 else "has expired"
            advice = f"{member} renews it: {Step.ROTATE_CERTIFICATE}."
            yield Alarm("certificate_ending", f"The certificate of {node.node_id} {ends}.", advice)
