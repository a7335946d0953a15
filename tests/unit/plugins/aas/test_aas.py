"""AAS environments, in JSON, XML and AASX."""

import json
import zipfile
from pathlib import Path
from typing import Any

import pytest

from tests.support.bulk.graphs import REAL, Graph, error_of, needs_real_files, saved
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.plugins.aas import files as aas_files
from twinledger.plugins.aas import twins as aas_twins

Json = dict[str, Any]
NAMEPLATE = REAL / "aas-idta" / "IDTA 02006-3-0-1_Template_Digital Nameplate"
XML = """<environment xmlns="https://admin-shell.io/aas/3/0"><submodels><submodel>
<idShort>S</idShort><id>urn:s</id><submodelElements>
<property><idShort>n</idShort><valueType>xs:int</valueType><value>7</value></property>
<property><idShort>empty</idShort><valueType>xs:int</valueType><value/></property>
</submodelElements></submodel></submodels></environment>"""


def element(kind: str, name: str | None, **keys: Any) -> Json:
    return {"modelType": kind, "idShort": name, **keys}


def prop(name: str | None, value: str | None = "1", value_type: str = "int", **keys: Any) -> Json:
    return element("Property", name, valueType=f"xs:{value_type}", value=value, **keys)


def submodel(*elements: Json, identifier: str = "urn:s") -> Json:
    return element("Submodel", "S", id=identifier, submodelElements=elements)


def reference(kind: str, identifier: str) -> Json:
    return {"type": "ModelReference", "keys": [{"type": kind, "value": identifier}]}


def shell(identifier: str, *submodels: str) -> Json:
    asset = {"assetKind": "Instance", "globalAssetId": "urn:asset", "assetType": "pump"}
    keys = {"assetInformation": asset, "submodels": [reference("Submodel", it) for it in submodels]}
    return element("AssetAdministrationShell", "Pump", id=identifier, **keys)


def package(folder: Path, document: str) -> Path:
    link = '<Relationships><Relationship Type="http://admin-shell.io/aasx/relationships/{}"'
    link += ' Target="{}" TargetMode="External"/></Relationships>'
    with zipfile.ZipFile(folder / "a.aasx", "w") as file:
        file.writestr("_rels/.rels", link.format("aasx-origin", "/aasx/aasx-origin"))
        file.writestr("aasx/_rels/aasx-origin.rels", link.format("aas-spec", "data/Content"))
        file.writestr("aasx/data/content", document)
    return folder / "a.aasx"


def plain(item: Json) -> Any:
    """Returns an element's value, read without BaSyx; None if it has none."""
    value = item.get("value")
    if not value or item["modelType"] == "File":
        return None
    match item["modelType"], item.get("valueType", "").lower():
        case "SubmodelElementCollection", _:
            return {it["idShort"]: plain(it) for it in value if plain(it) is not None} or None
        case "SubmodelElementList", _:
            return [*map(plain, value)] if any(plain(it) is not None for it in value) else None
        case "MultiLanguageProperty", _:
            return {each["language"]: each["text"] for each in value}
        case _, kind if kind in ("xs:boolean", "xs:float", "xs:double") or "int" in kind:
            return json.loads(value)
    return value


def paths(items: list[Json], prefix: str) -> Json:
    result = {}
    for item in items:
        if item["modelType"] == "SubmodelElementCollection":
            result |= paths(item.get("value", []), f"{prefix}/{item['idShort']}")
        elif plain(item) is not None:
            result[f"{prefix}/{item['idShort']}"] = plain(item)
    return result


@needs_real_files
def test_every_value_of_the_real_templates_is_read():
    files = sorted((REAL / "aas-idta").glob("*.json"))
    assert len(files) == 4
    for path in files:
        document, graph = json.loads(path.read_bytes()), Graph(path)
        (source,), (twin,) = document["submodels"], graph.entries
        assert twin.id == document["assetAdministrationShells"][0]["id"]
        values = {key: it for key, it in twin.reported.items() if not key.startswith("shell/")}
        assert values == paths(source["submodelElements"], source["idShort"])
        assert graph.losses["AAS concept descriptions"] == len(document["conceptDescriptions"])
        assert (graph.refusals, "only examples" in graph.notes[1]) == ([], True)


