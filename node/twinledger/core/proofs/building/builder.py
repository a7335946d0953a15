"""Builds bundles from a node's chain and its certificates.

A bundle is proven under the newest certified head. All reads must come from one snapshot of the
chain, taken after the certificate was read, so that the snapshot contains the certified head.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from typing import Final

from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.consortium.recovery.opening import read_recovery, recovery_key
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import Checkpoint, epoch_of, head_of
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.history_proof import encode_path
from twinledger.core.ledger.trees.state_proof import End
from twinledger.core.proofs.building.change_paths import CertifiedChange, ChangePaths
from twinledger.core.proofs.building.sources import ProvenChain, ProvenValue
from twinledger.core.proofs.bundle import (
    MAX_BYTES,
    Bundle,
    ChangeProof,
    GenesisAnchor,
    HeadAnchor,
    HeadProof,
    RecoveryProof,
)
from twinledger.core.proofs.claims import (
    AbsentClaim,
    BlockProof,
    Claim,
    DisclosedLeaf,
    HeadClaim,
    PropertyClaim,
    SilenceClaim,
    TwinClaim,
    TwinProof,
)
from twinledger.core.twins.state_keys import twin_key
from twinledger.core.twins.tree import TwinLeaf

_HEADS_KEPT: Final = 64
_head_of: Final = lru_cache(maxsize=4)(head_of)  # many claims are made under one certificate


@frozen
class _Opened:
    """A recovery to include in a bundle, and the size of the head at its fork."""

    proof: RecoveryProof
    size: int


@dataclass(frozen=True)
class Builder:
    """Builds claims and bundles from one snapshot of the chain.

    Attributes:
        chain: The snapshot.
        paths: Chooses the changes of the witnesses that a bundle includes.
        certificate: The newest certificate, read before the snapshot was taken.
        under_size: The size of the certified head that claims are made under; 0 for the newest.
        newest_blocks: The proofs of the last blocks of some heads, by size. Most claims need one,
            so the builders of one chain may share them.
    """

    chain: ProvenChain
    paths: ChangePaths
    certificate: bytes
    under_size: int = 0
    newest_blocks: dict[int, BlockProof] = field(default_factory=dict, compare=False)
    _blocks: dict[int, BlockProof] = field(default_factory=dict, init=False, compare=False)

    @property
    def head(self) -> Checkpoint:
        """The newest certified head."""
        return _head_of(self.certificate)

    @cached_property
    def size(self) -> int:
        """The size of the head that claims are made under.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED if no head of at least that size is certified.
        """
        newest = self.head.size
        if self.under_size > newest:
            detail = f"the newest certified size is {newest}, not {self.under_size}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        return self.under_size or newest

    def bundle(self, claim: Claim, trusted_size: int = 0) -> bytes:
        """Returns the bundle file that proves a claim.

        Args:
            claim: A claim that was made with this builder.
            trusted_size: The size of the head that the verifier trusts; 0 anchors at genesis.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED if that size is not certified yet; PROOF_TOO_LARGE;
                NOT_CERTIFIED if the certificate of a change has not reached this node yet; the
                chain's errors.
        """
        head = self.head
        if trusted_size > head.size:
            detail = f"the newest certified size is {head.size}, not {trusted_size}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        anchor = self._anchor(trusted_size)
        opened = self._recovery(trusted_size)
        changes, previous = self._changes(trusted_size, head.size, opened)
        head_proof = HeadProof(self.certificate, self._consistency(previous, head.size))
        raw = Bundle(
            anchor, (*(opening.proof for opening in opened), *changes), head_proof, claim
        ).encode()
        if len(raw) > MAX_BYTES:
            raise too_large()
        return raw

    def head_claim(self) -> HeadClaim:
        """Returns the claim of the head itself and of the consortium after it."""
        height = self.size - 1
        record = self.chain.state(CONSORTIUM_KEY, height).value
        return HeadClaim(self.block(height), record or b"")

    def twin_claim(self, twin_id: TwinId, height: int | None = None) -> TwinClaim:
        """Returns the claim of a whole twin after a block, by default the newest certified one.

        Raises:
            LedgerError: TWIN_NOT_FOUND, HEIGHT_NOT_REACHED, PRUNED.
        """
        height = self.certified(height)
        whole = self.chain.twin(twin_id, height)
        return TwinClaim(twin_id, self._twin(twin_id, whole.twin, height), disclosed(whole.leaves))

    def property_claim(
        self, twin_id: TwinId, key: bytes, height: int | None = None
    ) -> PropertyClaim:
        """Returns the claim of a twin's leaf at one key, or of its absence.

        Raises:
            LedgerError: TWIN_NOT_FOUND, HEIGHT_NOT_REACHED, PRUNED.
        """
        height = self.certified(height)
        part = self.chain.twin_property(twin_id, key, height)
        twin = self._twin(twin_id, part.twin, height)
        leaf = None if part.leaf is None else DisclosedLeaf(*part.leaf)
        proof = b"" if part.proof is None else part.proof.encode()
        return PropertyClaim(twin_id, twin, key, leaf, proof)

    def absent_claim(self, twin_id: TwinId, height: int | None = None) -> AbsentClaim:
        """Returns the claim that a twin does not exist.

        Raises:
            LedgerError: TWIN_EXISTS, HEIGHT_NOT_REACHED, PRUNED.
        """
        height = self.certified(height)
        entry = self.chain.state(twin_key(twin_id), height)
        if entry.value is not None:
            raise LedgerError(Code.TWIN_EXISTS, twin_id)
        return AbsentClaim(twin_id, self.block(height), entry.proof.encode())

    def silence_claim(self, twin_id: TwinId, first: int, last: int | None) -> SilenceClaim:
        """Returns the claim that a twin had no update after block ``first`` up to block ``last``.

        Raises:
            LedgerError: TWIN_NOT_FOUND, HEIGHT_NOT_REACHED, PRUNED, BAD_REQUEST; PROOF_SILENCE if
                the twin was updated.
        """
        until = self.certified(last)
        if not first < until:
            raise LedgerError(Code.BAD_REQUEST, "the first height lies before the last")
        heights = (self.certified(first), until)
        twins = [
            self._twin(twin_id, self.chain.state(twin_key(twin_id), height), height)
            for height in heights
        ]
        if twins[0].record != twins[1].record:
            raise LedgerError(Code.PROOF_SILENCE, f"{twin_id} was updated in between")
        return SilenceClaim(twin_id, *twins)

    def block(self, height: int) -> BlockProof:
        """Returns a block's header with its inclusion path in the certified head."""
        is_newest = height == self.size - 1
        if is_newest and (shared := self.newest_blocks.get(self.size)):
            return shared
        if height not in self._blocks:
            path = self.chain.inclusion(height, self.size)
            self._blocks[height] = BlockProof(self.chain.header_bytes(height), encode_path(path))
        if is_newest:
            if len(self.newest_blocks) >= _HEADS_KEPT:
                self.newest_blocks.clear()
            self.newest_blocks[self.size] = self._blocks[height]
        return self._blocks[height]

    def certified(self, height: int | None) -> int:
        """Returns a height if it is certified, or the newest certified height for None.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED if no certified head includes that height yet.
        """
        newest = self.size - 1
        if height is None:
            return newest
        if not 0 <= height <= newest:
            detail = f"block {height}; the newest that members signed is {newest}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        return height

    def _twin(self, twin_id: TwinId, entry: ProvenValue, height: int) -> TwinProof:
        if entry.value is None or entry.proof.end is not End.LEAF:
            raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
        return TwinProof(self.block(height), entry.value, entry.proof.encode())

    def _anchor(self, trusted_size: int) -> GenesisAnchor | HeadAnchor:
        if trusted_size:
            return HeadAnchor(trusted_size, self.chain.history_root(trusted_size))
        return GenesisAnchor(self.paths.genesis)

    def _recovery(self, trusted_size: int) -> tuple[_Opened, ...]:
        """Returns the recovery between the anchor and the head, if there is one.

        The newest recovery is enough: it contains its own proof, from genesis, of all earlier ones.
        """
        epoch = epoch_of(self.head.origin)
        record = self.chain.state(recovery_key(epoch), self.head.height).value if epoch else None
        if record is None:
            return ()
        recovery = read_recovery(record)
        size = recovery.fork.size
        if trusted_size > size:
            return ()
        proof = RecoveryProof(recovery.raw, self._consistency(trusted_size, size))
        return (_Opened(proof, size),)

    def _changes(
        self, after: int, until: int, opened: Sequence[_Opened]
    ) -> tuple[tuple[ChangeProof, ...], int]:
        """Returns the changes of the witnesses between two sizes, and the size of the last one.

        The block that opened an epoch is not among them: its recovery takes that role.
        """
        changes = list[ChangeProof]()
        previous = after
        for opening in opened:
            previous = opening.size
            after = opening.size + 1
        for change in self.paths.between(after, until):
            changes.append(self._change(previous, change))
            previous = change.size
        return tuple(changes), previous

    def _change(self, previous: int, change: CertifiedChange) -> ChangeProof:
        height = change.size - 1
        return ChangeProof(
            self.chain.header_bytes(height),
            encode_path(self.chain.inclusion(height, change.size)),
            change.record,
            change.certificate,
            self._consistency(previous, change.size),
        )

    def _consistency(self, first: int, second: int) -> bytes:
        return encode_path(self.chain.consistency(first, second)) if first else b""


def disclosed(leaves: Sequence[TwinLeaf]) -> tuple[DisclosedLeaf, ...]:
    """Returns leaves of a twin's tree in the form and order that a bundle needs."""
    return tuple([DisclosedLeaf(*leaf) for leaf in sorted(leaves)])


def too_large() -> LedgerError:
    """Returns the error for a proof that does not fit into a bundle."""
    return LedgerError(Code.PROOF_TOO_LARGE, f"at most {MAX_BYTES} bytes")
