"""Photographs the stories in the explorer, and a rule's page: `scripts/screenshot`."""

import argparse
import io
import math
import tempfile
import time
from pathlib import Path

from PIL import Image
from playwright.sync_api import ViewportSize

from tests.integration.devnets import running_devnet
from tests.integration.mirror.browser import LAPTOP, launched, visit, watched
from tests.integration.mirror.mirror_run import MirrorRun
from twinledger.client import connect_sync
from twinledger.client import operations as op
from twinledger.demos import STORIES
from twinledger.demos.runner import load_story, played, print_ending
from twinledger.demos.water.scenario import yesterday
from twinledger.devnet.layout import Layout
from twinledger.rule_text import parse_rule

HEIGHTS: dict[str, int] = {
    "machine": 862,
    "parts": 1060,
    "patient": 772,
    "building": 950,
}
"""The height in pixels of each picture, so that it ends below the card that tells the story."""

MORE_VIEWS = {"water": {"water-forecast": "/twins/tank-2"}}
"""Further pictures of a story: the page for each file's name."""

_BYTES_MAX = 150_000
_QUARTER_HOUR_US = 900_000_000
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


def photograph(url: str, file: Path, height: int = LAPTOP["height"]) -> None:
    """Saves a page of the explorer, in 256 colours to keep the repository small."""
    viewport = ViewportSize(width=LAPTOP["width"], height=height)
    with launched() as browser, watched(browser.new_page(viewport=viewport)) as page:
        visit(page, url)
        if "/map" in url:
            page.wait_for_selector("circle[data-twin]:not(.plain)")  # colours follow the shapes
        if "/rules/" in url and page.locator(".chart").count():
            page.wait_for_selector(".chart text")
        picture = Image.open(io.BytesIO(page.screenshot(animations="disabled"))).convert("RGB")
    picture.quantize(dither=Image.Dither.NONE).save(file, optimize=True)
    assert file.stat().st_size < _BYTES_MAX, f"{file} is too large"


def photograph_story(name: str, folder: Path) -> None:
    """Plays a story, prints its figures, and saves its view."""
    story = load_story(name)
    with played(story, folder, short=False, quiet=False, explore=True) as (devnet, ending):
        print_ending(ending)
        for picture, view in ({name: ending.view} | MORE_VIEWS.get(name, {})).items():
            height = HEIGHTS.get(picture, LAPTOP["height"])
            photograph(f"{devnet.mirror.url()}{view}", Path(f"docs/stories/{picture}.png"), height)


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


def photograph_rule(folder: Path) -> None:
    """Saves the page of a rule that has fired, on a devnet in a folder."""
    with running_devnet(folder / "D") as net, MirrorRun(net.layout, folder / "mirror") as mirror:
        mirror.wait_for(cool_a_machine(net.layout))
        photograph(f"{mirror.url}/rules/utility/service", Path("docs/rules.png"), 1180)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="scripts/screenshot")
    parser.add_argument("name", choices=[*STORIES, "rules"])
    parser.add_argument("--dir", type=Path, help="keep the devnet in this new folder")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        if arguments.name == "rules":
            photograph_rule(arguments.dir or Path(scratch))
        else:
            photograph_story(arguments.name, arguments.dir or Path(scratch))
