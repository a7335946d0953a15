"""A real machine's readings open exactly the two work orders that `rule try` foretells."""

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.integration.rules.machine import MACHINE, write_files
from tests.support.cli.commands import answer
from tests.support.cli.user import User
from tests.support.readings import READINGS
from twinledger.client import connect_sync
from twinledger.devnet.layout import Layout

PLANNED_SHUTDOWN = datetime(2013, 12, 16, 15, 40, tzinfo=UTC)
BEFORE_THE_FAILURE = datetime(2014, 2, 8, 4, 15, tzinfo=UTC)


@pytest.fixture
def devnet(tmp_path: Path) -> Iterator[Path]:
    User().type("devnet", "up", "--nodes", 1, "--mirror", "--dir", tmp_path / "D", "--detach")
    try:
        yield tmp_path / "D"
    finally:
        User().type("devnet", "down", "--dir", tmp_path / "D")


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.skipif(not READINGS.exists(), reason="the machine's readings are not at hand")
def test_the_whole_life_of_a_machine_opens_two_work_orders(devnet: Path, tmp_path: Path):
    model, rule = write_files(tmp_path)
    access = ("--devnet", devnet)
    answer("model", "add", model, *access)

    def record(twin_id: str, *options: str) -> None:
        answer("twin", "create", twin_id, "--model", MACHINE, *access)
        done = answer(
            "twin", "record", twin_id, "temperature", "--csv", READINGS, *options, *access
        )
        assert done["recorded"] == 22_695

    def tried(twin_id: str, *options: str) -> list[int]:
        words = ("rule", "try", rule, "--since", "2013-12-01", "--twin", twin_id)
        return [each["time_us"] for each in answer(*words, *options, *access)["outcomes"]]

    expected = [int(each.timestamp()) * 10**6 for each in (PLANNED_SHUTDOWN, BEFORE_THE_FAILURE)]
    record("before-the-rule")
    assert tried("before-the-rule", "--each-sample") == expected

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
    assert sorted(each.observed_at_us or 0 for each in origins) == expected
    assert {each.authors for each in origins} == {("utility/service@1",)}
    assert tried("machine-1") == expected
