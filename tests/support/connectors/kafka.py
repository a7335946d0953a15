"""A plant that has Kafka: its topic, its settings, and a connector in this process."""

import asyncio
import json
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from threading import Thread
from typing import Any
from unittest.mock import AsyncMock

import pytest
from confluent_kafka import Producer

from tests.support.cli.commands import invoke
from tests.support.cli.running import json_of
from twinledger import testing
from twinledger.plugins.kafka.clients import Cluster, Topic
from twinledger.plugins.kafka.positions import decoded
from twinledger.plugins.kafka.running import Connector
from twinledger.plugins.kafka.settings import load

GATEWAY = "clinic/gateway"
PRIVATE = 'readers = ["member:insurer"]'
_NUMBERS = count()


def until(
    condition: Callable[[], object], context: Callable[[], object] = str, seconds: float = 120
) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, context()
        time.sleep(0.05)


class MockKafka:
    """librdkafka's own broker. It has no controller, so this class answers in its stead."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._host = Producer({"test.mock.num.brokers": 1, "log_level": 0})
        (broker,) = self._host.list_topics(timeout=60).brokers.values()
        self.address = f"{broker.host}:{broker.port}"
        self._topics: dict[str, Topic] = {}
        monkeypatch.setattr(Cluster, "id", AsyncMock(return_value="mock"))
        monkeypatch.setattr(Cluster, "options_of", AsyncMock(return_value={}))
        monkeypatch.setattr(Cluster, "members", AsyncMock(return_value=[]))
        monkeypatch.setattr(Cluster, "topics", self._describe)

    async def _describe(self, names: Iterable[str]) -> dict[str, Topic]:
        return {name: self._topics[name] for name in names if name in self._topics}

    def make_topic(self, name: str, _partitions: int = 4) -> None:
        made = self._host.list_topics(name, timeout=60).topics[name]
        self._topics[name] = Topic(name, len(made.partitions))


class Plant:
    """A new topic, a twin, and a twin for the positions."""

    def __init__(self, site: testing.TestLedger, kafka: Any, folder: Path) -> None:
        number = next(_NUMBERS)
        self.site, self.kafka, self.client = site, kafka, site.client()
        self.topic, self.twin, self.positions = f"ward-{number}", f"bed-{number}", f"kafka-{number}"
        self.file, self.problems = folder / "my plant.toml", []
        self.now_ms = int(site.now.timestamp() * 1000)
        in_order = {"max.in.flight": 1}  # else a repeated request could overtake the next
        self.producer = Producer({"bootstrap.servers": kafka.address, "log_level": 0, **in_order})
        for twin_id in (self.twin, self.positions):
            self.client.twins.create(twin_id)
        kafka.make_topic(self.topic, 2)
        if isinstance(kafka, MockKafka):
            kafka.make_topic(f"{self.positions}.rejected")
        self.configure(pulse="")

    def configure(self, cluster: str = "", **series: str) -> None:
        """Maps each field to the series of its name, with further settings."""
        if "brokers" not in cluster:
            cluster += f'\nbrokers = "{self.kafka.address}"\ntls = false'
        text = f"""
            [ledger]
            profile = "{self.site.profile_file(GATEWAY)}"
            key = "{self.site.key_file(GATEWAY)}"
            positions = "{self.positions}"
            [recording]
            max_age_seconds = 0.05
            [cluster]
            session_timeout_seconds = 3
            {cluster}
        """
        for name, rest in series.items():
            text += f'\n[[readings]]\ntopic = "{self.topic}"\ntwin = "{{key}}"\n{rest}\n'
            text += "" if "property" in rest else f'series = "{name}"\n'
            text += "" if "value_at" in rest else f'value_at = "{name}"\n'
        self.file.write_text(text)

    def send(self, *payloads: object, key: str = "", partition: int = 0, days_ago: int = 0) -> None:
        for each in payloads:
            value = json.dumps(each) if isinstance(each, dict | list) else each
            self.now_ms += 1
            time_ms = self.now_ms - days_ago * 86_400_000
            self.producer.produce(self.topic, value, key or self.twin, partition, timestamp=time_ms)
        assert self.producer.flush(60) == 0

    def pulses(self, *values: int, **options: Any) -> None:
        self.send(*({"pulse": each} for each in values), **options)

    def values(self, series: str = "pulse", twin: str = "") -> list[Any]:
        return sorted(self.client.twins.samples(twin or self.twin, series).values)

    def command(self, name: str, *options: str) -> Any:
        return json_of(invoke, "connect", name, "--config", self.file, *options)

    def until(self, condition: Callable[[], object]) -> None:
        until(condition, lambda: [*map(str, self.problems)])

    def until_reported(self, text: str) -> None:
        self.until(lambda: any(text in str(each) for each in self.problems))

    def until_settled(self) -> None:
        partitions = self.command("status")["partitions"]
        ends = {
            it["partition"]: it["position"] + it["waiting"] for it in partitions if it["waiting"]
        }
        self.until(lambda: ends.items() <= self.offsets().items())

    def offsets(self) -> dict[str, int]:
        values = self.client.twins.get(self.positions).reported.values()
        return {str(it): at.offset for it, at in (decoded(v) for v in values if v.startswith("{"))}

    @contextmanager
    def running(self) -> Iterator[Connector]:
        connector = Connector(
            load(self.file), self.site.identity(GATEWAY), self.problems.append, lambda _: None
        )
        stop = []

        async def run() -> None:
            task = asyncio.create_task(connector.run())
            while not (stop or task.done()):
                await asyncio.wait([task], timeout=0.02)
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

        thread = Thread(target=asyncio.run, args=[run()])
        thread.start()
        try:
            yield connector
        finally:
            stop.append(True)
            thread.join()

    def drain(self) -> None:
        with self.running():
            self.until_settled()
