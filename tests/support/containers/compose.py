"""Runs the services of compose.yaml with their own commands, environments, users and volumes.

Debian's PostgreSQL and Mosquitto stand in for the images of those two.
"""

import json
import shlex
from dataclasses import replace
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.cli.user import until
from tests.support.containers.image import DEPLOY, Image, output_of, require
from tests.support.containers.runtime import Container, Machine, Mount, Process
from tests.support.servers import mosquitto, postgres

_NOBODY: Final = "65534:65534"
_POSTGRES: Final = """
cd /var/lib/postgresql/data
if [ ! -e PG_VERSION ]; then
    echo "$POSTGRES_PASSWORD" > /tmp/password
    initdb -U "$POSTGRES_USER" --pwfile=/tmp/password --auth-local=trust --encoding=UTF8 --no-sync .
    echo 'host all all all scram-sha-256' >> pg_hba.conf
    echo "CREATE DATABASE $POSTGRES_DB" | postgres --single -D . postgres
fi
exec postgres -D . -c listen_addresses='*'
"""
"""A stand-in for the entry point of PostgreSQL's image."""


def compose_services(*additions: str) -> dict[str, Any]:
    """Returns the services as Compose itself reads them, with some further files."""
    require("docker-compose")
    options = ["--file", DEPLOY / "compose.yaml", "--profile", "cli"]
    options += [f"--file={DEPLOY}/compose.{each}.yaml" for each in additions]
    return json.loads(output_of("docker-compose", *options, "config", "--format=json"))["services"]


class Compose:
    """The commands of `docker compose` that the page uses."""

    def __init__(self, machine: Machine, image: Image) -> None:
        require("mosquitto_pub")
        self._postgres = postgres.find_programs()
        if self._postgres is None:
            pytest.skip("PostgreSQL is not installed: sudo apt-get install postgresql")
        self._mosquitto = Path(mosquitto.find_program()).parent
        self.machine, self._image = machine, image
        self.services = compose_services()
        self.running: dict[str, Process] = {}
        for name in self.services:
            machine.host(name)

    def type(self, line: str) -> str:
        """Runs a line of the page, and returns what it printed."""
        match shlex.split(line):
            case ["cd", "scripts/deploy"]:
                pass
            case ["docker", "compose", "up", "--wait"]:
                self.up()
            case ["docker", "compose", "run", "--rm", name, *command]:
                return self.machine.start(self.container(name, command)).output()
            case ["docker", "compose", "exec", name, *command]:
                assert self.running[name].is_running
                return self.machine.execute(self.container(name), *command).output()
            case _:
                pytest.fail(f"nothing here plays this command: {line}")
        return ""

    def up(self) -> None:
        """Starts each service when its conditions hold, and waits until all are healthy."""
        needs = {
            name: service.get("depends_on", {})
            for name, service in self.services.items()
            if "profiles" not in service
        }
        for name in TopologicalSorter(needs).static_order():
            for other, need in needs[name].items():
                if need["condition"] == "service_completed_successfully":
                    self.running[other].output()
                elif need["condition"] == "service_healthy":
                    self._wait_until_healthy(other)
            if name not in self.running or not self.running[name].is_running:
                self.running[name] = self.machine.start(self.container(name))
        for name in needs:
            if "healthcheck" in self.services[name]:
                self._wait_until_healthy(name)

    def down(self) -> dict[str, int]:
        """Stops the services, the last first, and returns their exit codes. The volumes stay."""
        codes = {}
        while self.running:
            name, process = self.running.popitem()
            grace_seconds = int(self.services[name].get("stop_grace_period", "10s").rstrip("s"))
            codes[name] = process.stop(grace_seconds) if process.is_running else process.wait()
        return codes

    def is_healthy(self, name: str) -> bool:
        assert self.running[name].is_running, self.running[name].log
        kind, *command = self.services[name]["healthcheck"]["test"]
        assert kind == "CMD"
        return self.machine.execute(self.container(name), *command).wait() == 0

    def _wait_until_healthy(self, name: str) -> None:
        until(lambda: self.is_healthy(name), f"the health of {name}")

    def container(self, name: str, command: list[str] | None = None) -> Container:
        service = self.services[name]
        command = command or service["command"] or []
        if service["image"] == self.services["found"]["image"]:
            base = Container.of(self._image, name)
            command = [*(service["entrypoint"] or self._image.config["Entrypoint"]), *command]
        else:
            base = self._debians(name)
            command = command or ["sh", "-euc", _POSTGRES]
        scratch = [
            Mount(self.machine.volume(f"{name}-tmp"), each) for each in service.get("tmpfs", ())
        ]
        return replace(
            base,
            command=command,
            environment={**base.environment, **service.get("environment", {})},
            user=service.get("user", base.user),
            mounts=[*base.mounts, *scratch, *(self._mount(base, e) for e in service["volumes"])],
            read_only=service.get("read_only", False),
        )

    def _mount(self, base: Container, volume: dict[str, Any]) -> Mount:
        source = Path(volume["source"])
        if volume["type"] == "volume":
            user, mode = base.user, 0o700
            if base.root == self._image.root:  # a new volume is like the image's folder
                status = (base.root / volume["target"].lstrip("/")).stat()
                user, mode = f"{status.st_uid}:{status.st_gid}", status.st_mode & 0o777
            source = self.machine.volume(volume["source"], user, mode)
        return Mount(source, volume["target"], volume.get("read_only", False))

    def _debians(self, name: str) -> Container:
        """Returns a container that has this machine's programs."""
        root = self.machine.volume(f"{name}-root", mode=0o755)
        for folder in ("proc", "dev"):
            (root / folder).mkdir(exist_ok=True)
        shared = [Path("/", each) for each in ("usr", "etc", "bin", "sbin", "lib", "lib64")]
        mounts = [Mount(each, str(each), True) for each in shared if each.exists()]
        mounts.append(Mount(self.machine.volume(f"{name}-tmp"), "/tmp"))
        mounts.append(Mount(self.machine.volume(f"{name}-sockets"), "/var/run/postgresql"))
        path = f"{self._postgres}:{self._mosquitto}:/usr/bin:/bin"
        return Container(name, root, (), {"PATH": path}, _NOBODY, mounts)
