"""Documents become models, and problems explain themselves."""

import json
from typing import Any

import pytest

from tests.support.twins import build
from tests.support.twins.dtdl import (
    MOTOR,
    PUMP,
    UNITS,
    V2,
    Json,
    array,
    chain,
    content,
    interface,
    obj,
    prop,
)
from tests.unit.client.dtdl.corpus import parse_json
from twinledger.client.dtdl.parser import parse
from twinledger.client.dtdl.problems import Rule, Verdict
from twinledger.core.ledger.json_form import to_json
from twinledger.v1 import model_pb2 as pb


def test_each_kind_of_content_and_schema_is_translated() -> None:
    modes = [{"name": "v0", "enumValue": "on"}, {"name": "v1", "enumValue": "off"}]
    hours = {
        "@type": "Map",
        "mapKey": {"name": "day", "schema": "string"},
        "mapValue": {"name": "hours", "schema": "dtmi:dtdl:instance:Schema:long;2"},
    }
    site = obj("dtmi:maker:Site;1", [{"name": "centre", "schema": "point"}])
    document = interface(
        prop(
            "mode", {"@type": "Enum", "valueSchema": "string", "enumValues": modes}, writable=True
        ),
        prop("hours", hours),
        prop("site", site["@id"]),
        content("Telemetry", "spectrum", schema=array("float")),
        content("Command", "stop"),
        content("Command", "start", request={"name": "request", "schema": "duration"}),
        content("Command", "test", response={"name": "response", "schema": "boolean"}),
        content("Relationship", "feeds", target="dtmi:maker:Tank;1", maxMultiplicity=2),
        content("Relationship", "near"),
        content("Component", "motor", schema=interface(model_id=MOTOR)),
        schemas=[site],
    )
    pump = build.model(
        PUMP,
        build.prop("mode", build.enum("on", "off"), writable=True),
        build.prop("hours", build.map_of("long")),
        build.prop("site", build.obj(centre="point")),
        build.telemetry("spectrum", build.array("float")),
        build.command("stop"),
        build.command("start", request="duration"),
        build.command("test", response="boolean"),
        build.relationship("feeds", "dtmi:maker:Tank;1", 2),
        build.relationship("near"),
        build.component("motor", MOTOR),
    )
    assert parse_json(document).models == (build.model(MOTOR), pump)


@pytest.mark.parametrize("context", [V2, UNITS])
def test_a_semantic_type_and_its_unit_are_kept(context: Any) -> None:
    heat = content(["Telemetry", "Temperature"], "heat", schema="double", unit="kelvin")
    (model,) = parse_json(interface(heat, context=context)).models
    assert model.dtdl_version == (2 if context == V2 else 3)
    assert model.contents[0].telemetry == pb.Quantity(
        schema=pb.Schema(standard="double"), semantic_type="Temperature", unit="kelvin"
    )


def test_labels_are_sorted_by_language_and_english_unless_they_say() -> None:
    document = interface(displayName={"fr": "Pompe", "de": "Pumpe"}, description="Moves water")
    assert to_json(parse_json(document).models[0].labels) == {
        "display_name": [{"language": "de", "text": "Pumpe"}, {"language": "fr", "text": "Pompe"}],
        "description": [{"language": "en", "text": "Moves water"}],
    }


def test_a_schema_is_written_once_however_often_it_is_used() -> None:
    shared = {"@id": "dtmi:maker:Row;1", **array("double")}
    document = interface(prop("a", shared["@id"]), prop("b", shared["@id"]), schemas=[shared])
    assert len(parse_json(document).models[0].schemas) == 1


def test_models_come_after_those_that_they_need() -> None:
    models = parse_json(*reversed(chain(11))).models
    assert [each.id for each in models] == [each["@id"] for each in chain(11)]


def test_a_byte_order_mark_is_allowed() -> None:
    text = json.dumps(interface())
    assert (
        parse({"a": text.encode("utf-8-sig")})
        == parse({"a": "\ufeff" + text})
        == parse({"a": text})
    )


def test_a_caller_learns_which_models_to_fetch_until_none_is_missing() -> None:
    base, middle, _ = parse_json(*chain(3)).models
    documents = {"top.json": json.dumps(chain(3)[2])}
    assert parse(documents).missing == (middle.id,)
    halfway = parse(documents, [middle])
    assert (halfway.models, halfway.missing) == ((), (base.id,))
    assert [each.id for each in parse(documents, [middle, base]).models] == ["dtmi:m2;1"]


def test_a_cycle_through_a_known_model_is_refused() -> None:
    known = [build.model(MOTOR, extends=[PUMP])]
    (problem,) = parse({"pump.json": json.dumps(interface(extends=MOTOR))}, known).problems
    assert (problem.model, problem.rule) == (PUMP, Rule.CYCLE)


def test_version_2_cannot_build_on_a_known_model_of_version_3() -> None:
    documents = {"pump.json": json.dumps(interface(context=V2, extends=MOTOR))}
    (problem,) = parse(documents, [build.model(MOTOR)]).problems
    assert (problem.path, problem.verdict) == ("extends", Verdict.INVALID)


