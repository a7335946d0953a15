"""The shell around every page: navigation, who is looking, and what to show instead of a page."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Final, NamedTuple

from fastapi import Request
from nicegui import ui

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import with_own_names
from twinledger.core.proofs.wording.phrases import listing, plural
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import consortium
from twinledger.portal.explorer import elements, viewer_zone, words
from twinledger.portal.explorer.acting import waiting
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.web.errors import status_of
from twinledger.portal.web.principals import can_sign, choices_of, login_of, principal_of

STYLES: Final = "".join(
    path.read_text(encoding="utf-8") for path in sorted(Path(__file__).parent.glob("*.css"))
)
_PATIENCE_S: Final = 1.0
"""A page that takes longer is sent as far as it is, and says what it is still loading."""

_LAG_MAX: Final = 20
"""A mirror that is more blocks behind says so: its answers may lack much."""

_OFFERED_FEATURES: Final = (
    Feature.APPROVALS,
    Feature.CORRECTIONS,
    Feature.ALARM_CLOSING,
    Feature.CUSTODY,
    Feature.PRIVATE_SERIES,
)
"""The actions on the pages that a ledger of an old protocol refuses."""

_logger = logging.getLogger(__name__)


class Entry(NamedTuple):
    """An entry of the navigation. `icon` is a name in the font Material Icons.

    It leads to its first section, which has the others as tabs.
    """

    title: str
    icon: str
    sections: Mapping[str, str]


NAVIGATION: Final = (
    Entry("Overview", "dashboard", {"/": "Overview"}),
    Entry(
        "Inbox",
        "inbox",
        {"/inbox": "Inbox", "/alarms": "Alarms", "/approvals": "Approvals", "/proposals": "Votes"},
    ),
    Entry(
        "Twins",
        "category",
        {"/twins": "Twins", "/compare": "Compare", "/graph": "Graph", "/models": "Models"},
    ),
    Entry("Map", "map", {"/map": "Map"}),
    Entry("Rules", "bolt", {"/rules": "Rules"}),
    Entry("Audit", "fact_check", {"/blocks": "Blocks", "/members": "Members"}),
)
_PATHS: Final = {title: path for entry in NAVIGATION for path, title in entry.sections.items()}


class Page(NamedTuple):
    """A page: its path as FastAPI writes it, the title of its section, and what fills it."""

    path: str
    section: str
    show: Callable[[Visit], Awaitable[None]]


class Heading(NamedTuple):
    """The parts of a heading to which a page can add: after the title, and at the right."""

    badges: Tag
    actions: Tag


def heading(title: str, subtitle: str = "", *, above: str = "") -> Heading:
    """Adds the page's heading and names the browser's tab. `above` is the title of its list."""
    ui.page_title(f"{with_own_names(title)} · twinledger")
    with Tag("header", "heading"):
        with elements.line():
            if above:
                with elements.line(classes="quiet"):
                    elements.link(above, _PATHS[above])
            with elements.line(classes="beside") as badges:
                Tag("h1", text=title)
            if subtitle:
                elements.line(subtitle, "quiet")
        return Heading(badges, elements.line(classes="beside actions"))


def _tabs(path: str) -> None:
    """Adds the links between the sections of an entry, if the path is that of one."""
    for entry in NAVIGATION:
        if path in entry.sections and len(entry.sections) > 1:
            with Tag("nav", "tabs", aria_label=entry.title):
                for address, title in entry.sections.items():
                    elements.link(title, address, aria_current="page" if address == path else None)


@contextmanager
def columns() -> Iterator[tuple[Tag, Tag]]:
    """Yields a wide and a narrow column of cards, which a phone shows under one another."""
    with elements.line(classes="columns"):
        yield elements.line(classes="stack"), elements.line(classes="stack")


def search_box(content: str = "") -> None:
    """Adds the box that finds a twin, a rule, a block, a transaction or a member."""
    label = "Find a twin, a rule or a record"
    with elements.form("/search", "search", role="search"):
        Tag("input", type="search", name="q", defaultValue=content).set(
            placeholder=label, aria_label=label, required=True, maxlength=200
        )


async def build(page: Page, request: Request) -> None:
    """Builds a page for a request."""
    viewer_zone.adopt(request)
    client = ui.context.client
    visit = Visit(request)
    if client.content.parent_slot:  # Quasar's page would be a second <main>, around the navigation
        client.content.parent_slot.parent.tag = "div"
    ui.add_head_html(f"<style>{STYLES}</style>")
    with Tag("div", "shell"):
        with Tag("div", "side"):
            elements.link("twinledger", "/", "brand")
            count_waiting = _navigation(visit, page.section)
            _mirror_and_principal(visit)
        main = Tag("main", "stack")
    ui.skip_link("Skip to the content", target=main)
    filling = asyncio.ensure_future(_fill(page, visit, main))
    client.on_delete(filling.cancel)
    await asyncio.wait([filling], timeout=_PATIENCE_S)
    if not filling.done():
        await client.connected()
    await filling
    ui.timer(0, count_waiting, once=True)  # once the browser has the page
    visit.follow(count_waiting)


def _navigation(visit: Visit, current: str) -> Callable[[], Awaitable[None]]:
    """Adds the navigation, and returns what updates the count of its inbox."""

    async def count_waiting() -> None:
        with suppress(LedgerError):  # the page itself says what is wrong
            count.write((await visit.ask(waiting.find)).count_text)

    with Tag("nav", "entries", aria_label="Sections"):
        for entry in NAVIGATION:
            is_current = current in entry.sections.values()
            link = elements.link(entry.title, next(iter(entry.sections)))
            link.set(data_icon=entry.icon, aria_current="page" if is_current else None)
            if entry.title == "Inbox":
                with link:
                    count = elements.text("", "count")
    return count_waiting


def _mirror_and_principal(visit: Visit) -> None:
    """Says whose mirror this is, and who is looking."""
    follower = visit.mirror.follower
    login = login_of(visit.request)
    with elements.line(classes="whereabouts"):
        with elements.line():
            elements.note(f"Mirror of {follower.identity.partition('/')[0]}")
            elements.note(f"Time zone: {viewer_zone.name()}")
        _principal(visit, login)
        if principal_of(visit.request).session:
            with Tag("form", action="/logout", method="post"):
                Tag("button", "button", "Log out", type="submit")


def _principal(visit: Visit, login: str | None) -> None:
    signs = can_sign(visit.request)
    if choices := choices_of(visit.request):
        with Tag("form", "switch", action="/switch", method="post"):
            Tag("input", type="hidden", name="next", value=visit.address())
            options = {identity: identity for identity in (*choices, visit.identity)}
            label = "Signing as" if signs else "Looking as"
            elements.choice(label, "identity", options, visit.identity)
        return
    with elements.line():
        if login:
            elements.note(f"Logged in as {login}{'' if signs else ', for'}")
        if signs or not login:
            elements.note("Signing as" if signs else "Looking as")
        elements.line(words.authors([visit.identity]), "note name")


async def _fill(page: Page, visit: Visit, main: Tag) -> None:
    with main:
        _tabs(page.path)
        draw_warning = await _warning_if_held_up(visit)
        loading = elements.loading(page.section.lower() or "the page").classes("first")
        try:
            with elements.line(classes="stack content") as content:
                await visit.read_role()
                await draw_warning()
                await _banner_if_protocol_is_old(visit)
                await page.show(visit)
        except LedgerError as error:
            ui.context.client.status_code = status_of(error)
            with content.clear():
                _refusal(visit, error)
        except Exception:  # NiceGUI would show the exception's text to the principal
            _logger.exception("the page %s failed", page.path)
            ui.context.client.status_code = HTTPStatus.INTERNAL_SERVER_ERROR
            with content.clear():
                _refusal(visit, LedgerError(Code.INTERNAL, "the mirror's log has the reason"))
        finally:
            if not loading.is_deleted:
                loading.delete()


async def _warning_if_held_up(visit: Visit) -> Callable[[], Awaitable[None]]:
    """Adds the warning that the mirror is held up or behind, and returns what draws it anew."""
    box = elements.line(classes="region")

    async def draw() -> None:
        progress = visit.mirror.follower.progress
        with box.clear():
            if progress.error is None:
                if warning := catching_up(progress):
                    elements.alarm(warning, "Figures may be incomplete until it has them all.")
                return
            silent = progress.node is None
            headline = "The mirror's node is silent." if silent else "The mirror is held up."
            if progress.height is not None:
                headline += " What you see may be out of date."
            advice = "Start the node; the mirror continues by itself. Verify needs it too."
            reason = progress.error
            details = f"{reason.message} {advice if silent else reason.next_step}"
            elements.alarm(headline, details if visit.is_staff else "Tell whoever runs it.")

    await draw()
    visit.follow(draw)
    return draw


async def _banner_if_protocol_is_old(visit: Visit) -> None:
    """Tells whoever can sign which actions the ledger will refuse. No page hides them."""
    if not can_sign(visit.request):
        return
    version = await visit.ask(consortium.protocol_in_force)
    missing = [feature.description for feature in _OFFERED_FEATURES if not feature.is_in(version)]
    if missing:
        text = (
            f"This consortium runs protocol {version}, which lacks {listing(missing)}."
            " An admin of your company can propose the newer one to the members."
        )
        Tag("div", "alarm warning", text, role="note")


def catching_up(progress: Progress) -> str:
    """Returns the warning that a mirror answers although it is behind, or an empty text."""
    if progress.height is None or (progress.lag or 0) <= (_LAG_MAX if progress.caught_up else 0):
        return ""
    return f"The mirror is catching up: {plural(progress.lag or 0, 'block')} to go."


def _refusal(visit: Visit, error: LedgerError) -> None:
    if error.code is Code.MIRROR_NOT_READY:
        _add_copy_progress(visit)
        return
    match status_of(error):
        case HTTPStatus.NOT_FOUND:
            heading("Not found", error.message)
            advice = (
                "It may be spelled differently, be very new, or be something that you may not read."
            )
        case HTTPStatus.FORBIDDEN:
            heading("You may not see this", error.message)
            advice = "Ask the owner for the right to read it, or log in as somebody who has it."
        case _:
            heading("This page cannot be shown", error.message)
            advice = error.next_step
    with elements.card(classes="stack"):
        elements.line(advice)
        with elements.line(classes="beside"):
            search_box()
            elements.link("Go to the overview", "/")
        elements.note(error.code)


def _add_copy_progress(visit: Visit) -> None:
    heading("The mirror is copying the ledger", "This page opens by itself when that is done.")
    with elements.card():
        status = Tag("div", "empty", role="status")

    def describe() -> str:
        progress = visit.mirror.follower.progress
        if progress.certified_height is None:
            return "Waiting for the node's first answer."
        if progress.lag:
            return f"{plural(progress.lag, 'block')} to go, then the twins."
        return "All blocks are here. Now it copies the twins."

    async def look() -> None:
        status.write(describe())
        if visit.mirror.follower.progress.height is not None:
            ui.navigate.reload()

    status.write(describe())
    visit.follow(look)
