"""An outbox records what it is given in order, and sets aside what the ledger rejects."""

import asyncio
import time
import warnings
from dataclasses import replace
from unittest.mock import Mock

from tests.support.nodes.device_plant import START_US, flow, rejected_since, values
from tests.support.twins.dtdl import UNITS, content, interface
from twinledger.client import Code, Permission
from twinledger.client.plans.writer import Writer
from twinledger.connectors import Answer, Kind, Reading, read_rejections, request_retry

PUMP = {
    "@context": "dtmi:dtdl:context;3",
    "@id": "dtmi:utility:Pump;1",
    "@type": "Interface",
    "contents": [{"@type": "Telemetry", "name": "flow", "schema": "double"}],
}


def test_samples_keep_their_order_when_the_clock_jumps_back_and_repeats_are_dropped(
    plant, tmp_path
):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            await asyncio.gather(*(outbox.put([each]) for each in flow(twin, [5, 6, 1, 2, 6])))
            await outbox.flush()
            await outbox.put([*flow(twin, [5]), Reading(twin, "flow", START_US + 5, 50)])
            await outbox.flush()
            assert await values(ledger, twin) == [5, 6, 1, 2, 50]
            assert (outbox.status().recorded, outbox.status().repeats) == (5, 2)
            assert [each.code for each in plant.problems] == [Code.TIME_DOUBTFUL]

    asyncio.run(run())


