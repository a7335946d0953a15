"""Makes the content store agree with the state: fetches what is missing, destroys what must go.

Blocks only say where to look. A pass over all paths, at the start and then now and again, finds
whatever they did not announce: a snapshot's changes, an expired staging, a file that was deleted.
Destroying has workers of its own, so no transfer delays an erasure.

A diff takes time in proportion to a path's versions, which its authors choose. So each kind of
work is charged to the member that the content comes from, and gets only a share of the CPU.
"""

import asyncio
import random
import time
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.ledger.content.reference import Reference, is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.records import (
    CONTENT_VERSIONS,
    CONTENTS,
    Content,
    ContentVersion,
    find_content,
    part_of_version,
    split_content_key,
)
from twinledger.core.twins.content.rights import may_hold
from twinledger.core.twins.reading import find_twin
from twinledger.server.calls.cpu_quota import CpuQuota
from twinledger.server.calls.readers import lift_limits
from twinledger.server.content.fetching import Fetcher
from twinledger.server.content.holdings import Holdings
from twinledger.server.content.retry_queue import RetryQueue, succeeds
from twinledger.server.content.store_diff import StoreDiff, TwinPath
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Listing

PASS_EVERY_S: Final = 900.0
_PASS_PAUSE_S: Final = 5.0
"""The least time between two passes."""
SCRUB_EVERY_S: Final = 6 * 3600.0
_SCRUB_PAUSE_S: Final = 0.2
"""The pause after each chunk that is checked: 5 MiB a second at most."""
_FRESH_S: Final = 2.5
_BATCH: Final = 256
_BACKLOG_MAX: Final = 16_384
"""The written keys, and one party's new versions, that may wait. A diff finds those beyond."""
_REMEMBERED_MAX: Final = 16_384
_FAILURES_MAX: Final = 8
"""After so many versions of one path have failed, the others wait for the next attempt."""
_BLOCKS: Final = "/blocks"
_ALL_PATHS: Final = "/all"
"""The parties of the work that is charged to no member. No member has such a name."""


@dataclass(frozen=True, slots=True)
class Shortfall:
    """The versions of a path that could not be fetched, and the reason of the newest."""

    missing: int
    lost: int
    problem: Code


