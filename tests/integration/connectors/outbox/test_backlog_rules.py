"""Sending a backlog twin by twin misleads no rule, and hides no repeated sample."""

import asyncio

import pytest

from tests.support.execution.ruling import adopted, definition
from tests.support.nodes.device_plant import START_US, Plant, flow
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Code
from twinledger.client.plans import time_checks
from twinledger.connectors import Kind, Reading, backlog

FOLLOWS = "follows the twin "
SILENCE = "when silent(telemetry.flow) for {} then raise offline"


@pytest.fixture(scope="module")
def plant(tmp_path_factory):
    with SingleNode(tmp_path_factory.mktemp("plant"), protocol=2) as node:
        yield Plant(node)


@pytest.fixture(autouse=True)
def small_rounds(monkeypatch):
    monkeypatch.setattr(backlog, "_ROUND_ROWS_MAX", 8)


def rounds_of_last_twin(plant, folder, versions, *, has_property=False):
    """Sends six readings of four known twins; returns the last twin's rows in each round."""

    async def run():
        async with plant.connect() as ledger, plant.outbox(folder) as box:
            twins, rounds = [await plant.new_twin(ledger) for _ in range(4)], []
            last, next_rows = twins[-1], box._delivery._backlog.next_rows
            for version, text in enumerate(versions, 1):
                rule = definition(text, last, f'twin "{last}"')
                await ledger.submit(*adopted(rule, version=version))

            def spy(*arguments):
                rows, has_more = next_rows(*arguments)
                rounds.extend([[row for row in rows if row.twin == last]] if rows else [])
                return rows, has_more

            box._delivery._backlog.next_rows = spy
            for numbers in ([0], range(1, 7)):
                rounds.clear()
                for n in numbers:
                    limit = [Reading(last, "most", START_US + n, n, Kind.PROPERTY)] * has_property
                    await box.put([*(flow(each, [n])[0] for each in twins), *limit])
                await box.flush()
            return rounds

    return asyncio.run(run())


def test_a_property_that_a_rule_compares_keeps_pace_with_the_samples(plant, tmp_path):
    rule = "when telemetry.flow > reported.most + 9 then raise over"
    for rows in rounds_of_last_twin(plant, tmp_path, [rule], has_property=True):
        flows, limits = ([it.time_us for it in rows if it.name == n] for n in ("flow", "most"))
        assert flows == limits
        assert len(flows) <= 2


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
@pytest.mark.parametrize("lengths", [["50s"], ["50s", "9h"]], ids=["accepted", "superseded"])
def test_a_series_with_a_short_silence_is_in_every_round(plant, tmp_path, lengths):
    rounds = rounds_of_last_twin(plant, tmp_path, [FOLLOWS + SILENCE.format(it) for it in lengths])
    assert [len(rows) for rows in rounds[:2]] == [3, 3]


def test_a_long_silence_and_an_unread_property_leave_a_wait_together(plant, tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "_ROUND_ROWS_MAX", 12)
    rounds = rounds_of_last_twin(plant, tmp_path, [SILENCE.format("9h")], has_property=True)
    assert max(sum(row.name == "flow" for row in rows) for rows in rounds) == 6


def test_a_backlog_that_ends_now_is_compared_with_the_ledger(plant, tmp_path, monkeypatch):
    for name in ("THOROUGH_READS", "_TRUST_SECONDS"):
        monkeypatch.setattr(time_checks, name, 0)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as box:
            twins = [await plant.new_twin(ledger) for _ in range(4)]
            for numbers in ([0], [1, 2, 3, ledger.now_us - START_US]):
                await box.put(flow(each, [n])[0] for n in numbers for each in twins)
                if numbers[1:]:
                    await ledger.twins.record(twins[0], {"flow": [(START_US + 1, 1)]})
                await box.flush()
        assert [each.code for each in plant.problems] == [Code.TIME_DOUBTFUL]

    asyncio.run(run())
