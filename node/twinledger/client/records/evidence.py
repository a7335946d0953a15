"""Evidence that a witness signed two conflicting histories.

The source of evidence need not be trusted: it is checked here against the accused key alone. One
check is left to the ledger, when the evidence is submitted: if the two heads are signed by
different keys, that one key succeeded the other.
"""

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.evidence import Evidence, check_evidence, decode_evidence
from twinledger.core.ledger.wire import optional
from twinledger.v1 import ledger_service_pb2 as pb


@frozen
class ListedEvidence:
    """Checked evidence that a node has.

    Attributes:
        evidence: Two heads signed by one key, or by a key and its predecessor, and the proof that
            they belong to different histories.
        content: Its canonical bytes.
        disqualified_height: The block that removed the key from the witness set, according to the
            node; None if none has.
    """

    evidence: Evidence
    content: bytes
    disqualified_height: int | None

    @property
    def witness(self) -> str:
        """The witness as it named itself, member/node."""
        return self.evidence.witness

    @property
    def public_key(self) -> bytes:
        """The accused key, 32 bytes."""
        return self.evidence.public_key

    def fits(self, text: str) -> bool:
        """Returns whether `text` is the witness's name or a prefix of its key in hex."""
        return text == self.witness or (bool(text) and self.public_key.hex().startswith(text))

    @classmethod
    def from_message(cls, message: pb.Evidence, chain_id: bytes) -> "ListedEvidence":
        """Converts and checks the protobuf message, or raises EVIDENCE_INVALID."""
        evidence = check_for_chain(message.content, chain_id)
        if (message.witness, message.public_key) != (evidence.witness, evidence.public_key):
            raise LedgerError(Code.EVIDENCE_INVALID, "the node says that it is about somebody else")
        height = optional(message, "disqualified_height")
        return cls(evidence, message.content, height)


def check_for_chain(content: bytes, chain_id: bytes) -> Evidence:
    """Checks that a witness signed two histories of this chain, in any epoch.

    The ledger, not this function, checks that one of two keys succeeded the other.

    Raises:
        LedgerError: EVIDENCE_INVALID.
    """
    try:
        evidence = decode_evidence(content)
    except LedgerError as error:
        raise LedgerError(Code.EVIDENCE_INVALID, error.detail) from None
    origin = evidence.origin
    chain = origin_of(chain_id)
    if origin != chain and not origin.startswith(f"{chain}/epoch-"):
        raise LedgerError(Code.EVIDENCE_INVALID, "it is about another ledger")
    return check_evidence(content, evidence.public_key, origin)
