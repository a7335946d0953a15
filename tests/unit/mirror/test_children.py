"""The mirror's child processes: what they inherit, and how they end."""

import asyncio
import json
import os
import signal
from typing import Any

from twinledger.mirror import children

REPORTING = """
import json, os
from twinledger.mirror import children
mirror = children.socket_to_mirror()
print("a warning", flush=True)
report = {"variables": dict(os.environ), "group": os.getpgrp(), "niceness": os.nice(0)}
mirror.sendall(json.dumps(report).encode() + b"\\n")
raise SystemExit(ord(mirror.recv(1)))
"""


async def report_of_a_child() -> Any:
    async with children.running("the child", ("-c", REPORTING), 1 << 20) as child:
        return json.loads(await child.reader.readline())


def test_a_child_inherits_the_databases_variables_but_no_passphrase_and_no_agent(monkeypatch):
    secrets = {"TWINLEDGER_PASSPHRASE", "TWINLEDGER_PASSPHRASE_FILE", "SSH_AUTH_SOCK"}
    for name in (*secrets, "PGPASSWORD"):
        monkeypatch.setenv(name, "secret")
    variables = asyncio.run(report_of_a_child())["variables"]
    assert (secrets & variables.keys(), variables["PGPASSWORD"]) == (set(), "secret")


def test_a_child_is_started_through_nice_which_tests_replace(monkeypatch, tmp_path):
    assert asyncio.run(report_of_a_child())["niceness"] == os.nice(0)
    nice = tmp_path / "nice"
    nice.write_text('#!/bin/sh\nexport ASKED="$1 $2"\nshift 2\nexec "$@"\n')
    nice.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert asyncio.run(report_of_a_child())["variables"]["ASKED"] == "-n 10"


def test_a_child_leaves_signals_to_the_mirror_and_its_output_is_logged(caplog):
    async def scene() -> int:
        async with children.running("the child", ("-c", REPORTING), 1 << 20) as child:
            assert json.loads(await child.reader.readline())["group"] == child.process.pid
            child.process.terminate()
            child.writer.write(b"\x07")
            return await child.status()

    assert asyncio.run(scene()) == 7
    assert "the child: a warning" in caplog.messages


def test_a_child_that_is_still_running_at_the_end_is_killed():
    async def scene() -> int | None:
        async with children.running("the child", ("-c", "import signal; signal.pause()")) as child:
            pass
        return child.process.returncode

    assert asyncio.run(scene()) == -signal.SIGKILL
