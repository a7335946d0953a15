"""The calls of the lake's writer to the node. The mirror makes them, since it has the key."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from twinledger.core.twins.private.days import Day, Seal, SegmentEntry
from twinledger.mirror.lake.manifest import DayId
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.private_series_pb2 import AnswerSeal, SealDay

if TYPE_CHECKING:  # the writer only names these calls, and starts sooner without the client
    from twinledger.client.internal.connection import SegmentTransport
    from twinledger.client.internal.writing import Sender

_STAGING_SECONDS: Final = 120.0


class Client(NamedTuple):
    """The parts of a connected client that the calls use."""

    transport: "SegmentTransport"
    sender: "Sender"


class NodeCalls:
    """The calls of one mirror, which the node knows by a name. They are evenly spaced."""

    def __init__(
        self,
        client: Callable[[], Awaitable[Client]],
        is_caught_up: Callable[[], bool],
        name: str,
        calls_per_second: float,
    ) -> None:
        self._connected = client
        self._is_caught_up = is_caught_up
        self._name = name
        self._spacing_s = 1 / calls_per_second
        self._next_s = 0.0

    async def is_caught_up(self) -> bool:
        """Returns whether the mirror's database has reached its node."""
        return self._is_caught_up()

    async def entries(
        self, at: DayId, record: Day, after: int, digest: bytes
    ) -> list[SegmentEntry]:
        """Returns the entries that lead from a digest to a day's record."""
        return await (await self._client()).transport.entries(*at, record, after, digest)

    async def segment(self, at: DayId, entry: SegmentEntry) -> bytes:
        """Returns a segment's file, unchecked."""
        pieces = (await self._client()).transport.read(*at, entry, self._name)
        return b"".join([piece async for piece in pieces])

    async def used_seal(self, at: DayId, record: Day) -> Seal | None:
        """Returns the seal from which the node answers."""
        return await (await self._client()).transport.used_seal(*at, record)

    async def download(self, at: DayId, seal: Seal, path: Path) -> None:
        """Fills an empty file with a seal, unchecked."""
        transport = (await self._client()).transport
        with await asyncio.to_thread(path.open, "r+b") as file:
            async with aclosing(transport.read(*at, seal, self._name)) as pieces:
                async for piece in pieces:
                    await asyncio.to_thread(file.write, piece)

    async def seal(
        self, operation: SealDay, path: Path, readers: Sequence[str], expires_at_us: int
    ) -> None:
        """Stages a seal and commits it. One copy is enough, because the segments still exist."""
        transport = (await self._client()).transport
        with await asyncio.to_thread(path.open, "rb") as file:
            await transport.stage(
                operation, file, readers, expires_at_us, copies=1, timeout_seconds=_STAGING_SECONDS
            )
        await (await self._client()).sender.commit([Operation(seal_day=operation)])

    async def answer(self, operation: AnswerSeal) -> None:
        """Confirms or disputes a seal."""
        await (await self._client()).sender.commit([Operation(answer_seal=operation)])

    async def confirm(self, height: int, time_us: int) -> int:
        """States how far the lake has erased, and returns the time by which days expire."""
        return await (await self._client()).transport.confirm(self._name, height, time_us)

    async def _client(self) -> Client:
        now_s = time.monotonic()
        self._next_s = max(self._next_s + self._spacing_s, now_s)
        await asyncio.sleep(self._next_s - now_s)
        return await self._connected()
