"""Runs the demonstration on a terminal, and photographs its explorer: `scripts/screenshot`."""

import os
import pty
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from tests.integration.mirror.browser import LAPTOP, launched, visit, watched
from twinledger.demos.water.scenario import yesterday

_ADDRESS = re.compile(r"The explorer shows this network at (\S+)")


@contextmanager
def demonstration(*arguments: str, browser: str = "true") -> Iterator[str]:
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


def photograph(url: str, file: Path) -> None:
    """Saves the map as it was yesterday morning, with a tank chosen."""
    day = datetime.fromtimestamp(yesterday(time.time_ns() // 1000) / 1e6, UTC).date()
    with launched() as browser, watched(browser.new_page(viewport=LAPTOP)) as page:
        visit(page, f"{url}/map?twin=tank-1&at={day}T08:00:00Z")
        page.wait_for_selector("circle[data-twin]:not(.plain)")  # colours follow the shapes
        page.wait_for_selector("circle.ring")
        page.screenshot(path=file, animations="disabled")


if __name__ == "__main__":
    with demonstration() as address:
        photograph(address, Path(sys.argv[1]))
