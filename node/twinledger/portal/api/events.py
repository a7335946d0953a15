"""The live stream of updates, as server-sent events.

The stream is read from the tables, like any list: nothing is queued for a client, so a slow one
only falls behind. One event has all updates of one transaction, and a client takes an event whole
or not at all. So resuming after an event's id neither skips nor repeats an update.

An id is ``HEIGHT:INDEX:HASH``, with the beginning of that block's hash. After a recovery the same
height may be another block, and the hash gives that away.
"""

import asyncio
import re
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from itertools import groupby
from typing import Annotated, Final, Self

from fastapi import APIRouter, Header, Query, Response
from starlette.responses import StreamingResponse

from twinledger.client import Cursor, TwinUpdate
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_prefix, watched_id
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.mirror.reading import chain, history
from twinledger.mirror.reading.answers import sparse_json
from twinledger.mirror.reading.series import live
from twinledger.mirror.reading.view import View
from twinledger.portal.api.dependencies import ApiRequest, Asker, escaping
from twinledger.portal.api.exporting import InTurn
from twinledger.portal.api.responses import json_text, warnings_header
from twinledger.portal.api.schemas import schema_of
from twinledger.portal.web.errors import body_of

router: Final = APIRouter(tags=["Live"])

HEARTBEAT_S = 15.0
CATCHING_UP_S = 5.0
"""How long a new stream waits for the block of its cursor, which may come from a fresh receipt."""
_PAUSE_S: Final = 0.05
"""The least time between two reads of a stream that is up to date, however fast blocks come."""
_RETRY_S: Final = 1.0
_HASH_DIGITS: Final = 16
_MEDIA_TYPE: Final = "text/event-stream"
_ID: Final = re.compile(r"([0-9]{1,18})(?::([0-9]{1,10})(?::([0-9a-f]{16}))?)?")


@dataclass(frozen=True, slots=True)
class UpdatesEvent:
    """The data of the event `updates`: what you may read of the updates of one transaction.

    Attributes:
        private: With `private=true`, what it added to private series; absent if nothing.
    """

    cursor: Cursor
    updates: tuple[TwinUpdate, ...]
    private: tuple[live.PrivateUpdate, ...] = ()

    def to_json(self) -> object:
        """Returns its JSON form."""
        return sparse_json(self)


@dataclass(frozen=True, slots=True)
class _Position:
    """A cursor and, if it is known, the beginning of its block's hash."""

    cursor: Cursor
    block: str | None

    @classmethod
    def of(cls, cursor: Cursor, hashes: Mapping[int, str]) -> Self:
        return cls(cursor, hashes[cursor.height][:_HASH_DIGITS])

    @classmethod
    def parse(cls, text: str) -> Self:
        parts = _ID.fullmatch(text)
        if parts is None:
            detail = f"{excerpt(text)} is neither an event's id, nor HEIGHT:INDEX, nor a height"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return cls(Cursor(int(parts[1]), int(parts[2] or WHOLE_BLOCK)), parts[3])

    def event(self, name: str, content: object) -> str:
        return f"event: {name}\nid: {self.cursor}:{self.block}\ndata: {json_text(content)}\n\n"


@dataclass(frozen=True, slots=True)
class _Batch:
    """The text of a batch of events, the position after them, and whether that is the newest."""

    events: str
    end: _Position
    complete: bool
    awaited: live.AwaitedTransactions


@router.get(
    "/events",
    response_class=Response,
    responses={
        HTTPStatus.OK.value: {
            "description": "Server-sent events. `updates` has an `UpdatesEvent`. `heartbeat` comes"
            " first, and after 15 s of silence. `failure` has an `ErrorBody`, and ends the stream.",
            "content": {_MEDIA_TYPE: {"x-data": schema_of(UpdatesEvent)}},
        }
    },
)
async def stream_updates(
    asker: Asker,
    twin: Annotated[
        list[str] | None,
        escaping(
            watched_id,
            "twin",
            Query(None, description="Only this twin; it may be given 100 times."),
            list[str] | None,
        ),
    ] = None,
    prefix: Annotated[
        str,
        escaping(
            escape_prefix,
            "prefix",
            Query("", description="Only twins whose names begin with this."),
        ),
    ] = "",
    after: Annotated[
        str | None,
        Query(description="An event's id, a receipt's cursor, or the height of a list. Else: now."),
    ] = None,
    private: Annotated[
        bool, Query(description="Add the private samples that you may read. It needs `twin`.")
    ] = False,
    last_event_id: Annotated[
        str | None, Header(description="Browsers send it when they reconnect. It beats `after`.")
    ] = None,
) -> Response:
    """Streams the updates that you may read, in the chain's order, without gaps or duplicates."""
    text = last_event_id or after
    start = None if text is None else _Position.parse(text)
    if private and (prefix or not twin):
        raise LedgerError(Code.BAD_REQUEST, "private=true goes with twin, and not with prefix")
    stream = _Stream(asker, twin or (), prefix, private)
    return InTurn(asker.mirror.streams, asker.identity, partial(stream.begin, start))


