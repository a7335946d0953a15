"""The explorer in a real browser, on a real mirror of two nodes. `depot.py` has the data."""

import asyncio
import re
import sqlite3
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from itertools import product
from typing import Any
from urllib.parse import quote

import networkx as nx
import pytest
from playwright.sync_api import Page, expect

from tests.integration.mirror import depot
from tests.integration.mirror.depot import CHARGER, MARKUP, Depot
from tests.support.cli.user import User, until
from tests.support.mirror.accessibility import axe  # noqa: F401 - a fixture
from tests.support.mirror.browser import (  # noqa: F401 - fixtures
    PHONE,
    chromium,
    scrolls_sideways,
    settle,
    tab,
    visit,
)
from tests.support.mirror.firefox import firefox
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from twinledger.client import connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.limits import DAY_US
from twinledger.portal.explorer import words

PAGES = {
    "/twins?q=hostile": "1 twin",
    "/twins/hostile?chart=reported/huge": MARKUP,
    "/map?q=hostile&twin=hostile&colour=reported/huge": MARKUP,
    "/graph?twin=hostile&question=parts": "It has 1 part",
    "/search?q=charger": "Compare all of the kind <b>Charger</b>",
    "/search?q=COL": "utility/cold",
    "/graph?twin=van-1&q=model=charger": "<b>Charger</b>: 1",
    "/models": MARKUP,
    f"/models/{CHARGER}": "double, in kW",
    "/blocks": "Block 1",
    "/blocks/{hostile_height}": "admin (utility)",
    "/transactions/{transaction_id}": "onerror=hit()",
    "/rules": "every Boiler",
    "/rules/utility/cold": "onerror=hit()",
    "/members": "maintenance-1",
    "/proposals": "who must approve a new member becomes more than 75 %",
    "/proposals/1": "has not voted",
    "/no/such/page": "Not found",
}
"""Addresses, each with words that its page has. The other pages have tests of their own."""


@dataclass
class Site:
    mirror: MirrorRun
    depot: Depot
    cookies: dict[str, Any] = field(default_factory=dict)

    def open(self, page: Page, path: str, login: str = "ada") -> None:
        """Opens a page. Each login fills in the form once."""
        page.context.clear_cookies()
        page.context.add_cookies(self.cookies.get(login, []))
        page.goto(self.mirror.url + path)
        if login not in self.cookies:
            page.get_by_label("Name").fill(login)
            page.get_by_label("Password").fill(depot.PASSWORD)
            page.get_by_role("button", name="Log in").click()
        settle(page)
        self.cookies[login] = page.context.cookies()


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("explorer")
    depot.add_logins(folder / "mirror")
    (folder / "cwd").mkdir()
    with devnet_aside(folder / "D", 2) as net, pytest.MonkeyPatch.context() as patch:
        filled = aside(depot.fill, net.layout)
        patch.chdir(folder / "cwd")
        with MirrorRun(net.layout, folder / "mirror", "--require-login") as mirror:
            patch.undo()
            until(lambda: _height(mirror) >= filled.height, "the depot is mirrored")
            yield Site(mirror, filled)
    assert not list((folder / "cwd").iterdir())
    errors = [line for line in mirror.logged() if line["level"] == "error"]
    assert {line["logger"] for line in errors} <= {"mirror.proofs.comparing"}, errors


def _height(mirror: MirrorRun) -> int:
    with closing(_database(mirror)) as database:
        return int(database.execute("select coalesce(max(height), -1) from mirror").fetchone()[0])


def _database(mirror: MirrorRun) -> sqlite3.Connection:
    (path,) = mirror.folder.glob("*.sqlite")
    return sqlite3.connect(path, timeout=60, isolation_level=None)


@pytest.fixture
def page(tab: Page) -> Page:  # noqa: F811
    return tab


def card(page: Page, title: str):
    return page.locator(".card").filter(has=page.get_by_role("heading", name=title, exact=True))


def verify(page: Page):
    """Verifies the value of the first chart, and returns the dialog."""
    page.get_by_role("button", name="Verify:").first.click()
    return page.get_by_role("dialog")


