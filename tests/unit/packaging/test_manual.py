"""The manual's site: its references are complete, its search finds, and broken links fail it."""

import re
import shutil
import subprocess
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import expect

from scripts.manual import commands, navigation, rest, sdk
from tests.support.mirror.browser import launched, watched

ROOT = Path(__file__).resolve().parents[3]
RELEASED = (ROOT / "tests/releases/surface-1.2.0.txt").read_text()
_REMOVED_SECTION = (ROOT / "CHANGELOG.md").read_text().partition("### Removed names")[2]
REMOVED = " ".join(re.findall(r"(?m)^\| (.*?) \|", _REMOVED_SECTION.partition("\n#")[0]))


def test_the_reference_has_every_released_command_and_option() -> None:
    _, *parts = re.split(r"^#+ twinledger (.*)\n", commands.reference(), flags=re.MULTILINE)
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    released = re.findall(r"^cli twinledger (.+?):(.*)", RELEASED, re.MULTILINE)
    assert len(released) > 100
    missing = [
        f"{command} {option}"
        for command, words in released
        for option in re.findall(r" (--[\w-]+)", words)
        if option not in sections.get(command, "")
        and f"`{command}`" not in REMOVED
        and f"`{command} {option}`" not in REMOVED
    ]
    assert missing == []


def test_the_reference_has_every_released_route() -> None:
    routes = re.findall(r"^rest (\w+) (/api/v1\S*):", RELEASED, re.MULTILINE)
    headings = rest.reference().splitlines()
    assert len(routes) > 30
    assert [each for each in routes if f"### {each[0].upper()} {each[1]}" not in headings] == []


def test_the_reference_has_every_released_class_and_function_of_the_sdk() -> None:
    released = re.findall(r"^sdk (?:client|connectors)\.(\w+)(?:\(\))?:", RELEASED, re.MULTILINE)
    listed = re.findall(
        r"^(?:\.\. \w+::|##) \S*?(\w+)(?:\(\))?$", sdk.calls() + sdk.types(), re.MULTILINE
    )
    assert len(released) > 80
    assert set(released) - set(listed) == {"SyncBatcher", "SyncLedger", "SyncOperatedNode"}


def test_the_sidebar_lists_a_page_under_its_nearest_index_only(tmp_path: Path) -> None:
    (tmp_path / "run").mkdir()
    (tmp_path / "run/README.md").write_text("# Run\n[a](a.md) [up](../tour.md)")
    (tmp_path / "README.md").write_text(
        "# All\n## Start\n[t](tour.md#top) [r](run/README.md) [a](run/a.md) [w](why/b.md)"
    )
    listed = partial(navigation.contents, tmp_path)
    assert listed("README").split()[2:-1] == [":caption:", "Start", "tour", "run/README", "why/b"]
    assert listed("run/README").split()[2:-1] == ["a"]
    assert listed("tour") == ""


def run_docs(folder: Path, option: str, addition: str = "") -> subprocess.CompletedProcess[str]:
    """Runs scripts/docs on a copy of the manual, in the environment of these tests."""
    for name in ("docs", "scripts"):
        shutil.copytree(ROOT / name, folder / name)
    (folder / "proto").symlink_to(ROOT / "proto")  # the clients' pages
    (folder / "scripts/environment").write_text("")
    with (folder / "docs/tour.md").open("a") as page:
        page.write(addition)
    command = [folder / "scripts/docs", option]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.full
def test_a_broken_link_fails_the_check(tmp_path: Path) -> None:
    links = ["nowhere.md", "sdk.md#no-heading", "reference/commands.md#twinledger-no-command"]
    done = run_docs(tmp_path, "--check", "".join(f"\n[a]({link})\n" for link in links))
    assert done.returncode == 1
    for name in ("nowhere", "no-heading", "twinledger-no-command"):
        assert name in done.stderr


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("manual")
    done = run_docs(folder, "--build")
    assert done.returncode == 0, done.stderr
    handler = partial(SimpleHTTPRequestHandler, directory=str(folder / "build/manual"))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.mark.full
@pytest.mark.parametrize(
    ("query", "answer"),
    [
        ("POOL_FULL", "This node has too many transactions waiting"),
        ("twins.create", "observed_at: Time | None = None"),
        ("twin record", "twinledger twin record [OPTIONS]"),
        ("how do I back up a node?", "twinledger node backup"),
    ],
)
def test_the_first_result_of_a_search_has_the_answer(site: str, query: str, answer: str) -> None:
    with launched() as browser, watched(browser.new_page()) as page:
        page.goto(site)
        page.get_by_placeholder("Search").fill(query)
        page.keyboard.press("Enter")
        page.locator("ul.search a").first.click()
        expect(page.locator(":target")).to_contain_text(answer)
