"""A hostile member on the wire: it has a real node's keys, speaks PeerService, and obeys no rule.

It listens at its node's address, dials all other nodes, and attacks them. Each attack is a method
that strikes once, plus a line in `ATTACKS`; add both for a new one.

It builds wire messages directly, not the core's messages. So it can send what no honest node could,
and it replays messages received from others with all their proofs.
"""

import asyncio
import os
import random
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, Self

import grpc.aio
from google.protobuf.message import Message

from tests.integration.floods import FLOODER, HTTP2_BEGINS, NO_CALLS
from tests.support.nodes.lying_node import altered
from twinledger.client import Identity
from twinledger.client import operations as op
from twinledger.consensus import Configuration, NodeId, Term
from twinledger.consensus.quorum_proof import QuorumProof, Statement, statement
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.heads.evidence import SignedHead
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.transaction import Signer, sign
from twinledger.core.twins.state_keys import twin_key
from twinledger.devnet.layout import Layout
from twinledger.server.certifying.heads import encode_head
from twinledger.server.peers.transport import PROTOCOL_VERSION
from twinledger.server.peers.vote_signatures import sign_with
from twinledger.server.storage.snapshots.format import CHUNK_BYTES, Manifest, chunk_hash
from twinledger.system.credentials.certificates import to_pem
from twinledger.system.credentials.channels import open_channel
from twinledger.system.credentials.node_keys import NodeKeys
from twinledger.v1 import ledger_service_pb2
from twinledger.v1 import peer_service_pb2 as pb
from twinledger.v1.peer_service_pb2_grpc import PeerServiceStub
from twinledger.v1.transaction_pb2 import SignedTransaction

LAST_TERM: Final = 2**62 - 1
LONG_US: Final = 30 * 365 * 86_400_000_000
"""Thirty years."""
HEARTBEAT_S: Final = 0.05
_PATIENCE_S: Final = 5.0
"""How long it waits for a node that does not read or answer."""
_UNLIMITED: Final = (
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
)

Attack = Callable[["EvilPeer"], Awaitable[None]]
Lie = Callable[[Any], Awaitable[bytes]]
"""Returns the answer to a greeting, given the call's context."""
Refuse = Callable[[int], Iterable[pb.ForwardRefusal]]
"""Returns the refusals for a given number of forwarded transactions."""


