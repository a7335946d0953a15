"""Four members under protocol 3, of which two read private series and have a mirror."""

import asyncio
import http.client
import json
import sqlite3
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager, closing
from pathlib import Path
from statistics import mean
from typing import Any, Final, Self

import click
import psutil

from scripts.benchmark.machine import cpu_seconds
from scripts.benchmark.plant.site import node_bytes
from twinledger.client import Ledger, Permission, connect
from twinledger.client.operations import create_twin
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.mirror import MirrorProcess

OWNER, READER, OTHER, _ = MEMBERS = ("plant", "maker", "rival", "insurer")
READERS: Final = [f"member:{READER}"]
_PATIENCE_SECONDS: Final = 1_200
_AT_ONCE: Final = 500


class Consortium:
    """The running processes, with their default settings.

    Attributes:
        devnet: The nodes.
        mirrors: The mirrors of the owner and the reader.
    """

    def __init__(self, folder: Path) -> None:
        self.devnet = Devnet(create(folder / "ledger", members=MEMBERS, name="benchmark"))
        path = self.devnet.layout.path
        self.mirrors = {OWNER: MirrorProcess(path), READER: MirrorProcess(path, READER)}
        self._addresses: dict[str, str] = {}

    @classmethod
    @asynccontextmanager
    async def running(cls, folder: Path, twin_ids: list[str]) -> AsyncIterator[Self]:
        """Starts the servers and creates the owner's twins."""
        self = cls(folder)
        with ExitStack() as stack:
            stack.callback(self.devnet.down)
            await self.devnet.up()
            for mirror in self.mirrors.values():
                mirror.start(self.devnet.layout)
            async with self.connect(OWNER) as ledger:
                for start in range(0, len(twin_ids), _AT_ONCE):
                    part = twin_ids[start : start + _AT_ONCE]
                    await ledger.submit(*(create_twin(each, model="Asset") for each in part))
                await ledger.access.grant_fleet("Asset", READERS[0], [Permission.READ])
            for member, mirror in self.mirrors.items():
                url = mirror.wait(_PATIENCE_SECONDS, caught_up=True)
                self._addresses[member] = url.removeprefix("http://")
            yield self

    def connect(self, member: str) -> AbstractAsyncContextManager[Ledger]:
        """Returns a client of a member's admin."""
        layout = self.devnet.layout
        return connect(profile=layout.profile, identity=layout.identity(f"{member}/admin"))

    def ask_mirror(self, member: str, path: str) -> Any:
        """Returns the answer of a REST route, or None for an error."""
        with closing(
            http.client.HTTPConnection(self._addresses[member], timeout=120)
        ) as connection:
            connection.request("GET", f"/api/v1{path}", headers=self.mirrors[member].headers())
            response = connection.getresponse()
            return json.load(response) if response.status == http.HTTPStatus.OK else None

    async def mirrored(self, twin_id: str, series: str, count: int, since: str = "") -> None:
        """Waits until both mirrors answer that a series has so many samples, or since a day."""

        def has_all(member: str) -> bool:
            path = f"/twins/{twin_id}/samples/{series}?every=1mo&tz=UTC" + (
                since and f"&from={since}T00:00Z"
            )
            buckets = (self.ask_mirror(member, path) or {}).get("buckets", ())
            return bool(sum(each["count"] for each in buckets) == count)

        await _until(lambda: asyncio.to_thread(all, map(has_all, self.mirrors)))

    async def mirror_command(self, member: str, name: str) -> Any:
        """Runs a command of `twinledger mirror`, and returns its JSON."""
        command = [sys.executable, "-m", "twinledger.cli", "mirror", name, "--json"]
        command += ["--devnet", str(self.devnet.layout.path), "--as", f"{member}/admin"]
        command += ["--dir", str(self.mirrors[member].folder)]
        return json.loads(await asyncio.to_thread(subprocess.check_output, command, text=True))

    async def seal(self) -> None:
        """Seals every day, and waits until the reader's node has only the seals."""
        await self.mirror_command(OWNER, "seal")

        def is_replaced() -> bool:
            days = [it.parent for it in self.node_folder(READER).rglob("segments/*/*/*.item")]
            return len(days) == len(set(days))

        await _until(lambda: asyncio.to_thread(is_replaced))

    async def at_rest(self) -> None:
        """Waits until the reader's mirror has stopped merging its files."""

        async def is_still() -> bool:
            size = _disk_bytes(self.mirrors[READER].folder)
            await asyncio.sleep(3)
            return size == _disk_bytes(self.mirrors[READER].folder)

        await _until(is_still)

    def node_folder(self, member: str) -> Path:
        """Returns the folder of a member's node."""
        return self.devnet.layout.node_folder(self.devnet.layout.node_of(member))

    def node_pid(self, member: str) -> int:
        """Returns the process id of a member's node."""
        if not (process := self.devnet.process(self.devnet.layout.node_of(member)).find()):
            raise click.ClickException(f"the node of {member} has stopped")
        return process.pid

    def mirror_pids(self, member: str) -> list[int]:
        """Returns the process ids of a member's mirror and its children."""
        if not (process := self.mirrors[member].find()):
            raise click.ClickException(f"the mirror of {member} has stopped")
        return [process.pid, *(each.pid for each in psutil.Process(process.pid).children())]

    def processor_us(self) -> dict[str, float]:
        """Returns the processor time so far of a reader's servers, another's, and this client."""
        seconds = {
            "node_us": mean(cpu_seconds(self.node_pid(each)) for each in self.mirrors),
            "other_us": cpu_seconds(self.node_pid(OTHER)),
            "mirror_us": sum(
                sum(psutil.Process(pid).cpu_times()[:4]) for pid in self.mirror_pids(READER)
            ),
            "client_us": time.process_time(),
        }
        return {name: each * 1e6 for name, each in seconds.items()}

    def lasting_bytes(self) -> dict[str, float]:
        """Returns the sizes at the reader and at another member, without bounded journals."""

        def of_node(member: str) -> int:
            folder = self.node_folder(member)
            content = sum(map(_disk_bytes, folder.rglob("segments")))
            return content + node_bytes(folder / "data", self.node_pid(member))

        node, folder = of_node(READER), self.mirrors[READER].folder
        mirror = _disk_bytes(folder) + sum(map(_database_bytes, folder.rglob("*.sqlite")))
        sizes = {"node": node, "mirror": mirror, "reader": node + mirror, "other": of_node(OTHER)}
        return {f"{name}_bytes": size for name, size in sizes.items()}


def _disk_bytes(folder: Path) -> int:
    command = ["du", "-sk", "--exclude=*.sqlite*", "--exclude=*.log", str(folder)]
    output = subprocess.run(command, capture_output=True, check=False).stdout  # noqa: S603
    return int(output.split()[0]) * 1024


def _database_bytes(file: Path) -> int:
    """Returns the size of a database, with the pages that are only in its write-ahead log yet."""
    query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
    with closing(sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True, timeout=60)) as database:
        return int(database.execute(query).fetchone()[0])


async def _until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(_PATIENCE_SECONDS):
        while not await condition():  # noqa: ASYNC110 - other processes decide
            await asyncio.sleep(0.5)
