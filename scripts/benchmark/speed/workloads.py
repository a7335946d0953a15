"""The workloads of this ledger, each a function from running nodes to what is sent to them.

A write puts 256 random bytes into one of a thousand twins, in turn. One process sends all writes to
the leader. A write counts when it is answered as committed, and a failed write fails the run.

    stream  transactions of one update, each signed alone, through one `SubmitStream` of the SDK
    groups  the same, with one signature for 64 transactions
    sdk     `twins.update`, which signs while the clock runs; concurrent calls are signed in groups
    submit  bare `Submit` calls through the generated stub, like etcd's Put
    fifty   streamed transactions of 50 updates; rates and CPU time count updates
    hot     as stream, but all to one twin
    mixed   `twins.update` and another client's proven `twins.get` at a follower, in turn
    proofs  `Prove` calls for a twin, which the client does not verify
    watch   as stream, with 20 watchers spread over the nodes

Each gets a new ledger, so that none pays for the history that another has left.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from scripts.benchmark.load import KEYS, PATIENCE_SECONDS, VALUE_BYTES, Driver, Run, Workload, calls
from scripts.benchmark.systems import ledger
from scripts.benchmark.systems.ledger import Consortium, twin_name
from twinledger.client import Ledger, SignedTransaction, proofs
from twinledger.v1 import twin_service_pb2

WATCHERS: Final = 20
_FIFTY: Final = 50


@dataclass(frozen=True, slots=True)
class Kind:
    """One workload of this ledger.

    Attributes:
        on: Returns the workload for running nodes.
        in_flight: The requests in flight of its runs, unless the user names others.
        updates_each: The updates in one request.
    """

    on: Callable[[Consortium], Workload]
    in_flight: tuple[int, ...] = (256,)
    updates_each: int = 1


def _streamed(*, twins: int = KEYS, each: int = 1) -> Callable[[Consortium], Workload]:
    return lambda nodes: ledger.streamed(
        nodes.client, ledger.updates(nodes.client, twins=twins, each=each)
    )


def _groups(nodes: Consortium) -> Workload:
    def supply(count: int) -> list[SignedTransaction]:
        return nodes.client.sign_many([ledger.update(twin_name(each)) for each in range(count)])

    return ledger.streamed(nodes.client, supply)


def _update(client: Ledger, number: int) -> Awaitable[object]:
    return client.twins.update(twin_name(number), set={"value": os.urandom(VALUE_BYTES)})


def _sdk(nodes: Consortium) -> Workload:
    return lambda _: calls(lambda number: _update(nodes.client, number))


def _mixed(nodes: Consortium) -> Workload:
    """Reads at a follower, with a client that did not write and so waits for no write."""
    reader, *_ = nodes.followers.values()

    def send(number: int) -> Awaitable[object]:
        if number % 2:
            return reader.twins.get(twin_name(number // 2))
        return _update(nodes.client, number // 2)

    return lambda _: calls(send)


def _proofs(nodes: Consortium) -> Workload:
    """Does not verify the proofs: `scripts/bench proofs` measures that."""
    prove = ledger.stubs_of(nodes.client).ledger.Prove
    requests = [proofs.twin(twin_name(number)).to_message(0) for number in range(KEYS)]
    return lambda _: calls(lambda n: prove(requests[n % len(requests)], timeout=PATIENCE_SECONDS))


def _watched(nodes: Consortium) -> Workload:
    """Spreads the watchers over the nodes. A run lasts until each has received every update."""
    clients, writes = [nodes.client, *nodes.followers.values()], ledger.streamed(nodes.client)

    async def watch(client: Ledger, after: int, counts: asyncio.Queue[int]) -> None:
        cursor = twin_service_pb2.Cursor(height=after, index=2**32 - 1)
        request = twin_service_pb2.WatchRequest(after=cursor)
        async for response in ledger.stubs_of(client).twins.Watch(request):
            counts.put_nowait(len(response.updates))

    def prepare(count: int) -> Driver:
        write = writes(count)

        async def drive(run: Run) -> None:
            after, counts = await ledger.height(ledger.stubs_of(nodes.client)), asyncio.Queue[int]()
            async with asyncio.TaskGroup() as tasks:
                watchers = [
                    tasks.create_task(watch(clients[number % len(clients)], after, counts))
                    for number in range(WATCHERS)
                ]
                await write(run)
                missing = WATCHERS * len(run.result().latencies)
                while missing > 0:
                    missing -= await asyncio.wait_for(counts.get(), PATIENCE_SECONDS)
                run.extend()
                for watcher in watchers:
                    watcher.cancel()

        return drive

    return prepare


KINDS: Final = {
    "stream": Kind(_streamed(), (256, 1024)),
    "groups": Kind(_groups, (256, 1024)),
    "sdk": Kind(_sdk, (1, 256)),
    "submit": Kind(lambda nodes: ledger.submitted(nodes.client), (1, 256)),
    "fifty": Kind(_streamed(each=_FIFTY), (40,), _FIFTY),
    "hot": Kind(_streamed(twins=1)),
    "mixed": Kind(_mixed, (64,)),
    "proofs": Kind(_proofs, (16,)),
    "watch": Kind(_watched),
}
