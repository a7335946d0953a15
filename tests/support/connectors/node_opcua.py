"""node-opcua on loopback, with variables that all change each second."""

import hashlib
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Self

from tests.support.nodes.single_node import free_address
from twinledger.connectors.store import read_marks

VARIABLES_OF_A_MACHINE = 100
_DEADLINE_S = 240


class NodeOpcua:
    """Installs the server in a new folder. It runs within `with`, which may be entered again.

    With a `lead`, it pauses so many ticks after those that were let pass. So a connector catches up
    on a busy machine too.
    """

    def __init__(self, folder: Path, machines: int, lead: int | None = None) -> None:
        self.address, self._machines = f"opc.tcp://{free_address()}", machines
        self._folder = shutil.copytree(Path(__file__).with_name("node_opcua_server"), folder)
        options = ["--no-package-lock", "--no-audit", "--no-fund", "--ignore-scripts", "--silent"]
        subprocess.run(["npm", "install", *options], cwd=folder, check=True, timeout=_DEADLINE_S)
        self._lead = lead
        self._allow(0)

    def __enter__(self) -> Self:
        words = ["node", "server.mjs", self.address.rpartition(":")[2], str(self._folder)]
        with (self._folder / "log").open("w") as log:
            self._process = subprocess.Popen(
                [*words, str(self._machines)], cwd=self._folder, stdout=log, stderr=log
            )
        try:
            self._until(lambda: "ready" in self._output().split())
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()

    def settings(self) -> str:
        """Returns the lines under [server] that need its certificate, and writes the password."""
        fingerprint = hashlib.sha256((self._folder / "server.der").read_bytes()).hexdigest()
        (password := self._folder / "password").write_text("sesame")
        return f"""fingerprints = ["{fingerprint}"]
            username = "line"
            password_file = "{password}"
            sampling_seconds = 0
        """

    def ticks_us(self) -> list[int]:
        """Returns the time of each of its changes, from its own record."""
        lines = (self._folder / "record").read_text().split("\n")[:-1]
        return [1000 * int(line.split()[1]) for line in lines]

    def let_pass(self, ticks: int) -> None:
        last = len(self.ticks_us()) + ticks
        self._allow(last)
        self._until(lambda: len(self.ticks_us()) >= last)

    def hold_still(self) -> None:
        """Ends the changes."""
        self._process.send_signal(signal.SIGUSR2)
        self._until(lambda: "still" in self._output().split())

    def until_stored(self, outbox: Path) -> int:
        """Waits until its newest values are in an outbox, and returns their time."""

        def has_all() -> bool:
            positions = read_marks(outbox, "opcua/at/").values()
            count = sum(each[0] >= newest_us for each in positions)
            return count == VARIABLES_OF_A_MACHINE * self._machines

        newest_us = self.ticks_us()[-1]
        self._until(has_all)
        return newest_us

    def _allow(self, last: int) -> None:
        if self._lead is not None:
            (self._folder / "last").write_text(str(last + self._lead))

    def _output(self) -> str:
        return (self._folder / "log").read_text()

    def _until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + _DEADLINE_S
        while not condition():
            assert self._process.poll() is None, self._output()
            assert time.monotonic() < deadline, self._output()
            time.sleep(0.2)
