"""Three nodes of this ledger, and the two means of sending them signed transactions.

Transactions are signed before the clock starts, because in practice many devices sign them, not the
machine that orders them. Every node checks every signature while the clock runs.
"""

import itertools
import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import click

from scripts.benchmark.load import (
    KEYS,
    PATIENCE_SECONDS,
    VALUE_BYTES,
    Driver,
    Run,
    Workload,
    calls,
    pipelined,
)
from scripts.benchmark.measuring import Servers
from twinledger.client import Ledger, Operation, SignedTransaction, connect
from twinledger.client.connection.nodes import RemoteNode, endpoints_named, endpoints_of
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.client.ledger import session_of
from twinledger.client.operations import create_twin, set_property, update_twin
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import NodeEntry
from twinledger.devnet.status import leader_of
from twinledger.v1 import ledger_service_pb2
from twinledger.v1.operator_service_pb2 import TransferLeadershipRequest

NODES: Final = 3
TOOK_EFFECT: Final = (ledger_service_pb2.STAGE_COMMITTED, ledger_service_pb2.STAGE_CERTIFIED)

Supply = Callable[[int], Sequence[SignedTransaction]]
"""Signs so many new transactions."""


@dataclass(frozen=True, slots=True)
class Consortium:
    """Running nodes, and a client of their leader."""

    devnet: Devnet
    leader: NodeEntry
    client: Ledger
    followers: dict[NodeEntry, Ledger]

    @property
    def servers(self) -> Servers:
        """Their processes."""
        return Servers(self.pid(self.leader), tuple(map(self.pid, self.followers)), self.settle)

    def pid(self, node: NodeEntry) -> int:
        """Returns the process id of a node."""
        pid = self.devnet.process(node).pid
        if pid is None:
            raise RuntimeError(f"{node.name} has stopped: {self.devnet.process(node).log_tail()}")
        return pid

    async def settle(self) -> None:
        """Waits until the followers have executed what the leader has; warns of a new leader."""
        wanted = await height(stubs_of(self.client))
        for follower in self.followers.values():
            while await height(stubs_of(follower), wanted) < wanted:
                pass
        if (await self.client.status()).leader_id != self.leader.name:
            click.echo("There was an election: the load now goes to a follower.", err=True)


@asynccontextmanager
async def consortium(folder: Path) -> AsyncIterator[Consortium]:
    """Runs three new nodes in `folder`, with the twins that the benchmark writes to."""
    async with running(Devnet(create(folder, NODES, name="benchmark"))) as nodes:
        await create_twins(nodes.client)
        yield nodes


@asynccontextmanager
async def running(devnet: Devnet) -> AsyncIterator[Consortium]:
    """Runs the nodes of a devnet, and connects to each. The node of the client's member leads.

    Through another member's node the SDK first asks which paths are private, so the figures would
    depend on who wins the election.
    """
    async with AsyncExitStack() as stack:
        stack.callback(devnet.down)
        leader = leader_of(await devnet.up())
        if leader is None:
            raise LedgerError(Code.NO_LEADER)
        own = next(it for it in devnet.layout.nodes if it.member == devnet.layout.default_member)
        if leader.entry != own:
            await _hand_over(devnet, leader.entry, own)
        clients = {
            node: await stack.enter_async_context(client_of(devnet, node))
            for node in devnet.layout.nodes
        }
        yield Consortium(devnet, own, clients.pop(own), clients)


async def _hand_over(devnet: Devnet, leader: NodeEntry, successor: NodeEntry) -> None:
    layout, address = devnet.layout, leader.client_address
    admin = layout.identity(f"{leader.member}/admin")
    async with connect(address, profile=layout.profile, identity=admin, discover=False) as client:
        request = TransferLeadershipRequest(to=successor.name)
        await stubs_of(client).operator.TransferLeadership(request, timeout=PATIENCE_SECONDS)


