"""Checks that a fetched snapshot is certified, trusting nothing but the genesis file.

The certificates come from the node that offered the snapshot. Starting with the witnesses of
genesis, every change of the witness set in the snapshot's headers must be certified by the previous
set, and the newest certificate must cover a head that extends the snapshot's. A recovery replaces
the certificates before it, because it carries its own proof from genesis.
"""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.opening import load_recovery
from twinledger.core.consortium.witnesses import Certificate, check_certificate, witness_set
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.trees.history_proof import decode_path, verify_consistency
from twinledger.core.ledger.trees.history_tree import root
from twinledger.core.proofs.verify import verify, verify_recovery
from twinledger.server.peers.transport import Peer
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.set_changes import check_certified as check_certified_head
from twinledger.server.storage.chain.set_changes import set_changes
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REBUILD_CHAIN
from twinledger.server.storage.heads.records import size_of
from twinledger.server.storage.snapshots.format import Manifest, snapshot_invalid
from twinledger.v1.peer_service_pb2 import (
    GetCertificatesRequest,
    GetCertificatesResponse,
    GetConsistencyRequest,
    GetConsistencyResponse,
    PeerHello,
)

MAX_BYTES: Final = 64 << 20
"""Bound on all certificates of one peer, which could otherwise send them without end."""
DOWNLOAD_TIMEOUT_S: Final = 60.0
"""Time limit for receiving them."""


class CertifiedHeads:
    """Verifies certificates against the witness sets of a chain that was built from a snapshot."""

    def __init__(self, path: Path, manifest: Manifest) -> None:
        """Opens the chain at `path`, which must not be open elsewhere."""
        self._database = Database(path, REBUILD_CHAIN, cache_bytes=1 << 20)
        self._chain = ChainReader(self._database)
        self._chain_id = manifest.chain_id
        self._height = manifest.height
        self.changes: list[bytes] = []
        """The verified certificates of the witness changes up to the snapshot."""

    def close(self) -> None:
        """Closes the chain."""
        self._database.close()

    def certificate(
        self, changes: Sequence[bytes], newest: bytes, recovery: bytes = b""
    ) -> Certificate:
        """Returns a verified certificate of the snapshot's head or of a later one.

        Args:
            changes: The certificates of changes of the witnesses, sizes ascending.
            newest: The newest certificate.
            recovery: The recovery file that opened the newest epoch; empty in the first one.

        Raises:
            LedgerError: what is wrong with a certificate or a recovery; SNAPSHOT_INVALID;
                HEIGHT_NOT_REACHED.
        """
        if recovery and (fork := RecoveryFile.parse(recovery).fork).size > self._height:
            verify_recovery(recovery, self._chain_id)
            return verify(fork.proof, self._chain_id).certificate
        opening = self._check_opening()
        unused = [raw for raw in changes if size_of(raw) > opening + 1]
        certificate = None
        for change in set_changes(self._chain):
            if change.height <= opening:
                continue
            if not unused:
                raise snapshot_invalid(f"the witnesses changed at {change.height}, uncertified")
            raw = unused.pop(0)
            certificate = check_certified_head(raw, change.before, self._chain, self._chain_id)
            if certificate.checkpoint.size != change.size:
                raise snapshot_invalid(f"the change at {change.height} has no certificate")
            self.changes.append(raw)
        if certificate is not None and certificate.checkpoint.size == self._height + 1:
            return certificate
        later = unused[0] if unused else newest
        if not later:
            raise LedgerError(Code.HEIGHT_NOT_REACHED, "nothing is certified yet")
        certificate = self._checked(later, self._height)
        if certificate.checkpoint.size <= self._height:
            detail = f"the certified size is {certificate.checkpoint.size}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        return certificate

    def _check_opening(self) -> int:
        """Returns the height of the block that opened the snapshot's epoch; 0 in the first one.

        Raises:
            LedgerError: PROOF_RECOVERY; SNAPSHOT_INVALID, when the recovery in the state does not
                lead to this history.
        """
        epoch = Consortium.decode(self._chain.consortium_at(self._height)).epoch
        recovery = load_recovery(self._chain, epoch)
        if recovery is None:
            if epoch:
                raise snapshot_invalid(f"no recovery opened epoch {epoch}")
            return 0
        opened = verify_recovery(recovery.raw, self._chain_id)
        fork = recovery.fork
        leaf = self._chain.consortium_at(fork.size)
        if self._root(fork.size) != fork.root or opened.consortium.encode() != leaf:
            raise snapshot_invalid(f"the recovery into epoch {epoch} is of another history")
        return fork.size

    def check_extends(self, certificate: Certificate, proof: tuple[bytes, ...]) -> None:
        """Checks the consistency proof from the snapshot's head to the certified head.

        Raises:
            LedgerError: PROOF_INVALID.
        """
        size = self._height + 1
        head = certificate.checkpoint
        verify_consistency(self._root(size), size, head.root, head.size, proof)

    def _checked(self, raw: bytes, height: int) -> Certificate:
        """Returns a certificate, verified against the witnesses in force after a block."""
        consortium = Consortium.decode(self._chain.consortium_at(height))
        origin = origin_of(self._chain_id, consortium.epoch)
        return check_certificate(raw, witness_set(consortium), origin)

    def _root(self, size: int) -> bytes:
        return root(self._chain.trees, size)


