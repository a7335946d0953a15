"""TwinService: twins, their history, their neighbourhood, and every update as it happens."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, Final, NamedTuple

from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import TwinId
from twinledger.node.calls.authentication import Caller
from twinledger.node.calls.readers import Readers, serialized
from twinledger.node.ordering.feed import Feed
from twinledger.node.services.access_answers import explained, policy_of
from twinledger.node.services.paging import page_size
from twinledger.node.services.rendering import twin_message
from twinledger.node.services.tracing import traced
from twinledger.node.services.updates import WHOLE_BLOCK, Sendable, Updates
from twinledger.node.services.visibility import Sight
from twinledger.node.services.watchers import Watcher, Watchers
from twinledger.storage.chain.reader import ChainReader
from twinledger.storage.chain.store import ChainStore
from twinledger.twins.reading import properties, relationships
from twinledger.twins.records import Twin
from twinledger.twins.state_keys import TWINS
from twinledger.v1 import twin_service_pb2 as pb

_MAX_WATCHED: Final = 100
"""By one call. Each takes some hundred bytes of memory for as long as it is watched."""
_LIST_SCAN: Final = 10_000
"""Twins looked at for one page: a filter that matches few must not take a thread for long."""
_BLOCKS_AT_ONCE: Final = 16
"""Blocks looked at for a watcher in one turn of its caller at the threads."""
_CURSOR_EVERY_S: Final = 10.0
"""How long a watcher hears nothing at most while blocks come that have nothing for it."""


class _Place(NamedTuple):
    """Where a watcher reads on: the first transactions of the block may have been sent."""

    height: int
    after_index: int = -1


@dataclass(slots=True)
class TwinService:
    """The implementation; every method serves the rpc of its name."""

    chain: ChainStore
    updates: Updates
    feed: Feed[Any]
    watchers: Watchers
    readers: Readers
    cursor_every_s: float = _CURSOR_EVERY_S

    async def get_twin(self, request: pb.GetTwinRequest, caller: Caller) -> bytes:
        """Return one twin with its properties and relationships."""
        await self.feed.reached(request.min_height)
        return await self.readers.run(caller.sender, self._twin, request, caller)

    def _twin(self, request: pb.GetTwinRequest, caller: Caller) -> bytes:
        with self.chain.snapshot() as state:
            sight = Sight.of(caller, state)
            twin = _seen(sight, sight.load(names.twin_id(request.twin_id)))
            return serialized(pb.GetTwinResponse(twin=twin, height=state.applied_height or 0))

    def list_twins(self, request: pb.ListTwinsRequest, caller: Caller) -> pb.ListTwinsResponse:
        """Return a page of twins."""
        size = page_size(request.page_size)
        with self.chain.snapshot() as state:
            rest = _twins(state, request.prefix, request.after_id)
            found, next_after_id = _page(rest, request, size, Sight.of(caller, state))
            return pb.ListTwinsResponse(
                twins=[twin_message(twin) for twin in found],
                next_after_id=next_after_id,
                height=state.applied_height or 0,
            )

    def get_history(self, request: pb.GetHistoryRequest, caller: Caller) -> pb.GetHistoryResponse:
        """Return a page of a twin's updates."""
        size = page_size(request.page_size)
        with self.chain.snapshot() as state:
            sight = Sight.of(caller, state)
            twin = sight.load(names.twin_id(request.twin_id))
            updates = self.updates.history(state, twin.twin_id, request.after_version, size)
            return pb.GetHistoryResponse(
                updates=[sight.update(update) for update in updates],
                current_version=twin.version,
                height=state.applied_height or 0,
            )

    def trace(self, request: pb.TraceRequest, caller: Caller) -> pb.TraceResponse:
        """Return what lies up or down the relationships."""
        return traced(self.chain, request, caller)

    async def watch(self, request: pb.WatchRequest, caller: Caller) -> AsyncIterator[bytes]:
        """Return every update from a cursor on."""
        if len(request.twin_ids) > _MAX_WATCHED:
            raise LedgerError(Code.BAD_REQUEST, f"at most {_MAX_WATCHED} twins; use a prefix")
        clock, sent_s, sent_height = asyncio.get_running_loop().time, -inf, -1
        place = self._start(request)
        with self.watchers.watching(request.twin_ids, request.prefix) as watcher:
            while True:
                newest = self.feed.height
                watcher.begin()
                if place.height <= newest:
                    raw, place = await self.readers.run(
                        caller.sender, self._next, watcher, caller, place, newest
                    )
                    if raw:
                        sent_s, sent_height = clock(), place.height - 1
                        yield raw
                        continue
                if place.height - 1 > sent_height and clock() - sent_s >= self.cursor_every_s:
                    sent_s, sent_height = clock(), place.height - 1
                    yield pb.WatchResponse(cursor=_behind(sent_height)).SerializeToString()
                if place.height > newest:
                    updated_at = await watcher.updated(self.cursor_every_s)
                    place = _Place(updated_at or self.feed.height + 1)

    def _next(
        self, watcher: Watcher, caller: Caller, place: _Place, newest: int
    ) -> tuple[bytes, _Place]:
        """Return the next message with updates, if some blocks have any, and what comes after."""
        for height in range(place.height, min(newest, place.height + _BLOCKS_AT_ONCE - 1) + 1):
            after_index = place.after_index if height == place.height else -1
            asked = [
                each
                for each in self.updates.of_block(height)
                if each.update.origin.cursor.index > after_index
                and watcher.wants(each.update.twin_id)
            ]
            updates = self._disclosed(asked, caller) if asked else b""
            if updates:
                cursor = pb.WatchResponse(cursor=_behind(height)).SerializeToString()
                return updates + cursor, _Place(height + 1)
        return b"", _Place(height + 1)

    def _disclosed(self, updates: Sequence[Sendable], caller: Caller) -> bytes:
        """Return what the caller may read of updates, by the rules that hold now."""
        parts = list[bytes]()
        with self.chain.snapshot() as state:
            sight = Sight.of(caller, state)
            for update, raw in updates:
                if not (sight.whole or sight.knows(TwinId(update.twin_id))):
                    continue
                readable = sight.update(update)
                if readable is update:
                    parts.append(raw)
                elif readable.HasField("operation"):
                    parts.append(Sendable.of(readable).raw)
        return b"".join(parts)

    def get_access(self, request: pb.GetAccessRequest, caller: Caller) -> pb.GetAccessResponse:
        """Return a twin's policy."""
        with self.chain.snapshot() as state:
            return policy_of(Sight.of(caller, state), request)

    def explain_access(
        self, request: pb.ExplainAccessRequest, caller: Caller
    ) -> pb.ExplainAccessResponse:
        """Return which rule decides what an identity may do."""
        with self.chain.snapshot() as state:
            return explained(Sight.of(caller, state), request)

    def _start(self, request: pb.WatchRequest) -> _Place:
        if not request.HasField("after"):
            return _Place(self.feed.height + 1)
        height, index = request.after.height, request.after.index
        if height > self.feed.height:
            raise LedgerError(Code.HEIGHT_NOT_REACHED, f"the newest height is {self.feed.height}")
        return _Place(height + 1) if index == WHOLE_BLOCK else _Place(height, index)