def test_every_page_shows_hostile_text_as_text_and_fits_a_phone(site, page):
    page.set_viewport_size(PHONE)
    for path, text in PAGES.items():
        site.open(page, path.format(**vars(site.depot)))
        expect(page.get_by_role("main")).to_contain_text(text)
        assert not page.locator("main img, main script, main b, [role=alert]").count(), path
        assert "\u202e" not in page.inner_text("main")
        assert not scrolls_sideways(page), path


def test_a_target_and_its_predictor_show_how_the_predictions_did(site, page):
    page.set_viewport_size(PHONE)
    site.open(page, "/twins/tank-1")
    for text in ("75%less error", "Hindsight. 1 point not counted", MARKUP, "measured"):
        expect(card(page, "Forecast of level")).to_contain_text(text)
    expect(card(page, "Anomaly score of level")).to_contain_text("1 of 1events announced1 hour")
    assert page.locator("main img, main script, main b, main .alarm").count() == 0
    assert not scrolls_sideways(page)
    card(page, "Forecast of level").get_by_role("link", name="seer").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("seer")
    expect(card(page, "Forecast of level")).to_contain_text("75%")


def test_a_reader_sees_private_values_and_pictures_and_another_only_that_they_exist(site, page):
    page.set_viewport_size(PHONE)
    site.open(page, "/twins/safe-1")
    expect(page.get_by_role("row", name="code")).to_contain_text(MARKUP)
    expect(page.locator("main .card").nth(1).get_by_role("heading")).to_have_text("Values")
    expect(page.get_by_role("row", name="pin")).to_contain_text("erased by admin (utility)")
    picture = page.get_by_role("img", name="door.gif")
    picture.scroll_into_view_if_needed()
    expect(picture).to_have_js_property("naturalWidth", 1)
    assert page.locator("main img, main script, main b").count() == 1
    assert page.locator("main iframe").count() == 1
    assert not scrolls_sideways(page)
    expect(card(page, "History")).to_contain_text("private code 1111")
    expect(card(page, "History")).to_contain_text("pin set to a private value (erased)")
    page.get_by_role("button", name="Older", exact=True).click()
    expect(card(page, "History")).to_contain_text("created")
    page.get_by_role("button", name="Verify: admin (utility) stored safe-1's file door").click()
    expect(page.get_by_role("dialog").get_by_role("heading")).to_have_text("Proven")
    page.get_by_role("button", name="Close").click()
    page.get_by_role("button", name="Holders of pin").click()
    expect(page.get_by_role("dialog")).to_contain_text("Who holds safe-1's private pin")
    expect(page.get_by_role("dialog").locator(".entry")).to_contain_text("utility")

    page.context.clear_cookies()
    site.open(page, "/twins/safe-1", "meter")
    expect(page.get_by_role("row", name="code")).to_contain_text("private")
    expect(card(page, "Files")).to_contain_text("door.gif")
    assert "onerror" not in page.content()
    assert page.locator("main img, main iframe, main a[download]").count() == 0


def test_a_stranger_finds_who_delivered_most_yesterday_and_proves_it_offline(
    site, page, tmp_path, monkeypatch
):
    midnight_us = site.depot.yesterday_us + DAY_US
    pinned = f"?period=custom&from={site.depot.yesterday_us}&to={midnight_us}"
    day_ends_soon = words.now_us() > midnight_us + 23 * depot.HOUR_US
    site.open(page, "/compare" + pinned if day_ends_soon else "/twins")
    if not day_ends_soon:
        page.get_by_role("link", name="<b>Charger</b>").click()
        page.get_by_role("link", name="Compare over a period").click()
        settle(page)
    answer = page.locator(".answer")
    expect(answer).to_contain_text("240 kWh")
    expect(answer).to_contain_text("charger-1 had the most power")
    expect(answer).to_contain_text("24 readings, reported by meter (utility)")
    expect(page.get_by_role("row", name="charger-2")).to_contain_text("200 kWh")
    export = page.get_by_role("link", name="Download as CSV").get_attribute("href")
    assert "charger-2" in page.request.get(f"{site.mirror.url}{export}").text()

    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Verify who reported the last").click()
    expect(dialog).to_contain_text("meter (utility) signed the period's last reading: 11 kW")
    expect(dialog).not_to_contain_text("does not show who")
    expect(dialog).to_contain_text("Not proven: the unit kW")
    page.keyboard.press("Escape")
    expect(dialog).to_have_count(0)

    page.get_by_role("button", name="Verify the figure").click()
    expect(dialog.get_by_role("heading")).to_have_text("Proven")
    expect(dialog).to_contain_text("Who recorded the samples")
    expect(dialog).to_contain_text("Not proven: its rank")
    expect(dialog.get_by_text("signed this ledger state")).to_have_text(re.compile(r"^\d of the"))
    dialog.get_by_role("button", name="Close").press("Tab")
    expect(dialog.locator("summary").first).to_be_focused()
    with page.expect_download() as download:
        dialog.get_by_role("button", name="Save as file").click()
    download.value.save_as(tmp_path / download.value.suggested_filename)
    dialog.get_by_text("Check it yourself").click()
    expect(dialog.locator("pre")).to_be_visible()
    expect(dialog.get_by_text("the verifier for browsers")).to_have_attribute(
        "href", "/verifier.html"
    )
    monkeypatch.chdir(tmp_path)
    trust = "--chain-id", dialog.locator("pre").inner_text()
    arguments = "verify", download.value.suggested_filename, *trust
    assert "exactly 24 samples of charger-1's power" in User().type(*arguments)


