"""Under load, a mirror, its node and its database are killed. Nothing is lost or doubled."""

import asyncio
import os
import random
import signal
import time
from collections.abc import Awaitable, Callable
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cli.commands import answer
from tests.support.lengths import endurance
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.nodes.accounts import THINK_S, Accounts, load, more_acknowledged
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.postgres import DATABASES, Postgres, empty_database
from twinledger.client import connect
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet
from twinledger.mirror.database.connecting import Database

CALLERS = 4
STORM_S = endurance(full=30, soak=600)


class Storm:
    """The faults, each of which ends with everything running again."""

    def __init__(self, net: Devnet, mirror: MirrorRun, postgres: Postgres | None) -> None:
        self.net, self.mirror, self.postgres = net, mirror, postgres
        self.accounts = Accounts()

    async def writes(self) -> None:
        """Waits until the ledger has gone on."""
        await more_acknowledged(self.accounts, len(self.accounts.acknowledged) + CALLERS)

    async def catch_up(self) -> None:
        height = max(height for height, _ in self.accounts.acknowledged.values())
        await asyncio.to_thread(self.mirror.wait_for, height)

    async def kill_mirror(self) -> None:
        assert self.mirror.stop(signal.SIGKILL) == -signal.SIGKILL  # it had not ended by itself
        await self.writes()
        await asyncio.to_thread(self.mirror.start)

    async def kill_node(self) -> None:
        await self.net.kill("utility-1")
        await self.net.restart("utility-1")

    async def kill_database(self) -> None:
        if self.postgres is not None:
            await asyncio.to_thread(self.postgres.kill)
            await self.writes()
            await asyncio.to_thread(self.postgres.start)

    async def kill_all(self) -> None:
        await asyncio.gather(self.kill_mirror(), self.kill_node(), self.kill_database())

    async def outrun_mirror(self) -> None:
        """Writes more than the node keeps for a mirror that is down."""
        self.mirror.stop(signal.SIGKILL)
        layout = self.net.layout
        async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
            for _ in range(8):
                values = {f"text{number}": os.urandom(15_000).hex() for number in range(6)}
                await ledger.submit(op.create_twin(os.urandom(8).hex(), set=values))
        await asyncio.to_thread(self.mirror.start)

    async def each_once(self) -> None:
        for fault in (self.kill_database, self.kill_node, self.kill_mirror):
            await self.writes()
            await self.catch_up()
            await fault()

    async def at_random(self) -> None:
        print("seed", seed := random.randrange(1 << 32))
        chance, end = random.Random(seed), time.monotonic() + STORM_S
        kills = (self.kill_mirror, self.kill_node, self.kill_database, self.kill_all)
        for step in (self.writes, self.catch_up, self.outrun_mirror, self.writes, self.catch_up):
            await step()
        assert "catching up by executing blocks" in [
            line["message"] for line in self.mirror.logged()
        ]
        while time.monotonic() < end:
            await chance.choice([*kills, *kills, self.outrun_mirror])()
            # Often the next fault hits a mirror that is still catching up or copying.
            await asyncio.sleep(chance.expovariate(2))
            if chance.random() < 0.3:
                await self.writes()
                await self.catch_up()


def weather(
    request: pytest.FixtureRequest,
    kind: str,
    folder: Path,
    faults: Callable[[Storm], Awaitable[None]],
) -> None:
    url = empty_database(request, kind)
    postgres = request.getfixturevalue("postgres") if kind == "postgresql" else None

    async def under_load(storm: Storm) -> None:
        async with (
            connect(profile=net.layout.profile, identity=net.layout.identity()) as ledger,
            load(ledger, storm.accounts, CALLERS, think_s=THINK_S),
        ):
            await faults(storm)
            await storm.writes()
        await storm.catch_up()

    with (
        running_devnet(folder / "D", settings={"storage": {"kept_changes_mib": 1}}) as net,
        MirrorRun(net.layout, folder / "mirror", database=url) as mirror,
    ):
        storm = Storm(net, mirror, postgres)
        try:
            asyncio.run(under_load(storm))
        finally:
            if postgres is not None:
                postgres.start()
        assert mirror.stop() == 0
    assert [line for line in mirror.logged() if "traceback" in line] == []
    report = answer("mirror", "check", *mirror.where)  # offline, as the node is down now
    assert (report["findings"], report["certified_by"]) == ([], ["utility"])
    assert_each_once(url, storm.accounts)


def assert_each_once(url: str, accounts: Accounts) -> None:
    with closing(Database.open(url)) as database, database.reading(None) as connection:
        rows = connection.exec_driver_sql(
            "SELECT transaction_id, height, transaction_index FROM transactions"
            " WHERE outcome = 'COMMITTED'"
        ).all()
        total = connection.exec_driver_sql(
            "SELECT sum(number) FROM properties WHERE path = 'count'"
        ).scalar_one()
    stored = {bytes.fromhex(name): (height, index) for name, height, index in rows}
    assert len(stored) == len(rows)
    assert accounts.acknowledged.items() <= stored.items()
    assert total == len(stored.keys() & (accounts.acknowledged.keys() | accounts.unknown))


@pytest.mark.parametrize("kind", [pytest.param("sqlite", marks=pytest.mark.full), "postgresql"])
def test_a_kill_of_each_loses_nothing(request: pytest.FixtureRequest, kind: str, tmp_path: Path):
    weather(request, kind, tmp_path, Storm.each_once)


@pytest.mark.full
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("kind", DATABASES)
def test_kills_in_any_order_lose_nothing(request: pytest.FixtureRequest, kind: str, tmp_path: Path):
    weather(request, kind, tmp_path, Storm.at_random)
