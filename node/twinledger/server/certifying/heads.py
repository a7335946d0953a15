"""Drives the state machine of ``consortium.heads``: signs, sends, checks and stores heads.

It never delays ordering. Heads are signed in a dedicated thread, which also writes the signing mark
and the ``HeadBook``. Signatures are checked in a thread pool.

If there are few witnesses, each sends its cosignatures to all others. If there are many, each sends
them only to the leader, which passes on those that make a certificate; otherwise each block would
cost one message for each pair of witnesses. A node whose heads still wait for a certificate
bypasses the leader: it sends its cosignatures to all and asks for theirs. So a leader that passes
on nothing, too little, or not to everybody delays certification by only a second.
"""

import asyncio
import logging
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.heads import Findings, HeadKeeper
from twinledger.core.consortium.heads.signing import MAX_BATCH
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.consortium.witnesses import Certificate, WitnessSet, witness_set
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint, epoch_of
from twinledger.core.ledger.heads.cosignature import Cosignature, cosign
from twinledger.core.ledger.heads.evidence import SignedHead
from twinledger.core.ledger.keys import MessageSigner
from twinledger.server.certifying.queries import HeadQueries
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.peers.bounds import COSIGNATURES_MAX
from twinledger.server.peers.coalescing import HURRY_S
from twinledger.server.peers.transport import Peer, Transport
from twinledger.server.storage.folder.data_folder import Stores
from twinledger.server.storage.heads.mark import HeadMark, SignedMark
from twinledger.v1.peer_service_pb2 import CosignatureBatch, HeadCosignature

PAUSE_S: Final = 0.2
SAVE_S: Final = 0.2
QUERY_S: Final = 1.0
LATE_S: Final = 1.0
"""How long a head may wait for its certificate before the leader is bypassed.

That is several round trips around the world.
"""
IDLE_PERIODS: Final = 2
"""The number of idle periods (``sign_again_s``) within which all sign the newest head again.

A node that has no new certificate one period later also bypasses the leader.
"""
BYPASS_S: Final = 60.0
"""How long the leader is then bypassed."""
DIRECT_WITNESSES_MAX: Final = 7
"""Up to this many witnesses send their cosignatures to each other directly: 42 messages.

That is half a round trip faster than through the leader.
"""
LAG_S: Final = 5.0
"""How long a head may wait for its certificate before the operator is warned."""

Cosigned = list[tuple[Checkpoint, Cosignature]]

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnWitness:
    """This node as a witness."""

    name: str
    """The witness name under which this node signs."""
    signer: MessageSigner
    mark: HeadMark | None
    """The signing mark; None if this node may not sign with its data folder."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeadThreads:
    """The threads in which heads are signed, stored and checked."""

    signing: Executor
    """A single thread, so that marks and records are written in order."""
    checks: Executor
    """Checks the signatures of other witnesses."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeadNetwork:
    """The means of exchanging heads with the other nodes."""

    transport: Transport
    queries: HeadQueries
    leader: Callable[[], NodeId | None]
    """Returns the current leader, if it is known."""


@dataclass(slots=True)
class Pauses:
    """The pause between two rounds of signing, which ends as soon as a caller waits.

    A round costs a sync, a message to every peer and a check of their signatures, whether it covers
    one head or thirty. So a node that has just signed pauses, unless a caller at some node waits
    for a certificate (docs/design/node.md).
    """

    pause_s: float = PAUSE_S
    _hurry_until_s: float = -math.inf
    _ended: asyncio.Event = field(default_factory=asyncio.Event)

    async def pause(self) -> None:
        """Waits until the next round may begin."""
        if asyncio.get_running_loop().time() >= self._hurry_until_s:
            with suppress(TimeoutError):
                async with asyncio.timeout(self.pause_s):
                    await self._ended.wait()
        self._ended.clear()

    def end(self) -> None:
        """Ends the current pause, or else the next: a round may be under way."""
        self._ended.set()

    def hurry(self) -> None:
        """Ends the current pause, and leaves out those of the next `HURRY_S`."""
        self._hurry_until_s = asyncio.get_running_loop().time() + HURRY_S
        self.end()


