"""The plant's own equipment: an MQTT broker, a sensor that publishes to it, and the connector."""

import json
import os
import shutil
import subprocess
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Final

from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.demos.machine.readings import Reading
from twinledger.demos.stage import Stage, until
from twinledger.devnet.creation import free_ports
from twinledger.devnet.layout import profile_path
from twinledger.devnet.process import Process

_CONNECTOR_SETTINGS: Final = Path(__file__).with_name("plant.toml")
_BROKER_SETTINGS: Final = """\
listener {port} 127.0.0.1
allow_anonymous true
max_queued_messages 0
set_tcp_nodelay true
"""


@dataclass(frozen=True, slots=True)
class Plant:
    """A running broker and connector."""

    _sensor: Client
    _connector: Process
    _log: Path

    def publish(self, machine: str, readings: Iterable[Reading]) -> None:
        """Publishes one message for each reading, as a sensor that knows nothing of the ledger."""
        for reading in readings:
            payload = json.dumps({"time": reading.time.isoformat(), "value": reading.value})
            self._sensor.publish(f"plant/{machine}/temperature", payload, qos=1)

    async def until(self, condition: Callable[[], Awaitable[bool]]) -> None:
        """Waits for the connector to bring something about; INTERNAL if it stops or is late."""
        failure = f"the connector does not deliver; see {self._log}"

        async def holds() -> bool:
            if not self._connector.runs:
                raise LedgerError(Code.INTERNAL, failure)
            return await condition()

        await until(holds, failure)


def broker_program() -> str:
    """Returns the path of mosquitto, which Debian installs outside an ordinary user's PATH.

    Raises:
        LedgerError: MISSING_EXTRA.
    """
    path = os.pathsep.join([*os.get_exec_path(), "/usr/sbin", "/usr/local/sbin"])
    program = shutil.which("mosquitto", path=path)
    if program is None:
        detail = "this story needs the MQTT broker mosquitto (Debian: apt install mosquitto)"
        raise LedgerError(Code.MISSING_EXTRA, detail)
    return program


async def start_plant(stage: Stage, gateway: str) -> Plant:
    """Starts the broker, and the connector with the gateway's key; returns when both are ready."""
    port = _start_broker(stage)
    (stage.folder / "plant.toml").write_text(_connector_settings(stage, gateway, port))
    log = stage.folder / "connector.log"
    connector = stage.start("connect", "mqtt", "--config", "plant.toml", log=log.name)
    sensor = Client(CallbackAPIVersion.VERSION2)
    plant = Plant(sensor, connector, log)

    async def subscribed() -> bool:
        return "Subscribed" in log.read_text()

    await plant.until(subscribed)  # the broker keeps nothing for a subscriber that it never saw
    sensor.connect("127.0.0.1", port)
    sensor.loop_start()
    stage.cleanup.callback(sensor.loop_stop)
    stage.cleanup.callback(sensor.disconnect)
    return plant


def _connector_settings(stage: Stage, gateway: str, port: int) -> str:
    layout = stage.devnet.layout
    return Template(_CONNECTOR_SETTINGS.read_text()).substitute(
        profile=os.path.relpath(profile_path(layout.path), stage.folder),
        key=os.path.relpath(layout.key_file(gateway), stage.folder),
        port=port,
    )


def _start_broker(stage: Stage) -> int:
    """Starts mosquitto until the story ends, and returns its port."""
    (port,) = free_ports(1)
    settings = stage.folder / "mosquitto.conf"
    settings.write_text(_BROKER_SETTINGS.format(port=port))
    with (stage.folder / "mosquitto.log").open("wb") as log:
        command = [broker_program(), "-c", str(settings)]
        broker = subprocess.Popen(command, stdout=log, stderr=log)  # noqa: S603
    stage.cleanup.enter_context(broker)
    stage.cleanup.callback(broker.terminate)
    return port
