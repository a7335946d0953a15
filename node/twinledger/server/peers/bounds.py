"""The one table of limits for every field of a message between nodes.

Another node may send anything. Its requests, stream messages and responses are checked against this
table as soon as they are parsed, before any part is stored, decoded or looked up. A number without
its own entry must be below 2^62, as in consensus. Every string, bytes and repeated field needs an
entry; without one the node does not start.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import DecodeError, Message

from twinledger.consensus.configuration import MAX_REMOVED
from twinledger.consensus.types import HASH_BYTES, MAX_NUMBER
from twinledger.core.consortium.recovery import file as recovery
from twinledger.core.ledger.block import TRANSACTIONS_MAX
from twinledger.core.ledger.content.header import CHUNK_BYTES, HEADER_BYTES_MAX
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.content.statement import STATEMENT_BYTES_MAX
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.heads import note
from twinledger.core.ledger.heads.checkpoint import MAX_SIZE, ROOT_SIZE
from twinledger.core.ledger.heads.cosignature import MAX_TIMESTAMP_S
from twinledger.core.ledger.keys import SIGNATURE_SIZE
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.trees.history_proof import MAX_HASHES
from twinledger.core.ledger.wire import is_repeated
from twinledger.core.twins.private.keys import ROOT_BYTES
from twinledger.server.message_parts import Shape, check_parts
from twinledger.server.peers.consensus_wire import ENTRY_BYTES_MAX
from twinledger.server.peers.vote_signatures import SIGNATURE_BYTES_MAX
from twinledger.system.credentials.channels import ANSWER_BYTES_MAX
from twinledger.v1 import holder_service_pb2, peer_service_pb2

MESSAGES_MAX: Final = 256
"""Consensus messages per gRPC message; also their log entries, unless one message has more."""
ENTRIES_MAX: Final = 1024
"""Log entries in one consensus message."""
FORWARDED_MAX: Final = 1000
"""Transactions in one call to the leader."""
COSIGNATURES_MAX: Final = 512
"""Cosignatures in one message. The newest are kept: witnesses sign again."""
CERTIFICATES_MAX: Final = 16
"""Certificates in one response. A node that has missed more asks again."""
KEYS_MAX: Final = 256
"""State keys in one request."""
READ_CONTEXT_BYTES: Final = 16
RETRY_AFTER_US_MAX: Final = 60_000_000
"""The longest retry delay that a node may ask of another."""

QUORUM_PROOF_BYTES_MAX: Final = 64 << 10
"""The signatures of about 400 nodes."""

_NAME_BYTES: Final = 64
_SENTENCE_BYTES: Final = 16 << 10
_KEY_BYTES: Final = 1 << 10
_CONTENT_PATH_BYTES: Final = 4 << 10
_PARTS_MAX: Final = 10 * FORWARDED_MAX
"""The parts of a response. The refusal of one forwarded transaction has seven."""
_LARGE_PARTS_MAX: Final = 5 * TRANSACTIONS_MAX
"""The parts of a whole block with its receipts and refusals, or of a complete twin."""


class FieldRange(NamedTuple):
    """The allowed range of a field, from `least` to `most`.

    It applies to the size in bytes of a string or bytes field, the value of a number, or the length
    of a repeated field. The elements of a repeated field are bounded by `element`, unless they
    are messages.
    """

    least: int
    most: int
    element: FieldRange | None = None


def _exactly(size: int) -> FieldRange:
    return FieldRange(size, size)


def _up_to(most: int, element: FieldRange | None = None) -> FieldRange:
    return FieldRange(0, most, element)


_NUMBER: Final = _up_to(MAX_NUMBER - 1)
_NAME: Final = FieldRange(1, _NAME_BYTES)
_HASH: Final = _exactly(HASH_BYTES)
_WITHIN_MESSAGE: Final = _up_to(ANSWER_BYTES_MAX)
"""Bounded only by the size of the message, which holds little else."""
_CERTIFICATE: Final = _up_to(note.MAX_BYTES)
_VOTE_SIGNATURE: Final = _up_to(SIGNATURE_BYTES_MAX)
_QUORUM_PROOF: Final = _up_to(QUORUM_PROOF_BYTES_MAX)
_PATH: Final = _up_to(MAX_HASHES * HASH_BYTES)

BOUNDS: Final[Mapping[str, FieldRange]] = {
    "PeerHello.node_id": _NAME,
    "PeerHello.chain_id": _HASH,
    "PeerHello.signed_root": _up_to(ROOT_SIZE),
    "LeadershipCall.leader_id": _NAME,
    "CosignatureBatch.cosignatures": _up_to(COSIGNATURES_MAX),
    "HeadCosignature.signer": FieldRange(1, 2 * _NAME_BYTES + 1),
    "HeadCosignature.size": FieldRange(1, MAX_SIZE),
    "HeadCosignature.root": _exactly(ROOT_SIZE),
    "HeadCosignature.timestamp_s": _up_to(MAX_TIMESTAMP_S),
    "HeadCosignature.signature": _exactly(SIGNATURE_SIZE),
    "ForwardTransactionsRequest.transactions": _up_to(
        FORWARDED_MAX, element=_up_to(RANGES["max_transaction_bytes"][1])
    ),
    "ForwardTransactionsResponse.refusals": _up_to(FORWARDED_MAX),
    "ForwardRefusal.position": _up_to(FORWARDED_MAX - 1),
    "Error.code": _NAME,
    "Error.message": _up_to(_SENTENCE_BYTES),
    "Error.next_step": _up_to(_SENTENCE_BYTES),
    "Error.retry_after_us": _up_to(RETRY_AFTER_US_MAX),
    "Error.fields": _exactly(0),  # they would exceed the parts that released nodes accept
    "FieldsEntry.key": _exactly(0),
    "FieldsEntry.value": _exactly(0),
    "FetchSnapshotRequest.snapshot_id": _HASH,
    "FetchSnapshotResponse.manifest": _WITHIN_MESSAGE,
    "FetchSnapshotResponse.manifest_part": _WITHIN_MESSAGE,
    "FetchSnapshotResponse.chunk": _WITHIN_MESSAGE,
    "GetCertificatesResponse.changes": _up_to(CERTIFICATES_MAX, element=_CERTIFICATE),
    "GetCertificatesResponse.newest": _CERTIFICATE,
    "GetCertificatesResponse.recovery": _up_to(recovery.MAX_BYTES),
    "GetConsistencyResponse.first_root": _HASH,
    "GetConsistencyResponse.second_root": _HASH,
    "GetConsistencyResponse.path": _PATH,
    "GetExecutedResponse.path": _PATH,
    "Block.header": _up_to(_KEY_BYTES),
    "Block.transactions": _up_to(TRANSACTIONS_MAX, element=_WITHIN_MESSAGE),
    "Block.receipts": _up_to(TRANSACTIONS_MAX, element=_WITHIN_MESSAGE),
    "Block.refusals": _up_to(TRANSACTIONS_MAX),
    "Refusal.code": _NAME,
    "GetStateRequest.keys": _up_to(KEYS_MAX, element=_up_to(_KEY_BYTES)),
    "GetStateResponse.values": _up_to(KEYS_MAX),
    "StateValue.value": _WITHIN_MESSAGE,
    "StateValue.proof": _WITHIN_MESSAGE,
    "StateValue.leaves": _up_to(_LARGE_PARTS_MAX),
    "StateLeaf.key": _WITHIN_MESSAGE,
    "StateLeaf.salt": _WITHIN_MESSAGE,
    "StateLeaf.record": _WITHIN_MESSAGE,
    "ConsensusBatch.messages": FieldRange(1, MESSAGES_MAX),
    "ConsensusMessage.sender": _NAME,
    "ConsensusMessage.recipient": _NAME,
    "VoteQuestion.proof": _QUORUM_PROOF,
    "VoteQuestion.transfer_signature": _VOTE_SIGNATURE,
    "VoteAnswer.signature": _VOTE_SIGNATURE,
    "HeartbeatRound.proof": _QUORUM_PROOF,
    "StaleTermNotice.proof": _QUORUM_PROOF,
    "TimeoutNowOrder.transfer_signature": _VOTE_SIGNATURE,
    "AppendEntries.previous_hash": _HASH,
    "AppendEntries.entries": _up_to(ENTRIES_MAX),
    "LogEntry.payload": _up_to(ENTRY_BYTES_MAX),
    "SnapshotDescription.hash": _HASH,
    "SnapshotDescription.configuration": _up_to(recovery.MAX_BYTES + 2 * MAX_REMOVED * 256),
    "SnapshotDescription.data": _HASH,
    "ReadQuestion.context": _exactly(READ_CONTEXT_BYTES),
    "ReadAnswer.context": _exactly(READ_CONTEXT_BYTES),
    "ContentReference.twin_id": _up_to(_KEY_BYTES),
    "ContentReference.path": _up_to(_CONTENT_PATH_BYTES),
    "ContentReference.author": _up_to(_KEY_BYTES),
    "ContentReference.commitment": _HASH,
    "StagedContent.readers": _up_to(READERS_MAX, element=_up_to(_KEY_BYTES)),
    "FetchContentResponse.header": _up_to(HEADER_BYTES_MAX),
    "FetchContentResponse.chunk": _up_to(CHUNK_BYTES),
    "GetContentStatusRequest.twin_id": _up_to(_KEY_BYTES),
    "GetContentStatusRequest.path": _up_to(_CONTENT_PATH_BYTES),
    "CommitSegment.collection": _NAME,
    "CommitSegment.root": _exactly(ROOT_BYTES),
    "CommitSegment.file": _HASH,
    "SealDay.collection": _NAME,
    "SealDay.digest": _HASH,
    "SealDay.root": _exactly(ROOT_BYTES),
    "SealDay.file": _HASH,
    "StagedSegment.author": _up_to(_KEY_BYTES),
    "FetchSegmentRequest.collection": _up_to(_NAME_BYTES),
    "FetchSegmentRequest.author": _up_to(_KEY_BYTES),
    "FetchSegmentRequest.root": _up_to(ROOT_BYTES),
    "FetchSegmentRequest.file": _up_to(HASH_BYTES),
    "FetchEntriesRequest.collection": _up_to(_NAME_BYTES),
    "GetCollectionStatementRequest.collection": _up_to(_NAME_BYTES),
    "FetchSegmentResponse.chunk": _up_to(CHUNK_BYTES),
    "FetchEntriesResponse.entries": _up_to(_PARTS_MAX, element=_up_to(_CONTENT_PATH_BYTES)),
    "HolderStatement.body": _up_to(STATEMENT_BYTES_MAX),
    "HolderStatement.signature": _exactly(SIGNATURE_SIZE),
}
"""The bounds, by message and field."""

Size = Callable[[Any], int]

_SIZES: Final[Mapping[int, Size]] = {
    FieldDescriptor.TYPE_BYTES: len,
    FieldDescriptor.TYPE_STRING: lambda text: len(text.encode()),
    FieldDescriptor.TYPE_INT32: int,
    FieldDescriptor.TYPE_INT64: int,
    FieldDescriptor.TYPE_UINT32: int,
    FieldDescriptor.TYPE_UINT64: int,
}
"""The function that measures a field, by its type. Other types have only a few values."""


@dataclass(frozen=True, slots=True)
class _Rules:
    """The bounds of one message type."""

    name: str
    scalars: tuple[tuple[str, Size, FieldRange], ...]
    repeated: tuple[tuple[str, Size, FieldRange], ...]
    messages: "dict[str, _Rules]"
    """The rules of the fields that hold messages, single or repeated."""
    alone: tuple[str, ...]
    """The fields that hold a single message and are not part of a `oneof`."""
    choices: tuple[str, ...]
    """Groups of fields of which at most one is set (`oneof`)."""

    @classmethod
    def of(cls, kind: Descriptor) -> "_Rules":
        """Returns the rules of a message type, which must not contain itself."""
        bounded = [
            (field, (field.name, _SIZES.get(field.type, int), bound))
            for field in kind.fields
            if (bound := _bound(field)) is not None
        ]
        single = [field for field in kind.fields if field.message_type and not is_repeated(field)]
        return cls(
            kind.name,
            tuple([rule for field, rule in bounded if not is_repeated(field)]),
            tuple([rule for field, rule in bounded if is_repeated(field)]),
            {f.name: cls.of(f.message_type) for f in kind.fields if f.message_type},
            tuple([field.name for field in single if field.containing_oneof is None]),
            tuple([group.name for group in kind.oneofs]),
        )

    def check(self, message: Message) -> None:
        """Raises if a field of the message is out of its bounds, at any depth."""
        for name, size, (least, most, _) in self.scalars:
            if not least <= size(getattr(message, name)) <= most:
                raise self._refusal(name, size(getattr(message, name)), least, most)
        if self.repeated:
            self._check_repeated(message)
        for name in self.alone:
            if message.HasField(name):
                self.messages[name].check(getattr(message, name))
        for group in self.choices:
            chosen = message.WhichOneof(group)
            if chosen in self.messages:
                self.messages[chosen].check(getattr(message, chosen))

    def _check_repeated(self, message: Message) -> None:
        for name, size, (least, most, element) in self.repeated:
            values = getattr(message, name)
            if not least <= len(values) <= most:
                raise self._refusal(name, len(values), least, most)
            if element is not None:
                for value in values:
                    if not element.least <= size(value) <= element.most:
                        raise self._refusal(name, size(value), element.least, element.most)
            elif name in self.messages:
                for value in values:
                    self.messages[name].check(value)

    def _refusal(self, field: str, size: int, least: int, most: int) -> LedgerError:
        detail = f"{self.name}.{field} is {size}, not {least} to {most}"
        return LedgerError(Code.MALFORMED, detail)


def _bound(field: FieldDescriptor) -> FieldRange | None:
    """Returns the bound of a field; None if its type bounds it."""
    _, message, own = field.full_name.rsplit(".", 2)
    name = f"{message}.{own}"
    if name in BOUNDS:
        return BOUNDS[name]
    numbers = field.type in _SIZES and _SIZES[field.type] is int and not is_repeated(field)
    invariant(
        numbers or not (field.type in _SIZES or is_repeated(field)),
        f"{name} is not in peers/bounds.py: say what it may hold",
    )
    return _NUMBER if numbers else None


_METHODS: Final = (
    *peer_service_pb2.DESCRIPTOR.services_by_name["PeerService"].methods,
    *holder_service_pb2.DESCRIPTOR.services_by_name["HolderService"].methods,
)
_RULES: Final = {
    kind.full_name: _Rules.of(kind)
    for method in _METHODS
    for kind in (method.input_type, method.output_type)
}
_SHAPES: Final = {method.output_type.full_name: Shape.of(method.output_type) for method in _METHODS}
_LARGE: Final = (peer_service_pb2.GetExecutedResponse, peer_service_pb2.GetStateResponse)


def check(message: Message) -> None:
    """Checks that no field of a peer's message is out of its bounds, at any depth.

    Raises:
        LedgerError: MALFORMED.
    """
    _RULES[message.DESCRIPTOR.full_name].check(message)


def read_answer[M: Message](raw: bytes, kind: type[M]) -> M:
    """Parses and checks another node's response.

    Raises:
        LedgerError: TOO_LARGE or MALFORMED.
    """
    most = _LARGE_PARTS_MAX if kind in _LARGE else _PARTS_MAX
    check_parts(raw, _SHAPES[kind.DESCRIPTOR.full_name], most)
    try:
        answer = kind.FromString(raw)
    except DecodeError:
        raise LedgerError(Code.MALFORMED, f"not a {kind.DESCRIPTOR.name}") from None
    check(answer)
    return answer