class Reconciler:
    """The background work on this node's own store. Used by the event loop only."""

    def __init__(
        self, holdings: Holdings, fetcher: Fetcher, compared: Callable[[Content], None]
    ) -> None:
        """`compared` is called with each record whose holders may have changed."""
        self._holdings, self._fetcher, self._compared = holdings, fetcher, compared
        self._reviews = RetryQueue(self._review, workers_each=2)
        self._paths = RetryQueue(self._fetch_path, workers_each=2)
        self._versions = RetryQueue(self._fetch_version, workers_each=4)
        self._quota = CpuQuota()
        self._written: dict[bytes, None] = {}
        self._wake = asyncio.Event()
        self._pass_due = asyncio.Event()
        self._reviewed: OrderedDict[TwinPath, object] = OrderedDict()
        """The holders with which paths were last reviewed. A mere put then needs no diff."""
        self._undestroyed: dict[TwinPath, int] = {}
        self.shortfalls: dict[TwinPath, Shortfall] = {}

    async def run(self) -> None:
        """Works until it is cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                for work in (self._follow_blocks, self._make_passes, self._mend, self._scrub):
                    group.create_task(work())
        finally:
            await asyncio.gather(self._reviews.close(), self._paths.close(), self._versions.close())

    def executed(self, written: Collection[bytes]) -> None:
        """Notes the state keys that a block wrote."""
        if CONSORTIUM_KEY in written:  # a holder may have left, or may sign with another key
            self._pass_due.set()
        for key in [key for key in written if key.startswith((CONTENTS, CONTENT_VERSIONS))]:
            if len(self._written) < _BACKLOG_MAX:
                self._written[key] = None
            else:
                self._pass_due.set()
            self._wake.set()

    async def tidy(self, path: TwinPath, party: str) -> StoreDiff:
        """Destroys what must go at a path, if it can, and has what is missing fetched.

        Returns:
            A diff made afterwards.
        """
        now_us = self._holdings.clock.now_us()
        diff = await self._diff(path, party, now_us)
        failed, again = 0, True
        while again and not diff.tidy:
            due, failed = len(diff.erased), await self._destroy(diff.erased, party)
            if diff.unwanted and await succeeds(self._confirm_fresh()):
                fresh = await self._diff(path, party, now_us, diff.unwanted)
                due += len(fresh.erased + fresh.unwanted)
                failed += await self._destroy(fresh.erased + fresh.unwanted, party)
            again = diff.full and due > failed
            diff = await self._diff(path, party, now_us)
        self._note_undestroyed(path, failed)
        if diff.content is not None and (diff.missing or path in self.shortfalls):
            self._paths.add(_fetching(diff.content.provider, path.path), path)
        return diff

    # Finding the work.

    async def _follow_blocks(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            while keys := list(islice(self._written, _BATCH)):
                for key in keys:
                    del self._written[key]
                if not await succeeds(self._look_at(keys)):
                    self._pass_due.set()

    async def _look_at(self, keys: list[bytes]) -> None:
        holdings = self._holdings
        contents, due = await holdings.check(_BLOCKS, partial(_changes, keys, holdings.member))
        for content in contents:
            path = TwinPath(content.twin_id, content.path)
            if self._reviewed.get(path) != _terms(content):
                self._reviews.add(f"review/{content.provider}", path)
        for reference in due:
            party = _fetching(reference.member, reference.path)
            if self._versions.queued(party) < _BACKLOG_MAX:
                self._versions.add(party, reference)
            else:
                self._paths.add(party, TwinPath.of(reference))

    async def _make_passes(self) -> None:
        while True:
            self._pass_due.clear()
            if not await succeeds(self._pass()):
                self._pass_due.set()
            await asyncio.sleep(_PASS_PAUSE_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(PASS_EVERY_S):
                    await self._pass_due.wait()

    async def _pass(self) -> None:
        """Reviews every path that concerns this member, and every other path in the store."""
        holdings, seen = self._holdings, None
        after: bytes | None = b""
        while after is not None:
            after, paths = await self._in_share(_ALL_PATHS, partial(_page, holdings.member, after))
            for path in paths:
                await self._review_in_turn(path)
        async for item in self._in_batches(holdings.store.all_items()):
            previous, seen = seen, TwinPath.of(item.reference)
            concerns = partial(_concerns, holdings.member, seen)
            if seen != previous and not await holdings.check(_ALL_PATHS, concerns):
                await self._review_in_turn(seen)

    async def _review_in_turn(self, path: TwinPath) -> None:
        if not await succeeds(self._review(_ALL_PATHS, path)):
            self._reviews.add(_ALL_PATHS, path)

    async def _in_batches[Element](self, elements: Iterator[Element]) -> AsyncIterator[Element]:
        """Yields the elements of an iterator that blocks."""
        while batch := await self._holdings.run(_ALL_PATHS, lambda: list(islice(elements, _BATCH))):
            for element in batch:
                yield element

    async def _mend(self) -> None:
        holdings = self._holdings
        while True:
            await holdings.wanted.wait()
            holdings.wanted.clear()
            for each in holdings.damaged:
                self._paths.add(_fetching(each.member, each.path), TwinPath.of(each))

    async def _scrub(self) -> None:
        """Reads everything slowly, to find damage while other holders still have a good copy."""
        while True:
            await asyncio.sleep(SCRUB_EVERY_S)
            await succeeds(self._scrub_once())

    async def _scrub_once(self) -> None:
        """Reads every complete item once, and has those fetched again that are damaged."""
        holdings = self._holdings
        async for listing in self._in_batches(holdings.store.all_items()):
            try:
                if listing.complete:
                    await self._read_through(listing.reference)
            except LedgerError as error:
                if error.code is Code.CONTENT_DAMAGED:
                    holdings.note_damage(listing.reference)

    async def _read_through(self, reference: Reference) -> None:
        item = await self._holdings.run(_ALL_PATHS, self._holdings.store.open, reference)
        for index in range(item.header.chunk_count):
            await self._holdings.run(_ALL_PATHS, item.read, index)
            await asyncio.sleep(_SCRUB_PAUSE_S)

    # Destroying.

    async def _review(self, party: str, path: TwinPath) -> bool:
        self._reviewed.pop(path, None)
        diff = await self.tidy(path, party)
        if diff.content is not None:
            self._compared(diff.content)
            self._reviewed[path] = _terms(diff.content)
            if len(self._reviewed) > _REMEMBERED_MAX:
                self._reviewed.popitem(last=False)
        return diff.tidy

    async def _diff(
        self, path: TwinPath, party: str, now_us: int, items: list[Listing] | None = None
    ) -> StoreDiff:
        """Compares a path's items, or only these, with the newest state.

        The state is read before the items are listed. An item that is begun later was permitted
        by that state or a newer one, so a tidy diff is a true confirmation.
        """
        holdings = self._holdings
        damaged, store = frozenset(holdings.damaged), holdings.store

        def diff(state: ChainReader) -> StoreDiff:
            lift_limits()  # or a path with enough versions could never be erased
            return StoreDiff.of(
                state,
                path,
                store.items(*path) if items is None else items,
                is_intact=lambda reference: reference not in damaged and store.has(reference),
                member=holdings.member,
                now_us=now_us,
            )

        return await self._in_share(party, diff)

    async def _in_share[Result](self, party: str, work: Callable[[ChainReader], Result]) -> Result:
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
                holdings.damaged.discard(item.reference)
        return failed

    def _note_undestroyed(self, path: TwinPath, count: int) -> None:
        self._holdings.alarms.undestroyed += count - self._undestroyed.pop(path, 0)
        if count:
            self._undestroyed[path] = count

    # Fetching.

    async def _fetch_version(self, party: str, reference: Reference) -> bool:
        """Tries once for a new version. If that fails, its path's task takes over."""
        if not await succeeds(self._fetcher.fetch(reference)):
            self._paths.add(party, TwinPath.of(reference))
        return True

    async def _fetch_path(self, party: str, path: TwinPath) -> bool:
        diff = await self._diff(path, party, now_us=0)
        # In random order after the newest, so that versions which are lost hide no others.
        older = diff.missing[1:]
        missing, fetched = diff.missing[:1] + random.sample(older, len(older)), 0
        failures = Counter[Code]()
        for reference in missing:
            try:
                await self._fetcher.fetch(reference)
                fetched += 1
            except LedgerError as error:
                failures[error.code] += 1
                if failures.total() == _FAILURES_MAX:
                    break
        lacking = diff.missing_count - fetched
        lost = failures[Code.CONTENT_LOST]
        self._note_shortfall(
            path, Shortfall(lacking - lost, lost, next(iter(failures))) if failures else None
        )
        return not lacking

    def _note_shortfall(self, path: TwinPath, shortfall: Shortfall | None) -> None:
        alarms = self._holdings.alarms
        if previous := self.shortfalls.pop(path, None):
            alarms.missing -= previous.missing
            alarms.lost -= previous.lost
        if shortfall is not None:
            self.shortfalls[path] = shortfall
            alarms.missing += shortfall.missing
            alarms.lost += shortfall.lost