def test_a_chart_zooms_by_dragging_and_by_keyboard_and_takes_any_period(site, page):
    site.open(page, "/twins/charger-1")
    caption, chart = page.locator(".chart + .region"), page.locator(".chart svg")
    expect(caption).to_contain_text("24 readings, 9 to 11 kW")
    page.get_by_role("button", name="Zoom in").press("Enter")
    expect(caption).to_contain_text("12 readings")
    chart.drag_to(chart, source_position={"x": 200, "y": 99}, target_position={"x": 400, "y": 99})
    expect(caption).to_contain_text(re.compile("^[345] readings"))
    page.get_by_text("From … to …").click()
    for label, hour in (("From, ", 0), ("To, ", 2)):
        time = words.time_parameter(site.depot.yesterday_us + (15 + hour) * depot.HOUR_US)
        page.get_by_label(label).fill(time.removesuffix(":00Z"))
    page.get_by_role("button", name="Show", exact=True).click()
    expect(caption).to_contain_text(re.compile("^2 readings"))


def test_a_chart_keeps_the_value_of_a_slider_that_stands_in_a_gap(site, page):
    site.open(page, f"/twins/van-1?range=1+h&at={site.depot.yesterday_us + 6 * depot.HOUR_US}")
    expect(page.locator(".chart + .region")).to_contain_text("1 reading, 1000")


def test_the_slider_takes_a_whole_twin_back_in_time_by_keyboard(site, page):
    site.open(page, "/twins/van-1")
    expect(page.locator(".figure")).to_have_text("1250")
    expect(card(page, "Connected to")).to_contain_text("→ charges → this twincharger-1")
    expect(page.locator("details.card").first).to_contain_text("Every device may write")
    expect(card(page, "History")).to_contain_text("admin (utility) added a grant to every device")
    assert card(page, "Values").bounding_box()["y"] < card(page, "History").bounding_box()["y"]
    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Skip to the content")).to_be_focused()

    expect(page.locator(".slider-labels")).to_have_text(re.compile(r"UTC\s*Now$"))
    page.get_by_role("slider").press("Home")
    page.get_by_role("slider").press("ArrowRight")
    expect(page).to_have_url(re.compile(r"at=.*T00:15:00Z"))
    expect(page.locator(".slider-labels")).to_have_text(re.compile(r"UTC\s*now$"))
    expect(verify(page)).to_contain_text("van-1's mileage as 1000")
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)  # until then it can move the focus
    expect(page.locator(".figure")).to_have_text("1000")
    expect(page.get_by_text("The condition above is that of now")).to_be_visible()
    expect(card(page, "History")).not_to_contain_text("1250")
    expect(card(page, "Connected to")).to_have_count(0)

    page.get_by_role("slider").press("End")
    expect(page.locator(".figure")).to_have_text("1250")
    expect(card(page, "History")).to_contain_text("mileage: 1000 → 1250")
    expect(card(page, "History")).to_contain_text("linked: charger-1 → charges → this twin")