@dataclass(slots=True, kw_only=True)
class Heads:
    """Signs, gathers and stores heads. Everything but the threads' work runs on the event loop."""

    keeper: HeadKeeper
    stores: Stores
    witness: OwnWitness
    threads: HeadThreads
    network: HeadNetwork
    notifier: CommitNotifier[Any]
    sign_again_s: float
    set_number: int
    """The number of the witness set after the newest executed block."""
    diverged: Callable[[Certificate], Awaitable[LedgerError]]
    """Diagnoses a divergence and returns the error that stops the node."""
    late_s: float = LATE_S
    pauses: Pauses = field(default_factory=Pauses)
    _bypass_until_s: float = -math.inf
    """The monotonic time until which the leader is bypassed."""
    _asked_until_s: dict[NodeId, float] = field(default_factory=dict)
    """For each node that bypasses the leader, until when it gets this node's cosignatures."""
    _epoch_over: bool = False
    """Whether a block has opened a new epoch, so that these heads belong to the previous one."""
    _to_sign: asyncio.Event = field(default_factory=asyncio.Event)
    _to_check: asyncio.Event = field(default_factory=asyncio.Event)
    _to_save: asyncio.Event = field(default_factory=asyncio.Event)
    _head_is_waiting: asyncio.Event = field(default_factory=asyncio.Event)
    _should_sign_again: bool = True
    """Whether to sign the newest head again. True at first: others may have waited for it."""
    _was_idle: bool = False
    _newest: SignedHead | None = None
    _unsaved: Certificate | None = None
    _contrary: Certificate | None = None
    _waiting: tuple[int, float] | None = None
    """The size of an uncertified head, and the time since which it has been waiting.

    Certificates of smaller heads do not end the wait. Otherwise a leader could pass on old
    certificates, and no head would ever count as late.
    """
    _idle_periods: int = 0
    """The number of idle periods since the last new certificate."""

    @property
    def certificate(self) -> Certificate | None:
        """The newest certificate."""
        return self.keeper.gathering.certificate

    def unsaved_certificate(self) -> bytes | None:
        """Returns the newest certificate that was announced, unless the book already has it."""
        return None if self._unsaved is None else self._unsaved.raw

    @property
    def signs(self) -> bool:
        """Whether this node may sign: it has its key's signing mark, and that key is a witness."""
        if self._epoch_over or not self.has_own_mark:
            return False
        named = self.keeper.gathering.named(self.witness.name)
        return any(witness.public_key == self.witness.signer.public_key for witness in named)

    # Inputs.

    def executed(self, execution: Execution) -> None:
        """Called with each block after it was executed and stored."""
        leaf = execution.writes.get(CONSORTIUM_KEY)
        next_witnesses = None if leaf is None else self._next_witnesses(leaf)
        self._contrary = self.keeper.executed(execution.header_bytes, next_witnesses).contrary
        size = self.keeper.own.size
        if self._waiting is None:
            self._waiting = size, time.monotonic()
            self._head_is_waiting.set()
        self._to_sign.set()
        if next_witnesses is not None or size - self.keeper.signing.signed_size == MAX_BATCH // 2:
            self.pauses.end()  # of more than a batch only the newest head would be signed
        if next_witnesses or self._contrary or any(self.keeper.gathering.claims(size)):
            self._to_check.set()

    def written(self) -> None:
        """Called when the log has grown, so that heads that waited for durability can be signed."""
        self._to_sign.set()

    def received(self, sender: NodeId, batch: CosignatureBatch) -> None:
        """Called with the cosignatures that another node sent."""
        heads = decode_heads(batch, self.keeper.own.origin)
        leads = self._uses_leader and sender == self.network.leader()
        self.keeper.received(heads, self._witness_of(sender), leads=leads)
        self._to_check.set()
        if batch.hurries:
            self._hurry()
        if batch.asks:
            self._asked_until_s[sender] = time.monotonic() + BYPASS_S
            self._send_newest(sender)

    def greeted(self, node_id: NodeId) -> None:
        """Called when a stream to a node is up. That node may have missed the newest head."""
        self._send_newest(node_id, asks=self._bypasses_leader)

    async def run(self) -> None:
        """Signs and checks until cancelled, or raises an error that must stop the node."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._sign_always(), name="signing heads")
            group.create_task(self._hurry_when_wanted(), name="heads that are waited for")
            group.create_task(self._check_always(), name="checking heads")
            group.create_task(self._sign_while_idle(), name="heads when idle")
            group.create_task(self._ask_always(), name="asking about heads")
            group.create_task(self._save_always(), name="saving heads")
            group.create_task(self._bypass_when_late(), name="heads that are late")
            if self.keeper.gathering.size < self.keeper.own.size:
                self._waiting = self.keeper.own.size, time.monotonic()
            self._to_sign.set()
            self._to_check.set()

    def save(self) -> None:
        """Writes the unsaved certificate, if any. Must not be called while ``run`` is running.

        Raises:
            StorageFailure: the write failed.
        """
        unsaved, self._unsaved = self._unsaved, None
        if unsaved is not None:
            self._write(unsaved, dict(self.keeper.suspicions.seen))

    # Signing.

    async def _sign_always(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self._to_sign.wait()
            self._to_sign.clear()
            while batch := self._next_batch():
                cosigned = await loop.run_in_executor(self.threads.signing, self._sign, batch)
                await self._distribute(cosigned)
                await self.pauses.pause()

    async def _hurry_when_wanted(self) -> None:
        """Keeps all nodes from pausing while callers of this one wait for certificates."""
        while True:
            await self.notifier.certificate_wanted.wait()
            self.notifier.certificate_wanted.clear()
            self._hurry()
            for peer in self.network.transport.peers.values():
                peer.hurry()
            await asyncio.sleep(HURRY_S / 2)

    def _hurry(self) -> None:
        self.pauses.hurry()
        self.network.transport.announce_at_once()

    def _next_batch(self) -> tuple[Checkpoint, ...]:
        if not self.signs:
            return ()
        signing = self.keeper.signing
        durable = self.stores.log.last_index() + 1
        batch = signing.batch(durable, self.keeper.gathering.barrier)
        again, self._should_sign_again = self._should_sign_again, False
        return batch or (signing.again(durable) if again else ())

    def _sign(self, batch: Sequence[Checkpoint]) -> Cosigned:
        """Writes the signing mark of the newest head, and only then signs the batch."""
        if self.witness.mark is None:
            return []
        newest = batch[-1]
        now = self.network.transport.clock.real_us() // 1_000_000
        key = self.witness.signer.public_key
        self.stores.log.note_signed(newest.size)
        self.witness.mark.advance(SignedMark(key, newest.origin, newest.size, newest.root, now))
        return [(head, cosign(self.witness.signer, self.witness.name, head, now)) for head in batch]

    async def _distribute(self, cosigned: Cosigned) -> None:
        findings = self.keeper.signed(cosigned, self.witness.signer.public_key)
        self._newest = SignedHead(*cosigned[-1])
        self._was_idle = False
        messages = [encode_head(SignedHead(*pair)) for pair in cosigned]
        for peer in self._recipients([head.size for head, _ in cosigned]):
            peer.cosign(messages)
        self._to_check.set()
        await self._apply(findings)

    def _recipients(self, sizes: Sequence[int]) -> list[Peer]:
        """Returns the peers that get this node's cosignatures of heads of these sizes."""
        peers = self.network.transport.peers
        leader = self.network.leader()
        now_s = time.monotonic()
        # For the head of a change of the witnesses, every node wants all signatures.
        change = any(map(self.keeper.gathering.is_change, sizes))
        if leader is None or change or self._bypasses_leader or not self._uses_leader:
            return list(peers.values())
        return [
            peer
            for node_id, peer in peers.items()
            if node_id == leader or self._asked_until_s.get(node_id, now_s) > now_s
        ]

    def _send_newest(self, node_id: NodeId, *, asks: bool = False) -> None:
        newest = [] if self._newest is None else [encode_head(self._newest)]
        if (newest or asks) and node_id in self.network.transport.peers:
            self.network.transport.peers[node_id].cosign(newest, asks=asks)

    async def _bypass_when_late(self) -> None:
        """Bypasses the leader whenever this node's heads wait too long for a certificate."""
        while True:
            if self._waiting is None:
                self._head_is_waiting.clear()
                await self._head_is_waiting.wait()
            await asyncio.sleep(min(SAVE_S, self.late_s))
            if self._has_waited(self.late_s):
                self._bypass_leader()

    def _bypass_leader(self) -> None:
        if self._uses_leader and not self._bypasses_leader:
            self._bypass_until_s = time.monotonic() + BYPASS_S
            for node_id in self.network.transport.peers:
                self._send_newest(node_id, asks=True)

    @property
    def _uses_leader(self) -> bool:
        return len(self.keeper.gathering.latest.witnesses) > DIRECT_WITNESSES_MAX

    @property
    def _bypasses_leader(self) -> bool:
        return time.monotonic() < self._bypass_until_s

    # Checking.

    async def _check_always(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self._to_check.wait()
            self._to_check.clear()
            await self._apply(Findings(contrary=self._contrary))
            while (check := self.keeper.next_check()) is not None:
                valid = await loop.run_in_executor(self.threads.checks, check.run)
                await self._apply(self.keeper.checked(check, valid))

    async def _apply(self, findings: Findings) -> None:
        loop = asyncio.get_running_loop()
        for evidence in findings.evidence:
            logger.error("a witness signed two histories", extra={"witness": evidence.witness})
            await loop.run_in_executor(
                self.threads.signing,
                self.stores.heads.note_evidence,
                evidence.public_key,
                evidence.encode(),
            )
        certificate = findings.certificate
        if certificate is not None and findings.changes_witnesses:
            size, raw = certificate.checkpoint.size, certificate.raw
            await loop.run_in_executor(
                self.threads.signing, self.stores.heads.note_change, size, raw
            )
            self._to_sign.set()  # the change is certified, so larger heads may be signed
        if findings.contrary is not None:
            raise await self.diverged(findings.contrary)
        self._report(findings)

    def _report(self, findings: Findings) -> None:
        for name in findings.suspects:
            logger.warning("a witness signed a different history", extra={"witness": name})
        certificate = findings.certificate
        if certificate is None:
            return
        if self._uses_leader and self.network.leader() == self.witness.name.partition("/")[2]:
            self._pass_on([SignedHead(certificate.checkpoint, c) for c in certificate.cosignatures])
        self._unsaved = certificate
        self._to_save.set()
        self._idle_periods, size, own_size = 0, certificate.checkpoint.size, self.keeper.own.size
        if self._waiting is not None and size >= self._waiting[0]:
            self._waiting = (own_size, time.monotonic()) if size < own_size else None
        self.notifier.certify(certificate.checkpoint.height)

    # Periodic work.

    async def _sign_while_idle(self) -> None:
        while True:
            await asyncio.sleep(self.sign_again_s)
            self.keeper.idle()
            # Passed on so that both heads of a double signer reach one node.
            held = self.keeper.suspicions.heads
            self._pass_on([head for head in held if head.cosignature.name != self.witness.name])
            self._should_sign_again, self._was_idle = self._was_idle, True
            self._idle_periods += 1
            if self._idle_periods > IDLE_PERIODS:
                self._bypass_leader()
            self._to_sign.set()
            self._to_check.set()

    async def _ask_always(self) -> None:
        """Asks peers for missing certificates and paths, in its own task: they may be slow."""
        while True:
            await asyncio.sleep(min(QUERY_S, self.sign_again_s))
            async for certificate in self.network.queries.missed(self.keeper.gathering):
                await self._apply(self.keeper.learned(certificate))
                self._to_check.set()
            await self._ask_about_suspicions()

    def _pass_on(self, heads: Sequence[SignedHead]) -> None:
        """Sends other witnesses' cosignatures to all peers."""
        messages = [encode_head(head) for head in heads[:COSIGNATURES_MAX]]
        for peer in self.network.transport.peers.values():
            peer.cosign(messages)

    async def _ask_about_suspicions(self) -> None:
        for question in self.keeper.suspicions.questions():
            async for root_within, path in self.network.queries.answers(question):
                evidence = self.keeper.answered(question, root_within, path)
                if evidence is not None:
                    await self._apply(Findings(evidence=(evidence,)))
                    break

    async def _save_always(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self._to_save.wait()
            await asyncio.sleep(SAVE_S)
            self._to_save.clear()
            if (unsaved := self._unsaved) is not None:
                seen = dict(self.keeper.suspicions.seen)
                await loop.run_in_executor(self.threads.signing, self._write, unsaved, seen)
                # Only now: a stop cancels a write that has not begun, and `save` must make it up.
                if self._unsaved is unsaved:
                    self._unsaved = None

    def _write(self, certificate: Certificate, seen: dict[bytes, SignedHead]) -> None:
        self.stores.heads.note_newest(certificate.raw)
        self.stores.heads.note_seen(seen)

    # Status.

    @property
    def has_own_mark(self) -> bool:
        """Whether the folder's signing mark belongs to this key and ledger, or is still unused."""
        mark = self.witness.mark
        return mark is not None and (not mark.mark.size or self._is_own(mark.mark))

    @property
    def certification_waits(self) -> bool:
        """Whether a block has been waiting for its certificate for more than ``LAG_S``."""
        return self._has_waited(LAG_S)

    @property
    def late_height(self) -> int | None:
        """The height that waits for its certificate; None unless it is late."""
        return self._waiting[0] - 1 if self._waiting and self._has_waited(self.late_s) else None

    def _has_waited(self, seconds: float) -> bool:
        return self._waiting is not None and time.monotonic() - self._waiting[1] > seconds

    def _is_own(self, mark: SignedMark) -> bool:
        return (mark.key, mark.origin) == (self.witness.signer.public_key, self.keeper.own.origin)

    def _witness_of(self, node_id: NodeId) -> str:
        return self.keeper.gathering.name_of_node(node_id)

    def _next_witnesses(self, leaf: bytes) -> WitnessSet | None:
        consortium = Consortium.decode(leaf)
        if consortium.epoch != epoch_of(self.keeper.own.origin):
            self._epoch_over = True  # the node is reopened with the new epoch's witnesses
            return None
        if consortium.set_number == self.set_number:
            return None
        self.set_number = consortium.set_number
        return witness_set(consortium)


def encode_head(head: SignedHead) -> HeadCosignature:
    """Returns the message for a signed head. Its origin is implied by the stream's chain."""
    cosignature = head.cosignature
    return HeadCosignature(
        signer=cosignature.name,
        size=head.checkpoint.size,
        root=head.checkpoint.root,
        timestamp_s=cosignature.timestamp_s,
        signature=cosignature.signature,
    )


def decode_heads(batch: CosignatureBatch, origin: str) -> list[SignedHead]:
    """Returns the heads of a batch whose bounds were checked. No signature is checked."""
    return [
        SignedHead(
            Checkpoint(origin, wire.size, wire.root),
            Cosignature(wire.signer, wire.timestamp_s, wire.signature),
        )
        for wire in batch.cosignatures
    ]
