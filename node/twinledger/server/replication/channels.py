"""Calls to other holders, over connections that consensus does not use.

A holder may be slow, silent or lying. So every answer is bounded in size and in time, and only the
code of its error is kept: its words could be anything, and must reach no log and no client.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

import grpc
from google.protobuf.message import Message

from twinledger.consensus import NodeId
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.calls.methods import FRAME_BYTES
from twinledger.server.peers.bounds import read_answer
from twinledger.server.peers.dialling import Dialling
from twinledger.system.rpc import end_if_cancelled, from_rpc
from twinledger.v1.holder_service_pb2 import DESCRIPTOR

FIRST_ANSWER_S: Final = 5.0
"""How long a holder may take to confirm that its state is fresh, and to begin its answer."""
NEXT_ANSWER_S: Final = 20.0
"""How long a holder may take for each further message: a chunk at 50 KB/s."""

_SERVICE: Final = DESCRIPTOR.services_by_name["HolderService"]
_PATHS: Final = {
    method.input_type.full_name: f"/{_SERVICE.full_name}/{method.name}"
    for method in _SERVICE.methods
}


class Lane(Enum):
    """A kind of call, and how many of them may be open to one member.

    A value never waits behind a file. An offer is answered by a fetch in the other direction, which
    takes no lane. Together they stay below the streams that the called node allows.
    """

    FETCH_FILE = "fetch a file", 2
    FETCH_VALUE = "fetch a value", 4
    OFFER_FILE = "offer a file", 2
    OFFER_VALUE = "offer a value", 3
    STATEMENT = "ask for a statement", 4


@dataclass(slots=True)
class _Connection:
    """The channel to one node, which is opened by the first call."""

    dialling: Dialling
    attempt: int = 0
    channel: grpc.aio.Channel | None = None


@dataclass(slots=True)
class HolderChannels:
    """The connections to the other members' nodes. Used by the event loop only."""

    consortium: Callable[[], Consortium]
    is_closed: bool = False
    _connections: dict[NodeId, _Connection] = field(default_factory=dict)
    _lanes: dict[tuple[MemberName, Lane], asyncio.Semaphore] = field(default_factory=dict)
    _failures: defaultdict[MemberName, int] = field(default_factory=lambda: defaultdict(int))
    _failed_s: dict[MemberName, float] = field(default_factory=dict)
    _closing: set[asyncio.Task[None]] = field(default_factory=set)

    def follow(self, diallings: Sequence[tuple[NodeId, Dialling]]) -> None:
        """Sets the nodes to exactly these, and ends the calls to those whose endpoints changed."""
        wanted = dict(diallings)
        for node_id, connection in list(self._connections.items()):
            if wanted.get(node_id) != connection.dialling:
                self._disconnect(self._connections.pop(node_id))
        for node_id, dialling in diallings:
            self._connections.setdefault(node_id, _Connection(dialling))

    async def close(self) -> None:
        """Closes every channel."""
        self.is_closed = True
        self.follow(())
        await asyncio.gather(*self._closing)

    def lane(self, member: MemberName, lane: Lane) -> asyncio.Semaphore:
        """Returns the semaphore to hold during a call of this kind."""
        if (member, lane) not in self._lanes:
            self._lanes[member, lane] = asyncio.Semaphore(lane.value[1])
        return self._lanes[member, lane]

    def reliable_first(self, members: Iterable[MemberName]) -> list[MemberName]:
        """Returns members in the order in which to ask them: the one that failed last is last."""
        return sorted(members, key=lambda member: self._failed_s.get(member, -math.inf))

    def failed(self, member: MemberName) -> None:
        """Notes that a member did not send what it should have."""
        self._failed_s[member] = asyncio.get_running_loop().time()

    async def ask[Answer: Message](
        self, member: MemberName, request: Message, kind: type[Answer]
    ) -> Answer:
        """Makes the call that takes this type of request, and returns the response.

        Raises:
            LedgerError: the holder's code; CONNECTION_LOST; MALFORMED or TOO_LARGE.
        """
        with self._calling(member) as channel:
            call = channel.unary_unary(_PATHS[request.DESCRIPTOR.full_name], None, None)
            async with asyncio.timeout(FIRST_ANSWER_S):
                return read_answer(await call(request.SerializeToString()), kind)

    async def stream[Answer: Message](
        self, member: MemberName, request: Message, kind: type[Answer]
    ) -> AsyncGenerator[Answer]:
        """Yields the responses of the call that takes this type of request. Raises as `ask`."""
        with self._calling(member) as channel:
            method = channel.unary_stream(_PATHS[request.DESCRIPTOR.full_name], None, None)
            call = method(request.SerializeToString())
            within_s = FIRST_ANSWER_S
            try:
                while True:
                    async with asyncio.timeout(within_s):
                        raw = await call.read()
                    if not isinstance(raw, bytes):
                        return
                    yield read_answer(raw, kind)
                    within_s = NEXT_ANSWER_S
            finally:
                call.cancel()

    @contextmanager
    def _calling(self, member: MemberName) -> Iterator[grpc.aio.Channel]:
        """Yields a channel to a member, and raises every failure of a call as a LedgerError."""
        connection = self._connection_to(member)
        if connection.channel is None:
            endpoint = connection.dialling.endpoint(connection.attempt)
            connection.channel = endpoint.open(CHUNK_BYTES + FRAME_BYTES)
        channel = connection.channel
        try:
            yield channel
        except grpc.aio.AioRpcError as error:
            end_if_cancelled()
            code = from_rpc(error, connection.dialling.address).code
            if code in (Code.CONNECTION_LOST, Code.PEER_CERTIFICATE):
                self._try_another(member, connection, channel)
            raise LedgerError(code, f"at {member}") from None
        except TimeoutError:
            self._try_another(member, connection, channel)
            raise LedgerError(Code.CONNECTION_LOST, f"{member} does not answer") from None
        except asyncio.CancelledError, grpc.aio.UsageError:
            # A closed channel cancels its calls, which looks as if this task were cancelled.
            end_if_cancelled()
            raise LedgerError(Code.CONNECTION_LOST, f"{member} is dialled anew") from None

    def _connection_to(self, member: MemberName) -> _Connection:
        """Returns the connection to one of a member's nodes; after a failure, to its next one."""
        record = self.consortium().member(member)
        node_ids = [node.node_id for node in record.nodes] if record else []
        connections = [self._connections[node] for node in node_ids if node in self._connections]
        if not connections:
            raise LedgerError(Code.PEER_UNKNOWN, f"this node talks to no node of {member}")
        return connections[self._failures[member] % len(connections)]

    def _try_another(
        self, member: MemberName, connection: _Connection, failed: grpc.aio.Channel
    ) -> None:
        """Moves on to the next node and, while certificates change, to the next endpoint."""
        self.failed(member)
        self._failures[member] += 1
        if connection.channel is failed and len(connection.dialling.endpoints) > 1:
            connection.attempt += 1
            self._disconnect(connection)

    def _disconnect(self, connection: _Connection) -> None:
        if connection.channel is not None:
            task = asyncio.create_task(connection.channel.close(None))
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)
            connection.channel = None
