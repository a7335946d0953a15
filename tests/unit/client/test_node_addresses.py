"""A node's new address or certificate is compared with the records, and with who answers."""

import asyncio
from dataclasses import replace

import pytest

from tests.support.client.looped import looped
from tests.support.consortium.governed import World
from tests.support.ledger.refusals import refused
from twinledger.cli.consortium.own_node import _way_back
from twinledger.client import ConsortiumState
from twinledger.client.governing.governance import _node_change
from twinledger.client.governing.moves import check_move
from twinledger.client.operations import update_node
from twinledger.client.plans.consequences.governance import with_node_changed
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.errors import Code
from twinledger.system.node_addresses import node_faults


def consortium() -> Consortium:
    """Returns a and b, whose nodes have the ports 1 for peers and 2 for clients."""
    made = World.of(2).consortium
    for member in made.members:
        host = f"{member.name}.example"
        node = replace(member.nodes[0], peer_address=f"{host}:1", client_address=f"{host}:2")
        made = made.with_member(replace(member, nodes=(node,)))
    return made


@pytest.mark.parametrize(
    ("address", "fault"),
    [
        ("B.example:1", "is the peer address of b-1"),
        ("b.example:2", "is the client address of b-1"),
        ("a.example:2", "is the client address of a-1"),
        ("0.0.0.0:1", "is an address to listen at"),
        ("localhost:1", "no other machine reaches it"),
    ],
)
def test_an_address_that_cannot_lead_to_its_node_is_a_fault(address: str, fault: str):
    before = consortium()
    (found,) = node_faults(
        before, with_node_changed(before, update_node("a-1", peer_address=address))
    )
    assert fault in found


def test_swapping_a_nodes_own_ports_is_a_fault():
    before, swap = (
        consortium(),
        update_node("a-1", peer_address="a.example:2", client_address="a.example:1"),
    )
    assert node_faults(before, with_node_changed(before, swap)) == [
        "a.example:2 would be the peer address of a-1, but is its client address now",
        "a.example:1 would be the client address of a-1, but is its peer address now",
    ]


def test_the_way_back_to_loopback_is_printed_with_force():
    after = consortium()
    before = with_node_changed(after, update_node("a-1", peer_address="127.0.0.1:1"))

    def way_back(old: Consortium, new: Consortium) -> str:
        move = _node_change(update_node("a-1"), "a-1", ConsortiumState(old, None, 1), new, [])
        return _way_back(move)["way_back"]

    assert way_back(before, after).endswith(" --force")
    assert "--force" not in way_back(after, before)


def test_bytes_that_are_no_certificate_are_a_fault():
    before, added = consortium(), update_node("a-1", add_certificate=(b"PEM, not DER", 1))
    (found,) = node_faults(before, with_node_changed(before, added))
    assert "the new certificate of a-1 is unusable" in found


@looped
async def test_the_address_of_another_service_is_refused_unless_it_is_forced():
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(4096)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        before = with_node_changed(consortium(), update_node("b-1", peer_address="localhost:1"))
        after = with_node_changed(before, update_node("a-1", client_address=address))
        with refused(Code.ADDRESS_UNUSABLE, "another service answers there"):
            await check_move(before, after, uses_tls=True, force=False)
        assert await check_move(before, after, uses_tls=True, force=True) == []
