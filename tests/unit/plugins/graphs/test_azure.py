"""The files of Azure Digital Twins."""

import json
from pathlib import Path
from typing import Any

import openpyxl
import pytest

from tests.support.bulk.graphs import REAL, Graph, lines, needs_real_files, saved

HEADER = ["ModelID", "ID (must be unique)", "Relationship (From)", "Relationship Name", "Init Data"]
ROOM = "dtmi:example:Room;1"


def expected_twins(twins: list[dict[str, Any]]) -> dict[str, Any]:
    def values(keys: dict[str, Any], prefix: str) -> dict[str, Any]:
        result = {}
        for key in (key for key in keys if key[0] != "$"):
            is_component = isinstance(keys[key], dict) and "$metadata" in keys[key]
            result |= values(keys[key], f"{key}/") if is_component else {prefix + key: keys[key]}
        return result

    return {each["$dtId"]: (each["$metadata"]["$model"], values(each, "")) for each in twins}


@needs_real_files
@pytest.mark.parametrize("name", ["assets_hvac", "sensor", "spatial", "tenant"])
def test_a_real_export_is_read_whole(name: str):
    path = REAL / "adt-json-export" / f"{name}.json"
    export, graph = json.loads(path.read_bytes()), Graph(path)
    assert graph.twins == expected_twins(export["digitalTwinsGraph"]["digitalTwins"])
    assert graph.relationships == [
        (each["$sourceId"], each["$relationshipName"], each["$targetId"])
        for each in export["digitalTwinsGraph"]["relationships"]
    ]
    assert graph.models == export.get("digitalTwinsModels", [])
    assert (graph.refusals, graph.losses) == ([], {})


@needs_real_files
def test_a_real_import_job_is_read_whole_with_the_properties_of_relationships():
    (path,) = (REAL / "adt-ndjson").glob("*.ndjson")
    items, graph = [*map(json.loads, path.read_text().splitlines())], Graph(path)
    assert graph.models == items[3:13]
    assert graph.twins == expected_twins(items[14:24])
    assert [each.position.line for each in graph.entries] == [*range(15, 25)]
    assert graph.relationships == [(f"twin{n}", "has", f"twin{(n + 1) % 10}") for n in range(10)]
    assert (graph.refusals, graph.losses) == ([], {})
    values = {"relationshipProperty1": "propertyValue1", "relationshipProperty2": 10}
    assert graph.described == [values] * 10


@needs_real_files
@pytest.mark.parametrize("name", ["buildingScenario", "distributionGrid"])
def test_a_real_spreadsheet_is_read_whole(name: str):
    path = REAL / "adt-explorer" / f"{name}.xlsx"
    (_, *rows), graph = openpyxl.load_workbook(path).active.values, Graph(path)
    assert graph.twins == {row[1]: (row[0], json.loads(row[4] or "{}")) for row in rows if row[0]}
    assert graph.relationships == [(row[2], row[3], row[1]) for row in rows if row[2]]
    assert (graph.refusals, graph.losses) == ([], {})


@needs_real_files
def test_the_models_beside_the_real_spreadsheets_are_dtdl():
    for path in (REAL / "adt-explorer").glob("*.json"):
        assert Graph(path).models == [json.loads(path.read_bytes())]


def test_a_component_becomes_paths_and_any_other_object_stays_whole(tmp_path: Path):
    twin = {
        "$dtId": "Room 1/2",
        "$etag": "W/1",
        "$metadata": {"$model": ROOM, "size": {"lastUpdateTime": "2026-03-01T00:00:00Z"}},
        "heater": {"$metadata": {}, "power": 2, "mode": None},
        "size": {"width": 3, "height": None},
    }
    graph = Graph(saved(tmp_path, {"result": [twin]}))
    assert graph.twins == {"Room 1/2": (ROOM, {"heater/power": 2, "size": {"width": 3}})}
    assert graph.losses == {"null values": 2}


def test_parallel_relationships_become_one_and_incomplete_lines_are_refused(tmp_path: Path):
    link = {"$dtId": "a", "$relationshipName": "feeds", "$targetId": "b"}
    job = [{"Section": "Relationships"}, *(link | {"$relationshipId": each} for each in "12")]
    graph = Graph(saved(tmp_path, lines(*job, link | {"$targetId": None}, {"$dtId": 7}, 7)))
    assert graph.relationships == [("a", "feeds", "b")]
    assert graph.losses == {"relationships that repeat another's source, name and target": 1}
    assert [each.position.line for each in graph.refusals] == [4, 5, 6]


def test_each_faulty_row_of_a_spreadsheet_is_refused_with_its_cause(tmp_path: Path):
    rows = [
        ["Our building"],
        [*HEADER, "Remark"],
        [ROOM, 120, "floor", "contains", '{"seats": 4}', "renovated"],
        [ROOM, 120, "wing", "contains"],
        [ROOM, "a", None, None, "{seats: 4}"],
        [ROOM, "b", "floor"],
        [None, "c", "floor", "contains", "{}"],
        [ROOM, 1.5],
        [ROOM],
    ]
    book = openpyxl.Workbook()
    for row in rows:
        book.active.append(row)
    book.save(tmp_path / "g.xlsx")
    graph = Graph(tmp_path / "g.xlsx")
    assert [(each.id, each.reported) for each in graph.entries] == [
        ("120", {"seats": 4}),
        ("b", {}),
    ]
    assert graph.relationships == [("floor", "contains", "120"), ("wing", "contains", "120")]
    assert list(graph.losses.values()) == [1]
    causes = {5: "Init Data", 6: "only one of", 7: "without a ModelID", 8: "as text", 9: "no ID"}
    assert [each.position.line for each in graph.refusals] == list(causes)
    assert all(causes[each.position.line] in each.cause for each in graph.refusals)
