"""Shells and submodels over HTTP: their values, pages, rights and errors."""

import json

import pytest
from aas_test_engines.file import check_json_data

from tests.integration.mirror.aas.plant import GUEST, MOTOR, PRICE, PUMP, Plant, encoded


def test_each_part_of_a_twin_is_in_its_submodel(plant: Plant):
    names = ("Properties", "component/motor", "Desired", "Telemetry")
    assert [plant.get(f"{plant.submodel(f'pump-7/{name}')}/$value") for name in names] == [
        {"flow": 12.5, "price": None, "size": {"height": 1.5}, "stages": [3, 4]},
        {"starts": 3},
        {"flow": 15.0},
        {"temperature": 21.5},
    ]
    link = plant.get(f"{plant.submodel('pump-7/Relationships')}/submodel-elements/feeds[0]")
    assert link["second"] == plant.get(f"{plant.shell('tank')}/$reference")


def test_types_units_and_semantic_ids_come_from_the_model(plant: Plant):
    submodel = plant.get(plant.submodel("pump-7/Properties"))
    flow, price, size, stages = submodel["submodelElements"]
    assert submodel["semanticId"]["keys"][0]["value"] == PUMP
    assert flow["semanticId"]["keys"][0]["value"] == "dtmi:utility:Pump:_contents:__flow;1"
    assert [
        (
            each["valueType"],
            each["embeddedDataSpecifications"][0]["dataSpecificationContent"]["unit"],
        )
        for each in (flow, *size["value"])
    ] == [("xs:double", "litrePerSecond"), ("xs:float", "metre")]
    assert (price["valueType"], stages["valueTypeListElement"]) == ("xs:long", "xs:int")


def test_modifiers_leave_out_what_they_say(plant: Plant):
    pump, tank = plant.submodel("pump-7/Properties"), plant.submodel("tank/Properties")
    assert plant.get(f"{pump}/$path", level="core") == ["flow", "price", "size", "stages"]
    assert "value" not in plant.get(f"{pump}/submodel-elements/flow/$metadata")
    assert "value" not in plant.get(f"{pump}/submodel-elements", level="core")["result"][2]
    assert "value" not in plant.get(f"{tank}/submodel-elements/seal")
    assert plant.get(f"{tank}/submodel-elements/seal", extent="withBlobValue")["value"] == "AQ=="


def test_the_whole_ledger_is_a_valid_document_without_private_values(plant: Plant):
    document = plant.get("/serialization")
    assert check_json_data(document).ok()
    text = json.dumps(document)
    assert all(f'"modelType": "{kind}"' in text for kind in ("Blob", "File", "RelationshipElement"))
    assert str(PRICE) not in text
    assert "erased" not in text


def test_searches_return_only_what_matches(plant: Plant):
    def ids(path: str, **search: str) -> list[str]:
        return [each["id"] for each in plant.get(path, **search)["result"]]

    asset = encoded(json.dumps({"name": "twinId", "value": "tank"}))
    assert ids("/shells", assetIds=asset) == [plant.id("shell", "tank")]
    assert ids("/shells", assetIds=asset, idShort="pump_7") == ids("/shells", idShort="pump") == []
    motors = [plant.id("submodel", "pump-7/component/motor")]
    assert ids("/submodels", semanticId=encoded(MOTOR)) == motors


@pytest.mark.parametrize(
    ("path", "limit"), [("/shells", 1), ("/submodels/$reference", 3), ("/submodels/$path", 5)]
)
def test_pages_add_up_to_the_whole_list(plant: Plant, path: str, limit: int):
    pages = plant.pages(path, limit=limit)
    assert len(pages) > 1
    assert max(map(len, pages)) == limit
    assert [each for page in pages for each in page] == plant.get(path)["result"]


def test_a_login_sees_only_what_its_identity_may_read(plant: Plant):
    assert [each for each in plant.get("/submodels/$value", GUEST)["result"] if each] == [
        {"flow": 12.5}
    ]
    assert "tank" not in json.dumps(plant.get("/serialization", GUEST))
    for twin_id in ("tank", "no-such-twin"):
        assert plant.refusal(plant.shell(twin_id), GUEST) == (404, "TWIN_NOT_FOUND")
        asset = encoded(json.dumps({"name": "twinId", "value": twin_id}))
        assert plant.get("/shells", GUEST, assetIds=asset)["result"] == []
    manual = f"{plant.submodel('pump-7/Files')}/submodel-elements/manual/attachment"
    assert plant.request(manual).content == b"text"
    assert plant.refusal(manual, GUEST) == (404, "URL_NOT_FOUND")
    assert plant.refusal("/shells", "nobody")[0] == 401


def test_every_refusal_is_a_result(plant: Plant):
    pump = plant.submodel("pump-7/Properties")
    for status, paths in {
        400: [
            "/shells?limt=1",
            "/shells?cursor=x",
            "/shells/%FF",
            *(f"/shells?assetIds={encoded(each)}" for each in ("[1]", "{", "[" * 5_000)),
            plant.shell("\0"),
            f"{pump}/submodel-elements/flow/attachment",
            f"{pump}/submodel-elements/a..b",
        ],
        404: [
            "/registry",
            f"/shells/{encoded('urn:other')}",
            plant.shell("tank") + pump,
            plant.submodel("tank/component/motor"),
            f"{pump}/submodel-elements/stages[2]",
        ],
    }.items():
        assert {path: plant.refusal(path)[0] for path in paths} == dict.fromkeys(paths, status)
    answer = plant.request("/shells", method="POST")
    assert (answer.status_code, [*answer.json()]) == (405, ["messages"])