@needs_real_files
def test_the_real_package_gives_what_its_json_gives():
    packed, unpacked = (Graph(Path(f"{NAMEPLATE}.{each}")) for each in ("aasx", "json"))
    assert (packed.twins, packed.losses) == (unpacked.twins, unpacked.losses)


def test_each_kind_of_element_has_its_value(tmp_path: Path):
    of_ints = {"typeValueListElement": "Property", "valueTypeListElement": "xs:int"}
    elements = (
        prop("code", "007", "string"),
        prop("price", "0.10", "decimal"),
        prop("at", "1970-01-01T01:00:00.000249+01:00", "dateTime"),
        prop("local", "2026-03-01T08:00:00", "dateTime"),
        prop("day", "2026-03-01+13:00", "date"),
        prop("raw", "AQI=", "base64Binary"),
        element("Range", "heat", valueType="xs:double", min="0", max=""),
        element("SubmodelElementList", "all", value=[prop(None, None), prop(None)], **of_ints),
        element("ReferenceElement", "see", value=reference("Submodel", "urn:other")),
        element("Entity", "part", entityType="CoManagedEntity", statements=[prop("count")]),
    )
    (twin,) = Graph(saved(tmp_path, {"submodels": [submodel(*elements)]})).entries
    assert (twin.id, twin.model) == ("urn:s", "")
    assert twin.reported == {
        "S/code": "007",
        "S/price": 0.1,
        "S/at": Timestamp(249),
        "S/local": "2026-03-01T08:00:00",
        "S/day": "2026-03-01+13:00",
        "S/raw": b"\1\2",
        "S/heat": {"min": 0.0},
        "S/all": [None, 1],
        "S/see": ["urn:other"],
        "S/part/statements/count": 1,
        "S/part/entityType": "CoManagedEntity",
    }


def test_a_shell_is_a_twin_with_its_submodels_and_relationships(tmp_path: Path):
    first, second = (reference("AssetAdministrationShell", each) for each in ("urn:a", "urn:b"))
    feeds = element("RelationshipElement", "feeds", first=first, second=second)
    submodels = [submodel(prop("n"), feeds), submodel(prop("n", "2"), identifier="urn:t")]
    shells = [shell("urn:a", "urn:s", "urn:t"), shell("urn:b", "urn:s", "urn:absent")]
    graph = Graph(saved(tmp_path, {"assetAdministrationShells": shells, "submodels": submodels}))
    asset = {"idShort": "Pump", "assetKind": "Instance", "globalAssetId": "urn:asset"}
    assert graph.twins["urn:b"] == ("pump", {f"shell/{it}": asset[it] for it in asset} | {"S/n": 1})
    assert [it for key, it in graph.twins["urn:a"][1].items() if key.startswith("S_")] == [1, 2]
    assert graph.relationships == [("urn:a", "feeds", "urn:b")]
    assert graph.losses == {"submodels that a shell names and the file lacks": 1}


def test_the_annotations_of_a_relationship_are_its_properties(tmp_path: Path):
    first, second = (reference("AssetAdministrationShell", each) for each in ("urn:a", "urn:b"))
    ends = {"first": first, "second": second, "annotations": [prop("length", "12")]}
    submodels = [submodel(element("AnnotatedRelationshipElement", "feeds", **ends))]
    shells = [shell("urn:a", "urn:s")]
    graph = Graph(saved(tmp_path, {"assetAdministrationShells": shells, "submodels": submodels}))
    assert (graph.described, graph.losses) == ([{"length": 12}], {})


def test_what_a_twin_cannot_hold_is_counted_even_if_it_breaks_the_standard(tmp_path: Path):
    elements = (
        prop("n", qualifiers=[{"type": "twice"}] * 2, description=[{"text": ""}], valeu="2"),
        prop("empty", ""),
        element("File", "manual", contentType="application/pdf", value="/a.pdf"),
        element("Operation", "stop"),
    )
    graph = Graph(saved(tmp_path, submodel(*elements)))
    assert graph.twins == {"urn:s": ("", {"S/n": 1})}
    assert graph.losses == {
        "AAS qualifiers": 2,
        "AAS display names and descriptions": 1,
        "attributes that AAS does not define": 1,
        "AAS elements without a value": 1,
        "AAS files and blobs": 1,
        "AAS operations, events and capabilities": 1,
    }


