"""Moves content between nodes, and destroys it. The services call this module.

Behind it, in the order of reading: `channels` (calls to other holders), `offering` (staged content
to them), `fetching` (content from them), `store_diff` (store against state), `reconciling` (the
background work, queued in `retry_queue`) and `statements`.
"""

import asyncio
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import aclosing
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.rights import holders_of
from twinledger.server.content.channels import HolderChannels, Lane
from twinledger.server.content.fetching import Fetcher
from twinledger.server.content.holdings import Holdings
from twinledger.server.content.offering import Offering
from twinledger.server.content.reconciling import Reconciler
from twinledger.server.content.statements import Statements
from twinledger.server.peers.dialling import Dialling
from twinledger.server.resources import Resources
from twinledger.system.rpc import cancel_and_wait
from twinledger.v1.content_service_pb2 import StageContentResponse
from twinledger.v1.holder_service_pb2 import OfferContentRequest

URGENT_MAX: Final = 4
"""The fetches for waiting clients that may overtake the others at once."""


class Transfers:
    """The transfers of one node. Used by the event loop only."""

    def __init__(self, holdings: Holdings, resources: Resources) -> None:
        """Builds the parts. They reach no other node before `follow`."""
        self._holdings, self._hello = holdings, resources.hello
        self.channels = channels = HolderChannels(lambda: load_consortium(holdings.chain.newest))
        self.fetcher = Fetcher(holdings=holdings, channels=channels, hello=resources.hello)
        self.reconciler: Reconciler = Reconciler(
            holdings,
            self.fetcher,
            lambda content: self.statements.collect(content),  # noqa: PLW0108
        )
        self.statements: Statements = Statements(
            holdings=holdings,
            channels=channels,
            reconciler=self.reconciler,
            hello=resources.hello,
            witness_key=resources.keys.witness,
        )
        self._urgent: dict[Reference, asyncio.Task[None]] = {}

    async def run(self) -> None:
        """Does all background work until it is cancelled, and then closes the channels."""
        try:
            await self.reconciler.run()
        finally:
            await self.statements.retries.close()
            await cancel_and_wait(*self._urgent.values())
            await self.channels.close()

    def follow(self, diallings: Sequence[tuple[NodeId, Dialling]]) -> None:
        """Sets the other nodes, and how they are dialled."""
        self.channels.follow(diallings)

    def executed(self, written: Collection[bytes]) -> None:
        """Notes the state keys that a block wrote."""
        self.reconciler.executed(written)

    async def replicate(self, staged: Staged, copies: int) -> AsyncGenerator[StageContentResponse]:
        """Yields progress until `copies` members have staged content, this one included.

        Raises:
            LedgerError: HOLDER_REFUSED.
        """
        holdings, reference = self._holdings, staged.reference
        item = await holdings.run(reference.member, holdings.store.open, reference)
        offering = Offering(
            channels=self.channels,
            request=lambda: OfferContentRequest(
                hello=self._hello(),
                content=staged.to_message(),
                min_height=holdings.notifier.height,
            ),
            lane=Lane.OFFER_FILE if reference.is_file else Lane.OFFER_VALUE,
            chunk_count=item.header.chunk_count,
            own=holdings.member,
        )
        others = self.channels.reliable_first(holders_of(staged.readers) - {holdings.member})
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
            if sum(each.is_file == reference.is_file for each in self._urgent) >= URGENT_MAX:
                await self.fetcher.fetch(reference)  # the background work continues this one
                return
            task = asyncio.create_task(self.fetcher.fetch(reference, urgent=True), name="content")
            self._urgent[reference] = task
            task.add_done_callback(lambda _: self._forget(reference))
        await asyncio.wait([task])
        if task.cancelled():
            raise LedgerError(Code.STOPPING, "this node is shutting down")
        task.result()

    def _forget(self, reference: Reference) -> None:
        task = self._urgent.pop(reference)
        if not task.cancelled():
            task.exception()  # all callers may have gone away