def _fetching(member: str, path: str) -> str:
    """Returns the party that fetches a member's content. No value waits behind a file."""
    return f"{'files' if is_file(path) else 'values'}/{member}"


def _page(member: str, after: bytes, state: ChainReader) -> tuple[bytes | None, list[TwinPath]]:
    """Returns the last key of the next records, and those of their paths that concern a member."""
    keys = [key for key, _ in islice(state.scan_after(CONTENTS, after), _BATCH)]
    paths = [TwinPath(*split_content_key(key)) for key in keys]
    return keys[-1] if keys else None, [path for path in paths if _concerns(member, path, state)]


def _concerns(member: str, path: TwinPath, state: ChainReader) -> bool:
    """Returns whether a member holds or held a path, or collects confirmations as its owner."""
    content = find_content(state, *path)
    if content is None or content.holder(member) is not None:
        return content is not None
    twin = find_twin(state, path.twin_id) if any(each.asked for each in content.holders) else None
    return twin is not None and twin.owner == member


def _terms(content: Content) -> object:
    """Returns the part of a record that decides who holds which versions."""
    return content.holders, content.erased_through


def _changes(
    keys: list[bytes], member: str, state: ChainReader
) -> tuple[list[Content], list[Reference]]:
    """Returns the records at written keys, and the new versions that a member should have."""
    contents, due = list[Content](), list[Reference]()
    for key in keys:
        if key.startswith(CONTENTS):
            if content := find_content(state, *split_content_key(key)):
                contents.append(content)
            continue
        twin_id, path = part_of_version(key.removeprefix(CONTENT_VERSIONS).decode())
        content, raw = find_content(state, twin_id, path), state.get(key)
        version = None if raw is None else ContentVersion.decode(raw)
        if content and version and may_hold(content, member, version.number):
            commitment = bytes.fromhex(key.rpartition(b"#")[2].decode())
            due.append(Reference(twin_id, path, version.author, commitment))
    return contents, due
