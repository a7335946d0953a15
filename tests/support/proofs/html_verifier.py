"""Uses the HTML verifier in a browser, as its reader does."""

from importlib.resources import files
from pathlib import Path

from playwright.sync_api import FilePayload, Page, ViewportSize

from tests.support.proofs.files import ProofFile

URL = Path(str(files("twinledger.core.proofs")), "static", "verifier.html").as_uri()
SMALL_LAPTOP = ViewportSize(width=1366, height=768)
_VERDICT = """() => new Promise((done) => {
    const [heading, problem] = ["verdict", "problem"].map((id) => document.getElementById(id));
    const look = () => {
        const text = heading.textContent || problem.textContent;
        if (text) done(text);
    };
    new MutationObserver(look).observe(document.body, {childList: true, subtree: true});
    look();
})"""
_FIRST_SCREEN = """(selector) => [...document.querySelectorAll(selector)]
    .filter((it) => it.checkVisibility() && it.getBoundingClientRect().bottom <= innerHeight)
    .map((it) => it.innerText.replace(/\\s+/g, " ").trim())"""


class HtmlVerifier:
    """A tab that has the verifier open."""

    def __init__(self, page: Page, url: str = URL) -> None:
        self.page = page
        self._chosen: dict[str, bytes | None] = {}
        page.goto(url)

    def choose(self, field: str, raw: bytes | None, name: str = "") -> None:
        if name or self._chosen.get(field) != raw:
            self._chosen[field] = raw
            payload = FilePayload(name=name or field, mimeType="text/plain", buffer=raw or b"")
            self.page.set_input_files(f"#{field}", [] if raw is None else payload)

    def start(self, file: ProofFile, name: str = "proof", chain_id: str | None = None) -> None:
        self.choose("proof", file.raw, name)  # which brings the form back
        self.choose("trusted-head", file.head)
        self.choose("recovery", file.recovery)
        self.choose("attached", file.attached)
        self.page.fill("#chain-id", (file.chain_id or b"").hex() if chain_id is None else chain_id)
        self.page.keyboard.press("Enter")

    def verdict(self) -> str:
        """Waits for the verdict, or for the form's complaint."""
        return str(self.page.evaluate(_VERDICT))

    def check(self, file: ProofFile, name: str = "proof", chain_id: str | None = None) -> str:
        self.start(file, name, chain_id)
        return self.verdict()

    def texts(self, selector: str) -> list[str]:
        return self.page.locator(selector).all_text_contents()

    def on_first_screen(self, selector: str) -> list[str]:
        """Returns the texts of the elements that can be read without scrolling."""
        return list(self.page.evaluate(_FIRST_SCREEN, selector))
