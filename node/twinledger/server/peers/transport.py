"""Streams between nodes: one outgoing stream to each peer, with its `Outbox` in front of it.

Consensus tolerates lost messages, so a full queue or a broken stream drops them and notifies the
core; sending never waits. Bytes and messages are bounded per peer. Peers are added, removed and
redialled as the node records change.
"""

import asyncio
import itertools
import logging
import math
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Final

import google.protobuf.message
import grpc

from twinledger.consensus import Message, NodeId
from twinledger.core.ledger.errors import Code, LedgerError, summary_of
from twinledger.server.clock import SIGNAL_S, Clock
from twinledger.server.peers.bounds import read_answer
from twinledger.server.peers.dialling import Dialling, Endpoint
from twinledger.server.peers.former_addresses import FormerAddresses
from twinledger.server.peers.outbox import Outbox
from twinledger.server.storage.disk.failure import OutOfFiles, StorageFailure
from twinledger.system.credentials.channels import is_connected
from twinledger.system.rpc import cancel_and_wait, end_if_cancelled, from_rpc
from twinledger.v1.peer_service_pb2 import (
    DESCRIPTOR,
    ClockSignal,
    ExchangeRequest,
    ExchangeResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    ForwardRefusal,
    ForwardTransactionsRequest,
    ForwardTransactionsResponse,
    GetCertificatesRequest,
    HeadCosignature,
    LeadershipCall,
    PeerHello,
)

PROTOCOL_VERSION: Final = 1
SILENCE_S: Final = 3 * SIGNAL_S
"""A peer that is silent for longer does not reach this node: even an idle one sends its clock."""
_FIRST_RETRY_S: Final = 0.05
_LAST_RETRY_S: Final = 1.0
_ASK_TIMEOUT_S: Final = 5.0
_PROBE_EVERY_S: Final = 2.0
_INLINE_BYTES: Final = 64 << 10
"""A larger response is parsed in a thread."""
_LOG_FAULTS_EVERY_S: Final = 60.0
_TROUBLE_LENGTH: Final = 512
"""The length limit of an error text, which may come from another node."""
_TROUBLES: Final = frozenset(
    {
        Code.PEER_MISMATCH,
        Code.PEER_UNKNOWN,
        Code.PEER_REGRESSED,
        Code.EPOCH_OVER,
        Code.PEER_CERTIFICATE,
        Code.SHUT_OUT,
        Code.WRONG_CHAIN,
        Code.BAD_CERTIFICATE,
        Code.MALFORMED,
        Code.TOO_LARGE,
    }
)
"""The errors that do not go away by themselves."""


_SERVICE: Final = DESCRIPTOR.services_by_name["PeerService"]
_PATHS: Final = {
    method.input_type.full_name: f"/{_SERVICE.full_name}/{method.name}"
    for method in _SERVICE.methods
}
"""The gRPC path of each call, by the type of its request."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerCallbacks:
    """The calls that the transport makes to the rest of the node. All are required."""

    hello: Callable[[], PeerHello]
    """Returns this node's current greeting."""
    check_greeting: Callable[[NodeId, PeerHello], None]
    """Raises a LedgerError if a peer's greeting reports less progress than an earlier one."""
    describe_certificate: Callable[[bytes], str]
    """Names the owner of a certificate (DER), for messages."""
    lost: Callable[[NodeId], None]
    """Called when messages to a peer were lost."""
    greeted: Callable[[NodeId], None]
    """Called when a stream to a peer is up."""
    is_needed: Callable[[NodeId], bool]
    """Returns whether this node reaches no majority of the voters without a peer."""


