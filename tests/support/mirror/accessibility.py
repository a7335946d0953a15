"""axe-core, which finds what keeps people from using a page. Import the fixture `axe`."""

import shutil
import subprocess
from collections.abc import Callable

import pytest
from playwright.sync_api import Page

PACKAGE = "axe-core@4.10.3"
_RUN = """async () => {
    const style = document.createElement("style");  // a part is dimmed only while it reloads
    style.textContent = ".region[aria-busy] > * { opacity: 1 !important; }";
    document.head.append(style);
    await Promise.allSettled(document.getAnimations()  // a dialog that fades in has no contrast
        .filter((each) => each.effect.getTiming().iterations !== Infinity)
        .map((each) => each.finished));
    return (await axe.run({resultTypes: ["violations"], preload: false})).violations
        .filter((each) => ["serious", "critical"].includes(each.impact))
        .flatMap((each) => each.nodes.map((it) => `${each.id}: ${it.html} ${it.failureSummary}`));
}"""


@pytest.fixture(scope="session")
def axe(tmp_path_factory: pytest.TempPathFactory) -> Callable[[Page], list[str]]:
    """Returns the serious and critical faults of a page as it is now: `assert axe(tab) == []`."""
    if shutil.which("npm") is None:
        pytest.skip("npm is not installed")
    folder = tmp_path_factory.mktemp("axe")
    command = ["npm", "install", "--no-package-lock", "--no-audit", "--no-fund", "--prefix", "."]
    subprocess.run([*command, PACKAGE], cwd=folder, check=True, timeout=240)
    source = (folder / "node_modules/axe-core/axe.min.js").read_text()

    def faults(page: Page) -> list[str]:
        if not page.evaluate("'axe' in window"):
            page.evaluate(f"() => {{ {source}\n }}")  # no page's policy applies to this
        return page.evaluate(_RUN)

    return faults
