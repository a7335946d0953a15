"""Photographs the demonstration's map and a rule's page in the explorer: `scripts/screenshot`."""

import math
import os
import pty
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from playwright.sync_api import ViewportSize

from tests.integration.mirror.browser import LAPTOP, launched, visit, watched
from tests.integration.mirror.mirror_run import MirrorRun, devnet_in
from twinledger.client import connect_sync
from twinledger.client import operations as op
from twinledger.demos.water.scenario import yesterday
from twinledger.devnet.layout import Layout
from twinledger.rule_text import parse_rule

_ADDRESS = re.compile(r"The explorer shows this network at (\S+)")
_QUARTER_HOUR_US = 900_000_000
_TALL = ViewportSize(width=LAPTOP["width"], height=1180)
_MACHINE = {
    "@context": ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"],
    "@id": "dtmi:utility:Machine;1",
    "@type": "Interface",
    "contents": [
        {
            "@type": ["Telemetry", "Temperature"],
            "name": "temperature",
            "schema": "double",
            "unit": "degreeCelsius",
        }
    ],
}
_SERVICE = """rule service for model "dtmi:utility:Machine;1"
when telemetry.temperature < 40 at most once in 6h
then create "WorkOrder" related by concerns with reading = telemetry.temperature"""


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


def cool_a_machine(layout: Layout) -> int:
    """Records a day in which a machine gets too cold twice, and returns the last height."""
    start_us = yesterday(time.time_ns() // 1000)
    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        ledger.models.add(_MACHINE)
        ledger.submit(
            op.create_twin("machine-1", model=str(_MACHINE["@id"])),
            op.add_rule(parse_rule(_SERVICE)),
            op.accept_rule("utility/service", 1),
        )
        for step in range(96):
            degrees = round(47 + 9 * math.cos(step / 7.5) + math.sin(step * 1.3) / 2, 1)
            reading = {"temperature": [(start_us + step * _QUARTER_HOUR_US, degrees)]}
            receipt = ledger.submit(op.record("machine-1", reading))
    return receipt.height


def photograph_rule(folder: Path, file: Path) -> None:
    """Saves the page of a rule that has fired, on a devnet in a folder."""
    with devnet_in(folder / "D") as net, MirrorRun(net.layout, folder / "mirror") as mirror:
        mirror.wait_for(cool_a_machine(net.layout))
        with launched() as browser, watched(browser.new_page(viewport=_TALL)) as page:
            visit(page, f"{mirror.url}/rules/utility/service")
            page.wait_for_selector(".chart text")
            page.screenshot(path=file, animations="disabled")


if __name__ == "__main__":
    with demonstration() as address:
        photograph(address, Path(sys.argv[1]))
    with tempfile.TemporaryDirectory() as scratch:
        photograph_rule(Path(scratch), Path(sys.argv[2]))
