"""PeerService: the calls of other nodes.

A stream begins with a hello. Every later message must come from the node of that hello, on this
chain. Otherwise the stream is closed with PEER_MISMATCH, and the message does not reach Raft. The
node must present a certificate of its record, which is checked at the hello and at every message.
If a change of its record invalidates the certificate, its streams are closed at once.

Whatever a peer sends, the worst result is that its own call or stream ends. Each peer may have one
stream, two snapshot downloads, and its share of this node's CPU time (`calls.cpu_quota`). A peer
that breaks the protocol is named in the log and in this node's status.
"""

import asyncio
import logging
import math
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final

import google.protobuf.message

from twinledger.consensus import (
    Append,
    AppendAccepted,
    Entry,
    Heartbeat,
    HeartbeatResponse,
    Message,
    NodeId,
    ReadRequest,
    ReadResponse,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.server.calls.admission_control import CallSender, Closable, Gate
from twinledger.server.calls.cpu_quota import CpuQuota
from twinledger.server.calls.methods import FIELDS, FRAME_BYTES, LISTS, Audience, error_message, rpc
from twinledger.server.calls.readers import ReaderThreads, serialized, take_at_most
from twinledger.server.certifying.heads import Heads
from twinledger.server.ordering.forwarding import FORWARD_BYTES
from twinledger.server.ordering.preparation import fits_inline
from twinledger.server.ordering.replica import Replica
from twinledger.server.ordering.submission import Submission
from twinledger.server.peers import consensus_wire
from twinledger.server.peers.transport import PROTOCOL_VERSION
from twinledger.server.resources import Resources
from twinledger.server.services.peer_proofs import PeerProofs
from twinledger.server.storage.snapshots import manifest_parts
from twinledger.system.credentials.certificates import fingerprint
from twinledger.v1 import peer_service_pb2 as pb

FORWARDED: Final = FORWARD_BYTES + FRAME_BYTES
"""The size of a request with the transactions that a follower forwards in one call."""
ENTRIES: Final = consensus_wire.ENTRY_BYTES_MAX + FRAME_BYTES
"""The size of a request with the largest possible log entry, or many."""

FETCHES_MAX: Final = 2
"""The concurrent snapshot downloads of one peer, which may not have noticed that one broke off."""
GREETING_S: Final = 5.0
"""How long a stream may be open without a greeting."""

# The prices of work, in seconds of CPU time.
_GREETING_COST_S: Final = 0.05
"""The first greeting after a start is written to the disk, and everything waits for that."""
_MESSAGE_COST_S: Final = 20e-6
_EXPENSIVE_COST_S: Final = 500e-6
"""The price of a message that makes this node ask all others, or check or make a signature."""
_READ_DELAY_MAX_S: Final = 0.5
"""How long a read request may be delayed. A peer has only one under way at a time."""
_HEAD_COST_S: Final = 10e-6
_TAKEN_COST_S: Final = 20e-6
_REFUSED_COST_S: Final = 100e-6
"""The least price of a transaction that the follower should have refused itself."""
_REFUSED_CALL_COST_S: Final = 350e-6
_REFUSED_BYTE_COST_S: Final = 0.3e-6
"""A transaction of 256 KiB takes a tenth of a second to parse."""

_READ_COST_S: Final = 0.01
"""The advance charged for a read, until its real cost is known."""
_READ_MAX_S: Final = 2.0
"""The most CPU time for one read. A longer one is useless, because peers wait for only 5 s."""

_CHEAP: Final = (Append, AppendAccepted, Heartbeat, HeartbeatResponse, ReadResponse)
"""The consensus messages that are frequent and cheap."""

_FAULTS: Final = frozenset({Code.MALFORMED, Code.TOO_LARGE, Code.PEER_MISMATCH})
"""The errors that no node running this program causes."""

_MAX_INLINE_BYTES: Final = 64 << 10
"""A message up to this size is decoded faster than it is handed to a thread."""

_PREPARED_AHEAD: Final = 8
"""Blocks further ahead of execution are left to the applier. A node that catches up receives them
faster than it executes them, and would evict what it has prepared before it is needed.
"""


logger = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class _Stream(Closable):
    """An open stream, which can be closed while it waits for a message."""

    certificate: bytes | None
    sender: NodeId | None = None

    @property
    def outlived_its_certificate(self) -> bool:
        """Whether it was closed for an outdated certificate, so that its node will dial again."""
        return self.closed_by is not None and self.closed_by.code is Code.PEER_CERTIFICATE


@dataclass(slots=True, kw_only=True)
class PeerService:
    """The handlers of PeerService.

    Each takes the caller's certificate, which is None only if nothing is encrypted.
    """

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["PeerService"]

    resources: Resources
    replica: Replica
    submission: Submission
    heads: Heads
    proofs: PeerProofs
    called: Callable[[NodeId, pb.LeadershipCall], None]
    """Called with a peer's call for another leader."""
    thread: Executor
    """Decodes large messages, so that they do not block the event loop."""
    readers: ReaderThreads
    greeting_s: float = GREETING_S
    stream_quota: CpuQuota = field(default_factory=CpuQuota)
    query_quota: CpuQuota = field(default_factory=CpuQuota)
    """The shares for greetings and expensive consensus messages."""
    call_quota: CpuQuota = field(default_factory=CpuQuota)
    """The shares for calls. They are separate, so a peer's clients cannot stall consensus."""
    refusal_quota: CpuQuota = field(default_factory=CpuQuota)
    _streams: "set[_Stream]" = field(default_factory=set)
    _fetches: defaultdict[NodeId, Gate] = field(
        default_factory=lambda: defaultdict(lambda: Gate(FETCHES_MAX))
    )
    _reading: defaultdict[NodeId, asyncio.Lock] = field(
        default_factory=lambda: defaultdict(asyncio.Lock)
    )

    _forwarding: defaultdict[NodeId, asyncio.Lock] = field(
        default_factory=lambda: defaultdict(asyncio.Lock)
    )
    """Serializes each peer's forwarding calls, so that a small one cannot overtake a large one."""

    def __post_init__(self) -> None:
        """Arranges that a stream is closed as soon as its node loses the right to it."""
        self.resources.records.listen(self._close_revoked)

    @rpc(Audience.NODES, ENTRIES)
    async def exchange(
        self, requests: AsyncIterator[pb.ExchangeRequest], certificate: bytes | None
    ) -> AsyncIterator[pb.ExchangeResponse]:
        """Receives the consensus messages of one peer."""
        stream = _Stream(certificate)
        with self._open(stream):
            greeting = await self._first(requests)
            if greeting is None:
                return
            stream.sender = await self._greet(greeting.hello, certificate)
            self._close_older(stream)
            self.replica.transport.peers[stream.sender].heard()
            yield pb.ExchangeResponse(hello=self.resources.hello())
            await stream.until_closed(self._listen(stream.sender, requests, certificate))

    async def _listen(
        self,
        sender: NodeId,
        requests: AsyncIterator[pb.ExchangeRequest],
        certificate: bytes | None,
    ) -> None:
        previous = None
        cost_s = 0.0
        beat = None
        async for request in requests:
            if request is not previous:
                previous = request
                cost_s = _cost_s(request)
                beat = None
            await self._turn(self.stream_quota, sender, cost_s)
            self.resources.records.check(sender, certificate)
            self._note_heard(sender, time.monotonic())
            if beat is None:
                beat = await self._take_request(sender, request)
            else:
                self.replica.step(beat)

    async def _first(
        self, requests: AsyncIterator[pb.ExchangeRequest]
    ) -> pb.ExchangeRequest | None:
        try:
            async with asyncio.timeout(self.greeting_s):
                return await anext(requests, None)
        except TimeoutError:
            raise LedgerError(Code.REQUEST_TIMEOUT, "a stream begins with a greeting") from None

    async def _turn(self, quota: CpuQuota, node: NodeId, work_s: float) -> None:
        if await quota.turn(node, work_s):
            self._note_excess(node)

    def _note_excess(self, node: NodeId) -> None:
        if node in self.replica.transport.peers:
            self.replica.transport.peers[node].note_fault("it exceeds its quota")

    @rpc(Audience.NODES, FORWARDED)
    async def forward_transactions(
        self, request: pb.ForwardTransactionsRequest, certificate: bytes | None
    ) -> pb.ForwardTransactionsResponse:
        """Accepts transactions that a follower's clients submitted."""
        follower = recognize(self.resources, request.hello, certificate)
        if follower in self.replica.transport.peers:  # its clients wait for their outcomes
            self.replica.transport.peers[follower].outbox.coalescer.hurry()
        most = [max(_REFUSED_COST_S, _REFUSED_BYTE_COST_S * len(r)) for r in request.transactions]
        async with self._forwarding[follower]:
            await self._turn(self.call_quota, follower, sum(most))
            refusals = await self.submission.take_forwarded(request.transactions, follower)
        costs = [_TAKEN_COST_S] * len(most)
        for position, error in refusals:
            # A follower cannot know that the pool is full.
            full = error.code is Code.POOL_FULL
            costs[position] = _REFUSED_COST_S if full else most[position]
        self.call_quota.take(follower, sum(costs) - sum(most))
        return pb.ForwardTransactionsResponse(
            refusals=[
                pb.ForwardRefusal(position=position, error=error_message(error, for_peer=True))
                for position, error in refusals
            ]
        )

    @rpc(Audience.NODES, FIELDS)
    async def fetch_snapshot(
        self, request: pb.FetchSnapshotRequest, certificate: bytes | None
    ) -> AsyncIterator[pb.FetchSnapshotResponse]:
        """Sends a snapshot, with one chunk in memory at a time."""
        with self._fetches[recognize(self.resources, request.hello, certificate)]:
            # In threads: a manifest may have megabytes.
            files = await asyncio.to_thread(
                self.resources.folder.snapshots.find, request.snapshot_id
            )
            manifest = await asyncio.to_thread(lambda: files.manifest_bytes)
            for fields in manifest_parts.split(manifest):
                yield pb.FetchSnapshotResponse(**fields)
            for number in range(request.first_chunk, len(files.manifest.chunks)):
                # The peer may have been removed or shut out since.
                recognize(self.resources, request.hello, certificate)
                chunk = await asyncio.to_thread(files.served_chunk, number)
                yield pb.FetchSnapshotResponse(chunk=chunk)

    @rpc(Audience.NODES, FIELDS)
    async def get_certificates(
        self, request: pb.GetCertificatesRequest, certificate: bytes | None
    ) -> bytes:
        """Returns the certificates that another node has missed."""
        node = recognize(self.resources, request.hello, certificate)
        return await self._read_for(node, self.proofs.certificates, request.after_size)

    @rpc(Audience.NODES, FIELDS)
    async def get_consistency(
        self, request: pb.GetConsistencyRequest, certificate: bytes | None
    ) -> bytes:
        """Returns the consistency proof between two heads."""
        node = recognize(self.resources, request.hello, certificate)
        first = request.first_size
        return await self._read_for(node, self.proofs.consistency, first, request.second_size)

    @rpc(Audience.NODES, FIELDS)
    async def get_executed(
        self, request: pb.GetExecutedRequest, certificate: bytes | None
    ) -> bytes:
        """Returns a block with its inclusion proof under a head."""
        node = recognize(self.resources, request.hello, certificate)
        return await self._read_for(node, self.proofs.executed, request.height, request.size)

    @rpc(Audience.NODES, LISTS)
    async def get_state(self, request: pb.GetStateRequest, certificate: bytes | None) -> bytes:
        """Returns values of the state after a block, with their proofs."""
        node = recognize(self.resources, request.hello, certificate)
        return await self._read_for(node, self.proofs.state, request.height, request.keys)

    async def _read_for[**Arguments](
        self,
        node: NodeId,
        make: Callable[Arguments, google.protobuf.message.Message],
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> bytes:
        """Returns a serialized answer, made in a thread when it is the peer's turn.

        A peer's reads run one at a time: the cost of a read is known only afterwards, and delays
        the next.
        """
        took_s = 0.0

        def read() -> bytes:
            nonlocal took_s
            began_s = time.thread_time()
            take_at_most(_READ_MAX_S)
            try:
                return serialized(make(*args, **kwargs))
            finally:
                took_s = time.thread_time() - began_s

        async with self._reading[node]:
            await self._turn(self.call_quota, node, _READ_COST_S)
            try:
                return await self.readers.run(CallSender(node, node, lambda: None), read)
            finally:
                self.call_quota.take(node, took_s - _READ_COST_S)

    async def refused(self, error: LedgerError, certificate: bytes | None) -> None:
        """Charges a peer for a refused call, and notes a fault if no honest node makes such calls.

        Otherwise a peer could send calls that are refused at once, as often as it likes.
        """
        peers = self.replica.transport.peers.values()
        callers = [p for p in peers if certificate in (p.dialling.certificates or ())]
        for peer in callers:
            if error.code in _FAULTS:
                peer.note_fault(error.message)
        # A shut-out or removed node matches no peer, and gets a share of its own.
        caller = callers[0].node_id if callers else NodeId(fingerprint(certificate or b""))
        await self._turn(self.refusal_quota, caller, _REFUSED_CALL_COST_S)

    @contextmanager
    def _open(self, stream: "_Stream") -> Iterator[None]:
        self._streams.add(stream)
        try:
            yield
        finally:
            self._streams.discard(stream)
            if not stream.outlived_its_certificate:
                self._ended(stream.sender)

    def _close_revoked(self) -> None:
        for stream in self._streams:
            if stream.sender is not None:
                try:
                    self.resources.records.check(stream.sender, stream.certificate)
                except LedgerError as error:
                    logger.warning(
                        "closed a peer stream",
                        extra={"peer": stream.sender, "reason": error.summary},
                    )
                    stream.close(error)

    def _close_older(self, stream: "_Stream") -> None:
        """Closes a peer's other streams: it has abandoned them, or wants more than one."""
        for other in self._streams - {stream}:
            if other.sender == stream.sender:
                other.close(LedgerError(Code.OVERLOADED, f"{stream.sender} has a newer stream"))

    async def _greet(self, hello: pb.PeerHello, certificate: bytes | None) -> NodeId:
        """Admits a peer that opens a stream, unless it reports less progress than before."""
        node_id = recognize(self.resources, hello, certificate)
        await self._turn(self.query_quota, node_id, _GREETING_COST_S)
        self.resources.records.check(node_id, certificate)  # it may have been removed meanwhile
        self.resources.check_greeting(node_id, hello)
        return node_id

    def _ended(self, sender: NodeId | None) -> None:
        """Notifies the core that a peer's last stream has ended, as when the peer was killed.

        A peer that dials again may be greeted before its old stream is found to be broken.
        """
        if sender is not None and all(stream.sender != sender for stream in self._streams):
            self._note_heard(sender, -math.inf)
            self.replica.disconnected(sender)

    def _note_heard(self, sender: NodeId, at_s: float) -> None:
        if (peer := self.replica.transport.peers.get(sender)) is not None:
            peer.heard_s = at_s

    async def _take_request(self, sender: NodeId, request: pb.ExchangeRequest) -> Message | None:
        """Handles a request. If it is only a heartbeat or the answer to one, returns that."""
        match request.WhichOneof("content"):
            case "cosignatures":
                self.heads.received(sender, request.cosignatures)
            case "leadership_call":
                self.called(sender, request.leadership_call)
            case "clock_signal":
                self.replica.transport.peers[sender].receive_clock_signal(request.clock_signal)
            case _:
                batch = request.consensus.messages
                messages = await self._read(batch, request.ByteSize())
                for message in messages:
                    await self._take(sender, message)
                if len(messages) == 1 and isinstance(messages[0], Heartbeat | HeartbeatResponse):
                    return messages[0]
        return None

    async def _read(self, batch: Sequence[pb.ConsensusMessage], size: int) -> list[Message]:
        if not batch:
            raise LedgerError(Code.MALFORMED, "a batch without messages")
        return await self._run(size, _decoded, batch)

    async def _run[**Arguments, Result](
        self,
        size: int,
        work: Callable[Arguments, Result],
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Result:
        """Runs work on `size` bytes, in the thread if that is a lot."""
        if size <= _MAX_INLINE_BYTES:
            return work(*args, **kwargs)
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self.thread, partial(work, *args, **kwargs))

    async def _take(self, sender: NodeId, message: Message) -> None:
        if message.sender != sender or message.recipient != self.resources.folder.node_id:
            logger.error(
                "a peer message has the wrong sender or recipient",
                extra={"stream_of": sender, "claimed": message.sender},
            )
            raise LedgerError(
                Code.PEER_MISMATCH, f"a message from {sender} claims to be from {message.sender}"
            )
        if isinstance(message, Append):
            undecided = self.replica.undecided(message)
            size = sum(entry.size for entry in undecided)
            if undecided:
                await self._run(size, self._prepare, undecided, self.resources.limits())
        if isinstance(message, _CHEAP) or self._may_handle_now(sender, message):
            self.replica.step(message)

    def _may_handle_now(self, sender: NodeId, message: Message) -> bool:
        """Returns whether a peer's expensive message may be handled now.

        Later messages of the stream never wait for it. A read request is rescheduled, and any other
        message is dropped, which consensus tolerates.
        """
        wait_s = self.query_quota.take(sender, 0)
        if wait_s <= _READ_DELAY_MAX_S:
            self.query_quota.take(sender, _EXPENSIVE_COST_S)
            if not wait_s:
                return True
            if isinstance(message, ReadRequest):
                asyncio.get_running_loop().call_later(wait_s, self.replica.step, message)
                return False
        self._note_excess(sender)
        return False

    def _prepare(self, undecided: Sequence[Entry], limits: Limits) -> None:
        """Decodes blocks, and starts checking the signatures of those to be executed soon.

        A small block is left to the applier: checking it here would delay its acknowledgement.
        """
        for entry in undecided:
            raws = self.replica.blocks.get(entry).within(limits)
            is_soon = entry.index <= self.submission.notifier.height + _PREPARED_AHEAD
            if is_soon and not fits_inline(raws):
                self.submission.preparation.start(raws)


def recognize(resources: Resources, hello: pb.PeerHello, certificate: bytes | None) -> NodeId:
    """Returns the calling node, after checking its chain, certificate and protocol version.

    It does not check the log position in the hello, which may be older than messages that came
    over the stream meanwhile. That is safe, because only streams carry votes.
    """
    node_id = NodeId(hello.node_id)
    if hello.chain_id != resources.folder.chain_id:
        raise LedgerError(Code.WRONG_CHAIN, "the peer orders another chain")
    _check_record(resources, hello, certificate)
    if hello.protocol_version != PROTOCOL_VERSION:
        raise LedgerError(
            Code.PEER_MISMATCH, f"it speaks protocol version {hello.protocol_version}"
        )
    return node_id


def _check_record(resources: Resources, hello: pb.PeerHello, certificate: bytes | None) -> None:
    """Refuses a node that has no record, with EPOCH_OVER if it is of an earlier epoch."""
    try:
        resources.records.check(NodeId(hello.node_id), certificate)
    except LedgerError as error:
        now = resources.hello().epoch
        if error.code is Code.PEER_UNKNOWN and hello.epoch < now:
            detail = f"{hello.node_id[:64]} knows of epoch {hello.epoch}, this is epoch {now}"
            raise LedgerError(Code.EPOCH_OVER, detail) from error
        raise


def _cost_s(request: pb.ExchangeRequest) -> float:
    """Returns the estimated CPU time for one message of a stream."""
    messages, heads = request.consensus.messages, request.cosignatures.cosignatures
    return _MESSAGE_COST_S * (1 + len(messages)) + _HEAD_COST_S * len(heads)


def _decoded(batch: Sequence[pb.ConsensusMessage]) -> list[Message]:
    """Decodes consensus messages, which includes hashing the chain of their entries.

    Raises:
        LedgerError: MALFORMED.
    """
    try:
        return [consensus_wire.decode(wire) for wire in batch]
    except ValueError as error:
        raise LedgerError(Code.MALFORMED, str(error)) from error
