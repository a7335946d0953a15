"""A batcher records every sample once and in order while its leaders are killed."""

import asyncio
from pathlib import Path

import pytest

from tests.integration.accounts import WITHIN_S, one_leader
from twinledger.client import Samples, connect
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create

EIGHT_US = 1_700_035_200_000_000


@pytest.mark.full
def test_killed_leaders_lose_and_double_no_sample(tmp_path: Path) -> None:
    devnet = Devnet(create(tmp_path / "devnet", 3))
    try:
        asyncio.run(record_while_killing(devnet))
    finally:
        devnet.down()


async def kill_leaders(devnet: Devnet) -> None:
    for _ in range(2):
        leader = await one_leader(devnet.layout)
        await devnet.kill(leader)
        await devnet.restart(leader)


async def record_while_killing(devnet: Devnet) -> None:
    await devnet.up()
    layout, count = devnet.layout, 0
    async with connect(
        profile=layout.profile, identity=layout.identity(), timeout_seconds=WITHIN_S
    ) as ledger:
        await ledger.twins.create("pump-7")
        killing = asyncio.create_task(kill_leaders(devnet))
        async with ledger.twins.batcher(max_samples=50) as batcher:
            while not killing.done():
                await batcher.add("pump-7", "count", count, EIGHT_US + count)
                count += 1
        await killing
        expected = Samples(range(EIGHT_US, EIGHT_US + count), range(count))
        assert await ledger.twins.samples("pump-7", "count") == expected
