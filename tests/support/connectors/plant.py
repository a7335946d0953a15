"""A connector as a process of its own, with its settings and its output."""

import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Self

from tests.support.servers.mosquitto import DEADLINE_S, Broker
from twinledger.connectors import Status, read_status
from twinledger.devnet.layout import Layout, profile_path
from twinledger.plugins.mqtt.settings import BrokerSection

SIGNER = "utility/admin"


def settings_file(
    folder: Path, layout: Layout, broker: Broker | BrokerSection, rest: str, signer=SIGNER
) -> Path:
    """Writes a settings file; `rest` begins within [broker]."""
    path = folder / "my plant.toml"
    path.write_text(f"""
        [ledger]
        profile = "{profile_path(layout.path)}"
        key = "{layout.key_file(signer)}"
        [outbox]
        max_age_seconds = 0.05
        [broker]
        address = "{broker.address}"
        client_id = "line-1"
        tls = false
        {rest}
    """)
    return path


class Connector:
    """Runs `twinledger connect mqtt` or another kind, and can be started again."""

    def __init__(self, config: Path, kind: str = "mqtt") -> None:
        self.config, self._kind = config, kind
        self._log = config.with_suffix(".log")
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def output(self) -> str:
        return self._log.read_text()

    @property
    def status(self) -> Status:
        return read_status(self.config.with_name("outbox.sqlite"))

    def start(self) -> None:
        command = [sys.executable, "-m", "twinledger.cli", "connect", self._kind, "--config"]
        with self._log.open("ab") as log:
            self._process = subprocess.Popen([*command, str(self.config)], stdout=log, stderr=log)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def send_signal(self, number: int) -> None:
        assert self._process is not None
        self._process.send_signal(number)

    def stop(self) -> int:
        """Sends SIGTERM, and returns the exit code."""
        assert self._process is not None
        self._process.terminate()
        return self._process.wait(DEADLINE_S)

    def until(self, condition: Callable[[], object]) -> None:
        """Waits for a condition, while the connector runs."""
        deadline = time.monotonic() + DEADLINE_S
        while not condition():
            assert self._process is not None
            assert self._process.poll() is None, self.output
            assert time.monotonic() < deadline, f"{self.output}\n{self.status}"
            time.sleep(0.05)

    def until_printed(self, text: str) -> None:
        self.until(lambda: text in self.output)
