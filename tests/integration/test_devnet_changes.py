"""A devnet stays usable when nodes join and leave."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from tests.support.cli.commands import answer, refusal
from tests.support.cli.user import until
from tests.support.nodes.single_node import free_address
from twinledger.cli.root import root
from twinledger.devnet.process import Process, running_nodes


def running_in(folder: Path) -> list[Process]:
    return [each.process for each in running_nodes() if each.folder.is_relative_to(folder)]


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Works in an empty folder with the devnet D, and ends the nodes that a failure leaves."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TWINLEDGER_DEVNET", "D")
    yield
    for process in running_in(tmp_path):
        process.end(deadline=0)


def printed(*words: str) -> str:
    done = CliRunner().invoke(root, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done.output


def names(nodes: Any) -> list[str]:
    return [node["name"] for node in nodes]


def retired() -> list[str]:
    return names(answer("devnet", "status")["retired"])


def votes(node_id: str) -> bool:
    members = answer("consortium", "show")["members"]
    return any(n["voter"] for member in members for n in member["nodes"] if n["node_id"] == node_id)


def make_node(node_id: str, *options: object) -> None:
    """Makes the folder of a new node, named as the node."""
    addresses = ("--peer-address", free_address(), "--client-address", free_address())
    about = ("--member", node_id.partition("-")[0], "--node", node_id, *addresses)
    answer("consortium", "join", "init", node_id, *about, *options)
    files = ("--genesis", "D/genesis.json", "--join", f"{node_id}/join.json")
    answer("node", "init", "--id", node_id, "--dir", node_id, *files)
    # The folder can be moved: its settings name no path outside it.
    assert str(Path.cwd()) not in Path(node_id, "node.toml").read_text()


def by_hand(folder: str) -> "subprocess.Popen[bytes]":
    command = [sys.executable, "-m", "twinledger.cli", "node", "run", "--config=node.toml"]
    return subprocess.Popen(command, cwd=folder, stderr=subprocess.DEVNULL)


@pytest.mark.full
def test_down_and_up_go_on_after_a_lost_node_was_replaced(tmp_path: Path) -> None:
    answer("devnet", "up", "--nodes", 3, "--detach")
    answer("devnet", "kill", "utility-1")
    shutil.rmtree("D/nodes/utility-1")
    make_node("utility-2", "--key", "D/keys/utility.admin.key")
    answer("consortium", "replace-node", "utility-1", "utility-2/join.json")
    assert "utility-2 is on the ledger, but not in this devnet" in printed("devnet", "status")
    with by_hand("utility-2") as new:
        try:
            until(lambda: votes("utility-2"), "the vote of utility-2")
            stopped = answer("devnet", "down")["stopped"]
            assert new.poll() is not None
        finally:
            new.kill()
    assert stopped == ["maintenance-1", "sensors-1", "utility-2"]

    assert names(answer("devnet", "up", "--nodes", 3, "--detach")["nodes"]) == stopped
    assert retired() == ["utility-1"]
    assert refusal("devnet", "restart", "utility-1") == "NO_SUCH_NODE"
    # Without the new node there is no majority.
    answer("devnet", "kill", "sensors-1")
    answer("twin", "create", "pump-7", "flow=1.5")
    answer("devnet", "down")
    assert running_in(tmp_path) == []


@pytest.mark.full
def test_a_member_joins_and_the_first_is_removed_while_its_node_is_down() -> None:
    answer("devnet", "up", "--nodes", 3, "--detach")
    make_node("plant-1")
    answer("consortium", "propose", "admit", "plant-1/join.json")
    answer("consortium", "vote", 1, "--approve", "--as", "maintenance/admin")
    answer("devnet", "add", "plant-1")
    until(lambda: votes("plant-1"), "the vote of plant-1")
    answer("node", "rotate-key", "--config", "plant-1/node.toml", "--drop-old")

    answer("devnet", "kill", "utility-1")
    unaware = Path("D/devnet.json").read_bytes()
    answer("consortium", "propose", "remove", "utility", "--as", "plant/admin")
    for member in ("maintenance", "sensors"):
        answer("consortium", "vote", 2, "--approve", "--as", f"{member}/admin")
    answer("twin", "create", "pump-7", "flow=1.5")
    until(retired, "a retired node")
    answer("devnet", "down")

    # As if the votes had come from programs: the devnet learns of the removal only as it starts.
    Path("D/devnet.json").write_bytes(unaware)
    up = answer("devnet", "up", "--detach")
    assert names(up["nodes"]) == ["maintenance-1", "sensors-1", "plant-1"]
    assert up["retired"] == [{"name": "utility-1", "member": "utility", "pid": None}]
    assert "retired" in printed("devnet", "status")
    with by_hand("D/nodes/utility-1"):
        until(lambda: answer("devnet", "status")["retired"][0]["pid"], "its process")
        assert printed("devnet", "kill", "utility-1") == "Killed utility-1, which is retired.\n"
    assert answer("devnet", "restart", "--rolling")["restarted"] == names(up["nodes"])
    answer("twin", "set", "pump-7", "flow=2.5")
    assert answer("devnet", "down")["stopped"] == names(up["nodes"])
