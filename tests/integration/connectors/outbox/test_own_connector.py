"""The example of docs/connectors/own.md, as it stands there, against a real OPC UA server."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.support.cli.pages import DOCS, PROGRAM, blocks_of
from tests.support.nodes.device_plant import values
from tests.support.nodes.single_node import free_address
from twinledger.client import Cursor, Ledger
from twinledger.connectors import read_status

(EXAMPLE,) = (
    each.text for each in blocks_of(DOCS / "connectors/own.md") if each.language == PROGRAM
)
START = datetime(2026, 3, 1, tzinfo=UTC)


def test_the_example_has_at_most_fifty_lines():
    assert len(EXAMPLE.splitlines()) <= 50


@asynccontextmanager
async def pump(url: str, flow: float):
    """Serves the example's variables, and yields a function that sets the flow."""
    from asyncua import ua
    from asyncua.server.server import Server
    from asyncua.ua.status_codes import StatusCodes

    server = Server()
    await server.init()
    server.set_endpoint(url)
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    index, add = await server.register_namespace("urn:plant"), server.nodes.objects.add_variable
    await add(f"ns={index};s=Pump7.State", f"{index}:State", "running")
    variable = await add(f"ns={index};s=Pump7.Flow", f"{index}:Flow", 0.0)

    async def measure(value: float, status: str = "Good") -> None:
        code = ua.StatusCode(getattr(StatusCodes, status))
        measured_at = ua.DateTime.fromisoformat((START + timedelta(seconds=value)).isoformat())
        await variable.write_value(ua.DataValue(ua.Variant(value), code, measured_at))

    await measure(flow)
    async with server:
        yield measure


@asynccontextmanager
async def connector(folder: Path, url: str) -> AsyncIterator[None]:
    """Runs the example, and ends it by SIGKILL."""
    arguments = ["opcua_connector.py", url, "profile.toml", "gateway.key", "outbox.db"]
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


@pytest.mark.full
def test_the_example_records_each_value_once_through_restarts_of_both_sides(plant, tmp_path):
    (tmp_path / "opcua_connector.py").write_text(EXAMPLE)
    plant.profile.save(tmp_path / "profile.toml")
    plant.device.save(tmp_path / "gateway.key")
    url = f"opc.tcp://{free_address()}"

    async def run() -> None:
        async with plant.connect() as ledger, AsyncExitStack() as serving:
            await ledger.twins.create("pump-7")
            measure = await serving.enter_async_context(pump(url, 1.0))
            async with connector(tmp_path, url):
                await until_recorded(ledger, 1)
                await measure(2.0, "BadSensorFailure")
                await measure(3.0, "BadSensorFailure")
                await measure(4.0)
                await measure(5.0)
                await until_recorded(ledger, 5)
            async with connector(tmp_path, url):
                while not read_status(tmp_path / "outbox.db").repeats:  # noqa: ASYNC110 - a file
                    await asyncio.sleep(0.05)
                await serving.aclose()
                await serving.enter_async_context(pump(url, 6.0))
                await until_recorded(ledger, 6)
            assert await values(ledger, "pump-7") == [1, 4, 5, 6]
            assert (await ledger.twins.get("pump-7")).reported["state"] == "running"

    asyncio.run(run())
    assert (tmp_path / "log").read_text().count("BadSensorFailure") == 1
