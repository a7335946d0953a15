"""The entry point for private series: builds their parts, and reports on them to the operator."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.server.replication.channels import HolderChannels
from twinledger.server.replication.holdings import Holdings
from twinledger.server.resources import Resources
from twinledger.server.segments.copies import Copies
from twinledger.server.segments.entries import Entries
from twinledger.server.segments.exchange import Exchange
from twinledger.server.segments.held import HeldSegments, Source
from twinledger.server.segments.lone_clock import LoneClock
from twinledger.server.segments.policy import SegmentPolicy
from twinledger.server.segments.serving import SegmentCalls
from twinledger.server.segments.staging import SegmentStager
from twinledger.server.storage.content.segment_files import DayId
from twinledger.v1.operator_service_pb2 import HeldSeries

_NEARLY_FULL: Final = 0.8


class Segments:
    """The private series of one node. Used by the event loop only."""

    def __init__(self, holdings: Holdings, channels: HolderChannels, resources: Resources) -> None:
        settings = resources.configuration
        store = settings.segment_store(holdings.chain_id, holdings.member, resources.epoch)
        self._loop = asyncio.get_running_loop()
        self.held = held = HeldSegments(
            holdings=holdings,
            store=store,
            lists=Entries(store),
            lone_clock=LoneClock(store),
            mirrors=frozenset(settings.content.mirrors),
            lacks=self._lacks,
        )
        self.exchange = exchange = Exchange(
            holdings=holdings,
            held=held,
            copies=Copies(held),
            channels=channels,
            hello=resources.hello,
        )
        self.policy = SegmentPolicy(exchange, resources.keys.witness)
        self.statements = self.policy.replicator.statements
        self.staging = SegmentStager(exchange, self.policy.days)
        self.serving = SegmentCalls(holdings, held, exchange, self.policy)

    async def obtain(self, collection: str, day: int) -> None:
        """Waits briefly until this node has tried to fetch all that is committed of a day."""
        await self.policy.obtain(DayId(collection, day))

    def _lacks(self, day: DayId, source: Source | None) -> None:
        self._loop.call_soon_threadsafe(self.policy.want, day, source)

    def status(self) -> HeldSeries | None:
        """Returns the counts for the node's status; None if it holds no collection."""
        policy = self.policy
        if not policy.erased:
            return None
        late = {name for name, mirrors in policy.late_mirrors.items() if mirrors}
        return HeldSeries(
            collections=len(policy.erased),
            stored_bytes=sum(self.held.store.usage().values()),
            missing_files=sum(policy.days.missing.values()),
            overdue_days=len(policy.days.obstacles),
            unconfirmed_erasures=len(policy.unerased | late),
        )

    def warnings(self) -> Iterator[str]:
        """Yields a sentence for each alarm. Like those of content, they name no twin."""
        policy, store = self.policy, self.held.store
        if count := sum(policy.days.missing.values()):
            yield f"Files of private series that this node lacks, and keeps asking for: {count}."
        if count := len(self.held.damaged):
            yield f"Files of private series that are damaged; check this node's disk: {count}."
        if policy.unerased:
            yield "This node could not erase private samples. Check the free space of its disks."
        has_expiry = any(erased.first_day for erased in policy.erased.values())
        if has_expiry and self.held.lone_clock.doubted_us:
            yield (
                "The date has leapt by more than a day, so no private samples expire for one day."
                " If this machine's clock is wrong, set it now."
            )
        for obstacle, count in Counter(policy.days.obstacles.values()).items():
            yield f"Days of private series keep their segments ({count}), because {obstacle.value}."
        for mirror in sorted({mirror for late in policy.late_mirrors.values() for mirror in late}):
            if " " not in mirror:  # only its identity is known
                yield (
                    f"An erasure waits for {mirror}, which has not called this node. Start that"
                    " mirror; or destroy its files, and remove it from content.mirrors."
                )
                continue
            yield (
                f"The mirror {mirror} has not confirmed an erasure. Start it; or destroy its files,"
                f" and run {Step.RETIRE_MIRROR.inline(name=mirror.split()[0])}."
            )
        for member, used in sorted(store.usage().items()):
            with suppress(LedgerError):
                if (quota := store.quota(member)) is not None and used > quota * _NEARLY_FULL:
                    yield (
                        f"The private series of {member} use {used >> 20:,} of {quota >> 20:,} MiB."
                        " Raise content.series_quotas_mib in node.toml before its writes fail."
                    )
