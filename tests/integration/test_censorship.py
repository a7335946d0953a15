"""A leader that leaves out or refuses transactions is reported and replaced."""

import asyncio
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.nodes.accounts import one_leader
from tests.support.nodes.devnets import talking_to
from tests.support.nodes.leadership import WITHIN_S, make_leader
from twinledger.client import connect
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout

CENSOR = "utility-1"
OTHERS = ("maintenance-1", "sensors-1", "regulator-1")
PROGRAM = (str(Path(__file__).with_name("censoring_node.py")),)


@pytest.fixture
def devnet(tmp_path: Path) -> Iterator[Devnet]:
    settings = {"consensus": {"order_within_s": 2}}
    net = Devnet(create(tmp_path / "devnet", 4, settings=settings))
    net.process(net.layout.node(CENSOR)).start(PROGRAM)
    try:
        asyncio.run(net.up())
        yield net
    finally:
        net.down()


def test_a_leader_that_censors_is_named_by_all_and_loses_its_leadership(devnet: Devnet) -> None:
    asyncio.run(story(devnet.layout))


async def story(layout: Layout) -> None:
    sensors = layout.node("sensors-1")
    async with (
        connect(profile=layout.profile, identity=layout.identity("utility/admin")) as favoured,
        talking_to(
            layout, sensors.client_address, "sensors/admin", timeout_seconds=WITHIN_S
        ) as censored,
    ):
        deadline = time.monotonic() + WITHIN_S
        while not all(named_by(layout, name) for name in OTHERS):
            # A brief stall of the machine is enough to change the leader.
            assert time.monotonic() < deadline
            await make_leader(layout, CENSOR)
            # Ordering continues: consensus cannot tell this leader from an honest one.
            await favoured.submit(op.create_twin(f"favoured-{time.monotonic_ns()}"))
            receipt = await censored.submit(op.create_twin(f"censored-{time.monotonic_ns()}"))
            assert receipt.outcome == "COMMITTED"
    assert await one_leader(layout) != CENSOR
    assert "which it refuses with BAD_SIGNATURE although it is valid here" in log(
        layout, "sensors-1"
    )


def named_by(layout: Layout, name: str) -> bool:
    return f"{CENSOR} leads and has not ordered a transaction" in log(layout, name)


def log(layout: Layout, name: str) -> str:
    return (layout.node_folder(layout.node(name)) / "node.log").read_text()