def test_the_problems_of_several_documents_are_reported_together() -> None:
    parsed = parse_json(interface(prop("1st"), prop(schema="real")), [interface(model_id="motor")])
    assert parsed.models == ()
    assert [(each.document, each.model, each.path) for each in parsed.problems] == [
        ("0.json", PUMP, "contents[0].name"),
        ("0.json", PUMP, "contents[1].schema"),
        ("1.json", "", "[0].@id"),
    ]


def heat(**keys: Any) -> Json:
    return content(["Property", "Temperature"], "heat", **{"schema": "double", **keys})


def motor(*contents: Json) -> Json:
    return interface(*contents, model_id=MOTOR)


INNER = content("Component", "fan", schema=interface(model_id="dtmi:maker:Fan;1"))
MANY = [prop(f"property{n}") for n in range(2_000)]
PROBLEMS: list[tuple[Json, str, Rule, str]] = [
    (interface(context="https://example.com/c"), "@context", Rule.CONTEXT, "https://example.com/c"),
    (interface(context="dtmi:dtdl:context;1"), "@context", Rule.CONTEXT, "not the context of"),
    (interface(context="dtmi:dtdl:context;4"), "@context", Rule.NEWER, "DTDL 4"),
    (interface(context=[V2, UNITS[1]]), "@context", Rule.CONTEXT, "is for DTDL 3"),
    (interface(context=[V2, "dtmi:other;1"]), "@context", Rule.EXTENSION, "'dtmi:other;1'"),
    (interface(prop(writeable=True)), "contents[0].writeable", Rule.KEY, '"writable" is similar'),
    (interface(heat(unit="kelvin")), "contents[0].@type", Rule.TYPE, "quantitativeTypes;1"),
    (interface(heat(), context=UNITS), "contents[0]", Rule.KEY, 'a Temperature needs "unit"'),
    (interface(heat(unit="bar"), context=V2), "contents[0].unit", Rule.UNIT, "degreeCelsius"),
    (interface(prop(unit="bar"), context=V2), "contents[0].unit", Rule.KEY, "a semantic type"),
    (interface(prop(), prop()), "contents[1]", Rule.UNIQUE, "the name 'flow' occurs twice"),
    (interface(prop(schema="dtmi:a;1")), "contents[0].schema", Rule.REFERENCE, "'dtmi:a;1'"),
    (interface(prop(schema="point"), context=V2), "contents[0]", Rule.VERSION, "geospatial"),
    (interface(extends=PUMP), "", Rule.CYCLE, "refers to itself"),
    (interface(extends=[MOTOR]), "extends[0]", Rule.MISSING, MOTOR),
    (interface(content("Component", "m", schema=MOTOR)), "contents[0].schema", Rule.MISSING, MOTOR),
    (interface(prop("a"), prop(), extends=motor(prop())), "contents[1]", Rule.MODEL, MOTOR),
    (interface(content("Component", "m", schema=motor(INNER))), "contents[0]", Rule.MODEL, MOTOR),
    (interface(*MANY[:301], context=V2), "contents", Rule.LIMIT, "DTDL 2 allows 300"),
    (interface(prop("a" * 65), context=V2), "contents[0].name", Rule.NAME, "may have 64"),
    (interface(prop("a" * 65)), "contents[0].name", Rule.CAPACITY, "up to 64 characters"),
    (interface(*MANY), "", Rule.CAPACITY, "compiles to more than"),
    (interface(*MANY[:600], extends=motor(*MANY[600:1200])), "", Rule.CAPACITY, "its parents"),
]


@pytest.mark.parametrize(("document", "path", "rule", "words"), PROBLEMS)
def test_a_problem_names_the_model_the_path_and_the_rule(
    document: Json, path: str, rule: Rule, words: str
) -> None:
    (problem,) = parse_json(document).problems
    assert (problem.model, problem.path, problem.rule) == (PUMP, path, rule)
    assert words in problem.message
    assert problem.next_step.endswith(".")


def test_version_3_limits_the_extends_of_an_interface_with_those_it_inherits() -> None:
    bases = [interface(model_id=f"dtmi:base{n};1") for n in range(32)]
    ids = [each["@id"] for each in bases]
    parents = [interface(model_id=f"dtmi:parent{n};1", extends=ids) for n in range(32)]
    assert parse_json(bases, interface(extends=parents[:31])).problems == ()
    (problem,) = parse_json(bases, interface(extends=parents)).problems
    assert (problem.model, problem.rule) == (PUMP, Rule.LIMIT)


def test_version_3_limits_the_text_of_an_interface() -> None:
    def padded(document: Json) -> dict[str, str]:
        return {"pump.json": "{" + " " * 2**20 + json.dumps(document)[1:]}

    assert [each.rule for each in parse(padded(interface())).problems] == [Rule.LIMIT]
    assert parse(padded(interface(context=V2))).problems == ()
