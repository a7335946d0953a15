"""A devnet comes with a mirror, and the demonstration ends in the explorer."""

import json
import os
import pty
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.support.cli.user import WITHIN_S, User
from tests.support.mirror.screenshot import photograph
from twinledger.devnet.control import running_devnets, take_down
from twinledger.devnet.mirror import MirrorProcess

_ADDRESS = re.compile(r"The explorer shows this story at (\S+)")


@contextmanager
def demonstration(*arguments: str, browser: str) -> Iterator[str]:
    """Yields the explorer's address when the demonstration has come to it; then presses Ctrl-C."""
    ours, terminal = pty.openpty()
    with subprocess.Popen(
        [sys.executable, "-m", "twinledger.cli", "demo", "water", *arguments],
        stdin=terminal,
        stdout=terminal,  # a few kilobytes, which the terminal's buffer holds
        stderr=subprocess.PIPE,
        env=os.environ | {"BROWSER": browser},
        text=True,
    ) as process:
        try:
            yield _address(process)
        finally:
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=120)
            os.close(ours)
            os.close(terminal)
    assert process.returncode == 0, errors


def _address(process: "subprocess.Popen[str]") -> str:
    assert process.stderr is not None
    lines = []
    for line in process.stderr:
        if match := _ADDRESS.search(line):
            return match[1]
        lines.append(line)
    raise AssertionError("".join(lines))


def test_a_devnet_prints_its_explorer_and_stops_it_even_after_its_folder_is_deleted(
    tmp_path: Path,
) -> None:
    folder, user = tmp_path / "D", User(TWINLEDGER_DEVNET_MIRROR="")
    mirror = MirrorProcess(folder)
    try:
        printed = user.type("devnet", "up", "--nodes", "1", "--dir", folder, "--detach")
        url = mirror.wait(WITHIN_S, caught_up=True)
        assert f"Explorer: {url}\n" in printed
        with urlopen(f"{url}/api/v1/members", timeout=WITHIN_S) as answer:
            assert b"utility" in answer.read()
        status = user.attempt("devnet", "status", "--dir", folder, "--json").stdout
        assert json.loads(status)["mirror"] == url
        shutil.rmtree(folder)
    finally:
        report = take_down(folder)
    # The node may have ended by itself, at its first write into the missing folder.
    assert (set(report.stopped) - {"utility-1"}, report.killed) == ({"mirror"}, ())
    assert folder not in running_devnets()
    assert mirror.find() is None


@pytest.mark.full
def test_a_mirror_that_cannot_start_leaves_the_nodes_running(tmp_path: Path) -> None:
    folder, user = tmp_path / "D", User()
    try:
        up = ("devnet", "up", "--nodes", "1", "--dir", folder, "--detach")
        assert "Explorer" not in user.type(*up, "--no-mirror")
        (folder / "mirror").mkdir()
        (folder / "mirror" / "address").write_text("nowhere")
        assert "there is no explorer: the mirror stopped" in user.type(*up, "--mirror")
    finally:
        report = take_down(folder)
    assert report.stopped == ("utility-1",)


@pytest.mark.full
def test_on_a_terminal_the_demonstration_opens_the_map_and_runs_until_interrupted(
    tmp_path: Path,
) -> None:
    opened, browser = tmp_path / "opened", tmp_path / "browser"
    browser.write_text(f'#!/bin/sh\necho "$1" >{opened}.new && mv {opened}.new {opened}\n')
    browser.chmod(0o755)
    folder = tmp_path / "D"
    with demonstration("--short", "--dir", str(folder), browser=str(browser)) as url:
        mirror, _, query = url.partition("/map?")
        assert "twin=tank-2" in query
        with urlopen(f"{mirror}/api/v1/twins/tank-1", timeout=WITHIN_S) as answer:
            assert b"level" in answer.read()
        photograph(url, tmp_path / "map.png")
        deadline = time.monotonic() + WITHIN_S
        while not opened.exists():
            assert time.monotonic() < deadline, "no browser was opened"
            time.sleep(0.1)
        assert opened.read_text() == f"{url}\n"
    assert take_down(folder).stopped == ()
