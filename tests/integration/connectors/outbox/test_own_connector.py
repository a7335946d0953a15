"""The example of docs/connectors/own.md, as it stands there."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path

from tests.support.cli.pages import DOCS, PROGRAM, blocks_of
from tests.support.nodes.device_plant import values
from twinledger.client import Cursor, Ledger
from twinledger.connectors import read_set_aside, read_status

(EXAMPLE,) = (
    each.text for each in blocks_of(DOCS / "connectors/own.md") if each.language == PROGRAM
)


def test_the_example_has_at_most_fifty_lines():
    assert len(EXAMPLE.splitlines()) <= 50


def append(folder: Path, text: str) -> None:
    with (folder / "flow.log").open("a") as file:
        file.write(text)


@asynccontextmanager
async def connector(folder: Path) -> AsyncIterator[None]:
    """Runs the example, and ends it by SIGKILL."""
    arguments = ["connector.py", "flow.log", "profile.toml", "gateway.key", "outbox.db"]
    with (folder / "log").open("a") as log:
        process = await asyncio.create_subprocess_exec(
            sys.executable, *arguments, cwd=folder, stderr=log
        )
    try:
        yield
    finally:
        process.kill()
        await process.wait()


async def until_recorded(ledger: Ledger, flow: float) -> None:
    async with aclosing(ledger.watch("pump-7", after=Cursor(0, 0))) as updates:
        while flow not in await values(ledger, "pump-7"):
            await anext(updates)


def test_the_example_records_each_whole_line_once_through_a_kill(plant, tmp_path):
    (tmp_path / "connector.py").write_text(EXAMPLE)
    plant.profile.save(tmp_path / "profile.toml")
    plant.device.save(tmp_path / "gateway.key")

    async def run() -> None:
        async with plant.connect() as ledger:
            await ledger.twins.create("pump-7")
            append(
                tmp_path, "2026-03-01T08:00Z,1\nbroken\n2026-03-01T08:01Z,2\n2026-03-01T08:02Z,3"
            )
            async with connector(tmp_path):
                await until_recorded(ledger, 2)
            append(tmp_path, "4\n")
            async with connector(tmp_path):
                await until_recorded(ledger, 34)
            assert await values(ledger, "pump-7") == [1, 2, 34]

    asyncio.run(run())
    assert (tmp_path / "log").read_text().count("BAD_VALUE") == 1
    assert read_status(tmp_path / "outbox.db").repeats == 0
    assert [each.payload for each in read_set_aside(tmp_path / "outbox.db")] == [b"broken\n"]
