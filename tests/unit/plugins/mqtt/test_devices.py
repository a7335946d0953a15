"""Payloads as devices send them become the readings that they mean."""

import asyncio
import json
from datetime import datetime
from typing import Any
from unittest.mock import patch

import pytest

from tests.unit.plugins.mqtt.outbox_in_memory import OutboxInMemory
from twinledger.client import Code, LedgerError, Twin
from twinledger.connectors.fitting import fitted
from twinledger.connectors.mapping.restating import restate_row
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.canonical import decode
from twinledger.plugins.mqtt import publishing
from twinledger.plugins.mqtt.intake import Intake
from twinledger.plugins.mqtt.session import Message
from twinledger.plugins.mqtt.settings import ReadingMapping, Settings
from twinledger.v1 import twin_service_pb2

DATED = {"value_at": "v", "time_at": "t"}


class Plant:
    """An intake with the given mappings, whose topic, twin and series have defaults."""

    def __init__(self, *mappings: dict[str, Any]) -> None:
        readings = [{"topic": "a", "twin": "a", "series": "s"} | each for each in mappings]
        broker = {"address": "b:1", "client_id": "c"}
        tables = {"ledger": {"profile": "p"}, "broker": broker, "readings": readings}
        outbox: Any = OutboxInMemory()
        self.outbox, self.intake = outbox, Intake(Settings.model_validate(tables), outbox)

    def send(self, *payloads: str | bytes, topic: str = "a") -> "Plant":
        raw = [each.encode() if isinstance(each, str) else each for each in payloads]
        asyncio.run(self.intake.store([Message(topic, each, 1) for each in raw]))
        return self

    @property
    def values(self) -> list[object]:
        return [each.value for each in self.outbox.readings]

    @property
    def times(self) -> list[int]:
        return [each.time for each in self.outbox.readings]

    @property
    def codes(self) -> list[Code]:
        return [each.code for each in self.outbox.reports]


def us(text: str) -> int:
    return microseconds(datetime.fromisoformat(text))


@pytest.mark.parametrize("failed", ["NaN", "nan", "-nan", "Infinity", "-inf", "1e999"])
def test_a_failed_sensor_costs_only_its_own_value(failed: str) -> None:
    payload = f'{{"t": 19.5, "note": "a \\" nan", "co2": {failed}}}'
    plant = Plant({"value_at": "t"}, {"value_at": "note"}).send(payload)
    assert (plant.values, plant.codes) == ([19.5, 'a " nan'], [])
    plant = Plant({"value_at": "co2"}, {"value_at": "t"}, {}).send(payload)
    assert (plant.values, plant.codes) == ([19.5], [Code.NOT_FINITE])


def test_an_optional_value_may_be_missing_or_null_but_not_broken() -> None:
    plant = Plant({"value_at": "switch:0.power", "optional": True})
    plant.send('{"switch:0": {"power": 0}}', '{"switch:0": {"power": null}}', '{"cloud": 1}')
    assert (plant.values, plant.codes, plant.intake.counts["empty"]) == ([0], [], 2)
    assert plant.send("{").codes == [Code.PAYLOAD_UNREADABLE]


@pytest.mark.parametrize(
    ("path", "payload"),
    [
        ("pm2.5", {"pm2.5": 14}),
        ("air.pm2.5.0", {"air": {"pm2": 1, "pm2.5": [14]}}),
        ("pm2.5", {"pm2.5": 1, "pm2": {"5": 14}}),
        ("0.v", [{"v": 14}, {"v": 1}]),
    ],
)
def test_a_key_may_have_dots_and_a_path_of_levels_comes_first(path: str, payload: object) -> None:
    assert Plant({"value_at": path}).send(json.dumps(payload)).values == [14]


def test_each_entry_of_a_list_is_a_reading_and_the_oldest_comes_first() -> None:
    entries = [{"v": 2, "t": "2026-01-01T12:00Z"}, {"v": 0}, {"v": 1, "t": "2026-01-01T09:00Z"}]
    bare = Plant(DATED).send(json.dumps(entries), "[]")
    nested = Plant(DATED | {"each_at": "log"}).send(json.dumps({"log": entries}))
    for plant in (bare, nested):
        assert (plant.values, plant.codes) == ([1, 2], [Code.PAYLOAD_UNREADABLE])


def test_equal_entries_without_times_are_not_repeats() -> None:
    with patch("time.time_ns", return_value=us("2026-01-01T12:00Z") * 1000):
        plant = Plant({"each_at": "log"}).send('{"log": [7, 7, 7]}', '{"log": [7]}')
    assert len({*plant.times}) == 4


def test_a_list_is_one_value_where_no_path_leads_into_it() -> None:
    assert Plant({}).send("[1, 2]").values == [[1, 2]]


def test_long_lists_are_stored_in_parts() -> None:
    plant = Plant({"each_at": "log"})
    with patch.object(plant.outbox, "put", wraps=plant.outbox.put) as put:
        plant.send(*[json.dumps({"log": [7] * 3000})] * 3)
    assert [len(each.args[0]) for each in put.call_args_list] == [6000, 3000]


@pytest.mark.parametrize("code", ["0071", "4E21", "12E45678", "1_000", "42", "nan", "[E1] hot"])
def test_a_text_stays_as_it_is_written(code: str) -> None:
    plant = Plant({"text": True}).send(code, json.dumps(code))
    assert (plant.values, plant.codes) == ([code, code], [])


def test_a_text_within_json_needs_no_quotes_and_changes_no_other_mapping() -> None:
    text = DATED | {"text": True, "time_unit": "s"}
    plant = Plant(text, {"value_at": "v"}).send('{"v": 4E21, "t": 1700000000.5}')
    assert (plant.values, plant.times[0]) == (["4E21", 4e21], 1_700_000_000_500_000)


