"""Four real nodes survive all attacks of clients and outsiders at once, and do honest work."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any, Final

import grpc.aio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from tests.integration.floods import FLOODER, flood, idle
from tests.support.lengths import by_length
from tests.support.nodes.accounts import (
    THINK_S,
    WITHIN_S,
    Accounts,
    check_counters,
    check_node,
    load,
    more_acknowledged,
    same_head,
)
from tests.support.nodes.devnets import new_devnet
from twinledger.client import Identity, Ledger, connect
from twinledger.client import operations as op
from twinledger.client.connection.read_tokens import ReadTokens, TokenChannel
from twinledger.client.operations import Operation, put_rule, rule
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.system.credentials.channels import open_channel
from twinledger.v1 import ledger_service_pb2 as ledger_pb
from twinledger.v1 import twin_service_pb2 as twin_pb
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

WRITERS: Final = 2
ROUNDS: Final = by_length(4, 10)
AT_ONCE: Final = 20
BELOW: Final = 1_000
"""Properties below one path, which the hostile client sets and deletes."""
GREATEST: Final = 2**64 - 1


def test_four_nodes_survive_all_faults_at_once(tmp_path: Path) -> None:
    with new_devnet(tmp_path / "devnet", 4) as devnet:
        asyncio.run(bear(devnet, devnet.layout))


async def bear(devnet: Devnet, layout: Layout) -> None:
    await devnet.up()
    processes = [devnet.process(node).pid for node in layout.nodes]
    accounts, admin = Accounts(), layout.identity()
    hostile = Identity.generate(f"{layout.members[1]}/hostile")
    async with connect(profile=layout.profile, identity=admin, timeout_seconds=WITHIN_S) as ledger:
        async with load(ledger, accounts, WRITERS, think_s=THINK_S):
            await attack(layout, hostile)
            await more_acknowledged(accounts, len(accounts.acknowledged))
        assert (accounts.failed, accounts.unknown) == ([], set())
        await ledger.linearize()
        await check_counters(ledger, accounts, WRITERS)
    height = await same_head(layout)
    assert [devnet.process(node).pid for node in layout.nodes] == processes
    await check_node(layout, layout.client_addresses[-1], accounts, height)


async def attack(layout: Layout, hostile: Identity) -> None:
    """Writes, reads, watches and floods as much as it can, with an operator's key and without."""
    owner = layout.identity(f"{hostile.member}/admin")
    async with connect(profile=layout.profile, identity=owner, timeout_seconds=WITHIN_S) as ledger:
        await ledger.submit(op.admit_identity(hostile.name, hostile.key.public_key, Role.OPERATOR))
        many = [op.set_property(f"p{number}", number) for number in range(BELOW)]
        await ledger.submit(op.create_twin("large", many), op.create_twin("rewritten"))
        await ledger.submit(*policies("large"))
    every = [asyncio.to_thread(flood_until_closed, node.client_address) for node in layout.nodes]
    async with connect(
        profile=layout.profile, identity=hostile, timeout_seconds=WITHIN_S
    ) as ledger:
        node = layout.nodes[0]
        (certificate,) = layout.profile.nodes[0].certificates
        tokens = ReadTokens(hostile, layout.chain_id)
        async with open_channel(node.client_address, certificate) as channel:
            reading = read(TokenChannel(channel, node.name, tokens), ledger)
            health = ask_for_health(node, certificate)
            await asyncio.gather(*every, write(ledger), reading, health)


def policies(twin_id: str) -> list[Operation]:
    """Returns operations that fill a twin's policy."""
    paths = (f"reported/p{number}" for number in range(DEFAULT_LIMITS.max_policy_rules))
    return [put_rule(twin_id, rule("everyone", [Permission.READ], path=path)) for path in paths]


async def write(ledger: Ledger) -> None:
    """Repeatedly sets and deletes properties below a path, and then the path itself."""
    below = [f"a/{number}" for number in range(BELOW)]
    changes = [op.set_property(path, 1) for path in below]
    changes += [op.delete_property(path) for path in below]
    changes += [op.set_property("a", 1), op.delete_property("a")] * BELOW
    rewrite = op.update_twin("rewritten", changes)
    await asyncio.gather(*(ledger.submit(rewrite) for _ in range(ROUNDS)))


async def read(channel: Any, ledger: Ledger) -> None:
    """Reads large data, watches from the beginning, and submits wrongly signed transactions."""
    large = ledger.sign(op.update_twin("large", [op.set_property("x", "x" * 200_000)])).raw
    wrong = ledger_pb.SubmitRequest(transaction=large[:-1] + bytes([large[-1] ^ 1]))
    twins: Any = TwinServiceStub(channel)
    writes: Any = LedgerServiceStub(channel)

    async def watch() -> None:
        origin = twin_pb.Cursor(height=0, index=0)
        async for _ in twins.Watch(twin_pb.WatchRequest(after=origin), timeout=1.0):
            pass

    calls: list[Callable[[], Awaitable[object]]] = [
        lambda: twins.GetTwin(twin_pb.GetTwinRequest(twin_id="large")),
        lambda: twins.GetHistory(
            twin_pb.GetHistoryRequest(twin_id="large", after_version=GREATEST)
        ),
        lambda: twins.ListTwins(twin_pb.ListTwinsRequest(page_size=1_000)),
        lambda: writes.Submit(wrong),
        watch,
    ]

    async def again(call: Callable[[], Awaitable[object]]) -> None:
        for _ in range(ROUNDS):
            with suppress(grpc.aio.AioRpcError):
                await call()

    await asyncio.gather(*(again(call) for call in calls for _ in range(AT_ONCE)))


async def ask_for_health(node: NodeEntry, certificate: bytes) -> None:
    """Opens more unauthenticated streams than a node accepts, and drops them all."""
    async with AsyncExitStack() as held:
        for _ in range(AT_ONCE):
            channel = open_channel(node.client_address, certificate)
            await held.enter_async_context(channel)
            stub: Any = health_pb2_grpc.HealthStub(channel)
            for stream in [stub.Watch(health_pb2.HealthCheckRequest()) for _ in range(100)]:
                with suppress(grpc.aio.AioRpcError):
                    await stream.read()


def flood_until_closed(address: str) -> None:
    """Sends frames that belong to no call until the node disconnects."""
    with suppress(OSError), idle(address, FLOODER) as connection:
        flood(connection)
        raise AssertionError("nobody hung up")
