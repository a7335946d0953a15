"""One node, its mirror on SQLite and a plant's clients, and what a send costs each of them."""

import asyncio
import itertools
import json
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from itertools import islice
from pathlib import Path
from typing import IO, Any, Final, NamedTuple, cast

import click
import plyvel
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion

from scripts.benchmark.machine import cpu_seconds, memory_mb
from scripts.benchmark.plant.shapes import Shape
from scripts.benchmark.systems.ledger import client_of
from scripts.benchmark.systems.mqtt import broker, mosquitto
from twinledger.client.operations import create_twin
from twinledger.connectors import read_status
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import HOST, create

_PATIENCE_SECONDS: Final = 1_200
_AT_ONCE: Final = 500
_STEP_SECONDS: Final = 10
_PLAIN_SENDS: Final = 3
_FULL_EFFORT: Final = 10
"""With less effort for a series, the distance of checkpoints has not adapted to the plant yet."""


class _Sizes(NamedTuple):
    node: int
    mirror: dict[str, tuple[int, int]]
    """For each table and index, the bytes of its content and of its pages."""

    def since(self, earlier: "_Sizes") -> dict[str, float]:
        """Returns the growth. All series fill their pages in step, so a file grows in leaps.

        New content is therefore counted with its table's average share of empty space.
        """
        mirror = sum(
            (content - earlier.mirror.get(name, (0, 0))[0]) * pages / content
            for name, (content, pages) in self.mirror.items()
        )
        return {"node_bytes": self.node - earlier.node, "mirror_bytes": mirror}


