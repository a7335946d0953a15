"""Turns a node's messages into blocks, and verifies them. It does no I/O.

A batch is believed if it continues the mirror's newest block hash by hash, every body has the roots
of its header, and a proof from genesis puts its last header under a certificate.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.consortium.witnesses import check_certificate, member_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import epoch_of, head_of
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.ledger.receipt import decode_refusals, receipts_match
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.verify import verify
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.v1 import mirror_service_pb2 as pb

BLOCK_BYTES_MAX: Final = 512 << 20
"""The most that all parts of one block may hold; a node could otherwise continue it for ever."""


@dataclass(frozen=True, slots=True)
class ReceivedBlock:
    """A block as the node sent it, in one part or several."""

    header: BlockHeader
    parts: Sequence[pb.BlockPart]


@dataclass(slots=True)
class Assembler:
    """Joins the parts of a stream's blocks.

    Attributes:
        next_height: The height that the next block must have.
    """

    next_height: int
    _parts: list[pb.BlockPart] = field(default_factory=list)
    _bytes: int = 0

    def add(self, parts: Iterable[pb.BlockPart]) -> list[ReceivedBlock]:
        """Returns the blocks that these parts complete.

        Raises:
            LedgerError: ANSWER_UNPROVEN or MALFORMED.
        """
        blocks = []
        for part in parts:
            self._parts.append(part)
            if part.continued:
                self._bytes += part.ByteSize() + 1024  # an empty part takes memory too
                if self._bytes > BLOCK_BYTES_MAX:
                    raise _unproven(f"block {self.next_height} has no end")
                continue
            header = BlockHeader.decode(self._parts[0].header)
            if header.height != self.next_height:
                raise _unproven(f"block {self.next_height} was due and {header.height} came")
            blocks.append(ReceivedBlock(header, self._parts))
            self.next_height = header.height + 1
            self._parts = []
            self._bytes = 0
        return blocks


def verified(
    batch: Sequence[ReceivedBlock], newest: BlockHeader | None, proven: Proven
) -> list[CertifiedBlock]:
    """Verifies consecutive blocks, and returns them as the database takes them.

    Args:
        batch: The blocks.
        newest: The block that they must continue; None if they begin at genesis.
        proven: A verified proof of the block at their last height.

    Raises:
        LedgerError: ANSWER_UNPROVEN or MALFORMED for a forgery; HEAD_CONFLICT if they are certified
            and yet do not continue `newest`.
    """
    expected = proven.claim.header.hash()
    for block in reversed(batch):
        if block.header.hash() != expected:
            raise _unproven(f"block {block.header.height} is not the certified one")
        expected = block.header.parent_hash
    if expected != (proven.chain_id if newest is None else newest.hash()):
        detail = f"its certified block {batch[0].header.height} does not follow the mirror's blocks"
        raise LedgerError(Code.HEAD_CONFLICT, detail)
    members = tuple(member_of(witness) for witness, _ in proven.signers)
    return [
        CertifiedBlock(received.header, members, _body(received), _writes(received))
        for received in batch
    ]


def _body(block: ReceivedBlock) -> Body | None:
    if not block.parts[0].HasField("body"):
        return None
    header = block.header
    body = block.parts[0].body
    transactions = tuple(body.transactions)
    receipts = tuple(body.receipts)
    if tree_hash(transactions) != header.transactions_root:
        raise _unproven(f"block {header.height} has other transactions")
    if not receipts_match(receipts, header.receipts_root):
        raise _unproven(f"block {header.height} has other receipts")
    return Body(transactions, receipts, decode_refusals(body.refusals) if body.refusals else ())


def _writes(block: ReceivedBlock) -> dict[bytes, bytes | None] | None:
    if not all(part.HasField("changes") for part in block.parts):
        return None
    return {
        record.key: record.value if record.HasField("value") else None
        for part in block.parts
        for record in part.changes.records
    }


def is_certified(checkpoint: bytes, proven: Proven) -> bool:
    """Returns whether the witnesses of a proof have also certified a node's signed head."""
    try:
        note = SignedNote.parse(checkpoint)
        certificate = SignedNote(note.text, note.lines[1:]).encode()  # without the log's own line
        check_certificate(certificate, proven.witness_set, proven.certificate.checkpoint.origin)
    except LedgerError:
        return False
    return True


def epoch_of_proof(raw: bytes | None) -> int:
    """Returns the epoch of a bundle that was verified earlier; 0 if it is missing or damaged."""
    try:
        return epoch_of(head_of(Bundle.decode(raw or b"").head.certificate).origin)
    except LedgerError:
        return 0


def fork_since(epoch: int, proven: Proven) -> int | None:
    """Returns the greatest height that all recoveries since an epoch have kept; None without any.

    Args:
        epoch: The epoch under which the mirror's blocks were certified.
        proven: A verified proof from genesis, which contains every recovery.

    Raises:
        LedgerError: HEAD_ROLLED_BACK if the proof is of an earlier epoch.
    """
    if (proven_epoch := epoch_of(proven.certificate.checkpoint.origin)) < epoch:
        detail = f"it is in epoch {proven_epoch}, which a recovery has ended"
        raise LedgerError(Code.HEAD_ROLLED_BACK, detail)
    forks = []
    recovery = proven.recovery
    # A bundle contains only the newest recovery; earlier ones are inside that one's proof.
    while recovery is not None and recovery.epoch > epoch:
        forks.append(recovery.fork.height)
        recovery = verify(recovery.fork.proof, proven.chain_id).recovery
    return min(forks, default=None)


def _unproven(detail: str) -> LedgerError:
    return LedgerError(Code.ANSWER_UNPROVEN, detail)
