"""A client keeps the addresses that its user has put into a profile, and follows the others."""

import asyncio
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from scripts.benchmark.links import Link
from tests.support.nodes.accounts import WITHIN_S
from tests.support.nodes.devnets import running_devnet
from twinledger.client import Profile, connect, operations
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout
from twinledger.devnet.updating import refresh_profile


@pytest.fixture
def unused_address() -> Iterator[str]:
    """A port that this test holds, and where nothing answers."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{holder.getsockname()[1]}"


def save_through(layout: Layout, tunnel: Link, file: Path) -> None:
    """Saves the devnet's profile with its first node behind a tunnel."""
    first, *others = layout.profile.nodes
    nodes = (replace(first, client_address=tunnel.address), *others)
    replace(layout.profile, nodes=nodes).save(file)


async def addresses_of_a_client(layout: Layout, file: Path) -> set[str]:
    """Returns all that a new client would dial, once it has read the newest state."""
    async with connect(
        profile=file, identity=layout.identity(), timeout_seconds=WITHIN_S
    ) as ledger:
        await ledger.linearize()
        await ledger.consortium()
        return set(ledger.addresses)


@pytest.mark.slow
def test_a_tunnel_is_kept_while_another_node_is_followed_to_its_new_address(
    tmp_path: Path, unused_address: str
):
    async def story(layout: Layout) -> None:
        first, second = layout.nodes
        file, tunnel = tmp_path / "far.toml", Link(first.client_address)
        await tunnel.start()
        save_through(layout, tunnel, file)
        text = file.read_text()
        for _ in range(2):
            used = await addresses_of_a_client(layout, file)
            assert used == {tunnel.address, second.client_address}
        assert file.read_text() == text

        admin = layout.identity(f"{second.member}/admin")
        async with connect(profile=file, identity=admin) as ledger:
            replace(Profile.load(file), zone="Europe/Berlin").save(file)  # while a client runs
            move = operations.update_node(second.name, client_address=unused_address)
            await ledger.submit(move, certified=True)
            await ledger.consortium()
        assert await addresses_of_a_client(layout, file) == {tunnel.address, unused_address}
        saved = [node.client_address for node in Profile.load(file).nodes]
        assert saved == [tunnel.address, unused_address]
        assert Profile.load(file).zone == "Europe/Berlin"
        await tunnel.stop()

        moved, _ = await Devnet(layout).ask_nodes()
        assert await refresh_profile(moved.layout)
        assert layout.profile.nodes[1].client_address == unused_address

    with running_devnet(tmp_path / "D", members=["a", "b"]) as devnet:
        asyncio.run(story(devnet.layout))


@pytest.mark.full
def test_without_tls_the_ledgers_address_is_no_fallback_for_a_tunnel(tmp_path: Path):
    async def story(layout: Layout) -> None:
        file, tunnel = tmp_path / "far.toml", Link(layout.nodes[0].client_address)
        await tunnel.start()
        save_through(layout, tunnel, file)
        assert await addresses_of_a_client(layout, file) == {tunnel.address}
        await tunnel.stop()

    with running_devnet(tmp_path / "D", insecure=True) as devnet:
        asyncio.run(story(devnet.layout))
