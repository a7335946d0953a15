"""Samples and commands each arrive once and in order while leaders are killed and paused."""

import asyncio
import os
import signal
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.support.nodes.accounts import POLL_S, WITHIN_S, one_leader
from tests.support.nodes.devnets import new_devnet
from twinledger.client import Identity, Ledger, Role, Samples, connect
from twinledger.core.ledger.limits import HOUR_US
from twinledger.devnet.control import Devnet

EIGHT_US = 1_700_035_200_000_000


@pytest.mark.full
def test_killed_and_paused_leaders_lose_and_double_no_sample_and_no_command(tmp_path: Path) -> None:
    with new_devnet(tmp_path / "devnet", 3) as devnet:
        asyncio.run(work_through_faults(devnet))


@dataclass
class Work:
    """A device that records a counter and doubles the numbers that an operator sends to it."""

    operator: Ledger
    device: Ledger
    samples: int = 0
    results: list[object] = field(default_factory=list)
    carried_out: list[object] = field(default_factory=list)
    ending: bool = False

    async def record(self) -> None:
        async with self.device.twins.batcher(max_samples=50) as batcher:
            while not self.ending:
                await batcher.add("pump-7", "count", self.samples, EIGHT_US + self.samples)
                self.samples += 1

    async def ask(self) -> None:
        while not self.ending:
            outcome = await self.operator.twins.command(
                "pump-7", "double", len(self.results), within_seconds=3_600
            )
            self.results.append(outcome.result)

    async def serve(self) -> None:
        async for request in self.device.twins.commands("pump-7"):
            self.carried_out.append(request.value)
            assert isinstance(request.value, int)
            await self.device.twins.answer(request, 2 * request.value)

    async def goes_on(self) -> None:
        """Returns when samples and a whole command that began after this call have gone through."""
        samples, results = self.samples + 150, len(self.results) + 2
        async with asyncio.timeout(WITHIN_S):
            while self.samples < samples or len(self.results) < results:  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)


async def cause_faults(devnet: Devnet, work: Work) -> None:
    await work.goes_on()
    for _ in range(2):
        leader = await one_leader(devnet.layout)
        await devnet.kill(leader)
        await work.goes_on()
        await devnet.restart(leader)
    pid = devnet.process(devnet.layout.node(await one_leader(devnet.layout))).pid
    assert pid is not None
    os.kill(pid, signal.SIGSTOP)
    try:
        await work.goes_on()
    finally:
        os.kill(pid, signal.SIGCONT)
    await work.goes_on()
    work.ending = True


async def work_through_faults(devnet: Devnet) -> None:
    await devnet.up()
    profile, gateway = devnet.layout.profile, Identity.generate("utility/gateway")
    admin = devnet.layout.identity()
    async with connect(profile=profile, identity=admin, timeout_seconds=WITHIN_S) as ledger:
        await ledger.twins.create("pump-7")
        await ledger.identities.admit(gateway.name, gateway.public_key, Role.DEVICE)
        async with (
            connect(profile=profile, identity=gateway, timeout_seconds=WITHIN_S) as device,
            asyncio.TaskGroup() as tasks,
        ):
            work = Work(ledger, device)
            serving = tasks.create_task(work.serve())
            ending = [tasks.create_task(each) for each in (work.record(), work.ask())]
            await cause_faults(devnet, work)
            await asyncio.wait(ending)
            serving.cancel()
        count, asked = work.samples, range(len(work.results))
        assert (work.carried_out, work.results) == ([*asked], [2 * each for each in asked])
        await ledger.linearize()  # the samples were acknowledged to the device, not to this client
        expected = Samples(range(EIGHT_US, EIGHT_US + count), range(count))
        assert await ledger.twins.samples("pump-7", "count") == expected
        totals = await ledger.twins.totals("pump-7", "count", EIGHT_US, EIGHT_US + HOUR_US)
        assert (totals.count, totals.sum) == (count, sum(range(count)))
