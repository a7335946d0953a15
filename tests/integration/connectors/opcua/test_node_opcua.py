"""The OPC UA connector as a process, against node-opcua with 5,000 changes each second."""

import csv
import hashlib
import shutil
import signal
import subprocess
from collections import defaultdict
from contextlib import ExitStack, contextmanager
from datetime import datetime
from itertools import product
from pathlib import Path

import pytest

from tests.support.connectors.opcua import command, settings_file, until
from tests.support.connectors.plant import Connector
from tests.support.nodes.single_node import free_address
from twinledger.connectors.opcua.variables import read_gaps
from twinledger.connectors.store import read_marks
from twinledger.inputs.times import microseconds

MACHINES = 50


@pytest.fixture
def program(tmp_path) -> Path:
    """The server's script, beside node-opcua at its pinned version."""
    if shutil.which("node") is None or shutil.which("npm") is None:
        pytest.skip("node or npm is not installed")
    folder = shutil.copytree(Path(__file__).with_name("node_server"), tmp_path / "server")
    install = ["npm", "install", "--no-package-lock", "--no-audit", "--no-fund", "--ignore-scripts"]
    subprocess.run(install, cwd=folder, check=True, timeout=240)
    return folder / "server.mjs"


@contextmanager
def serving(program: Path, address: str):
    """Runs the server, and kills it. Yields a function that ends its changes."""
    log = program.with_name("log")
    words = ["node", str(program), address.rpartition(":")[2], str(program.parent), str(MACHINES)]

    def hold_still() -> None:
        process.send_signal(signal.SIGUSR2)
        until(lambda: "still" in log.read_text())

    with log.open("w") as output, subprocess.Popen(words, stdout=output, stderr=output) as process:
        try:
            until(lambda: "ready" in log.read_text() or process.poll() is not None)
            assert process.poll() is None, log.read_text()
            yield hold_still
        finally:
            process.kill()


def ticks_us(program: Path) -> list[int]:
    """Returns the time of each of the server's changes, from its own record."""
    lines = program.with_name("record").read_text().splitlines()
    return [1000 * int(line.split()[1]) for line in lines]


def proposed_settings(site, program: Path, address: str, folder: Path) -> Path:
    fingerprint = hashlib.sha256(program.with_name("server.der").read_bytes()).hexdigest()
    (folder / "password").write_text("sesame")
    site.identity("clinic").save(folder / "admin.key")
    lines = f"""fingerprints = ["{fingerprint}"]
        username = "line"
        password_file = "password"
        sampling_seconds = 0
        queue_size = 4"""
    first, config = settings_file(folder, site, address, lines), folder / "plant.toml"
    first.write_text(first.read_text().replace("max_age_seconds = 0.05", "max_age_seconds = 2"))
    assert "5,000 variables of 50 twins" in command("opcua", first, "--browse", config).output
    assert command("opcua", config, "--create-twins", folder / "admin.key").exit_code == 0
    return config


def let_pass(program: Path, count: int) -> None:
    last = len(ticks_us(program)) + count
    until(lambda: len(ticks_us(program)) >= last)


def catch_up(program: Path, connector: Connector) -> int:
    """Waits until the server's newest values are in the outbox, and returns their time."""

    def has_all() -> bool:
        positions = read_marks(connector.config.with_name("outbox.sqlite"), "opcua/at/").values()
        return len(positions) == 100 * MACHINES and min(positions) >= newest_us

    newest_us = ticks_us(program)[-1]
    connector.until(has_all)
    return newest_us


def recorded_series(site, folder: Path) -> dict[tuple[str, str], list[tuple[int, float]]]:
    """Returns the private samples, read back from the ledger."""
    site.client().export(folder, format="csv", samples=True)
    series = defaultdict(list)
    with (folder / "private_samples.csv").open(encoding="utf-8-sig") as file:
        for row in csv.DictReader(file):
            time_us = microseconds(datetime.fromisoformat(row["time"]))
            series[row["twin"], row["series"]].append((time_us, float(row["private_value"])))
    return series


@pytest.mark.full
@pytest.mark.timeout(900)
def test_through_restarts_nothing_is_doubled_and_each_gap_is_filled_or_reported(
    site, program, tmp_path
):
    address = f"opc.tcp://{free_address()}"
    with ExitStack() as first_server:
        first_server.enter_context(serving(program, address))
        with Connector(proposed_settings(site, program, address, tmp_path), "opcua") as connector:
            connector.until_printed("Subscribed to 5,000 variables.")
            first_us = catch_up(program, connector)
            let_pass(program, 2)
            connector.kill()
            let_pass(program, 3)
            connector.start()
            catch_up(program, connector)
            connector.send_signal(signal.SIGSTOP)  # until the server's queues have overflowed
            let_pass(program, 7)
            connector.send_signal(signal.SIGCONT)
            whole_until_us = catch_up(program, connector)
            first_server.close()
            with serving(program, address) as hold_still:
                let_pass(program, 2)
                hold_still()
                catch_up(program, connector)
                connector.kill()
                connector.start()  # and gets 5,000 values that it has had
                connector.until(lambda: connector.output.count("Subscribed") >= 4)
                connector.until(lambda: not connector.status.waiting)
                assert connector.stop() == 0
    assert connector.status.recorded == connector.status.accepted
    assert connector.status.repeats == 0, "a repeat was left to the outbox's short memory"

    gaps, ticks = defaultdict(list), ticks_us(program)
    for gap in read_gaps(tmp_path / "outbox.sqlite"):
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
