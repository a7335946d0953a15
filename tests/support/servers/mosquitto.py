"""Real MQTT brokers for tests, and a device that talks to them."""

import getpass
import os
import queue
import shutil
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path
from typing import Self

import pytest
from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion

from twinledger.devnet.creation import free_ports

DEADLINE_S = 120


def find_program() -> str:
    """Returns the broker's program, or skips the test."""
    program = shutil.which("mosquitto", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        pytest.skip("Mosquitto is not installed: sudo apt-get install mosquitto")
    return program


class Broker:
    """A broker's process on 127.0.0.1.

    Attributes:
        command: What starts it.
        login: The username and password of devices, if it needs any.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (self.port,) = free_ports(1)
        self.address = f"127.0.0.1:{self.port}"
        self.command: list[str] = []
        self.login: tuple[str, str] | None = None
        self._process: subprocess.Popen[bytes] | None = None
        folder.mkdir(exist_ok=True)

    @property
    def log(self) -> str:
        return (self.folder / "log").read_text()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        """Starts it, and waits until it listens."""
        with (self.folder / "log").open("ab") as log:
            self._process = subprocess.Popen(self.command, stdout=log, stderr=log)
        deadline = time.monotonic() + DEADLINE_S
        while True:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) == 0:
                    return
            is_starting = self._process.poll() is None and time.monotonic() < deadline
            assert is_starting, self.log
            time.sleep(0.01)

    def stop(self) -> None:
        """Stops it with SIGTERM, on which Mosquitto saves its sessions."""
        if self._process is not None:
            self._process.terminate()
            self._process.wait()
            self._process = None


class Mosquitto(Broker):
    """It keeps its sessions through an orderly restart."""

    def __init__(self, folder: Path, *settings: str) -> None:
        super().__init__(folder)
        self.command = [find_program(), "-c", str(folder / "mosquitto.conf")]
        lines = [
            f"user {getpass.getuser()}",  # as root it would become a user who cannot enter `folder`
            "persistence true",
            f"persistence_location {folder}/",
            "max_queued_messages 0",
            "set_tcp_nodelay true",
            "allow_anonymous true",
            f"listener {self.port} 127.0.0.1",
            *settings,
        ]
        (folder / "mosquitto.conf").write_text("\n".join(lines) + "\n")

    def reload(self) -> None:
        """Has it read its access rules again."""
        assert self._process is not None
        self._process.send_signal(signal.SIGHUP)


class Device:
    """A client that publishes with QoS 1, and collects the messages of one topic filter."""

    def __init__(self, broker: Broker, listening_to: str | None = None) -> None:
        self._messages: queue.Queue[paho.MQTTMessage] = queue.Queue()
        self._is_ready = threading.Event()
        self._client = client = paho.Client(CallbackAPIVersion.VERSION2, reconnect_on_failure=False)
        client.on_message = lambda _client, _user, message: self._messages.put(message)
        client.on_subscribe = lambda *_: self._is_ready.set()
        client.on_connect = lambda *_: client.subscribe(listening_to or "nothing", 1)  # type: ignore[assignment]
        if broker.login:
            client.username_pw_set(*broker.login)
        client.connect("127.0.0.1", broker.port)

    def __enter__(self) -> Self:
        self._client.loop_start()
        assert self._is_ready.wait(DEADLINE_S)
        return self

    def __exit__(self, *_: object) -> None:
        self._client.disconnect()
        self._client.loop_stop()
        self._client._reset_sockets()  # paho leaves that to the garbage collector

    def publish(self, topic: str, *payloads: str | bytes, qos: int = 1, retain=False) -> None:
        """Returns when the broker has the messages."""
        sent = [self._client.publish(topic, each, qos, retain) for each in payloads]
        for each in sent:
            each.wait_for_publish(DEADLINE_S)
            assert each.is_published()

    def receive(self) -> paho.MQTTMessage:
        return self._messages.get(timeout=DEADLINE_S)