def test_times_are_in_the_zone_of_the_browser_and_an_old_block_names_the_signed_one(site, page):
    zone = {"timezoneId": "Asia/Tokyo"}
    site.open(page, "/blocks/1")
    expect(card(page, "Certificate")).to_contain_text(re.compile(r"The later block \d+ is signed"))
    page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", zone)
    page.goto(f"{site.mirror.url}/twins/van-1")
    expect(card(page, "History")).to_contain_text("times in Asia/Tokyo")
    expect(card(page, "History")).to_contain_text("21:00mileage: 1000 → 1250")
    expect(verify(page)).to_contain_text("21:00 JST")


def test_a_visitor_finds_out_why_a_work_order_exists_and_proves_an_event(site, page):
    page.set_viewport_size(PHONE)
    site.open(page, f"/transactions/{site.depot.cause_id}")
    failed, fired = card(page, "What rules did then").locator(".firing").all()
    expect(failed).to_contain_text("utility/stop failed for boiler-1")
    expect(failed).to_contain_text("NO_RELATED_TWIN")
    expect(fired).to_contain_text("temperature went from 41.5 to 38.5")
    fired.get_by_role("link", name=re.compile("^cold-")).first.click()
    expect(card(page, "Values").get_by_role("link", name="utility/cold")).to_be_visible()
    card(page, "History").get_by_role("link", name="why?").first.click()
    firings = card(page, "Firings after one cause")
    expect(card(page, "What it does")).to_contain_text("temperature is below 40")
    expect(firings).to_contain_text("a transaction by admin (utility)")

    firings.get_by_role("link", name="boiler-1").first.click()
    expect(card(page, "Rules")).to_contain_text(re.compile("“cold”fired .*“stop”failed "))
    event = card(page, "History").locator(".entry", has_text=f"event cold ({MARKUP})").first
    event.get_by_role("button", name="Verify").click()
    expect(page.get_by_role("dialog").get_by_role("heading")).to_have_text("Proven")
    assert page.locator("main img, main script, main b").count() == 0
    assert not scrolls_sideways(page)


def test_a_value_that_was_altered_in_the_database_fails_loudly(site, page):
    change = """update sample_rows set number = number + ? where time_us = ?
        and series_id in (select series_id from series_ids where twin_id = 'charger-2')"""
    with closing(_database(site.mirror)) as database:
        database.execute(change, (100, site.depot.yesterday_us))
        try:
            site.open(page, f"/twins/charger-2?at={site.depot.yesterday_us}")
            expect(page.locator(".figure")).to_have_text("149 kW")
            expect(verify(page).get_by_role("alert")).to_contain_text("Do not rely")
            assert page.get_by_role("button", name="Save as file").count() == 0
        finally:
            database.execute(change, (-100, site.depot.yesterday_us))


@pytest.mark.full
def test_a_long_number_stays_on_one_line(site, page):
    gauge = op.create_twin("gauge-1", set={"bar": 4.513396618521503}, observed_at=words.now_us())
    height = aside(submit, site.mirror.layout, gauge).height
    until(lambda: _height(site.mirror) >= height, "the gauge is mirrored")
    page.set_viewport_size({"width": 1100, "height": 800})
    site.open(page, "/twins/gauge-1")
    number = card(page, "Values").locator(".value")
    assert number.evaluate("text => text.getClientRects().length") == 1


@pytest.mark.full
def test_the_overview_names_the_twin_of_a_private_update_once(site, page):
    def write() -> None:
        layout = site.mirror.layout
        with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
            ledger.twins.create("offer-1")
            ledger.twins.update("offer-1", set={"price": 7}, readers=["member:utility"])

    aside(write)
    site.open(page, "/")
    expect(card(page, "What happened last")).to_contain_text("offer-1 price set to a private value")


def test_the_overview_follows_the_ledger_and_its_search_finds_a_twin(site, page):
    site.open(page, "/")
    expect(page.locator(".condition")).to_contain_text("boiler-1")
    expect(page.get_by_role("navigation").get_by_role("link")).to_have_count(6)
    search = page.get_by_role("searchbox")
    search.fill("newcom")
    aside(submit, site.mirror.layout, op.create_twin("newcomer", model="Bicycle"))
    expect(card(page, "What happened last")).to_contain_text("newcomer created as Bicycle")
    search.press("Enter")  # what was typed has survived the update
    expect(page.get_by_role("heading", level=1)).to_have_text("newcomer")


