"""A real headless Chromium. A test fails on an error in its console or a request to another host.

Import the fixtures `chromium` and `tab` in a conftest or a test.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, ConsoleMessage, Page, ViewportSize, expect, sync_playwright

LAPTOP = ViewportSize(width=1280, height=800)
PHONE = ViewportSize(width=390, height=844)
DEADLINE_MS = 120_000
_OFFLINE = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-default-apps",
    "--disable-domain-reliability",
    "--disable-gpu",
    "--disable-sync",
    "--no-pings",
    # Else every new tab has a renderer of its own for the address bar, which nobody sees.
    (
        "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,PreloadTopChromeWebUI,"
        "AimEnabled,BackForwardCache,RenderDocument,SpareRendererForSitePerProcess"
    ),
    "--process-per-site",  # with the line above: one renderer, which keeps compiled scripts
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
]


@contextmanager
def launched() -> Iterator[Browser]:
    """Runs the Chromium on PATH, or skips the test."""
    path = shutil.which("chromium") or shutil.which("chromium-browser")
    if path is None:
        pytest.skip("no Chromium on PATH: apt-get install chromium")
    expect.set_options(timeout=DEADLINE_MS)
    with sync_playwright() as playwright:
        # Pages follow the browser's zone, and tests must not follow the machine's.
        browser = playwright.chromium.launch(
            executable_path=path, args=_OFFLINE, env={**os.environ, "TZ": "UTC"}
        )
        try:
            yield browser
        finally:
            browser.close()


@contextmanager
def watched(page: Page) -> Iterator[Page]:
    """Yields a page, and afterwards closes it and fails if it misbehaved."""
    faults: list[str] = []

    def logged(message: ConsoleMessage) -> None:
        # Chromium also logs the status of a page that rightly says 404 or 403.
        own_status = "status of" in message.text and message.location["url"] in documents
        if message.type == "error" and not own_status:
            faults.append(f"console: {message.text} at {message.location['url']}")

    def requested(url: str, *, document: bool = False) -> None:
        if document:
            documents.add(url)
        if urlsplit(url).hostname not in (None, "127.0.0.1", "localhost"):
            faults.append(f"request to another host: {url}")

    documents: set[str] = set()
    page.set_default_timeout(DEADLINE_MS)
    page.on("console", logged)
    page.on("pageerror", lambda error: faults.append(f"script: {error}"))
    page.on("request", lambda each: requested(each.url, document=each.is_navigation_request()))
    page.on("websocket", lambda each: requested(each.url))
    try:
        yield page
    finally:
        page.close()
    assert not faults, "\n".join(faults)


def visit(page: Page, url: str) -> None:
    """Opens a page of the explorer, and waits until it is connected and has loaded everything."""
    page.goto(url)
    settle(page)


def settle(page: Page) -> None:
    page.wait_for_function(
        "() => window.did_handshake && !document.querySelector('.loading, [aria-busy]')",
        polling=50,  # else Chromium draws sixty frames a second while it waits
    )


def scrolls_sideways(page: Page) -> bool:
    return bool(page.evaluate("document.documentElement.scrollWidth > window.innerWidth"))


# Not for the session: while Playwright runs, no other test of this process can run an event loop.
@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    with launched() as browser:
        browser.new_context(viewport=LAPTOP, ignore_https_errors=True, reduced_motion="reduce")
        yield browser


@pytest.fixture
def tab(chromium: Browser) -> Iterator[Page]:
    """A new tab without cookies. The tabs of a module share their cache, which saves time."""
    context = chromium.contexts[0]
    context.clear_cookies()
    with watched(context.new_page()) as page:
        yield page
