"""The short name of a registered model is that model, in the SDK and on the command line."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.user import User
from tests.support.ledger.refusals import refused
from twinledger import testing
from twinledger.client import Code, InvalidRule, LedgerError, Permission, SyncLedger
from twinledger.client import operations as op

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

DEVICES = "everyone:device"


@dataclass(frozen=True)
class World:
    folder: Path
    ledger: SyncLedger
    options: tuple[object, ...]

    def register(self, name: str, version: int = 1) -> str:
        heat = {"@type": "Telemetry", "name": "heat", "schema": "double"}
        mode = {"@type": "Property", "name": "code", "schema": "string"}
        model: dict[str, Any] = {"@context": "dtmi:dtdl:context;3", "@type": "Interface"}
        model |= {"@id": f"dtmi:utility:{name};{version}", "contents": [heat, mode]}
        self.ledger.models.add(model)
        return str(model["@id"])

    def type(self, *words: object) -> str:
        output = User().type(*words, *self.options)
        self.ledger.catch_up()
        return output

    def listed(self, model: str, *, subtypes: bool = False) -> list[str]:
        return [each.id for each in self.ledger.twins.summaries(model=model, subtypes=subtypes)]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with testing.TestLedger(["utility"], protocol=3) as made:
        options = "--profile", made.profile_file("utility")
        yield World(tmp_path_factory.mktemp("names"), made.client("utility"), options)


def test_a_twin_by_a_short_name_has_the_model_and_is_bound_by_its_rules(world: World):
    ledger, pump = world.ledger, world.register("Pump")
    added = ledger.rules.add('rule hot for model "Pump" when heat > 8 then raise warm', accept=True)
    assert added.checked.definition.model == pump
    world.type("twin", "create", "pump-1", "--model", "pump", "code=71")
    twin = ledger.twins.get("pump-1")
    assert (twin.model, twin.reported["code"]) == (pump, "71")
    assert ledger.twins.record("pump-1", {"heat": [(ledger.now_us, 25.0)]})[0].firings
    assert world.listed("Pump") == ["pump-1"]
    assert ledger.models.get("Pump").model.id == pump
    assert pump in world.type("model", "show", "Pump")


def test_fleet_rights_and_private_series_by_a_short_name_cover_all_versions(world: World):
    ledger = world.ledger
    for version in (1, 2):
        world.register("Ward", version)
    assert "any version or subtype" in world.type(
        "access", "grant", "--model", "Ward", DEVICES, "read"
    )
    assert [each.model for each in ledger.access.fleet_rules("Ward")] == ["dtmi:utility:Ward"]
    ledger.models.make_private("Ward")
    assert "dtmi:utility:Ward" in [each.model for each in ledger.models.private()]
    ledger.access.drop_fleet("Ward", DEVICES)
    assert ledger.access.fleet_rules("Ward") == ()


def test_a_short_name_of_several_models_or_versions_is_refused_with_the_candidates(world: World):
    ledger, first, second = world.ledger, world.register("Fan"), world.register("Fan", 2)
    height = ledger.linearize()
    with pytest.raises(LedgerError, match=f"{first}, {second}.*label:Fan"):
        ledger.twins.create("fan-1", model="Fan")
    with pytest.raises(InvalidRule, match=f'{first}, {second}.*label "Fan"'):
        ledger.rules.add('rule fan for model "Fan" require true')
    assert ledger.linearize() == height
    ledger.twins.create("fan-1", model="Fan;2")
    assert world.listed("Fan") == ["fan-1"]
    world.register("roof:Fan")
    with refused(Code.BAD_MODEL):
        world.listed("Fan", subtypes=True)


@pytest.mark.parametrize("use", ["twin", "rule", "right", "private"])
def test_a_label_that_the_company_uses_does_not_turn_into_a_model_unasked(world: World, use: str):
    ledger, name = world.ledger, f"Used{use}"
    if use == "twin":
        ledger.twins.create("used-0", model=name)
    elif use == "rule":
        ledger.rules.add(f'rule used for model "{name}" require true', accept=True)
    elif use == "right":
        ledger.access.grant_fleet(name, DEVICES, [Permission.READ])
    else:
        ledger.models.make_private(name)
    world.register(name)
    with pytest.raises(LedgerError, match="a free label that your company uses"):
        ledger.twins.create(f"used-{use}", model=name)
    ledger.twins.create(f"used-{use}", model=f"label:{name}")
    assert ledger.twins.get(f"used-{use}").model == name


def test_twins_and_rules_that_are_stored_with_such_a_label_stay_reachable(world: World):
    ledger = world.ledger
    ledger.twins.create("box-old", model="Box")
    ledger.rules.add('rule box for model "Box" require true', accept=True)
    ledger.twins.create("box-new", model=world.register("Box"))
    assert (world.listed("Box"), world.listed("label:Box")) == (["box-new", "box-old"], ["box-old"])
    assert not ledger.rules.add(ledger.rules.get("box").text).added
    ledger.rules.disable("box")
    world.type("twin", "migrate", "box-old", "Box")
    ledger.twins.create("box-3", model="Box")
    assert world.listed("dtmi:utility:Box;1") == ["box-3", "box-new", "box-old"]


def test_many_creations_are_resolved_and_a_signed_one_is_refused(world: World):
    ledger, lot = world.ledger, world.register("Lot")
    with refused(Code.BAD_MODEL):
        ledger.send(ledger.sign(op.create_twin("lot-0", model="Lot")))
    items = [op.create_twin("lot-1", model="Lot"), op.create_twin("lot-2", model="label:Lot")]
    assert [each.error for each in ledger.submit_many(items)] == [None, None]
    assert [ledger.twins.get(f"lot-{each}").model for each in (1, 2)] == [lot, "Lot"]


def test_an_import_refuses_an_ambiguous_type_unless_it_is_to_stay_a_label(world: World):
    for version in (1, 2):
        world.register("Tank", version)
    table = world.folder / "tanks.csv"
    table.write_text("id,type\ntank-1,Tank\n")
    command = "import", table, "--id", "id", "--model-column", "type", "--yes"
    User().fail("--label Tank keeps", *command, *world.options)
    world.type(*command, "--label", "Tank")
    assert world.listed("label:Tank") == ["tank-1"]
