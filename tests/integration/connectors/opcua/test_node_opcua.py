"""The OPC UA connector as a process, against node-opcua with 5,000 changes each second."""

import csv
import shutil
import signal
from collections import defaultdict
from contextlib import ExitStack, closing
from datetime import datetime
from http.client import HTTPConnection
from itertools import product
from pathlib import Path

import pytest

from tests.support.connectors.node_opcua import NodeOpcua
from tests.support.connectors.opcua import command, settings_file
from tests.support.connectors.plant import Connector
from tests.support.nodes.single_node import free_address
from twinledger.core.inputs.times import microseconds
from twinledger.plugins.opcua.variables import read_gaps

MACHINES = 50


@pytest.fixture
def server(tmp_path) -> NodeOpcua:
    if shutil.which("node") is None or shutil.which("npm") is None:
        pytest.skip("node or npm is not installed")
    return NodeOpcua(tmp_path / "server", MACHINES, lead=6)


def proposed_settings(site, server: NodeOpcua, metrics: str, folder: Path) -> Path:
    site.identity("clinic").save(folder / "admin.key")
    lines = f'{server.settings()}queue_size = 4\n[metrics]\nlisten = "{metrics}"'
    first, config = settings_file(folder, site, server.address, lines), folder / "plant.toml"
    first.write_text(first.read_text().replace("max_age_seconds = 0.05", "max_age_seconds = 5"))
    assert "5,000 variables of 50 twins" in command("opcua", first, "--browse", config).output
    assert command("opcua", config, "--create-twins", folder / "admin.key").exit_code == 0
    return config


def metrics_text(address: str) -> str:
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()


def recorded_series(site, folder: Path) -> dict[tuple[str, str], list[tuple[int, float]]]:
    """Returns the private samples, read back from the ledger."""
    site.client().export(folder, format="csv", samples=True, private=True)
    series = defaultdict(list)
    with (folder / "private_samples.csv").open(encoding="utf-8-sig") as file:
        for row in csv.DictReader(file):
            time_us = microseconds(datetime.fromisoformat(row["time"]))
            series[row["twin"], row["series"]].append((time_us, float(row["private_value"])))
    return series


@pytest.mark.full
@pytest.mark.timeout(900)
def test_through_restarts_nothing_is_doubled_and_each_gap_is_filled_or_reported(
    site, server, tmp_path
):
    outbox, metrics = tmp_path / "outbox.sqlite", free_address()
    with ExitStack() as first_server:
        first_server.enter_context(server)
        with Connector(proposed_settings(site, server, metrics, tmp_path), "opcua") as connector:
            connector.until_printed("Subscribed to 5,000 variables.")
            first_us = server.until_stored(outbox)
            server.let_pass(2)
            connector.kill()
            server.let_pass(3)
            connector.start()
            server.until_stored(outbox)
            connector.send_signal(signal.SIGSTOP)  # until the server's queues have overflowed
            server.let_pass(7)
            connector.send_signal(signal.SIGCONT)
            whole_until_us = server.until_stored(outbox)
            first_server.close()
            with server:
                server.let_pass(2)
                server.hold_still()
                server.until_stored(outbox)
                connector.kill()
                subscriptions = connector.output.count("Subscribed")
                connector.start()
                connector.until(lambda: connector.output.count("Subscribed") > subscriptions)
                connector.until(lambda: '"repeat"} 5000' in metrics_text(metrics))
                connector.until(lambda: not connector.status.waiting)
                assert connector.stop() == 0
    assert connector.status.recorded == connector.status.accepted
    assert connector.status.repeats == 0, "a repeat was left to the outbox's short memory"

    gaps, ticks = defaultdict(list), server.ticks_us()
    for gap in read_gaps(outbox):
        gaps[gap.twin, gap.name].append(range(gap.after_us + 1, gap.before_us))
    series = recorded_series(site, tmp_path / "export")
    assert sum(map(len, series.values())) == connector.status.recorded
    for twin, number in product((f"machine-{it}" for it in range(MACHINES)), range(100)):
        samples, own = series[twin, f"v{number}"], gaps[twin, f"v{number}"]
        recorded = dict(samples)
        assert len(recorded) == len(samples), f"v{number} of {twin} has a double"
        assert {*samples} <= {(at, 100 * tick + number) for tick, at in enumerate(ticks)}
        for missing_us in (at for at in ticks if at >= first_us and at not in recorded):
            assert any(missing_us in gap for gap in own), f"v{number} of {twin} lacks a value"
        if number > 1:  # it has a history, which only the server's restart has lost
            assert min(gap.start for gap in own) > whole_until_us