class Site:
    """A running plant. Its time is simulated: it moves only with readings.

    Attributes:
        servers: The process ids of the node and the mirror.
    """

    def __init__(self, stack: ExitStack, folder: Path, shape: Shape) -> None:
        """Starts the servers and creates the twins. The stack ends all processes."""
        self._stack, self._folder, self._shape = stack, folder, shape
        self._devnet = devnet = Devnet(create(folder / "ledger", 1, name="benchmark"))
        self._senders: dict[str, subprocess.Popen[bytes]] = {}
        self._second = self._sample_count = self._port = self._sent_from = 0
        self._sizes: _Sizes | None = None
        """The lasting bytes, if nothing was sent since they were read."""
        stack.callback(devnet.down)
        (node,) = asyncio.run(devnet.up())
        devnet.mirror.start(devnet.layout)
        devnet.mirror.wait(_PATIENCE_SECONDS, caught_up=True)
        if not (node.pid and (mirror := devnet.mirror.find())):
            raise click.ClickException("the node or the mirror has stopped")
        self._node, self.servers = node.entry, {"node": node.pid, "mirror": mirror.pid}
        asyncio.run(self._create_twins())

    async def _create_twins(self) -> None:
        twin_ids = self._shape.twin_ids
        async with client_of(self._devnet, self._node) as ledger:
            for start in range(0, len(twin_ids), _AT_ONCE):
                await ledger.submit(*map(create_twin, twin_ids[start : start + _AT_ONCE]))

    def next_times(self, count: int = 1) -> range:
        """Returns the times of so many more readings in the same hour."""
        first = self._second + _STEP_SECONDS
        return range(first, first + count * _STEP_SECONDS, _STEP_SECONDS)

    def next_hour(self) -> list[int]:
        """Returns the time of the next hour's first reading."""
        return [(self._second // 3600 + 1) * 3600]

    def age_to(self, hours: int) -> None:
        """Gives each series a sample in so many hours, by a batcher that is not measured."""
        if seconds := range(self.next_hour()[0], hours * 3600, 3600):
            self.send("history", seconds)
            self._senders.pop("history").terminate()

    def send(self, kind: str, seconds: Sequence[int]) -> None:
        """Sends a reading of each series for some times, and waits until the mirror has them."""
        sender, count = self._sender(kind), len(seconds) * self._shape.width
        started, self._sent_from = time.monotonic(), asyncio.run(self._height())
        if kind == "mqtt":
            self._publish(seconds, count)
        else:
            cast("IO[bytes]", sender.stdin).write(f"{[*seconds]}\n".encode())
            _await_line(sender)
        self._second, self._sizes = seconds[-1], None
        self._sample_count += count
        height = asyncio.run(self._height())
        self._wait(
            lambda: self._ask_mirror("SELECT coalesce(max(height), 0) FROM blocks")[0][0] >= height
        )
        self._wait(lambda: all(has_tree for _, _, has_tree in self._checkpoints()))
        click.echo(f"{kind}, {count:,} samples: {time.monotonic() - started:.1f} s", err=True)

    def to_checkpoint(self, first: Sequence[int]) -> Iterator[Sequence[int]]:
        """Yields the times of single sends until the mirror has made a checkpoint.

        Release 1.1.0 makes none, and gets three sends.
        """
        yield first
        for sends in itertools.count(1):
            if self.is_at_checkpoint() and (self._checkpoints() or sends >= _PLAIN_SENDS):
                return
            yield self.next_times()

    def is_at_checkpoint(self) -> bool:
        """Returns whether the last send led to a checkpoint of all series, or none are made."""
        wanted = self._shape.width * _FULL_EFFORT
        return all(at > self._sent_from and limit >= wanted for at, limit, _ in self._checkpoints())

    def _checkpoints(self) -> list[Any]:
        """Returns the last one, if the mirror makes them."""
        table = self._ask_mirror("SELECT 1 FROM sqlite_master WHERE name = 'version_checkpoints'")
        query = """SELECT height, effort_max, pending IS NOT NULL FROM version_checkpoints
            ORDER BY height DESC LIMIT 1"""
        return table and self._ask_mirror(query)

    def cost(self, kind: str, sends: Iterable[Sequence[int]]) -> dict[str, float]:
        """Sends, and returns the processor time and the lasting bytes of one sample.

        It also returns the number of ``readings`` of a series.
        """
        pids = self.servers | {"client": self._sender(kind).pid}

        def times() -> dict[str, float]:
            return {f"{role}_us": cpu_seconds(pid) * 1e6 for role, pid in pids.items()}

        sizes, before = self._lasting_bytes(), times()
        readings = 0
        for seconds in sends:
            self.send(kind, seconds)
            readings += len(seconds)
        used = {name: now - before[name] for name, now in times().items()}
        used |= self._lasting_bytes().since(sizes)
        if (count := self._ask_mirror("SELECT count(*) FROM samples")[0][0]) != self._sample_count:
            raise click.ClickException(f"the mirror has {count} of {self._sample_count} samples")
        return {it: used[it] / readings / self._shape.width for it in used} | {"readings": readings}

    def peaks(self, kind: str) -> dict[str, float]:
        """Returns the most memory that each process has had, and the size of the client's files."""
        pids = self.servers | {"client": self._sender(kind).pid}
        files = sum(each.stat().st_size for each in self._folder.glob(f"{kind}*"))
        peaks = {f"{role}_mb": memory_mb(pid, "VmHWM") for role, pid in pids.items()}
        return peaks | {"file_mb": files / 1e6}

    def _sender(self, kind: str) -> "subprocess.Popen[bytes]":
        if kind not in self._senders:
            if kind == "mqtt":
                if (program := mosquitto()) is None:
                    raise click.ClickException("it needs a broker: sudo apt-get install mosquitto")
                self._port = self._stack.enter_context(broker(program, self._folder))
            command = [sys.executable, "-m", f"{__package__}.senders", kind]
            command += [str(self._devnet.layout.path), str(self._folder / kind)]
            command += [json.dumps(self._shape), f"{HOST}:{self._port}"]
            self._senders[kind] = sender = self._stack.enter_context(
                subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE)  # noqa: S603
            )
            self._stack.callback(sender.terminate)
            _await_line(sender)
        return self._senders[kind]

    def _publish(self, seconds: Sequence[int], count: int) -> None:
        file = self._folder / "mqtt"
        accepted = read_status(file).accepted + count
        devices, readings = Client(CallbackAPIVersion.VERSION2), self._shape.readings(seconds)
        devices.max_inflight_messages = 0
        devices.connect(HOST, self._port)
        _loop_until(devices, devices.is_connected)
        while messages := [
            devices.publish(f"plant/{twin_id}/{name}", json.dumps({"v": value, "t": time_us}), 1)
            for twin_id, name, time_us, value in islice(readings, _AT_ONCE)
        ]:
            _loop_until(devices, messages[-1].is_published)
        devices.disconnect()
        self._wait(lambda: (it := read_status(file)).accepted >= accepted and not it.waiting)

    def _wait(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + _PATIENCE_SECONDS
        while not condition():
            has_ended = any(each.poll() is not None for each in self._senders.values())
            if has_ended or time.monotonic() > deadline:
                raise click.ClickException("the samples do not reach the mirror")
            time.sleep(0.1)

    async def _height(self) -> int:
        async with client_of(self._devnet, self._node, verify=False) as ledger:
            return await ledger.linearize()

    def _ask_mirror(self, query: str) -> list[Any]:
        address = f"{(self._devnet.mirror.folder / 'mirror.sqlite').as_uri()}?mode=ro"
        with closing(sqlite3.connect(address, uri=True, timeout=60)) as database:
            return database.execute(query).fetchall()

    def _lasting_bytes(self) -> _Sizes:
        if self._sizes is None:
            tables = self._ask_mirror("SELECT name, pgsize - unused, pgsize FROM dbstat('main', 1)")
            data = self._devnet.layout.node_folder(self._node) / "data"
            node = node_bytes(data, self.servers["node"])
            self._sizes = _Sizes(node, {it[0]: it[1:] for it in tables})
        return self._sizes


def node_bytes(data: Path, pid: int) -> int:
    """Returns the size of log and chain without replaced values. The journals are bounded."""
    with tempfile.TemporaryDirectory(dir=data.parent) as folder:
        os.kill(pid, signal.SIGSTOP)  # or a compaction would tear the copy
        try:
            time.sleep(0.05)
            for file in filter(Path.is_file, [*data.glob("log/*"), *data.glob("chain/*")]):
                (copy := folder / file.relative_to(data)).parent.mkdir(exist_ok=True)
                shutil.copy(file, copy)
        finally:
            os.kill(pid, signal.SIGCONT)
        return _live_bytes(Path(folder, "log"), "snappy") + _live_bytes(Path(folder, "chain"))


def _live_bytes(store: Path, compression: str | None = None) -> int:
    """Writes a store's entries anew. A compaction would leave old values in its last level."""
    fresh = partial(plyvel.DB, f"{store}-live", create_if_missing=True, compression=compression)
    with plyvel.DB(str(store)) as source, fresh() as target:
        entries = source.iterator()
        while part := [*islice(entries, 10_000)]:
            with target.write_batch() as batch:
                for entry in part:
                    batch.put(*entry)
    with fresh() as target:  # opening it turns the log into a table
        return int(target.approximate_size(b"", b"\xff" * 64))


def _loop_until(devices: Client, condition: Callable[[], bool]) -> None:
    while not condition():
        if devices.loop():
            raise click.ClickException("the broker has ended the connection")


def _await_line(sender: "subprocess.Popen[bytes]") -> None:
    if not cast("IO[bytes]", sender.stdout).readline():
        raise click.ClickException("the plant's client has failed; see above")
