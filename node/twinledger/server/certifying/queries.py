"""Requests to other nodes: for missed certificates, and for consistency paths on their branch."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from typing import Final, TypeAlias

from twinledger.core.consortium.heads import Question
from twinledger.core.consortium.heads.gathering import CertificateGatherer
from twinledger.core.consortium.witnesses import Certificate, WitnessSet, check_certificate
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.trees.history_proof import decode_path
from twinledger.server.peers.transport import Peer, Transport
from twinledger.v1.peer_service_pb2 import (
    GetCertificatesRequest,
    GetCertificatesResponse,
    GetConsistencyRequest,
    GetConsistencyResponse,
    PeerHello,
)

PATIENCE_S: Final = 2.0
"""How long a change of the witnesses may stay uncertified before other nodes are asked."""

Changes: TypeAlias = Sequence[tuple[int, WitnessSet]]
"""For each change of the witnesses: the size of its head, and the set that certifies that head."""


@dataclass(slots=True)
class HeadQueries:
    """Sends requests about heads to other nodes, whose answers are never trusted unchecked."""

    transport: Transport
    hello: Callable[[], PeerHello]
    origin: str
    checks: Executor
    """The threads that check signatures."""
    patience_s: float = PATIENCE_S
    _barrier: int | None = None
    _barrier_since_s: float = 0.0

    async def missed(self, gathering: CertificateGatherer) -> AsyncIterator[Certificate]:
        """Yields the certificates of the changes that this node waits for, sizes ascending.

        A node that was offline may have missed hundreds. After ``patience_s`` it fetches them all.
        """
        barrier = gathering.barrier
        if barrier != self._barrier:
            self._barrier, self._barrier_since_s = barrier, time.monotonic()
        if barrier is None or time.monotonic() - self._barrier_since_s < self.patience_s:
            return
        changes = gathering.uncertified_changes()
        for peer in self.connected():
            while changes:
                certificates = await self._certificates(peer, changes)
                if not certificates:
                    break  # the peer is unreachable, has no more, or sent an invalid one
                changes = changes[len(certificates) :]
                for certificate in certificates:
                    yield certificate

    async def answers(self, question: Question) -> AsyncIterator[tuple[bytes, tuple[bytes, ...]]]:
        """Yields each peer's unchecked answer: its root at the smaller size, and the path."""
        smaller, larger = question.smaller.signed.checkpoint, question.larger.signed.checkpoint
        for peer in self.connected():
            try:
                yield await self.consistency(peer, smaller.size, larger.size)
            except LedgerError:
                continue  # the peer is behind or unreachable; try the next

    async def consistency(
        self, peer: Peer, first: int, second: int
    ) -> tuple[bytes, tuple[bytes, ...]]:
        """Returns a peer's root at the first size, and the path to its root at the second.

        Raises:
            LedgerError: the peer's error, or that it did not answer; PROOF_INVALID.
        """
        request = GetConsistencyRequest(hello=self.hello(), first_size=first, second_size=second)
        answer = await peer.ask(request, GetConsistencyResponse)
        return answer.first_root, decode_path(answer.path)

    async def _certificates(self, peer: Peer, changes: Changes) -> list[Certificate]:
        """Returns a peer's certificates of these changes, in order, up to the first invalid one."""
        first, _ = changes[0]
        request = GetCertificatesRequest(hello=self.hello(), after_size=first - 1)
        try:
            answer = await peer.ask(request, GetCertificatesResponse)
        except LedgerError:
            return []
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self.checks, self._check, list(answer.changes), changes)

    def _check(self, answer: Sequence[bytes], changes: Changes) -> list[Certificate]:
        certificates = list[Certificate]()
        for raw, (size, witnesses) in zip(answer, changes, strict=False):
            try:
                certificate = check_certificate(raw, witnesses, self.origin)
            except LedgerError:
                break
            if certificate.checkpoint.size != size:
                break
            certificates.append(certificate)
        return certificates

    def connected(self) -> list[Peer]:
        """Returns the peers that are connected now."""
        return [peer for peer in self.transport.peers.values() if peer.connected]