@dataclass(slots=True)
class Peer:
    """The connection to one other node."""

    node_id: NodeId
    dialling: Dialling
    """Its address, the certificates expected of it, and our credentials."""
    callbacks: PeerCallbacks
    trouble: str = ""
    """Why the last greeting failed, in a sentence; empty when it did not."""
    says_node_regressed: bool = False
    """Whether it refused the last greeting because this node has lost data."""
    clock: Clock = field(default_factory=Clock)
    former: FormerAddresses = field(default_factory=FormerAddresses)
    connected: bool = False
    heard_s: float = -math.inf
    """When its open stream to this node last brought a message, in monotonic seconds."""
    faults: int = 0
    """How often it broke the protocol or exceeded its share."""
    _logged_unreachable: bool = False
    """Whether it has already been logged as unreachable."""
    _last_fault: str = ""
    _fault_logged_s: float = -math.inf
    _clock_signal_due: bool = False
    _redial: asyncio.Event = field(default_factory=asyncio.Event)
    _channel: grpc.aio.Channel | None = None
    _endpoint: Endpoint | None = None
    _failed_at: Endpoint | None = None
    """The endpoint of the last failure that counted."""
    _streams: int = 0
    """A counter that rises when a stream begins and when it ends."""
    _until_redialled: asyncio.Timeout | None = None
    _diagnosis: "asyncio.Task[None] | None" = None
    _moved: asyncio.Event = field(default_factory=asyncio.Event)
    """Set while the stream's address is not the recorded one."""
    outbox: Outbox = field(init=False)

    def __post_init__(self) -> None:
        """Creates the outbox, whose losses are reported like those of the stream."""
        self.outbox = Outbox(lambda: self.callbacks.lost(self.node_id))

    @property
    def address(self) -> str:
        """The address that its record or this node's settings name, host:port."""
        return self.dialling.address

    @property
    def reaches_node(self) -> bool:
        """Whether its messages arrive here. A stream whose packets are dropped stays open long."""
        return time.monotonic() - self.heard_s < SILENCE_S

    def hello(self) -> PeerHello:
        """Returns this node's current greeting, which every request to the peer carries."""
        return self.callbacks.hello()

    def send(self, message: Message) -> None:
        """Queues a message, or drops it if the queue is full."""
        self.outbox.coalescer.send(message)

    def heard(self) -> None:
        """Called when the peer has greeted us: it is up, so it is dialled at once."""
        self.heard_s = time.monotonic()
        if not self.connected:
            self._redial.set()

    def cosign(self, cosignatures: Sequence[HeadCosignature], *, asks: bool = False) -> None:
        """Queues cosignatures, and maybe asks for the peer's. Dropped while the stream is down."""
        if self.connected:
            self.outbox.add_cosignatures(cosignatures, asks=asks)

    def hurry(self) -> None:
        """Tells the peer that somebody here waits for a certificate."""
        if self.connected:
            self.outbox.add_cosignatures((), hurries=True)

    def call_leadership(self, call: LeadershipCall) -> None:
        """Queues a call for another leader, replacing any that is still queued."""
        if self.connected:
            self.outbox.add_leadership_call(call)

    def send_clock_signal(self) -> None:
        """Queues a clock signal, which is created at the moment it is sent."""
        if self.connected:
            self._clock_signal_due = True
            self.outbox.filled.set()

    def receive_clock_signal(self, signal: ClockSignal) -> None:
        """Accepts the peer's clock signal; ignored while our stream to it is down."""
        if self.connected and self.clock.received(self.node_id, signal):
            self.send_clock_signal()

    async def ask[Answer: google.protobuf.message.Message](
        self, request: google.protobuf.message.Message, kind: type[Answer]
    ) -> Answer:
        """Makes the call that takes this type of request, and returns the response.

        Raises:
            LedgerError: the peer's error; CONNECTION_LOST if it does not respond; MALFORMED or
                TOO_LARGE if its response is invalid.
        """
        with self._calling() as channel:
            async with asyncio.timeout(_ASK_TIMEOUT_S):
                # gRPC would only log that an answer cannot be read, and return None.
                call = channel.unary_unary(_PATHS[request.DESCRIPTOR.full_name], None, None)
                raw: bytes = await call(request.SerializeToString())
            if len(raw) <= _INLINE_BYTES:
                return read_answer(raw, kind)
            return await asyncio.to_thread(read_answer, raw, kind)

    @contextmanager
    def _calling(self) -> Iterator[grpc.aio.Channel]:
        """Yields the channel, and raises every failure of a call on it as a LedgerError.

        A LedgerError raised inside comes from an invalid response, and counts as the peer's fault.
        """
        if self._channel is None:
            raise LedgerError(Code.CONNECTION_LOST, f"no channel to {self.node_id}")
        try:
            yield self._channel
        except LedgerError as error:
            self.note_fault(error.message)
            raise
        except grpc.aio.AioRpcError as error:
            end_if_cancelled()
            raise from_rpc(error, self.address) from error
        except TimeoutError as error:
            raise LedgerError(Code.CONNECTION_LOST, f"{self.node_id} does not answer") from error
        except asyncio.CancelledError as error:
            # A closed channel cancels its calls, which looks as if this task were cancelled.
            end_if_cancelled()
            raise LedgerError(Code.CONNECTION_LOST, f"{self.node_id} is dialled anew") from error

    def note_fault(self, reason: str) -> None:
        """Counts a protocol violation by the peer, and logs it now and then."""
        self.faults, self._last_fault = self.faults + 1, reason[:_TROUBLE_LENGTH]
        now_s = asyncio.get_running_loop().time()
        if now_s - self._fault_logged_s > _LOG_FAULTS_EVERY_S:
            self._fault_logged_s = now_s
            fields = {"peer": self.node_id, "times": self.faults, "last": self._last_fault}
            logger.warning("a peer violated the protocol", extra=fields)

    @property
    def warnings(self) -> list[str]:
        """Sentences about this peer that the operator should see."""
        warnings = [self.trouble] if self.trouble else []
        if self.connected and self._endpoint and self._endpoint.address != self.address:
            warnings.append(
                f"{self.node_id} does not answer at its recorded address {self.address}, but still"
                f" at {self._endpoint.address}. Its member must move it or correct the record"
                " (docs/operations/replace.md)."
            )
        former = self.former.of(self.node_id)
        if former and not self.connected and self.callbacks.is_needed(self.node_id):
            warnings.append(
                f"{self.node_id} has not answered since its record changed to {self.address}. If"
                f" that is wrong, its member must start it at {former} again, and then correct the"
                " record (docs/operations/replace.md)."
            )
        if self.faults:
            times = "once" if self.faults == 1 else f"{self.faults} times"
            warnings.append(f"{self.node_id} violated the protocol {times}: {self._last_fault}")
        return warnings

    async def run(self) -> None:
        """Keeps a stream up for ever, reconnecting with growing pauses while the peer is away."""
        pause = _FIRST_RETRY_S
        leaving = asyncio.create_task(self._leave_former_address())
        try:
            for number in itertools.count():
                began_s = asyncio.get_running_loop().time()
                was_up = await self._try(number)
                end_if_cancelled()
                # A peer that keeps greeting and disconnecting gets the back-off of an absent one.
                was_up &= asyncio.get_running_loop().time() - began_s > _LAST_RETRY_S
                self._disconnect()
                pause = await self._wait_to_dial(_FIRST_RETRY_S if was_up else pause)
        finally:
            self._disconnect()
            if self._diagnosis is not None:
                self._diagnosis.cancel()
            await cancel_and_wait(leaving)

    async def _try(self, number: int) -> bool:
        """Dials once, and returns whether the stream was up.

        Any error caused by a peer, its record or its responses is recorded as that peer's problem
        and must not stop this node. Only a failure of this node's own disk does.
        """
        try:
            return await self._dial(number)
        except StorageFailure as failure:
            if not isinstance(failure, OutOfFiles):
                raise
            logger.warning(
                "cannot dial a peer: out of file descriptors",
                extra={"peer": self.node_id, "reason": str(failure)},
            )
            return False
        except Exception as error:
            logger.exception(
                "unexpected error while talking to a peer", extra={"peer": self.node_id}
            )
            self.trouble = f"{self.node_id}: {type(error).__name__}: {summary_of(error)}"
            return False

    async def _wait_to_dial(self, pause: float) -> float:
        """Waits for `pause`, or less if the peer greets us. Returns the next pause."""
        try:
            async with asyncio.timeout(pause):
                await self._redial.wait()
        except TimeoutError:
            return min(2 * pause, _LAST_RETRY_S)
        self._redial.clear()
        return _FIRST_RETRY_S

    def redial(self, dialling: Dialling) -> None:
        """Switches to `dialling`, and closes a stream to an outdated endpoint at once."""
        self.former.moved(self.node_id, self.address, dialling.address)
        self.dialling = dialling
        if any(dialling.leads_to(self._endpoint) for dialling in self._diallings()):
            self._note_address()
        else:
            self._end_stream()

    def _diallings(self) -> list[Dialling]:
        """Returns the recorded dialling, and then that of a former address if it may be used."""
        former = self.former.of(self.node_id)
        if former is None or not self.callbacks.is_needed(self.node_id):
            return [self.dialling]
        return [self.dialling, replace(self.dialling, address=former)]

    def _note_address(self) -> None:
        if self._endpoint and self._endpoint.address != self.address:
            self._moved.set()
        else:
            self._moved.clear()

    def _end_stream(self) -> None:
        stream = self._until_redialled
        # One that has expired is already closing, and rescheduling it would raise.
        if stream is not None and not stream.expired():
            stream.reschedule(asyncio.get_running_loop().time())

    async def _leave_former_address(self) -> None:
        """Ends a stream to the former address whenever the recorded one answers."""
        for number in itertools.count():
            await self._moved.wait()
            if self.connected and await self._answers_as_recorded(number) and self._moved.is_set():
                self._end_stream()
            await asyncio.sleep(_PROBE_EVERY_S)

    async def _answers_as_recorded(self, number: int) -> bool:
        """Makes a call, because the peer's port for clients has the same certificate."""
        try:
            async with self.dialling.endpoint(number).open() as channel:
                if await is_connected(channel):
                    request = GetCertificatesRequest(hello=self.hello())
                    call = channel.unary_unary(_PATHS[request.DESCRIPTOR.full_name], None, None)
                    await call(request.SerializeToString(), timeout=_ASK_TIMEOUT_S)
                    return True
        except grpc.aio.AioRpcError, LedgerError:
            end_if_cancelled()
        except Exception:  # as in `_try`
            logger.exception("unexpected error while probing a peer", extra={"peer": self.node_id})
        return False

    async def _dial(self, number: int) -> bool:
        """Runs one stream until it ends, and returns whether it was up."""
        try:
            async with asyncio.timeout(None) as self._until_redialled:
                diallings = self._diallings()
                turn, position = divmod(number, len(diallings))
                self._endpoint = diallings[position].endpoint(turn)
                self._note_address()
                async with self._endpoint.open() as channel:
                    self._channel = channel
                    try:
                        # gRPC would take the greeting before there is a connection. It would then
                        # arrive late, after a newer one from another call, and make this node look
                        # rolled back.
                        await is_connected(channel)
                        await self._exchange(channel)
                    finally:
                        self._channel = None
        except (grpc.aio.AioRpcError, LedgerError) as error:
            self._failed(error)
        except TimeoutError:
            logger.info("reconnecting to peer", extra={"peer": self.node_id})
            return True
        finally:
            self._until_redialled = None
        return self.connected

    async def forward(self, transactions: Sequence[bytes]) -> list[ForwardRefusal]:
        """Forwards transactions to this peer as the leader, and returns its refusals.

        Raises:
            LedgerError: the peer may or may not have accepted them.
        """
        request = ForwardTransactionsRequest(hello=self.hello(), transactions=transactions)
        answer = await self.ask(request, ForwardTransactionsResponse)
        return list(answer.refusals)

    async def fetch_snapshot(
        self, snapshot_id: bytes, first_chunk: int
    ) -> AsyncGenerator[FetchSnapshotResponse]:
        """Yields the manifest of one of the peer's snapshots, then its chunks from `first_chunk`.

        Raises:
            LedgerError: CONNECTION_LOST, or the peer's error.
        """
        request = FetchSnapshotRequest(
            hello=self.hello(), snapshot_id=snapshot_id, first_chunk=first_chunk
        )
        with self._calling() as channel:
            call = channel.unary_stream(_PATHS[request.DESCRIPTOR.full_name], None, None)(
                request.SerializeToString()
            )
            try:
                async for raw in call:
                    yield read_answer(raw, FetchSnapshotResponse)
            finally:
                call.cancel()

    async def _exchange(self, channel: grpc.aio.Channel) -> None:
        self._streams += 1
        call = channel.stream_stream(
            _PATHS[ExchangeRequest.DESCRIPTOR.full_name], ExchangeRequest.SerializeToString, None
        )(self._outgoing(self._streams))
        try:
            async for raw in call:
                if self.connected:
                    raise LedgerError(Code.MALFORMED, f"{self.node_id} greets more than once")
                self._greeted(read_answer(raw, ExchangeResponse).hello)
        finally:
            call.cancel()
            # After the peer disconnects, gRPC keeps waiting for messages to send, and would consume
            # those of the next stream.
            self._streams += 1
            self.outbox.filled.set()

    def _greeted(self, hello: PeerHello) -> None:
        if hello.node_id != self.node_id:
            raise LedgerError(Code.PEER_MISMATCH, f"{hello.node_id[:64]} answers at {self.address}")
        self.callbacks.check_greeting(self.node_id, hello)
        self.connected = True
        self._logged_unreachable = False
        self.trouble = ""
        self.says_node_regressed = False
        if not self._moved.is_set():
            self.former.forget(self.node_id)
        logger.info("stream to peer is up", extra={"peer": self.node_id})
        self.send_clock_signal()
        self.callbacks.greeted(self.node_id)

    def _failed(self, error: grpc.aio.AioRpcError | LedgerError) -> None:
        """Logs why a stream ended. A problem that needs the operator stays in the status."""
        reason = from_rpc(error, self.address) if isinstance(error, grpc.RpcError) else error
        if self.says_node_regressed:
            if self._endpoint != self._failed_at and self._failed_at in self.dialling.endpoints:
                return  # while certificates change, some endpoints fail although the peer is up
            if reason.code is Code.CONNECTION_LOST:
                self.trouble = ""
        self._failed_at = self._endpoint
        self.says_node_regressed = reason is not error and reason.code is Code.PEER_REGRESSED
        if reason.code is Code.CONNECTION_LOST:
            if self.connected:
                self._warn(reason)
                self.trouble = ""
            elif not self._logged_unreachable:
                fields = {"peer": self.node_id, "reason": reason.summary[:_TROUBLE_LENGTH]}
                logger.info("peer is unreachable", extra=fields)
            self._logged_unreachable = True
            if self._diagnosis is None or self._diagnosis.done():
                # In parallel with the retries: the diagnosis takes seconds if nothing answers.
                self._diagnosis = asyncio.create_task(self._diagnose())
            return
        if self._diagnosis is not None:
            self._diagnosis.cancel()  # it is about an earlier attempt
        trouble = f"{self.node_id}: {reason.message}" if reason.code in _TROUBLES else ""
        trouble = trouble[:_TROUBLE_LENGTH]
        if self.connected or trouble != self.trouble:
            self._warn(reason)
        self.trouble = trouble

    async def _diagnose(self) -> None:
        """Finds out whether TLS is the cause: gRPC reports only a lost connection."""
        tls_error = await self.dialling.diagnose_tls(self.callbacks.describe_certificate)
        if self.connected:
            return
        trouble = f"{self.node_id}: {tls_error.message}" if tls_error else ""
        if tls_error is not None and trouble != self.trouble:
            self._warn(tls_error)
        self.trouble = trouble

    def _warn(self, reason: LedgerError) -> None:
        fields = {"peer": self.node_id, "reason": reason.summary[:_TROUBLE_LENGTH]}
        logger.warning("stream to peer lost", extra=fields)

    async def _outgoing(self, stream: int) -> AsyncIterator[ExchangeRequest]:
        yield ExchangeRequest(hello=self.hello())
        while self._streams == stream:
            if self._clock_signal_due:
                self._clock_signal_due = False
                yield ExchangeRequest(clock_signal=self.clock.signal(self.node_id))
            # Only once the peer has accepted the greeting: if a write crosses its refusal, gRPC
            # reports a lost connection instead (grpc/grpc#36066).
            if self.connected and (request := self.outbox.take()) is not None:
                yield request
            else:
                self.outbox.filled.clear()
                await self.outbox.filled.wait()

    def _disconnect(self) -> None:
        """Drops everything queued: it would be stale by the time the peer is back."""
        self.connected = False
        self.outbox.clear()
        self._clock_signal_due = False
        self.clock.lost(self.node_id)
        self.callbacks.lost(self.node_id)


