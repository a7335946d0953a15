"""Signatures of a head: a witness's cosignature/v1, and the log's own line.

See c2sp.org/tlog-cosignature and c2sp.org/signed-note. A cosignature states that at this time this
was the largest consistent head that the witness had seen. The log's line states only who served it.

A key that replaced another may sign for verifiers who know only the older key. Its line then
carries the endorsements that lead from the older key. Other readers of signed notes ignore such a
line.
"""

from __future__ import annotations

from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.endorsement import Endorsement, decode_chain, encode_chain
from twinledger.core.ledger.heads.note import (
    COSIGNATURE,
    ED25519,
    NAMED,
    NoteLine,
    encode_base64,
    key_id,
)
from twinledger.core.ledger.keys import SIGNATURE_SIZE, MessageSigner, verify

MAX_TIMESTAMP_S: Final = (1 << 63) - 1
_TIMESTAMP_SIZE = 8
_SIGNED_SIZE = _TIMESTAMP_SIZE + SIGNATURE_SIZE
_ENDORSED = b"twinledger/v1/endorsed-cosignature\0"


@frozen
class Cosignature:
    """A witness's signature of a head.

    Attributes:
        name: The witness, ``member/node``.
        timestamp_s: When it signed, seconds since 1970.
        signature: 64 bytes of Ed25519.
        endorsements: The chain from the key that the verifier knows to the key that signed; empty
            if they are the same.
    """

    name: str
    timestamp_s: int
    signature: bytes
    endorsements: tuple[Endorsement, ...] = ()

    def key(self, known_key: bytes) -> bytes:
        """Returns the key that signed, given the witness's key that the verifier knows."""
        return self.endorsements[-1].public_key if self.endorsements else known_key

    def line(self, known_key: bytes) -> NoteLine:
        """Returns the line of a note, for readers who know this key of the witness."""
        signed = self.timestamp_s.to_bytes(_TIMESTAMP_SIZE, "big") + self.signature
        if not self.endorsements:
            return NoteLine(self.name, key_id(self.name, COSIGNATURE, known_key), signed)
        identifier = key_id(self.name, NAMED, _ENDORSED + self.key(known_key))
        return NoteLine(self.name, identifier, signed + encode_chain(self.endorsements))

    @classmethod
    def of_line(cls, line: NoteLine, known_key: bytes) -> Cosignature:
        """Parses a witness's line, given its key or an earlier one. Verifies no signature.

        Raises:
            LedgerError: MALFORMED if it is no cosignature, or belongs to another key.
        """
        endorsements = tuple[Endorsement, ...]()
        kind = COSIGNATURE
        if len(line.signature) > _SIGNED_SIZE:
            endorsements = decode_chain(line.signature[_SIGNED_SIZE:])
            known_key = _ENDORSED + endorsements[-1].public_key
            kind = NAMED
            if endorsements[-1].name != line.name:
                raise LedgerError(
                    Code.MALFORMED, f"the line of {line.name} endorses a different witness"
                )
        if line.key_id != key_id(line.name, kind, known_key):
            raise LedgerError(Code.MALFORMED, f"the line of {line.name} names another key")
        if len(line.signature) < _SIGNED_SIZE:
            raise LedgerError(Code.MALFORMED, f"the line of {line.name} has a wrong length")
        return cls(
            line.name, timestamp_s(line), line.signature[_TIMESTAMP_SIZE:_SIGNED_SIZE], endorsements
        )


def timestamp_s(line: NoteLine) -> int:
    """Returns the time at which a witness's line was signed, seconds since 1970."""
    return int.from_bytes(line.signature[:_TIMESTAMP_SIZE], "big")


def cosigned_message(checkpoint: Checkpoint, timestamp_s: int) -> bytes:
    """Returns the bytes that a witness signs."""
    return b"cosignature/v1\ntime %d\n" % timestamp_s + checkpoint.encode()


def cosign(
    signer: MessageSigner, name: str, checkpoint: Checkpoint, timestamp_s: int
) -> Cosignature:
    """Signs a head. The caller must have checked that it may be signed.

    Args:
        signer: The witness's key.
        name: The witness, ``member/node``.
        checkpoint: The head.
        timestamp_s: Now, seconds since 1970.
    """
    signature = signer.sign(cosigned_message(checkpoint, timestamp_s))
    return Cosignature(name, timestamp_s, signature)


def check_cosignature(public_key: bytes, checkpoint: Checkpoint, cosignature: Cosignature) -> None:
    """Verifies a witness's cosignature of a head.

    Raises:
        LedgerError: BAD_SIGNATURE, also for a time that no cosignature may carry.
    """
    if not 0 <= cosignature.timestamp_s <= MAX_TIMESTAMP_S:
        raise LedgerError(
            Code.BAD_SIGNATURE, f"{cosignature.name} signed with an invalid timestamp"
        )
    message = cosigned_message(checkpoint, cosignature.timestamp_s)
    verify(public_key, message, cosignature.signature)


def log_line(signer: MessageSigner, checkpoint: Checkpoint) -> NoteLine:
    """Returns the log's own line, by the key of the node that serves the head."""
    identifier = key_id(checkpoint.origin, ED25519, signer.public_key)
    return NoteLine(checkpoint.origin, identifier, signer.sign(checkpoint.encode()))


def verifier_key(name: str, log_key: bytes) -> str:
    """Returns a log's key in the notation of C2SP's signed notes: name+id+base64."""
    identifier = key_id(name, ED25519, log_key)
    return f"{name}+{identifier.hex()}+{encode_base64(bytes([ED25519]) + log_key)}"
