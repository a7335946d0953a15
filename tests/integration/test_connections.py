"""Unauthenticated callers exceed a node's file limit with connections; others are unaffected."""

import asyncio
import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from uuid import uuid4

from tests.integration import few_files_node
from tests.integration.floods import idle, silent
from tests.support.nodes.accounts import WITHIN_S, one_leader, same_head
from tests.support.nodes.devnets import talking_to
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry

PROGRAM = (str(Path(few_files_node.__file__)),)
STRANGERS = few_files_node.FILES
AT_ONCE = 16


@contextmanager
def strangers(dial: Callable[[str], socket.socket], address: str) -> Iterator[None]:
    """Holds as many connections as the node has file descriptors, or as many as it accepts."""

    def dialled(_: int) -> None:
        with suppress(OSError):
            held.enter_context(dial(address))

    with ExitStack() as held:
        with ThreadPoolExecutor(AT_ONCE) as threads:
            list(threads.map(dialled, range(STRANGERS)))
        yield


def test_unauthenticated_callers_at_both_ports_keep_neither_clients_nor_peers_out(
    tmp_path: Path,
) -> None:
    devnet = Devnet(create(tmp_path / "devnet", 3))
    crowded, other, _ = devnet.layout.nodes
    try:
        devnet.process(crowded).start(PROGRAM)
        asyncio.run(devnet.up())
        pid = devnet.process(crowded).pid
        with strangers(idle, crowded.client_address), strangers(silent, crowded.peer_address):
            asyncio.run(write_and_read(devnet.layout, crowded))
            warnings = asyncio.run(warnings_of(devnet.layout, crowded))
            assert "The port of clients holds" in warnings
            asyncio.run(devnet.restart(other.name))
            asyncio.run(until_connected(devnet.layout, crowded, other))
            asyncio.run(write_and_read(devnet.layout, crowded))
        assert devnet.process(crowded).pid == pid
        asyncio.run(one_leader(devnet.layout))
        asyncio.run(same_head(devnet.layout))
    finally:
        devnet.down()


async def write_and_read(layout: Layout, node: NodeEntry) -> None:
    """Writes and reads as a new client that knows only this node."""
    async with talking_to(layout, node.client_address, timeout_seconds=WITHIN_S) as ledger:
        twin_id = f"crowded-{uuid4().hex}"
        await ledger.submit(op.create_twin(twin_id))
        assert (await ledger.twins.get(twin_id)).id == twin_id


async def warnings_of(layout: Layout, node: NodeEntry) -> str:
    async with talking_to(layout, node.client_address, timeout_seconds=WITHIN_S) as ledger:
        return "".join((await ledger.status()).warnings)


async def until_connected(layout: Layout, to: NodeEntry, node: NodeEntry) -> None:
    """Waits until a node has a stream to another."""
    deadline = time.monotonic() + WITHIN_S
    async with talking_to(layout, node.client_address, timeout_seconds=WITHIN_S) as ledger:
        while to.name not in [p.node_id for p in (await ledger.status()).peers if p.connected]:
            assert time.monotonic() < deadline, f"{node.name} does not get through to {to.name}"
            await asyncio.sleep(0.1)
