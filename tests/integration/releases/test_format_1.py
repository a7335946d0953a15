"""The script that rescues a ledger of commit 683107f, against that commit's real node."""

import json
import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.support.releases.programs import ROOT, SOURCES
from twinledger.bulk.archive.reading import read_archive
from twinledger.bulk.records import Loss, RelationshipEntry, TwinEntry
from twinledger.core.ledger.canonical import Timestamp

COMMIT = "683107f"
UP = """
import os, runpy
spawn = os.posix_spawn
os.posix_spawn = lambda *words, setsid, **options: spawn(*words, setpgroup=0, **options)
runpy.run_module("twinledger.cli", run_name="__main__")
"""
"""The old command line, also on a Python whose `posix_spawn` cannot begin a session."""
FILL = """
import sys
from twinledger.client import Identity, Permission, Timestamp, connect_sync
admin = Identity.load("D/keys/utility.admin.key")
with connect_sync(profile="D/profile.toml", identity=admin) as ledger:
    values = {"flow": 5.0, "starts": 5, "raw": b"hi", "seen": Timestamp(7), "a/b": {"$": [None]}}
    ledger.twins.create("pump-7", model="Pump", set=values, desired={"flow": 6.5})
    ledger.twins.create("pump-6", model="dtmi:maker:Pump;1")
    ledger.twins.update("pump-7", increment={"starts": 1})
    ledger.twins.relate("pump-7", "replaces", "pump-6")
    ledger.twins.retire("pump-6", successor="pump-7")
    ledger.access.revoke("pump-7", "member:utility:device", [Permission.READ])
"""


def python(folder: Path, *words: object, code: Path | None = None) -> str:
    """Runs Python in a folder, on the old sources if they are given; returns all it printed."""
    paths = {"PYTHONPATH": os.pathsep.join(str(code / it) for it in SOURCES)} if code else {}
    command = [sys.executable, "-P", *map(str, words)]
    done = subprocess.run(
        command, cwd=folder, env=os.environ | paths, capture_output=True, text=True, check=False
    )
    return f"exit {done.returncode}\n{done.stdout}{done.stderr}"


@pytest.mark.full
def test_the_script_exports_an_old_ledger_whether_it_runs_or_not(tmp_path: Path) -> None:
    unpacked = subprocess.run(
        ["git", "-C", ROOT, "archive", COMMIT, *SOURCES], capture_output=True, check=False
    )
    if unpacked.returncode:
        pytest.skip(f"commit {COMMIT} is not in this clone's history: git fetch --unshallow")
    (old := tmp_path / "old").mkdir()
    subprocess.run(["tar", "-x", "-C", old], input=unpacked.stdout, check=True)
    script, devnet = ROOT / "scripts/export_format_1.py", ("-m", "twinledger.cli", "devnet")
    by_profile = ("--profile", "D/profile.toml", "--key", "D/keys/utility.admin.key")
    config = "D/nodes/utility-1/node.toml"
    try:
        up = ("devnet", "up", "--nodes", 1, "--dir", "D", "--detach")
        assert python(tmp_path, "-c", UP, *up, code=old).startswith("exit 0")
        assert python(tmp_path, "-c", FILL, code=old) == "exit 0\n"
        printed = python(tmp_path, script, "running.zip", *by_profile)
    finally:
        python(tmp_path, *devnet, "down", "--dir", "D", code=old)
    assert printed.startswith("exit 0\nWrote running.zip (twins: 2, relationships: 1, updates: 6)")
    assert "twins whose rights restrict reading: 1 " in printed
    refusal = python(tmp_path, "-m", "twinledger.cli", "node", "run", "--config", config)
    assert "FORMAT_UNKNOWN" in refusal
    assert "scripts/export_format_1.py" in refusal
    assert "exit 0" in python(tmp_path, script, "devnet.zip", "--devnet", "D")
    assert "exit 0" in python(tmp_path, script, "data.zip", *by_profile, "--start", config)

    records = [*read_archive(tmp_path / "running.zip", "old")]
    retired, pump = [each for each in records if isinstance(each, TwinEntry)]
    assert (retired.id, retired.retired, retired.successor) == ("pump-6", True, "pump-7")
    values = {"a/b": {"$": [None]}, "flow": 5.0, "raw": b"hi", "seen": Timestamp(7), "starts": 6}
    assert repr((pump.model, pump.reported, pump.desired)) == repr(("Pump", values, {"flow": 6.5}))
    assert [each[1:4] for each in records if isinstance(each, RelationshipEntry)] == [
        ("pump-7", "replaces", "pump-6")
    ]
    assert Loss("models of twins with a dtmi: label (not in the archive)", 1) in records
    contents = []
    for name in ("running.zip", "devnet.zip", "data.zip"):
        with zipfile.ZipFile(tmp_path / name) as package:
            contents.append([package.read(f"{it}.jsonl") for it in ("twins", "history")])
    assert contents[0] == contents[1] == contents[2]
    assert json.loads(contents[0][1].splitlines()[0])["authors"] == ["utility/admin"]
