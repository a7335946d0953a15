"""A Brick model's entities become twins, and its statements values and relationships."""

import re

import pytest

from tests.support.bulk.step_files import below, read_model
from twinledger.bulk.records import Fate, Item, Tally, TwinEntry
from twinledger.core.ledger.errors import LedgerError
from twinledger.plugins.buildings import terms

PREFIXES = """
@prefix : <https://acme.test/north#> .
@prefix brick: <https://brickschema.org/schema/Brick#> .
@prefix old: <https://brickschema.org/schema/1.0.2/Brick#> .
@prefix frame: <https://brickschema.org/schema/1.0.2/BrickFrame#> .
@prefix ref: <https://brickschema.org/schema/Brick/ref#> .
@prefix rec: <https://w3id.org/rec#> .
@prefix unit: <http://qudt.org/vocab/unit/> .
@prefix owl: <http://www.w3.org/2002/07/owl#> .
@prefix rdfs: <http://www.w3.org/2000/01/rdf-schema#> .
@prefix xsd: <http://www.w3.org/2001/XMLSchema#> .
@prefix own: <https://acme.test/terms/> .
"""


def twins_of(model):
    return [each for each in model.records if isinstance(each, TwinEntry)]


def test_an_entity_is_a_twin_with_its_class_label_unit_and_properties(tmp_path):
    text = """:T1 a brick:Temperature_Sensor, owl:NamedIndividual ; rdfs:label "Supply"@en ;
        brick:hasUnit unit:DEG_C ; brick:area [ brick:value 12.5 ; brick:hasUnit unit:M2 ] ;
        ref:hasExternalReference [ ref:hasTimeseriesId "b" ], [ ref:hasTimeseriesId "a" ] ;
        own:steps (3 1) ; own:code "007" ; own:isOn true ; own:level "NaN"^^xsd:double ;
        own:big 123456789012345678901 ; own:since "2024-01-01T00:00:00Z"^^xsd:dateTime ;
        brick:removed true ."""
    model = read_model(tmp_path, PREFIXES + text)
    (twin,) = twins_of(model)
    assert (twin.id, twin.model) == ("north-8d83eb1f:T1", "Temperature_Sensor")
    assert below(model.twins["Supply"], "brick/") == {
        "iri": "https://acme.test/north#T1",
        "class": "Temperature_Sensor",
        "label": "Supply",
        "hasUnit": "DEG_C",
        "area/value": 12.5,
        "area/hasUnit": "M2",
        "hasExternalReference": [{"hasTimeseriesId": "a"}, {"hasTimeseriesId": "b"}],
        "terms_steps": [3, 1],
        "terms_code": "007",
        "terms_isOn": True,
        "terms_level": "NaN",
        "terms_big": "123456789012345678901",
        "terms_since": "2024-01-01T00:00:00Z",
        "removed_": True,
    }
    assert sum(model.losses.values()) == 2


def test_inverses_old_namespaces_and_real_estate_core_give_the_same_relationships(tmp_path):
    text = """:AHU a old:AHU ; frame:hasPoint :T1 ; brick:feeds :VAV ; frame:isLocatedIn :Room .
        :T1 brick:isPointOf :AHU . :Room a rec:Room ; brick:isLocationOf :AHU ; own:near :VAV .
        :Floor rec:hasPart :Room . :VAV rec:locatedIn :Room ."""
    model = read_model(tmp_path, PREFIXES + text)
    assert model.links == {
        ("T1", "isPointOf", "AHU"),
        ("VAV", "isFedBy", "AHU"),
        ("AHU", "hasLocation", "Room"),
        ("VAV", "hasLocation", "Room"),
        ("Room", "isPartOf", "Floor"),
        ("Room", "terms_near", "VAV"),
    }
    assert Tally(Item.RELATIONSHIPS, Fate.MERGED, 2) in model.records
    assert [each.model for each in twins_of(model)] == ["AHU", "", "Room", "", ""]


