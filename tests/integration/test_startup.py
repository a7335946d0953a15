"""Short commands import only the modules that they need, since imports take most of their time.

docs/architecture/extending.md says how to keep a module out.
"""

import asyncio
import sys
from importlib import import_module
from importlib.util import find_spec
from subprocess import PIPE, Popen
from unittest.mock import Mock

import pytest

from tests.support.imports import loaded_by
from twinledger.devnet.creation import create
from twinledger.testing import TestLedger

LIBRARIES = "cryptography rich lark pydantic networkx pandas psutil plyvel zipfile zoneinfo"
PARTS = """
    consensus.raft consensus.messages core.execution core.predictions core.queries.rebuilding
    core.twins.operations.registry core.twins.operations.lifecycle core.proofs.checking.case
    core.proofs.wording.summaries server mirror plugins bulk.importing bulk.tables client.blocking
    client.typed client.dtdl client.rule_text client.approvals client.correcting client.rules
    client.plans.rehearsing.rehearsal cli.twins.samples
"""
UNNEEDED = {*LIBRARIES.split(), *(f"twinledger.{each}" for each in PARTS.split())}


def loaded_by_command(*words: str) -> set[str]:
    run = f"assert not root({[*words]}, standalone_mode=False)"
    return loaded_by(f"from twinledger.cli.__main__ import root; {run}")


@pytest.fixture(scope="module")
def profile():
    with TestLedger(["utility"]) as ledger:
        ledger.client().twins.create("pump-7", set={"flow": 12.5})
        yield f"--profile={ledger.profile_file()}"


def test_every_unneeded_part_exists():
    assert [part for part in PARTS.split() if not find_spec(f"twinledger.{part}")] == []


def test_the_help_of_twin_loads_no_command_and_no_client():
    more = {"asyncio", "grpc", "nacl", "twinledger.core.twins", "twinledger.consensus"}
    assert loaded_by_command("twin", "--help") & (UNNEEDED | more) == set()


def test_a_proven_read_loads_only_what_it_needs(profile):
    loaded = loaded_by_command("twin", "get", "pump-7", profile)
    assert "twinledger.client.reading.proven_records" in loaded
    assert loaded & {*UNNEEDED, "twinledger.cli.twins.writing"} == set()


def test_a_write_loads_only_what_it_needs(profile):
    loaded = loaded_by_command("twin", "set", "pump-7", "flow=13.5", profile)
    assert (
        loaded & {*UNNEEDED, "twinledger.core.twins.rules", "twinledger.cli.twins.reading"} == set()
    )


def test_the_sdk_loads_its_parts_only_when_they_are_used():
    loaded = loaded_by("from twinledger.client import connect")
    assert loaded & {*UNNEEDED, "twinledger.client.twins", "click"} == set()


def test_a_running_node_loads_nothing_of_the_client_the_mirror_or_a_plug_in(tmp_path):
    layout = create(tmp_path / "devnet", 1)
    config = layout.node_folder(layout.nodes[0]) / "node.toml"
    program = (
        "import atexit, sys; atexit.register(lambda: print(*sys.modules));"
        " from twinledger.cli.__main__ import main; main()"
    )
    command = [sys.executable, "-c", program, "node", "run", "--config", config]
    with Popen(command, stdout=PIPE, stderr=PIPE, text=True) as node:
        try:
            came_up = any("the node is up" in line for line in node.stderr)
        finally:
            node.terminate()
        output, log = node.communicate()

    assert came_up
    assert node.returncode == 0, log
    loaded = output.split()
    parts = {name.split(".")[1] for name in loaded if name.startswith("twinledger.")}
    assert "server" in parts
    assert parts.isdisjoint({"client", "bulk", "mirror", "plugins", "portal", "connectors"})


@pytest.mark.parametrize(
    ("module", "function", "arguments"),
    [("server.main", "_run", 2), ("portal.running", "run", 5), ("plugins.mqtt.running", "run", 4)],
)
def test_a_server_first_imports_all_that_is_deferred(module, function, arguments, monkeypatch):
    server = import_module(f"twinledger.{module}")
    monkeypatch.setattr(server, "import_deferred", Mock(side_effect=ImportError("the first step")))
    with pytest.raises(ImportError, match="the first step"):
        asyncio.run(getattr(server, function)(*[Mock()] * arguments))
