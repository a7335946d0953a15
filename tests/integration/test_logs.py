"""A node logs lines of JSON, whichever library or thread has something to report."""

import asyncio
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.lengths import endurance
from tests.support.nodes.devnets import new_devnet

ROUNDS = endurance(full=2, soak=4)

NOISY = """
import asyncio, logging, threading, warnings
from twinledger.server.logs import configure_logs

def fail(text):
    raise ValueError(text)

class Finalized:
    def __del__(self):
        fail("in a finalizer")

async def loop():
    asyncio.get_running_loop().call_soon(fail, "in a callback")
    await asyncio.sleep(0)

configure_logs("utility-1", "info")
logging.getLogger("library").info("a lone surrogate \\udc80")
warnings.warn("a warning")
thread = threading.Thread(target=fail, args=["in a thread"])
thread.start()
thread.join()
Finalized()
asyncio.run(loop())
fail("at the top")
"""


def parsed(log: str) -> list[dict[str, Any]]:
    lines = [json.loads(line) for line in log.splitlines()]
    assert all(line.keys() >= {"time", "level", "node", "logger", "message"} for line in lines)
    return lines


def test_libraries_threads_warnings_and_uncaught_exceptions_all_log_json(tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-c", NOISY],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 1
    lines = parsed(done.stdout)
    for text in ("lone surrogate", "a warning"):
        assert text in done.stdout
    for text in ("in a thread", "in a callback", "in a finalizer", "at the top"):
        (line,) = (each for each in lines if f"ValueError: {text}" in each.get("traceback", ""))
        assert line["level"] == "error"


@pytest.mark.full
def test_ordinary_restarts_log_only_json_and_no_error(tmp_path: Path) -> None:
    with new_devnet(tmp_path / "D", 4, settings={"storage": {"min_free_mib": 1}}) as net:
        for _ in range(ROUNDS):
            asyncio.run(net.up())
            asyncio.run(net.restart("leader"))
            asyncio.run(net.restart("sensors-1"))
            assert net.down().killed == ()
    for node in net.layout.nodes:
        lines = parsed(net.process(node).log.read_text())
        assert [line for line in lines if line["level"] not in ("info", "warning")] == []
        assert [line for line in lines if "traceback" in line] == []
        assert sum(line["message"] == "the node is up" for line in lines) >= ROUNDS
