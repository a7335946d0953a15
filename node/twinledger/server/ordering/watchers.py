"""Wakes the watchers of the twins that a block has updated, and no others.

Most devices watch few twins, and most blocks update few, so most watchers can stay asleep.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.queries.segment_notices import may_commit_segments

WATCHED_MAX: Final = 100
"""The most twins that one call may watch. Each costs a few hundred bytes while it is watched."""
_AT_ONCE: Final = 100
"""The most watchers woken in one turn of the event loop."""


@dataclass(slots=True, eq=False)
class Watcher:
    """Waits for updates of listed twins, or of twins whose ids have a prefix."""

    twin_ids: frozenset[str]
    prefix: str
    segments: bool = False
    """Whether it also waits for segments, whatever twins they hold."""
    updated_at: int | None = None
    """The first block since `begin` that updated a watched twin."""
    closed: bool = False
    _updated: asyncio.Event = field(default_factory=asyncio.Event)

    def begin(self) -> None:
        """Forgets the blocks executed so far."""
        self.updated_at = None
        self._updated.clear()

    async def updated(self, patience_s: float) -> int | None:
        """Returns the first height that updated a watched twin, or None after `patience_s`.

        Raises:
            LedgerError: STOPPING.
        """
        if not self.closed:
            with suppress(TimeoutError):
                async with asyncio.timeout(patience_s):
                    await self._updated.wait()
        if self.closed:
            raise LedgerError(Code.STOPPING, "this node is shutting down")
        return self.updated_at

    def wants(self, twin_id: str) -> bool:
        """Returns whether a twin is watched."""
        if self.twin_ids and not self.prefix:
            return twin_id in self.twin_ids
        return twin_id.startswith(self.prefix) or twin_id in self.twin_ids

    def wake(self) -> None:
        """Ends the wait."""
        self._updated.set()


@dataclass(slots=True)
class Watchers:
    """All watchers of a node. Used by the event loop only."""

    _by_twin: dict[str, set[Watcher]] = field(default_factory=dict)
    _by_prefix: dict[str, set[Watcher]] = field(default_factory=dict)
    _of_segments: set[Watcher] = field(default_factory=set)
    _closed: bool = False

    @contextmanager
    def watching(
        self, twin_ids: Collection[str], prefix: str, *, segments: bool = False
    ) -> Iterator[Watcher]:
        """Registers a watcher while entered. Without ids and prefix it watches all twins."""
        watcher = Watcher(frozenset(twin_ids), prefix, segments, closed=self._closed)
        entries = [(self._by_twin, twin_id) for twin_id in watcher.twin_ids]
        if prefix or not twin_ids:
            entries.append((self._by_prefix, prefix))
        for index, key in entries:
            index.setdefault(key, set()).add(watcher)
        if segments:
            self._of_segments.add(watcher)
        try:
            yield watcher
        finally:
            self._of_segments.discard(watcher)
            for index, key in entries:
                index[key].remove(watcher)
                if not index[key]:
                    del index[key]

    def executed(
        self, height: int, updated: Collection[str], receipts: Collection[bytes] = ()
    ) -> None:
        """Wakes the watchers of the twins that a block has updated."""
        if not self._by_twin and not self._by_prefix:
            return
        woken = set[Watcher]()
        if self._of_segments and any(map(may_commit_segments, receipts)):
            woken |= self._of_segments
        ids = sorted(set(updated))
        for twin_id in ids:
            woken |= self._by_twin.get(twin_id, frozenset())
        for prefix, watchers in self._by_prefix.items():
            position = bisect_left(ids, prefix)
            if position < len(ids) and ids[position].startswith(prefix):
                woken |= watchers
        fresh = [watcher for watcher in woken if watcher.updated_at is None]
        for watcher in fresh:
            watcher.updated_at = height
        _wake(fresh)

    def close(self) -> None:
        """Wakes all watchers for the last time, because the node is stopping."""
        self._closed = True
        for watchers in (*self._by_twin.values(), *self._by_prefix.values()):
            for watcher in watchers:
                watcher.closed = True
                watcher.wake()


def _wake(watchers: list[Watcher]) -> None:
    """Wakes a batch of watchers now, and the rest after the event loop has polled for I/O."""
    for watcher in watchers[:_AT_ONCE]:
        watcher.wake()
    if len(watchers) > _AT_ONCE:
        asyncio.get_running_loop().call_soon(_wake, watchers[_AT_ONCE:])
