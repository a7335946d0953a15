"""Runs the database's writer in a thread of its own, for callers on an event loop."""

import asyncio
import queue
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TypeAlias

from sqlalchemy import Connection

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.failures import is_database_failure
from twinledger.mirror.database.lake_index import Commit
from twinledger.mirror.database.moved_samples import Move
from twinledger.mirror.database.position import Position
from twinledger.mirror.database.versions.storing import ReplayedBlock
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.following.state_file import StateFile

Records: TypeAlias = Sequence[tuple[bytes, bytes]]


class Store:
    """Writes one call at a time. A call that is cancelled still commits or fails as a whole."""

    def __init__(
        self, database: Database, chain_id: bytes, on_position: Callable[[Position], None]
    ) -> None:
        """`on_position` receives the database's position after every call."""
        self._database, self._chain_id = database, chain_id
        self._on_position = on_position
        self._writer: Writer | None = None
        self._is_closing = False
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="mirror-writer")

    async def position(self) -> Position:
        """Returns what the database holds; makes its tables if they are missing."""
        return await self._run(Writer.position)

    async def append(
        self, blocks: Sequence[CertifiedBlock], checkpoint: bytes | None, proof: bytes
    ) -> Position:
        """Stores the next blocks."""
        return await self._run(lambda writer: writer.append(blocks, checkpoint, proof))

    async def store_replayed(self, blocks: Sequence[ReplayedBlock]) -> Position:
        """Stores the writes of the first blocks of a gap."""
        return await self._run(lambda writer: writer.store_replayed(blocks))

    async def note_replay_failure(self, height: int, problem: str) -> Position:
        """Stores why the first block of a gap cannot be replayed."""
        return await self._run(lambda writer: writer.note_replay_failure(height, problem))

    async def advance_trees(self, seconds: float) -> bool:
        """Works for about so long on the trees that checkpoints lack; returns whether more do."""
        future = self._thread.submit(lambda: self._opened().advance_trees(seconds))
        return await asyncio.wrap_future(future)

    async def commit_lake(self, commit: Commit) -> None:
        """Changes the Iceberg tables."""
        await asyncio.wrap_future(self._thread.submit(lambda: self._opened().commit_lake(commit)))

    async def move_samples(self, move: Move) -> bool:
        """Removes samples that the lake has; returns False if they must be chosen again."""
        future = self._thread.submit(lambda: self._opened().move_samples(move))
        return await asyncio.wrap_future(future)

    async def return_samples(self, from_us: int) -> bool:
        """Brings back a batch of moved samples from a time on; False once there are none."""
        future = self._thread.submit(lambda: self._opened().return_samples(from_us))
        return await asyncio.wrap_future(future)

    def store_episodes(self, store: Callable[[Connection], None]) -> None:
        """Runs one transaction on the tables of episodes. It blocks, so it is for other threads."""
        self._thread.submit(lambda: self._opened().store_episodes(store)).result()

    async def cut(self, height: int) -> Position:
        """Removes the blocks above a height."""
        return await self._run(lambda writer: writer.cut(height))

    async def load_state(self, height: int, file: StateFile) -> Position:
        """Replaces the state by a downloaded one. Only `close` interrupts that.

        The file stays only if another call can continue with it.
        """

        def records() -> Iterator[tuple[bytes, bytes]]:
            for record in file.records():
                if self._is_closing:
                    raise LedgerError(Code.STOPPING)
                yield record

        def load(writer: Writer) -> Position:
            is_resumable = False
            try:
                return writer.replace_state(height, records(), resumes=file.is_begun)
            except LedgerError as error:
                is_passing = is_database_failure(error) and error.code is not Code.DATABASE_DAMAGED
                is_resumable = is_passing or error.code is Code.STOPPING
                raise
            finally:
                if not is_resumable:
                    file.discard()

        return await self._run(load)

    async def replace_state(self, height: int, parts: AsyncIterator[Records]) -> Position:
        """Replaces the state by records that arrive in parts, unless `parts` raises."""
        loop = asyncio.get_running_loop()
        arrived: queue.SimpleQueue[Records | LedgerError | None] = queue.SimpleQueue()
        room = asyncio.Semaphore(2)

        def records() -> Iterator[tuple[bytes, bytes]]:
            while (part := arrived.get()) is not None:
                if isinstance(part, LedgerError):
                    raise part
                loop.call_soon_threadsafe(room.release)
                yield from part

        async def hand_over() -> None:
            try:
                async for part in parts:
                    await room.acquire()
                    arrived.put(part)
                arrived.put(None)
            except LedgerError as error:
                arrived.put(error)

        try:
            async with asyncio.TaskGroup() as tasks:
                handing = tasks.create_task(hand_over())
                position = await self._run(lambda writer: writer.replace_state(height, records()))
                handing.cancel()
        finally:
            # After a cancellation the thread would wait for ever.
            arrived.put(LedgerError(Code.STOPPING))
        return position

    async def close(self) -> None:
        """Waits for the running call, and closes the writer."""
        self._is_closing = True
        await asyncio.wrap_future(self._thread.submit(self._close))
        self._thread.shutdown()

    async def _run(self, call: Callable[[Writer], Position]) -> Position:
        future: Future[Position] = self._thread.submit(lambda: call(self._opened()))
        position = await asyncio.wrap_future(future)
        self._on_position(position)
        return position

    def _opened(self) -> Writer:
        if self._writer is None:
            self._writer = Writer(self._database, self._chain_id)
        return self._writer

    def _close(self) -> None:
        if self._writer is not None:
            self._writer.close()
