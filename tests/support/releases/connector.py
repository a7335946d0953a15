"""The MQTT connector of a release, as a process with its outbox."""

import json
import signal
import subprocess
import sys
from datetime import datetime
from pathlib import Path
from typing import Any, Self

from tests.support.cli.user import WITHIN_S, until
from tests.support.releases.programs import Program
from tests.support.servers.mosquitto import Broker, Device

_SETTINGS = """[ledger]
profile = "{profile}"
key = "{key}"
[broker]
address = "{broker}"
client_id = "released"
tls = false
[[readings]]
topic = "plant/{{machine}}/temp"
twin = "{{machine}}"
series = "temperature"
value_at = "value"
time_at = "time"
"""


def publish(device: Device, twin: str, at: datetime, value: float) -> None:
    """Returns when the broker has a reading for the series `temperature` of a twin."""
    device.publish(f"plant/{twin}/temp", json.dumps({"value": value, "time": at.isoformat()}))


class ReleasedConnector:
    """It records what `publish` sends. `with` starts and stops it; its files are in `folder`."""

    def __init__(
        self, release: Program, folder: Path, broker: Broker, profile: Path, key: Path
    ) -> None:
        folder.mkdir()
        self.log, self._config = folder / "log", folder / "connector.toml"
        self._config.write_text(_SETTINGS.format(profile=profile, key=key, broker=broker.address))
        self._release = release
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.stop()

    def start(self) -> None:
        """Starts it, and returns when it has subscribed."""
        words = ["-m", "twinledger.cli", "connect", "mqtt", "--config", str(self._config)]
        with self.log.open("a") as log:
            before = self._subscriptions()
            process = self._release.popen([sys.executable, *words], stdout=log, stderr=log)
        self._process = process

        def has_subscribed() -> bool:
            assert process.poll() is None, self.log.read_text()
            return self._subscriptions() > before

        until(has_subscribed, "the connector's subscription")

    def _subscriptions(self) -> int:
        return self.log.read_text().count("Subscribed")

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        process, self._process = self._process, None
        if process is not None:
            process.send_signal(number)
            try:
                process.wait(WITHIN_S)
            finally:
                process.kill()

    def status(self) -> Any:
        """Returns the counts of its outbox, such as `recorded`, `waiting` and `rejected`."""
        return self._release.ask(f"connect status --config {self._config}")[1][0]["status"]
