"""Runs Mosquitto, the MQTT broker."""

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from twinledger.core.ledger.errors import invariant
from twinledger.devnet.creation import HOST, free_ports


def mosquitto() -> str | None:
    """Returns the path of the broker's program; None if it is not installed."""
    return shutil.which("mosquitto", path=f"{os.environ['PATH']}:/usr/sbin")


@contextmanager
def broker(program: str, folder: Path) -> Iterator[int]:
    """Runs Mosquitto with an unlimited queue, and yields its port."""
    (port,) = free_ports(1)
    lines = f"listener {port} {HOST}", "allow_anonymous true", "max_queued_messages 0"
    (config := folder / "mosquitto.conf").write_text("\n".join([*lines, "set_tcp_nodelay true\n"]))
    with subprocess.Popen([program, "-c", config], stderr=subprocess.DEVNULL) as process:  # noqa: S603
        try:
            while True:
                invariant(process.poll() is None, "Mosquitto has not started")
                with socket.socket() as probe:
                    if probe.connect_ex((HOST, port)) == 0:
                        break
                time.sleep(0.01)
            yield port
        finally:
            process.terminate()