@dataclass(slots=True)
class Transport:
    """All peers of this node, as the records name them."""

    callbacks: PeerCallbacks
    peers: dict[NodeId, Peer] = field(default_factory=dict)
    clock: Clock = field(default_factory=Clock)
    """The node's clock. All its knowledge of the others' time comes over these streams."""
    former: FormerAddresses = field(default_factory=FormerAddresses)
    _group: asyncio.TaskGroup | None = None
    _tasks: "dict[NodeId, asyncio.Task[None]]" = field(default_factory=dict)

    def send(self, messages: Sequence[Message]) -> None:
        """Queues each message for its recipient."""
        for message in messages:
            peer = self.peers.get(message.recipient)
            if peer is not None:
                peer.send(message)

    def announce_at_once(self) -> None:
        """Holds back no commit from any peer for a while: a certificate needs them to execute."""
        for peer in self.peers.values():
            peer.outbox.coalescer.hurry()

    def round_trips(self) -> dict[NodeId, float]:
        """Returns how many seconds a message takes to each connected node and back.

        A node is missing for the first moments after it is connected.
        """
        return self.clock.round_trips()

    def follow(self, diallings: Iterable[tuple[NodeId, Dialling]]) -> None:
        """Sets the peers to exactly these, and redials those whose endpoints have changed."""
        wanted = dict(diallings)
        for gone in self.peers.keys() - wanted.keys():
            del self.peers[gone]
            self.clock.forget(gone)
            self.former.forget(gone)
            if gone in self._tasks:
                self._tasks.pop(gone).cancel()
        for node_id, dialling in wanted.items():
            peer = self.peers.get(node_id)
            if peer is None:
                self._add(node_id, dialling)
            elif peer.dialling != dialling:
                peer.redial(dialling)

    async def run(self) -> None:
        """Keeps every stream up; ends only by cancellation or a bug in this program."""
        async with asyncio.TaskGroup() as self._group:
            for peer in self.peers.values():
                self._start(peer)
            while True:
                for peer in self.peers.values():
                    peer.send_clock_signal()
                await asyncio.sleep(SIGNAL_S)

    def _add(self, node_id: NodeId, dialling: Dialling) -> None:
        peer = Peer(node_id, dialling, self.callbacks, clock=self.clock, former=self.former)
        self.peers[node_id] = peer
        self._start(peer)

    def _start(self, peer: Peer) -> None:
        if self._group is not None:
            task = self._group.create_task(peer.run(), name=f"stream to {peer.node_id}")
            self._tasks[peer.node_id] = task
