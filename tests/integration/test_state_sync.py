"""A node that is new or far behind catches up from a snapshot, and then serves like the others."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
import pytest

from scripts.benchmark.chain import ADMIN, Chain
from tests.support.certificates.transport_keys import channel
from tests.support.lengths import endurance
from tests.support.nodes.calling import calling_as
from tests.support.nodes.joining import (
    Runner,
    eventually,
    folder_for,
    member_with_keys,
    with_the_chain_of,
)
from tests.support.nodes.single_node import code_of
from twinledger.client import Identity
from twinledger.client import operations as op
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.transaction import sign
from twinledger.server.resources import Resources
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.v1 import ledger_service_pb2 as pb
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub

EVERY = 500


@asynccontextmanager
async def consortium(
    tmp_path: Path, blocks: int, extra: str = f"snapshot_every = {EVERY}"
) -> AsyncIterator[tuple[Runner, Runner, Runner, Chain]]:
    """Two nodes with a chain, running, and one that has never started."""
    names = ("utility", "maker", "late")
    members = [member_with_keys(tmp_path / name, name) for name in names]
    chain = Chain.create(tmp_path / "made", members=members)
    chain.grow(blocks)
    chain.close()
    first, second, late = (
        folder_for(tmp_path / name, name, chain, members, extra) for name in names
    )
    running = [with_the_chain_of(runner, tmp_path / "made") for runner in (first, second)]
    await asyncio.gather(*(runner.start() for runner in running))
    try:
        await eventually(lambda: any(r.live.components.replica.leads for r in running))
        yield first, second, late, chain
    finally:
        await asyncio.gather(*(runner.stop() for runner in (first, second, late)))


async def synced(late: Runner, others: list[Runner]) -> None:
    """Starts a node once all others offer a snapshot: a leader without one sends its whole log."""
    await eventually(lambda: all(r.live.resources.stores.log.first_index() > 1 for r in others))
    await late.start()
    await eventually(lambda: late.lives == 2, 240)
    await eventually(lambda: late.height >= min(r.height for r in others), 120)


def check_proofs(late: Runner, other: Runner) -> None:
    """Checks that at a common height both nodes give the same proofs, byte for byte."""
    chains = [runner.live.resources.stores.chain for runner in (late, other)]
    height = min(runner.height for runner in (late, other))
    here, there = (ChainProofs(chain) for chain in chains)
    for key, _ in chains[1].scan(b"twin/"):
        twin = TwinId(key[5:].decode())
        assert here.twin(twin, height) == there.twin(twin, height)
        assert chains[0].updates(twin, 0, 10_000) == chains[1].updates(twin, 0, 10_000)
    assert here.state(b"twin/nothing", height) == there.state(b"twin/nothing", height)
    size = height + 1
    for old in range(0, height, 97):
        assert here.inclusion(old, size) == there.inclusion(old, size)
        assert here.consistency(old + 1, size) == there.consistency(old + 1, size)
        assert chains[0].header_bytes(old) == chains[1].header_bytes(old)


async def story_of_a_new_node(tmp_path: Path, blocks: int) -> None:
    async with consortium(tmp_path, blocks) as (first, second, late, chain):
        await synced(late, [first, second])
        log = late.live.resources.stores.log
        assert log.oldest > EVERY, "it began at a snapshot and not at genesis"
        await eventually(lambda: late.height == first.height)
        await eventually(lambda: not late.live.ports.health.reasons())
        check_proofs(late, first)
        await serves(late, chain, log.oldest)


async def serves(late: Runner, chain: Chain, oldest: int) -> None:
    """Checks that it accepts a transaction, knows the old ones, and reports pruned data."""
    await asyncio.to_thread(check_service, late.live.resources, chain, oldest)


def check_service(resources: Resources, chain: Chain, oldest: int) -> None:
    presented = resources.keys.transports[0].certificate
    with channel(resources.configuration.listen.client, presented) as bare:
        admin = Identity(ADMIN.identity, ADMIN.key)
        node_id = resources.folder.node_id
        ledger = LedgerServiceStub(calling_as(admin, chain.genesis.chain_id, node_id, bare))
        raw = sign(
            chain.genesis.chain_id,
            [ADMIN],
            [op.create_twin("new")],
            time.time_ns() // 1000 + 30_000_000,
            bytes(16),
        )
        status = ledger.Submit(pb.SubmitRequest(transaction=raw), timeout=60).status
        assert status.receipt.outcome == "COMMITTED"
        with pytest.raises(grpc.RpcError) as raised:
            ledger.GetBlock(pb.GetBlockRequest(height=5), timeout=60)
        assert code_of(raised.value) == "PRUNED"
        response = ledger.GetBlock(pb.GetBlockRequest(height=oldest), timeout=60)
        assert response.block.header


def test_a_new_node_joins_by_a_snapshot_and_proves_what_the_others_prove(tmp_path: Path) -> None:
    asyncio.run(story_of_a_new_node(tmp_path, 1600))


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_a_new_node_joins_a_long_chain(tmp_path: Path) -> None:
    asyncio.run(story_of_a_new_node(tmp_path, endurance(full=3_100, soak=20_000)))
