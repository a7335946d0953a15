"""The entry point for private values and files: builds their parts, which the services call."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.rights import holders_of
from twinledger.server.content.fetching import Fetcher
from twinledger.server.content.held import HeldVersions
from twinledger.server.content.policy import ContentPolicy
from twinledger.server.replication.channels import HolderChannels, Lane
from twinledger.server.replication.holdings import Holdings
from twinledger.server.replication.offering import StagedOffers
from twinledger.server.resources import Resources
from twinledger.system.rpc import cancel_and_wait
from twinledger.v1.content_service_pb2 import StageContentResponse
from twinledger.v1.holder_service_pb2 import OfferContentRequest

URGENT_MAX: Final = 4
"""The fetches for waiting clients that may overtake the others at once."""


class Transfers:
    """The private values and files of one node. Used by the event loop only."""

    def __init__(self, holdings: Holdings, channels: HolderChannels, resources: Resources) -> None:
        self._holdings = holdings
        self._channels = channels
        self._hello = resources.hello
        self.held = HeldVersions(holdings, self._schedule_repair)
        self.fetcher = Fetcher(
            holdings=holdings, held=self.held, channels=channels, hello=resources.hello
        )
        self.policy = ContentPolicy(self.fetcher, resources.keys.witness)
        self.statements = self.policy.replicator.statements
        self._urgent: dict[Reference, asyncio.Task[None]] = {}

    async def run(self) -> None:
        """Does all background work until it is cancelled."""
        try:
            await self.policy.run()
        finally:
            await cancel_and_wait(*self._urgent.values())

    async def offer(self, staged: Staged, copies: int) -> AsyncGenerator[StageContentResponse]:
        """Yields progress until `copies` members have staged content, this one included.

        Raises:
            LedgerError: HOLDER_REFUSED.
        """
        holdings, reference = self._holdings, staged.reference
        item = await holdings.run(reference.member, holdings.store.open, reference)
        offering = StagedOffers(
            channels=self._channels,
            request=lambda: OfferContentRequest(
                hello=self._hello(),
                content=staged.to_message(),
                min_height=holdings.notifier.height,
            ),
            lane=Lane.OFFER_FILE if reference.is_file else Lane.OFFER_VALUE,
            chunk_count=item.header.chunk_count,
            own=holdings.member,
        )
        others = self._channels.reliable_first(holders_of(staged.readers) - {holdings.member})
        async with aclosing(offering.run(others, copies)) as steps:
            async for step in steps:
                yield step

    async def obtain(self, reference: Reference) -> None:
        """Fetches a version ahead of the others. The fetch goes on if the caller is cancelled.

        Raises:
            LedgerError: as `Fetcher.fetch`.
        """
        task = self._urgent.get(reference)
        if task is None:
            if sum(other.is_file == reference.is_file for other in self._urgent) >= URGENT_MAX:
                await self.fetcher.fetch(reference)  # the background work continues this one
                return
            task = asyncio.create_task(self.fetcher.fetch(reference, urgent=True), name="content")
            self._urgent[reference] = task
            task.add_done_callback(lambda _: self._forget(reference))
        await asyncio.wait([task])
        if task.cancelled():
            raise LedgerError(Code.STOPPING, "this node is shutting down")
        task.result()

    def _schedule_repair(self, reference: Reference) -> None:
        route = self.policy.route(reference)
        self.policy.replicator.schedule_repair(route.repair_party, route.group)

    def _forget(self, reference: Reference) -> None:
        task = self._urgent.pop(reference)
        if not task.cancelled():
            task.exception()  # all callers may have gone away
