"""A real headless Firefox, over its protocol Marionette. Playwright drives only its own build."""

import json
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.cli.user import until
from tests.support.mirror.browser import DEADLINE_MS

_PREFERENCES = {"marionette.port": 0, "network.dns.disabled": True, "fission.autostart": False}


class Firefox:
    """One tab. Finding an element waits for it."""

    def __init__(self, connection: socket.socket) -> None:
        self._stream = connection.makefile("rwb")
        self._read()  # the greeting
        self.call("NewSession", timeouts={"implicit": DEADLINE_MS})

    def call(self, command: str, **parameters):
        text = json.dumps([0, 1, f"WebDriver:{command}", parameters]).encode()
        self._stream.write(b"%d:%b" % (len(text), text))
        self._stream.flush()
        *_, error, result = self._read()
        assert error is None, (command, parameters, error["message"])
        return result.get("value") if isinstance(result, dict) else result

    def _read(self):
        length = b""
        while (byte := self._stream.read(1)) not in (b":", b""):
            length += byte
        return json.loads(self._stream.read(int(length)))

    def open(self, url: str) -> None:
        self.call("Navigate", url=url)

    def settle(self) -> None:
        script = "return window.did_handshake && !document.querySelector('.loading, [aria-busy]')"
        until(lambda: self.call("ExecuteScript", script=script, sandbox=None), "the page is loaded")

    def find(self, selector: str) -> str:
        """Takes CSS, or an XPath that begins with a slash."""
        using = "xpath" if selector.startswith("/") else "css selector"
        (element,) = self.call("FindElement", using=using, value=selector).values()
        return element

    def click(self, selector: str) -> None:
        self.call("ElementClick", id=self.find(selector))

    def type(self, selector: str, text: str) -> None:
        self.call("ElementSendKeys", id=self.find(selector), text=text)

    def text(self, selector: str) -> str:
        return self.call("GetElementText", id=self.find(selector))


@contextmanager
def firefox(profile: Path) -> Iterator[Firefox]:
    """Runs the Firefox on PATH with a new profile, or skips the test."""
    if (path := shutil.which("firefox-esr") or shutil.which("firefox")) is None:
        pytest.skip("no Firefox on PATH: apt-get install firefox-esr")
    profile.mkdir()
    lines = (f"user_pref({json.dumps(it)[1:-1]});\n" for it in _PREFERENCES.items())
    (profile / "user.js").write_text("".join(lines))
    port = profile / "MarionetteActivePort"
    command = [path, "--headless", "--marionette", "--no-remote", "--profile", profile]
    with (
        (profile / "log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as it,
    ):
        try:
            until(lambda: port.exists() and port.read_text(), "Firefox listens")
            with socket.create_connection(("127.0.0.1", int(port.read_text()))) as connection:
                yield Firefox(connection)
        finally:
            it.terminate()
