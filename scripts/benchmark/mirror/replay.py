"""Records a chain under the main benchmark's load, then lets a new mirror replay it alone.

The mirror is the real program. It gets the blocks from its node, verifies them and stores them,
while the three nodes have nothing else to do. The clock starts when it has made its tables.

The goal is 1.5 times the live rate, so that a mirror which fell behind catches up.
"""

import asyncio
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from sqlalchemy import select

from scripts.benchmark.load import VALUE_BYTES, Load
from scripts.benchmark.measuring import measure as measure_load
from scripts.benchmark.systems import ledger
from twinledger.client.operations import create_twin
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database

from .parts import Figure, Setting

SECONDS = 20.0
IN_FLIGHT = 256
_POLL_SECONDS = 0.05
_PATIENCE_SECONDS = 600


def measure(setting: Setting) -> list[Figure]:
    """Returns the live rate, the mirror's rate, and the time of checking its database."""
    return asyncio.run(_measure(setting))


async def _measure(setting: Setting) -> list[Figure]:
    devnet = setting.folder / "ledger"
    with closing(Database.open(setting.database)) as database:
        async with ledger.consortium(devnet) as nodes:
            client, load = nodes.client, Load(IN_FLIGHT, SECONDS * setting.size)
            live = await measure_load(ledger.streamed(client), load, 1.0)
            height = (await client.submit(create_twin("the-end"))).height
            with _running_mirror(devnet, setting) as process:
                replay_seconds = await _time_until(database, height, process)
        started = time.perf_counter()
        report = check(database)
        check_seconds = time.perf_counter() - started
    if report.findings:
        raise RuntimeError(f"the mirror's database is wrong: {report.findings[0]}")
    rate = report.transactions / replay_seconds
    writes = f"{report.transactions:,} writes of {VALUE_BYTES} bytes in {height:,} blocks"
    return [
        Figure(f"three nodes, live, {IN_FLIGHT} in flight", live.rate, "writes a second"),
        Figure(f"a mirror replays {writes}", rate, "writes a second"),
        Figure("that is", rate / live.rate, "times the live rate", "1.5 or more"),
        Figure("checking its database", check_seconds, "s"),
    ]


@contextmanager
def _running_mirror(devnet: Path, setting: Setting) -> Iterator[subprocess.Popen[bytes]]:
    command = [sys.executable, "-m", "twinledger.cli", "mirror", "run", "--devnet", str(devnet)]
    command += ["--dir", str(setting.folder / "mirror"), "--listen", "127.0.0.1:0"]
    environment = os.environ | {"TWINLEDGER_MIRROR_DATABASE": setting.database}
    log = setting.folder / "mirror.log"
    with (
        log.open("wb") as output,
        subprocess.Popen(command, env=environment, stdout=output, stderr=output) as process,  # noqa: S603
    ):
        try:
            yield process
        except RuntimeError as error:
            error.add_note(log.read_text())
            raise
        finally:
            process.terminate()


async def _time_until(database: Database, height: int, process: subprocess.Popen[bytes]) -> float:
    """Returns the seconds from the first sight of the tables until they have a height."""
    started, deadline = None, time.perf_counter() + _PATIENCE_SECONDS
    while process.poll() is None and time.perf_counter() < deadline:
        try:
            with database.reading() as connection:
                mirror = connection.execute(select(schema.mirror)).one()
        except LedgerError as error:
            if error.code is not Code.MIRROR_NOT_READY:
                raise
        else:
            started = started or time.perf_counter() - _POLL_SECONDS
            if mirror.height is None and mirror.transaction_count:
                raise RuntimeError("the node has dropped changed records: use a smaller --size")
            if (mirror.height or 0) >= height:
                return time.perf_counter() - started
        await asyncio.sleep(_POLL_SECONDS)
    raise RuntimeError("the mirror did not reach the end of the chain")
