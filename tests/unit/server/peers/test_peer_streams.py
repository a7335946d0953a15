"""The core is notified when a peer's last stream ends; a peer that greets is dialled at once."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from tests.support.node_parts.callbacks import peer_callbacks
from tests.support.node_parts.clock import Clock
from tests.support.node_parts.reading import new_readers
from twinledger.consensus import (
    EntryKind,
    HeartbeatResponse,
    Index,
    Message,
    NodeId,
    ReadRequest,
    Term,
    TimeoutNow,
    make_entry,
)
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import MemberName
from twinledger.server.calls.cpu_quota import BURST_S, SHARE, CpuQuota
from twinledger.server.ordering.decoded_blocks import DecodedBlocks
from twinledger.server.ordering.preparation import MAX_INLINE
from twinledger.server.peers.consensus_wire import encode
from twinledger.server.peers.dialling import Dialling
from twinledger.server.peers.node_records import NodeRecords
from twinledger.server.peers.transport import Transport
from twinledger.server.services import peer_service
from twinledger.server.services.peer_service import FETCHES_MAX, PeerService
from twinledger.v1 import peer_service_pb2 as pb

PEER, OTHER = NodeId("peer-1"), NodeId("other-1")
FIRST_PAUSE_S = 0.05
HELLO = pb.PeerHello(node_id=PEER, chain_id=b"chain", protocol_version=1)


class FakeReplica:
    """In the place of the replica: keeps what it was told."""

    def __init__(self) -> None:
        self.gone = list[NodeId]()
        self.heard = list[Message]()
        self.transport = Transport(peer_callbacks())
        self.transport.follow([(PEER, Dialling("127.0.0.1:1", None))])

    def step(self, message: Message) -> None:
        self.heard.append(message)

    def disconnected(self, peer: NodeId) -> None:
        self.gone.append(peer)


class Snapshots:
    """Has every snapshot that somebody asks for."""

    def find(self, _: bytes) -> Any:
        with pytest.raises(RuntimeError):
            asyncio.get_running_loop()  # it takes long: not there
        return SimpleNamespace(manifest_bytes=b"", manifest=SimpleNamespace(chunks=()))


class Memory:
    def check(self, node_id: NodeId, hello: pb.PeerHello) -> None: ...


def record(*certificates: bytes) -> tuple[MemberName, Node]:
    presented = tuple(NodeCertificate(each, 1) for each in certificates)
    return MemberName("peer"), Node(PEER, "127.0.0.1:1", "127.0.0.1:2", True, b"", b"", presented)


def service(
    replica: Any, memory: Any, records: NodeRecords | None = None, *, epoch: int = 0
) -> PeerService:
    resources: Any = SimpleNamespace(
        folder=SimpleNamespace(node_id=NodeId("me"), chain_id=b"chain", snapshots=Snapshots()),
        hello=lambda: pb.PeerHello(epoch=epoch),
        check_greeting=memory.check,
        records=records or NodeRecords(NodeId("me"), [record()], 0, insecure=True),
    )
    parts = ("submission", "heads", "proofs", "called", "thread", "readers")
    unused: dict[str, Any] = dict.fromkeys(parts)
    return PeerService(resources=resources, replica=replica, **unused)


class Stream:
    """One stream of a peer, which is greeted and then silent until it ends."""

    def __init__(
        self, peers: PeerService, hello: pb.PeerHello, certificate: bytes | None = None
    ) -> None:
        self._over = asyncio.Event()
        self._answers = peers.exchange(self._requests(hello), certificate)

    async def _requests(self, hello: pb.PeerHello) -> AsyncIterator[pb.ExchangeRequest]:
        yield pb.ExchangeRequest(hello=hello)
        await self._over.wait()

    async def greeted(self) -> "Stream":
        await anext(self._answers)
        return self

    async def end(self) -> None:
        self._over.set()
        assert [answer async for answer in self._answers] == []

    async def end_when_closed(self) -> None:
        await anext(self._answers)

    async def break_off(self) -> None:
        waiting = asyncio.ensure_future(anext(self._answers))
        await asyncio.sleep(0)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting


@pytest.mark.parametrize("end", [Stream.end, Stream.break_off])
def test_the_core_is_notified_when_a_peers_stream_ends(end: Any) -> None:
    async def story() -> None:
        replica = FakeReplica()
        stream = await Stream(service(replica, Memory()), HELLO).greeted()
        assert replica.gone == []
        await end(stream)
        assert replica.gone == [PEER]

    asyncio.run(story())


@pytest.mark.parametrize(
    ("node_id", "knows_of", "code"),
    [
        ("stranger", 1, Code.EPOCH_OVER),
        ("stranger", 2, Code.PEER_UNKNOWN),
        ("stranger", 3, Code.PEER_UNKNOWN),
        (PEER, 0, None),
    ],
)
def test_a_node_from_before_a_recovery_learns_that_its_epoch_is_over(
    node_id: str, knows_of: int, code: Code | None
) -> None:
    async def story() -> None:
        peers = service(FakeReplica(), Memory(), epoch=2)
        hello = pb.PeerHello(node_id=node_id, chain_id=b"chain", protocol_version=1, epoch=knows_of)
        stream = Stream(peers, hello)
        if code is None:  # in the records, and still catching up
            await (await stream.greeted()).end()
            return
        with refused(code):
            await stream.greeted()

    asyncio.run(story())


@pytest.mark.parametrize(
    ("after", "code", "gone"),
    [
        ([record(b"new")], Code.PEER_CERTIFICATE, []),
        ([], Code.PEER_UNKNOWN, [PEER]),
    ],
)
def test_a_peer_whose_certificate_has_expired_is_cut_off_but_only_a_removed_one_is_gone(
    after: list[tuple[MemberName, Node]], code: Code, gone: list[NodeId]
) -> None:
    async def story() -> None:
        replica = FakeReplica()
        records = NodeRecords(NodeId("me"), [record(b"old")], 0)
        stream = await Stream(service(replica, Memory(), records), HELLO, b"old").greeted()
        asyncio.get_running_loop().call_soon(records.executed, 1, after)
        with refused(code):
            await stream.end_when_closed()
        assert replica.gone == gone

    asyncio.run(story())


def test_the_streams_of_a_member_that_is_shut_out_are_cut_off_and_none_is_accepted_again() -> None:
    async def story() -> None:
        replica = FakeReplica()
        records = NodeRecords(NodeId("me"), [record(b"old")], 0)
        peers = service(replica, Memory(), records)
        stream = await Stream(peers, HELLO, b"old").greeted()
        asyncio.get_running_loop().call_soon(records.shut, frozenset({"peer"}))
        with refused(Code.SHUT_OUT, "me exchanges no messages with peer-1"):
            await stream.end_when_closed()
        assert replica.gone == [PEER]
        with refused(Code.SHUT_OUT):
            await Stream(peers, HELLO, b"old").greeted()

    asyncio.run(story())


def test_a_stream_is_also_cut_off_while_its_greeting_is_still_being_sent() -> None:
    async def story() -> None:
        records = NodeRecords(NodeId("me"), [record(b"old")], 0)
        stream = Stream(service(FakeReplica(), Memory(), records), HELLO, b"old")
        sending, sent = asyncio.Event(), asyncio.Event()

        async def serve() -> None:
            """What gRPC does in one task: take an answer, send it, take the next one."""
            await stream.greeted()
            sending.set()
            await sent.wait()
            await stream.end_when_closed()

        serving = asyncio.ensure_future(serve())
        await sending.wait()
        records.executed(1, [])
        for _ in range(3):
            await asyncio.sleep(0)
        sent.set()
        with refused(Code.PEER_UNKNOWN):
            await serving

    asyncio.run(story())


@looped
async def test_a_newer_stream_of_a_peer_closes_the_older_and_the_peer_is_not_gone() -> None:
    replica = FakeReplica()
    peers = service(replica, Memory())
    old = await Stream(peers, HELLO).greeted()
    new = await Stream(peers, HELLO).greeted()
    with refused(Code.OVERLOADED, "newer stream"):
        await old.end_when_closed()
    assert replica.gone == []
    await new.end()
    assert replica.gone == [PEER]


@looped
async def test_a_stream_that_does_not_begin_with_a_greeting_is_closed() -> None:
    async def silence() -> AsyncIterator[pb.ExchangeRequest]:
        await asyncio.Event().wait()
        yield pb.ExchangeRequest()

    peers = replace(service(FakeReplica(), Memory()), greeting_s=0)
    with refused(Code.REQUEST_TIMEOUT):
        await anext(peers.exchange(silence(), None))


@looped
async def test_a_peer_that_greets_again_and_again_waits_and_is_named() -> None:
    replica, clock = FakeReplica(), Clock()
    peers = replace(service(replica, Memory()), query_quota=clock.quota())
    while not clock.waited_s:
        await (await Stream(peers, HELLO).greeted()).end()
        assert len(replica.gone) < 100
    (warning,) = replica.transport.peers[PEER].warnings
    assert "exceeds its quota" in warning


@looped
async def test_endless_requests_are_dropped_and_responses_behind_them_are_processed() -> None:
    replica, ends = FakeReplica(), (PEER, NodeId("me"), Term(1))
    peers = replace(service(replica, Memory()), query_quota=Clock().quota())
    vote, read, answer = (
        TimeoutNow(*ends),
        ReadRequest(*ends, b""),
        HeartbeatResponse(*ends, 1),
    )
    while not replica.transport.peers[PEER].faults:
        await peers._take(PEER, vote)
        assert len(replica.heard) < 100_000
    replica.heard.clear()
    for message in (vote, read, answer):
        await peers._take(PEER, message)
    assert replica.heard == [answer]


@looped
async def test_a_read_beyond_the_share_of_its_node_comes_a_little_later() -> None:
    replica, clock = FakeReplica(), Clock()
    peers = replace(service(replica, Memory()), query_quota=clock.quota())
    peers.query_quota.take(PEER, BURST_S + 1e-6)
    await peers._take(PEER, ReadRequest(PEER, NodeId("me"), Term(1), b""))
    assert replica.heard == []
    await until(lambda: len(replica.heard) == 1)


@looped
async def test_the_cost_of_a_read_counts_before_the_next_one_begins_though_both_came_at_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    thread_time = count(step=BURST_S + 1).__next__
    monkeypatch.setattr(peer_service, "time", SimpleNamespace(thread_time=thread_time))
    replica, clock = FakeReplica(), Clock()
    peers = replace(
        service(replica, Memory()),
        call_quota=clock.quota(),
        readers=new_readers(),
        proofs=SimpleNamespace(state=lambda *_: pb.GetStateResponse()),  # type: ignore[arg-type]
    )
    await asyncio.gather(*(peers.get_state(pb.GetStateRequest(hello=HELLO), None) for _ in "ab"))
    assert clock.waited_s == pytest.approx(1 / SHARE)
    assert replica.transport.peers[PEER].faults == 1


@pytest.mark.parametrize(
    ("code", "waits"), [(Code.BAD_SIGNATURE, True), (Code.POOL_FULL, False), (None, False)]
)
@looped
async def test_a_peer_waits_for_the_large_transactions_that_it_should_have_refused_itself(
    code: Code | None, waits: bool
) -> None:
    large, clock = [bytes(1 << 18)] * 16, Clock()

    async def take_forwarded(raws: Sequence[bytes], _: NodeId) -> list[tuple[int, LedgerError]]:
        return [(position, LedgerError(code)) for position in range(len(raws)) if code]

    peers = replace(
        service(FakeReplica(), Memory()),
        call_quota=clock.quota(),
        submission=SimpleNamespace(take_forwarded=take_forwarded),  # type: ignore[arg-type]
    )
    for _ in range(3):
        request = pb.ForwardTransactionsRequest(hello=HELLO, transactions=large)
        await peers.forward_transactions(request, None)
    assert (clock.waited_s > 0) == waits


@looped
async def test_forwarded_transactions_are_accepted_in_order_of_arrival() -> None:
    taken, checked = list[bytes](), asyncio.Event()

    async def take_forwarded(raws: Sequence[bytes], _: NodeId) -> list[tuple[int, LedgerError]]:
        if len(raws) > 1:
            await checked.wait()
        taken.extend(raws)
        return []

    peers = service(FakeReplica(), Memory())
    peers.submission = SimpleNamespace(take_forwarded=take_forwarded)  # type: ignore[assignment]
    requests = [
        pb.ForwardTransactionsRequest(hello=HELLO, transactions=raws)
        for raws in ([b"1", b"2"], [b"3"])
    ]
    calls = [asyncio.create_task(peers.forward_transactions(each, None)) for each in requests]
    for _ in range(10):
        await asyncio.sleep(0)
    checked.set()
    await asyncio.gather(*calls)
    assert taken == [b"1", b"2", b"3"]


@looped
async def test_a_peer_that_is_removed_while_its_greeting_waits_is_not_accepted() -> None:
    records = NodeRecords(NodeId("me"), [record(b"its")], 0)

    async def removed(_: float) -> None:
        records.executed(1, [])

    quota = CpuQuota(lambda: 0.0, removed)
    quota.take(PEER, 2 * BURST_S)
    peers = replace(service(FakeReplica(), Memory(), records), query_quota=quota)
    with refused(Code.PEER_UNKNOWN):
        await Stream(peers, HELLO, b"its").greeted()


@looped
async def test_one_peer_that_reads_snapshots_slowly_keeps_no_other_from_reading_them() -> None:
    records = NodeRecords(
        NodeId("me"),
        [record(), (MemberName("other"), replace(record()[1], node_id=OTHER))],
        0,
        insecure=True,
    )
    peers = service(FakeReplica(), Memory(), records)

    def fetch(node: NodeId) -> Any:
        hello = pb.PeerHello(node_id=node, chain_id=b"chain", protocol_version=1)
        return peers.fetch_snapshot(pb.FetchSnapshotRequest(hello=hello), None)

    reading = [fetch(PEER) for _ in range(FETCHES_MAX)]
    for each in reading:
        await anext(each)
    with refused(Code.OVERLOADED):
        await anext(fetch(PEER))
    await anext(fetch(OTHER))


@pytest.mark.parametrize(
    ("error", "faults"),
    [(Code.MALFORMED, 1), (Code.TOO_LARGE, 1), (Code.HEIGHT_NOT_REACHED, 0)],
)
@looped
async def test_a_peer_that_makes_calls_no_honest_node_makes_is_named(
    error: Code, faults: int
) -> None:
    replica = FakeReplica()
    replica.transport.follow([(PEER, Dialling("127.0.0.1:1", (b"its",)))])
    await service(replica, Memory()).refused(LedgerError(error, "a field"), b"its")
    assert replica.transport.peers[PEER].faults == faults


@looped
async def test_a_peer_whose_calls_are_refused_repeatedly_gets_delayed_answers() -> None:
    replica, clock = FakeReplica(), Clock()
    replica.transport.follow([(PEER, Dialling("127.0.0.1:1", (b"its",)))])
    peers = replace(service(replica, Memory()), refusal_quota=clock.quota())
    calls = 0
    while not clock.waited_s:
        await peers.refused(LedgerError(Code.WRONG_CHAIN), b"its")
        calls += 1
        assert calls < 10_000
    assert replica.transport.peers[PEER].faults == 1


@looped
async def test_the_refusals_of_one_shut_out_peer_do_not_delay_another() -> None:
    clock = Clock()
    peers = replace(service(FakeReplica(), Memory()), refusal_quota=clock.quota())
    while not clock.waited_s:
        await peers.refused(LedgerError(Code.SHUT_OUT), b"one's")
    waited_s = clock.waited_s
    await peers.refused(LedgerError(Code.SHUT_OUT), b"another's")
    assert clock.waited_s == waited_s


def test_a_stream_that_was_refused_reports_nothing() -> None:
    async def story() -> None:
        replica = FakeReplica()
        stranger = pb.PeerHello(node_id=PEER, chain_id=b"other", protocol_version=1)
        with refused(Code.WRONG_CHAIN):
            await Stream(service(replica, Memory()), stranger).greeted()
        assert replica.gone == []

    asyncio.run(story())


def test_a_peer_that_greets_is_dialled_without_waiting_for_the_pause_to_end() -> None:
    async def story() -> None:
        replica = FakeReplica()
        peer = replica.transport.peers[PEER]
        waiting = asyncio.ensure_future(peer._wait_to_dial(3600))
        await asyncio.sleep(0)
        await Stream(service(replica, Memory()), HELLO).greeted()
        assert await asyncio.wait_for(waiting, 10) == FIRST_PAUSE_S

    asyncio.run(story())


def test_pauses_grow_while_the_peer_is_away() -> None:
    async def story() -> None:
        peer = FakeReplica().transport.peers[PEER]
        assert await peer._wait_to_dial(0.01) == 0.02
        assert await peer._wait_to_dial(0) == 0

    asyncio.run(story())


def test_a_greeting_of_a_peer_that_is_connected_asks_for_no_dialling() -> None:
    async def story() -> None:
        peer = FakeReplica().transport.peers[PEER]
        peer.connected = True
        peer.heard()
        assert await peer._wait_to_dial(0.01) == 0.02

    asyncio.run(story())


class Forgetful:
    """Remembers more of every node than it shows."""

    def check(self, node_id: NodeId, hello: pb.PeerHello) -> None:
        raise LedgerError(Code.PEER_REGRESSED, node_id)


def test_the_log_position_in_a_call_is_not_checked_against_newer_stream_messages() -> None:
    class Taking:
        async def take_forwarded(self, raws: Any, _follower: Any) -> list[Any]:
            return []

    async def story() -> None:
        peers = service(FakeReplica(), Forgetful())
        peers.submission = Taking()  # type: ignore[assignment]
        call = pb.ForwardTransactionsRequest(hello=HELLO, transactions=[b"t"])
        assert not (await peers.forward_transactions(call, None)).refusals
        with refused(Code.PEER_REGRESSED):
            await Stream(peers, HELLO).greeted()

    asyncio.run(story())


@pytest.mark.parametrize(
    ("count", "prepared"), [(MAX_INLINE + 1, [b"11", b"12"]), (MAX_INLINE, [])]
)
def test_a_follower_prepares_only_larger_blocks_that_it_will_soon_execute(count, prepared):
    started = list[tuple[bytes, ...]]()
    preparation = SimpleNamespace(start=started.append)
    submission: Any = SimpleNamespace(notifier=SimpleNamespace(height=10), preparation=preparation)
    peers = replace(
        service(SimpleNamespace(blocks=DecodedBlocks()), Memory()), submission=submission
    )
    bodies = {n: encode_body(1, [b"%d" % n] * count) for n in (11, 12, 100)}
    entries = [make_entry(bytes(32), Index(n), Term(1), EntryKind.BLOCK, bodies[n]) for n in bodies]
    peers._prepare(entries, Limits())
    assert started == [(raw,) * count for raw in prepared]


@looped
async def test_a_repeated_heartbeat_reaches_the_core_each_time_until_its_node_is_shut_out() -> None:
    replica = FakeReplica()
    peers = service(replica, Memory())
    answers = [HeartbeatResponse(PEER, NodeId("me"), Term(1), number) for number in (1, 2)]
    first, second, both = (
        pb.ExchangeRequest(consensus=pb.ConsensusBatch(messages=map(encode, batch)))
        for batch in (answers[:1], answers[1:], answers)
    )

    async def requests() -> AsyncIterator[pb.ExchangeRequest]:
        for each in (first, first, both, both, second, second):
            yield each
        peers.resources.records.shut(frozenset({"peer"}))
        yield second

    with refused(Code.SHUT_OUT):
        await peers._listen(PEER, requests(), None)
    assert [answers.index(each) for each in replica.heard] == [0, 0, 0, 1, 0, 1, 1, 1]
