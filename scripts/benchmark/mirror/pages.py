"""Times the overview and the list of twins in Chromium, on a real node and its mirror (SQLite).

At full size there are 100,000 containers. Each has four values and a reading, and a rule watches
it. One in a hundred is too warm and quarantined. A figure is the median of five visits, from the
request until the page shows its troubled twins. An admin reads without checks of rights; an
operator's queries check them for each twin.
"""

import asyncio
import shutil
import statistics
import time
from collections.abc import Iterator
from functools import partial
from typing import Final

from playwright.sync_api import Page, sync_playwright

from twinledger.client import operations
from twinledger.demos.runner import played
from twinledger.demos.stage import Ending, Stage, Story

from .parts import Figure, Setting

PATHS: Final = ("/", "/twins", "/twins?model=Container&sort=-telemetry/temperature")
READERS: Final = ("maker/admin", "maker/dispatch")
_RULE: Final = """rule cold for model "Container" edition 2 writes without a grant
when telemetry.temperature > 8 then raise warm set reported.quality = "quarantined"
"""
_BATCH: Final = 100
_TRIES: Final = 5
_PATIENCE_MS: Final = 120_000


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the time of each page for each reader."""
    size = setting.scaled(100_000)
    story = Story("Fleet", ("maker",), partial(fill, size))
    with played(story, setting.folder / "devnet", short=False, explore=True) as (devnet, _):
        url = devnet.mirror.wait(_PATIENCE_MS / 1_000, caught_up=True)
        yield from visits(url, devnet.mirror.link("/rules"), size)


async def fill(size: int, stage: Stage) -> Ending:
    """Creates the fleet, and waits until the mirror has checked its readings."""
    await stage.admit({READERS[1]: "operator"})
    admin = await stage.connect(READERS[0])
    await admin.rules.add(_RULE, accept=True)
    for first in range(0, size, _BATCH):
        changes = []
        for number in range(first, min(size, first + _BATCH)):
            name = f"box-{number:06}"
            values: dict[str, str | int] = {"lot": f"L{number // 50}", "weight": number % 90}
            reading = {"temperature": [(time.time_ns() // 1000, 5 if number % 100 else 12)]}
            values |= {"product": "Insulin", "quality": "good"}
            changes.append(operations.create_twin(name, model="Container", set=values))
            changes.append(operations.record(name, reading))
        await admin.submit(*changes)
        if first % (20 * _BATCH) == 0:  # a story waits only so long for its mirror
            await stage.mirror()
    mirror = await stage.mirror()
    while (await mirror.get("/api/v1/alarms?limit=1")).get("warnings"):  # noqa: ASYNC110
        await asyncio.sleep(1)
    return Ending([])


def visits(url: str, link: str, size: int) -> Iterator[Figure]:
    """Yields the figures of a mirror that has the fleet; `link` logs the browser in."""
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page()
        page.set_default_timeout(_PATIENCE_MS)
        for reader in READERS:
            page.goto(link)
            page.request.post(url + "/switch", form={"identity": reader}, headers={"Origin": url})
            for path in PATHS:
                median = statistics.median(_visit_ms(page, url + path) for _ in range(_TRIES))
                if page.get_by_label("Signing as").input_value() != reader:
                    raise RuntimeError(f"the page is not that of {reader}")
                yield Figure(f"{path}, {size:,} twins, for {reader}", median, "ms", "under 1,000")
        browser.close()


def _visit_ms(page: Page, url: str) -> float:
    page.goto("about:blank")
    begun = time.perf_counter()
    page.goto(url, wait_until="commit")
    page.wait_for_selector("[data-state=trouble]")
    elapsed_ms = 1_000 * (time.perf_counter() - begun)
    page.wait_for_selector(".loading, [aria-busy]", state="detached")
    return elapsed_ms
