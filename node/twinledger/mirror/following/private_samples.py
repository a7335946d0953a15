"""Runs the lake's writer once the member holds a collection, and makes its calls to the node."""

import asyncio
import logging
import time
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NoReturn

from twinledger.client.internal.connection import transport_of
from twinledger.client.internal.writing import sender_of
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.errors import Code, LedgerError, as_ledger_error
from twinledger.core.ledger.names import member_of
from twinledger.core.twins.private.collections import COLLECTIONS, Collection, is_holder
from twinledger.mirror import children
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.lake import messages
from twinledger.mirror.lake.engine import missing_library
from twinledger.mirror.lake.manifest import Head, lake_errors
from twinledger.mirror.lake.messages import Call, News, Reply, Start, framed
from twinledger.mirror.lake.node_calls import Client, NodeCalls
from twinledger.mirror.lake.report import LakeReport
from twinledger.system.backoff import repeat_with_backoff
from twinledger.system.files import paths
from twinledger.system.files.extras import missing_extra
from twinledger.system.rpc import cancel_and_wait, end_if_cancelled

_MODULE: Final = "twinledger.mirror.lake.keeping"
_NICENESS: Final = 2
_LOOK_SECONDS: Final = 0.5
_LOOK_REST_FACTOR: Final = 50
_RETRY_SECONDS_MAX: Final = 60.0
_RATE_SHARE: Final = 0.4
"""The part of the mirror's rate limit at the node that the lake may use."""

_logger = logging.getLogger(__name__)


class PrivateSamples:
    """Keeps a follower's lake up with its database. No failure of it ends the mirror."""

    def __init__(
        self,
        database: Database,
        database_url: str,
        follower: Follower,
        quota_bytes: int | None = None,
    ) -> None:
        """`quota_bytes` is the room for each other member; by default a quarter of the disk."""
        self._quota_bytes = quota_bytes
        self._database = database
        self._url = database_url
        self._follower = follower
        self._lake = follower.lake

    async def run(self) -> NoReturn:
        """Runs until it is cancelled."""
        await repeat_with_backoff(self._run_writer, _LOOK_SECONDS, _RETRY_SECONDS_MAX)

    async def _run_writer(self) -> bool:
        """Runs the writer until it fails, and returns whether that took a long time."""
        clock_s = asyncio.get_running_loop().time
        began_s = clock_s()
        try:
            with lake_errors(self._lake.folder):
                await self._supervise(await self._until_needed())
        except Exception as raised:  # noqa: BLE001 - a node's records can provoke any exception
            end_if_cancelled()
            problem = f"Cannot keep private samples: {as_ledger_error(raised).summary}"
            self._report(replace(self._follower.progress.lake or LakeReport(), problem=problem))
        return clock_s() - began_s > _RETRY_SECONDS_MAX

    async def _until_needed(self) -> float:
        """Waits until there is something to keep, and returns the rate of calls for that."""
        follower = self._follower
        while True:
            await follower.tracker.wait_until_caught_up()
            height = follower.progress.height or 0
            spent_s = 0.0
            with suppress(LedgerError):  # the follower reports a database that is down
                rate, spent_s = await asyncio.to_thread(self._look)
                if rate:
                    return rate
                self._lake.note(Head(height=height))
            await asyncio.sleep(max(_LOOK_SECONDS, _LOOK_REST_FACTOR * spent_s))
            if self._lake.head.height == height:
                await follower.tracker.wait_for_other(height)

    def _look(self) -> tuple[float | None, float]:
        """Returns the rate of calls if the lake is needed, and the processor time of looking."""
        member = member_of(self._follower.identity)
        began_s = time.thread_time()
        rate = None
        with self._database.reading(None) as connection:
            state = StoredState(connection)
            records = (Collection.decode(raw) for _, raw in state.scan(COLLECTIONS))
            if paths.exists(self._lake.folder) or any(
                is_holder(record.readers, member) for record in records
            ):
                rate = load_consortium(state).limits.max_requests_per_s * _RATE_SHARE
        return rate, time.thread_time() - began_s

    async def _supervise(self, rate: float) -> NoReturn:
        if library := missing_library():
            raise missing_extra("mirror", ModuleNotFoundError(name=library))
        follower = self._follower
        name = messages.mirror_name(self._lake.folder.parent)  # in a thread it could be made twice
        calls = NodeCalls(self._client, lambda: follower.progress.caught_up, name, rate)
        async with children.running("lake", ["-m", _MODULE], niceness=_NICENESS) as child:
            start = Start(self._url, self._lake.folder, follower.identity, self._quota_bytes)
            child.writer.write(framed(start))
            tasks: set[asyncio.Task[None]] = {asyncio.create_task(self._announce_blocks(child))}
            try:
                while True:
                    message = await receive(child)
                    if isinstance(message, News):
                        self._lake.note(message.head)
                        self._report(message.report)
                    else:
                        tasks.add(task := asyncio.create_task(self._answer(child, calls, message)))
                        task.add_done_callback(tasks.discard)
            finally:
                await cancel_and_wait(*tasks)

    async def _client(self) -> Client:
        ledger = await self._follower.ledger()
        return Client(transport_of(ledger), sender_of(ledger))

    async def _announce_blocks(self, child: children.Child) -> None:
        with suppress(ConnectionError):
            while True:
                await self._follower.tracker.wait_for_other(self._follower.progress.height)
                child.writer.write(framed(None))
                await child.writer.drain()

    async def _answer(self, child: children.Child, calls: NodeCalls, call: Call) -> None:
        # Closing a client cancels its calls, and the child must hear of that too.
        reply = Reply(call.number, error=LedgerError(Code.CONNECTION_LOST))
        try:
            with lake_errors(self._lake.folder):
                reply = Reply(call.number, await getattr(calls, call.method)(*call.arguments))
        except Exception as raised:  # noqa: BLE001 - the child reports it, and tries again
            error = as_ledger_error(raised)
            reply = Reply(call.number, error=LedgerError(error.code, error.detail))
        finally:
            if not child.writer.is_closing():
                child.writer.write(framed(reply))

    def _report(self, report: LakeReport) -> None:
        earlier = self._follower.progress.lake
        if report.problem and not (earlier and earlier.problem == report.problem):
            _logger.warning("%s", report.problem)
        self._follower.tracker.note_lake(report)


async def receive(child: children.Child) -> Any:
    """Returns a child's next message, or raises the error that it sends or ends with."""
    try:
        length = int.from_bytes(await child.reader.readexactly(messages.LENGTH_BYTES))
        raw = await child.reader.readexactly(length)
    except asyncio.IncompleteReadError, ConnectionError:
        detail = f"its process ended with the status {await child.status()}"
        raise LedgerError(Code.INTERNAL, detail) from None
    message = messages.unframed(raw)
    if isinstance(message, LedgerError):
        raise message
    return message