@pytest.mark.full
def test_twins_are_filtered_sorted_and_exported(site, page):
    site.open(page, f"/twins?model={CHARGER}&sort=-telemetry/power")
    expect(page.locator("tbody a.name")).to_have_text(["charger-2", "charger-1"])
    page.get_by_label("Search").fill("power<20")
    page.get_by_label("Search").press("Enter")
    expect(page.locator("tbody a.name")).to_have_text(["charger-1"])
    export = page.get_by_role("link", name="Download as CSV").get_attribute("href")
    table = page.request.get(f"{site.mirror.url}{export}").text()
    assert "charger-1" in table
    assert "charger-2" not in table


def test_the_troubled_twin_is_on_the_first_screen_of_a_phone_and_axe_finds_nothing(
    site,
    page,
    axe,  # noqa: F811
):
    page.set_viewport_size(PHONE)
    for path in ("/", "/twins", "/twins/boiler-1"):
        site.open(page, path)
        trouble = page.locator("[data-state=trouble]", has_text="cold").first
        expect(trouble).to_be_in_viewport(ratio=1)
        assert not page.locator("main img, main script, main b").count(), path
        assert axe(page) == [], path


def test_a_view_with_chosen_columns_is_saved_linked_and_deleted(site, page):
    site.open(page, f"/twins?model={CHARGER}")
    page.get_by_text("Columns and saved views").click()
    for box in page.get_by_role("checkbox").all():
        box.set_checked(box.get_attribute("name") == "telemetry/power")
    headings = ["Twin", "Condition", "Who has it", "power"]
    page.get_by_label("Name of this view").fill(MARKUP[:60])
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text(MARKUP[:60])  # it has opened
    link = page.url.removeprefix(site.mirror.url)

    site.open(page, "/twins")
    page.get_by_role("group", name="Saved views").get_by_role("link").click()
    expect(page.get_by_role("heading", level=1)).to_have_text(MARKUP[:60])
    expect(page.get_by_role("columnheader")).to_have_text(headings)
    assert not page.locator("main img, main script, main b").count()
    settle(page)
    page.get_by_text("Columns and saved views").click()
    page.get_by_role("button", name="Delete").click()
    expect(page.get_by_role("status")).to_contain_text("is deleted")
    expect(page.locator(".chip.saved")).to_have_count(0)
    site.open(page, link)
    expect(page.get_by_role("columnheader")).to_have_text(headings)
    page.get_by_text("Columns and saved views").click()
    page.get_by_role("checkbox", checked=True).uncheck()
    page.get_by_role("button", name="Show these columns").click()
    expect(page.get_by_role("columnheader")).to_have_text(headings[:3])


def test_the_pages_work_in_firefox(site, tmp_path):
    with firefox(tmp_path / "profile") as browser:
        browser.open(site.mirror.url)
        browser.type("[name=name]", "ada")
        browser.type("[type=password]", depot.PASSWORD)
        browser.click("button")
        assert "boiler-1" in browser.text(".condition")
        browser.open(f"{site.mirror.url}/twins?q=charger-1")
        browser.settle()
        browser.click("//summary[text()='Columns and saved views']")
        browser.type("[name=view]", "Mine")
        browser.click("//button[text()='Save']")
        browser.find("//h1[text()='Mine']")
        assert browser.text(".chip.saved") == "Mine"
        browser.click("//a[text()='charger-1']")
        browser.find(".chart text")
        browser.settle()
        browser.click(".shield")
        browser.find("//*[@role='dialog']//h2[text()='Proven']")
        browser.open(f"{site.mirror.url}/map")
        browser.find("circle[data-twin=charger-2]")


def test_a_login_sees_only_what_its_identity_may_read(site, page):
    site.open(page, "/", "guest")
    expect(page.locator(".whereabouts")).to_contain_text("guest (maintenance)")
    expect(card(page, "What happened last")).to_contain_text("Nothing has happened yet")
    assert "charger" not in page.content()
    site.open(page, "/twins/charger-1", "guest")
    expect(page.get_by_role("heading", level=1)).to_have_text("Not found")
    site.open(page, "/rules/utility/cold", "guest")
    expect(card(page, "Firings")).to_contain_text("No firing that you may see")
    assert "boiler-1" not in page.content()
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_label("Password")).to_be_visible()
    del site.cookies["guest"]


