"""A real machine's readings open exactly the two work orders that `rule try` foretells."""

import csv
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path

import pytest

from tests.integration.rules.machine import MACHINE, write_files
from tests.support.cli.commands import answer
from tests.support.cli.user import User
from tests.support.execution.protocol_2 import upgraded
from tests.support.execution.ruling import MODEL, adopt
from tests.support.readings import READINGS
from twinledger.client import Samples, connect_sync, operations
from twinledger.client.delivery.loads import operations_of, pack
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.twins.effects import EffectRecord
from twinledger.devnet.layout import Layout

PLANNED_SHUTDOWN = datetime(2013, 12, 16, 15, 40, tzinfo=UTC)
BEFORE_THE_FAILURE = datetime(2014, 2, 8, 4, 15, tzinfo=UTC)
EXPECTED_US = [int(each.timestamp()) * 10**6 for each in (PLANNED_SHUTDOWN, BEFORE_THE_FAILURE)]

pytestmark = pytest.mark.skipif(not READINGS.exists(), reason="the readings are not at hand")


@pytest.fixture
def devnet(tmp_path: Path) -> Iterator[Path]:
    options = ("--nodes", 1, "--mirror")
    User().type("devnet", "up", *options, "--dir", tmp_path / "D", "--detach")
    try:
        yield tmp_path / "D"
    finally:
        User().type("devnet", "down", "--dir", tmp_path / "D")


@pytest.mark.full
@pytest.mark.timeout(3600)
def test_the_whole_life_of_a_machine_opens_two_work_orders(devnet: Path, tmp_path: Path):
    model, rule = write_files(tmp_path)
    access = ("--devnet", devnet)
    answer("model", "add", model, *access)

    def record(twin_id: str, *options: str) -> None:
        answer("twin", "create", twin_id, "--model", MACHINE, *access)
        table = "--csv", READINGS, "--zone", "UTC"
        done = answer("twin", "record", twin_id, "temperature", *table, *options, *access)
        assert done["recorded"] == 22_695

    def tried(twin_id: str, *options: str) -> list[int]:
        words = ("rule", "try", rule, "--since", "2013-12-01T00:00Z", "--twin", twin_id)
        return [each["time_us"] for each in answer(*words, *options, *access)["outcomes"]]

    record("before-the-rule")
    assert tried("before-the-rule", "--each-sample") == EXPECTED_US

    answer("rule", "add", rule, "--accept", *access)
    record("machine-1", "--one-by-one")
    layout = Layout.load(devnet)
    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        ledger.catch_up()
        orders = list(ledger.twins.list(model="WorkOrder"))
    assert [[each.target_id for each in order.relationships] for order in orders] == [
        ["machine-1"]
    ] * 2
    origins = [order.properties[0].origin for order in orders]
    assert sorted(each.observed_at_us or 0 for each in origins) == EXPECTED_US
    assert {each.authors for each in origins} == {("utility/service@1",)}
    assert tried("machine-1") == EXPECTED_US


def months() -> list[list[list[str]]]:
    """Returns the lines of the file by month, in its own order, in which one hour is repeated."""
    lines = [*csv.reader(READINGS.read_text().splitlines())][1:]
    return [[*each] for _, each in groupby(lines, lambda line: line[0][:7])]


@pytest.mark.full
@pytest.mark.timeout(1200)
def test_under_protocol_2_they_open_however_the_readings_come(devnet: Path, tmp_path: Path):
    model, rule = write_files(tmp_path)
    access, file = ("--devnet", devnet), tmp_path / "part.csv"
    answer("model", "add", model, *access)
    answer("rule", "add", rule, "--accept", *access)
    days = ("2013-12-15", "2013-12-16", "2013-12-17", "2014-02-07", "2014-02-08", "2014-02-09")
    around = [line for month in months() for line in month if line[0].startswith(days)]
    for twin_id, parts, options in (
        ("monthly", months(), ()),
        ("singly", [around], ["--one-by-one"]),
    ):
        answer("twin", "create", twin_id, "--model", MACHINE, *access)
        for part in parts:
            file.write_text("".join(f"{time}Z,{value}\n" for time, value in part))
            done = answer(
                "twin", "record", twin_id, "temperature", "--csv", file, *options, *access
            )
            assert (done["recorded"], len(done["receipts"]) < 9) == (len(part), not options)
        trial = answer(
            "rule", "try", rule, "--since", "2013-12-01T00:00Z", "--twin", twin_id, *access
        )
        assert [each["time_us"] for each in trial["outcomes"]] == EXPECTED_US
    layout = Layout.load(devnet)
    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        ledger.catch_up()
        orders = [
            (each.relationships[0].target_id, each.properties[0].origin.observed_at_us)
            for each in ledger.twins.list(model="WorkOrder")
        ]
    assert sorted(orders) == [(it, at) for it in ("monthly", "singly") for at in EXPECTED_US]


@pytest.mark.parametrize("how", ["monthly", pytest.param("singly", marks=pytest.mark.full)])
def test_in_memory_all_readings_open_the_same_two(how: str):
    chain, times_us = upgraded(), []
    action = 'create "WorkOrder" related by concerns with reading = telemetry.temperature'
    adopt(chain, f"edition 2 when telemetry.temperature < 40 at most once in 1d then {action}")
    assert chain.outcome(operations.create_twin("machine", model=MODEL)) == "COMMITTED"
    count, size = 0, 1 if how == "monthly" else 200
    for month in months():
        samples = [(datetime.fromisoformat(f"{time}Z"), float(value)) for time, value in month]
        if how == "monthly":
            whole = {"machine": {"temperature": Samples(*zip(*samples, strict=True))}}
            parts = [operations_of(each) for each in pack(whole, DEFAULT_LIMITS)]
        else:
            parts = [[operations.record("machine", {"temperature": [each]})] for each in samples]
        for start in range(0, len(parts), size):
            for result in chain.append(*(chain.sign(*it) for it in parts[start : start + size])):
                assert result.outcome == "COMMITTED"
                effects = (EffectRecord.decode(each).operation() for each in result.receipt.effects)
                times_us += [
                    it.create_twin.observed_at_us for it in effects if it.create_twin.model
                ]
        count += len(samples)
    assert (count, times_us) == (22_695, EXPECTED_US)
