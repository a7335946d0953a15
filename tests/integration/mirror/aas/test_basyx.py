"""The BaSyx Python SDK reads all that the mirror serves, in its strict mode."""

import io
import json
from pathlib import Path

from basyx.aas import model
from basyx.aas.adapter.json import StrictAASFromJsonDecoder, read_aas_json_file

from tests.integration.mirror.aas.plant import PUMP, Plant
from twinledger.bulk.recognition import read_recognized
from twinledger.bulk.records import RelationshipEntry, TwinEntry


def test_it_reads_the_whole_ledger_with_values_and_extensions(plant: Plant):
    document = plant.get("/serialization")
    store = read_aas_json_file(io.StringIO(json.dumps(document)), failsafe=False)
    assert len(store) == sum(map(len, document.values()))
    objects = {each.id: each for each in store}
    shell = objects[plant.id("shell", "pump-7")]
    assert shell.get_extension_by_name("owner").value == "utility"
    properties = objects[plant.id("submodel", "pump-7/Properties")]
    assert isinstance(properties, model.Submodel)
    flow = properties.get_referable("flow")
    assert isinstance(flow, model.Property)
    assert (flow.value, flow.get_extension_by_name("key").value) == (12.5, "reported/flow")


def test_it_reads_every_list(plant: Plant):
    for path, kind in {
        "/shells": model.AssetAdministrationShell,
        "/submodels": model.Submodel,
        f"{plant.submodel('pump-7/Properties')}/submodel-elements": model.SubmodelElement,
    }.items():
        result = json.loads(plant.request(path).text, cls=StrictAASFromJsonDecoder)["result"]
        assert result
        assert all(isinstance(each, kind) for each in result)


def test_an_import_gets_back_paths_desired_values_and_relationships(plant: Plant, tmp_path: Path):
    path = tmp_path / "plant.json"
    path.write_text(json.dumps(plant.get("/serialization")))
    records = list(read_recognized(path, "plant.json"))
    pump = next(each for each in records if isinstance(each, TwinEntry) and each.id == "pump-7")
    assert pump.reported == {"flow": 12.5, "size/height": 1.5, "stages": [3, 4], "motor/starts": 3}
    assert (pump.model, pump.desired) == (PUMP, {"flow": 15})
    links = [each[1:4] for each in records if isinstance(each, RelationshipEntry)]
    assert links == [("pump-7", "feeds", "tank")]