def nested(depth: int) -> Json:
    if not depth:
        return prop("n")
    return element("SubmodelElementCollection", "c", value=[nested(depth - 1)])


def test_a_long_name_is_shortened(tmp_path: Path):
    graph = Graph(saved(tmp_path, submodel(prop("n" * 65))))
    (path,) = graph.twins["urn:s"][1]
    assert ("n" * 65, path.removeprefix("S/")) in graph.records


def test_collections_below_the_deepest_path_become_one_value(tmp_path: Path):
    graph = Graph(saved(tmp_path, submodel(nested(8))))
    assert graph.twins["urn:s"][1] == {"S" + "/c" * 7: {"c": {"n": 1}}}


@pytest.mark.parametrize(
    ("elements", "cause"),
    [
        ([nested(15)], "nested over 8 levels"),
        ([prop("x", "0.12345678901234567890", "decimal")], "more digits than a double"),
        ([prop("x", "INF", "double")], "NaN or infinite"),
        ([prop(f"n{n}") for n in range(4096)], "over 4,096 properties"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_element_beyond_a_limit_is_refused_alone(tmp_path: Path, elements: list, cause: str):
    graph = Graph(saved(tmp_path, submodel(prop("good"), *elements)))
    (refusal,) = graph.refusals
    assert cause in refusal.cause
    assert graph.twins["urn:s"][1]["S/good"] == 1


TEXTS = [{"language": "en", "text": each} for each in "ab"]


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (submodel(prop("n", "many")), "'many'"),
        (submodel(prop("n"), prop("n")), "already present"),
        (submodel(element("Property", "n")), "'valueType' is missing or unknown (in 'n')"),
        (submodel(element("MultiLanguageProperty", "t", value=TEXTS)), "two texts"),
        ({"submodels": submodel()}, "submodels is not a list"),
        ({"submodels": [], "assets": []}, "version 2"),
        (XML.replace("aas/3/0", "aas/2/0"), "aas/2/0"),
        (XML[:-9], "not valid AAS"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_an_invalid_environment_is_refused_whole(tmp_path: Path, content: Any, words: str):
    assert words in error_of(saved(tmp_path, content))


@pytest.mark.parametrize("document", [XML, json.dumps({"submodels": [submodel(prop("n", "7"))]})])
def test_a_document_reads_alike_in_a_package_and_alone(tmp_path: Path, document: str):
    for path in (package(tmp_path, document), saved(tmp_path, document)):
        assert Graph(path).twins == {"urn:s": ("", {"S/n": 7})}


def test_xml_entities_are_refused_wherever_they_stand(tmp_path: Path):
    document = f'<!--{" " * 70_000}--><!DOCTYPE a [<!ENTITY b "c">]>{XML}'
    assert "XML entities" in error_of(package(tmp_path, document))


def test_a_submodel_that_many_shells_share_counts_each_time(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(aas_twins, "ELEMENTS_MAX", 2)
    shells = [shell(f"urn:{n}", "urn:s") for n in range(3)]
    content = {"assetAdministrationShells": shells, "submodels": [submodel(prop("n"))]}
    assert "more than 2 elements" in error_of(saved(tmp_path, content), Code.FILE_TOO_LARGE)


def test_a_unit_in_xml_comes_from_the_elements_concept():
    concept = """<conceptDescriptions><conceptDescription><id>urn:c</id>
    <embeddedDataSpecifications><embeddedDataSpecification><dataSpecificationContent>
    <dataSpecificationIec61360><unit>°F</unit></dataSpecificationIec61360>
    </dataSpecificationContent></embeddedDataSpecification></embeddedDataSpecifications>
    </conceptDescription></conceptDescriptions></environment>"""
    named = "<semanticId><keys><key><value>urn:c</value></key></keys></semanticId><value>7"
    text = XML.replace("</environment>", concept).replace("<value>7", named)
    twin = next(aas_files.read_xml(text.encode(), "a.xml"))
    assert (twin.reported, twin.units) == ({"S/n": 7}, {"S/n": "°F"})