@pytest.mark.full
def test_a_device_is_not_told_the_status_of_the_node(site, page):
    site.open(page, "/members")
    expect(page.get_by_role("main")).to_contain_text(", leads")
    page.context.clear_cookies()
    site.open(page, "/members", "meter")
    expect(page.get_by_role("main")).to_contain_text("maintenance-1")
    assert ", leads" not in page.content()


@pytest.mark.full
def test_no_address_breaks_a_page(site, page):
    site.open(page, f"/blocks/{site.depot.height}", "guest")
    expect(page.get_by_role("main")).to_contain_text("Its transactions are not shown")
    site.open(page, "/blocks")
    forms = (
        *("/search?q=@", "/blocks/@", "/blocks?after=@", "/proposals/@", "/transactions/@"),
        *("/members?member=@", "/twins/@", "/twins/van-1?at=@", "/twins/hostile?chart=@&values=@"),
        *(
            "/twins?q=@",
            "/twins?model=@&owner=@",
            "/twins?sort=@",
            "/twins?columns=@&view=@",
            "/twins?after=@",
            "/twins?after=0:@",
            "/compare?of=@&by=@&q=@",
        ),
        *("/twins/van-1?from=@", "/twins/van-1?to=@&range=@", "/compare?tz=@&unit=@"),
        *("/compare?period=custom&from=@", "/compare?period=custom&to=@"),
        *("/rules?after=@", "/rules/@/@", "/rules/utility/cold?version=@"),
        *("/rules/utility/cold?twin=@", "/rules/utility/cold?after=@"),
        *("/alarms?twin=@", "/alarms?name=@&show=closed", "/alarms?rule=@", "/alarms?after=@"),
        *("/rules/utility/cold/episodes?twin=@", "/rules/utility/cold/episodes?from=@"),
        *("/alarms?model=@", "/alarms?owner=@", "/rules/utility/cold?reached=@"),
        *("/rules/utility/cold?cause=@", "/models/@", "/models?after=@", "/map?q=model=@"),
        *(f"/models/{CHARGER}?from=@", "/graph?twin=van-1&q=@&skip_retired=@"),
    )
    for form, text in product(forms, (MARKUP, "\0", str(INT_MAX), str(-INT_MAX), "9" * 18, "²")):
        answer = page.request.get(site.mirror.url + form.replace("@", quote(text, safe="")))
        assert answer.status < 500, (form, text)
        is_json = "json" in answer.headers["content-type"]  # the guard refuses too long a name
        assert is_json or "<img" not in answer.text(), (form, text)


@pytest.mark.full
def test_a_mirror_that_copies_is_empty_or_has_lost_its_node_says_so(page, tmp_path):
    with devnet_aside(tmp_path / "D", 1) as net:
        net.down()
        with MirrorRun(net.layout, tmp_path / "mirror") as mirror:
            visit(page, f"{mirror.url}/twins")
            expect(page.get_by_role("heading", level=1)).to_contain_text("copying")
            aside(asyncio.run, net.up())
            expect(page.get_by_role("main")).to_contain_text("There are no twins to show yet")
            mirror.wait_for(
                aside(submit, net.layout, op.create_twin("van-2", set={"seats": 3})).height
            )
            visit(page, f"{mirror.url}/twins")
            net.down()
            expect(page.get_by_role("alert")).to_contain_text("node is silent")
            page.get_by_role("button", name="Verify").click()
            expect(page.get_by_role("dialog")).to_contain_text("neither proven nor refuted")
            expect(page.get_by_role("dialog")).to_contain_text("Try again when it is back")
            page.close()  # or it would log that its mirror is gone


