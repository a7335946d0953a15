"""The inbox and its confirmation in a real browser: nothing is signed but what was confirmed."""

# ruff: noqa: F811 - imported fixtures

import os
import signal
from collections.abc import Iterator
from itertools import count

import pytest
import requests
from playwright.sync_api import Page, expect

from tests.support.mirror.acting import (
    PNG,
    as_admin,
    aside,
    browser_of,
    companies,
    dialog,
    log_in,
    press,
    sign,
    write,
)
from tests.support.mirror.browser import (  # noqa: F401 - fixtures
    LAPTOP,
    PHONE,
    chromium,
    scrolls_sideways,
    settle,
    tab,
    visit,
)
from tests.support.mirror.signing import PASSWORD, SigningMirror
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet
from twinledger.portal.web import logins

MARKUP = "<img src=x onerror=hit()>"
RECORD_EVENTS = """() => {
    const emit = window.socket.emit.bind(window.socket);
    window.sent = [];
    window.socket.emit = (name, message, ...rest) => {
        if (name !== "event") return emit(name, message, ...rest);
        window.sent.push(message);
        if (!window.isHeldBack) emit(name, message, ...rest);
    };
    window.replay = (message) => new Promise((done) => emit("event", message, done));
}"""
_NUMBERS = count()


@pytest.fixture(scope="module")
def mirror(tmp_path_factory) -> Iterator[SigningMirror]:
    with companies(tmp_path_factory.mktemp("inbox"), 1) as (mirror,):
        yield mirror


@pytest.fixture
def person(mirror) -> str:
    name = f"person-{next(_NUMBERS)}"
    aside(mirror.person, name)
    return name


def leaking(mirror) -> str:
    twin_id = f"pump-{next(_NUMBERS)}"
    write(mirror, op.create_twin(twin_id), op.raise_event(twin_id, "leak", MARKUP))
    return twin_id


def draft_closing(page: Page, twin_id: str, note: str) -> None:
    press(page, f"Close leak of {twin_id}")
    dialog(page).get_by_label("Note").fill(note)
    press(dialog(page), "Review")
    expect(dialog(page)).to_contain_text(f"“{note}”")


def held_back_click(page: Page, verb: str) -> dict:
    """Returns the message of a click on the confirmation's button, which is not sent."""
    page.evaluate(RECORD_EVENTS)
    page.evaluate("window.isHeldBack = true")
    press(dialog(page), verb)
    page.wait_for_function("window.sent.length")
    return page.evaluate("(window.isHeldBack = false, window.sent.at(-1))")


def closings(mirror, twin_id: str) -> list[tuple[str, str]]:
    updates = as_admin(mirror, lambda ledger: list(ledger.twins.history(twin_id)))
    closed = [each for each in updates if each.kind == "close_alarm"]
    return [(each.origin.authors[0], each.operation.close_alarm.reason) for each in closed]


def test_a_click_signs_only_its_own_draft_and_only_once(mirror, person, tab: Page):
    twin_id = leaking(mirror)
    tab.set_viewport_size(PHONE)
    log_in(tab, mirror, person)
    expect(tab.get_by_label("Sections").get_by_role("link", name="Inbox")).to_have_text("Inbox1")

    draft_closing(tab, twin_id, "cancelled")
    cancelled = held_back_click(tab, "Close the alarm")
    tab.keyboard.press("Escape")
    expect(tab.get_by_role("dialog")).to_have_count(1)
    tab.evaluate("(message) => window.replay(message)", cancelled)

    dialog(tab).get_by_label("Note").fill(MARKUP)
    press(dialog(tab), "Review")
    expect(dialog(tab)).to_contain_text(f"You sign as {person} (utility)")
    expect(dialog(tab)).to_contain_text(f"“{MARKUP}”")
    assert not scrolls_sideways(tab)
    tab.locator("textarea").evaluate("(field) => field.value = 'changed afterwards'")
    click = held_back_click(tab, "Close the alarm")
    for message in (cancelled, click, click):
        tab.evaluate("(message) => window.replay(message)", message)
    expect(dialog(tab)).to_contain_text("Done")
    tab.evaluate("(message) => window.replay(message)", click)

    expect(tab.get_by_role("main")).to_contain_text("Nothing waits for you")
    assert closings(mirror, twin_id) == [(f"utility/{person}", MARKUP)]
    assert not tab.locator("img").count()


@pytest.mark.full
@pytest.mark.parametrize("ending", ["removed", "logged out", "another session"])
def test_a_draft_is_not_signed_for_a_session_that_has_ended_or_is_another(
    mirror,
    person,
    chromium,
    ending,
):
    twin_id = leaking(mirror)
    with chromium.new_context() as context:  # not watched: its socket is refused in the end
        log_in(page := context.new_page(), mirror, person)
        draft_closing(page, twin_id, "mended")
        click = held_back_click(page, "Close the alarm")
        if ending == "another session":
            with browser_of(chromium, mirror, person, LAPTOP) as other:
                other.evaluate(RECORD_EVENTS)
                other.evaluate("(message) => window.replay(message)", click)
                draft_closing(other, twin_id, "so the message has been handled")
            expect(dialog(page)).to_contain_text("What you sign")
        else:
            if ending == "removed":
                logins.remove(mirror.logins, person)
            else:
                context.request.post(f"{mirror.url}/logout", headers={"Origin": mirror.url})
            page.evaluate("(message) => void window.socket?.emit('event', message)", click)
            expect(page.get_by_role("heading", name="Log in")).to_be_visible()
    assert closings(mirror, twin_id) == []
    write(mirror, op.close_alarm(twin_id, "leak", 2))