def test_one_name_in_two_namespaces_gives_two_twins_and_a_placeholder_is_noted(tmp_path):
    iris = "https://a.test/hall#AHU1", "https://b.test/hall#AHU1", "https://a.test/hall/AHU1"
    model = read_model(tmp_path, PREFIXES + "".join(f"<{it}> a brick:AHU .\n" for it in iris))
    assert len({each.id for each in twins_of(model)}) == 3
    assert "change this namespace" not in model.notes
    model = read_model(tmp_path, PREFIXES + "<http://example.com#AHU1> a brick:AHU .")
    assert "change this namespace" in model.notes


def test_a_namespace_is_a_placeholder_if_none_of_its_words_names_anything():
    bare = (
        "urn:bldg/",
        "http://example.org/building/",
        "http://buildsys.org/ontologies/my_building#",
    )
    named = "http://example.org/tower#", "http://buildsys.org/ontologies/bldg11#", "urn:acme:site#"
    assert [it for it in (*bare, *named) if terms.is_placeholder(it)] == [*bare]


def test_order_prefixes_and_the_labels_of_blank_nodes_change_nothing(tmp_path):
    lines = [":A a brick:AHU, brick:Fan .", ":A own:x _:p, _:q .", "_:p own:y 1 .", "_:q own:y 2 ."]
    first = PREFIXES + "\n".join(lines)
    second = PREFIXES + "\n".join(reversed(lines)).replace("_:p", "_:z")
    again = read_model(tmp_path, second.replace("own:", "mine:"))
    assert again.records == read_model(tmp_path, first).records


def test_an_embedded_ontology_and_loose_blank_nodes_are_counted_and_are_no_twins(tmp_path):
    text = """<https://acme.test/north> a owl:Ontology . brick:AHU rdfs:label "Air handler" .
        own:Big_AHU rdfs:subClassOf brick:AHU . own:near a owl:ObjectProperty . [] a brick:Fan .
        own:tilt a brick:EntityProperty . own:cools a brick:Relationship .
        own:next rdfs:domain brick:AHU . own:last rdfs:range brick:AHU .
        :A a own:Big_AHU ; rdfs:range 50 ; own:next _:loop . _:loop own:next _:loop ."""
    model = read_model(tmp_path, PREFIXES + text)
    assert [each.model for each in twins_of(model)] == ["terms_Big_AHU"]
    assert sorted(model.losses.values()) == [1, 9]


def test_imports_and_references_stay_texts_and_show_no_local_path(tmp_path):
    (tmp_path / "more.ttl").write_text(PREFIXES + ":Hidden a brick:Fan .")
    address = (tmp_path / "more.ttl").as_uri()
    text = f"<> a owl:Ontology ; owl:imports <{address}>, <more.ttl> ."
    model = read_model(tmp_path, PREFIXES + text + " :A a brick:AHU ; rdfs:seeAlso <more.ttl> .")
    assert [*model.twins] == ["A"]
    assert model.twins["A"]["brick/seeAlso"] == "more.ttl"
    assert tmp_path.name not in str(model.twins)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (":A a own:Fan .", "without a term of Brick; convert its classes to DTDL"),
        ("brick:AHU a owl:Class .", "no entity with an IRI"),
        ("<#A> a brick:AHU .", "relative IRI '#A', which another building could have too"),
        (
            ":A a brick:AHU .\n:B a unknown:Fan .",
            "(line 14) is damaged or truncated Turtle: Prefix",
        ),
        (':A a brick:AHU ; rdfs:label "Sup', "is damaged or truncated Turtle"),
        (":A a brick:AHU ;", "is damaged or truncated Turtle"),
        (':A rdfs:label "Tür" .', "(line 13) is not in UTF-8"),
        (":A brick:area " + "[ brick:value " * 5000, "is nested too deeply"),
    ],
    ids=lambda it: it[:30],
)
def test_a_file_that_is_no_whole_brick_model_is_refused_by_its_cause(tmp_path, text, cause):
    with pytest.raises(LedgerError, match=f"FILE_UNREADABLE.*{re.escape(cause)}"):
        read_model(tmp_path, (PREFIXES + text).encode("cp1252"))
