"""A lying member: it speaks PeerService with its own keys, as leader or witness, obeying no rule.

It sends to one honest node at a time, so each can get different messages.
"""

import queue
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Self

import grpc

from tests.integration.hostile.consortium import HOSTILE, Consortium, node_id_of
from tests.support.certificates.transport_keys import channel
from twinledger.consensus import (
    Append,
    Entry,
    EntryKind,
    Heartbeat,
    Index,
    Message,
    QuorumProof,
    Term,
    make_entry,
)
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.heads.evidence import SignedHead
from twinledger.core.ledger.keys import MessageSigner
from twinledger.server.certifying.heads import encode_head
from twinledger.server.peers.consensus_wire import encode
from twinledger.server.peers.vote_signatures import sign_with
from twinledger.v1.peer_service_pb2 import (
    ConsensusBatch,
    CosignatureBatch,
    ExchangeRequest,
    PeerHello,
)
from twinledger.v1.peer_service_pb2_grpc import PeerServiceStub

TERM = Term(50)
Block = tuple[EntryKind, bytes]


class HostileMember:
    """The hostile member's streams to the honest nodes, opened on demand."""

    def __init__(self, consortium: Consortium) -> None:
        self._consortium = consortium
        self._node_id = node_id_of(HOSTILE)
        self.name = f"{HOSTILE}/{self._node_id}"
        self._streams: dict[str, _Stream] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for stream in self._streams.values():
            stream.close()

    def log(self, *blocks: Block, start: bytes | None = None, term: Term = TERM) -> list[Entry]:
        """Returns entries from index 1 on, based on another chain's genesis if `start` is given."""
        previous, entries = start or self._consortium.genesis.chain_id, list[Entry]()
        for number, (kind, payload) in enumerate(blocks, start=1):
            entries.append(make_entry(previous, Index(number), term, kind, payload))
            previous = entries[-1].hash
        return entries

    def lead(self, to: str, entries: Sequence[Entry], start: bytes | None = None) -> None:
        """Sends a node entries from index 1 on, as a leader that all members voted for."""
        ends = self._node_id, node_id_of(to)
        self._stream(to).put(_batch(Heartbeat(*ends, TERM, Index(0), 0, self._votes())))
        first = start or self._consortium.genesis.chain_id
        commit = Index(len(entries))
        append = Append(*ends, TERM, Index(0), Term(0), first, tuple(entries), commit)
        self._stream(to).put(_batch(append))

    def _votes(self) -> QuorumProof:
        unsigned = QuorumProof(TERM, self._node_id, elected=True, signatures=())
        chain_id, keys = self._consortium.genesis.chain_id, self._consortium.keys
        signatures = [
            (node_id_of(name), sign_with(held.transports[0], chain_id, unsigned.statement))
            for name, held in sorted(keys.items())
        ]
        return replace(unsigned, signatures=tuple(signatures))

    def sign(self, head: Checkpoint, key: MessageSigner | None = None) -> SignedHead:
        """Signs a head, regardless of earlier signatures, with its first key or the given one."""
        key = key or self._consortium.keys[HOSTILE].witness
        return SignedHead(head, cosign(key, self.name, head, int(time.time())))

    def cosign(self, to: str, *heads: SignedHead) -> None:
        """Sends signed heads to one node."""
        batch = CosignatureBatch(cosignatures=[encode_head(head) for head in heads])
        self._stream(to).put(ExchangeRequest(cosignatures=batch))

    def _stream(self, to: str) -> "_Stream":
        if to not in self._streams:
            keys = self._consortium.keys
            record = self._consortium.record(to)
            peer_channel = channel(
                record.peer_address, record.certificates[-1].der, keys[HOSTILE].transports[0]
            )
            chain_id = self._consortium.genesis.chain_id
            hello = PeerHello(node_id=self._node_id, chain_id=chain_id, protocol_version=1)
            self._streams[to] = _Stream(peer_channel, hello)
        return self._streams[to]


class _Stream:
    """A stream to one node, with a thread that waits for its end."""

    def __init__(self, peer_channel: grpc.Channel, hello: PeerHello) -> None:
        self._channel = peer_channel
        self._waiting: queue.Queue[ExchangeRequest | None] = queue.Queue()
        self._waiting.put(ExchangeRequest(hello=hello))
        self._answers = PeerServiceStub(peer_channel).Exchange(self._requests())
        self._thread = threading.Thread(target=self._drain)
        self._thread.start()

    def put(self, request: ExchangeRequest) -> None:
        self._waiting.put(request)

    def close(self) -> None:
        self._waiting.put(None)
        self._answers.cancel()
        self._thread.join(10)
        self._channel.close()

    def _requests(self) -> Iterator[ExchangeRequest]:
        while (request := self._waiting.get()) is not None:
            yield request

    def _drain(self) -> None:
        try:
            for _ in self._answers:
                pass
        except grpc.RpcError:
            pass  # closed here, or by a node that detected the lie; the tests check the nodes


def _batch(message: Message) -> ExchangeRequest:
    return ExchangeRequest(consensus=ConsensusBatch(messages=[encode(message)]))
