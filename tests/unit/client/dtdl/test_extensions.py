"""The extensions of real ontologies load, and what has no effect is listed once."""

from typing import Any

import pytest

from tests.support.twins import build
from tests.support.twins.dtdl import MOTOR, PUMP, UNITS, V2, V3, Json, content, interface, prop
from tests.unit.client.dtdl.corpus import parse_json

WILLOW = [*UNITS, "dtmi:dtdl:extension:annotation;1", "dtmi:dtdl:extension:overriding;1"]
CENTRAL = ["dtmi:iotcentral:context;2", V2]


def override(name: str, schema: str = "TemperatureUnit") -> Json:
    types = ["Property", "ValueAnnotation", "Override"]
    return content(types, name, schema=schema, annotates="heat", overrides="unit")


def test_an_override_is_a_property_that_takes_the_units_of_its_kind() -> None:
    (model,) = parse_json(interface(override("a"), override("b"), context=WILLOW)).models
    (shared,) = model.schemas
    units = [each.value.string_value for each in shared.enum.values]
    assert units == ["degreeCelsius", "degreeFahrenheit", "kelvin"]


def test_each_kind_of_omission_is_listed_once_for_all_models() -> None:
    note = content(["Property", "ValueAnnotation"], "note", schema="string", annotates="heat")
    feeds = content("Relationship", "feeds", properties=[prop("medium")])
    contents = (*map(override, "abc"), note, feeds)
    documents = [interface(*contents, context=WILLOW, model_id=each) for each in (PUMP, MOTOR)]
    parsed = parse_json(*documents)
    (overrides, notes), (properties,) = parsed.omissions, parsed.protocol_1_omissions
    assert overrides.startswith(f"A unit's override is not applied: a in {PUMP}, b in ")
    assert "and 3 more" in overrides
    assert notes.endswith(f"note in {PUMP}, note in {MOTOR}.")
    assert f"protocol 2: feeds.medium in {PUMP}, feeds.medium in {MOTOR}." in properties
    assert parse_json(interface(prop())).omissions == ()


def test_iot_centrals_schemas_are_objects_and_its_types_are_counted() -> None:
    document = interface(
        content(["Property", "Location"], "site", schema="geopoint"),
        content(["Telemetry", "VelocityVector"], "wind", schema="vector", unit="knot"),
        content(["Property", "Initialized"], "flow", schema="double", initialValue=1),
        context=CENTRAL,
    )
    parsed = parse_json(document)
    expected = build.model(
        PUMP,
        build.prop("site", build.obj(lon="double", lat="double", alt="double")),
        build.telemetry("wind", build.obj(x="double", y="double", z="double")),
        build.prop("flow", "double"),
    )
    expected.dtdl_version = 2
    assert parsed.models == (expected,)
    (omission,) = parsed.omissions
    assert "'Location' (1), 'VelocityVector' with its unit (1), 'Initialized' (1)" in omission


@pytest.mark.parametrize(
    ("part", "context", "words"),
    [
        (override("a", "string"), WILLOW, "the schema of Override must be one of"),
        (override("a"), UNITS, "add dtmi:dtdl:extension:annotation;1"),
        (override("a") | {"@type": ["Property", "Override"]}, WILLOW, "also be a ValueAnnotation"),
        (content(["Telemetry", "State"], "a", schema="double"), CENTRAL, "one of: Enum"),
        (prop(schema="geopoint"), V2, "not 'geopoint'"),
        (prop(), [V3, CENTRAL[0]], "IoT Central is for DTDL 2"),
    ],
)
def test_a_wrong_use_of_an_extension_is_a_problem(part: Json, context: Any, words: str) -> None:
    (problem,) = parse_json(interface(part, context=context)).problems
    assert words in problem.message
