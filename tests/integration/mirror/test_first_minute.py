"""A devnet comes with a mirror, and the demonstration ends in the explorer."""

import json
import os
import pty
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import parse_qs, urlsplit
from urllib.request import Request, urlopen

import pytest

from tests.support.cli.user import WITHIN_S, User
from tests.support.mirror.screenshot import photograph
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.control import running_devnets, take_down
from twinledger.devnet.creation import create
from twinledger.devnet.mirror import MirrorProcess

_ADDRESS = re.compile(r"The explorer shows this story at (\S+)")


@contextmanager
def demonstration(*arguments: str, browser: str) -> Iterator[str]:
    """Yields the explorer's address when the demonstration has come to it; then presses Ctrl-C."""
    ours, terminal = pty.openpty()
    with subprocess.Popen(
        [sys.executable, "-m", "twinledger.cli", "demo", "water", *arguments],
        stdin=terminal,
        stdout=terminal,  # a few kilobytes, which the terminal's buffer holds
        stderr=subprocess.PIPE,
        env=os.environ | {"BROWSER": browser},
        text=True,
    ) as process:
        try:
            yield _address(process)
        finally:
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=120)
            os.close(ours)
            os.close(terminal)
    assert process.returncode == 0, errors


def _address(process: "subprocess.Popen[str]") -> str:
    assert process.stderr is not None
    lines = []
    for line in process.stderr:
        if match := _ADDRESS.search(line):
            return match[1]
        lines.append(line)
    raise AssertionError("".join(lines))


def fetched(url: str, token: str | None = None) -> tuple[int, str]:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        with urlopen(Request(url, headers=headers), timeout=WITHIN_S) as answer:
            return answer.status, answer.read().decode()
    except HTTPError as refusal:
        with refusal:
            return refusal.code, refusal.read().decode()


def test_a_devnet_prints_its_explorer_and_stops_it_even_after_its_folder_is_deleted(
    tmp_path: Path,
) -> None:
    folder, user = tmp_path / "D", User(TWINLEDGER_DEVNET_MIRROR="")
    mirror = MirrorProcess(folder)
    try:
        printed = user.type("devnet", "up", "--nodes", "1", "--dir", folder, "--detach")
        url = mirror.wait(WITHIN_S, caught_up=True)
        file = folder / "mirror" / "token"
        token = file.read_text().strip()
        link = f"{url}/login?token={token}"
        assert f"Explorer: {link}\n" in printed
        assert file.stat().st_mode & 0o777 == 0o600
        assert fetched(f"{url}/api/v1/members")[0] == 401
        assert "utility" in fetched(f"{url}/api/v1/members", token)[1]
        advice = re.sub("</?code>", "`", fetched(f"{url}/login")[1])
        assert link in user.follow(Step.SHOW_DEVNET, advice, devnet=folder)
        status = json.loads(user.attempt("devnet", "status", "--dir", folder, "--json").stdout)
        assert (status["mirror"], status["explorer"]) == (url, link)
        assert token not in mirror.log.read_text()
        shutil.rmtree(folder)
    finally:
        report = take_down(folder)
    # The node may have ended by itself, at its first write into the missing folder.
    assert (set(report.stopped) - {"utility-1"}, report.killed) == ({"mirror"}, ())
    assert folder not in running_devnets()
    assert mirror.find() is None


@pytest.mark.full
def test_a_devnets_mirror_is_open_only_while_the_variable_says_so(tmp_path: Path) -> None:
    folder = tmp_path / "D"
    up = ("devnet", "up", "--nodes", "1", "--dir", folder, "--detach", "--mirror")
    mirror = MirrorProcess(folder)
    try:
        printed = User(TWINLEDGER_DEVNET_OPEN="1").type(*up)
        url = mirror.wait(WITHIN_S, caught_up=True)
        assert f"Explorer: {url}\nEvery user of this machine can read" in printed
        assert fetched(f"{url}/api/v1/members")[0] == 200
        assert "Every user of this machine" in User().type("devnet", "status", "--dir", folder)
        assert f"Explorer: {mirror.link()}\n" in User().type(*up)
        assert fetched(f"{url}/api/v1/members")[0] == 401
    finally:
        take_down(folder)


@pytest.mark.full
@pytest.mark.parametrize(("named", "status"), [("own", 200), ("other", 401), ("", 401)])
def test_the_variable_opens_a_mirror_with_a_profile_only_for_the_named_devnet(
    tmp_path: Path, named: str, status: int
) -> None:
    for name in ("own", "other"):
        create(tmp_path / name, 1)
    profile, key = tmp_path / "admin.toml", tmp_path / "own/keys/utility.admin.key"
    profile.write_text(f'key = "{key}"\n' + (tmp_path / "own/profile.toml").read_text())
    variables = {"TWINLEDGER_DEVNET_OPEN": "1", "TWINLEDGER_DEVNET": named}
    options = "--profile", profile, "--listen", "127.0.0.1:0"
    with subprocess.Popen(
        [sys.executable, "-m", "twinledger.cli", "mirror", "run", *options],
        env={name: text for name, text in os.environ.items() if "PYTEST" not in name} | variables,
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            url = process.stdout.readline().split()[-1].rstrip("/")
            assert fetched(f"{url}/metrics")[0] == status
        finally:
            process.terminate()


@pytest.mark.full
def test_a_mirror_that_cannot_start_leaves_the_nodes_running(tmp_path: Path) -> None:
    folder, user = tmp_path / "D", User()
    try:
        up = ("devnet", "up", "--nodes", "1", "--dir", folder, "--detach")
        assert "Explorer" not in user.type(*up, "--no-mirror")
        (folder / "mirror").mkdir()
        (folder / "mirror" / "address").write_text("nowhere")
        assert "there is no explorer: the mirror stopped" in user.type(*up, "--mirror")
    finally:
        report = take_down(folder)
    assert report.stopped == ("utility-1",)


@pytest.mark.full
def test_on_a_terminal_the_demonstration_opens_the_map_and_runs_until_interrupted(
    tmp_path: Path,
) -> None:
    opened, browser = tmp_path / "opened", tmp_path / "browser"
    browser.write_text(f'#!/bin/sh\necho "$1" >{opened}.new && mv {opened}.new {opened}\n')
    browser.chmod(0o755)
    folder = tmp_path / "D"
    with demonstration("--short", "--dir", str(folder), browser=str(browser)) as url:
        link = urlsplit(url)
        (page,), (token,) = map(parse_qs(link.query).get, ("next", "token"))
        assert re.fullmatch(r"/map\?.*twin=tank-2.*", page)
        tank = f"http://{link.netloc}/api/v1/twins/tank-1"
        assert fetched(tank)[0] == 401
        assert "level" in fetched(tank, token)[1]
        photograph(url, tmp_path / "map.png")
        deadline = time.monotonic() + WITHIN_S
        while not opened.exists():
            assert time.monotonic() < deadline, "no browser was opened"
            time.sleep(0.1)
        assert opened.read_text() == f"{url}\n"
    assert take_down(folder).stopped == ()
    assert MirrorProcess(folder).token() != token