@pytest.mark.parametrize(
    ("text", "number"), [("0071", 71.0), ("4E21", 4e21), ("1_000", 1000.0), ("12,5", 12.5)]
)
def test_a_payload_in_doubt_keeps_its_digits_until_a_model_or_its_mapping_decides(text, number):
    (reading,) = Plant({}).send(text).outbox.readings
    with pytest.raises(LedgerError, match="NUMBER_AMBIGUOUS"):
        fitted(reading.row(), None, is_untyped=True)
    for key, value in (("text", text), ("numeric", number)):
        mapping = ReadingMapping.model_validate(
            {"topic": "a", "twin": "a", "series": "s", key: True}
        )
        assert (
            decode(fitted(restate_row(reading.row(), mapping), None, is_untyped=True).value)
            == value
        )
        assert Plant({key: True}).send(text).values == [value]


def test_a_trailing_zero_is_doubted_in_a_property_but_not_in_a_sample() -> None:
    assert Plant({"series": None, "property": "p"}).send("1.10", "1.0").values == ["1.10", 1.0]
    assert Plant({}).send("21.50", "0", "0.5").values == [21.5, 0, 0.5]


def dated(time: str) -> str:
    return json.dumps({"v": 1, "t": time})


def test_a_time_without_a_zone_is_set_aside() -> None:
    plant = Plant(DATED).send(dated("2026-01-01T12:00"), dated("2026-01-01T12:01"))
    assert (plant.times, plant.codes) == ([], [Code.TIME_ZONE_MISSING])
    assert len(plant.outbox.unusable) == 2


@pytest.mark.parametrize(
    ("zone", "time", "expected"),
    [
        ("America/New_York", "2026-01-01T12:00", "2026-01-01T17:00Z"),
        ("Europe/Berlin", "2026-07-01T12:00", "2026-07-01T10:00Z"),
        ("Europe/Berlin", "2026-07-01T12:00Z", "2026-07-01T12:00Z"),
        ("+05:30", "2026-07-01T12:00", "2026-07-01T06:30Z"),
        ("UTC", "2026-07-01T12:00", "2026-07-01T12:00Z"),
    ],
)
def test_a_local_time_is_read_in_the_zone_of_its_mapping(zone, time, expected) -> None:
    plant = Plant(DATED | {"time_zone": zone}).send(dated(time))
    assert (plant.times, plant.codes) == ([us(expected)], [])


@pytest.mark.parametrize("minutes", [5, 60])
@pytest.mark.parametrize("is_live", [True, False])
def test_the_hour_that_repeats_is_recorded_live_and_set_aside_in_a_backlog(
    minutes, is_live
) -> None:
    plant, start_us = Plant(DATED | {"time_zone": "Europe/Berlin"}), us("2026-10-24T23:30Z")
    offsets = range(0, 180, minutes)
    for offset in offsets:
        local = 90 + offset - (60 if offset >= 90 else 0)
        arrival_us = start_us + (offset if is_live else 600) * 60 * 10**6
        with patch("time.time_ns", return_value=arrival_us * 1000):
            plant.send(dated(f"2026-10-25T{local // 60:02}:{local % 60:02}"))
    assert (Code.TIME_AMBIGUOUS in plant.codes) != is_live
    certain = [each for each in offsets if is_live or not 30 <= each < 150]
    assert plant.times == [start_us + each * 60 * 10**6 for each in certain]
    assert len(plant.outbox.unusable) == len(offsets) - len(certain)


def test_a_time_that_does_not_exist_is_set_aside() -> None:
    plant = Plant(DATED | {"time_zone": "Europe/Berlin"}).send(dated("2026-03-29T02:30"))
    assert (plant.times, plant.codes) == ([], [Code.TIME_AMBIGUOUS])


def test_a_name_that_is_no_id_gets_a_fixed_twin_beside_the_general_mapping() -> None:
    plant = Plant({"topic": "z/{name}", "twin": "{name}"}, {"topic": "z/Living room"})
    assert (plant.send("1", topic="z/Living room").values, plant.codes) == ([1], [])
    (report,) = plant.send("1", topic="z/Dining room ").outbox.reports
    assert (report.code, "fixed twin" in report.message) == (Code.BAD_TWIN_ID, True)


def test_sparkplug_is_said_to_be_unsupported() -> None:
    plant = Plant({"topic": "spBv1.0/#"}).send(b"\x08\xe0\xd5", topic="spBv1.0/g/DDATA/n/d")
    assert "Sparkplug B is not supported" in plant.outbox.reports[0].message


def test_the_levels_of_a_topic_may_be_own_names() -> None:
    plant = Plant({"topic": "z/{name}/{series}", "twin": "{name}", "series": "{series}"})
    (reading,) = plant.send("1", topic="z/Küche/Motor current").outbox.readings
    assert reading.row()[1:3] == ("K_.FCche", "Motor_.20current")


def test_a_misspelt_part_does_not_pass_for_a_name_with_braces() -> None:
    with pytest.raises(ValueError, match="write a part of the topic"):
        Plant({"topic": "z/{name}", "twin": "{Name}"})


def test_a_device_gets_own_names_unless_they_would_change_the_topic() -> None:
    message = twin_service_pb2.Twin(twin_id="K_.FCche")
    message.properties.add(path="Motor_.20current").value.int_value = 4
    state = publishing._state_json(Twin.from_message(message, 1))
    assert (state["twin_name"], state["reported"]) == ("Küche", {"Motor current": 4})
    assert [*map(publishing._level, ["K_.FCche", "AHU_.201_.2F2"])] == ["Küche", "AHU_.201_.2F2"]
