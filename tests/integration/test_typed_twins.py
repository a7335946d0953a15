"""Generated classes write what a ledger accepts, and read values of the declared types."""

import asyncio
import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, date, datetime, time, timedelta, timezone
from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from tests.support.nodes.previewing import Site
from tests.support.nodes.single_node import SingleNode
from tests.support.twins.dtdl import content, interface, prop
from tests.support.twins.typed_models import BOOSTER, MODELS, PUMP, VALVE, imported
from twinledger.client import (
    Code,
    LedgerError,
    LedgerWarning,
    Permission,
    SyncLedger,
    connect,
    connect_sync,
    operations,
    typed,
)
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.typed import model_checks
from twinledger.client.typed.values import from_ledger

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with SingleNode(tmp_path_factory.mktemp("typed")) as node:
        site = Site(node)
        site.upgrade()
        site.type("model", "add", site.file("typed.json", MODELS))
        yield site


@pytest.fixture(scope="module")
def plant(site: Site) -> Any:
    """The classes of the pump and the valve, from the ledger. It lacks the booster's."""
    out = site.node.folder / "plant.py"
    site.type("model", "generate", PUMP, VALVE, "--out", out)
    return imported(out)


@pytest.fixture
def ledger(site: Site) -> Iterator[SyncLedger]:
    with site.sync() as ledger:
        yield ledger


def test_files_and_the_ledger_give_the_same_text(site: Site) -> None:
    out = site.node.folder / "same.py"
    site.type("model", "generate", site.file("typed.json", MODELS), "--out", out)
    assert "up to date" in site.type("model", "generate", VALVE, BOOSTER, "--out", out, "--check")
    booster = site.file("booster.json", MODELS[3])
    assert "up to date" in site.type("model", "generate", booster, PUMP, VALVE, "--out", out)
    other = site.file("other.json", interface(model_id=VALVE))
    site.fail("MODEL_EXISTS", "model", "generate", other, VALVE, "--out", out)


def test_every_kind_of_value_comes_back_as_it_was_written(ledger: SyncLedger, plant: Any) -> None:
    values = plant.Pump(
        serial="4711",
        address=plant.AssetAddress(city="Ulm", since=date(2020, 2, 29)),
        flow=12,
        mode=plant.PumpMode.off,
        class_=plant.PumpClass.B,
        date=date(2026, 1, 2),
        time=time(8, 30, 0, 250, tzinfo=timezone(timedelta(hours=1))),
        installed=NOON,
        interval=-timedelta(days=1, minutes=30, seconds=10, microseconds=500),
        services=[date(2026, 1, 1)],
        limits={"a/b c": 1.5},
        location=plant.GeoPoint(coordinates=[13.4, 52.5]),
        motor=plant.Motor(starts=0),
    )
    ledger.typed.create("all", values, desired=plant.Pump(motor=plant.Motor(speed=2.5)))
    pump = ledger.typed.get("all", plant.Pump)
    assert pump.reported == values
    assert (type(pump.reported.flow), pump.reported.price) == (float, None)
    assert pump.desired == plant.Pump(motor=plant.Motor(speed=2.5))
    stored = pump.twin.reported
    assert (stored["interval"], stored["class"]) == ("-P1DT30M10.0005S", '"b"\n')
    assert (stored["motor/starts"], stored["mode"], pump.twin.model) == (0, 0, PUMP)


def test_what_others_wrote_in_other_forms_gets_the_declared_types(
    ledger: SyncLedger, plant: Any
) -> None:
    forms = {"address/floor": 2, "limits/max flow": 3, "interval": "P0Y1W2DT1.5H"}
    ledger.twins.create("forms", model=PUMP, set=forms)
    ledger.twins.update("forms", set={"installed": "2026-03-01t13:00:00.0000001+01:00"})
    assert ledger.typed.get("forms", plant.Pump).reported == plant.Pump(
        address=plant.AssetAddress(floor=2),
        limits={"max flow": 3.0},
        interval=timedelta(days=9, minutes=90),
        installed=NOON,
    )


@pytest.mark.parametrize(
    ("path", "text"), [("interval", "P1M"), ("time", "23:59:60"), ("date", "0000-01-01")]
)
def test_a_value_that_python_cannot_hold_is_an_error_that_names_its_path(
    ledger: SyncLedger, plant: Any, path: str, text: str
) -> None:
    ledger.twins.create(f"odd-{path}", model=PUMP, set={path: text})
    with pytest.raises(LedgerError, match=f"WRONG_CLASS.*reported/{path} ") as raised:
        ledger.typed.get(f"odd-{path}", plant.Pump)
    assert text not in str(raised.value)


def test_hour_24_is_not_read_as_the_start_of_a_day() -> None:
    """A node does not check private values, and Python takes this one for 00:00."""
    for text in ("24:00", "24:00:00", "24:00:00Z"):
        with refused(Code.WRONG_CLASS):
            from_ledger(time, text, "reported/time")
    assert from_ledger(time, "00:24:00", "reported/time") == time(0, 24)


