"""Peers that come, go and are dialled anew as the records say."""

import asyncio
import itertools
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Self, cast

import grpc
import pytest
from google.protobuf.message import DecodeError

from tests.support.certificates.strange_certificates import STRANGE
from tests.support.certificates.transport_keys import credential
from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from tests.support.node_parts.callbacks import peer_callbacks
from twinledger.consensus import Index, NodeId, ReadResponse, Term
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.clock import Clock
from twinledger.server.peers.dialling import Dialling, Endpoint
from twinledger.server.peers.former_addresses import FormerAddresses
from twinledger.server.peers.outbox import MAX_QUEUED_BYTES
from twinledger.server.peers.transport import Peer, Transport
from twinledger.server.storage.disk.failure import StorageFailure
from twinledger.v1 import peer_service_pb2 as pb
from twinledger.v1.peer_service_pb2_grpc import (
    PeerServiceServicer,
    add_PeerServiceServicer_to_server,
)

PEER, OTHER = NodeId("peer-1"), NodeId("other-1")
HELLO = pb.PeerHello(node_id=PEER, chain_id=bytes(32))


class Listener(PeerServiceServicer):
    """Greets whoever dials; takes transactions and never answers."""

    def __init__(self) -> None:
        self.greeted = asyncio.Event()
        self.forwarded = asyncio.Event()
        self.is_peer_port = True
        self.probed = asyncio.Event()
        self.signals = asyncio.Queue[pb.ClockSignal]()

    async def Exchange(self, requests: Any, _: Any) -> AsyncIterator[pb.ExchangeResponse]:  # noqa: N802
        async for request in requests:
            if request.HasField("hello"):
                self.greeted.set()
                yield pb.ExchangeResponse(hello=HELLO)
            else:
                self.signals.put_nowait(request.clock_signal)

    async def ForwardTransactions(self, _: Any, __: Any) -> Any:  # noqa: N802
        self.forwarded.set()
        await asyncio.Event().wait()

    def FetchSnapshot(self, _: Any, __: Any) -> Any:  # noqa: N802
        raise AssertionError("nobody asks for a snapshot here")

    async def GetCertificates(self, _: Any, context: Any) -> Any:  # noqa: N802
        self.probed.set()
        if not self.is_peer_port:
            await context.abort(grpc.StatusCode.UNIMPLEMENTED)
        return pb.GetCertificatesResponse()

    async def GetConsistency(self, _: Any, __: Any) -> Any:  # noqa: N802
        raise NotImplementedError

    async def GetExecuted(self, _: Any, __: Any) -> Any:  # noqa: N802
        raise NotImplementedError

    async def GetState(self, _: Any, __: Any) -> Any:  # noqa: N802
        raise NotImplementedError