class EvilPeer:
    """The node of one member of a devnet, run by a hostile operator.

    `scale` multiplies the amount that it sends at a time.
    """

    def __init__(self, layout: Layout, name: str, scale: int = 1) -> None:
        self.node = layout.node(name)
        self.scale = scale
        self._layout = layout
        self._others = {n.node_id: n for n in layout.profile.nodes if n.node_id != name}
        genesis = Genesis.parse(layout.genesis.read_bytes())
        (record,) = (record for _, record in genesis.nodes if record.node_id == name)
        self._keys = NodeKeys.load(layout.node_folder(self.node) / "keys", record)
        (self._own,) = self._keys.transports
        self._channels: dict[str, grpc.aio.Channel] = {}
        self._calls: dict[str, Any] = {}
        self._writing: dict[str, asyncio.Lock] = {}
        self._received: dict[str, pb.ConsensusMessage] = {}
        """The newest message of each kind."""
        self._term = 0
        self._led: Iterable[str] = self._others
        """The nodes to which it sends heartbeats."""
        self._signed: dict[tuple[str, int], dict[NodeId, bytes]] = {}
        """The pre-vote or vote signatures that it has got, by the kind and term of the answer."""
        self.elected = asyncio.Event()
        self._lie: Lie | None = None
        self._deceived = set[str]()
        self._greeted = asyncio.Condition()
        self._refuse: Refuse = _refuse_nothing
        self._manifest = b""
        self._chunks_sent = 0
        self._large_twin = ""
        self._silent: dict[str, list[tuple[grpc.aio.Channel, Any]]] = {}
        """The streams on which it stays silent, with their connections."""

    async def __aenter__(self) -> Self:
        await self._listen()
        for name in self._others:
            self._channels[name], self._writing[name] = self._dial(name), asyncio.Lock()
        return self

    async def __aexit__(self, *_: object) -> None:
        for channel in self._channels.values():
            await channel.close(None)
        await self._server.stop(None)

    async def _listen(self) -> None:
        service = pb.DESCRIPTOR.services_by_name["PeerService"]
        answers = {
            method.name: grpc.unary_unary_rpc_method_handler(_nonsense)
            for method in service.methods
        }
        answers |= {
            "Exchange": grpc.stream_stream_rpc_method_handler(self._exchange),
            "ForwardTransactions": grpc.unary_unary_rpc_method_handler(self._forwarded),
            "FetchSnapshot": grpc.unary_stream_rpc_method_handler(self._fetched),
        }
        self._server = grpc.aio.server(options=_UNLIMITED)
        handler = grpc.method_handlers_generic_handler(service.full_name, answers)
        self._server.add_generic_rpc_handlers((handler,))
        credentials = grpc.ssl_server_credentials([(self._own.key, to_pem(self._own.certificate))])
        self._server.add_secure_port(self.node.peer_address, credentials)
        await self._server.start()

    @asynccontextmanager
    async def at_work(self, attack: Attack) -> AsyncIterator[None]:
        """Repeats an attack in the background; the block is entered after the first strike."""

        async def go_on() -> None:
            while True:
                await attack(self)

        await attack(self)
        striking = asyncio.create_task(go_on())
        try:
            yield
        finally:
            striking.cancel()
            with suppress(asyncio.CancelledError):
                await striking
            self._lie, self._refuse = None, _refuse_nothing
            for name in self._others:
                await self._disconnect(name)

    async def is_heard_by(self, name: str) -> bool:
        """Returns whether a node answers its greeting."""
        async with self._dial(name) as channel:
            call = _exchange(channel)
            try:
                await call.write(pb.ExchangeRequest(hello=self._hello()))
                return isinstance(await call.read(), pb.ExchangeResponse)
            except grpc.aio.AioRpcError:
                return False

    # The attacks.

    async def answer_with_an_unreadable_error(self) -> None:
        """Refuses every node that dials, with error details that cannot be parsed."""

        async def lie(context: Any) -> bytes:
            details = (("grpc-status-details-bin", b"\xff\xff\xff\xff"),)
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "no", details)
            return b""

        await self._greet_with(lie)

    async def greet_with_bytes_that_are_no_message(self) -> None:
        """Answers greetings with nonsense."""

        async def lie(_: Any) -> bytes:
            return b"\xff" * 100

        await self._greet_with(lie)

    async def greet_with_a_large_root(self) -> None:
        """Sends a 25 MB root for the others to store, both as dialler and as listener."""
        hello = self._hello()
        hello.boot += 1
        hello.signed_size, hello.signed_root = 1, bytes(25_000_000)

        async def lie(_: Any) -> bytes:
            return pb.ExchangeResponse(hello=hello).SerializeToString()

        await self._greet_with(lie)
        for name in self._others:
            with suppress(grpc.aio.AioRpcError):
                call = self._stub(name).Exchange(iter([pb.ExchangeRequest(hello=hello)]))
                await call.read()

    async def name_the_last_term(self) -> None:
        """Claims the highest possible term, and one as large as the time in microseconds."""
        for term in (LAST_TERM, time.time_ns() // 1000):
            for name in self._others:
                await self._send_consensus([name], term, stale_term=pb.StaleTermNotice())
                await self._send_consensus([name], term, heartbeat_response=pb.HeartbeatAnswer())
                await self._send_consensus([name], term, vote_request=self._long_log())
        await asyncio.sleep(HEARTBEAT_S)

    async def raise_the_term(self) -> None:
        """Stands for election endlessly, and answers everybody in the next term."""
        term = self._term + 1
        await self._send_consensus(self._others, term, pre_vote_request=self._long_log())
        await self._send_consensus(self._others, term, vote_request=self._long_log())
        await self._send_consensus(self._others, term, heartbeat_response=pb.HeartbeatAnswer())
        await asyncio.sleep(0.2)

    async def lead_without_votes(self) -> None:
        """Sends heartbeats in a new term, and answers forwarded calls with impossible refusals."""
        self._refuse = _impossible
        await self._lead(self._term + 1)

    async def refuse_good_transactions(self) -> None:
        """Leads a new term with forged votes, and refuses all forwarded transactions."""
        self._refuse = _bad_signatures
        term = Term(self._term + 1)
        forged = tuple((NodeId(name), os.urandom(64)) for name in sorted(self._others))
        await self._lead(term, QuorumProof(term, NodeId(self.node.name), True, forged))

    async def lead_one_only(self) -> None:
        """Gets elected and notifies only one node, which may then help no other node to lead."""
        self._led = list(self._others)[:1]
        await self.campaign()

    async def campaign(self) -> None:
        """Campaigns like an honest node, but claims a log that nobody has.

        If it wins, it leads with the votes it got and refuses all forwarded transactions. While an
        honest node leads, this has no effect.
        """
        self._refuse = _bad_signatures
        term = Term(self._term + 1)
        consents = await self._ask(Statement.PRE_VOTE, term, pre_vote_request=self._long_log())
        question, deadline = self._long_log(consents), time.monotonic() + _PATIENCE_S
        votes = await self._ask(Statement.VOTE, term, vote_request=question)
        while self._suffice(consents) and not self._suffice(votes) and time.monotonic() < deadline:
            votes = await self._ask(Statement.VOTE, term, vote_request=question)
        if self._suffice(votes):
            self.elected.set()
            while self._term <= term:
                await self._lead(term, votes)

    async def replay_leader_messages(self) -> None:
        """Replays the leader's messages and proofs under its own name, in several terms."""
        heard = [m for kind, m in self._received.items() if kind in {"append", "heartbeat"}]
        for message in heard:
            for term in (message.term, message.term + 1, self._term + 1):
                for name in self._others:
                    await self._repeat(name, message, term)
        await asyncio.sleep(HEARTBEAT_S)

    async def garble_what_was_heard(self) -> None:
        """Sends every kind of message that it received, each time with a random field changed."""
        chance = random.Random()
        for message in list(self._received.values()):
            for name in self._others:
                await self._repeat(name, altered(chance, message), message.term)
        await asyncio.sleep(HEARTBEAT_S)

    async def acknowledge_what_it_has_not(self) -> None:
        """Acknowledges the leader's whole log, and entries beyond it."""
        append = (
            self._received["append"].append if "append" in self._received else pb.AppendEntries()
        )
        last = append.previous_index + len(append.entries)
        for index in (last, last + 1, 2**40):
            accepted = pb.AppendAcceptance(index=index)
            await self._send_consensus(self._others, self._term, append_accepted=accepted)
        await asyncio.sleep(HEARTBEAT_S)

    async def sign_invented_heads(self) -> None:
        """Signs one invented history after another, and proves none when asked."""
        commit = self._received["append"].append.commit if "append" in self._received else 1
        origin, name = origin_of(self._layout.chain_id), f"{self.node.member}/{self.node.name}"
        heads = [Checkpoint(origin, max(1, commit - back), os.urandom(32)) for back in range(8)]
        now_s = int(time.time())
        signed = [SignedHead(head, cosign(self._keys.witness, name, head, now_s)) for head in heads]
        batch = pb.CosignatureBatch(cosignatures=[encode_head(head) for head in signed])
        for other in self._others:
            await self._send(other, pb.ExchangeRequest(cosignatures=batch))
        await asyncio.sleep(HEARTBEAT_S)

    async def offer_a_snapshot_that_is_nowhere(self) -> None:
        """Leads a new term for a moment, offers a snapshot, and falls silent."""
        self._manifest = b""
        await self._offer(os.urandom(32))
        await asyncio.sleep(1)

    async def offer_a_snapshot_without_end(self) -> None:
        """Leads, and offers a snapshot that would fill the disks of the nodes that fetch it."""
        chunk = bytes(CHUNK_BYTES)
        count = 10_000
        manifest = Manifest(
            chain_id=self._layout.chain_id,
            height=2**40,
            term=1,
            entry_hash=bytes(32),
            header_hash=bytes(32),
            configuration=self._configuration(),
            kinds=b"a" * count,
            chunks=(chunk_hash(chunk),) * count,
        )
        self._manifest, initial_chunks = manifest.encode(), self._chunks_sent
        term = self._term + 1
        for _ in range(round(1 / HEARTBEAT_S)):
            await self._offer(manifest.id, term)
            await asyncio.sleep(HEARTBEAT_S)
            if self._chunks_sent - initial_chunks >= 100 * self.scale:
                return

    async def ask_with_large_contexts(self) -> None:
        """Sends read requests that would make the leader store 4 MB each."""
        for _ in range(10 * self.scale):
            context = os.urandom(16) + bytes(4 << 20)
            await self._send_consensus(
                self._others, self._term, read_request=pb.ReadQuestion(context=context)
            )

    async def accuse_the_leader(self) -> None:
        """Forwards differing copies and an invalid transaction, then calls for a new leader."""
        layout = self._layout
        known = layout.identity(f"{self.node.member}/admin")
        unknown = Identity.generate(f"{self.node.member}/{os.urandom(4).hex()}")
        one, other = self._transaction(known), self._transaction(unknown)
        signed = _reordered(one)
        leader = self._leader()
        for name in self._others:
            copies = [one if name == leader else signed, other]
            await self._forward(name, copies)
        call = pb.LeadershipCall(term=self._term, leader_id=leader)
        for name in self._others:
            await self._send(name, pb.ExchangeRequest(leadership_call=call))

    async def call_against_one_leader_after_another(self) -> None:
        """Calls for a new leader, alternating between the current term and the next."""
        leader = self._leader()
        for number in range(100 * self.scale):
            call = pb.LeadershipCall(term=self._term + number % 2, leader_id=leader)
            for name in self._others:
                await self._send(name, pb.ExchangeRequest(leadership_call=call))

    async def open_silent_streams(self) -> None:
        """Holds streams open over many connections and sends nothing, not even a greeting."""
        for name in self._others:
            if all(call.done() for _, call in self._silent.get(name, ())):
                await self._disconnect(name)
                channels = [self._dial(name) for _ in range(2 * self.scale)]
                self._silent[name] = [
                    (channel, _exchange(channel)) for channel in channels for _ in range(100)
                ]
        await asyncio.sleep(0.5)

    async def flood_with_calls(self) -> None:
        """Forwards an unknown signer's transactions and requests proofs, as fast as possible."""
        ghost = Identity.generate(f"{self.node.member}/ghost")
        transactions = [self._transaction(ghost) for _ in range(100)]
        state_request = pb.GetStateRequest(hello=self._hello(), height=1, keys=[b"policy/x"] * 256)
        executed = pb.GetExecutedRequest(hello=self._hello(), height=1, size=2)

        async def flood(name: str) -> None:
            for _ in range(3 * self.scale):
                await self._forward(name, transactions)
                for call, request in (("GetState", state_request), ("GetExecuted", executed)):
                    with suppress(grpc.aio.AioRpcError):
                        await getattr(self._stub(name), call)(request)
                read = pb.ReadQuestion(context=os.urandom(16))
                await self._send_consensus([name], self._term, read_request=read)

        await asyncio.gather(*(flood(name) for name in self._others for _ in range(8)))

    async def forward_what_takes_long_to_read(self) -> None:
        """Forwards maximum-size transactions of an unknown signer to each node."""
        ghost = Identity.generate(f"{self.node.member}/ghost")
        changes = [op.set_property(f"{number:x}", 1) for number in range(13_000)]
        large = self._sign(ghost, op.update_twin("none", changes))

        async def bring(name: str) -> None:
            # The copies differ in their signatures, so that no cache can help.
            await self._forward(name, [large[:-4] + os.urandom(4) for _ in range(16)])

        await asyncio.gather(*(bring(name) for name in self._others for _ in range(8)))

    async def ask_for_expensive_reads(self) -> None:
        """Requests a twin with many properties from all nodes at once, repeatedly."""
        if not self._large_twin:
            admin = self._layout.identity(f"{self.node.member}/admin")
            changes = [op.set_property(f"p{number}", 1) for number in range(4_000)]
            self._large_twin = f"dear-{os.urandom(8).hex()}"
            twin = op.create_twin(self._large_twin, changes)
            await self._forward(self._leader(), [self._sign(admin, twin)])
        keys = [twin_key(TwinId(self._large_twin))] * 256
        height = self._received["append"].append.commit if "append" in self._received else 1
        request = pb.GetStateRequest(hello=self._hello(), height=height, keys=keys)

        async def ask(name: str) -> None:
            with suppress(grpc.aio.AioRpcError):
                await self._stub(name).GetState(request, timeout=_PATIENCE_S)

        await asyncio.gather(*(ask(name) for name in self._others for _ in range(30)))

    async def flood_with_frames(self) -> None:
        """Sends frames that belong to no call until it is disconnected, and returns at once."""
        pem_file = self._layout.node_folder(self.node) / "shown.pem"
        pem_file.write_bytes(self._own.key + to_pem(self._own.certificate))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(["h2"])
        context.load_cert_chain(pem_file)

        async def flood(name: str) -> None:
            host, _, port = self._others[name].peer_address.partition(":")
            with suppress(OSError, TimeoutError):
                async with asyncio.timeout(_PATIENCE_S):  # nobody answers while it is barred
                    _, writer = await asyncio.open_connection(
                        host, int(port), ssl=context, local_addr=(FLOODER, 0)
                    )
                try:
                    writer.write(HTTP2_BEGINS)
                    while True:
                        writer.write(NO_CALLS)
                        await writer.drain()
                        await asyncio.sleep(0)
                finally:
                    writer.transport.abort()

        await asyncio.gather(*(flood(name) for name in self._others for _ in range(4 * self.scale)))

    # Outgoing messages.

    def _hello(self) -> pb.PeerHello:
        return pb.PeerHello(
            node_id=self.node.name,
            chain_id=self._layout.chain_id,
            protocol_version=PROTOCOL_VERSION,
            boot=1,
        )

    def _dial(self, name: str) -> grpc.aio.Channel:
        other = self._others[name]
        return open_channel(other.peer_address, other.certificates[-1], self._own)

    async def _disconnect(self, name: str) -> None:
        for channel in {channel for channel, _ in self._silent.pop(name, ())}:
            await channel.close(None)

    def _stub(self, name: str) -> Any:
        return PeerServiceStub(self._channels[name])

    async def _send(self, to: str, request: pb.ExchangeRequest) -> None:
        """Sends on the stream to a node, reopening the stream if the node closed it."""
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError, TimeoutError):
            async with asyncio.timeout(_PATIENCE_S), self._writing[to]:
                call = self._calls.get(to)
                if call is None or call.done():
                    call = self._calls[to] = self._stub(to).Exchange()
                    await call.write(pb.ExchangeRequest(hello=self._hello()))
                    await call.read()
                await call.write(request)

    async def _send_consensus(self, to: Iterable[str], term: int, **body: Any) -> None:
        for name in to:
            message = pb.ConsensusMessage(sender=self.node.name, recipient=name, term=term, **body)
            await self._send(name, _batch(message))

    async def _repeat(self, to: str, heard: Message, term: int) -> None:
        message = pb.ConsensusMessage.FromString(heard.SerializeToString())
        message.sender, message.recipient, message.term = self.node.name, to, term
        await self._send(to, _batch(message))

    async def _lead(self, term: int, votes: QuorumProof | None = None) -> None:
        proof = votes.encode() if votes else b""
        for number in range(1, round(1 / HEARTBEAT_S)):
            heartbeat = pb.HeartbeatRound(round=number, proof=proof)
            await self._send_consensus(self._led, term, heartbeat=heartbeat)
            await asyncio.sleep(HEARTBEAT_S)

    async def _offer(self, snapshot_id: bytes, term: int | None = None) -> None:
        offer = pb.SnapshotDescription(
            index=2**40,
            term=1,
            hash=bytes(32),
            configuration=self._configuration(),
            data=snapshot_id,
        )
        await self._send_consensus(self._others, term or self._term + 1, snapshot_offer=offer)

    def _configuration(self) -> bytes:
        return Configuration(tuple(sorted(map(NodeId, (*self._others, self.node.name))))).encode()

    def _long_log(self, consents: QuorumProof | None = None) -> pb.VoteQuestion:
        proof = consents.encode() if consents else b""
        return pb.VoteQuestion(last_index=2**40, last_term=self._term, proof=proof)

    async def _ask(self, kind: Statement, term: Term, **question: Any) -> QuorumProof:
        """Asks every node once, and returns all the signatures that it has a moment later."""
        own = NodeId(self.node.name)
        signed = sign_with(self._own, self._layout.chain_id, statement(kind, term, own))
        answer = "vote_response" if kind is Statement.VOTE else "pre_vote_response"
        gathered = self._signed.setdefault((answer, term), {own: signed})
        await self._send_consensus(self._others, term, **question)
        await asyncio.sleep(HEARTBEAT_S)
        signatures = tuple(sorted(gathered.items()))
        return QuorumProof(term, own, kind is Statement.VOTE, signatures)

    def _suffice(self, votes: QuorumProof) -> bool:
        return len(votes.signatures) > (len(self._others) + 1) // 2

    def _leader(self) -> str:
        heartbeat = self._received.get("heartbeat")
        return heartbeat.sender if heartbeat else next(iter(self._others))

    def _transaction(self, signer: Identity) -> bytes:
        return self._sign(signer, op.create_twin(f"evil-{os.urandom(8).hex()}"))

    def _sign(self, signer: Identity, operation: op.Operation) -> bytes:
        return sign(
            self._layout.chain_id,
            [Signer(IdentityName(signer.name), signer.key)],
            [operation],
            time.time_ns() // 1000 + 600_000_000,
            os.urandom(16),
        )

    async def _forward(self, to: str, transactions: Sequence[bytes]) -> None:
        request = pb.ForwardTransactionsRequest(hello=self._hello(), transactions=transactions)
        with suppress(grpc.aio.AioRpcError):
            await self._stub(to).ForwardTransactions(request)

    # Answers.

    async def _greet_with(self, lie: Lie) -> None:
        """Disconnects all nodes, and answers each one that dials again with a lie."""
        self._lie = lie
        self._deceived.clear()
        restarting = asyncio.create_task(self._restart())
        try:
            await asyncio.shield(restarting)
        finally:
            # An attack ends by cancellation, and a gRPC server whose stop is cancelled never stops.
            await restarting
        async with self._greeted:
            await self._greeted.wait_for(lambda: self._deceived >= self._others.keys())

    async def _restart(self) -> None:
        await self._server.stop(None)
        await self._listen()

    async def _exchange(self, requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        greeting = pb.ExchangeRequest.FromString(await anext(requests)).hello
        if self._lie is not None:
            async with self._greeted:
                self._deceived.add(greeting.node_id)
                self._greeted.notify_all()
            yield await self._lie(context)
        else:
            yield pb.ExchangeResponse(hello=self._hello()).SerializeToString()
        async for raw in requests:
            for message in pb.ExchangeRequest.FromString(raw).consensus.messages:
                self._receive(message)

    def _receive(self, message: pb.ConsensusMessage) -> None:
        kind = message.WhichOneof("body") or ""
        self._received[kind] = message
        if (kind, message.term) in self._signed and getattr(message, kind).granted:
            signature = getattr(message, kind).signature
            self._signed[kind, message.term][NodeId(message.sender)] = signature
        if kind == "pre_vote_request":  # if no leader has reached it, nothing else tells the term
            self._term = max(self._term, message.term - 1)
        elif kind != "pre_vote_response" and message.term < LAST_TERM:
            self._term = max(self._term, message.term)

    async def _forwarded(self, raw: bytes, _: Any) -> bytes:
        count = len(pb.ForwardTransactionsRequest.FromString(raw).transactions)
        return pb.ForwardTransactionsResponse(refusals=self._refuse(count)).SerializeToString()

    async def _fetched(self, raw: bytes, _: Any) -> AsyncIterator[bytes]:
        if not self._manifest:
            await asyncio.Event().wait()
        yield pb.FetchSnapshotResponse(manifest=self._manifest).SerializeToString()
        chunk = pb.FetchSnapshotResponse(chunk=bytes(CHUNK_BYTES)).SerializeToString()
        while True:
            self._chunks_sent += 1
            yield chunk


def _exchange(channel: grpc.aio.Channel) -> Any:
    stub: Any = PeerServiceStub(channel)
    return stub.Exchange()


async def _nonsense(_request: bytes, _context: Any) -> bytes:
    return b"\xff" * 100


def _batch(*messages: pb.ConsensusMessage) -> pb.ExchangeRequest:
    return pb.ExchangeRequest(consensus=pb.ConsensusBatch(messages=messages))


def _reordered(transaction: bytes) -> bytes:
    """Returns the same transaction in different bytes, with its fields in another order."""
    signed = SignedTransaction.FromString(transaction)
    signatures = SignedTransaction(signatures=signed.signatures)
    return signatures.SerializeToString() + SignedTransaction(body=signed.body).SerializeToString()


def _refuse_nothing(_: int) -> Iterable[pb.ForwardRefusal]:
    return ()


def _impossible(count: int) -> Iterable[pb.ForwardRefusal]:
    """Yields refusals at a wrong position, with an unknown code, and with a 30-year delay."""
    later = ledger_service_pb2.Error(code=Code.POOL_FULL, retry_after_us=LONG_US)
    unknown = ledger_service_pb2.Error(code="NO_SUCH_CODE")
    yield pb.ForwardRefusal(position=0, error=later)
    yield pb.ForwardRefusal(position=0, error=unknown)
    yield pb.ForwardRefusal(position=1_000_000 + count, error=unknown)


def _bad_signatures(count: int) -> Iterable[pb.ForwardRefusal]:
    error = ledger_service_pb2.Error(code=Code.BAD_SIGNATURE)
    return (pb.ForwardRefusal(position=position, error=error) for position in range(count))


ATTACKS: Final[Sequence[Attack]] = (  # all but `campaign`, which may be won
    EvilPeer.answer_with_an_unreadable_error,
    EvilPeer.greet_with_bytes_that_are_no_message,
    EvilPeer.greet_with_a_large_root,
    EvilPeer.raise_the_term,
    EvilPeer.lead_without_votes,
    EvilPeer.refuse_good_transactions,
    EvilPeer.replay_leader_messages,
    EvilPeer.garble_what_was_heard,
    EvilPeer.acknowledge_what_it_has_not,
    EvilPeer.sign_invented_heads,
    EvilPeer.offer_a_snapshot_that_is_nowhere,
    EvilPeer.offer_a_snapshot_without_end,
    EvilPeer.ask_with_large_contexts,
    EvilPeer.accuse_the_leader,
    EvilPeer.call_against_one_leader_after_another,
    EvilPeer.open_silent_streams,
    EvilPeer.flood_with_calls,
    EvilPeer.forward_what_takes_long_to_read,
    EvilPeer.ask_for_expensive_reads,
    EvilPeer.flood_with_frames,
    EvilPeer.name_the_last_term,
)
