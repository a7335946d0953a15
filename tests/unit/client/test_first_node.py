"""A client's first node is the one the user chose, or else the nearest that answers."""

import socket
from collections.abc import Iterator
from dataclasses import replace

import grpc
import pytest

from tests.support.client.fake_node import CHAIN_ID, GIVE_UP_SECONDS, Nodes
from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from twinledger.client import Code, Profile, TrustedNode, connect
from twinledger.client.connection import nodes as nodes_module
from twinledger.client.connection.nodes import Endpoint
from twinledger.client.connection.nodes import Nodes as Known
from twinledger.client.connection.read_tokens import ReadTokens


@pytest.fixture
def far() -> Iterator[socket.socket]:
    """Listens, and answers no handshake for as long as a test lasts."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.setblocking(False)
        yield listening


def address(listening: socket.socket) -> str:
    return f"127.0.0.1:{listening.getsockname()[1]}"


def profile(*addresses: str) -> Profile:
    trusted = (
        TrustedNode(f"node-{number}", each, "127.0.0.1:1", ())
        for number, each in enumerate(addresses, 1)
    )
    return Profile(CHAIN_ID, tuple(trusted), insecure=True)


async def first(addresses: str | tuple[()], trusted: Profile) -> str:
    """The id of the node that a client talks to once it is connected."""
    async with connect(addresses, profile=trusted, verify=False) as ledger:
        return ledger._session.nodes.current.endpoint.node_id


@pytest.mark.parametrize("position", range(5))
@looped
async def test_a_client_begins_with_the_node_that_answers_first(node, far, position) -> None:
    addresses = [address(far)] * 4
    addresses.insert(position, node.address)
    assert await first((), profile(*addresses)) == f"node-{position + 1}"


@looped
async def test_where_the_first_node_is_near_nobody_else_is_dialled(node, far, monkeypatch) -> None:
    monkeypatch.setattr(nodes_module, "HEAD_START_SECONDS", GIVE_UP_SECONDS)
    assert await first((), profile(node.address, address(far))) == "node-1"
    with pytest.raises(BlockingIOError):
        far.accept()


@looped
async def test_a_node_that_somebody_chose_is_asked_first_wherever_it_is(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodes_module, "PATIENCE_SECONDS", GIVE_UP_SECONDS)
    trusted = profile(*(each.address for each in nodes(3)))
    assert await first((), replace(trusted, first_node="node-3")) == "node-3"
    assert await first("node-2", replace(trusted, first_node="node-3")) == "node-2"
    assert await first(trusted.nodes[1].client_address, trusted) == "node-2"
    with refused(Code.NO_SUCH_NODE, "node-4; known are node-1, node-2, node-3"):
        await first("node-4", trusted)


@looped
async def test_a_chosen_node_is_waited_for_while_others_are_near(far) -> None:
    with socket.create_server(("127.0.0.1", 0)) as near:
        near.setblocking(False)
        known = Known([Endpoint(address(far)), Endpoint(address(near))], ReadTokens(None))
        await known.connect(0.5, chosen=True)
        await known.close()
        with pytest.raises(BlockingIOError):
            near.accept()


@looped
async def test_a_chosen_node_that_is_away_does_not_keep_a_client_waiting(
    nodes: Nodes, far, monkeypatch
) -> None:
    monkeypatch.setattr(nodes_module, "PATIENCE_SECONDS", 0.05)
    down, up = nodes(2)
    down.stop()
    trusted = profile(down.address, up.address, address(far))
    assert await first("node-3", trusted) == "node-2"


@pytest.mark.parametrize("chosen", [True, False])
@looped
async def test_nodes_that_are_all_down_stay_in_their_order(far, chosen) -> None:
    """The call that comes next says why none answers."""
    there = [Endpoint("127.0.0.1:1"), Endpoint("127.0.0.1:2"), Endpoint(address(far))]
    known = Known(there, ReadTokens(None))
    await known.connect(0.5, chosen=chosen)
    assert known.endpoints == tuple(there)
    await known.close()


@looped
async def test_a_client_goes_back_to_its_first_node_and_each_time_later(nodes: Nodes) -> None:
    """It is up, and may be left again and again for what it answers."""
    own, other = nodes(2)
    known = Known([Endpoint(own.address), Endpoint(other.address)], ReadTokens(None))
    await known.connect(GIVE_UP_SECONDS, chosen=True)
    for looks in (1, 2, 4):
        known.demote(known.current)
        for _ in range(looks):
            assert known.current.address == other.address
            await known.return_to_original()
        assert known.current.address == own.address
    connection = known.current.channel
    own.stop()
    await until(lambda: connection.get_state() is not grpc.ChannelConnectivity.READY)
    known.demote(known.current)
    for _ in range(10):
        await known.return_to_original()
    assert known.current.address == other.address
    await known.close()


def test_a_node_keeps_its_position_when_it_changes_its_certificate_or_address() -> None:
    def endpoint(node: str, certificate: bytes = b"old", port: int = 1) -> Endpoint:
        return Endpoint(f"{node}:{port}", certificate, node)

    known = Known([endpoint("own"), endpoint("far"), endpoint("farther")], ReadTokens(None))
    known.follow(
        [
            endpoint("far"),
            endpoint("farther"),
            endpoint("new"),
            endpoint("own", b"new"),
            endpoint("own"),
        ]
    )
    assert list(known.endpoints) == [
        *(endpoint("own"), endpoint("own", b"new")),
        *(endpoint("far"), endpoint("farther"), endpoint("new")),
    ]
    known.follow([endpoint("new"), endpoint("far"), endpoint("own", b"new", 2)])
    assert list(known.endpoints) == [endpoint("own", b"new", 2), endpoint("far"), endpoint("new")]
