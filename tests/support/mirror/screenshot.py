"""Photographs the explorer for the stories and the tour: `scripts/screenshot`."""

import argparse
import io
import tempfile
from itertools import groupby
from pathlib import Path

from PIL import Image
from playwright.sync_api import ViewportSize, expect

from tests.support.cli.pages import DOCS, blocks_of, terminal_in
from tests.support.mirror.browser import LAPTOP, launched, visit, watched
from tests.support.nodes.accounts import WITHIN_S
from twinledger.demos import STORIES
from twinledger.demos.runner import ending_text, load_story, played
from twinledger.devnet.control import Devnet

HEIGHTS: dict[str, int] = {
    "machine": 1446,
    "parts": 1060,
    "patient": 1150,
    "building": 1120,
    "coldchain": 1100,
}
"""The height in pixels of each picture, so that it ends below the card that tells the story."""

MORE_VIEWS = {"water": {"water-forecast": "/twins/tank-2"}}
"""Further pictures of a story: the page for each file's name."""

TOUR = {
    "4-correct-a-reading": ("samples", "/twins/pump-7", 740, None),
    "5-let-a-rule-act": ("rule", "/rules/utility/service", 960, None),
    "9-sell-the-pump": ("verify", "/twins/pump-7", 700, "flow"),
}
"""What is photographed after a section of the tour: file, page, height, and a button to press."""

_BYTES_MAX = 150_000


def photograph(
    url: str, file: Path, height: int = LAPTOP["height"], button: str | None = None
) -> None:
    """Saves a page of the explorer, in 256 colours to keep the repository small."""
    viewport = ViewportSize(width=LAPTOP["width"], height=height)
    with launched() as browser, watched(browser.new_page(viewport=viewport)) as page:
        visit(page, url)
        if "/map" in page.url:
            page.wait_for_selector("circle[data-twin]:not(.plain)")  # colours follow the shapes
        if "/map" not in page.url and page.locator(".chart").count():
            page.wait_for_selector(".chart text")
        if button:
            page.get_by_role("button", name=button).first.click()
            expect(page.get_by_role("dialog").get_by_role("heading")).to_have_text("Proven")
        picture = Image.open(io.BytesIO(page.screenshot(animations="disabled"))).convert("RGB")
    picture.quantize(dither=Image.Dither.NONE).save(file, optimize=True)
    assert file.stat().st_size < _BYTES_MAX, f"{file} is too large"


def photograph_story(name: str, folder: Path) -> None:
    """Plays a story, prints its figures, and saves its view."""
    story = load_story(name)
    with played(story, folder, short=False, quiet=False, explore=True) as (devnet, ending):
        print(ending_text(ending))
        for picture, view in ({name: ending.view} | MORE_VIEWS.get(name, {})).items():
            height = HEIGHTS.get(picture, LAPTOP["height"])
            photograph(devnet.mirror.link(view), Path(f"docs/stories/{picture}.png"), height)


def photograph_tour(folder: Path) -> None:
    """Types docs/tour.md, and saves what its reader sees on the way."""
    with terminal_in(folder) as terminal:
        for section, blocks in groupby(blocks_of(DOCS / "tour.md"), lambda block: block.section):
            terminal.type(blocks)
            if section in TOUR:
                name, view, height, button = TOUR[section]
                mirror = Devnet.open(folder / "D").mirror
                mirror.wait(WITHIN_S, caught_up=True)
                photograph(mirror.link(view), DOCS / "tour" / f"{name}.png", height, button)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="scripts/screenshot")
    parser.add_argument("name", choices=[*STORIES, "tour"])
    parser.add_argument("--dir", type=Path, help="keep the devnet in this new folder")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        if arguments.name == "tour":
            photograph_tour(arguments.dir or Path(scratch))
        else:
            photograph_story(arguments.name, arguments.dir or Path(scratch))
