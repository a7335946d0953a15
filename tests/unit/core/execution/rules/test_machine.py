"""A real machine's temperature opens two work orders: at a shutdown, and before its failure."""

import csv
from datetime import UTC, datetime

import pytest

from tests.support.execution.chain import Chain
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import batch, create, record, set_, update
from tests.support.readings import READINGS
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.twins.reading import relationships, twins

RULE = 'when {}.temperature < 40 at most once in 1d then create "WorkOrder" related by concerns'
WINDOWS = ("2013-12-16", "2014-02-08")


@pytest.mark.skipif(not READINGS.exists(), reason="the machine's readings are not at hand")
@pytest.mark.parametrize(
    ("days", "part"),
    [
        (WINDOWS, "telemetry"),
        pytest.param(("20",), "telemetry", marks=pytest.mark.full),
        pytest.param(("20",), "reported", marks=pytest.mark.full),
    ],
    ids=["two days", "all as samples", "all as a property"],
)
def test_the_machine_opens_exactly_two_work_orders(days: tuple[str, ...], part: str):
    chain = Chain()
    chain.submit(create("machine", model=MODEL))
    adopt(chain, RULE.format(part))
    with READINGS.open(newline="") as file:
        rows = [row for row in csv.DictReader(file) if row["timestamp"].startswith(days)]
    for start in range(0, len(rows), 250):
        signed = [chain.sign(reading(row, part)) for row in rows[start : start + 250]]
        assert all(each.committed for each in chain.append(*signed))
    orders = [twin for twin in twins(chain.state) if twin.model == "WorkOrder"]
    times_us = [
        relationships(chain.state, each.twin_id)[0].origin.effective_time_us for each in orders
    ]
    opened = [f"{Timestamp(each).to_datetime():%F %R}" for each in sorted(times_us)]
    assert opened == ["2013-12-16 15:40", "2014-02-08 04:15"]


def reading(row: dict[str, str], part: str):
    time_us = int(datetime.fromisoformat(row["timestamp"]).replace(tzinfo=UTC).timestamp()) * 10**6
    if part == "telemetry":
        return record("machine", batch("temperature", [time_us], [float(row["value"])]))
    return update("machine", set_("temperature", float(row["value"])), observed=time_us)
