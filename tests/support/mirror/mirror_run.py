"""A real `twinledger mirror run` beside a devnet. The fixture `served` (conftest.py) shares one.

with running_devnet(folder) as net, MirrorRun(net.layout, folder / "mirror") as mirror:
    receipt = submit(net.layout, operations.create(...))
    mirror.wait_for(receipt.height)
    mirror.get("/api/v1/twins")
"""

import asyncio
import http.client
import json
import os
import re
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from typing import Any, Final, Self

from tests.support.cli.user import WITHIN_S, until
from twinledger.client import TransactionReceipt, connect
from twinledger.client.operations import Operation
from twinledger.devnet.layout import Layout

_ANNOUNCED: Final = re.compile(r"serves at (\S+)")
_WITH_LOGINS: Final = frozenset({"--require-login", "--public-url", "--keys"})


def submit(layout: Layout, *operations: Operation, by: str | None = None) -> TransactionReceipt:
    """Submits one transaction as an identity of a devnet, and waits until it is certified."""

    async def work() -> TransactionReceipt:
        async with connect(profile=layout.profile, identity=layout.identity(by)) as ledger:
            return await ledger.submit(*operations, certified=True)

    return asyncio.run(work())


class MirrorRun:
    """A mirror's process, which can be killed and started again. `with` starts and stops it.

    It runs with --open, unless its options demand logins or `is_open` is False.

    Attributes:
        url: Its address, without a slash at the end; the port changes at every start.
        where: The options that name it in `mirror check` and `mirror status`.
    """

    popen = subprocess.Popen
    """tests/integration/conftest.py replaces it by a fork."""

    def __init__(
        self,
        layout: Layout,
        folder: Path,
        *options: object,
        database: str | None = None,
        is_open: bool = True,
    ) -> None:
        self.layout, self.folder, self.url = layout, folder, ""
        self.log = folder.with_name(f"{folder.name}.log")
        self.where = ["--devnet", str(layout.path), "--dir", str(folder)]
        self.where += ["--database", database] if database else []
        self._options = [*self.where, "--listen", "127.0.0.1:0", *map(str, options)]
        if is_open and _WITH_LOGINS.isdisjoint(self._options):
            self._options.append("--open")
        self._process: subprocess.Popen[str] | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.stop()

    def start(self) -> None:
        """Starts it, and returns when it has printed its address."""
        with self.log.open("a") as log:
            self._process = self.popen(
                [sys.executable, "-m", "twinledger.cli", "mirror", "run", *self._options],
                # NiceGUI behaves differently if it sees pytest's variable.
                env={name: text for name, text in os.environ.items() if "PYTEST" not in name},
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        assert self._process.stdout is not None
        announced = _ANNOUNCED.search(self._process.stdout.readline())
        if announced is None:
            self.stop()
        assert announced, self.log.read_text()
        self.url = announced[1]

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int | None:
        """Ends it with a signal, and returns its exit code; None if it was not started."""
        process, self._process = self._process, None
        if process is None:
            return None
        with process:
            process.send_signal(number)
            try:
                return process.wait(WITHIN_S)
            finally:
                process.kill()

    def headers(self) -> dict[str, str]:
        """Returns the headers of `get`."""
        return {}

    def get(self, path: str, method: str = "GET") -> tuple[int, str]:
        """Returns the status and the body of an answer over plain HTTP."""
        address = self.url.removeprefix("http://")
        with closing(http.client.HTTPConnection(address, timeout=WITHIN_S)) as connection:
            connection.request(method, path, headers=self.headers())
            response = connection.getresponse()
            return response.status, response.read().decode()

    def metric(self, name: str) -> float | None:
        """Returns a metric, named with its labels and without `twinledger_`; None if absent."""
        text = self.get("/metrics")[1]
        line = re.search(rf"^twinledger_{re.escape(name)} (\S+)$", text, re.MULTILINE)
        return float(line[1]) if line else None

    def wait_for(self, height: int) -> None:
        """Waits until it serves a height."""
        until(lambda: (self.metric("mirror_height") or -1) >= height, f"{height}; see {self.log}")

    def logged(self) -> list[dict[str, Any]]:
        """Returns the lines of its log over all its runs, each of which must be JSON."""
        return [json.loads(line) for line in self.log.read_text().splitlines()]
