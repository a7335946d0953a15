"""Four nodes of 1.2.0 are upgraded one by one, while its clients write and read throughout."""

import asyncio
import json
from pathlib import Path

from tests.support.nodes.accounts import same_head
from tests.support.releases.programs import OF_1_2_0, ROOT, program
from tests.support.releases.rolling import go_on, upgrade_node
from twinledger.client import connect
from twinledger.devnet.control import Devnet, take_down
from twinledger.devnet.process import Process

pytestmark = OF_1_2_0

CALLERS = ("count", "record", "keep_private")


async def read_together(devnet: Devnet, node: str) -> None:
    """Reads concurrently with this checkout's SDK, with and without proofs."""
    layout, ids = devnet.layout, [*CALLERS] * 3
    for verify in (True, False):
        async with connect(
            node, profile=layout.profile, identity=layout.identity(), verify=verify
        ) as ledger:
            twins = await asyncio.gather(*map(ledger.twins.get, ids))
            assert [twin.id for twin in twins] == ids
            assert [twin.id async for twin in ledger.twins.list()] == sorted(CALLERS)


def nodes_of(sources: Path, devnet: Devnet) -> int:
    environments = (
        Path(f"/proc/{devnet.process(node).pid}/environ").read_text()
        for node in devnet.layout.nodes
    )
    return sum(f"{sources}/node" in each for each in environments)


def test_nodes_are_upgraded_one_by_one_and_no_call_of_a_released_client_fails(release, tmp_path):
    with program(release, tmp_path) as old, program(ROOT, tmp_path) as new:
        try:
            old.run("devnet up --nodes 4 --dir D --detach --no-mirror")
            devnet = Devnet.open(tmp_path / "D")
            old.call("start_load")
            go_on(old, CALLERS)
            for upgraded, node in enumerate(devnet.layout.nodes):
                assert nodes_of(release, devnet) == 4 - upgraded
                if upgraded == 2:
                    for each in (node, devnet.layout.nodes[0]):
                        asyncio.run(read_together(devnet, each.client_address))
                upgrade_node(old, new, devnet, node.name, CALLERS)
            assert nodes_of(release, devnet) == 0
            done, errors = old.call("stop_load")
            assert not errors
            asyncio.run(same_head(devnet.layout))
            for twin in CALLERS:
                code, (newest,) = new.ask(f"twin get {twin}")
                assert (code, newest["version"]) == (0, 1 + done[twin])
        finally:
            take_down(tmp_path / "D")


def test_a_running_devnet_of_a_release_is_shown_and_stopped(release, tmp_path):
    with program(release, tmp_path) as old, program(ROOT, tmp_path) as new:
        try:
            old.run("devnet up --nodes 1 --dir D --detach --no-mirror")
            record = json.loads((tmp_path / "D/nodes/utility-1/node.pid").read_text())
            process = Process(**record)
            assert process.runs
            code, (status,) = new.ask("devnet status --dir D")
            assert (code, [node["pid"] for node in status["nodes"]]) == (0, [process.pid])
            assert new.call("command", "devnet down --dir D", None) == [
                0,
                "",
                "Stopped utility-1.\n",
            ]
            assert not process.runs
        finally:
            take_down(tmp_path / "D")
