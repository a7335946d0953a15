"""Connecting: which chain, which nodes, and errors that are always ours."""

import gc
import select
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from tests.support.client.fake_node import CHAIN_ID, FakeNode, Loss, Nodes, Refusal
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.client import Code, Identity, LedgerError, connect
from twinledger.system.credentials.diagnosis import Handshake, probe


@looped
async def test_without_a_chain_id_the_first_node_is_trusted(node: FakeNode) -> None:
    async with connect(node.address, insecure=True, verify=False) as ledger:
        assert ledger.chain_id == CHAIN_ID


@pytest.mark.parametrize("chain_id", [CHAIN_ID, CHAIN_ID.hex()])
@looped
async def test_the_chain_that_is_meant_is_accepted(node: FakeNode, chain_id: str | bytes) -> None:
    async with connect(node.address, insecure=True, verify=False, chain_id=chain_id) as ledger:
        assert ledger.chain_id == CHAIN_ID


@looped
async def test_another_chain_is_refused(node: FakeNode) -> None:
    with refused(Code.WRONG_CHAIN):
        async with connect(node.address, insecure=True, verify=False, chain_id="ff" * 32):
            pytest.fail("it connected")


def test_a_chain_id_that_is_not_hex_is_refused() -> None:
    with refused(Code.BAD_REQUEST):
        connect("127.0.0.1:1", chain_id="main", insecure=True, verify=False)


def test_a_client_needs_an_address() -> None:
    with refused(Code.BAD_REQUEST):
        connect([], insecure=True, verify=False)


@looped
async def test_nobody_at_the_address_is_a_lost_connection(node: FakeNode) -> None:
    node.stop()
    with refused(Code.CONNECTION_LOST) as raised:
        async with connect(node.address, insecure=True, verify=False, timeout_seconds=0.3):
            pytest.fail("it connected")
    assert node.address in raised.value.message


@pytest.mark.parametrize(
    "address",
    [
        "a..b:80",
        "a" * 64 + ":80",
        "[::::]:80",
        ".:80",
        "h:65536",
        "ipv4:80",
        "ipv6:80",
        "h/../x:80",
    ],
)
@looped
async def test_whatever_address_a_node_has_it_is_a_lost_connection(address: str) -> None:
    with refused(Code.CONNECTION_LOST):
        async with connect(address, insecure=True, verify=False, timeout_seconds=0.3):
            pytest.fail("it connected")


@pytest.mark.parametrize(
    "address", ["a..b:80", "a" * 64 + ":80", "127.0.0.1:65536", "h:x", "h", ""]
)
def test_an_address_that_nobody_can_dial_does_not_answer(address: str) -> None:
    assert probe(address, None, None) == Handshake(answered=False)


@looped
async def test_a_host_may_be_called_like_a_scheme_of_grpc(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX) as local:
        local.bind("80")
        local.listen()
        local.setblocking(False)
        with pytest.raises(LedgerError):
            async with connect("unix:80", insecure=True, verify=False, timeout_seconds=0.3):
                pytest.fail("it connected")
        with pytest.raises(BlockingIOError):
            local.accept()


@looped
async def test_the_other_nodes_are_learnt_unless_that_is_not_wanted(nodes: Nodes) -> None:
    first, second = nodes(2)
    async with connect(first.address, insecure=True, verify=False) as ledger:
        assert ledger.addresses == (first.address, second.address)
    async with connect(first.address, insecure=True, verify=False, discover=False) as ledger:
        assert ledger.addresses == (first.address,)


@looped
async def test_a_foreign_error_is_converted_to_one_of_ours(node: FakeNode) -> None:
    async with connect(node.address, insecure=True, verify=False) as ledger:
        node.read_steps.append(Loss(status=grpc.StatusCode.PERMISSION_DENIED))
        with refused(Code.BAD_REQUEST):
            await ledger.head()


@looped
async def test_an_error_keeps_its_detail_and_says_what_to_do(node: FakeNode) -> None:
    async with connect(node.address, insecure=True, verify=False) as ledger:
        with refused(Code.TWIN_NOT_FOUND) as raised:
            await ledger.twins.get("pump-8")
    assert raised.value.detail == "pump-8"
    assert raised.value.message == "There is no such twin: pump-8."
    assert raised.value.next_step == "Check the id, or create the twin first."


@looped
async def test_an_error_without_detail_is_just_its_sentence(node: FakeNode) -> None:
    async with connect(node.address, insecure=True, verify=False) as ledger:
        node.read_steps.append(Refusal("BLOCK_NOT_FOUND", detail=""))
        with pytest.raises(LedgerError) as raised:
            await ledger.block(9)
    assert raised.value.message == "This node does not have that block."


@looped
async def test_a_closed_client_says_so(node: FakeNode, identity: Identity) -> None:
    async with connect(node.address, insecure=True, verify=False, identity=identity) as ledger:
        pass
    with refused(Code.BAD_REQUEST):
        await ledger.head()


def test_a_tunnel_that_closes_without_an_answer_is_not_taken_for_plaintext() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as thread:
        handshake = thread.submit(probe, f"127.0.0.1:{server.getsockname()[1]}", None, None)
        with server.accept()[0] as accepted:
            accepted.recv(1 << 16)
        assert not handshake.result().answered


@pytest.mark.slow
def test_a_probe_that_is_reset_at_once_leaves_no_socket_open(monkeypatch) -> None:
    """An open one would warn when it is collected, and warnings are errors."""
    real_connect = socket.socket.connect

    def connect_and_reset(client: socket.socket, address: tuple[str, int]) -> None:
        real_connect(client, address)
        with server.accept()[0] as accepted:
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        select.select([client], [], [], 60)

    with socket.create_server(("127.0.0.1", 0)) as server:
        monkeypatch.setattr(socket.socket, "connect", connect_and_reset)
        handshake = probe(f"127.0.0.1:{server.getsockname()[1]}", None, None)
    gc.collect()
    assert not handshake.answered
