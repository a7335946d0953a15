"""`devnet down` never reports success while the devnet's nodes run."""

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from twinledger.cli.root import root
from twinledger.devnet.creation import create
from twinledger.devnet.process import NodeProcess
from twinledger.system.files import platform

pytestmark = pytest.mark.slow

Node = subprocess.Popen[bytes]

# A real node would notice sooner or later that its folder is gone, and exit by itself.
HOLDS_ITS_FOLDER = """
import sys
lock = open("D/nodes/utility-1/data/lock", "w")
print(flush=True)
sys.stdin.read()
"""


@pytest.fixture(params=["Linux", "macOS"])
def node(request, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    """A process that looks like the only node of the devnet D, started by hand."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TWINLEDGER_DEVNET", "D")
    create("D", 1)
    Path("twinledger").write_text(HOLDS_ITS_FOLDER)
    config = "D/nodes/utility-1/node.toml"
    monkeypatch.setattr(platform, "NAME", request.param)
    python = tmp_path / ("python3" if platform.is_linux() else "Python")
    python.symlink_to(sys.executable)
    command = [python, "twinledger", "node", "run", "--config", config]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as started:
        assert started.stdout is not None
        started.stdout.readline()
        yield started


def down(*options: str) -> Result:
    return CliRunner().invoke(root, ["devnet", "down", *options], catch_exceptions=False)


def test_a_node_that_was_started_by_hand_is_stopped(node: Node) -> None:
    assert down().output == "Stopped utility-1.\n"
    assert node.poll() is not None


def test_the_node_of_a_folder_that_was_moved_is_stopped(node: Node) -> None:
    Path("D").rename("E")
    assert down("--dir", "E").output == "Stopped utility-1.\n"
    assert node.poll() is not None


@pytest.mark.parametrize("made_again", [False, True])
def test_the_node_of_a_folder_that_was_deleted_is_stopped(node: Node, made_again: bool) -> None:
    shutil.rmtree("D")
    if made_again:
        layout = create("D", 1)
        if platform.is_linux():  # elsewhere a deleted file is taken for the new one of its name
            assert NodeProcess(layout.node_folder(layout.nodes[0])).pid is None
    assert down().output == "Stopped utility-1.\n"
    assert node.poll() is not None


def test_taking_down_a_copy_fails_and_names_the_original(node: Node, tmp_path: Path) -> None:
    shutil.copytree("D", "copy")
    error = json.loads(down("--dir", "copy", "--json").stderr)
    assert error["code"] == "STILL_RUNNING"
    assert f"process {node.pid} in {tmp_path}/D/nodes/utility-1" in error["message"]
    assert node.poll() is None


def test_taking_down_another_devnet_names_the_one_that_runs(node: Node, tmp_path: Path) -> None:
    create("other", 1)
    for folder, exit_code in (("other", 0), ("mistyped", 1)):
        done = down("--dir", folder)
        assert done.exit_code == exit_code
        assert f"A devnet runs in {tmp_path}/D." in done.stderr
    assert node.poll() is None


def test_a_node_in_a_folder_that_is_no_devnet_is_left_alone(node: Node) -> None:
    Path("D/devnet.json").unlink()
    assert down().exit_code == 1
    assert node.poll() is None
