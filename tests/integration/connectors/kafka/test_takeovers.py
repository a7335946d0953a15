"""Three connectors, each a process, share six partitions through every kind of failure."""

import asyncio
import json
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest

from scripts.benchmark.cluster.kafka import POSITIONS, SENSORS, TOPIC, produce, write_settings
from tests.support import engines
from tests.support.connectors.kafka import until
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.nodes.devnets import running_devnet
from twinledger.client import connect_sync

MESSAGES, SERIES, PARTS = 1_000_000, 300, 8


class Gateway:
    def __init__(self, folder, layout, address):
        self._folder, self._layout, self._address = folder, layout, address
        self.log = folder.with_suffix(".log")
        self._start()

    def _start(self):
        self._folder.mkdir()
        file = write_settings(self._folder, self._layout, self._address, 6)
        command = [sys.executable, "-m", "twinledger.cli", "connect", "kafka", file]
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, cwd=self._folder, stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def replace(self):
        """Kills it, and starts one that has none of its files."""
        self.kill()
        shutil.rmtree(self._folder)
        self._start()

    @property
    def partitions(self):
        return self.log.read_text().rpartition("Reading ")[2].partition("\n")[0].count(TOPIC)


class Fleet:
    def __init__(self, ledger, broker, gateways):
        self._ledger, self._broker, self.gateways, self.sent = ledger, broker, gateways, 0
        self._midnight_ms = (int(time.time()) // 86_400 - PARTS - 2) * 86_400_000

    def until(self, condition):
        def holds():
            assert [it.process.poll() for it in self.gateways] == [None] * 3, logs()
            time.sleep(0.1)
            return condition()

        def logs():
            return [each.log.read_text() for each in self.gateways]

        until(holds, logs, 600)

    def settled(self):
        values = self._ledger.twins.get(POSITIONS).reported.values()
        return sum(json.loads(each)["offset"] for each in values if each.startswith("{"))

    def feed(self):
        """Returns while a further part is being recorded. A midnight divides its first batches."""
        numbers, before = range(self.sent, self.sent + MESSAGES // PARTS), self.settled()
        self._midnight_ms += 86_400_000
        produce(
            self._broker.address,
            numbers,
            SERIES,
            self._midnight_ms - (self.sent // SERIES + 20) * 1000,
        )
        self.sent = numbers.stop
        self.until(lambda: self.settled() > before)


@pytest.fixture
def world(tmp_path):
    with ExitStack() as stack:
        broker = stack.enter_context(engines.kafka(tmp_path / "kafka"))
        broker.make_topic(TOPIC, 6)
        devnet = stack.enter_context(running_devnet(tmp_path / "D", 3, protocol=3))
        layout, gateways = devnet.layout, []
        ledger = stack.enter_context(
            connect_sync(profile=layout.profile, identity=layout.identity(), timeout_seconds=120)
        )
        for twin_id in (POSITIONS, *(f"machine-{n}" for n in range(SERIES // SENSORS))):
            ledger.twins.create(twin_id)
        for name in "abc":
            gateways.append(Gateway(tmp_path / name, layout, broker.address))
            stack.callback(gateways[-1].kill)
        yield broker, devnet, ledger, Fleet(ledger, broker, gateways)


def in_a_lake(layout, folder, height):
    """Returns all private samples, as a new mirror writes them into an Iceberg table."""
    from pyiceberg.table import StaticTable

    def has_all():
        time.sleep(0.5)
        if not (table / "metadata" / "version-hint.text").exists():
            return False
        summary = StaticTable.from_metadata(str(table)).current_snapshot().summary
        is_whole = summary["twinledger.missing-segments"] == "0"
        return is_whole and int(summary["twinledger.height"]) >= height

    table = folder / "lake" / "private_samples"
    with MirrorRun(layout, folder / "mirror", "--lake", table.parent, "--lake-every", 2) as mirror:
        until(has_all, mirror.log.read_text, 600)
    columns = "twin", "series", "number"
    return StaticTable.from_metadata(str(table)).scan(selected_fields=columns).to_arrow()


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_none_of_a_million_messages_is_lost_or_doubled(world, tmp_path):
    broker, devnet, ledger, fleet = world
    first, second, third = fleet.gateways
    fleet.until(lambda: all(each.partitions == 2 for each in fleet.gateways))
    fleet.feed()
    first.process.send_signal(signal.SIGSTOP)
    fleet.feed()
    fleet.until(lambda: second.partitions + third.partitions == 6 and fleet.settled() == fleet.sent)
    first.process.send_signal(signal.SIGCONT)
    for each in (second, third, first):
        fleet.feed()
        each.replace()
    fleet.feed()
    broker.kill()
    broker.start()
    fleet.feed()
    devnet.down()
    fleet.until(lambda: all("the ledger: " in each.log.read_text() for each in fleet.gateways))
    asyncio.run(devnet.up())
    fleet.feed()
    fleet.until(lambda: fleet.settled() == MESSAGES)
    for each in fleet.gateways:
        each.process.terminate()
        assert each.process.wait(60) == 0
    rows = in_a_lake(devnet.layout, tmp_path, ledger.head().height).sort_by("number").to_pydict()
    assert rows.pop("number") == [n / 4 for n in range(MESSAGES)]
    for n, names in enumerate(zip(rows["twin"], rows["series"], strict=True)):
        assert names == (f"machine-{n % SERIES // SENSORS}", f"s{n % SENSORS}")
