"""The definition of a kind of operation, and readers of fields that several kinds have."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final

from google.protobuf.message import Message

from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import keys, names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.key_proof import KeyProof
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.receipt import Event
from twinledger.core.ledger.state import StateDraft

HASH_SIZE: Final = 32
JOIN_FILE_BYTES_MAX: Final = 16_384
REASON_BYTES_MAX: Final = 1_000


@dataclass(frozen=True, kw_only=True)
class OperationKind[M: Message, V]:
    """Everything that the ledger knows about one kind of operation.

    Attributes:
        message: The protobuf message that defines it: one choice of ``Operation.kind``.
        read: Makes every check that needs no state, and returns the typed value. That may be the
            message itself.
        apply: Checks the operation against the state, changes the state and returns the event. If
            it raises, the changes of the whole transaction are dropped.
        work: The most that it costs, in the microseconds of ``core.execution``.
        may_end_keys: Whether it may change an existing identity, or leave a key unable to sign.
            A block then forgets the authors that it has read and checks them again, and the SDK
            expects that its own key may be refused.
        extra_work: Returns the cost beyond `work`, given the value and the number of authors.
        key_proofs: Returns the proofs of the keys that it registers. They are verified together
            with the transaction's signatures.
        protocol: Returns the first protocol version that has all that a message uses. None if that
            is always 1. Under an earlier version, its transaction is malformed.
    """

    message: type[M]
    read: Callable[[M, Limits], V]
    apply: Callable[[StateDraft, V, Context], Event]
    work: int
    may_end_keys: bool
    extra_work: Callable[[V, int], int] | None = None
    key_proofs: Callable[[V], Iterable[KeyProof]] | None = None
    protocol: Callable[[M], int] | None = None


def read_reason(text: str, *, is_required: bool) -> str:
    """Checks a reason for people, or raises BAD_REASON."""
    if (size := len(text.encode())) > REASON_BYTES_MAX:
        raise LedgerError(Code.BAD_REASON, f"it has {size:,} bytes")
    if is_required and not text:
        raise LedgerError(Code.BAD_REASON, "there is none")
    return text


def read_endorsement(message: Any) -> KeyEndorsement | None:
    """Returns a message's endorsement, or None if it has none; raises BAD_NODE."""
    if not message.HasField("endorsement"):
        return None
    admin, signature = message.endorsement.admin, message.endorsement.signature
    if not names.is_name(admin) or len(signature) != keys.SIGNATURE_SIZE:
        detail = "an endorsement has an admin's name and a signature of 64 bytes"
        raise LedgerError(Code.BAD_NODE, detail)
    return KeyEndorsement(admin, signature)


def read_join_file(raw: bytes) -> bytes:
    """Checks the size of a join file, or raises BAD_PROPOSAL. It is parsed in execution."""
    if not 1 <= len(raw) <= JOIN_FILE_BYTES_MAX:
        raise LedgerError(Code.BAD_PROPOSAL, f"a join file has 1 to {JOIN_FILE_BYTES_MAX} bytes")
    return raw
