"""Compares a path's stored versions with the state, and destroys those that must go.

A comparison takes time in proportion to a path's versions, which its authors choose. So it is
charged to a party, which gets only a share of the CPU.
"""

import asyncio
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import LedgerError
from twinledger.server.calls.cpu_quota import CpuQuota
from twinledger.server.calls.readers import lift_limits
from twinledger.server.content.held import HeldVersions
from twinledger.server.content.store_diff import StoreDiff, TwinPath
from twinledger.server.replication.retry_queue import succeeds
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Listing

_FRESH_S: Final = 2.5


class Eraser:
    """Compares and destroys. Used by the event loop only."""

    def __init__(self, held: HeldVersions) -> None:
        self._held = held
        self._holdings = held.holdings
        self._quota = CpuQuota()
        self._undestroyed: dict[TwinPath, int] = {}

    async def tidy(self, path: TwinPath, party: str) -> StoreDiff:
        """Destroys what must go at a path, if it can. Returns a diff that was made afterwards."""
        now_us = self._holdings.clock.now_us()
        diff = await self.diff(path, party, now_us)
        failed = 0
        while not diff.tidy:
            attempted = len(diff.erased)
            failed = await self._destroy(diff.erased, party)
            if diff.unwanted and await succeeds(self._confirm_fresh()):
                fresh = await self.diff(path, party, now_us, diff.unwanted)
                attempted += len(fresh.erased + fresh.unwanted)
                failed += await self._destroy(fresh.erased + fresh.unwanted, party)
            may_find_more = diff.full and attempted > failed
            diff = await self.diff(path, party, now_us)
            if not may_find_more:
                break
        self._note_undestroyed(path, failed)
        return diff

    async def diff(
        self, path: TwinPath, party: str, now_us: int, items: list[Listing] | None = None
    ) -> StoreDiff:
        """Compares a path's items, or only these, with the newest state.

        The state is read before the items are listed. An item that is begun later was permitted
        by that state or a newer one, so a tidy diff is a true confirmation.
        """
        damaged = frozenset(self._held.damaged)
        store = self._holdings.store

        def compare(state: ChainReader) -> StoreDiff:
            # Within the limits, a path with enough versions could never be erased.
            lift_limits()
            return StoreDiff.of(
                state,
                path,
                store.items(*path) if items is None else items,
                is_intact=lambda reference: reference not in damaged and store.has(reference),
                member=self._holdings.member,
                now_us=now_us,
            )

        return await self.in_cpu_share(party, compare)

    async def in_cpu_share[Result](
        self, party: str, work: Callable[[ChainReader], Result]
    ) -> Result:
        """Calls a function with the newest state, in the party's share of the CPU."""
        took_s = 0.0

        def timed(state: ChainReader) -> Result:
            nonlocal took_s
            began_s = time.thread_time()
            try:
                return work(state)
            finally:
                took_s = time.thread_time() - began_s

        await self._quota.turn(NodeId(party), 0)
        try:
            return await self._holdings.check(party, timed)
        finally:
            self._quota.take(NodeId(party), took_s)

    async def _confirm_fresh(self) -> bool:
        try:
            async with asyncio.timeout(_FRESH_S):
                await self._holdings.fresh()
        except TimeoutError:
            return False
        return True

    async def _destroy(self, items: list[Listing], party: str) -> int:
        """Destroys items; returns how many of them the disk refused to destroy."""
        holdings, failed = self._holdings, 0
        for item in items:
            destroy = partial(holdings.store.destroy, item.reference, if_staged=item.staged)
            try:
                await holdings.run(party, destroy)
            except LedgerError:
                failed += 1
            else:
                self._held.damaged.discard(item.reference)
        return failed

    def _note_undestroyed(self, path: TwinPath, count: int) -> None:
        self._holdings.alarms.undestroyed += count - self._undestroyed.pop(path, 0)
        if count:
            self._undestroyed[path] = count
