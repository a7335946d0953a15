"""Companies whose people act in a browser, each at the company's own mirror."""

import base64
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, Locator, Page, ViewportSize, expect

from tests.support.mirror.browser import settle, watched
from tests.support.mirror.mirror_run import submit
from tests.support.mirror.signing import PASSWORD, SigningMirror
from tests.support.nodes.devnets import running_devnet
from twinledger.client import TransactionReceipt, connect_sync
from twinledger.client.operations import Operation

PNG = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
)


def aside(work: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Calls a function that runs an event loop. Playwright may already run one in this thread."""
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(work, *args, **kwargs).result()


@contextmanager
def companies(folder: Path, count: int, *, protocol: int = 2) -> Iterator[list[SigningMirror]]:
    """Runs a devnet with a mirror for each member, of which none may log an error."""
    with ExitStack() as stack:
        devnet = ExitStack()
        stack.callback(aside, devnet.close)
        layout = aside(
            devnet.enter_context, running_devnet(folder / "D", count, protocol=protocol)
        ).layout
        mirrors = [SigningMirror(layout, folder / each, each) for each in layout.members]
        yield [stack.enter_context(each) for each in mirrors]
    assert [line for it in mirrors for line in it.logged() if line["level"] == "error"] == []


def write(mirror: SigningMirror, *operations: Operation) -> TransactionReceipt:
    """Submits a transaction as a member's admin, and waits until its mirror has it."""
    receipt = aside(submit, mirror.layout, *operations, by=mirror.admin)
    mirror.wait_for(receipt.height)
    return receipt


def as_admin(mirror: SigningMirror, work: Callable[[Any], Any]) -> Any:
    """Calls a function with a blocking client that has seen the newest block."""

    def connected() -> Any:
        layout = mirror.layout
        with connect_sync(profile=layout.profile, identity=layout.identity(mirror.admin)) as ledger:
            ledger.linearize()
            return work(ledger)

    return aside(connected)


def log_in(page: Page, mirror: SigningMirror, name: str, path: str = "/inbox") -> None:
    page.goto(mirror.url + path)
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Log in").click()
    page.wait_for_url(mirror.url + path)
    settle(page)


@contextmanager
def browser_of(
    chromium: Browser, mirror: SigningMirror, name: str, size: ViewportSize
) -> Iterator[Page]:
    """Yields the inbox of a person with a browser of their own."""
    context = chromium.new_context(viewport=size, reduced_motion="reduce")
    with context, watched(context.new_page()) as page:
        log_in(page, mirror, name)
        yield page


def dialog(page: Page) -> Locator:
    """Returns the uppermost dialog."""
    return page.get_by_role("dialog").last


def press(scope: Page | Locator, name: str) -> None:
    scope.get_by_role("button", name=name, exact=True).click()


def sign(page: Page, verb: str, outcome: str = "Done") -> bytes:
    """Confirms what the dialog shows, closes it, and returns the transaction's id."""
    press(dialog(page), verb)
    again, done = (
        dialog(page).get_by_role("button", name=it) for it in ("Check again", "Continue")
    )
    for _ in range(5):  # on a busy machine the dialog loses patience
        again.or_(done).wait_for()
        if again.count():
            again.click()
    expect(dialog(page)).to_contain_text(outcome)
    address = dialog(page).get_by_role("link", name="this transaction").get_attribute("href")
    press(dialog(page), "Continue")
    expect(page.get_by_role("dialog")).to_have_count(0)
    return bytes.fromhex(address.rpartition("/")[2])
