"""Certifies the ledger's heads: does what ``consortium.heads`` says.

It never delays ordering. Heads are signed in a thread of their own, which also writes their mark
and the book; signatures are checked in the threads that check transactions'.

Few witnesses send each other what they sign. Many send it to the leader alone, which passes on what
makes a certificate: else each block would cost as many messages as there are pairs of them. A node
whose heads wait for their certificate nevertheless sends its own to all, and asks for theirs: so a
leader that passes on nothing, too little, or not to everybody holds certification up for a second.
"""

import asyncio
import logging
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, field
from typing import Any, Final

from twinledger.consensus import NodeId
from twinledger.consortium.heads import Findings, HeadKeeper
from twinledger.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.consortium.witnesses import Certificate, WitnessSet, witness_set
from twinledger.execution.results import Execution
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.heads.checkpoint import Checkpoint, epoch_of
from twinledger.ledger.heads.cosignature import Cosignature, cosign
from twinledger.ledger.heads.evidence import SignedHead
from twinledger.ledger.keys import MessageSigner
from twinledger.node.certifying.asking import HeadAsking
from twinledger.node.ordering.feed import Feed
from twinledger.node.peers.bounds import COSIGNATURES_MAX
from twinledger.node.peers.transport import Peer, Transport
from twinledger.storage.heads.book import HeadBook
from twinledger.storage.heads.mark import HeadMark, SignedMark
from twinledger.storage.log.store import LogStore
from twinledger.v1.peer_service_pb2 import CosignatureBatch, HeadCosignature

SAVE_S: Final = 0.2
BEAT_S: Final = 1.0
LATE_S: Final = 1.0
"""How long a head may wait for its certificate before the leader is passed by: that is some round
trips around the world."""
IDLE_BEATS: Final = 2
"""In so many times ``sign_again_s`` everybody signs the newest head again. Whoever has no
certificate of that by the next one passes the leader by, too."""
PASSED_BY_S: Final = 60.0
"""And for how long it is."""
FEW: Final = 7
"""So many witnesses at most send each other what they sign, 42 messages. That is half a round trip
sooner than by way of the leader."""
LAG_S: Final = 5.0
"""How long a head may wait for its certificate before anybody is told."""

Made = list[tuple[Checkpoint, Cosignature]]

