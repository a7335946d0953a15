"""Devnets that are taken down when a test ends, however it ends."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from tests.support.nodes.accounts import WITHIN_S
from twinledger.client import Ledger, Profile, connect
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry


@contextmanager
def new_devnet(folder: Path, nodes: int, **options: Any) -> Iterator[Devnet]:
    """Creates a devnet whose nodes the caller starts; the options are those of `create`."""
    devnet = Devnet(create(folder, nodes, **options))
    try:
        yield devnet
    finally:
        devnet.down()


@contextmanager
def running_devnet(folder: Path, nodes: int = 1, **options: Any) -> Iterator[Devnet]:
    """Creates a devnet and starts all its nodes; the options are those of `create`."""
    with new_devnet(folder, nodes, **options) as devnet:
        asyncio.run(devnet.up())
        yield devnet


def start_older_nodes(devnet: Devnet) -> None:
    """Starts a devnet's nodes as a program that executes only protocol 1."""
    for node in devnet.layout.nodes:
        devnet.process(node).start((str(Path(__file__).with_name("older_node.py")),))
    asyncio.run(devnet.up())


def trusting_all(profile: Profile) -> Profile:
    """Returns a profile with which a client writes through whichever node it names."""
    return replace(profile, trust=tuple(sorted(profile.members)))


def talking_to(
    layout: Layout, address: str, identity: str | None = None, **options: Any
) -> AbstractAsyncContextManager[Ledger]:
    """Returns a client that knows only one node, and trusts it; the options are `connect`'s."""
    who, profile = layout.identity(identity), trusting_all(layout.profile)
    return connect(address, profile=profile, identity=who, discover=False, **options)


async def until_executed(
    layout: Layout, address: str, height: int, within_s: float = WITHIN_S
) -> None:
    """Waits until the node at an address has executed a height."""
    deadline = time.monotonic() + within_s
    async with talking_to(layout, address, timeout_seconds=within_s) as ledger:
        while (await ledger.status()).applied_height < height:
            assert time.monotonic() < deadline, f"{address} does not reach {height}"
            await asyncio.sleep(0.1)


async def until_stopped(devnet: Devnet, node: NodeEntry) -> None:
    """Waits until a node's process has ended by itself."""
    deadline = time.monotonic() + WITHIN_S
    while devnet.process(node).pid is not None:
        assert time.monotonic() < deadline, f"{node.name} goes on"
        await asyncio.sleep(0.05)