def test_a_twin_that_was_created_a_moment_ago_is_not_taken_for_missing(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            for _ in range(4):
                await plant.new_twin(ledger)  # so that the next head waits to be signed
                twin = await plant.new_twin(ledger)
                await outbox.put([Reading(twin, "flow", START_US, 1.5, unit="bar")])
                await outbox.flush()
            assert (outbox.status().recorded, plant.problems) == (4, [])

    asyncio.run(run())


def test_a_reading_is_converted_for_the_model_that_its_twin_has_now(plant, tmp_path):
    async def run() -> list[object]:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin, stored = await plant.new_twin(ledger), []
            for version, unit in enumerate(("kelvin", "degreeCelsius"), 1):
                kind, name = ["Property", "Temperature"], f"dtmi:utility:Coil;{version}"
                parts = (content(kind, it, schema="double", unit=unit) for it in ("dT", "lift"))
                await ledger.models.add(interface(*parts, model_id=name, context=UNITS))
                with warnings.catch_warnings(action="ignore"):
                    await ledger.twins.migrate(twin, name, set={"dT": 0, "lift": 0})
                reading = Reading(twin, "dT", ledger.now_us, 9, Kind.PROPERTY, "°F")
                lift = replace(reading, name="lift")
                await outbox.put([reading, replace(lift, value=212, unit="abs °F"), lift])
                await outbox.flush()
                await ledger.linearize()
                stored += [each.value for each in (await ledger.twins.get(twin)).properties]
            assert Code.UNIT_MISMATCH in [each.code for each in plant.problems]
            assert outbox.status().rejected == 2
            return stored

    assert asyncio.run(run()) == [5, 373.15, 5, 100]


def test_a_node_that_invents_a_receipt_cannot_have_readings_deleted(plant, tmp_path, monkeypatch):
    send = Writer.relay

    async def lying(writer, transaction, wait, seconds):
        invented = Mock(receipt=Mock(height=1, firings=()))
        return await send(writer, transaction, wait, seconds) if wait == "certified" else invented

    async def run() -> list[object]:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            monkeypatch.setattr(Writer, "relay", lying)
            await outbox.put(flow(twin, [1]))
            await outbox.flush()
            return await values(ledger, twin)

    assert asyncio.run(run()) == [1]


def test_a_full_outbox_makes_its_caller_wait_and_loses_nothing(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, max_bytes=200) as outbox:
            twin = await plant.new_twin(ledger)
            await asyncio.gather(*(outbox.put([each]) for each in flow(twin, range(10))))
            assert outbox.status().recorded > 0
            await outbox.flush()
            assert await values(ledger, twin) == [*range(10)]

    asyncio.run(run())
    assert plant.problems[0].code is Code.OUTBOX_FULL


def test_properties_and_answers_are_recorded_and_one_by_one_samples_are_apart(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, one_by_one=True) as outbox:
            twin = await plant.new_twin(ledger)
            number = (await ledger.twins.command(twin, "stop", wait=False)).number
            states = [Reading(twin, "state", START_US, each, Kind.PROPERTY) for each in "ab"]
            await outbox.put([*states, Answer(twin, "stop", number, "done"), *flow(twin, [1, 2])])
            await outbox.flush()
            await ledger.linearize()
            assert (await ledger.twins.outcome(twin, number)).result == "done"
            after = await ledger.twins.get(twin)
            (state,) = after.properties
            assert (state.value, state.origin.observed_at_us) == ("b", START_US)
            assert after.version == number + 5

    asyncio.run(run())


def test_a_missing_twin_stops_no_other_is_reported_once_and_can_be_retried(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin, missing = await plant.new_twin(ledger), plant.new_id()
            for numbers in ([1, 2], [3]):
                await outbox.put(flow(missing, numbers) + flow(twin, numbers))
                await outbox.flush()
            assert await values(ledger, twin) == [1, 2, 3]
            assert [each.code for each in plant.problems] == [Code.TWIN_NOT_FOUND]
            assert [each.count for each in outbox.status().problems] == [3]
            await ledger.twins.create(missing)
            assert request_retry(tmp_path / "outbox.db") == 3
            await outbox.flush()
            assert await values(ledger, missing) == [1, 2, 3]
            assert outbox.status().rejected == 0

    asyncio.run(run())


def test_a_series_that_was_rejected_is_paused_while_others_go_on(plant, tmp_path, monkeypatch):
    monkeypatch.setattr("twinledger.connectors.turns._PAUSE_SECONDS_MIN", 300)

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path, max_age_seconds=0) as outbox:
            twin, missing = await plant.new_twin(ledger), plant.new_id()
            height = await ledger.linearize()
            for number in range(3):
                await outbox.put(flow(missing, [number]) + flow(twin, [number]))
                while outbox.status().recorded <= number:
                    await outbox._progress.wait()
            assert await rejected_since(ledger, height) == 0
            assert (outbox.status().rejected, outbox.status().waiting) == (1, 2)

    asyncio.run(run())


def test_a_bad_value_and_a_future_one_are_found_without_a_rejected_transaction(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            await ledger.models.add([PUMP])
            twin = await plant.new_twin(ledger, "dtmi:utility:Pump;1")
            height, readings = await ledger.linearize(), flow(twin, range(8))
            readings[5] = Reading(twin, "flow", START_US + 5, "N/A")
            readings[2] = Reading(twin, "level", time.time_ns() // 1000 + 10**10, 2)
            await outbox.put(readings)
            await outbox.flush()
            assert await values(ledger, twin) == [0, 1, 3, 4, 6, 7]
            assert await rejected_since(ledger, height) == 0

    asyncio.run(run())
    rejections = {(each.value, each.error.code) for each in read_rejections(tmp_path / "outbox.db")}
    assert rejections == {("N/A", Code.MODEL_VIOLATION), (2, Code.BAD_SAMPLE_TIME)}


def test_the_value_of_a_private_property_never_reaches_a_block(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            await ledger.twins.update(twin, set={"size": 1}, observed_at=START_US - 1)
            await ledger.twins.update(twin, set={"price": 1}, readers=[])
            height = await ledger.linearize()
            await outbox.put(
                Reading(twin, n, START_US, 2, Kind.PROPERTY) for n in ("price", "size")
            )
            await outbox.flush()
            assert await rejected_since(ledger, height) == 0
            assert (outbox.status().recorded, outbox.status().rejected) == (1, 1)

    asyncio.run(run())
    assert [each.code for each in plant.problems] == [Code.PROPERTY_IS_PRIVATE]


def test_an_identity_that_may_only_write_records_samples_but_no_properties(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            await ledger.twins.record(twin, {"flow": [(START_US - 1, 0)]})
            await ledger.twins.update(twin, set={"price": 1}, readers=[])
            await ledger.access.revoke(twin, f"identity:{plant.device.name}", [Permission.READ])
            price = Reading(twin, "price", START_US, 2, Kind.PROPERTY)
            await outbox.put([price, *flow(plant.new_id(), [1]), *flow(twin, [1])])
            await outbox.flush()
            assert await values(ledger, twin) == [0, 1]

    asyncio.run(run())
    assert {each.code for each in plant.problems} == {Code.PROPERTY_UNSEEN, Code.TWIN_NOT_FOUND}


def test_a_flood_of_missing_twins_leaves_no_rejected_transaction(plant, tmp_path, monkeypatch):
    monkeypatch.setattr("twinledger.connectors.screening.REJECTIONS_MAX", 2)
    monkeypatch.setattr("twinledger.connectors.screening.time", Mock(monotonic=lambda: 1))

    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin, height = await plant.new_twin(ledger), await ledger.linearize()
            strays = [each for _ in range(6) for each in flow(plant.new_id(), [1])]
            await outbox.put([*strays, *flow(twin, [1])])
            await outbox.flush()
            assert await values(ledger, twin) == [1]
            assert (outbox.status().rejected, await rejected_since(ledger, height)) == (6, 0)

    asyncio.run(run())


def test_an_impossible_position_is_set_aside(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger, plant.outbox(tmp_path) as outbox:
            twin = await plant.new_twin(ledger)
            await outbox.put(Reading(twin, "latitude", START_US + n, n) for n in (51, 151))
            await outbox.flush()
            assert await values(ledger, twin, "latitude") == [51]

    asyncio.run(run())
    assert [each.code for each in plant.problems] == [Code.BAD_VALUE]
