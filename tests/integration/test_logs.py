"""Whatever a node's process writes to its log is a line of JSON."""

import asyncio
import json
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create

ROUNDS = 4

NOISY = """
import asyncio, ctypes, faulthandler, logging, os, sys, threading, warnings
from twinledger.node.logs import capture_output, configure_logs

def fail(text):
    raise ValueError(text)

class Finalized:
    def __del__(self):
        fail("in a finalizer")

async def loop():
    asyncio.get_running_loop().call_soon(fail, "in a callback")
    await asyncio.sleep(0)

configure_logs("utility-1", "info", capture_output("utility-1"))
faulthandler.enable()
logging.getLogger("library").info("a lone surrogate \\udc80")
print("printed", flush=True)
os.write(2, b"from C \\xff\\n")
warnings.warn("a warning")
thread = threading.Thread(target=fail, args=["in a thread"])
thread.start()
thread.join()
Finalized()
asyncio.run(loop())
"""


def parsed(log: str) -> list[dict[str, Any]]:
    lines = [json.loads(line) for line in log.splitlines()]
    assert all(line.keys() >= {"time", "level", "node", "logger", "message"} for line in lines)
    return lines


@pytest.mark.parametrize(
    ("end", "exit_code", "last_words"),
    [
        ("fail('at the top')", 1, "at the top"),
        ("ctypes.string_at(0)", -signal.SIGSEGV, "Segmentation fault"),
    ],
)
def test_libraries_threads_warnings_and_a_crash_all_log_json(
    tmp_path: Path, end: str, exit_code: int, last_words: str
) -> None:
    done = subprocess.run(
        [sys.executable, "-c", NOISY + end],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == exit_code
    lines = parsed(done.stdout)
    for text in ("lone surrogate", "printed", "from C", "a warning", "in a finalizer", last_words):
        assert text in done.stdout
    for text in ("in a thread", "in a callback"):
        (line,) = (each for each in lines if f"ValueError: {text}" in each.get("traceback", ""))
        assert line["level"] == "error"


@pytest.mark.full
def test_ordinary_restarts_log_only_json_and_no_error(tmp_path: Path) -> None:
    net = Devnet(create(tmp_path / "D", 4, settings={"storage": {"min_free_mib": 1}}))
    try:
        for _ in range(ROUNDS):
            asyncio.run(net.up())
            asyncio.run(net.restart("leader"))
            asyncio.run(net.restart("sensors-1"))
            assert net.down().killed == ()
    finally:
        net.down()
    for node in net.layout.nodes:
        lines = parsed(net.process(node).log.read_text())
        assert [line for line in lines if line["level"] not in ("info", "warning")] == []
        assert [line for line in lines if "traceback" in line or line["logger"] == "output"] == []
        assert sum(line["message"] == "the node is up" for line in lines) >= ROUNDS
