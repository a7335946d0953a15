"""Makes whole bundles from the mirror's tables, without a node.

With each batch of blocks the mirror stores a bundle that proves the last of them from genesis. Its
anchor, changes of the witnesses and certificate serve for any other claim. Under load its head is
some blocks ahead of the mirror; the path of that last block then supplies the hashes beyond it.
"""

from dataclasses import dataclass, field, replace
from typing import Final

from sqlalchemy import select

from twinledger.client import Proof
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import head_of
from twinledger.core.ledger.trees.history_proof import encode_path
from twinledger.core.ledger.trees.history_tree import SubtreeId
from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash
from twinledger.core.proofs.building.builder import Builder, too_large
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.proofs.bundle import MAX_BYTES, Bundle
from twinledger.core.proofs.claims import BlockProof, Claim, HeadClaim, TransactionsClaim
from twinledger.core.proofs.verify import verify
from twinledger.mirror.database import schema
from twinledger.mirror.past.archive import ArchiveChain
from twinledger.mirror.past.progress import OnProgress, no_progress
from twinledger.mirror.reading.view import View

_HASH_SIZE: Final = 32


class Prover:
    """Proves claims about any covered height of one view. Its callers apply the rights.

    Attributes:
        chain: The mirror's tables.
        builder: Makes claims from them. Its newest certified height is one that the mirror has.
    """

    def __init__(
        self, view: View, progress: OnProgress = no_progress, head_bundle: bytes | None = None
    ) -> None:
        """Reads the head under which claims are made.

        Args:
            view: The snapshot.
            progress: Is called while trees are built, and may raise to cancel that.
            head_bundle: A bundle in place of the stored one; `bundle` needs it to be from genesis.
                It proves a head or transactions, of a block that the mirror has.

        Raises:
            LedgerError: MIRROR_NOT_READY without a bundle; BAD_REQUEST for one of another kind;
                HEIGHT_NOT_REACHED or HEAD_CONFLICT if the mirror lacks its block.
        """
        chain_id, stored = view.row(select(schema.mirror.c.chain_id, schema.mirror.c.proof))
        raw = head_bundle or stored
        if raw is None:
            raise LedgerError(Code.MIRROR_NOT_READY, "it has no certified head yet")
        self._chain_id = bytes.fromhex(chain_id)
        self.chain = ArchiveChain(view, progress)
        self.builder: Builder = _BundleBuilder.under(Bundle.decode(raw), self.chain)

    def bundle(self, claim: Claim) -> Proof:
        """Returns the verified bundle of a claim that was made with `builder`.

        Raises:
            LedgerError: PROOF_TOO_LARGE; the errors of `verify`.
        """
        raw = self.builder.bundle(claim)
        return Proof(raw, verify(raw, self._chain_id))


@dataclass(frozen=True, kw_only=True)
class _BundleBuilder(Builder):
    """A builder that takes the steps from genesis to its head from another bundle.

    Attributes:
        template: That bundle.
        known: The block that it proves.
        newest: The greatest height whose inclusion path can be made.
    """

    chain: ArchiveChain
    paths: ChangePaths = field(init=False, repr=False)  # only `Builder.bundle` needs it
    template: Bundle
    known: BlockProof
    newest: int

    @classmethod
    def under(cls, template: Bundle, chain: ArchiveChain) -> "_BundleBuilder":
        claim, certificate = template.claim, template.head.certificate
        if not isinstance(claim, HeadClaim | TransactionsClaim):
            raise LedgerError(Code.BAD_REQUEST, "the bundle proves no head and no transactions")
        known = claim.block if isinstance(claim, HeadClaim) else claim.blocks[-1].block
        height = BlockHeader.decode(known.header).height
        size = head_of(certificate).size
        if chain.header_bytes(height) != known.header:
            raise LedgerError(Code.HEAD_CONFLICT, f"the mirror has another block {height}")
        newest = size - 1 if size <= chain.size else height
        return cls(
            chain=chain, certificate=certificate, template=template, known=known, newest=newest
        )

    def bundle(self, claim: Claim, trusted_size: int = 0) -> bytes:
        if trusted_size:
            raise LedgerError(Code.BAD_REQUEST, "a mirror's proofs begin at genesis")
        raw = replace(self.template, claim=claim).encode()
        if len(raw) > MAX_BYTES:
            raise too_large()
        return raw

    def certified(self, height: int | None) -> int:
        if height is None:
            return self.newest
        if not 0 <= height <= self.newest:
            detail = f"block {height}; the newest that the mirror can prove is {self.newest}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        return height

    def block(self, height: int) -> BlockProof:
        if self.size <= self.chain.size:
            return super().block(height)
        if self.certified(height) == self.newest:
            return self.known
        return BlockProof(self.chain.header_bytes(height), self._path_beside_known(height))

    def _path_beside_known(self, height: int) -> bytes:
        """Returns the path of an earlier block, which joins that of the known one at some level.

        Below that level it runs through a complete subtree of blocks that the mirror has.
        """
        levels = (height ^ self.newest).bit_length() - 1
        lower_siblings = [SubtreeId(level, height >> level ^ 1) for level in range(levels)]
        digest = leaf_hash(self.known.header)
        rest = self.known.path
        for level in range(levels):
            sibling = self.newest >> level ^ 1
            if sibling << level < self.size:  # at the tree's right edge a level may have none
                other = rest[:_HASH_SIZE]
                rest = rest[_HASH_SIZE:]
                digest = node_hash(digest, other) if sibling & 1 else node_hash(other, digest)
        return (
            encode_path([*map(self.chain.history_hash, lower_siblings), digest]) + rest[_HASH_SIZE:]
        )
