"""A second MQTT broker, and a ledger that is down."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.servers.mosquitto import Broker
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout


@pytest.fixture(scope="module")
def layout(tmp_path_factory: pytest.TempPathFactory) -> Layout:
    return create(tmp_path_factory.mktemp("down") / "D", 1)


@pytest.fixture(scope="session")
def aedes_program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The broker's script, beside aedes at its pinned version."""
    if shutil.which("node") is None or shutil.which("npm") is None:
        pytest.skip("node or npm is not installed")
    folder = tmp_path_factory.mktemp("aedes") / "broker"
    shutil.copytree(Path(__file__).with_name("aedes_broker"), folder)
    command = ["npm", "install", "--no-package-lock", "--no-audit", "--no-fund"]
    subprocess.run(command, cwd=folder, check=True, timeout=240)
    return folder / "broker.mjs"


@pytest.fixture
def aedes(aedes_program: Path, tmp_path: Path) -> Iterator[Broker]:
    """A running aedes. The tests speak MQTT 3.1.1 to it."""
    broker = Broker(tmp_path)
    broker.command = ["node", str(aedes_program), str(broker.port)]
    with broker:
        yield broker
