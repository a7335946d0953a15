"""The benchmarks run on real nodes. No test here judges a figure."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from scripts.benchmark import ledgers
from scripts.benchmark.__main__ import main
from scripts.benchmark.speed import growth
from scripts.benchmark.speed.results import Results
from scripts.benchmark.speed.workloads import KINDS
from scripts.benchmark.systems import cometbft, etcd
from scripts.benchmark.targets.rows import ROWS
from tests.support.clients.toolchains import go_module, npm_package
from tests.support.lengths import endurance
from tests.support.servers.mosquitto import find_program
from twinledger.devnet.control import running_devnets, take_down

BRIEFLY = ("--seconds=0.5", "--warm-up=0.1")


def results_of(folder: Path, *arguments: str) -> Results:
    file = folder / "results.json"
    outcome = CliRunner().invoke(main, [*arguments, f"--json={file}"], catch_exceptions=False)
    assert outcome.exit_code == 0, outcome.output
    return Results.load(file)


def test_nodes_start_from_copies_of_a_ledger_that_was_built_once(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    built = ledgers.built(600)
    size = asyncio.run(growth.measure(tmp_path / "ledger", 600, 0.2, 0.01, None))
    assert size.figures.rate > 0
    assert ledgers.built(600).chain_id == built.chain_id


@pytest.mark.full
def test_the_start_of_commands_is_timed_against_real_nodes():
    outcome = CliRunner().invoke(main, ["startup", "--rounds=1"], catch_exceptions=False)
    assert "| twin set | elapsed | " in outcome.stdout


@pytest.mark.full
def test_every_workload_runs_in_closed_and_open_loops(tmp_path):
    parts = ",".join([*KINDS, "catch-up"])
    results = results_of(tmp_path, f"--only={parts}", "--in-flight=8", "--open-loop=50", *BRIEFLY)
    assert {name: len(runs) for name, runs in results.runs.items()} == dict.fromkeys(KINDS, 2)
    assert results.catch_up is not None


@pytest.mark.full
@pytest.mark.timeout(600)
def test_a_probe_on_real_nodes_fills_its_rows(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    file = tmp_path / "targets.json"
    every_kind = "storage-aged,ageing,growth,reads,list,idle,stream-256"
    only = endurance(full="reads,stream-256", soak=every_kind).split(",")
    arguments = ["--scale=0.001", "--rounds=1", f"--only={','.join(only)}", f"--json={file}"]
    outcome = CliRunner().invoke(main, ["targets", *arguments], catch_exceptions=False)
    assert outcome.exit_code == 0, outcome.output
    assert list(json.loads(file.read_bytes())["rounds"]) == only
    lines = [line.split(" | ")[1] for line in outcome.stdout.splitlines()[4:]]
    assert lines == [row.title for row in ROWS if row.probe in only]


@pytest.mark.full
def test_a_terminated_benchmark_leaves_neither_nodes_nor_data(tmp_path):
    command = [sys.executable, "-m", "scripts.benchmark", "--only=submit", *BRIEFLY]
    with subprocess.Popen(
        [*command, f"--in-flight={'1,' * 100}"],
        cwd=Path(__file__).parents[2],
        env=os.environ | {"TMPDIR": str(tmp_path)},
        stdout=subprocess.PIPE,
    ) as bench:
        assert bench.stdout is not None
        assert bench.stdout.readline().startswith(b"submit")
        bench.send_signal(signal.SIGTERM)
    left = [take_down(folder) for folder in running_devnets() if tmp_path in folder.parents]
    assert not left
    assert not list(tmp_path.glob("twinledger-bench-*"))


@pytest.mark.full
def test_a_file_is_attached_and_fetched_beside_a_plain_copy():
    outcome = CliRunner().invoke(main, ["content", "--megabytes=3"], catch_exceptions=False)
    assert outcome.exit_code == 0, outcome.output
    assert all(f"| {name} |" in outcome.output for name in ("plain copy", "attach", "fetch"))


@pytest.mark.full
def test_an_outbox_is_measured_beside_a_batcher():
    outcome = CliRunner().invoke(main, ["connectors", "--seconds=0.2"], catch_exceptions=False)
    assert outcome.exit_code == 0, outcome.output
    assert (outcome.output.count("| batcher"), outcome.output.count("| outbox")) == (1, 3)


@pytest.mark.full
@pytest.mark.timeout(600)
def test_a_steady_load_ends_with_every_write_in_the_ledger_and_the_mirror():
    find_program()
    outcome = CliRunner().invoke(main, ["steady", "--minutes=0.2"], catch_exceptions=False)
    assert outcome.exit_code == 0 or "Error: not level" in outcome.output, outcome.output
    assert "yes 120 samples are in the mirror once" in outcome.output
    assert "yes a node proves the same for 4 twins" in outcome.output
    assert "| connector | files |" in outcome.output


@pytest.mark.full
def test_a_nodes_memory_is_followed_through_the_steady_load():
    outcome = CliRunner().invoke(main, ["memory", "--hours=0.01"], catch_exceptions=False)
    hours, *sizes = map(float, outcome.output.splitlines()[-1].strip("|").split("|"))
    assert (hours, sizes) == (0.01, sorted(sizes))
    assert sizes[0] > 20


@pytest.mark.full
def test_an_overload_is_followed_to_its_end(tmp_path):
    overload = results_of(tmp_path, "overload", "--seconds=4").overload
    assert overload is not None
    assert len(overload.intervals) == 2


@pytest.mark.full
@pytest.mark.skipif(not etcd.installed(), reason="no etcd: sudo apt-get install etcd-server")
@pytest.mark.timeout(1200)  # the first run with --soak builds CometBFT
def test_the_other_systems_are_measured_where_they_can_be_had(tmp_path):
    systems = endurance(full="etcd,etcd-lean", soak="etcd,etcd-lean,cometbft")
    results = results_of(tmp_path, f"--only={systems}", "--in-flight=8", *BRIEFLY)
    expected = ["etcd", "etcd-lean"]
    expected += ["cometbft"] * ("cometbft" in systems and cometbft.provide())
    assert list(results.runs) == expected


@pytest.mark.full
def test_imports_are_measured_beside_the_batcher_and_plain_transactions():
    outcome = CliRunner().invoke(main, ["import", "--scale=0.002"], catch_exceptions=False)
    rows = [line.split(" | ")[0] for line in outcome.stdout.splitlines()[2:]]
    assert rows == [
        "| 20,000 samples in 10 series",
        "| 200 twins with relationships",
        "| 175 hourly samples",
    ]


@pytest.mark.full
def test_the_first_and_later_test_ledgers_are_timed():
    outcome = CliRunner().invoke(main, ["fixture", "-m1", "--ledgers=2"], catch_exceptions=False)
    assert [line.split(" | ")[1] for line in outcome.stdout.splitlines()[2:]] == ["first", "later"]


@pytest.mark.full
def test_the_stream_of_each_language_is_measured_beside_the_sdks():
    go_module()
    npm_package()
    arguments = ["clients", "--transactions=200", "--rounds=1"]
    outcome = CliRunner().invoke(main, arguments, catch_exceptions=False)
    rows = [line.split(" | ")[0] for line in outcome.stdout.splitlines() if line.startswith("| ")]
    assert rows == ["| client", "| python", "| go", "| typescript"]


@pytest.mark.full
@pytest.mark.timeout(600)
def test_a_mirror_exports_a_generated_history_and_answers_about_it():
    arguments = ["lake", "--series=30", "--days=8", "--daily=12", "--rounds=1"]
    outcome = CliRunner().invoke(main, arguments, catch_exceptions=False)
    assert "agree with the generated data" in outcome.output, outcome.output
    assert "REFUSED" not in outcome.output
