"""A real Keycloak on loopback, from Maven Central."""

import os
import re
import secrets
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest
import requests

from twinledger.devnet.creation import free_ports

ARTIFACT: Final = "org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz"
JAVA_MIN: Final = 21
DEADLINE_S: Final = 900


class Keycloak:
    """Its address, and its administration."""

    def __init__(self, port: int) -> None:
        self.url, self.password = f"http://127.0.0.1:{port}", secrets.token_hex()

    def admin(self, method: str, path: str, body: object = None) -> Any:
        """Calls the interface that the admin console uses, and returns its answer if it has one."""
        login = {"client_id": "admin-cli", "username": "admin", "password": self.password}
        with requests.Session() as program:
            program.trust_env = False
            address = f"{self.url}/realms/master/protocol/openid-connect/token"
            token = program.post(address, login | {"grant_type": "password"}, timeout=DEADLINE_S)
            program.headers["Authorization"] = f"Bearer {token.json()['access_token']}"
            address = f"{self.url}/admin/realms{path}"
            answer = program.request(method, address, json=body, timeout=DEADLINE_S)
        assert answer.ok, answer.text
        return answer.json() if answer.content else None


def _java_home() -> Path:
    homes = [Path(os.environ.get("JAVA_HOME", "")), *sorted(Path("/usr/lib/jvm").glob("*"))]
    for release in (file for each in homes if (file := each / "release").is_file()):
        version = re.search(r'JAVA_VERSION="(\d+)', release.read_text())
        if version and int(version[1]) >= JAVA_MIN:
            return release.parent
    pytest.skip(f"Keycloak needs Java {JAVA_MIN} or later, in JAVA_HOME or /usr/lib/jvm")


def _unpack(folder: Path) -> None:
    if shutil.which("mvn") is None:
        pytest.skip("Maven is not installed: sudo apt-get install maven")
    folder.mkdir()
    fetch = ["mvn", "-B", "-q", "dependency:copy", f"-Dartifact={ARTIFACT}"]
    subprocess.run([*fetch, f"-DoutputDirectory={folder}"], cwd=folder, check=True)
    (archive,) = folder.glob("*.tar.gz")
    subprocess.run(["tar", "-xf", archive, "--strip-components=1"], cwd=folder, check=True)


@contextmanager
def running_keycloak(folder: Path) -> Iterator[Keycloak]:
    """Runs it alone, without a cluster and with its data in memory."""
    java_home = _java_home()
    _unpack(folder)
    port, management_port = free_ports(2)
    keycloak, log = Keycloak(port), folder / "log"
    command = [folder / "bin" / "kc.sh", "start-dev", "--db=dev-mem", "--cache=local"]
    command += ["--http-host=127.0.0.1", f"--http-port={port}"]
    command += ["--http-management-host=127.0.0.1", f"--http-management-port={management_port}"]
    environment = os.environ | {
        "JAVA_HOME": str(java_home),
        "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1",  # it starts sooner
        "KC_BOOTSTRAP_ADMIN_USERNAME": "admin",
        "KC_BOOTSTRAP_ADMIN_PASSWORD": keycloak.password,
    }
    with (
        log.open("wb") as output,
        subprocess.Popen(
            command, env=environment, stdout=output, stderr=output, start_new_session=True
        ) as process,
    ):
        try:
            deadline = time.monotonic() + DEADLINE_S
            while not _is_ready(keycloak):
                is_starting = process.poll() is None and time.monotonic() < deadline
                assert is_starting, log.read_text()
                time.sleep(0.5)
            yield keycloak
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def _is_ready(keycloak: Keycloak) -> bool:
    with requests.Session() as program:
        program.trust_env = False
        try:
            return program.get(f"{keycloak.url}/realms/master", timeout=DEADLINE_S).ok
        except requests.ConnectionError:
            return False