@asynccontextmanager
async def listening() -> AsyncIterator[tuple[Listener, str]]:
    server, listener = grpc.aio.server(), Listener()
    add_PeerServiceServicer_to_server(listener, server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield listener, f"127.0.0.1:{port}"
    finally:
        await server.stop(0)


def transport() -> Transport:
    return Transport(peer_callbacks())


@asynccontextmanager
async def running(made: Transport) -> AsyncIterator[None]:
    task = asyncio.create_task(made.run())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def within(waiting: Any) -> Any:
    return await asyncio.wait_for(waiting, 20)


def test_a_peer_that_comes_later_is_dialled_and_one_that_goes_is_left():
    async def story() -> None:
        made = transport()
        async with listening() as (listener, address), running(made):
            made.follow([(PEER, Dialling(address, None))])
            await within(listener.greeted.wait())
            made.follow([])
            assert made.peers == {}

    asyncio.run(story())


@looped
async def test_the_log_says_once_that_a_peer_is_not_reached(caplog: pytest.LogCaptureFixture):
    caplog.set_level(logging.INFO)
    made = transport()
    async with listening() as (_, gone):
        pass
    made.follow([(PEER, Dialling(gone, None))])
    dialled, thrice = itertools.count(), asyncio.Event()
    made.peers[PEER].callbacks = peer_callbacks(
        lost=lambda _: None if next(dialled) < 3 else thrice.set()
    )
    async with running(made):
        await within(thrice.wait())
    (logged,) = [each for each in caplog.records if each.getMessage() == "peer is unreachable"]
    assert "failed to connect" in vars(logged)["reason"]


def test_a_peer_that_has_moved_is_dialled_at_its_new_address_at_once():
    async def story() -> None:
        made = transport()
        async with listening() as (old, before), listening() as (new, after), running(made):
            made.follow([(PEER, Dialling(before, None))])
            await within(old.greeted.wait())
            peer = made.peers[PEER]
            made.follow([(PEER, Dialling(after, None))])
            await within(new.greeted.wait())
            assert made.peers[PEER] is peer

    asyncio.run(story())


@looped
async def test_a_needed_peer_is_reached_at_its_former_address_until_the_new_one_answers(
    monkeypatch: pytest.MonkeyPatch,
):
    monkeypatch.setattr("twinledger.server.peers.transport._PROBE_EVERY_S", 0.01)
    made = Transport(peer_callbacks(is_needed=lambda _: True))
    async with listening() as (_, before), listening() as (new, after), running(made):
        made.follow([(PEER, Dialling(before, None))])
        peer, new.is_peer_port = made.peers[PEER], False
        await until(lambda: peer.connected)
        made.follow([(PEER, Dialling(after, None))])
        await within(new.probed.wait())
        assert (peer.connected, new.greeted.is_set()) == (True, False)
        assert f"recorded address {after}, but still at {before}" in peer.warnings[0]

        new.is_peer_port = True
        await until(lambda: peer.connected and made.former.of(PEER) is None)
        assert new.greeted.is_set()
        assert not peer.warnings


def test_the_first_of_several_former_addresses_survives_a_restart(tmp_path: Path):
    former = FormerAddresses(tmp_path / "former")
    former.moved(PEER, "right:1", "wrong:1")
    former.moved(PEER, "wrong:1", "wrong:2")
    assert FormerAddresses(tmp_path / "former").of(PEER) == "right:1"
    former.moved(PEER, "wrong:2", "right:1")
    assert FormerAddresses(tmp_path / "former").of(PEER) is None


@pytest.mark.parametrize("content", ["", "[]", '{"peer-1": 5}', '{"peer-1": "no port"}'])
def test_a_damaged_file_of_former_addresses_counts_as_empty(tmp_path: Path, content: str):
    (tmp_path / "former").write_text(content)
    assert FormerAddresses(tmp_path / "former").of(PEER) is None


def test_a_forward_under_way_is_lost_when_its_peer_is_dialled_anew_and_nobody_is_cancelled():
    async def story() -> None:
        made = transport()
        async with listening() as (old, before), listening() as (_, after), running(made):
            made.follow([(PEER, Dialling(before, None))])
            await within(old.greeted.wait())
            forward = asyncio.create_task(made.peers[PEER].forward([b"transaction"]))
            await within(old.forwarded.wait())
            made.follow([(PEER, Dialling(after, None))])
            with refused(Code.CONNECTION_LOST):
                await within(forward)

    asyncio.run(story())


@looped
async def test_a_connected_peer_is_sent_the_time_and_its_answer_measures_the_round_trip():
    made, theirs = transport(), Clock()
    async with listening() as (listener, address), running(made):
        made.follow([(PEER, Dialling(address, None))])
        peer = made.peers[PEER]
        theirs.received(OTHER, await within(listener.signals.get()))
        peer.receive_clock_signal(theirs.signal(OTHER))
        assert list(made.round_trips()) == [PEER]
        assert (await within(listener.signals.get())).HasField("echoed_us")
        made.follow([])
        await until(lambda: not peer.connected)
        peer.receive_clock_signal(theirs.signal(OTHER))
        assert not made.round_trips()


class Swallowing:
    """What gRPC does when a call fails just as whoever waits for it is cancelled."""

    def __init__(self) -> None:
        self.called = asyncio.Event()

    async def call(self, *_: Any) -> Any:
        self.called.set()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            nothing = grpc.aio.Metadata()
            status = grpc.StatusCode.UNAVAILABLE
            raise grpc.aio.AioRpcError(status, nothing, nothing, "", "") from None

    async def ends(self, task: "asyncio.Task[Any]") -> bool:
        """Cancel who waits for the call; return whether that ends it."""
        await self.called.wait()
        task.cancel()
        await asyncio.wait([task], timeout=60)
        return task.cancelled()


def test_a_stream_that_fails_just_as_the_node_stops_is_not_dialled_again(monkeypatch):
    async def story() -> None:
        swallowing = Swallowing()
        monkeypatch.setattr(Peer, "_exchange", swallowing.call)
        made = transport()
        made.follow([(PEER, Dialling("127.0.0.1:1", None))])
        made.peers[PEER].heard()  # it would be dialled again at once
        assert await swallowing.ends(asyncio.create_task(made.run()))

    asyncio.run(story())


def test_a_request_that_fails_just_as_its_caller_is_cancelled_ends_the_caller():
    async def story() -> None:
        swallowing = Swallowing()
        asking = answered_by(swallowing.call).ask(QUESTION, pb.GetCertificatesResponse)
        assert await swallowing.ends(asyncio.create_task(asking))

    asyncio.run(story())


QUESTION = pb.GetCertificatesRequest()


def answered_by(call: Any) -> Peer:
    """A peer whose calls all come to this function."""
    peer = Peer(PEER, Dialling("127.0.0.1:1", None), peer_callbacks())
    peer._channel = cast("Any", SimpleNamespace(unary_unary=lambda *_: call))
    return peer


def streaming(*messages: Any) -> Any:
    """A call over which these come."""

    async def answers() -> AsyncIterator[bytes]:
        for each in messages:
            yield each if isinstance(each, bytes) else each.SerializeToString()

    return type("Call", (), {"__aiter__": lambda _: answers(), "cancel": lambda _: None})()


@pytest.mark.parametrize(
    ("raw", "code"),
    [
        (b"\xff\xff", Code.MALFORMED),
        (pb.GetCertificatesResponse(changes=[b""] * 17).SerializeToString(), Code.MALFORMED),
        (b"\x0a\x00" * 100_000, Code.TOO_LARGE),
    ],
    ids=["unreadable", "out of bounds", "full of parts"],
)
@looped
async def test_an_invalid_answer_is_an_error_like_any_other(raw: bytes, code: Code) -> None:
    async def answer(_: bytes) -> bytes:
        return raw

    peer = answered_by(answer)
    with refused(code):
        await peer.ask(QUESTION, pb.GetCertificatesResponse)
    assert peer.faults == 1


@looped
async def test_a_peer_that_sends_a_snapshot_against_the_protocol_is_named() -> None:
    peer = Peer(PEER, Dialling("127.0.0.1:1", None), peer_callbacks())
    call = streaming(b"\xff\xff")
    peer._channel = cast("Any", SimpleNamespace(unary_stream=lambda *_: lambda _: call))
    with refused(Code.MALFORMED):
        await anext(peer.fetch_snapshot(bytes(32), 0))
    assert any(PEER in warning for warning in peer.warnings)


@looped
async def test_a_call_that_its_channel_cancels_does_not_end_the_caller() -> None:
    async def cancelled(_: bytes) -> bytes:
        raise asyncio.CancelledError

    with refused(Code.CONNECTION_LOST, "dialled anew"):
        await answered_by(cancelled).ask(QUESTION, pb.GetCertificatesResponse)


@pytest.mark.parametrize(
    "greetings",
    [
        [b"\xff"],
        [
            pb.ExchangeResponse(
                hello=pb.PeerHello(node_id=PEER, chain_id=bytes(32), signed_root=bytes(33))
            )
        ],
        [pb.ExchangeResponse(hello=HELLO)] * 2,
    ],
    ids=["unreadable", "a long root", "two greetings"],
)
@looped
async def test_a_peer_that_greets_badly_is_named_as_trouble(greetings: list[Any]) -> None:
    kept = list[pb.PeerHello]()
    peer = Peer(
        PEER,
        Dialling("127.0.0.1:1", None),
        peer_callbacks(hello=lambda: HELLO, check_greeting=lambda _, hello: kept.append(hello)),
    )
    call = streaming(*greetings)
    channel: Any = SimpleNamespace(stream_stream=lambda *_: lambda _: call)
    with refused(Code.MALFORMED):
        await peer._exchange(channel)
    assert len(kept) == len(greetings) - 1


@looped
async def test_a_stream_that_the_peer_ended_takes_no_message_of_the_next_one() -> None:
    streams = list[AsyncIterator[pb.ExchangeRequest]]()

    async def nothing() -> AsyncIterator[bytes]:
        return
        yield

    def begin(requests: AsyncIterator[pb.ExchangeRequest]) -> Any:
        streams.append(requests)
        return type("Call", (), {"__aiter__": lambda _: nothing(), "cancel": lambda _: None})()

    peer = Peer(PEER, Dialling("127.0.0.1:1", None), peer_callbacks(hello=lambda: HELLO))
    channel: Any = SimpleNamespace(stream_stream=lambda *_: begin)
    await peer._exchange(channel)
    peer.send(ReadResponse(OTHER, PEER, Term(1), bytes(16), Index(1)))
    assert [request.hello async for request in streams[0]] == [HELLO]
    assert len(peer.outbox._messages) == 1


@looped
async def test_no_message_follows_the_greeting_until_the_peer_has_answered_it() -> None:
    peer = Peer(PEER, Dialling("127.0.0.1:1", None), peer_callbacks(hello=lambda: HELLO))
    peer.send(ReadResponse(OTHER, PEER, Term(1), bytes(16), Index(1)))
    requests = peer._outgoing(peer._streams)
    assert (await anext(requests)).hello == HELLO
    following = asyncio.ensure_future(anext(requests))
    await until(lambda: following.done() or not peer.outbox.filled.is_set())
    assert not following.done()
    peer._greeted(HELLO)
    assert (await within(following)).HasField("clock_signal")
    await within(anext(requests))
    assert not peer.outbox._messages


@looped
async def test_the_diagnosis_of_a_lost_connection_does_not_erase_a_later_refusal() -> None:
    peer = Peer(PEER, Dialling("127.0.0.1:1", None), peer_callbacks())
    peer._failed(LedgerError(Code.CONNECTION_LOST))
    peer._failed(refusal := LedgerError(Code.PEER_REGRESSED))
    await asyncio.wait([peer._diagnosis])
    assert peer.warnings == [f"{PEER}: {refusal.message}"]


@looped
async def test_a_refusal_stays_until_the_endpoint_that_gave_it_fails(monkeypatch) -> None:
    refusal = LedgerError(Code.PEER_REGRESSED)
    monkeypatch.setattr("twinledger.server.peers.transport.from_rpc", lambda *_: refusal)
    peer = Peer(PEER, Dialling("127.0.0.1:1", (b"old", b"new"), ("own",)), peer_callbacks())
    new, old = peer.dialling.endpoints
    lost, seen = LedgerError(Code.CONNECTION_LOST), []
    for endpoint, error in ((old, grpc.RpcError()), (new, lost), (old, lost)):
        peer._endpoint = endpoint
        peer._failed(error)
        seen.append((peer.says_node_regressed, len(peer.warnings)))
    peer._diagnosis.cancel()
    assert seen == [(True, 1), (True, 1), (False, 0)]


@looped
async def test_a_peer_is_asked_for_its_cosignatures_even_by_a_node_that_signs_nothing() -> None:
    peer = Peer(PEER, Dialling("127.0.0.1:1", None), peer_callbacks(hello=lambda: HELLO))
    peer.connected = True
    requests = peer._outgoing(peer._streams)
    assert (await anext(requests)).hello == HELLO
    peer.cosign([], asks=True)
    peer.cosign([pb.HeadCosignature(size=1)])
    asking = (await anext(requests)).cosignatures
    assert (asking.asks, len(asking.cosignatures)) == (True, 1)
    peer.cosign([pb.HeadCosignature(size=2)])
    assert not (await anext(requests)).cosignatures.asks


def test_messages_queued_for_a_peer_count_with_their_full_size() -> None:
    peer, lost = Peer(PEER, Dialling("127.0.0.1:1", None), peer_callbacks()), list[NodeId]()
    peer.callbacks = peer_callbacks(lost=lost.append)
    message = ReadResponse(OTHER, PEER, Term(1), bytes(MAX_QUEUED_BYTES // 4), Index(1))
    for _ in range(5):
        peer.send(message)
    assert lost == [PEER, PEER]


@pytest.mark.parametrize("strange", STRANGE)
def test_a_peer_with_an_unusual_certificate_keeps_no_other_from_being_dialled(strange):
    async def story() -> None:
        made, own = transport(), credential(OTHER)
        odd = Dialling("127.0.0.1:1", (strange(own).certificate,), (own,))
        async with listening() as (listener, address), running(made):
            made.follow([(OTHER, odd), (PEER, Dialling(address, None))])
            await within(listener.greeted.wait())

    asyncio.run(story())


@pytest.mark.parametrize("raised", [DecodeError("its answer"), ValueError("its record")])
def test_any_exception_about_a_peer_is_recorded_as_its_trouble_and_it_is_dialled_again(
    monkeypatch, caplog, raised
):
    async def story() -> None:
        tries = asyncio.Queue[None]()

        async def exchange(*_: object) -> None:
            tries.put_nowait(None)
            raise raised

        monkeypatch.setattr(Peer, "_exchange", exchange)
        made = transport()
        made.follow([(PEER, Dialling("127.0.0.1:1", None))])
        async with running(made):
            for _ in range(2):
                await within(tries.get())
            assert str(raised) in made.peers[PEER].trouble
        assert "Traceback" in caplog.text

    asyncio.run(story())


def test_a_failure_of_the_own_disk_ends_the_node_also_while_a_peer_is_greeted(monkeypatch):
    async def story() -> None:
        async def exchange(*_: object) -> None:
            raise StorageFailure("Could not write.", full=False)

        monkeypatch.setattr(Peer, "_exchange", exchange)
        made = transport()
        made.follow([(PEER, Dialling("127.0.0.1:1", None))])
        with pytest.raises(ExceptionGroup) as ended:
            await within(made.run())
        assert ended.group_contains(StorageFailure)

    asyncio.run(story())


def test_attempts_cycle_through_all_endpoints_newest_certificates_first():
    mine: Any = ("my new", "my old")
    dialling = Dialling("a:1", (b"old", b"new"), mine)
    endpoints = [dialling.endpoint(number) for number in range(5)]
    assert endpoints[:4] == [
        Endpoint("a:1", b"new", mine[0]),
        Endpoint("a:1", b"old", mine[0]),
        Endpoint("a:1", b"new", mine[1]),
        Endpoint("a:1", b"old", mine[1]),
    ]
    assert endpoints[4] == endpoints[0]


def test_a_stream_stays_while_its_endpoint_is_valid_whatever_this_node_presents():
    mine: Any = ("my old",)
    renewed: Any = ("my new", "my old")
    dialling = Dialling("a:1", (b"old",), mine)
    endpoint = dialling.endpoint(0)
    assert Dialling("a:1", (b"old", b"new"), mine).leads_to(endpoint)
    assert Dialling("a:1", (b"old",), renewed[:1]).leads_to(endpoint)
    assert not Dialling("a:1", (b"new",), mine).leads_to(endpoint)
    assert not Dialling("b:1", (b"old",), mine).leads_to(endpoint)
    assert not dialling.leads_to(None)


def test_a_peer_without_a_certificate_is_never_dialled():
    with refused(Code.BAD_CERTIFICATE):
        Dialling("a:1", ()).endpoint(0)


@looped
async def test_a_greeting_is_made_when_the_connection_is_up() -> None:
    """gRPC takes it before that, and by the time it arrives it would be out of date."""
    state = grpc.ChannelConnectivity
    states, greeted_in = [state.IDLE, state.CONNECTING, state.READY], list[Any]()

    class Channel:
        async def __aenter__(self) -> Self:
            return self

        async def __aexit__(self, *_: object) -> None:
            pass

        def get_state(self, *, try_to_connect: bool) -> Any:
            return states[0]

        async def wait_for_state_change(self, _: Any) -> None:
            states.pop(0)

        def stream_stream(self, *_: Any) -> Any:
            greeted_in.append(states[0])
            return lambda _: streaming()

    endpoint = SimpleNamespace(open=Channel, address="peer:1")
    peer = Peer(
        PEER,
        cast("Any", SimpleNamespace(endpoint=lambda _: endpoint, address="peer:1")),
        peer_callbacks(hello=lambda: HELLO),
    )
    await peer._dial(0)
    assert greeted_in == [state.READY]


def test_a_record_that_changes_again_while_its_stream_is_closing_stops_no_node():
    async def story() -> None:
        made = transport()
        async with listening() as (first, old), listening() as (second, new), running(made):
            made.follow([(PEER, Dialling(old, None))])
            await within(first.greeted.wait())
            made.follow([(PEER, Dialling("127.0.0.1:1", None))])
            await asyncio.sleep(0)  # the stream has been told to close, and has not yet run
            made.follow([(PEER, Dialling(new, None))])
            await within(second.greeted.wait())

    asyncio.run(story())
