"""A wrong reading, the claim that it opened and its correction, in a real browser."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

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
from twinledger.client import Timestamp, connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US

pytestmark = [
    pytest.mark.full,
    pytest.mark.filterwarnings("ignore::twinledger.system.warning.LedgerWarning"),
]

FIRST_US = 1_735_689_600_000_000
CLAIM = 'when telemetry.soh < 70 then create "Claim" related by concerns with soh = telemetry.soh'
REASON = "digits swapped <img src=x onerror=hit()>"
WARM = "edition 2 when telemetry.heat > 8 then raise warm"
COMPARE = "/compare?model=Pack&by=min&period=custom&from=2025-01-01T00:00Z&to=2025-02-01T00:00Z"


def fill(mirror: MirrorRun) -> None:
    """pack-43 reported 58 for 85, which opened a claim, and 2100, which was withdrawn."""
    layout = mirror.layout
    submit(layout, *adopted(definition(CLAIM, "warranty", 'model "Pack"')))
    for name, slips in {"pack-42": {}, "pack-43": {3: 2100.0, 9: 58.0}}.items():
        days = [(FIRST_US + n * DAY_US, slips.get(n, 94.0 - n)) for n in range(10)]
        submit(layout, op.create_twin(name, model="Pack"), op.record(name, {"soh": days[:-1]}))
        submit(layout, op.record(name, {"soh": days[-1:]}))
    submit(layout, *adopted(definition(WARM, "cold", 'model "Box"')))
    for name, heat in {"box-1": 5.0, "box-2": 14.2}.items():
        trip = [(FIRST_US + n * DAY_US, {"lat": 50.3 + n, "lon": 9.48}) for n in range(2)]
        readings = {"position": trip, "heat": [(FIRST_US, 5.0), (FIRST_US + DAY_US, heat)]}
        submit(layout, op.create_twin(name, model="Box"), op.record(name, readings))
    with connect_sync(profile=layout.profile, identity=layout.identity(None)) as ledger:
        early, last = (Timestamp(FIRST_US + n * DAY_US) for n in (3, 9))
        ledger.twins.withdraw("pack-43", "soh", early, reason="sensor unplugged")
        done = ledger.twins.correct("pack-43", "soh", last, 85.0, reason=REASON)
    mirror.wait_for(done.receipts[-1].height)


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("corrections")
    with (
        running_devnet(folder / "D") as net,
        MirrorRun(net.layout, folder / "mirror") as mirror,
    ):
        fill(mirror)
        yield mirror.url


def verified(page: Page, button) -> None:
    button.click()
    expect(page.get_by_role("dialog").get_by_role("heading")).to_have_text("Proven")
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_be_hidden()


def test_a_twins_page_shows_old_and_new_values_and_proves_each(url: str, tab: Page):  # noqa: F811
    visit(tab, f"{url}/twins/pack-43")
    rows = tab.locator(".entry.update")
    expect(rows.first).to_contain_text(re.compile(r"corrected soh for 10 Jan 2025.*58(\.0)? → 85"))
    expect(rows.first).to_contain_text(REASON)
    expect(rows.nth(3)).to_contain_text("corrected later")
    expect(tab.locator(".chart")).to_contain_text("(off the scale)")
    expect(tab.locator(".chart")).to_contain_text("warranty: below 70")
    expect(tab.locator(".chart-fold summary")).to_contain_text("of readings of 58 to 2100")
    expect(tab.locator(".chart-fold").get_by_text(REASON)).to_be_hidden()
    expect(tab.locator("main")).to_contain_text("9 readings, 85 to 94, after 2 corrections")
    for index in (0, 1, 3, 4):
        verified(tab, rows.nth(index).get_by_role("button", name="Verify"))
    verified(tab, tab.locator(".card .apart").get_by_role("button", name="Verify").first)


def test_the_claim_and_its_firing_are_flagged_also_on_a_phone(url: str, tab: Page):  # noqa: F811
    tab.set_viewport_size(PHONE)
    visit(tab, f"{url}/rules/utility/warranty")
    firing = tab.locator(".entry.firing")
    expect(firing).to_contain_text("a reading was corrected later")
    firing.locator("dd a.name").first.click()
    expect(tab.get_by_role("alert")).to_contain_text("Opened because of a reading that was")
    assert not scrolls_sideways(tab)


def test_the_map_marks_and_lists_a_troubled_twin_and_draws_its_route(url: str, tab: Page):  # noqa: F811
    visit(tab, f"{url}/map?q=box")
    expect(tab.locator("[data-troubled]")).to_have_attribute("data-troubled", "box-2")
    expect(tab.locator("path.land")).to_be_visible()
    tab.locator(".map-troubled").get_by_role("button", name="box-2").click()
    expect(tab.locator(".map-twin")).to_contain_text("Near Kassel, Germany")
    expect(tab.locator("path.route")).to_have_attribute("d", re.compile("^M.*L"))


def test_the_map_marks_a_silent_twin_and_reaches_each_of_two_in_one_spot(url: str, tab: Page):  # noqa: F811
    tab.set_viewport_size({"width": 1366, "height": 768})
    visit(tab, f"{url}/map?q=box")
    expect(tab.locator("[data-unknown]")).to_have_attribute("data-unknown", "box-1")
    expect(tab.locator(".map-troubled .entry").last).to_contain_text("No recent readings")
    expect(tab.locator(".map-legend .legend-ends")).to_be_in_viewport(ratio=1)
    expect(tab.locator("text.pile")).to_have_text("\N{MULTIPLICATION SIGN}2")
    for twin_id in ("box-2", "box-1", "box-2"):
        tab.locator("circle[data-twin=box-1]").click(force=True)
        expect(tab.locator(".map-twin h2")).to_have_text(twin_id)


def test_compare_counts_the_corrections_and_proves_the_figure(url: str, tab: Page):  # noqa: F811
    visit(tab, url + COMPARE)
    row = tab.get_by_role("row").filter(has_text="pack-43")
    expect(row).to_contain_text("2 corrections")
    verified(tab, row.get_by_role("button", name="Verify").first)
    verified(tab, row.get_by_role("button", name="Verify the last"))
