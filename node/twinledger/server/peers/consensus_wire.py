"""Conversion of consensus messages to protobuf and back.

The core uses plain values because protobuf objects cost several times as much to create; this is
the only module that knows both. Decoding a hostile message raises nothing but ValueError.
"""

from collections.abc import Callable
from typing import Final, cast

from twinledger.consensus import (
    Append,
    AppendAccepted,
    AppendRejected,
    BadConfiguration,
    Configuration,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatResponse,
    Index,
    Message,
    NodeId,
    PreVoteRequest,
    PreVoteResponse,
    QuorumProof,
    ReadRequest,
    ReadResponse,
    Snapshot,
    SnapshotOffer,
    SnapshotStatus,
    StaleTerm,
    Term,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    make_entry,
)
from twinledger.core.consortium.recovery import file as recovery
from twinledger.core.ledger.block import PAYLOAD_BYTES_MAX
from twinledger.v1 import block_pb2, peer_service_pb2
from twinledger.v1.peer_service_pb2 import ConsensusMessage

_HASH_BYTES: Final = 32
ENTRY_BYTES_MAX: Final = max(PAYLOAD_BYTES_MAX, recovery.MAX_BYTES) + (64 << 10)
"""The largest payload of an entry: a block, or a recovery with its voters. A node accepts no entry
that it could not send on, because no follower could then get past it.
"""


def encode(message: Message) -> ConsensusMessage:
    """Returns the wire form of a message."""
    wire = ConsensusMessage(sender=message.sender, recipient=message.recipient, term=message.term)
    _ENCODERS[type(message)](wire, message)
    return wire


def decode(wire: ConsensusMessage) -> Message:
    """Returns the message that this wire form encodes.

    Raises:
        ValueError: it has no body, or an invalid one.
    """
    body = wire.WhichOneof("body")
    if body is None:
        raise ValueError("a consensus message without a body")
    sender = NodeId(wire.sender)
    recipient = NodeId(wire.recipient)
    term = Term(wire.term)
    return _DECODERS[body](sender, recipient, term, getattr(wire, body))


def _encode_question(wire: ConsensusMessage, m: PreVoteRequest | VoteRequest) -> None:
    question = wire.vote_request if isinstance(m, VoteRequest) else wire.pre_vote_request
    question.last_index = m.last_index
    question.last_term = m.last_term
    question.proof = _encode_proof(m.proof)
    if isinstance(m, PreVoteRequest):
        question.transfer_signature = m.transfer_signature
    question.SetInParent()


def _encode_proof(proof: QuorumProof | None) -> bytes:
    return b"" if proof is None else proof.encode()


def _decode_proof(data: bytes) -> QuorumProof | None:
    return QuorumProof.decode(data) if data else None


def _copying(body: str, *fields: str) -> Callable[[ConsensusMessage, Message], None]:
    """Returns the encoder of a message whose fields are the same in its body on the wire."""

    def encode_fields(wire: ConsensusMessage, message: Message) -> None:
        target = getattr(wire, body)
        target.SetInParent()
        for name in fields:
            setattr(target, name, getattr(message, name))

    return encode_fields


def _encode_append(wire: ConsensusMessage, m: Append) -> None:
    append = wire.append
    append.SetInParent()
    append.previous_index = m.previous_index
    append.previous_term = m.previous_term
    append.previous_hash = m.previous_hash
    append.commit = m.commit
    for entry in m.entries:
        append.entries.add(
            term=entry.term,
            kind=cast("block_pb2.EntryKind.ValueType", int(entry.kind)),
            payload=entry.payload,
        )


def _decode_append(
    sender: NodeId, recipient: NodeId, term: Term, wire: peer_service_pb2.AppendEntries
) -> Append:
    previous_hash = wire.previous_hash
    if len(previous_hash) != _HASH_BYTES:
        raise ValueError("a rolling hash has 32 bytes")
    entries = list[Entry]()
    index, rolling = wire.previous_index, previous_hash
    for item in wire.entries:
        if len(item.payload) > ENTRY_BYTES_MAX:
            raise ValueError(f"an entry has at most {ENTRY_BYTES_MAX} bytes")
        index += 1
        entry = make_entry(
            rolling, Index(index), Term(item.term), EntryKind(item.kind), item.payload
        )
        rolling = entry.hash
        entries.append(entry)
    return Append(
        sender=sender,
        recipient=recipient,
        term=term,
        previous_index=Index(wire.previous_index),
        previous_term=Term(wire.previous_term),
        previous_hash=previous_hash,
        entries=tuple(entries),
        commit=Index(wire.commit),
    )


