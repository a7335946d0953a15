"""A story that cannot be played to its end leaves no process and no temporary folder."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from twinledger.devnet.control import running_devnets, take_down

pytestmark = pytest.mark.full


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM])
def test_a_story_that_is_told_to_end_stops_its_nodes(tmp_path: Path, number: int) -> None:
    command = [sys.executable, "-m", "twinledger.cli", "demo", "patient", "--short"]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, stderr=subprocess.PIPE, env=environment, text=True) as process:
        assert process.stderr is not None
        assert any("Two patients are admitted" in line for line in process.stderr)
        process.send_signal(number)
        _, errors = process.communicate(timeout=120)
    left = [each for each in running_devnets() if each.is_relative_to(tmp_path)]
    for folder in left:
        take_down(folder)
    assert (left, list(tmp_path.iterdir())) == ([], []), errors


def test_without_a_broker_the_machine_story_starts_nothing(tmp_path: Path) -> None:
    program = (
        "import runpy, shutil; shutil.which = lambda *_, **__: None;"
        "runpy.run_module('twinledger.cli', run_name='__main__')"
    )
    command = [sys.executable, "-c", program, "demo", "machine", "--dir", str(tmp_path / "D")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "apt install mosquitto" in done.stderr
    assert not (tmp_path / "D").exists()
