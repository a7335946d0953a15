"""The other supported Pythons of this machine compute the same bytes, and their nodes agree.

Each Python gets the environment that `scripts/test --pythons` uses, which is kept for the next run.
"""

import asyncio
import os
import subprocess
import sys
from functools import cache
from itertools import islice
from pathlib import Path

import pytest

from tests.support.lengths import endurance
from tests.support.nodes.accounts import WITHIN_S, Accounts, check_node, load, same_head
from tests.support.nodes.devnets import new_devnet
from twinledger.client import connect
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet
from twinledger.devnet.process import PROGRAM

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

ROOT = Path(__file__).resolve().parents[2]
LACKS_A_SYSTEM_PACKAGE = 69
"""The status with which scripts/environment asks for something that only root can install."""
SWITCH = "import os, sys; del os.environ['PYTHONPATH']; os.execv(sys.argv[1], sys.argv[1:])"
"""Becomes another Python, without the libraries of this one that a devnet passes on."""
VECTORS = (
    "tests/unit/core/execution/test_vectors.py",
    "tests/unit/core/execution/test_formats_from_the_page.py",
)


def output(*command: str | Path) -> str:
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@cache
def other_pythons() -> dict[str, str]:
    """Returns the oldest of the machine's other supported Pythons by version; with --soak, all."""
    pythons = dict(line.split(" ", 1) for line in output("scripts/pythons").splitlines())
    pythons.pop(f"{sys.version_info.major}.{sys.version_info.minor}", None)
    return dict(islice(pythons.items(), endurance(full=1, soak=None)))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "version" in metafunc.fixturenames:
        # The short suite deselects these tests, and need not search the machine for them.
        versions = list(other_pythons()) if metafunc.config.getoption("--full") else []
        metafunc.parametrize("version", versions)


@cache
def environment(version: str) -> subprocess.CompletedProcess[str]:
    """Builds the environment of a Python; the last line of the output is its interpreter."""
    chosen = {"PYTHON": other_pythons()[version], "TWINLEDGER_VENV_SUFFIX": f"-{version}"}
    done = subprocess.run(
        ["bash", "-c", "source scripts/environment && type -P python"],
        cwd=ROOT,
        env={**os.environ, **chosen},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode in (0, LACKS_A_SYSTEM_PACKAGE), done.stdout + done.stderr
    return done


@pytest.fixture
def python(version: str) -> str:
    built = environment(version)
    if built.returncode:
        pytest.skip(built.stderr)
    return built.stdout.splitlines()[-1]


def test_another_python_computes_the_published_vectors(python: str) -> None:
    output(python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *VECTORS)


@cache
def digest_of_hostile_blocks(python: str) -> str:
    return output(python, "-m", "tests.support.execution.fuzzing", "0", "3000")


def test_another_python_comes_to_the_same_headers_for_hostile_transactions(python: str) -> None:
    assert digest_of_hostile_blocks(python) == digest_of_hostile_blocks(sys.executable)


def test_nodes_on_different_pythons_certify_one_history(tmp_path: Path) -> None:
    built = [environment(version) for version in other_pythons()]
    pythons = [each.stdout.splitlines()[-1] for each in built if each.returncode == 0]
    if not pythons:
        pytest.skip("this machine has no second Python that can run a node")
    with new_devnet(tmp_path / "D", 4) as devnet:
        for node, python in zip(devnet.layout.nodes, pythons, strict=False):
            devnet.process(node).start(("-c", SWITCH, python, *PROGRAM))
        asyncio.run(devnet.up())  # starts the remaining nodes on this Python
        for node, python in zip(devnet.layout.nodes, pythons, strict=False):
            assert Path(f"/proc/{devnet.process(node).pid}/exe").samefile(python)
        asyncio.run(write_and_compare(devnet))


async def write_and_compare(devnet: Devnet) -> None:
    layout, accounts = devnet.layout, Accounts()
    # Unicode 15 and 16 added the last two characters, so the Pythons classify them differently.
    values: dict[str, float | str] = {
        "flow": 0.1,
        "tiny": 5e-324,
        "note": "\u00df \U0001e4d0 \U00010d40",
    }
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        async with load(ledger, accounts, 4):
            await ledger.twins.create("pump-7", set=values)
            for _ in range(10):
                await ledger.submit(op.update_twin("pump-7", [op.increment_property("flow", 0.1)]))
        await ledger.submit(op.create_twin("last"), certified=True, timeout_seconds=WITHIN_S)
    height = await same_head(layout)
    for address in layout.client_addresses:
        await check_node(layout, address, accounts, height)
