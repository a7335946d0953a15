"""A running node prunes only what the archive in its configuration has confirmed."""

import asyncio
from pathlib import Path

import pytest

from scripts.benchmark.chain import ADMIN, BLOCK_US, Chain
from tests.support.nodes.joining import (
    eventually,
    folder_for,
    member_with_keys,
    with_the_chain_of,
)
from twinledger.client import Identity, Profile, connect
from twinledger.mirror.following.streams import confirm_archived

SETTINGS = f'snapshot_every = 100\nkeep_blocks = 1\narchive = "{ADMIN.identity}"'


def test_pruning_waits_for_a_confirmation_and_the_status_says_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("twinledger.server.storage.snapshots.format.TRAILING", 10)
    member = member_with_keys(tmp_path / "utility", "utility")
    made = Chain.create(tmp_path / "made", members=[member], lifetime_us=20 * BLOCK_US)
    made.grow(120)
    made.close()
    runner = folder_for(tmp_path / "utility", "utility", made, [member], SETTINGS)
    with_the_chain_of(runner, tmp_path / "made")

    async def story() -> None:
        await runner.start()
        try:
            stores, admin = runner.live.resources.stores, Identity(ADMIN.identity, ADMIN.key)
            await eventually(lambda: bool(runner.live.components.archive.warnings()))
            async with connect(profile=Profile.of_genesis(made.genesis), identity=admin) as ledger:
                status = await ledger.node("utility-1").status()
                assert any("waits for the archive utility/admin" in w for w in status.warnings)
                assert stores.log.oldest == 1
                assert await confirm_archived(ledger, stores.chain.header(30))
            await eventually(lambda: stores.log.oldest > 1)
            assert stores.log.oldest == 31
        finally:
            await runner.stop()

    asyncio.run(story())
