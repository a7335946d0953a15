"""Reading a series asks for a few totals a sample, however many empty hours lie between them."""

import asyncio
from datetime import UTC, datetime

import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.nodes.lying_node import METHODS, LyingNode, trusting
from tests.support.nodes.single_node import SingleNode
from twinledger.bulk.exporting import sample_windows
from twinledger.client import Code, Identity, Timestamp, connect
from twinledger.client.reading.series.filled_hours import filled_hours
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.devnet.upgrading import vote_for_newest
from twinledger.v1.ledger_service_pb2 import ProveRequest
from twinledger.v1.twin_service_pb2 import GetTotalsRequest

MONTHS = [
    int(datetime(year, month, 1, tzinfo=UTC).timestamp()) * 10**6
    for year in (2023, 2024)
    for month in range(1, 13)
]
START = MONTHS[0]
DAYS = [START + day * DAY_US + 6 * HOUR_US for day in range(90)]
TIMES = {
    "monthly": sorted([*MONTHS, MONTHS[9] + 100 * HOUR_US]),
    "daily": sorted([*DAYS, DAYS[50] + HOUR_US]),
    "hourly": [START + hour * HOUR_US for hour in range(520)],
}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    async def fill():
        async with connected(proxy) as ledger:
            await vote_for_newest([ledger])
            for twin_id, times_us in TIMES.items():
                await create(ledger, twin_id, times_us)
            await ledger.twins.get("daily")

    with SingleNode(tmp_path_factory.mktemp("sparse")) as node, LyingNode(node, METHODS) as proxy:
        asyncio.run(fill())
        yield proxy


def connected(proxy, verify=True):
    identity = Identity(proxy.node.admin.identity, proxy.node.key)
    return connect(profile=trusting(proxy), identity=identity, discover=False, verify=verify)


async def create(ledger, twin_id, times_us):
    await ledger.twins.create(twin_id)
    await ledger.twins.record(twin_id, {"kwh": [(each, 1.5) for each in times_us]})


def counted(proxy):
    """Returns a list that gets the number of totals that each later call asks for."""
    counts = []

    def note(method, raw):
        if method.endswith(".Prove"):
            keys = ProveRequest.FromString(raw).state.keys
            counts.append(sum(key.startswith(b"totals/") for key in keys))
        elif method.endswith(".GetTotals"):
            request = GetTotalsRequest.FromString(raw)
            hours = (request.to_us - request.from_us) // HOUR_US
            counts.append(hours if request.hourly else len(request.periods) or 1)

    proxy.refuse = note
    return counts


@pytest.mark.parametrize("verify", [True, False])
@pytest.mark.parametrize("twin_id", TIMES)
@looped
async def test_samples_export_and_import_cost_by_the_sample(proxy, tmp_path, twin_id, verify):
    times_us, file = TIMES[twin_id], tmp_path / "a.zip"
    async with connected(proxy, verify) as ledger:
        reading = counted(proxy)
        assert (await ledger.twins.samples(twin_id, "kwh")).times_us == times_us
        exporting = counted(proxy)
        assert (await ledger.export(file, prefix=twin_id, samples=True)).samples == len(times_us)
        importing = counted(proxy)
        assert not (await ledger.imports.plan(file)).new.total
    for counts in (reading, exporting, importing):
        assert len(times_us) <= sum(counts) < 250 + 3 * len(times_us)
        assert sum(map(bool, counts)) < 10


@looped
async def test_an_export_divides_a_range_with_too_many_filled_hours(proxy, tmp_path, monkeypatch):
    monkeypatch.setattr(sample_windows, "_TOTALS_MAX", 15)
    async with connected(proxy) as ledger:
        export = await ledger.export(tmp_path / "a.zip", prefix="monthly", samples=True)
    assert export.samples == len(TIMES["monthly"])


@looped
async def test_lists_of_hours_and_days_have_the_empty_ones_without_reading_them(proxy):
    query = "monthly", "kwh", START, MONTHS[6]
    async with connected(proxy) as ledger:
        counts = counted(proxy)
        hours = [each async for each in ledger.twins.hourly_totals(*query)]
        days = [each async for each in ledger.twins.calendar_totals(*query, tz="UTC")]
    for rows, step_us in ((hours, HOUR_US), (days, DAY_US)):
        expected = [(at, at + step_us, at in MONTHS) for at in range(START, MONTHS[6], step_us)]
        assert [(each.from_us, each.to_us, each.count) for each in rows] == expected
    assert sum(counts) < 1_000
    assert sum(map(bool, counts)) < 25


@looped
async def test_neither_a_withdrawal_nor_a_write_during_the_search_hides_an_hour(proxy):
    withdrawn_us, odd_us = DAYS[5] + HOUR_US, DAYS[7] + HOUR_US
    times_us = sorted([*DAYS[:10], withdrawn_us, odd_us])
    async with connected(proxy) as ledger:
        await create(ledger, "busy", times_us)
        await ledger.twins.withdraw("busy", "kwh", Timestamp(withdrawn_us), reason="a test")
        query = ledger._reads, "busy", "kwh", range(START, MONTHS[1])
        hours = filled_hours(*query)
        first = await anext(hours)  # the days have been read, but not their later hours
        await ledger.twins.record("busy", {"kwh": [(DAYS[7] + 1, 2.5)]})
        assert [first.from_us, *[each.from_us async for each in hours]] == times_us


@pytest.mark.parametrize("verify", [True, False])
@looped
async def test_a_week_takes_one_call_and_its_corrections_read_only_the_days(proxy, verify):
    query = "hourly", "kwh", START, START + 7 * DAY_US
    async with connected(proxy, verify) as ledger:
        counts = counted(proxy)
        await ledger.twins.samples(*query)
        await ledger.twins.corrections(*query)
    assert [*filter(None, counts)] == [7 * 24, 7]


@looped
async def test_a_node_refuses_periods_that_are_malformed_outside_the_range_or_too_many(proxy):
    async with connected(proxy, verify=False) as ledger:
        for periods in (["2023-02-30"], ["2024-01"], ["2023-01"] * 1_001):
            request = GetTotalsRequest(
                twin_id="daily", series="kwh", from_us=START, to_us=MONTHS[3], periods=periods
            )
            with refused(Code.BAD_REQUEST):
                await ledger._reads.totals(request, None)