logger = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class Heads:
    """Signs, gathers and keeps heads. Everything but the threads' work is on the event loop."""

    keeper: HeadKeeper
    book: HeadBook
    mark: HeadMark | None
    """None when this node may not sign in its folder."""
    name: str
    """As which witness this node signs."""
    signer: MessageSigner
    log: LogStore
    transport: Transport
    leader: Callable[[], NodeId | None]
    """Who leads, as far as is known."""
    feed: Feed[Any]
    thread: Executor
    """One thread: marks and records are written in order."""
    checks: Executor
    sign_again_s: float
    asking: HeadAsking
    set_number: int
    """The number of the witness set after the newest executed block."""
    diverged: Callable[[Certificate], Awaitable[LedgerError]]
    """Finds out what differs; its error stops the node."""
    late_s: float = LATE_S
    _passed_by_until_s: float = -math.inf
    """Until then the leader is passed by; monotonic seconds."""
    _asked_until_s: dict[NodeId, float] = field(default_factory=dict)
    """Until when nodes that pass it by are sent what this one signs."""
    _epoch_over: bool = False
    """Whether a block opened another epoch: these heads are of the one before."""
    _to_sign: asyncio.Event = field(default_factory=asyncio.Event)
    _to_check: asyncio.Event = field(default_factory=asyncio.Event)
    _again: bool = True
    """At first too: others may wait for what was signed before this node was stopped."""
    _quiet: bool = False
    _newest: SignedHead | None = None
    _unsaved: Certificate | None = None
    _contrary: Certificate | None = None
    _waiting: tuple[int, float] | None = None
    """The size of a head that is not certified, and since when it waits. Smaller ones do not end
    that: a leader could else pass on old certificates, and nobody would ever be late."""
    _beats: int = 0
    """How often this node has seen to its newest head since there was a new certificate."""

    @property
    def certificate(self) -> Certificate | None:
        """The newest certificate."""
        return self.keeper.gathering.certificate

    @property
    def signs(self) -> bool:
        """Whether this node may sign: it has the mark of its key, and is a witness with it."""
        if self._epoch_over or not self.has_own_mark:
            return False
        named = self.keeper.gathering.named(self.name)
        return any(witness.public_key == self.signer.public_key for witness in named)

    # What happens.

    def executed(self, execution: Execution) -> None:
        """Take a block that was executed and stored."""
        leaf = execution.writes.get(CONSORTIUM_KEY)
        following = None if leaf is None else self._following(leaf)
        self._contrary = self.keeper.executed(execution.header_bytes, following).contrary
        if self._waiting is None:
            self._waiting = self.keeper.own.size, time.monotonic()
        self._to_sign.set()
        self._to_check.set()

    def written(self) -> None:
        """The log has grown: what was executed before it was durable here may be signed now."""
        self._to_sign.set()

    def received(self, sender: NodeId, batch: CosignatureBatch) -> None:
        """Take what another node sent."""
        heads = decode_heads(batch, self.keeper.own.origin)
        leads = self._are_many and sender == self.leader()
        self.keeper.received(heads, self._witness_of(sender), leads=leads)
        self._to_check.set()
        if batch.asks:
            self._asked_until_s[sender] = time.monotonic() + PASSED_BY_S
            self._send_newest(sender)

    def greeted(self, node_id: NodeId) -> None:
        """A stream to another node is up: it may have missed this node's newest head."""
        self._send_newest(node_id, asks=self._passes_by)

    async def run(self) -> None:
        """Sign and check for ever; ends by cancellation, or raises what must stop the node."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._sign_always(), name="signing heads")
            group.create_task(self._check_always(), name="checking heads")
            group.create_task(self._keep_fresh(), name="heads when idle")
            group.create_task(self._ask_always(), name="asking about heads")
            group.create_task(self._save_always(), name="saving heads")
            group.create_task(self._keep_up(), name="heads that are late")
            if self.keeper.gathering.size < self.keeper.own.size:
                self._waiting = self.keeper.own.size, time.monotonic()
            self._to_sign.set()
            self._to_check.set()

    def save(self) -> None:
        """Write what is news; not beside ``run``.

        Raises:
            StorageFailure: the disk refused.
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
            while batch := self._batch():
                made = await loop.run_in_executor(self.thread, self._sign, batch)
                await self._take_made(made)

    def _batch(self) -> tuple[Checkpoint, ...]:
        if not self.signs:
            return ()
        signing, durable = self.keeper.signing, self.log.last_index() + 1
        batch = signing.batch(durable, self.keeper.gathering.barrier)
        again, self._again = self._again, False
        return batch or (signing.again(durable) if again else ())

    def _sign(self, batch: Sequence[Checkpoint]) -> Made:
        """Write the mark of the newest, then sign all: in this order, whatever happens."""
        if self.mark is None:
            return []
        newest, now = batch[-1], self.transport.clock.now_us() // 1_000_000
        key = self.signer.public_key
        self.log.note_signed(newest.size)
        self.mark.advance(SignedMark(key, newest.origin, newest.size, newest.root, now))
        return [(head, cosign(self.signer, self.name, head, now)) for head in batch]

    async def _take_made(self, made: Made) -> None:
        found = self.keeper.signed(made, self.signer.public_key)
        self._newest, self._quiet = SignedHead(*made[-1]), False
        messages = [encode_head(SignedHead(*each)) for each in made]
        for peer in self._hearers([head.size for head, _ in made]):
            peer.cosign(messages)
        self._to_check.set()
        await self._take(found)

    def _hearers(self, sizes: Sequence[int]) -> list[Peer]:
        """Whom to send heads of these sizes that this node signed."""
        peers, leader, now_s = self.transport.peers, self.leader(), time.monotonic()
        # Of the head at which the witnesses change everybody wants as many signatures as there are.
        change = any(map(self.keeper.gathering.is_change, sizes))
        if leader is None or change or self._passes_by or not self._are_many:
            return list(peers.values())
        return [
            peer
            for node_id, peer in peers.items()
            if node_id == leader or self._asked_until_s.get(node_id, now_s) > now_s
        ]

    def _send_newest(self, node_id: NodeId, *, asks: bool = False) -> None:
        newest = [] if self._newest is None else [encode_head(self._newest)]
        if (newest or asks) and node_id in self.transport.peers:
            self.transport.peers[node_id].cosign(newest, asks=asks)

    async def _keep_up(self) -> None:
        """Pass the leader by when this node's heads wait for their certificate."""
        while True:
            await asyncio.sleep(min(SAVE_S, self.late_s))
            if self._waits_for(self.late_s):
                self._pass_by()

    def _pass_by(self) -> None:
        if self._are_many and not self._passes_by:
            self._passed_by_until_s = time.monotonic() + PASSED_BY_S
            for node_id in self.transport.peers:
                self._send_newest(node_id, asks=True)

    @property
    def _are_many(self) -> bool:
        return len(self.keeper.gathering.latest.witnesses) > FEW

    @property
    def _passes_by(self) -> bool:
        return time.monotonic() < self._passed_by_until_s

    # Checking.

    async def _check_always(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self._to_check.wait()
            self._to_check.clear()
            await self._take(Findings(contrary=self._contrary))
            while (check := self.keeper.next_check()) is not None:
                valid = await loop.run_in_executor(self.checks, check.run)
                await self._take(self.keeper.checked(check, valid))

    async def _take(self, found: Findings) -> None:
        loop = asyncio.get_running_loop()
        for evidence in found.evidence:
            logger.error("a witness signed two histories", extra={"witness": evidence.witness})
            await loop.run_in_executor(
                self.thread, self.book.note_evidence, evidence.public_key, evidence.encode()
            )
        certificate = found.certificate
        if certificate is not None and found.changes_witnesses:
            size, raw = certificate.checkpoint.size, certificate.raw
            await loop.run_in_executor(self.thread, self.book.note_change, size, raw)
            self._to_sign.set()  # this change is behind: larger heads may be signed
        if found.contrary is not None:
            raise await self.diverged(found.contrary)
        self._tell(found)

    def _tell(self, found: Findings) -> None:
        for name in found.suspects:
            logger.warning("a witness signs another history", extra={"witness": name})
        certificate = found.certificate
        if certificate is None:
            return
        if self._are_many and self.leader() == self.name.partition("/")[2]:
            self._pass_on([SignedHead(certificate.checkpoint, c) for c in certificate.cosignatures])
        self._unsaved = certificate
        self._beats, size, own_size = 0, certificate.checkpoint.size, self.keeper.own.size
        if self._waiting is not None and size >= self._waiting[0]:
            self._waiting = (own_size, time.monotonic()) if size < own_size else None
        self.feed.certify(certificate.checkpoint.height)

    # Now and then.

    async def _keep_fresh(self) -> None:
        while True:
            await asyncio.sleep(self.sign_again_s)
            self.keeper.idle()
            # So that the heads of a double signer meet somewhere.
            held = self.keeper.suspicions.heads
            self._pass_on([head for head in held if head.cosignature.name != self.name])
            self._again, self._quiet = self._quiet, True
            self._beats += 1
            if self._beats > IDLE_BEATS:
                self._pass_by()
            self._to_sign.set()
            self._to_check.set()

    async def _ask_always(self) -> None:
        """Ask others what is missing here; apart from the rest, as some may take long to answer."""
        while True:
            await asyncio.sleep(min(BEAT_S, self.sign_again_s))
            async for certificate in self.asking.missed(self.keeper.gathering):
                await self._take(self.keeper.learned(certificate))
                self._to_check.set()
            await self._ask()

    def _pass_on(self, heads: Sequence[SignedHead]) -> None:
        """Send everybody what others signed."""
        messages = [encode_head(head) for head in heads[:COSIGNATURES_MAX]]
        for peer in self.transport.peers.values():
            peer.cosign(messages)

    async def _ask(self) -> None:
        for question in self.keeper.suspicions.questions():
            async for root_within, way in self.asking.answers(question):
                evidence = self.keeper.answered(question, root_within, way)
                if evidence is not None:
                    await self._take(Findings(evidence=(evidence,)))
                    break

    async def _save_always(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(SAVE_S)
            unsaved, self._unsaved = self._unsaved, None
            if unsaved is not None:
                seen = dict(self.keeper.suspicions.seen)
                await loop.run_in_executor(self.thread, self._write, unsaved, seen)

    def _write(self, certificate: Certificate, seen: dict[bytes, SignedHead]) -> None:
        self.book.note_newest(certificate.raw)
        self.book.note_seen(seen)

    # What is told.

    @property
    def has_own_mark(self) -> bool:
        """Whether its folder's mark is of this key and ledger, or of none yet."""
        return self.mark is not None and (not self.mark.mark.size or self._is_own(self.mark.mark))

    @property
    def certification_waits(self) -> bool:
        """Whether a block that was executed some seconds ago is not certified."""
        return self._waits_for(LAG_S)

    def _waits_for(self, seconds: float) -> bool:
        return self._waiting is not None and time.monotonic() - self._waiting[1] > seconds

    def _is_own(self, mark: SignedMark) -> bool:
        return (mark.key, mark.origin) == (self.signer.public_key, self.keeper.own.origin)

    def _witness_of(self, node_id: NodeId) -> str:
        return self.keeper.gathering.name_of_node(node_id)

    def _following(self, leaf: bytes) -> WitnessSet | None:
        consortium = Consortium.decode(leaf)
        if consortium.epoch != epoch_of(self.keeper.own.origin):
            self._epoch_over = True  # the node is opened anew, for those who certify then
            return None
        if consortium.set_number == self.set_number:
            return None
        self.set_number = consortium.set_number
        return witness_set(consortium)


def encode_head(head: SignedHead) -> HeadCosignature:
    """Return the message of a signed head; its origin is the stream's chain."""
    made = head.cosignature
    return HeadCosignature(
        signer=made.name,
        size=head.checkpoint.size,
        root=head.checkpoint.root,
        timestamp_s=made.timestamp_s,
        signature=made.signature,
    )


def decode_heads(batch: CosignatureBatch, origin: str) -> list[SignedHead]:
    """Return the heads of a batch that is within its bounds; no signature is checked."""
    return [
        SignedHead(
            Checkpoint(origin, wire.size, wire.root),
            Cosignature(wire.signer, wire.timestamp_s, wire.signature),
        )
        for wire in batch.cosignatures
    ]
