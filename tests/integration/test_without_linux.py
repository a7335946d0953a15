"""A devnet and the test ledger work when no process has what only Linux has."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cli.pages import ROOT
from tests.support.nodes.single_node import free_address
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import FILE_NAME, Layout
from twinledger.devnet.mirror import VARIABLE

LIKE_MACOS = ROOT / "tests" / "support" / "like_macos"

# Python only prints an error of sitecustomize, and goes on.
IS_LIKE_MACOS = """
import os, socket, time
from twinledger.system.files import platform

assert platform.NAME == "macOS" and not os.path.exists("/proc/self")
assert not {"fdatasync", "CLOCK_BOOTTIME", "TCP_INFO"} & {*dir(os), *dir(time), *dir(socket)}
"""

TEST_LEDGER = """
from datetime import timedelta
from twinledger.testing import TestLedger

with TestLedger(["maker", "carrier"]) as ledger:
    maker = ledger.client("maker")
    maker.twins.create("order", set={"late": False, "due": ledger.now + timedelta(days=3)})
    maker.rules.add('rule late for twin "order" when now > due then set late = true', accept=True)
    ledger.advance(days=4)
    assert maker.twins.get("order").reported["late"]
"""

# One process types all commands, which saves their start-up time.
DEVNET = """
import http.client, sys
from pathlib import Path
from tests.support.cli.commands import answer, invoke
from tests.support.cli.user import User, until

def run(line):
    return answer(*line.split())

def mirror_has(text):
    token = Path("D/mirror/token").read_text().strip()
    mirror.request("GET", "/api/v1/twins/pump-7", headers={"Authorization": f"Bearer {token}"})
    return text in mirror.getresponse().read().decode()

run("devnet up --nodes 3 --dir D --detach")
os.environ["TWINLEDGER_DEVNET"] = "D"
run("twin create pump-7 flow=12.5")
run("devnet kill leader")
run("twin set pump-7 flow=14.25")
(killed,) = (each["name"] for each in run("devnet status")["nodes"] if each["pid"] is None)
run(f"devnet restart {killed}")
until(lambda: "14.25" in invoke("twin", "get", "pump-7", "--node", killed).output, killed)

# An admission changes the credentials of every node's port for peers.
addresses = "--peer-address {} --client-address {}".format(*sys.argv[1:])
run(f"consortium join init plant --member plant --node plant-1 {addresses}")
run("consortium propose admit plant/join.json")
run("consortium vote 1 --approve --as maintenance/admin")
until(lambda: run("consortium profile --out p") and "plant-1" in Path("p").read_text(), "a profile")
run("node setup plant D/genesis.json --peers p")
checked = invoke("node", "check", "--config", "plant/node.toml", "--wait", "1").output
assert "Only Linux tells" in checked, checked
run("devnet add plant")
run("devnet up --detach")
until(lambda: "plant-1" in User().voters(Path("D")), "the newcomer's vote")
run("twin set pump-7 flow=15.75 --node plant-1")

mirror = http.client.HTTPConnection(run("devnet status")["mirror"].removeprefix("http://"))
until(lambda: mirror_has("15.75"), "the mirror")
run("devnet down")
"""


def run_like_macos(program: str, folder: Path, *arguments: str) -> str:
    """Runs a program that must succeed, and returns its standard error."""
    done = subprocess.run(
        [sys.executable, "-c", IS_LIKE_MACOS + program, *arguments],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": f"{LIKE_MACOS}:{ROOT}", VARIABLE: "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stderr


def test_the_test_ledger_fires_a_rule_and_warns_of_nothing(tmp_path: Path) -> None:
    assert run_like_macos(TEST_LEDGER, tmp_path) == ""


@pytest.mark.timeout(600)
def test_a_devnet_with_its_mirror_survives_a_kill_and_admits_a_member(tmp_path: Path) -> None:
    devnet, left = tmp_path / "D", ()
    try:
        assert run_like_macos(DEVNET, tmp_path, free_address(), free_address()) == ""
    finally:
        if (devnet / FILE_NAME).exists():
            left = Devnet(Layout.load(devnet)).down().stopped
    assert not left
    logs = [each.read_text() for each in tmp_path.rglob("node.log")]
    assert ["not defended against floods" in log for log in logs] == [True] * 4
    assert "Traceback" not in "".join([*logs, (devnet / "mirror" / "mirror.log").read_text()])
    # A Mac's disk ignores the case of names.
    names = [str(each).lower() for each in tmp_path.rglob("*")]
    assert len(names) == len(set(names))
