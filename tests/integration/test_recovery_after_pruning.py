"""All nodes are lost, and the members go on from the backup of one that had pruned its blocks."""

import asyncio
import shutil
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from scripts.benchmark.chain import BLOCK_US, Chain, admin_of
from tests.support.cli.commands import answer
from tests.support.nodes.joining import (
    eventually,
    folder_for,
    make_join,
    member_with_keys,
    with_the_chain_of,
)
from twinledger.client import Identity, Profile
from twinledger.devnet.process import NodeProcess

MEMBERS = ("utility", "maker")
SETTINGS = "snapshot_every = 20\nkeep_blocks = 1"


@pytest.fixture
def backup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The backup of a running node that has pruned. Beside it, only the admins' keys are left."""
    monkeypatch.setattr("twinledger.server.storage.snapshots.format.TRAILING", 2)
    lost, profile = tmp_path / "lost", tmp_path / "lost" / "profile.toml"
    lost.mkdir()
    members = [member_with_keys(lost / name, name) for name in MEMBERS]
    made = Chain.create(lost / "made", members=members, lifetime_us=5 * BLOCK_US)
    made.grow(30)
    made.close()
    runners = [folder_for(lost / name, name, made, members, SETTINGS) for name in MEMBERS]
    for name, admin in zip(MEMBERS, map(admin_of, MEMBERS), strict=True):
        Identity(admin.identity, admin.key).save(tmp_path / f"{name}.admin.key")
    replace(Profile.of_genesis(made.genesis), key=tmp_path / "utility.admin.key").save(profile)
    back_up = ("node", "backup", "--node", "utility-1", "--profile", profile, tmp_path / "backup")

    async def story() -> None:
        await asyncio.gather(*(with_the_chain_of(r, lost / "made").start() for r in runners))
        try:
            stores = runners[0].live.resources.stores
            await eventually(lambda: stores.log.oldest > 20 and stores.heads.newest is not None)
            await asyncio.to_thread(answer, *back_up)
        finally:
            await asyncio.gather(*(runner.stop() for runner in runners))

    asyncio.run(story())
    shutil.rmtree(lost)
    return tmp_path / "backup"


@pytest.fixture
def fresh(tmp_path: Path) -> Iterator[list[NodeProcess]]:
    """The members' fresh nodes, which are killed after the test."""
    nodes = [NodeProcess(tmp_path / member) for member in MEMBERS]
    yield nodes
    for node in nodes:
        node.end(time.monotonic())


@pytest.mark.full
def test_the_members_recover_from_the_backup_of_a_node_that_has_pruned(
    backup: Path, fresh: list[NodeProcess], tmp_path: Path
) -> None:
    """One fresh node begins with the backup's snapshot, and the other fetches it from that one."""
    recover, data = ("consortium", "recover"), ("--data", backup)
    file, statement, profile = (tmp_path / name for name in ("recovery", "statement", "profile"))
    key = ("--key", tmp_path / "utility.admin.key")
    answer(*recover, "statement", *data, *key, "--out", statement)
    joins = [word for name in MEMBERS for word in ("--join", make_join(name, tmp_path, tmp_path))]
    chain = answer(*recover, "draft", file, *data, "--statement", statement, *joins)["chain_id"]
    for name in MEMBERS:
        answer(*recover, "sign", file, "--key", tmp_path / f"{name}.admin.key")
    for node, given in zip(fresh, (data, ("--no-content",)), strict=True):
        genesis = ("--genesis", backup / "genesis.json")
        answer(*recover, "apply", file, "--dir", node.folder, *genesis, *given)
        node.start()
    answer(*recover, "profile", file, "--out", profile, *key)

    def writes_and_proves(name: str) -> None:
        proof, where = tmp_path / f"{name}.proof", ("--profile", profile, "--timeout", 120)
        update = '{"operation": "update", "twin": "pump-7", "set": {"flow": 1.0}}'
        answer("tx", "submit", "-", "--receipt", proof, "--node", "maker-2", *where, text=update)
        proven = answer("verify", proof, "--chain-id", chain)
        assert proven["head"]["origin"] == f"twinledger/{chain}/epoch-1"

    writes_and_proves("first")
    for node in fresh:
        node.kill()
        node.start()
    writes_and_proves("restarted")
