"""Three nodes of this ledger, and the two means of sending them signed transactions.

Transactions are signed before the clock starts, because in practice many devices sign them, not the
machine that orders them. Every node checks every signature while the clock runs.
"""

import asyncio
import itertools
import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from scripts.benchmark.load import KEYS, VALUE_BYTES, Driver, Run, Workload, calls
from scripts.benchmark.measuring import Servers
from twinledger.client import Ledger, Operation, SignedTransaction, connect
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.ledger import session_of
from twinledger.client.operations import create_twin, set_property, update_twin
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import NodeEntry
from twinledger.devnet.status import leader_of
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1 import ledger_service_pb2

NODES: Final = 3
CALL_SECONDS: Final = 60.0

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
        """Waits until the followers have executed all that the leader has."""
        wanted = await height(self.client)
        for follower in self.followers.values():
            while await height(follower, wanted) < wanted:
                pass


@asynccontextmanager
async def consortium(folder: Path) -> AsyncIterator[Consortium]:
    """Runs three new nodes in `folder`, with the twins that the benchmark writes to."""
    async with running(Devnet(create(folder, NODES, name="benchmark"))) as nodes:
        await create_twins(nodes.client)
        yield nodes


@asynccontextmanager
async def running(devnet: Devnet) -> AsyncIterator[Consortium]:
    """Runs the nodes of a devnet, and connects to each."""
    async with AsyncExitStack() as stack:
        stack.callback(devnet.down)
        leader = leader_of(await devnet.up())
        if leader is None:
            raise LedgerError(Code.NO_LEADER)
        clients = {
            node: await stack.enter_async_context(client_of(devnet, node))
            for node in devnet.layout.nodes
        }
        yield Consortium(devnet, leader.entry, clients.pop(leader.entry), clients)


def client_of(devnet: Devnet, node: NodeEntry) -> AbstractAsyncContextManager[Ledger]:
    """Returns a client that talks to this node only."""
    profile, identity = devnet.layout.profile, devnet.layout.identity()
    return connect(node.client_address, profile=profile, identity=identity, discover=False)


def stubs_of(client: Ledger) -> RemoteNode:
    """Returns the generated stubs of a client's node. Their calls carry its token, and no more."""
    return session_of(client).nodes.current


async def height(client: Ledger, min_height: int = 0) -> int:
    """Returns the height that a client's node has executed, after waiting for `min_height`."""
    request = ledger_service_pb2.GetHeadRequest(min_height=min_height)
    return (await stubs_of(client).ledger.GetHead(request, timeout=CALL_SECONDS)).height


async def create_twins(client: Ledger) -> None:
    """Creates the twins that the benchmark writes to."""
    await client.submit(*(create_twin(twin_name(number)) for number in range(KEYS)))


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
    """Returns the workload of one SubmitStream, driven by the SDK's pipeline."""
    sign = supply or updates(client)
    return lambda count: stream(client, sign(count))


def stream(client: Ledger, transactions: Sequence[SignedTransaction]) -> Driver:
    """Returns the driver that sends these transactions through the SDK's pipeline."""

    async def drive(run: Run) -> None:
        due_at: dict[bytes, float] = {}

        async def feed() -> None:
            while True:
                await pipeline.wait_room()
                if not (request := run.take()):
                    return pipeline.end()
                number, due = request
                await run.wait_until(due)
                due_at[transactions[number].id] = due
                pipeline.add([transactions[number]])

        async with (
            client.pipeline(window=run.load.in_flight) as pipeline,
            asyncio.TaskGroup() as tasks,
        ):
            tasks.create_task(feed())
            while results := await pipeline.take():
                for result in results:
                    if not result.receipt.committed:
                        raise RuntimeError(f"a write was rejected: {result.receipt.outcome}")
                    run.answered(due_at.pop(result.transaction.id))

    return drive


def submitted(client: Ledger) -> Workload:
    """Returns the workload of one bare Submit call for each transaction, like etcd's Put."""
    sign, submit = updates(client), stubs_of(client).ledger.Submit

    def prepare(count: int) -> Driver:
        requests = [ledger_service_pb2.SubmitRequest(transaction=each.raw) for each in sign(count)]

        async def send(number: int) -> None:
            status = (await submit(requests[number], timeout=CALL_SECONDS)).status
            if status.stage != ledger_service_pb2.STAGE_COMMITTED:
                raise RuntimeError(f"a write was not committed: {status}")

        return calls(send)

    return prepare