def test_an_update_keeps_what_it_does_not_name(ledger: SyncLedger, plant: Any) -> None:
    ledger.typed.create("kept", plant.Pump(flow=1.0, motor=plant.Motor(starts=1)))
    ledger.typed.update("kept", plant.Pump(motor=plant.Motor(speed=2.0)), expected_version=1)
    ledger.submit(operations.update_twin("kept", set=typed.by_path(plant.Asset(serial="7"))))
    expected = plant.Pump(flow=1.0, serial="7", motor=plant.Motor(starts=1, speed=2.0))
    assert ledger.typed.get("kept", plant.Pump).reported == expected


@pytest.mark.parametrize(
    "stored",
    [{"address": {"city": "Ulm", "floor": 1}}, {"address/city": "Ulm", "address/floor": 1}],
)
def test_an_update_keeps_the_other_fields_of_an_object_in_either_form(
    ledger: SyncLedger, plant: Any, stored: Any
) -> None:
    ledger.twins.create(twin_id := f"object-{len(stored)}", model=PUMP, set=stored)
    values = plant.Pump(address=plant.AssetAddress(floor=2))
    assert typed.by_path(values) == {"address/floor": 2}
    ledger.typed.update(twin_id, values)
    address = ledger.typed.get(twin_id, plant.Pump).reported.address
    assert address == plant.AssetAddress(city="Ulm", floor=2)


def test_a_write_with_the_class_of_another_model_sends_nothing(
    ledger: SyncLedger, plant: Any
) -> None:
    ledger.typed.create("guarded", plant.Pump(), desired=plant.Asset())
    height = ledger.typed.update("guarded", plant.Asset(serial="1")).height
    for call in (
        lambda: ledger.typed.update("guarded", plant.Valve(flow=1.0)),
        lambda: ledger.typed.update("guarded", plant.Pump(flow=1.0), desired=plant.Valve(flow=1.0)),
        lambda: ledger.typed.update("guarded", plant.Motor(starts=1)),
        lambda: ledger.typed.record("guarded", plant.Motor.rpm([(NOON, 1.0)])),
        lambda: ledger.typed.relate("guarded", plant.Motor.drives("guarded")),
        lambda: ledger.typed.create("mixed", plant.Pump(), desired=plant.Valve(flow=1.0)),
    ):
        with refused(Code.WRONG_CLASS):
            call()
    assert ledger.linearize() == height
    with refused(Code.TWIN_NOT_FOUND):
        ledger.typed.update("absent", plant.Pump(flow=1.0))


