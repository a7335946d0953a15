"""Lets a real mirror export generated samples as Iceberg tables, and answer about them over REST.

Every answer, and the count and sum of the tables, must agree with the generated data.
"""

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, Final

import click
import duckdb
import httpx2
import numpy as np
import psutil
from pyiceberg.table import StaticTable

from scripts.benchmark.lake.history import FIRST_DAY, Expected, History, write_history
from scripts.benchmark.machine import cpu_seconds, machine, memory_mb
from twinledger.client import connect
from twinledger.client.operations import create_twin
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import HOST, create, free_ports
from twinledger.devnet.process import log_tail
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import PRIVATE_SAMPLES, read_state
from twinledger.mirror.lake.manifest import FOLDER_NAME, Manifest
from twinledger.portal.web import owner

_AT_ONCE: Final = 500
_BLOCKS_OF_SEND: Final = 4
_PATIENCE_SECONDS: Final = 3_600
_TWIN: Final = "asset-{:05}"
_CHILDREN: Final = {"lake.keeping": "writer of its own files", "iceberg.exporting": "exporter"}


class _Mirror(ExitStack):
    """A running `mirror run`. Leaving `with` stops it."""

    def __init__(self, folder: Path, *options: str) -> None:
        super().__init__()
        self.folder, self._log = folder / "mirror", folder / "mirror.log"
        address = f"{HOST}:{free_ports(1)[0]}"
        command = [sys.executable, "-m", "twinledger.cli", "mirror", "run", f"--listen={address}"]
        command += [f"--devnet={folder / 'ledger'}", f"--dir={self.folder}", *options]
        headers = {"Authorization": f"Bearer {owner.token_in(self.folder)}"}
        log = self.enter_context(self._log.open("a"))
        self._process = self.enter_context(subprocess.Popen(command, stdout=log, stderr=log))  # noqa: S603
        self.callback(self._process.terminate)
        client = httpx2.Client(
            base_url=f"http://{address}", headers=headers, timeout=120, trust_env=False
        )
        self.client = self.enter_context(client)

    def wait(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + _PATIENCE_SECONDS
        while self._process.poll() is None and time.monotonic() < deadline:
            with suppress(httpx2.TransportError):  # it is starting, or has just failed
                if self.client.get("/readyz").is_success and condition():
                    return
            time.sleep(0.5)
        raise click.ClickException(f"the mirror has stopped or is stuck: {log_tail(self._log)}")

    def has_taken(self, height: int) -> bool:
        with closing(Manifest(self.folder / FOLDER_NAME)) as manifest:
            return manifest.head.height >= height

    def has_exported(self, height: int) -> bool:
        url = f"sqlite:///{self.folder}/mirror.sqlite"
        with closing(Database.open(url)) as database, database.reading() as connection:
            state = read_state(connection)
        return state is not None and state.private_height >= height

    def pids(self) -> dict[str, int]:
        result = {"server": self._process.pid}
        for child in psutil.Process(self._process.pid).children(recursive=True):
            names = (name for part, name in _CHILDREN.items() if part in " ".join(child.cmdline()))
            result[next(names, f"process {child.pid}")] = child.pid
        return result


async def _bind(devnet: Devnet, history: History) -> int:
    """Makes the series private with one real send, adds blocks, and returns the height."""
    await devnet.up()
    layout, twin_ids = devnet.layout, [*map(_TWIN.format, range(history.series))]
    async with connect(profile=layout.profile, identity=layout.identity("plant/admin")) as ledger:
        for start in range(0, len(twin_ids), _AT_ONCE):
            part = twin_ids[start : start + _AT_ONCE]
            await ledger.submit(*(create_twin(each, model="Asset") for each in part))
        async with ledger.twins.batcher(readers=["member:plant"]) as batcher:
            for number, twin_id in enumerate(twin_ids):
                await batcher.add(twin_id, "flow", float(number), FIRST_DAY * DAY_US - HOUR_US)
        for number in range(_BLOCKS_OF_SEND * history.daily):
            receipt = await ledger.submit(create_twin(f"other-{number}"))
        return int(receipt.height)


def _require_equal(subject: str, actual: Any, expected: Any) -> None:
    if np.shape(actual) != np.shape(expected) or not np.allclose(actual, expected, rtol=1e-11):
        raise click.ClickException(f"{subject} differs from the generated data")


def _figures(rows: list[Any]) -> list[list[float]]:
    return [[each[name] for name in ("count", "min", "max", "mean")] for each in rows]


def _figures_of(values: Any) -> list[float]:
    return [len(values), values.min(), values.max(), values.mean()]


def _timed(mirror: _Mirror, rounds: int, title: str, path: str, period: range) -> Iterator[Any]:
    """Yields the answers to a question that is asked several times, and prints how long it took."""
    for name, time_us in (("from", period.start), ("to", period.stop)):
        path += f"&{name}={datetime.fromtimestamp(time_us // SECOND_US, UTC):%FT%TZ}"
    seconds, pid = [], mirror.pids()["server"]
    before = cpu_seconds(pid)
    for _ in range(rounds):
        response = mirror.client.get(f"/api/v1{path}")
        if response.json().get("code") == "QUESTION_TOO_SLOW":
            _row(title, "REFUSED as too slow")
            return
        if not response.is_success or response.json().get("gaps"):
            raise click.ClickException(f"{path}: {response.text[-500:]}")
        seconds.append(response.elapsed.total_seconds())
        yield response.json()
    used = (cpu_seconds(pid) - before) / rounds
    _row(title, f"{median(seconds):.2f} s (first {seconds[0]:.2f} s, CPU {used:.2f} s)")


def _ask(mirror: _Mirror, rounds: int, history: History, expected: Expected) -> None:
    timed, end_day = partial(_timed, mirror, rounds), FIRST_DAY + history.days
    for hours in (24, 1):
        title = f"chart of one series over {history.days} days, by {hours} h"
        path = f"/twins/{_TWIN.format(history.series // 2)}/samples/flow?every={hours}h&tz=UTC"
        starts = np.flatnonzero(np.diff(expected.times_us // (hours * HOUR_US))) + 1
        buckets = [*map(_figures_of, np.split(expected.values, starts))]
        for answer in timed(title, path, range(FIRST_DAY * DAY_US, end_day * DAY_US)):
            _require_equal(title, _figures(answer["buckets"]), buckets)
    days = range(end_day - 8, end_day)
    times, values = map(np.hstack, zip(*map(history.readings, days), strict=True))
    for edge, minutes in (("midnight", 0), ("09:20", 560)):
        title = f"ranking of {history.series:,} series over a week, from {edge}"
        from_us = days.start * DAY_US + minutes * 60 * SECOND_US
        week = range(from_us, from_us + 7 * DAY_US)
        within = (times >= week.start) & (times < week.stop)
        twins = {_TWIN.format(n): _figures_of(it[within[n]]) for n, it in enumerate(values)}
        best = sorted((each[-1] for each in twins.values()), reverse=True)[:20]
        for answer in timed(title, "/ranking/flow?model=Asset&by=mean&limit=20", week):
            ranked = answer["twins"]
            _require_equal(title, _figures(ranked), [twins[each["id"]] for each in ranked])
            _require_equal(title, [each["mean"] for each in ranked], best)
            _require_equal(title, answer["total"], history.series)


def _check_tables(tables: Path, history: History, expected: Expected) -> None:
    tasks = StaticTable.from_metadata(str(tables / PRIVATE_SAMPLES)).scan().plan_files()
    files = [each.file.file_path.removeprefix("file://") for each in tasks]
    with duckdb.connect() as engine:
        totals = engine.execute("SELECT count(*), fsum(number) FROM read_parquet(?)", [files])
        real = range(history.series)
        wanted = history.samples + len(real), expected.total + sum(real)
        _require_equal("the Iceberg table", totals.fetchone(), wanted)


def _row(title: str, result: str) -> None:
    click.echo(f"| {title} | {result} |")


@contextmanager
def _step(name: str) -> Iterator[None]:
    started = time.monotonic()
    yield
    click.echo(f"{name}: {time.monotonic() - started:.0f} s", err=True)


def _measure(folder: Path, history: History, expected: Expected, height: int, rounds: int) -> None:
    tables, started = folder / "tables", time.monotonic()
    click.echo(f"{machine()}\n\n| measure | {history.samples:,} samples |\n|---|--:|")
    with _Mirror(folder, f"--lake={tables}") as mirror:
        mirror.wait(partial(mirror.has_exported, height))
        _row("export, samples a second", f"{history.samples / (time.monotonic() - started):,.0f}")
        used_us = cpu_seconds(mirror.pids()["exporter"]) * 1e6
        _row("export, CPU time for a sample", f"{used_us / history.samples:.2f} µs")
        _ask(mirror, rounds, history, expected)
        peaks = {name: memory_mb(pid, "VmHWM") for name, pid in mirror.pids().items()}
    for name, peak in (*peaks.items(), ("sum", sum(peaks.values()))):
        _row(f"peak memory: {name}", f"{peak:.0f} MB")
    for name, path in (("Iceberg tables", tables), ("own files", mirror.folder / FOLDER_NAME)):
        size = sum(each.stat().st_size for each in path.rglob("*"))
        _row(f"bytes a sample: {name}", f"{size / history.samples:.2f}")
    _check_tables(tables, history, expected)
    click.echo("\nThe answers and the tables agree with the generated data.")


@click.command(context_settings={"show_default": True})
@click.option("--series", type=click.IntRange(1), default=10_000, help="One for each twin.")
@click.option("--days", type=click.IntRange(8, 366), default=365, help="37 give a tenth.")
@click.option("--daily", type=click.IntRange(1, 8_640), default=274, help="Readings of a series.")
@click.option("--together", type=click.IntRange(1, 100), default=5, help="Series with one clock.")
@click.option("--rounds", type=click.IntRange(1), default=5, help="Times to ask each question.")
def main(series: int, days: int, daily: int, together: int, rounds: int) -> None:
    """Measures a mirror with a billion private samples and a lake. It needs 10 GB in TMPDIR."""
    history = History(series, days, daily, together)
    with TemporaryDirectory(prefix="twinledger-bench-") as name, ExitStack() as stack:
        folder = Path(name).resolve()
        devnet = Devnet(create(folder / "ledger", members=["plant"], name="benchmark"))
        stack.callback(devnet.down)
        with _step("binding the series"):
            height = asyncio.run(_bind(devnet, history))
            with _Mirror(folder) as mirror:
                mirror.wait(partial(mirror.has_taken, height))
        with _step("writing the days"):
            expected = write_history(mirror.folder, history)
        _measure(folder, history, expected, height, rounds)
