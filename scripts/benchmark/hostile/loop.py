"""Measures how long single calls block a node's event loop, which also runs consensus.

    scripts/bench hostile

A node is filled with data that makes reads and writes expensive, and then gets each call once or a
few times. An election begins when a leader has been silent for 300 ms.

A callback is measured in CPU time, and a turn (one iteration of the loop) in wall time. A turn
includes the time of other threads and processes, so it is meaningful only on a quiet machine.
"""

import asyncio
import json
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from operator import itemgetter
from pathlib import Path
from typing import Any, Final

import click
import grpc.aio

from scripts.benchmark.hostile import crowd
from scripts.benchmark.hostile.held_node import TURNS
from scripts.benchmark.load import Measurement, closed_loop
from twinledger.client import Identity, Ledger, connect
from twinledger.client.connection.read_tokens import ReadTokens, TokenChannel
from twinledger.client.operations import (
    Operation,
    admit_identity,
    create_twin,
    put_rule,
    relate,
    rule,
    set_property,
    update_twin,
)
from twinledger.consensus import Append, Entry, EntryKind, Index, NodeId, Term, make_entry
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.nodes import Node
from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.server.ordering.forwarding import FORWARD_BYTES
from twinledger.server.peers.consensus_wire import encode
from twinledger.system.credentials.channels import open_channel
from twinledger.system.credentials.node_keys import NodeKeys
from twinledger.v1 import ledger_service_pb2 as ledger_pb
from twinledger.v1 import peer_service_pb2 as peer_pb
from twinledger.v1 import twin_service_pb2 as twin_pb
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub
from twinledger.v1.peer_service_pb2_grpc import PeerServiceStub
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

GOAL_MS: Final = 20
_PROGRAM: Final = ("-m", "scripts.benchmark.hostile.held_node")
_RELATED: Final = DEFAULT_LIMITS.max_relationships
_WITH_POLICIES: Final = 150
_AT_ONCE: Final = 1_000
_FILLING: Final = 500
"""Operations in a transaction."""
_WATCHERS: Final = 100
_CROWD_S: Final = 4.0
_SETTLING_S: Final = 0.3
_TAKING_S: Final = 1.0
_LARGE_BYTES: Final = DEFAULT_LIMITS.max_transaction_bytes
_TERM: Final = Term(50)

Call = Callable[[], Awaitable[object]]


@dataclass(frozen=True, slots=True)
class Held:
    """How long the loop was blocked while a call was served.

    Attributes:
        name: The call.
        seconds: The time until it was answered.
        callback_ms: The CPU time of the longest callback.
        turn_ms: The longest turn of the loop, during which no socket was polled.
        what: The name of the longest callback.
    """

    name: str
    seconds: float
    callback_ms: float
    turn_ms: float
    what: str


