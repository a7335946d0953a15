"""A technician's day in a browser under protocol 1, which a consortium of 1.0.0 runs."""

# ruff: noqa: F811 - imported fixtures

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.support.execution.ruling import adopted, definition
from tests.support.mirror.acting import (
    PNG,
    as_admin,
    aside,
    companies,
    dialog,
    log_in,
    press,
    sign,
    write,
)
from tests.support.mirror.browser import PHONE, chromium, scrolls_sideways, tab, visit  # noqa: F401
from tests.support.mirror.signing import SigningMirror
from twinledger.client import operations as op

pytestmark = pytest.mark.full
ORDERING = """when hot then create "WorkOrder" related by concerns with status = "open"
raise overheated"""


@pytest.fixture(scope="module")
def mirror(tmp_path_factory) -> Iterator[SigningMirror]:
    with companies(tmp_path_factory.mktemp("orders"), 1, protocol=1) as (mirror,):
        aside(mirror.person, "tech")
        yield mirror


def test_a_work_order_is_closed_with_a_note_and_a_photo_in_one_transaction(mirror, tab: Page):
    write(mirror, *adopted(definition(ORDERING)))
    write(mirror, op.create_twin("lift", model="Machine", set={"hot": False}))
    write(mirror, op.update_twin("lift", set={"hot": True}))
    (order,) = as_admin(mirror, lambda it: [x.id for x in it.twins.summaries(model="WorkOrder")])
    tab.set_viewport_size(PHONE)
    log_in(tab, mirror, "tech")
    expect(tab.get_by_label("Sections").get_by_role("link", name="Inbox")).to_have_text("Inbox2")
    expect(tab.get_by_role("note")).to_contain_text("runs protocol 1, which lacks approvals")
    visit(tab, f"{mirror.url}/twins/lift")
    press(tab, f"Close {order}")
    dialog(tab).get_by_label("Note").fill("new fan")
    photo = {"name": "a.png", "mimeType": "image/png", "buffer": PNG}
    dialog(tab).get_by_label("Photo").set_input_files(photo)
    press(dialog(tab), "Review")
    expect(dialog(tab)).to_contain_text("“open” → “closed”")
    assert not scrolls_sideways(tab)
    transaction = sign(tab, "Close the work order")
    expect(tab.get_by_role("main")).not_to_contain_text("Open work orders")
    updates = as_admin(mirror, lambda it: list(it.twins.history(order)))
    kinds = [each.kind for each in updates if each.origin.transaction_id == transaction]
    assert sorted(kinds) == ["put_content", "put_content", "update_twin"]
    assert as_admin(mirror, lambda it: it.twins.get(order).reported["status"]) == "closed"


def test_a_value_is_removed_and_a_refusal_says_why(mirror, tab: Page):
    write(mirror, *adopted(definition("require load <= 2000", "limit", 'twin "crane"')))
    write(mirror, op.create_twin("crane", set={"load": 1, "colour": "red"}))
    log_in(tab, mirror, "tech", "/twins/crane")
    press(tab, "Change colour")
    press(dialog(tab), "Remove this value…")
    sign(tab, "Remove")
    assert as_admin(mirror, lambda it: it.twins.get("crane").reported) == {"load": 1}
    press(tab, "Change load")
    dialog(tab).get_by_role("textbox").fill("2001")
    press(dialog(tab), "Review")
    expect(dialog(tab)).to_contain_text("The rule requires: reported.load <= 2000")


def test_an_import_offers_the_files_columns_and_the_browsers_zone(mirror, tab: Page):
    write(mirror, op.create_twin("fan"))
    log_in(tab, mirror, "tech", "/import")
    table = b"id,time,motorTemp\nfan,2026-07-01 08:00,41.5\nfan,2026-07-01 09:00,42.5\n"
    file = {"name": "a.csv", "mimeType": "text/csv", "buffer": table}
    tab.get_by_label("File", exact=True).set_input_files(file)
    press(tab, "Show the plan")
    expect(tab.locator(".inquiry").get_by_role("group")).to_have_count(2)
    zone = tab.evaluate("Intl.DateTimeFormat().resolvedOptions().timeZone")
    expect(tab.get_by_label("Time zone", exact=True)).to_have_value(zone)
    tab.get_by_label("Column of twins", exact=True).select_option("id")
    press(tab, "Show the plan")
    expect(tab.locator(".plan")).to_contain_text("2 samples")
