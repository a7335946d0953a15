"""Writes as a plant does: to twins with a model, by the SDK, an import and an outbox."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count, cycle, islice
from pathlib import Path
from typing import Any, Final

from twinledger.client import Ledger, operations
from twinledger.connectors import Outbox, Reading

_TWINS: Final = [f"pump-{number}" for number in range(500)]
_MODEL: Final[dict[str, Any]] = {
    "@context": "dtmi:dtdl:context;3",
    "@type": "Interface",
    "@id": "dtmi:utility:Pump;1",
    "contents": [
        {"@type": "Property", "name": "load", "schema": "double"},
        {"@type": "Property", "name": "starts", "schema": "integer"},
        {"@type": "Property", "name": "state", "schema": "string"},
        {"@type": "Telemetry", "name": "flow", "schema": "double"},
        {"@type": "Telemetry", "name": "heat", "schema": "double"},
    ],
}
_VALUES: Final[dict[str, Any]] = {"load": 0.75, "starts": 12, "state": "running"}
_START: Final = datetime(2024, 1, 1, tzinfo=UTC)


class Plant:
    """Each way of writing returns how many updates or samples it has written."""

    def __init__(self, ledger: Ledger, outbox: Outbox, folder: Path, factor: float) -> None:
        self._ledger, self._outbox, self._folder, self._factor = ledger, outbox, folder, factor
        self._ids = cycle(_TWINS)
        self._seconds = count()

    async def create(self) -> None:
        """Registers the model, and creates the twins."""
        await self._ledger.models.add(_MODEL)
        creations = (operations.create_twin(each, model=_MODEL["@id"]) for each in _TWINS)
        _ = [each.receipt async for each in self._ledger.submit_many(creations)]

    async def rates(self) -> dict[str, float]:
        """Writes in each way once."""
        ways: dict[str, Callable[[], Awaitable[int]]] = {
            "single": lambda: self._updates(60),
            "concurrent": self._concurrent,
            "many": self._many,
            "import": partial(self._import, self._write_table()),
            "outbox": self._readings,
        }
        rates = {}
        for name, write in ways.items():
            started = time.perf_counter()
            rates[name] = await write() / (time.perf_counter() - started)
        return rates

    def _next(self, number: int) -> list[str]:
        return [*islice(self._ids, max(1, round(number * self._factor)))]

    async def _updates(self, number: int) -> int:
        return len([await self._ledger.twins.update(it, set=_VALUES) for it in self._next(number)])

    async def _concurrent(self) -> int:
        return sum(await asyncio.gather(*(self._updates(4) for _ in range(256))))

    async def _many(self) -> int:
        updates = (operations.update_twin(each, set=_VALUES) for each in self._next(1_000))
        return len([each.receipt async for each in self._ledger.submit_many(updates)])

    def _write_table(self) -> int:
        times = [_START + timedelta(seconds=next(self._seconds)) for _ in self._next(30_000)]
        rows = (f"{each.isoformat()},{each.second}.5\n" for each in times)
        (self._folder / "logger.csv").write_text("time,heat\n" + "".join(rows))
        return len(times)

    async def _import(self, rows: int) -> int:
        await self._ledger.imports.load(self._folder / "logger.csv", twin=_TWINS[0])
        return rows

    async def _readings(self) -> int:
        readings = [Reading(each, "flow", datetime.now(UTC), 2.5) for each in self._next(2_500)]
        await self._outbox.put(readings)
        await self._outbox.flush()
        return len(readings)