@click.command()
def main() -> None:
    """Prints how long each call blocks the loop, and the latency of others' writes under load."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        rows, crowds = asyncio.run(measure(Path(folder) / "ledger"))
    click.echo(f"\nHow long one call holds the event loop (goal: under {GOAL_MS} ms)\n")
    click.echo("| call | answered, ms | longest callback, ms | longest turn, ms |")
    click.echo("|---|--:|--:|--:|")
    for row in rows:
        click.echo(
            f"| {row.name} | {row.seconds * 1000:,.0f} | {row.callback_ms:.1f} "
            f"| {row.turn_ms:.1f} |"
        )
    click.echo("\nHow long a write of one member takes while one identity of another asks for\n")
    click.echo("| | p50, ms | p99, ms | elections |\n|---|--:|--:|--:|")
    for kind, (writes, elections) in crowds.items():
        middle, late = (writes.percentile(share) * 1000 for share in (0.5, 0.99))
        click.echo(f"| {kind} | {middle:.0f} | {late:.0f} | {elections} |")


async def measure(folder: Path) -> tuple[list[Held], dict[str, tuple[Measurement, int]]]:
    """Makes every call to one node of a consortium of three, in which one member is hostile."""
    layout = create(folder, 3, name="loop")
    # The third node never runs: the benchmark uses its key to act as the hostile member.
    devnet = Devnet(replace(layout, nodes=layout.nodes[:2]))
    measured, hostile = layout.nodes[0], layout.nodes[2]
    process = devnet.process(measured)
    process.start(_PROGRAM)
    try:
        await devnet.up()
        reader = await _fill(layout, measured)
        crowds = {kind: await _write_beside(layout, measured, kind) for kind in crowd.KINDS}
        turns = process.folder / TURNS
        if not turns.stat().st_size:
            raise RuntimeError("the node recorded no turn of its loop, so nothing is measured")
        rows = list[Held]()
        async for name, call in _calls(layout, measured, hostile, reader):
            rows.append(await _measured(name, call, turns))
            click.echo(f"{name}: {rows[-1].turn_ms:.1f} ms in {rows[-1].what[:160]}", err=True)
        return rows, crowds
    finally:
        devnet.down()


async def _write_beside(layout: Layout, node: NodeEntry, kind: str) -> tuple[Measurement, int]:
    """Writes sequentially while a separate process makes many calls.

    Returns:
        How long the writes took, and how often the leader changed.
    """
    program = ("-m", "scripts.benchmark.hostile.crowd", str(layout.path), kind)
    process = await asyncio.create_subprocess_exec(sys.executable, *program)
    writer = layout.identity(f"{layout.members[1]}/admin")
    try:
        async with _connect(layout, node, writer) as ledger:
            twin = f"written-{list(crowd.KINDS).index(kind)}"
            await ledger.submit(create_twin(twin))

            async def write(number: int) -> None:
                await ledger.submit(update_twin(twin, [set_property("a", number)]))

            term = (await ledger.status()).term
            writes = await closed_loop(write, 1, _CROWD_S, 2.0)
            return writes, (await ledger.status()).term - term
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


async def _measured(name: str, call: Call, turns: Path) -> Held:
    began_s = time.time()
    await call()
    taken_s = time.time() - began_s
    await asyncio.sleep(_SETTLING_S)
    text = await asyncio.to_thread(turns.read_text, encoding="utf-8")
    lines = [line for line in map(json.loads, text.splitlines()) if line["at_s"] >= began_s]
    nothing: dict[str, Any] = {"callback_s": 0.0, "what": ""}
    longest = max(lines, key=itemgetter("callback_s"), default=nothing)
    turn_s = max((line["turn_s"] for line in lines), default=0.0)
    return Held(name, taken_s, longest["callback_s"] * 1000, turn_s * 1000, longest["what"])


def _connect(layout: Layout, node: NodeEntry, identity: Identity) -> Any:
    profile = replace(layout.profile, trust=(node.member,))
    return connect(node.client_address, profile=profile, identity=identity, discover=False)


async def _fill(layout: Layout, node: NodeEntry) -> Identity:
    """Creates twins that are expensive to read, and returns an identity that sees almost none."""
    outsider = Identity.generate(f"{layout.members[1]}/device")
    async with _connect(layout, node, layout.identity(f"{layout.members[1]}/admin")) as ledger:
        await ledger.submit(admit_identity(outsider.name, outsider.key.public_key, Role.DEVICE))
    async with _connect(layout, node, layout.identity()) as ledger:
        number = DEFAULT_LIMITS.max_properties
        changes = [set_property(f"p{each:04}", each) for each in range(number)]
        await ledger.submit(create_twin("big", changes))
        await _submit_all(ledger, (create_twin(_twin(each)) for each in range(_RELATED)))
        await _submit_all(ledger, (relate("big", "feeds", _twin(each)) for each in range(_RELATED)))
        await _submit_all(ledger, _policies(outsider.name))
        reads_big = rule(f"identity:{outsider.name}", [Permission.READ])
        await ledger.submit(put_rule("big", reads_big))
    return outsider


def _record(layout: Layout, node: NodeEntry) -> Node:
    """Returns a node's record from the genesis file."""
    members = Genesis.parse(layout.genesis.read_bytes()).members
    return next(each for member in members for each in member.nodes if each.node_id == node.name)