def test_a_stream_reads_its_twin_once_and_still_notices_a_migration(
    site: Site, ledger: SyncLedger, plant: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    read, twin_at = [], PlainReads.twin_at

    async def counted(self: PlainReads, twin_id: str, *rest: Any) -> Any:
        read.append(twin_id)
        return await twin_at(self, twin_id, *rest)

    monkeypatch.setattr(model_checks, "STREAM_SECONDS", 1e6)
    ledger.models.add(interface(prop("flow"), model_id=(second := VALVE.replace(";1", ";2"))))
    for twin_id in ("stream", "own"):
        ledger.typed.create(twin_id, plant.Valve())
    ledger.typed.update("own", plant.Valve(flow=1.0))
    ledger.twins.migrate("own", second)
    with refused(Code.WRONG_CLASS):
        ledger.typed.update("own", plant.Valve(flow=2.0))
    monkeypatch.setattr(PlainReads, "twin_at", counted)
    for flow in range(5):
        ledger.typed.update("stream", plant.Valve(flow=flow))
    assert read == ["stream"]
    with site.sync() as other:
        other.twins.migrate("stream", second)
    with pytest.warns(LedgerWarning, match=f"met a migration: stream has the model {second}"):
        ledger.typed.update("stream", plant.Valve(flow=6.0))
    with refused(Code.WRONG_CLASS):
        ledger.typed.update("stream", plant.Valve(flow=7.0))


def test_a_device_that_cannot_read_writes_with_one_warning(
    site: Site, ledger: SyncLedger, plant: Any
) -> None:
    ledger.typed.create("blind", plant.Pump())
    ledger.access.revoke("blind", f"identity:{site.device.name}", [Permission.READ])
    with connect_sync(profile=site.profile, identity=site.device) as device:
        device.catch_up()
        with pytest.warns(LedgerWarning, match="its model could not be read"):
            device.typed.update("blind", plant.Pump(flow=1.0))
        device.typed.update("blind", plant.Pump(flow=2.0))  # a second warning would be an error
    ledger.catch_up()
    assert ledger.twins.get("blind").reported == {"flow": 2.0}


def test_a_relationships_properties_cause_no_warning_under_protocol_2(ledger: SyncLedger) -> None:
    feeds = content("Relationship", "feeds", properties=[prop("length")])
    ledger.models.add(interface(feeds, model_id="dtmi:utility:typed:Pipe;1"))  # warnings are errors
    assert ledger.models.get("dtmi:utility:typed:Pipe;1").model.contents[0].relationship.properties


def test_a_subtype_is_read_as_its_parent_and_any_other_twin_is_an_error(
    ledger: SyncLedger, plant: Any
) -> None:
    second = PUMP.replace(";1", ";2")
    ledger.models.add(interface(prop(), content("Command", "stop"), model_id=second))
    ledger.twins.create("booster", model=BOOSTER, set={"flow": 1.0, "stages": 3})
    assert ledger.typed.get("booster", plant.Pump).reported == plant.Pump(flow=1.0)
    with refused(Code.WRONG_CLASS):
        ledger.typed.get("booster", plant.Motor)  # it has one, but is none
    with refused(Code.WRONG_CLASS):
        ledger.typed.get("booster", plant.Pump).latest(plant.Motor.rpm)
    for number, model in enumerate((VALVE, second, "Label", "")):
        ledger.twins.create(other := f"other-{number}", model=model, set={"flow": 1.0})
        with refused(Code.WRONG_CLASS):
            ledger.typed.get(other, plant.Pump)
        with refused(Code.WRONG_CLASS):
            ledger.typed.samples(other, plant.Pump.temperature)
        with refused(Code.WRONG_CLASS):
            ledger.typed.command(other, plant.Pump.stop())
        assert ledger.twins.get(other).version == 1


def test_a_private_value_is_read_only_on_request_and_neither_printed_nor_published(
    ledger: SyncLedger, plant: Any
) -> None:
    ledger.typed.create("private", plant.Pump(price=4200), readers=[])
    ledger.typed.update("private", plant.Pump(flow=1.0), public=True)
    public = ledger.typed.get("private", plant.Pump).reported
    assert public == plant.Pump(flow=1.0)
    ledger.typed.create("copy", public)
    assert ledger.twins.get("copy").reported == {"flow": 1.0}
    pump = ledger.typed.get("private", plant.Pump, private=True)
    assert (repr(pump.reported.price), len(pump.twin.properties)) == ("4200.0", 1)
    assert not re.search(r"\b4200\b", repr(pump) + pump._repr_html_())
    with refused(Code.PROPERTY_IS_PRIVATE):
        ledger.typed.update("private", replace(pump.reported, flow=2.0))


def test_samples_and_relationships_also_of_a_component(ledger: SyncLedger, plant: Any) -> None:
    pump, eco = plant.Pump, plant.PumpMode.eco
    ledger.typed.create("busy", pump())
    ledger.typed.create("tank", plant.Asset())
    ledger.typed.record("busy", pump.state([(NOON, eco)]), pump.motor.rpm([(NOON, 900)]))
    ledger.typed.relate("busy", pump.feeds("tank", plant.PumpFeeds(length=3)))
    ledger.typed.relate("busy", pump.motor.drives("tank"))
    assert ledger.typed.samples("busy", pump.state) == [(NOON, eco)]
    assert repr(ledger.typed.samples("busy", pump.motor.rpm)[0][1]) == "900.0"
    busy = ledger.typed.get("busy", pump)
    assert [each.name for each in busy.twin.series] == ["motor/rpm", "state"]
    assert (busy.latest(pump.state), busy.latest(pump.temperature)) == (eco, None)
    assert repr(busy.related(pump.feeds)) == "{'tank': PumpFeeds(length=3.0)}"
    assert busy.related(pump.motor.drives) == {"tank": None}
    with refused(Code.BAD_REQUEST):
        ledger.typed.record("busy", pump.state([(NOON, eco)]), pump.state([]))


def test_a_command_and_its_answer_are_typed_at_both_ends(site: Site, plant: Any) -> None:
    run = plant.Pump.run
    plan = plant.PumpRunRequest(mode=plant.PumpMode.eco, lasting=timedelta(hours=2))

    async def story() -> None:
        async with (
            site.connect() as ledger,
            connect(profile=site.profile, identity=site.device) as device,
        ):
            await ledger.typed.create("running", plant.Pump())
            await device.catch_up()
            sending = asyncio.create_task(ledger.typed.command("running", run(plan)))
            requests = device.twins.commands("running")
            request = await anext(requests)
            await requests.aclose()
            assert run.read(request) == plan
            await device.twins.answer(request, run.answer(NOON))
            assert (await sending).result == NOON

    asyncio.run(story())


def test_untyped_arguments_are_refused(ledger: SyncLedger, plant: Any) -> None:
    ledger.typed.create("wrong", plant.Pump())
    for call in (
        lambda: ledger.typed.create("new", plant.Pump),
        lambda: ledger.typed.update("wrong", {"flow": 1.0}),
        lambda: ledger.typed.record("wrong", {"temperature": []}),
        lambda: ledger.typed.get("wrong", plant.Pump()),
        lambda: ledger.typed.samples("wrong", "temperature"),
        lambda: ledger.typed.command("wrong", plant.Pump.stop),
    ):
        with refused(Code.BAD_REQUEST):
            call()