@pytest.mark.full
def test_a_ledger_without_models_or_series_reads_well(page, tmp_path):
    cars = [op.create_twin(name, set={"seats": 4}) for name in ("car-1", "car-2")]
    parts = [op.create_twin("wheel"), op.relate("wheel", "isPartOf", "car-1")]
    with devnet_aside(tmp_path / "D", 2) as net, MirrorRun(net.layout, tmp_path / "m") as mirror:
        mirror.wait_for(aside(submit, net.layout, *cars, *parts).height)
        texts = {}
        for path in ("/", "/twins/wheel", "/compare", "/rules"):
            visit(page, mirror.url + path)
            texts[path] = page.inner_text("main")
        page.close()
    assert re.search(r"3\s+twins\s+1\s+relationship", texts["/"])
    assert "no model" not in texts["/"] + texts["/twins/wheel"]
    assert "this twin → is part of → car-1" in texts["/twins/wheel"]
    assert "car-1 had the highest mean seats" in texts["/compare"]
    assert "No member has added a rule yet" in texts["/rules"]
    assert "So had car-2." in texts["/compare"]


@pytest.mark.full
def test_compare_names_the_closing_reading_of_a_period_that_has_no_other(page, tmp_path):
    midnights = [(1_767_225_600_000_000, 125), (1_767_312_000_000_000, 140)]
    meter = [op.create_twin("meter"), op.record("meter", {"kwh": midnights})]
    period = "period=custom&from=2026-01-01T06:00Z&to=2026-01-02T00:00Z"
    with devnet_aside(tmp_path / "D", 2) as net, MirrorRun(net.layout, tmp_path / "m") as mirror:
        mirror.wait_for(aside(submit, net.layout, *meter).height)
        visit(page, f"{mirror.url}/compare?of=kwh&by=increase&counter_kind=resets&{period}")
        assert page.locator("a[download][href*='counter_kind=resets']").count() == 1
        text = page.inner_text("main")
        page.close()
    assert re.search(r"15\s+Of 1 twin, meter had the greatest increase", text)
    assert "Only the closing reading, reported by admin" in text


@contextmanager
def devnet_aside(folder, nodes):
    with ExitStack() as stack:
        yield aside(stack.enter_context, running_devnet(folder, nodes))


def aside(function, *arguments):
    """Calls a function that runs an event loop in another thread, as Playwright has this one's."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *arguments).result()


def test_the_maps_colours_follow_the_slider_and_a_chosen_value_is_proven(site, page):
    site.open(page, f"/map?at={site.depot.yesterday_us}")
    dot = page.locator("circle[data-twin=charger-2]")
    legend = card(page, "Power, kW")
    expect(legend).to_contain_text("charger-2 49 kW")
    expect(dot).to_have_attribute("style", re.compile("fill"))
    before = dot.get_attribute("style")
    page.get_by_role("application").press("ArrowUp")
    page.get_by_role("application").press("ArrowDown")
    expect(card(page, "charger-1")).to_contain_text("reported by meter (utility)")

    page.get_by_role("slider").press("End")
    expect(dot).not_to_have_attribute("style", before)
    expect(page.locator(".figure")).to_have_text("11 kW")
    dot.click()
    expect(page.locator(".figure")).to_have_text("51 kW")
    expect(page).to_have_url(re.compile(r"/map\?twin=charger-2$"))
    page.get_by_role("button", name="Verify").click()
    expect(page.get_by_role("dialog").get_by_role("heading")).to_have_text("Proven")
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)

    page.get_by_label("Colour").select_option("none")
    expect(dot).to_have_class("plain")
    page.get_by_role("button", name="Play").click()
    expect(page).to_have_url(re.compile("at="))


def test_the_graph_answers_now_and_earlier_and_saves_its_answer(site, page):
    site.open(page, "/graph?twin=van-1&question=upstream")
    picture = page.get_by_role("group", name="Upstream of van-1")
    expect(page.locator("main p")).to_have_text(
        "Relationships lead to it from 2 twins, within 1 step."
    )
    expect(picture.locator("a[href='/twins/hostile'] title")).to_have_text(f"hostile ({MARKUP})")
    with page.expect_download() as download:
        page.get_by_role("button", name="GraphML").click()
    assert set(nx.read_graphml(download.value.path())) == {"van-1", "charger-1", "hostile"}
    answer = page.request.get(f"{site.mirror.url}/api/v1/graph/path?twin=hostile&target=van-1")
    assert answer.json()["paths"] == [["hostile", "van-1"]]
    page.get_by_role("slider").press("Home")
    expect(page.locator("main p")).to_have_text("Relationships lead to it from no twin.")
    expect(page.get_by_role("slider")).to_have_css("--part", "0")
