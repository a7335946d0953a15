"""A backlog goes out twin by twin, and an outbox that falls behind says so."""

import asyncio

import pytest

from tests.support.nodes.device_plant import START_US, flow, values
from twinledger.client import Code
from twinledger.connectors import Kind, Reading, backlog, screening, turns
from twinledger.connectors import outbox as outbox_module


@pytest.fixture(autouse=True)
def small_rounds(monkeypatch):
    monkeypatch.setattr(backlog, "_ROUND_ROWS_MAX", 14)
    monkeypatch.setattr(turns, "_NEW_SUBJECTS_MIN", 1)


def readings(twins, numbers) -> list[Reading]:
    series = [(twin, name) for name in ("flow", "heat") for twin in twins]
    return [Reading(*each, START_US + n, n) for n in numbers for each in series]


async def heights(ledger, twin) -> list[int]:
    return [each.origin.height async for each in ledger.twins.history(twin)]


def test_each_twin_gets_one_update_for_a_wait_whether_it_is_known_or_not(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, max_age_seconds=3600) as box:
            twins = [await plant.new_twin(ledger) for _ in range(5)]
            before = len(await heights(ledger, twins[0]))
            await box.put(readings(twins, range(6)))
            flushing = asyncio.create_task(box.flush())
            await asyncio.sleep(0)
            await box.put(readings(twins, [6]))  # this belongs to the next wait
            await flushing
            assert box.status().waiting == 10
            await box.put(readings(twins, range(7, 12)))
            await box.flush()
            for twin in twins:
                assert await values(ledger, twin) == [*range(12)]
                assert len(await heights(ledger, twin)) == before + 2

    asyncio.run(run())


def test_a_known_property_does_not_wait_for_its_turn(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, max_age_seconds=3600) as box:
            *twins, other = [await plant.new_twin(ledger) for _ in range(4)]
            for numbers in (range(1), range(1, 8)):
                state = Reading(other, "state", START_US + numbers[0], 1, Kind.PROPERTY)
                await box.put([*readings(twins, numbers), state])
                await box.flush()
            await ledger.linearize()
            assert (await heights(ledger, other))[-1] < (await heights(ledger, twins[-1]))[-1]

    asyncio.run(run())


def test_an_outbox_that_is_behind_says_so_until_it_has_caught_up(plant, tmp_path, monkeypatch):
    monkeypatch.setattr(outbox_module, "_BEHIND_SECONDS", 0)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, max_age_seconds=0) as box:
            await box.put(flow(await plant.new_twin(ledger), range(20)))
            await box.flush()
            while box.status().problems:
                await box._progress.wait()
        reports = [(each.code, each.ended) for each in plant.problems]
        assert reports == [(Code.READINGS_DELAYED, False), (Code.READINGS_DELAYED, True)]

    asyncio.run(run())


def test_an_outbox_that_has_just_sent_its_last_reading_is_not_behind(plant, tmp_path, monkeypatch):
    monkeypatch.setattr(outbox_module, "_BEHIND_SECONDS", 0)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, max_age_seconds=0) as box:
            await box.put(flow(await plant.new_twin(ledger), range(14)))
            await box.flush()
        assert not plant.problems

    asyncio.run(run())


def test_a_known_series_does_not_wait_for_a_line_of_invented_twins(plant, tmp_path, monkeypatch):
    monkeypatch.setattr(screening.Screening, "is_spent", True)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, max_age_seconds=0) as box:
            known, store, recorded = await plant.new_twin(ledger), box._store, []
            await box.put(flow(known, [0]))
            await box.flush()

            def reject(rows, error, reject=store.reject):
                store.add([each.row() for each in flow(known, [1])], {})  # later it is a repeat
                box._due_at = 0.0
                recorded.append(store.status.recorded)
                reject(rows, error)

            monkeypatch.setattr(store, "reject", reject)
            await box.put(Reading(f"pump-y{n}", "flow", START_US, 1) for n in range(45))
            await box.flush()
            assert recorded[-1] == 2

    asyncio.run(run())
