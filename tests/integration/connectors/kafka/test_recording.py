"""Each reading is recorded once, wherever a connector is interrupted."""

import asyncio
import json
from functools import partialmethod
from itertools import count

import pytest

from tests.support.cli.commands import invoke
from tests.support.connectors.kafka import GATEWAY, PRIVATE, Plant
from tests.support.nodes.previewing import interface
from twinledger import testing
from twinledger.client import Permission, Role, operations
from twinledger.plugins.kafka.letters import Note
from twinledger.plugins.kafka.positions import Outdated, Partition, Position, Positions

BOTH_KAFKAS = pytest.mark.parametrize(
    "kafka", ["mock", pytest.param("real", marks=pytest.mark.full)], indirect=True
)


@BOTH_KAFKAS
def test_a_device_records_public_series_under_protocol_2_and_retries_the_rest(kafka, tmp_path):
    with testing.TestLedger(["clinic"]) as site:
        site.admit(GATEWAY, Role.DEVICE)
        plant = Plant(site, kafka, tmp_path)
        plant.configure(
            pulse="", heat='value_at = "haet"', mode='property = "mode"\noptional = true'
        )
        plant.send({"pulse": 1, "heat": 36.5, "mode": "on"}, None, b"{broken")
        plant.send({"pulse": 2, "heat": 37.5}, key="late", partition=1)
        plant.drain()
        status = plant.command("status")
        assert status["rejected"] == 3
        assert {it["code"] for it in status["rejections"]} == {
            "PAYLOAD_UNREADABLE",
            "TWIN_NOT_FOUND",
        }
        assert plant.client.twins.get(plant.twin).reported == {"mode": "on"}

        plant.client.twins.create("late")
        plant.configure(heat="", pulse="")
        assert plant.command("retry") == {"recorded": 2, "rejected": 1, "empty": 0, "lost": 0}
        assert plant.command("retry")["recorded"] == 0
        assert (plant.values(), plant.values("heat"), plant.values(twin="late")) == (
            [1],
            [36.5],
            [2],
        )
        assert f"{plant.topic}:0@2" in invoke("connect", "status", "--config", plant.file).output
        assert "read 2 of 3" in (done := invoke("connect", "kafka", plant.file, "--check")).output
        assert done.exit_code == 0, done.output


def declare_public(plant, *names):
    setting = f"[recording]\npublic = {json.dumps(names)}"
    plant.file.write_text(plant.file.read_text().replace("[recording]", setting))


def test_only_the_declared_names_are_published_beside_a_private_series(plant):
    bound = plant.client.submit(operations.bind_series(plant.twin, ["pulse"], ["member:clinic"]))
    plant.configure(
        pulse="", battery="", puls="", site='property = "site"', note='property = "note"'
    )
    declare_public(plant, "battery", "site")
    plant.send({"pulse": 1, "battery": 2, "puls": "secret", "site": "Ulm", "note": "secret"})
    plant.drain()
    twin = plant.client.twins.get(plant.twin)
    assert (twin.latest, twin.reported) == ({"pulse": 1, "battery": 2}, {"site": "Ulm"})
    blocks = plant.client.blocks(bound.height, plant.client.linearize())
    assert not any(b"secret" in raw for block in blocks for raw in block.transactions)


def test_a_retry_publishes_what_had_readers_only_under_a_declared_name(plant):
    plant.configure(pulse=PRIVATE)
    plant.pulses(1, key=(late := f"{plant.twin}-late"))
    plant.drain()
    plant.client.twins.create(late)
    for name, recorded in (("battery", 0), ("pulse", 1)):
        plant.configure(pulse="")
        declare_public(plant, name)
        assert plant.command("retry")["recorded"] == recorded


def test_a_retry_publishes_only_the_declared_fields_of_what_had_readers(plant):
    plant.configure(status=PRIVATE)
    late = f"{plant.twin}-late"
    plant.send({"status": {"battery": 80, "diagnosis": "flu"}}, key=late)
    plant.drain()
    plant.client.twins.create(late)
    fields = "status/battery", "status/diagnosis"
    for names, recorded in ((["status"], 0), (fields[:1], 0), (fields, 1)):
        plant.configure(status='property = "status"')
        declare_public(plant, *names)
        assert plant.command("retry")["recorded"] == recorded


@pytest.mark.parametrize(
    ("mappings", "recorded"),
    [
        ({"battery": 'value_at = "pulse"'}, 0),
        ({"beats": 'value_at = "pulse"', "pulse": f'value_at = "battery"\n{PRIVATE}'}, 0),
        ({"battery": "", "heart": f'value_at = "pulse"\n{PRIVATE}'}, 1),
    ],
)
def test_a_retry_publishes_only_the_fields_that_were_public_before(plant, mappings, recorded):
    plant.configure(pulse=PRIVATE, battery="")
    plant.send({"pulse": 61, "battery": 80}, key=(late := f"{plant.twin}-late"))
    plant.drain()
    plant.client.twins.create(late)
    plant.client.twins.record(late, {"battery": [(plant.now_ms * 1000 - 1, 90)]})
    plant.configure(**mappings)
    assert plant.command("retry")["recorded"] == recorded
    assert plant.values("battery", twin=late) == ([80, 90] if recorded else [90])