def _twin(number: int) -> str:
    return f"small-{number:05}"


def _policies(but: str) -> Iterator[Operation]:
    """Yields operations that fill policies with rules for identities that do not exist."""
    for twin in range(_WITH_POLICIES):
        for number in range(DEFAULT_LIMITS.max_policy_rules):
            subject = f"identity:{but}x{number}"
            yield put_rule(_twin(twin), rule(subject, [Permission.READ], path="reported/a"))


async def _submit_all(ledger: Ledger, operations: Iterator[Operation]) -> None:
    every = list(operations)
    for begin in range(0, len(every), _FILLING):
        await ledger.submit(*every[begin : begin + _FILLING])


async def _calls(
    layout: Layout, node: NodeEntry, hostile: NodeEntry, outsider: Identity
) -> AsyncIterator[tuple[str, Call]]:
    certificate = _record(layout, node).certificates[0].der
    admin = layout.identity()
    async with (
        open_channel(node.client_address, certificate) as channel,
        _connect(layout, node, admin) as ledger,
    ):

        def calling(identity: Identity) -> Any:
            return TokenChannel(channel, node.name, ReadTokens(identity, layout.chain_id))

        twins: Any = TwinServiceStub(calling(admin))
        hidden: Any = TwinServiceStub(calling(outsider))
        writes: Any = LedgerServiceStub(calling(admin))
        yield "nothing", lambda: asyncio.sleep(1.0)
        big = twin_pb.GetTwinRequest(twin_id="big")
        yield "GetTwin, as an admin", lambda: twins.GetTwin(big)
        yield "GetTwin, as a stranger's device", lambda: hidden.GetTwin(big)
        history = twin_pb.GetHistoryRequest(twin_id="big", page_size=1000)
        yield "GetHistory", lambda: twins.GetHistory(history)
        listing = twin_pb.ListTwinsRequest(page_size=1000)
        yield "ListTwins over full policies", lambda: hidden.ListTwins(listing)
        trace = twin_pb.TraceRequest(twin_id="big", direction=twin_pb.DIRECTION_DOWNSTREAM)
        yield "Trace", lambda: twins.Trace(trace)
        yield "Trace, as a stranger's device", lambda: hidden.Trace(trace)
        passport = ledger_pb.ProveRequest(history=ledger_pb.HistoryClaim(twin_id="big"))
        yield "Prove a passport", lambda: writes.Prove(passport)
        yield "Submit 256 KiB with a wrong signature", _refused(writes, _badly_signed(ledger))
        small = [_update(ledger, number) for number in range(_AT_ONCE)]
        yield "SubmitStream of 1,000", lambda: _streamed(writes, small)
        yield "SubmitStream of 1,000, again", lambda: _streamed(writes, small)
        height = (await _streamed(writes, small[-1:]))[0].status.receipt.height
        block = ledger_pb.GetBlockRequest(height=height)
        yield "GetBlock of a full block", lambda: writes.GetBlock(block)
        yield f"{_WATCHERS} watches from block 0", lambda: _watch(twins, height)
        async for each in _peer_calls(layout, node, hostile, ledger):
            yield each


def _update(ledger: Ledger, number: int) -> bytes:
    return ledger.sign(update_twin(_twin(number), [set_property("a", number)])).raw


def _badly_signed(ledger: Ledger) -> bytes:
    """Returns a maximum-size transaction of many small changes, with a wrong signature."""
    changes = [set_property(f"p{number}", number % 100) for number in range(13_000)]
    raw = ledger.sign(update_twin("big", changes)).raw
    return raw[:-1] + bytes([raw[-1] ^ 1])


