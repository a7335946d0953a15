"""What a node asks others about heads: certificates it has missed, and paths on their branch."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from typing import Final, TypeAlias

from twinledger.consortium.heads import Question
from twinledger.consortium.heads.gathering import Gathering
from twinledger.consortium.witnesses import Certificate, WitnessSet, check_certificate
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.trees.history_proof import decode_way
from twinledger.node.peers.transport import Peer, Transport
from twinledger.v1.peer_service_pb2 import (
    GetCertificatesRequest,
    GetCertificatesResponse,
    GetConsistencyRequest,
    GetConsistencyResponse,
    PeerHello,
)

PATIENCE_S: Final = 2.0
"""How long a change of the witnesses may be uncertified here before the others are asked."""

Changes: TypeAlias = Sequence[tuple[int, WitnessSet]]
"""For each change of the witnesses the size of its head, and the set that certifies that."""


@dataclass(slots=True)
class HeadAsking:
    """Asks, and believes nothing that does not check."""

    transport: Transport
    hello: Callable[[], PeerHello]
    origin: str
    checks: Executor
    """Threads that check signatures."""
    patience_s: float = PATIENCE_S
    _barrier: int | None = None
    _barrier_since_s: float = 0.0

    async def missed(self, gathering: Gathering) -> AsyncIterator[Certificate]:
        """Yield the certificates of the changes that this node waits for, sizes ascending.

        A node that was away may have missed hundreds: once its patience is over it gets them all.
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
                    break  # it is away, or has no more, or what it has does not hold
                changes = changes[len(certificates) :]
                for certificate in certificates:
                    yield certificate

    async def answers(self, question: Question) -> AsyncIterator[tuple[bytes, tuple[bytes, ...]]]:
        """What the others say: the root within the larger head's tree, and the path."""
        smaller, larger = question.smaller.signed.checkpoint, question.larger.signed.checkpoint
        for peer in self.connected():
            try:
                yield await self.consistency(peer, smaller.size, larger.size)
            except LedgerError:
                continue  # it is not as far, or away; the next one may know

    async def consistency(
        self, peer: Peer, first: int, second: int
    ) -> tuple[bytes, tuple[bytes, ...]]:
        """A node's root at the first size, and the path from there to its root at the second.

        Raises:
            LedgerError: what it answers, or that it does not; PROOF_INVALID.
        """
        request = GetConsistencyRequest(hello=self.hello(), first_size=first, second_size=second)
        answer = await peer.ask(request, GetConsistencyResponse)
        return answer.first_root, decode_way(answer.path)

    async def _certificates(self, peer: Peer, changes: Changes) -> list[Certificate]:
        """Return what a node has of the first of these changes, up to the first that is wrong."""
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
        """The nodes that can be asked now."""
        return [peer for peer in self.transport.peers.values() if peer.connected]