async def check_certified(
    peer: Peer, hello: PeerHello, path: Path, manifest: Manifest
) -> tuple[bytes, ...]:
    """Checks that a certified head covers the snapshot's head.

    Returns:
        The certificates of all witness changes in the snapshot, to be stored with it.

    Raises:
        LedgerError: SNAPSHOT_INVALID, HEIGHT_NOT_REACHED, PROOF_INVALID, the fault of a
            certificate, or CONNECTION_LOST.
    """
    heads = CertifiedHeads(path, manifest)
    try:
        certificate = await _checked(heads, *await _certificates(peer, hello))
        size = manifest.height + 1
        request = GetConsistencyRequest(
            hello=hello, first_size=size, second_size=certificate.checkpoint.size
        )
        answer = await peer.ask(request, GetConsistencyResponse)
        heads.check_extends(certificate, decode_path(answer.path))
        return tuple(heads.changes)
    finally:
        heads.close()


async def _checked(
    heads: CertifiedHeads, changes: Sequence[bytes], newest: bytes, recovery: bytes
) -> Certificate:
    """Checks certificates in a thread, as there may be thousands.

    On cancellation it waits for the thread: the caller closes the chain next, and the thread reads
    it.
    """
    checking = asyncio.ensure_future(
        asyncio.to_thread(heads.certificate, changes, newest, recovery)
    )
    try:
        await asyncio.wait([checking])  # `shield` logs what it raises after a cancellation
    except asyncio.CancelledError:
        await asyncio.wait([checking])
        checking.exception()  # asyncio logs a traceback for an exception that nobody retrieved
        raise
    return checking.result()


async def _certificates(peer: Peer, hello: PeerHello) -> tuple[list[bytes], bytes, bytes]:
    """Returns a peer's certificates of witness changes, its newest one, and its recovery file.

    Raises:
        LedgerError: SNAPSHOT_INVALID when there are too many; CONNECTION_LOST.
    """
    try:
        async with asyncio.timeout(DOWNLOAD_TIMEOUT_S):
            return await _all_certificates(peer, hello)
    except TimeoutError:
        detail = f"{peer.node_id} sends certificates without end"
        raise LedgerError(Code.CONNECTION_LOST, detail) from None


async def _all_certificates(peer: Peer, hello: PeerHello) -> tuple[list[bytes], bytes, bytes]:
    changes = list[bytes]()
    request = GetCertificatesRequest(hello=hello)
    room = MAX_BYTES
    while room > 0:
        answer = await peer.ask(request, GetCertificatesResponse)
        if not answer.changes:
            return changes, answer.newest, answer.recovery
        changes += answer.changes
        room -= sum(map(len, answer.changes))
        request.after_size = _size(answer.changes[-1])
    raise snapshot_invalid(f"the certificates of its changes have more than {MAX_BYTES} bytes")


def _size(certificate: bytes) -> int:
    """Returns the size that a certificate states, without verifying it."""
    try:
        return int(certificate.split(b"\n")[1])
    except (IndexError, ValueError) as error:
        raise snapshot_invalid("a certificate is not readable") from error
