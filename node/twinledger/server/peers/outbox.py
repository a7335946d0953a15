"""The messages that wait for one peer, and the order in which they leave.

Consensus messages go first, then cosignatures, then a call for another leader. Each kind is
bounded, and adding never waits.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from twinledger.consensus import Heartbeat, HeartbeatResponse, Message
from twinledger.server.peers import consensus_wire
from twinledger.server.peers.bounds import COSIGNATURES_MAX, MESSAGES_MAX
from twinledger.server.peers.coalescing import Coalescer
from twinledger.v1.peer_service_pb2 import (
    ConsensusMessage,
    CosignatureBatch,
    ExchangeRequest,
    HeadCosignature,
    LeadershipCall,
)

MAX_QUEUED_MESSAGES: Final = 4096
MAX_QUEUED_BYTES: Final = 32 << 20
MAX_BATCH_BYTES: Final = 4 << 20
_BEATS: Final = (Heartbeat, HeartbeatResponse)


class _Beat(NamedTuple):
    """The last heartbeat or answer to one, and its encodings. An idle node keeps repeating it."""

    message: Message
    wire: ConsensusMessage
    request: ExchangeRequest
    """The request that carries nothing else."""


class Outbox:
    """The queues in front of the stream to one peer.

    Attributes:
        coalescer: Takes the consensus messages, and queues each unless a later one replaces it.
        filled: Set when something is added; the stream clears it before it waits.
    """

    def __init__(self, lost: Callable[[], None]) -> None:
        """Calls `lost` for each consensus message that finds the queue full."""
        self.coalescer: Final = Coalescer(self._add_message)
        self.filled: Final = asyncio.Event()
        self._lost = lost
        self._messages = deque[tuple[ConsensusMessage, int]]()
        """Encoded, each with its size: protobuf serializes a whole message to measure it."""
        self._message_bytes = 0
        self._beat: _Beat | None = None
        self._cosignatures = deque[HeadCosignature](maxlen=COSIGNATURES_MAX)
        self._asks = self._hurries = False
        self._leadership_call: LeadershipCall | None = None

    def _add_message(self, message: Message) -> None:
        wire = self._encode(message)
        size = wire.ByteSize()
        if len(self._messages) >= MAX_QUEUED_MESSAGES or (
            self._messages and self._message_bytes + size > MAX_QUEUED_BYTES
        ):
            self._lost()
            return
        self._messages.append((wire, size))
        self._message_bytes += size
        self.filled.set()

    def _encode(self, message: Message) -> ConsensusMessage:
        if not isinstance(message, _BEATS):
            return consensus_wire.encode(message)
        if self._beat is None or message != self._beat.message:
            self._beat = _Beat(message, consensus_wire.encode(message), ExchangeRequest())
            self._beat.request.consensus.messages.append(self._beat.wire)
        return self._beat.wire

    def add_cosignatures(
        self, cosignatures: Sequence[HeadCosignature], *, asks: bool = False, hurries: bool = False
    ) -> None:
        """Queues cosignatures, and sets these flags of the next `CosignatureBatch`."""
        self._cosignatures.extend(cosignatures)
        self._asks |= asks
        self._hurries |= hurries
        self.filled.set()

    def add_leadership_call(self, call: LeadershipCall) -> None:
        """Queues a call for another leader, replacing any that is still queued."""
        self._leadership_call = call
        self.filled.set()

    def take(self) -> ExchangeRequest | None:
        """Removes and returns the next message of the stream; None if nothing is queued."""
        if len(self._messages) == 1 and self._beat and self._messages[0][0] is self._beat.wire:
            self._messages.clear()
            self._message_bytes = 0
            return self._beat.request
        if self._messages:
            return self._take_messages()
        if self._cosignatures or self._asks or self._hurries:
            batch = CosignatureBatch(
                cosignatures=self._cosignatures, asks=self._asks, hurries=self._hurries
            )
            self._cosignatures.clear()
            self._asks = self._hurries = False
            return ExchangeRequest(cosignatures=batch)
        call, self._leadership_call = self._leadership_call, None
        return None if call is None else ExchangeRequest(leadership_call=call)

    def _take_messages(self) -> ExchangeRequest:
        """Dequeues a bounded batch: one gRPC message costs more than many consensus messages."""
        request = ExchangeRequest()
        total = 0
        entries = 0
        batch = request.consensus.messages
        while self._messages:
            message, size = self._messages[0]
            total += size
            entries += 1 + len(message.append.entries)
            if batch and (total > MAX_BATCH_BYTES or entries > MESSAGES_MAX):
                break
            self._messages.popleft()
            self._message_bytes -= size
            batch.add().CopyFrom(message)
        return request

    def clear(self) -> None:
        """Drops everything that is held or queued."""
        self.coalescer.reset()
        self._messages.clear()
        self._message_bytes = 0
        self._cosignatures.clear()
        self._asks = self._hurries = False
        self._leadership_call = None