def _behind(height: int) -> pb.Cursor:
    """Return the cursor behind a whole block."""
    return pb.Cursor(height=height, index=WHOLE_BLOCK)


def _seen(sight: Sight, twin: Twin) -> pb.Twin:
    every = properties(sight.state, twin.twin_id)
    edges = relationships(sight.state, twin.twin_id)
    seen, related = sight.properties(twin, every), sight.relationships(twin.twin_id, edges)
    message = twin_message(twin, seen, related)
    message.partial = len(seen) + len(related) < len(every) + len(edges)
    return message


def _twins(state: ChainReader, prefix: str, after: str) -> Iterator[Twin]:
    for key, raw in state.scan_after(TWINS + prefix.encode(), TWINS + after.encode()):
        yield Twin.decode(TwinId(key[len(TWINS) :].decode()), raw)


def _page(
    twins_after: Iterable[Twin], request: pb.ListTwinsRequest, size: int, sight: Sight
) -> tuple[list[Twin], str]:
    """Return a page and where the next begins; the page may be short when few twins match.

    The next begins after a twin that the caller may know of. Where there is none, looking goes on
    past the bound: a place among hidden twins could only be told by the id of one.
    """
    found, last = list[Twin](), ""
    for looked_at, twin in enumerate(twins_after):
        if last and (len(found) == size or looked_at >= _LIST_SCAN):
            return found, last
        if sight.shows(twin):
            last = twin.twin_id
            if _matches(twin, request):
                found.append(twin)
    return found, ""


def _matches(twin: Twin, request: pb.ListTwinsRequest) -> bool:
    return (
        (not request.owner or twin.owner == request.owner)
        and (not request.model or twin.model == request.model)
        and not (request.only_active and twin.retired)
    )
