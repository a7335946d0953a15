"""Alarms and rules of the second edition, in a real browser."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import requests
from playwright.sync_api import Page, expect

from tests.support.cli.user import until
from tests.support.execution.ruling import adopted, definition
from tests.support.mirror.browser import (  # noqa: F401 - fixtures
    PHONE,
    chromium,
    scrolls_sideways,
    tab,
    visit,
)
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from tests.support.twins.build import model
from twinledger.client import connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.limits import HOUR_US, MINUTE_US

pytestmark = [
    pytest.mark.full,
    pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning"),
]

MARKUP = "<img src=x onerror=hit()>"
BASE = "dtmi:utility:Lift;1"
RULES = {
    "warm": "edition 2 when telemetry.t > 8 then raise warm(telemetry.t)",
    "quiet": "when silent(telemetry.t) for 1h then raise offline",
    "recall": "when recalled then set defective = true on each includes",
    "limit": "follows the twin ends only with utility require !has(p) || p <= related(feeds).most",
    "over": "when telemetry.t > related(feeds).most then raise over",
}
PAGES = {
    "/": "3 twins need attention",
    "/alarms?name=rule-failed": "The rule utility/recall has skipped related twins",
    "/alarms": f"{MARKUP} ({MARKUP})",
    "/alarms?name=rule-unrelated": "was removed through which the rule utility/limit",
    "/alarms?twin=lot&name=warm": "Utility has it now.",
    "/alarms?show=closed": f"“{MARKUP} sealed”",
    "/alarms?name=wram": "No event that you may read is named",
    "/twins/lot": "Finished: 2 of 3, 1 refused",
    "/twins/lot?at=now": "True since",
    "/twins/part-3": "Alarm: noise",
    "/alarms?twin=lot&name=warm&show=dismissed": "No dismissed alarm",
    "/rules/utility/warm/episodes": "The condition of utility/warm held for 2 minutes.",
    "/rules/utility/warm/episodes?twin=lot": "9.5",
    "/rules/utility/warm": "t went from 1 to 9.5",
    "/rules/utility/over": "most of the twin at “feeds” was 10",
    "/rules/utility/recall?failed=true": "failed for lot, on the related twin part-2",
    "/rules/utility/limit": "follows the twin",
    "/approvals/1": "utility/limit@1 comes with lot",
}


def fill(mirror: MirrorRun) -> None:
    layout, start_us = mirror.layout, time.time_ns() // 1000 - HOUR_US
    (other,) = set(layout.members) - {"utility"}
    parts, values = ["part-1", "part-2", "part-3"], [1.0, 9.5, 2.0, 12.0, 3.0]
    with connect_sync(profile=layout.profile, identity=layout.identity("utility/admin")) as ledger:
        for name, body in RULES.items():
            ledger.submit(*adopted(definition(body, name, 'model "Lot"')))
        ledger.submit(op.register_model(model(BASE)))
        ledger.submit(*adopted(definition("require true", "all", f'model "{BASE}" and subtypes')))
        ledger.submit(
            *(op.create_twin("lot", model="Lot"), op.create_twin(MARKUP, set={"most": 10})),
            *(*map(op.create_twin, parts), *(op.relate("lot", "includes", it) for it in parts)),
            *(op.relate("lot", "feeds", MARKUP), op.retire_twin("part-2")),
        )
        samples = [(start_us + minute * MINUTE_US, each) for minute, each in enumerate(values)]
        ledger.submit(
            op.record("lot", {"t": samples}), op.update_twin("lot", set={"recalled": True})
        )
        ledger.submit(op.unrelate("lot", "feeds", MARKUP), op.raise_event(MARKUP, MARKUP, MARKUP))
        ledger.submit(
            op.raise_event("part-1", "leak"), op.raise_event("part-3", "noise", [1] * 900)
        )
        ledger.twins.close_alarm("part-1", "leak", reason=f"{MARKUP} sealed")
        sale = op.transfer_twin("lot", other, rules=["utility/limit@1"])
        ledger.submit(op.ask_approval([sale], [f"member:{other}"], "sold"))
        mirror.wait_for(ledger.linearize())


@pytest.fixture(scope="module")
def mirror(tmp_path_factory) -> Iterator[MirrorRun]:
    folder = tmp_path_factory.mktemp("alarms")
    # Playwright may already run an event loop in this thread.
    with ThreadPoolExecutor(1) as aside, ExitStack() as stack:
        devnet = ExitStack()
        stack.callback(lambda: aside.submit(devnet.close).result())
        running = running_devnet(folder / "D", 2)
        layout = aside.submit(devnet.enter_context, running).result().layout
        mirror = stack.enter_context(MirrorRun(layout, folder / "mirror"))
        aside.submit(fill, mirror).result()
        yield mirror
    assert [line for line in mirror.logged() if line["level"] == "error"] == []


def test_every_page_says_what_happened_shows_markup_as_text_and_fits_a_phone(mirror, tab: Page):  # noqa: F811
    tab.set_viewport_size(PHONE)
    for path, text in PAGES.items():
        visit(tab, mirror.url + path)
        expect(tab.get_by_role("main")).to_contain_text(text)
        assert not tab.locator("main img").count(), path
        assert not scrolls_sideways(tab), path


def test_a_phone_shows_whom_a_rule_applies_to_as_one_text(mirror, tab: Page):  # noqa: F811
    tab.set_viewport_size(PHONE)
    visit(tab, f"{mirror.url}/rules")
    cell = tab.locator("td[data-label='Applies to']", has_text="with subtypes")
    link, rest = cell.get_by_role("link"), cell.get_by_text(", with subtypes").last
    line_y, rest_box = link.bounding_box()["y"], rest.bounding_box()
    assert rest_box["y"] == pytest.approx(line_y, abs=2)
    assert rest_box["x"] <= link.bounding_box()["x"] + link.bounding_box()["width"] + 1


def test_a_page_that_cannot_close_alarms_says_why_and_follows_a_closing(mirror, tab: Page):  # noqa: F811
    visit(tab, f"{mirror.url}/alarms?name=warm")
    expect(tab.get_by_role("main")).to_contain_text("This mirror signs for nobody")
    assert "twinledger" not in tab.get_by_role("main").text_content()
    newest, _ = requests.get(f"{mirror.url}/api/v1/alarms?name=warm", timeout=60).json()["items"]
    closing = op.close_alarm(newest["twin"], "warm", newest["version"])
    with ThreadPoolExecutor(1) as aside:
        aside.submit(submit, mirror.layout, closing).result()
    url = f"{mirror.url}/api/v1/alarms?name=warm&closed=true"
    until(lambda: len(requests.get(url, timeout=60).json()["items"]) == 2, "both are closed")
    visit(tab, f"{mirror.url}/alarms?name=warm")
    expect(tab.get_by_role("main")).to_contain_text("No open alarm")