async def _streamed(writes: Any, raws: list[bytes]) -> list[ledger_pb.SubmitResult]:
    """Submits transactions in one message of a stream, and returns their results."""
    call = writes.SubmitStream(iter([ledger_pb.SubmitStreamRequest(transactions=raws)]))
    return [result async for response in call for result in response.results]


def _refused(writes: Any, raw: bytes) -> Call:
    async def call() -> None:
        with suppress(grpc.aio.AioRpcError):
            await writes.Submit(ledger_pb.SubmitRequest(transaction=raw))

    return call


async def _watch(twins: Any, until: int) -> None:
    """Runs many concurrent watches from the first block."""

    async def one() -> None:
        stream = twins.Watch(twin_pb.WatchRequest(after=twin_pb.Cursor(height=0, index=0)))
        async for response in stream:
            if response.cursor.height >= until:
                break
        stream.cancel()

    await asyncio.gather(*(one() for _ in range(_WATCHERS)))


async def _peer_calls(
    layout: Layout, node: NodeEntry, hostile: NodeEntry, ledger: Ledger
) -> AsyncIterator[tuple[str, Call]]:
    """Yields the calls that are made as another member's node."""
    keys = NodeKeys.load(layout.node_folder(hostile) / "keys", _record(layout, hostile))
    certificate = _record(layout, node).certificates[0].der
    hello = peer_pb.PeerHello(node_id=hostile.name, chain_id=layout.chain_id, protocol_version=1)
    async with open_channel(node.peer_address, certificate, keys.transports[0]) as channel:
        peer: Any = PeerServiceStub(channel)
        large = [_large(ledger, number) for number in range(FORWARD_BYTES // _LARGE_BYTES)]
        for name, raws in (
            ("ForwardTransactions of 4 MiB", large),
            ("ForwardTransactions of 1,000", [_update(ledger, each) for each in range(_AT_ONCE)]),
        ):
            request = peer_pb.ForwardTransactionsRequest(hello=hello, transactions=raws)
            yield name, partial(peer.ForwardTransactions, request)
        height = (await ledger.head()).height
        ends = NodeId(hostile.name), NodeId(node.name)
        for name, count in (("Append of 4 MiB", 2), ("Append of 4 MiB in 1,000 entries", 1000)):
            payload = _block(large, (4 << 20) // count)
            entries = list[Entry]()
            for number in range(count):
                previous_hash = entries[-1].hash if entries else bytes(32)
                index = Index(height + 1 + number)
                entries.append(make_entry(previous_hash, index, _TERM, EntryKind.BLOCK, payload))
            append = Append(
                *ends, _TERM, Index(height), Term(1), bytes(32), tuple(entries), Index(0)
            )
            yield name, partial(_exchange, peer, hello, append)


def _large(ledger: Ledger, number: int) -> bytes:
    """Returns a transaction of nearly the maximum size."""
    value = bytes(_LARGE_BYTES - 1024)
    return ledger.sign(update_twin(_twin(number), [set_property("large", value)])).raw


def _block(transactions: Sequence[bytes], size: int) -> bytes:
    """Returns a block of about `size` bytes."""
    body = BlockBody(time.time_ns() // 1000, tuple(transactions)).encode()
    return (body * (size // len(body) + 1))[:size] if size < len(body) else body + body


async def _exchange(peer: Any, hello: peer_pb.PeerHello, append: Append) -> None:
    """Sends an Append as a leader, and gives the node time to process it."""

    async def requests() -> AsyncIterator[peer_pb.ExchangeRequest]:
        yield peer_pb.ExchangeRequest(hello=hello)
        batch = peer_pb.ConsensusBatch(messages=[encode(append)])
        yield peer_pb.ExchangeRequest(consensus=batch)
        await asyncio.sleep(_TAKING_S)

    with suppress(grpc.aio.AioRpcError):
        async for _ in peer.Exchange(requests()):
            pass