def test_a_second_rejection_does_not_make_a_private_field_count_as_public(plant):
    plant.configure(pulse=PRIVATE)
    plant.pulses(1, key=(late := f"{plant.twin}-late"))
    plant.drain()
    plant.configure(pulse="")
    declare_public(plant, "pulse")
    assert plant.command("retry")["rejected"] == 1
    plant.client.twins.create(late)
    plant.configure(pulse="")
    assert plant.command("retry")["recorded"] == 0


def test_a_message_whose_note_lists_no_public_fields_is_retried_once_they_are_declared(
    plant, monkeypatch
):
    """Release 1.2.0 wrote such notes."""
    plant.configure(pulse=PRIVATE, battery="")
    plant.send({"pulse": 61, "battery": 80}, key=(late := f"{plant.twin}-late"))
    with monkeypatch.context() as patch:
        without_public = partialmethod(Note.model_dump_json, exclude={"public"})
        patch.setattr(Note, "model_dump_json", without_public)
        plant.drain()
    plant.client.twins.create(late)
    assert plant.command("retry")["recorded"] == 0
    declare_public(plant, "battery")
    assert plant.command("retry")["recorded"] == 1
    assert plant.client.twins.get(late).latest == {"pulse": 61, "battery": 80}


@BOTH_KAFKAS
def test_rejected_messages_are_listed_and_those_of_one_code_are_discarded(plant):
    def listed():
        lines = invoke("connect", "list", "--config", plant.file).stdout.splitlines()
        return {(each["code"], each["payload"]) for each in map(json.loads, lines)}

    plant.configure(pulse="")
    plant.send(b"{broken")
    plant.send(b'{"pulse": 2}', key=(late := f"{plant.twin}-late"))
    plant.drain()
    assert listed() == {("PAYLOAD_UNREADABLE", "{broken"), ("TWIN_NOT_FOUND", '{"pulse": 2}')}
    assert plant.command("discard", "--code", "PAYLOAD_UNREADABLE")["messages"] == 1
    assert listed() == {("TWIN_NOT_FOUND", '{"pulse": 2}')}
    plant.client.twins.create(late)
    assert plant.command("retry")["recorded"] == 1
    assert (plant.values(twin=late), listed()) == ([2], set())


@BOTH_KAFKAS
def test_a_fresh_start_before_and_after_every_transaction_neither_loses_nor_doubles(
    plant, monkeypatch, caplog
):
    commit, calls = Positions.commit, count()

    async def interrupted(*arguments):
        if next(calls) % 2:
            await commit(*arguments)
        connector.failures = 0
        raise Outdated("interrupted")

    plant.configure(pulse=PRIVATE + "\nnumeric = true", heat="")
    plant.client.twins.record(plant.twin, {"heat": [(10**15, -1)]})  # so it is no new name
    for n in range(6):
        plant.send({"pulse": n, "heat": n}, days_ago=n % 2, partition=n // 4)
    plant.send({"pulse": "secret", "heat": 6})
    plant.send({"pulse": 7, "heat": "x" * 5000}, key=(late := f"{plant.twin}-late"))
    with monkeypatch.context() as patch:
        patch.setattr(Positions, "commit", interrupted)
        with plant.running() as connector:
            plant.until_settled()
    assert (plant.values(), plant.values("heat")) == ([*range(6)], [*range(-1, 7)])
    assert (status := plant.command("status"))["rejected"] == 2
    assert "secret" not in f"{status} {plant.problems} {caplog.text}"

    plant.client.twins.create(late)
    plant.configure(pulse="")
    assert plant.command("retry")["recorded"] == 0, "forgotten readers must publish nothing"
    plant.configure(pulse=PRIVATE + "\nnumeric = true")
    assert plant.command("retry")["recorded"] == 1
    assert plant.values(twin=late) == [7]
    assert not plant.client.twins.get(late).series


def test_the_ledger_refuses_a_stale_writer_but_not_the_writer_of_another_partition(site, plant):
    text = {"name": "text", "schema": "string"}
    schema = {"@type": "Map", "mapKey": text | {"name": "token"}, "mapValue": text}
    model = interface(
        "dtmi:clinic:Positions;1", {"@type": "Property", "name": "positions", "schema": schema}
    )
    plant.client.models.add(model)  # as a consortium may require
    plant.positions += "-modelled"
    plant.client.twins.create(plant.positions, model=model["@id"])
    first, second = Partition("t", 0), Partition("t", 1)
    start, later = Position("c", "t", ((0, 0),)), Position("c", "t", ((1, 0),))
    sample = [operations.record(plant.twin, {"pulse": [(site.now, 1)]})]

    async def race():
        async with site.connect(GATEWAY) as ledger:
            for moves, readings in (
                ({first: start}, []),
                ({second: start}, []),
                ({first: later}, sample),
            ):
                winner, stale = [await Positions.read(ledger, plant.positions) for _ in range(2)]
                await winner.commit(readings, moves)
                with pytest.raises(Outdated):
                    await stale.commit(readings, moves)
            await stale.move({second: later})
            assert (await Positions.read(ledger, plant.positions)).of == {
                first: later,
                second: later,
            }

    asyncio.run(race())
    assert plant.values() == [1]


def test_positions_in_a_missing_twin_or_in_another_members_are_refused_at_the_start(site, plant):
    plant.positions = "squatted"
    plant.configure(pulse="")
    assert "creates the twin squatted" in invoke("connect", "kafka", plant.file).stderr
    other = site.client("insurer/admin")
    other.twins.create("squatted")
    other.access.grant("squatted", "everyone", [Permission.READ, Permission.WRITE])
    assert "another member's" in invoke("connect", "kafka", plant.file).stderr