def test_no_other_site_can_frame_the_inbox_or_post_to_the_mirror(mirror, person):
    with requests.Session() as browser:
        form, own = {"name": person, "password": PASSWORD}, {"Origin": mirror.url}
        browser.post(f"{mirror.url}/login", form, headers=own, allow_redirects=False)
        page = browser.get(f"{mirror.url}/inbox")
        assert (page.status_code, page.headers["X-Frame-Options"]) == (200, "DENY")
        assert "frame-ancestors 'none'" in page.headers["Content-Security-Policy"]
        foreign = {"Origin": "http://127.0.0.1:9", "Sec-Fetch-Site": "same-site"}
        for path in ("/switch", "/_nicegui_ws/socket.io/?EIO=4&transport=polling"):
            assert browser.post(mirror.url + path, headers=foreign).status_code == 403
        switch = browser.post(f"{mirror.url}/switch", {"identity": mirror.admin}, headers=own)
        assert switch.status_code == 400


@pytest.mark.full
def test_a_decline_keeps_its_reason_and_a_reader_is_told_why_it_has_no_buttons(
    mirror,
    person,
    chromium,
):
    change = op.create_twin(MARKUP, set={MARKUP: MARKUP})
    asked = write(mirror, op.ask_approval([change], [f"identity:utility/{person}"], MARKUP))
    logins.add(mirror.logins, "reader", f"utility/{person}", PASSWORD)
    with browser_of(chromium, mirror, "reader", LAPTOP) as page:
        expect(page.get_by_role("main")).to_contain_text("Your login may only read")
        expect(page.get_by_role("article")).to_contain_text(f"“{MARKUP}”")
        assert not page.get_by_role("main").get_by_role("button").count()
    with browser_of(chromium, mirror, person, LAPTOP) as page:
        visit(page, f"{mirror.url}/approvals/{asked.events[0].subject}")
        press(page, "Approve…")
        expect(dialog(page)).to_contain_text(f"{MARKUP}“{MARKUP}”")
        # A dialog holds the focus only once it has opened.
        expect(page.locator(".q-dialog [class*=enter-active]")).to_have_count(0)
        expect(page.locator(".q-dialog:focus-within")).to_have_count(1)
        for _ in range(8):
            page.keyboard.press("Tab")
            assert page.evaluate("!!document.activeElement.closest('.q-dialog')")
        press(dialog(page), "Cancel")
        press(page, "Decline…")
        dialog(page).get_by_label("Your reason").fill(f"not\n{MARKUP}")
        press(dialog(page), "Review")
        sign(page, "Decline", "nothing of it happens")
        expect(page.get_by_role("main")).to_contain_text(f"declined“not {MARKUP}”")
        assert not page.locator("img").count()


@pytest.mark.full
def test_bad_input_and_a_closing_by_somebody_else_are_told_in_the_form(mirror, person, tab: Page):
    twin_id = leaking(mirror)
    log_in(tab, mirror, person)
    press(tab, f"Close leak of {twin_id}")
    photo = dialog(tab).get_by_label("Photo")
    photo.set_input_files({"name": "a.svg", "mimeType": "image/svg+xml", "buffer": b"<svg/>"})
    press(dialog(tab), "Review")
    expect(dialog(tab)).to_contain_text("a.svg is no photo")
    photo.set_input_files({"name": f"{MARKUP}.png", "mimeType": "image/png", "buffer": PNG})
    dialog(tab).get_by_label("Note").fill("ü" * 600)
    press(dialog(tab), "Review")
    expect(dialog(tab)).to_contain_text("1,200 bytes")
    press(dialog(tab), "Back")
    expect(tab.get_by_role("dialog")).to_have_count(1)
    write(mirror, op.close_alarm(twin_id, "leak", 2))
    press(dialog(tab), "Review")
    expect(dialog(tab)).to_contain_text("Somebody has closed it meanwhile")


@pytest.mark.full
def test_an_unknown_outcome_is_checked_again_and_takes_effect_once(mirror, person, tab: Page):
    twin_id = leaking(mirror)
    log_in(tab, mirror, person)
    draft_closing(tab, twin_id, "mended")
    pid = Devnet(mirror.layout).process(mirror.layout.node_of("utility")).pid
    os.kill(pid, signal.SIGSTOP)
    try:
        press(dialog(tab), "Close the alarm")
        expect(dialog(tab)).to_contain_text("Waiting for the ledger")
        tab.keyboard.press("Escape")
        expect(dialog(tab)).to_contain_text("It is not known yet")
    finally:
        os.kill(pid, signal.SIGCONT)
    press(dialog(tab), "Check again")
    expect(dialog(tab)).to_contain_text("The ledger has recorded it")
    assert closings(mirror, twin_id) == [(f"utility/{person}", "mended")]


@pytest.mark.full
def test_no_operation_of_an_approval_hides_behind_many_values(mirror, person, tab: Page):
    changes = [
        op.create_twin(f"long-{n}", set={f"a{each:03}": each for each in range(120)})
        for n in range(3)
    ]
    changes.append(op.retire_twin("long-0"))
    asked = write(mirror, op.ask_approval(changes, [f"identity:utility/{person}"], "tidying"))
    log_in(tab, mirror, person)
    visit(tab, f"{mirror.url}/approvals/{asked.events[0].subject}")
    press(tab, "Approve…")
    expect(dialog(tab).get_by_text("Retire the twin long-0")).to_be_visible()
    expect(dialog(tab).get_by_role("button", name="are not shown yet")).to_have_count(3)