def _encode_heartbeat(wire: ConsensusMessage, m: Heartbeat) -> None:
    wire.heartbeat.commit = m.commit
    wire.heartbeat.round = m.round
    wire.heartbeat.proof = _encode_proof(m.proof)
    wire.heartbeat.SetInParent()


def _encode_stale_term(wire: ConsensusMessage, m: StaleTerm) -> None:
    wire.stale_term.proof = _encode_proof(m.proof)
    wire.stale_term.SetInParent()


def _encode_offer(wire: ConsensusMessage, m: SnapshotOffer) -> None:
    offer = wire.snapshot_offer
    offer.index = m.snapshot.index
    offer.term = m.snapshot.term
    offer.hash = m.snapshot.hash
    offer.configuration = m.snapshot.configuration.encode()
    offer.data = m.snapshot.data
    offer.SetInParent()


def _decode_offer(
    sender: NodeId, recipient: NodeId, term: Term, wire: peer_service_pb2.SnapshotDescription
) -> SnapshotOffer:
    try:
        configuration = Configuration.decode(wire.configuration)
    except BadConfiguration as error:
        raise ValueError(str(error)) from error
    snapshot = Snapshot(Index(wire.index), Term(wire.term), wire.hash, configuration, wire.data)
    return SnapshotOffer(sender, recipient, term, snapshot)


_ENCODERS: Final[dict[type, Callable[..., None]]] = {
    PreVoteRequest: _encode_question,
    VoteRequest: _encode_question,
    PreVoteResponse: _copying("pre_vote_response", "granted", "signature"),
    VoteResponse: _copying("vote_response", "granted", "signature"),
    Append: _encode_append,
    AppendAccepted: _copying("append_accepted", "index"),
    AppendRejected: _copying("append_rejected", "previous_index", "hint_index", "hint_term"),
    Heartbeat: _encode_heartbeat,
    HeartbeatResponse: _copying("heartbeat_response", "round"),
    StaleTerm: _encode_stale_term,
    TimeoutNow: _copying("timeout_now", "transfer_signature"),
    SnapshotOffer: _encode_offer,
    SnapshotStatus: _copying("snapshot_status", "index"),
    ReadRequest: _copying("read_request", "context"),
    ReadResponse: _copying("read_response", "context", "index"),
}

_DECODERS: Final[dict[str, Callable[..., Message]]] = {
    "pre_vote_request": lambda s, r, t, w: PreVoteRequest(
        s, r, t, w.last_index, w.last_term, _decode_proof(w.proof), w.transfer_signature
    ),
    "pre_vote_response": lambda s, r, t, w: PreVoteResponse(s, r, t, w.granted, w.signature),
    "vote_request": lambda s, r, t, w: VoteRequest(
        s, r, t, w.last_index, w.last_term, _decode_proof(w.proof)
    ),
    "vote_response": lambda s, r, t, w: VoteResponse(s, r, t, w.granted, w.signature),
    "append": _decode_append,
    "append_accepted": lambda s, r, t, w: AppendAccepted(s, r, t, w.index),
    "append_rejected": lambda s, r, t, w: AppendRejected(
        s, r, t, w.previous_index, w.hint_index, w.hint_term
    ),
    "heartbeat": lambda s, r, t, w: Heartbeat(s, r, t, w.commit, w.round, _decode_proof(w.proof)),
    "heartbeat_response": lambda s, r, t, w: HeartbeatResponse(s, r, t, w.round),
    "stale_term": lambda s, r, t, w: StaleTerm(s, r, t, _decode_proof(w.proof)),
    "timeout_now": lambda s, r, t, w: TimeoutNow(s, r, t, w.transfer_signature),
    "snapshot_offer": _decode_offer,
    "snapshot_status": lambda s, r, t, w: SnapshotStatus(s, r, t, w.index),
    "read_request": lambda s, r, t, w: ReadRequest(s, r, t, w.context),
    "read_response": lambda s, r, t, w: ReadResponse(s, r, t, w.context, w.index),
}