@dataclass(frozen=True, slots=True)
class _Stream:
    """One client's stream."""

    api_request: ApiRequest
    twin_ids: Sequence[str]
    prefix: str
    private: bool

    async def begin(self, start: _Position | None) -> Response:
        """Returns the answer. A position that cannot be resumed is refused with a status."""
        if start is not None:
            await self._wait_beyond(start.cursor.height - 1, CATCHING_UP_S)
        first = await self._read(start, live.NOTHING_AWAITED)
        headers = {"X-Accel-Buffering": "no"}  # otherwise nginx would hold events back
        named = () if self.prefix else self.twin_ids
        notes = await self.api_request.ask(
            lambda view: [*live.warnings(view, named, is_wanted=self.private)]
        )
        headers |= warnings_header(notes)
        return StreamingResponse(self._events(first), headers=headers, media_type=_MEDIA_TYPE)

    async def _events(self, batch: _Batch) -> AsyncIterator[str]:
        sent_s = time.monotonic() - HEARTBEAT_S
        while True:
            text = batch.events
            if not text and time.monotonic() - sent_s >= HEARTBEAT_S:
                text = batch.end.event("heartbeat", {"height": batch.end.cursor.height})
            if text:
                yield text
                sent_s = time.monotonic()
            if batch.complete:
                await asyncio.sleep(_PAUSE_S)
                silence_s = sent_s + HEARTBEAT_S - time.monotonic()
                if batch.awaited.sent:  # no block announces a late segment
                    silence_s = min(silence_s, _RETRY_S)
                await self._wait_beyond(batch.end.cursor.height, silence_s)
            try:
                previous = batch.end
                batch = await self._read(batch.end, batch.awaited)
                if self.private and batch.end == previous and not (batch.complete or batch.events):
                    await asyncio.sleep(_RETRY_S)  # the lake is behind
            except LedgerError as error:
                # Stay open while waiting helps: a browser never reconnects after a status of 503.
                if not CATALOGUE[error.code].waiting_helps:
                    yield f"event: failure\ndata: {json_text(body_of(error))}\n\n"
                    return
                await asyncio.sleep(_RETRY_S)
                batch = replace(batch, events="", complete=False)

    async def _wait_beyond(self, height: int, timeout_seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                await self.api_request.mirror.follower.wait_beyond(height)

    async def _read(self, position: _Position | None, awaited: live.AwaitedTransactions) -> _Batch:
        caught_up = self.api_request.mirror.follower.progress.lag == 0
        return await self.api_request.ask(_batch, position, awaited, self, caught_up)


def _batch(
    view: View,
    position: _Position | None,
    awaited: live.AwaitedTransactions,
    stream: _Stream,
    caught_up: bool,
) -> _Batch:
    if position is not None and position.block is not None:
        chain.require_block(view, position.cursor.height, position.block, caught_up=caught_up)
    cursor = None if position is None else position.cursor
    batch = history.updates_after(view, cursor, twin_ids=stream.twin_ids, prefix=stream.prefix)
    private = list[live.PrivateUpdate]()
    end = batch.cursor
    if stream.private and cursor is not None:
        private, end, awaited = live.after(view, stream.twin_ids, cursor, end, awaited)
    events = {
        at: UpdatesEvent(at, tuple(replace(update, cursor=at) for update in updates))
        for at, updates in groupby(batch.updates, _cursor_of)
        if at <= end
    }
    # A late update has the cursor that the stream has reached.
    for at, added in groupby(private, lambda update: max(_cursor_of(update), cursor or end)):
        events[at] = replace(events.get(at, UpdatesEvent(at, ())), private=tuple(added))
    hashes = chain.hashes(view, {cursor.height for cursor in (end, *events)})
    texts = [_Position.of(at, hashes).event("updates", events[at]) for at in sorted(events)]
    if awaited.given_up:
        texts.append(_Position.of(end, hashes).event("warning", _given_up(awaited.given_up)))
    is_complete = batch.complete and end == batch.cursor and not awaited.due
    return _Batch("".join(texts), _Position.of(end, hashes), is_complete, awaited)


def _given_up(first: Cursor) -> object:
    return {
        "code": "SERIES_HAS_GAPS",
        "message": "Too many segments are missing, so this stream no longer waits for the oldest.",
        "next_step": "Read the periods of its open gaps later, or begin a stream after `cursor`.",
        "fields": {"cursor": str(first.height - 1)},
    }


def _cursor_of(update: TwinUpdate | live.PrivateUpdate) -> Cursor:
    return Cursor(update.origin.height, update.origin.index)
