"""Hostile publishers, a lying node, a revoked identity and a full disk cost no sound reading."""

import asyncio
from unittest.mock import Mock

import pytest

from tests.integration.connectors.outbox.crashing import AFTER_SENDING, crashes
from tests.support.nodes.device_plant import START_US, flow, rejected_since, values
from twinledger.client import Code, Identity, Permission, Rejected, Role
from twinledger.client.plans.writer import Writer
from twinledger.connectors import Answer, Kind, Reading, backlog, screening, turns


@pytest.mark.full
def test_a_loud_series_does_not_keep_a_quiet_one_waiting(plant, tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "_ROUND_ROWS_MAX", 4)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            loud, quiet = await plant.new_twin(ledger), await plant.new_twin(ledger)
            await outbox.put(flow(quiet, [0]))
            await outbox.flush()
            await outbox.put(flow(loud, range(12)) + flow(quiet, [1]))
            await outbox.flush()
            assert await values(ledger, loud) == [*range(12)]
            (*_, last) = [each.origin.height async for each in ledger.twins.history(loud)]
            (*_, second) = [each.origin.height async for each in ledger.twins.history(quiet)]
            assert second < last

    asyncio.run(run())


@pytest.mark.parametrize("kind", [Kind.SAMPLE, pytest.param(Kind.PROPERTY, marks=pytest.mark.full)])
def test_invented_twins_wait_for_healthy_series_and_are_set_aside_together(
    plant, tmp_path, monkeypatch, kind
):
    monkeypatch.setattr(screening, "REJECTIONS_MAX", 1)
    monkeypatch.setattr(screening, "_SECONDS_PER_REJECTION", 3600)
    monkeypatch.setattr(turns, "_NEW_SUBJECTS_MIN", 2)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            known, new = await plant.new_twin(ledger), await plant.new_twin(ledger)
            await outbox.put(flow(known, [0]))
            await outbox.flush()
            height, recorded = await ledger.linearize(), []
            outbox.problems._on_problem = lambda _: recorded.append(outbox.status().recorded)
            monkeypatch.setattr(outbox._store, "reject", reject := Mock(wraps=outbox._store.reject))
            invented = [Reading(f"pump-x{n}", "flow", START_US, 1, kind) for n in range(300)]
            await outbox.put(
                [*invented, Reading(new, "flow", START_US, 1, kind), *flow(known, [1])]
            )
            await outbox.flush()
            assert recorded[0] == 2, "the healthy series came after an invented one"
            assert (outbox.status().recorded, outbox.status().rejected) == (3, 300)
            assert reject.call_count == 3
            assert await rejected_since(ledger, height) <= 1

    asyncio.run(run())


def test_a_false_answer_neither_costs_a_true_one_nor_answers_a_later_request(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            first = (await ledger.twins.command(twin, "stop", wait=False)).number
            early = Answer(twin, "stop", first + 2)
            await outbox.put([early, Answer(twin, "stop", first)])
            await outbox.flush()
            assert outbox.status().recorded == 1
            assert (await ledger.twins.command(twin, "stop", wait=False)).number == early.number
            assert await outbox.retry() == 0
            await outbox.flush()
            assert outbox.status().recorded == 1
            await outbox.put([early])  # now from the device
            await outbox.flush()
            assert outbox.status().recorded == 2

    asyncio.run(run())


def test_a_node_that_lies_in_simulations_sets_no_reading_aside(plant, tmp_path, monkeypatch):
    async def lie(*_):
        raise Rejected(Code.MODEL_VIOLATION, "", Mock(fields={}))

    monkeypatch.setattr(Writer, "simulate", lie)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            await outbox.put(flow(plant.new_id(), [1]) + flow(twin, [1, 2]))
            await outbox.flush()
            assert await values(ledger, twin) == [1, 2]

    asyncio.run(run())


def test_a_property_that_was_just_hidden_and_made_private_is_not_sent(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            await outbox.put([Reading(twin, "price", START_US, 1, Kind.PROPERTY)])
            await outbox.flush()
            await ledger.access.revoke(twin, f"identity:{plant.device.name}", [Permission.READ])
            await ledger.twins.update(twin, delete=["price"])
            await ledger.twins.update(twin, set={"price": 2}, readers=[])
            height = (await ledger.twins.get(twin)).height  # so it is certified
            await outbox.put([Reading(twin, "price", START_US, 3, Kind.PROPERTY)])
            await outbox.flush()
            assert await rejected_since(ledger, height) == 0

    asyncio.run(run())


@pytest.mark.full
def test_a_new_identity_takes_over_from_a_revoked_one_and_records_nothing_twice(
    plant, tmp_path, monkeypatch
):
    old, new = (Identity.generate(f"utility/{name}") for name in ("stolen", "successor"))

    async def run() -> None:
        async with plant.connect() as ledger:
            for each in (old, new):
                await ledger.identities.admit(each.name, each.public_key, Role.DEVICE)
            twin = await plant.new_twin(ledger)
            monkeypatch.setattr(plant, "device", old)
            assert await crashes(plant, tmp_path, twin, AFTER_SENDING)
            await ledger.identities.revoke(old.name)
            async with plant.outbox(tmp_path) as outbox:
                await outbox.put(flow(twin, [3]))
                while not plant.problems:
                    await outbox._progress.wait()
            assert "inherit_from" in str(plant.problems[0])
            monkeypatch.setattr(plant, "device", new)
            async with plant.outbox(tmp_path, inherit_from=old.name) as outbox:
                await outbox.flush()
            assert await values(ledger, twin) == [0, 1, 2, 3]

    asyncio.run(run())


@pytest.mark.full
def test_a_full_disk_makes_the_caller_wait_and_loses_nothing(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin, execute = await plant.new_twin(ledger), outbox._store._database.execute
            await outbox._on_disk(lambda: execute("PRAGMA max_page_count = 1").fetchall())
            reported = asyncio.Event()
            outbox.problems._on_problem = lambda _: reported.set()
            putting = asyncio.create_task(outbox.put(flow(twin, range(1000))))
            await reported.wait()
            assert [each.code for each in outbox.problems.open] == [Code.OUTBOX_UNWRITABLE]
            assert not putting.done()
            await outbox._on_disk(lambda: execute("PRAGMA max_page_count = 99999").fetchall())
            await putting
            await outbox.flush()
            assert await values(ledger, twin) == [*range(1000)]

    asyncio.run(run())