def client_of(
    devnet: Devnet, node: NodeEntry, *, verify: bool = True
) -> AbstractAsyncContextManager[Ledger]:
    """Returns a client that talks to this node only, and trusts it as its own."""
    profile = devnet.layout.profile
    if hasattr(profile, "trust"):  # a release that --against names may lack it
        profile = replace(profile, trust=(node.member,))
    identity = devnet.layout.identity()
    return connect(
        node.client_address, profile=profile, identity=identity, discover=False, verify=verify
    )


def stubs_of(client: Ledger) -> RemoteNode:
    """Returns the generated stubs of a client's node. Their calls carry its token, and no more."""
    return session_of(client).nodes.current


@asynccontextmanager
async def stubs_at(devnet: Devnet, node: NodeEntry) -> AsyncIterator[RemoteNode]:
    """Yields the stubs of a node. Unlike a client they ask nothing first, so they suit any node."""
    layout = devnet.layout
    (endpoint,) = endpoints_named(node.name, endpoints_of(layout.profile))
    stubs = RemoteNode.at(endpoint, ReadTokens(layout.identity(), layout.chain_id))
    async with stubs.channel:
        yield stubs


async def height(stubs: RemoteNode, min_height: int = 0) -> int:
    """Returns the height that a node has executed, after waiting for `min_height`."""
    request = ledger_service_pb2.GetHeadRequest(min_height=min_height)
    return (await stubs.ledger.GetHead(request, timeout=PATIENCE_SECONDS)).height


async def create_twins(client: Ledger) -> None:
    """Creates the twins that the benchmark writes to."""
    await client.submit(*(create_twin(twin_name(each)) for each in range(KEYS)), certified=True)


def twin_name(number: int, twins: int = KEYS) -> str:
    """Returns the id of one of so many twins."""
    return f"bench-{number % twins:04}"


def update(twin_id: str) -> Operation:
    """Returns the benchmark's write: one property gets new random bytes."""
    return update_twin(twin_id, [set_property("value", os.urandom(VALUE_BYTES))])


def updates(client: Ledger, *, twins: int = KEYS, each: int = 1) -> Supply:
    """Returns a supply of transactions with `each` updates, which go to so many twins in turn."""
    operations = (update(twin_name(number, twins)) for number in itertools.count())
    return lambda count: [client.sign(*itertools.islice(operations, each)) for _ in range(count)]


def streamed(client: Ledger, supply: Supply | None = None) -> Workload:
    """Returns the workload of one SubmitStream."""
    sign = supply or updates(client)
    return lambda count: stream(client, sign(count).__getitem__)


def stream(client: Ledger, transaction: Callable[[int], SignedTransaction]) -> Driver:
    """Returns a driver that sends the transaction of each number through the SDK's pipeline."""

    async def drive(run: Run) -> None:
        number_of: dict[bytes, int] = {}

        async def send(numbers: list[int]) -> None:
            transactions = [transaction(number) for number in numbers]
            number_of.update(zip([each.id for each in transactions], numbers, strict=True))
            pipeline.add(transactions)

        async def receive() -> list[int]:
            # `receipt` raises unless the transaction took effect.
            return [number_of.pop(each.receipt.transaction_id) for each in await pipeline.take()]

        async with client.pipeline(window=run.load.in_flight) as pipeline:
            await pipelined(send, receive)(run)

    return drive


def submitted(client: Ledger) -> Workload:
    """Returns the workload of one bare Submit call for each transaction, like etcd's Put."""
    sign, submit = updates(client), stubs_of(client).ledger.Submit

    def prepare(count: int) -> Driver:
        requests = [ledger_service_pb2.SubmitRequest(transaction=each.raw) for each in sign(count)]

        async def send(number: int) -> None:
            status = (await submit(requests[number], timeout=PATIENCE_SECONDS)).status
            if status.stage not in TOOK_EFFECT:
                raise RuntimeError(f"a write was not committed: {status}")

        return calls(send)

    return prepare
