"""Client commands need nothing of Unix, and servers say where they do not run."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from twinledger import testing
from twinledger.cli.root import root
from twinledger.core.ledger.errors import LedgerError
from twinledger.devnet.creation import create
from twinledger.system.files import platform

PACKAGE = Path(platform.__file__).parents[2]
ONLY_UNIX = re.compile(
    r"import (?:fcntl|pwd|grp|resource|termios)\b|add_signal_handler\(|AF_UNIX|NamedTemporaryFile"
    r"|os\.(?:f(?:data)?sync|pread|pwrite|gete?[ug]id|fchmod|kill|fork|statvfs|O_DIRECTORY)\b"
    r"|SIG(?:HUP|KILL|PIPE|USR)|/proc/|\.read_text\(\)"
)
LOAD_ALL = """
import sys
sys.modules.update(dict.fromkeys("fcntl pwd grp resource termios plyvel psutil sqlalchemy".split()))
import click
from twinledger.cli.root import root
from twinledger.client import LedgerError, connect, connect_sync
from twinledger.plugins.mqtt import running
from twinledger.system.files import platform

def load(group, *words):
    context = click.Context(group)
    for name in group.list_commands(context):
        try:
            command = group.get_command(context, name)
        except LedgerError:
            print(*words, name)
        else:
            if isinstance(command, click.Group):
                load(command, *words, name)

platform.NAME = "Windows"
load(root)
"""


@pytest.mark.slow
def test_only_the_commands_of_servers_fail_to_load_without_the_modules_of_unix() -> None:
    refused = subprocess.check_output([sys.executable, "-c", LOAD_ALL], text=True).splitlines()
    of_nodes = "setup", "init", "check", "run", "rotate-key", "backup", "restore", "audit", "drill"
    assert set(refused) == {
        *("devnet", "demo", "prediction", "publish", "rule try", "mirror compact"),
        *(f"alarm {each}" for each in ("list", "time", "episodes")),
        *("mirror seal", "mirror retire", "mirror adopt-lake", "mirror drop-lake"),
        *(f"node {each}" for each in of_nodes),
        *(f"mirror {each}" for each in ("run", "status", "check", "login", "token", "webhook")),
    }


def test_the_client_side_leaves_the_calls_of_unix_to_one_module() -> None:
    parts = "cli", "client", "connectors", "credentials", "exchange", "files"
    files = {file for part in parts for file in (PACKAGE / part).rglob("*.py")}
    files -= {Path(platform.__file__), *PACKAGE.glob("cli/local/*"), *PACKAGE.glob("cli/mirror/*")}
    assert [(file, call) for file in files for call in ONLY_UNIX.findall(file.read_text())] == []


def refusal(*words: str) -> str:
    done = CliRunner().invoke(root, words)
    assert done.exit_code == 1, done.output
    (line,) = done.output.splitlines()
    assert line.startswith("Error PLATFORM_UNSUPPORTED")
    assert "container image twinledger" in line
    return line


@pytest.mark.parametrize("words", ["devnet status", "demo --help", "node run", "mirror run"])
def test_windows_refuses_a_server_command_in_one_line(words, monkeypatch) -> None:
    monkeypatch.setattr(platform, "NAME", "Windows")
    assert "Windows" in refusal(*words.split())


def test_windows_refuses_the_test_ledger(monkeypatch) -> None:
    monkeypatch.setattr(platform, "NAME", "Windows")
    with pytest.raises(LedgerError, match="Windows runs no node"):
        _ = testing.TestLedger


def test_macos_runs_servers_only_for_its_own_machine(tmp_path, monkeypatch) -> None:
    layout = create(tmp_path / "D", 1)
    run = "node", "run", "--config", str(layout.node_folder(layout.nodes[0]) / "node.toml")
    monkeypatch.setattr(platform, "NAME", "macOS")
    monkeypatch.setattr("twinledger.server.main.run", lambda *_: 0)
    monkeypatch.setattr("twinledger.cli.mirror.run.source_of", None)  # no mirror can start
    assert CliRunner().invoke(root, run).exit_code == 0
    public = "--public-url", "https://mirror.example"
    assert "macOS a mirror" in refusal("mirror", "run", "--devnet", str(layout.path), *public)
    monkeypatch.setenv("TWINLEDGER_LISTEN__PEER", "0.0.0.0:7401")
    assert "macOS a node" in refusal(*run)
