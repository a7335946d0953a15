"""Which names and values a compiled model allows, and what a refusal says."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.ledger.refusals import refused
from tests.support.twins.build import (
    Schema,
    array,
    command,
    compiled,
    component,
    enum,
    map_of,
    model,
    obj,
    prop,
    relationship,
    telemetry,
)
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import Section
from twinledger.core.twins.models import ValueType
from twinledger.core.twins.models.table import keys_after, look_up, table_of

PUMP = compiled(
    model("dtmi:a:Motor;1", prop("speed", "double", writable=True), relationship("drives", most=2)),
    model("dtmi:a:Device;1", prop("serial", "string"), command("reset", "integer")),
    model(
        "dtmi:a:Pump;1",
        prop("address", obj(city="string", tags=map_of(array(enum("on", "off"))))),
        telemetry("temperature", "double"),
        component("motor", "dtmi:a:Motor;1"),
        extends=["dtmi:a:Device;1"],
    ),
)


def type_of(schema: Schema) -> ValueType:
    return compiled(model("dtmi:a:B;1", prop("x", schema))).property_type(Section.REPORTED, "x")


def shape(name: str, coordinates: Any, **more: Any) -> Any:
    return {"type": name, "coordinates": coordinates, **more}


RING = [[0.0, 0.0], [1.0, 0.0], [1.0, 1.0], [0.0, 0.0]]
LONG = (1, 3, 5, 7, 8, 10, 12)
VALUES: list[tuple[Schema, list[Any], list[Any]]] = [
    ("boolean", [False], [0, "true"]),
    ("integer", [-(2**31), 0, 2**31 - 1], [2**31, -(2**31) - 1, 1.0, True]),
    ("long", [2**63 - 1], [1.0, True, Timestamp(1)]),
    ("double", [0.0, 1e308], ["1", True, 2**53 + 1]),
    ("float", [0.1, -3.4028235e38], [3.5e38, -3.5e38]),
    ("string", ["", "é"], [b"", 1]),
    (
        "date",
        ["2024-02-29", "2000-02-29"],
        ["1900-02-29", "2026-04-31", "\uff12026-01-01", "20260101"],
    ),
    ("date", [f"2026-{m:02}-31" for m in LONG], [f"2026-{m:02}-31" for m in (2, 4, 6, 9, 11)]),
    ("time", ["23:59:60", "08:30:00.25+01:00"], ["24:00:00", "08:30", "08:30:00\n"]),
    ("dateTime", [Timestamp(0), "2026-11-22T08:30:00Z"], [0, "2026-11-22T08:30:00", "2026-11-22"]),
    ("duration", ["P1Y2M3DT4H5M6.5S", "-PT1S", "P2W"], ["P", "PT", "P1DT", "P1S", 5]),
    ("point", [shape("Point", [1.0, 2.0])], [shape("Point", [1.0]), shape("point", [1.0, 2.0])]),
    ("multiPoint", [shape("MultiPoint", [])], [shape("MultiPoint", [], crs=1), {}]),
    ("lineString", [shape("LineString", RING[:2])], [shape("LineString", RING[:1])]),
    ("multiLineString", [shape("MultiLineString", [RING])], [shape("MultiLineString", RING)]),
    ("polygon", [shape("Polygon", [RING])], [shape("Polygon", [[*RING, [5, 5]]])]),
    ("polygon", [], [shape("Polygon", [ring]) for ring in ([*RING, [0, 5]], [*RING[:2], RING[0]])]),
    ("multiPolygon", [shape("MultiPolygon", [[RING]])], [shape("MultiPolygon", [], bbox=[1])]),
    (enum(1, -2), [1, -2], [2, 1.0, True, "1"]),
    (enum("", 'a "b"\n', "é"), ["", 'a "b"\n', "é"], ["a", "%c3%a9", 0]),
    (array("long"), [[], [1]], [1, [None], [1, "2"], {}]),
    (map_of("long"), [{}, {"é": 1}], [[], {"a": "1"}]),
    (obj(a="long", b="long"), [{}, {"b": 1}], [[], {"c": 1}, {"a": "1"}, {"a long\n#": 1}]),
]


@pytest.mark.parametrize(("schema", "fitting", "others"), VALUES)
def test_a_schema_takes_its_values_unchanged_and_no_others(
    schema: Schema, fitting: list[Any], others: list[Any]
):
    value_type = type_of(schema)
    assert encode(list(map(value_type.conform, fitting))) == encode(fitting)
    for value in (*others, None):
        with refused(Code.MODEL_VIOLATION, "in dtmi:a:B;1, x"):
            value_type.conform(value)


def test_an_int_becomes_a_double_wherever_the_model_has_one():
    value_type = type_of(obj(a=array("double"), m=map_of("float"), n="long", p="point"))
    stored = value_type.conform({"a": [1], "m": {"k": 2}, "n": 3, "p": shape("Point", [4, 5])})
    expected = {"a": [1.0], "m": {"k": 2.0}, "n": 3, "p": shape("Point", [4.0, 5.0])}
    assert encode(stored) == encode(expected)


def test_a_model_has_the_contents_of_its_parents_and_components():
    assert PUMP.property_type(Section.REPORTED, "serial").text == "string"
    assert PUMP.property_type(Section.DESIRED, "motor/speed").text == "double"
    assert PUMP.property_type(Section.REPORTED, "address/tags/any").conform(["on"]) == ["on"]
    assert PUMP.series_type("temperature").text == "double"
    assert PUMP.relationship_rule("motor.drives").max_multiplicity == 2
    request, response = PUMP.command_types("reset")
    assert (request and request.text, response) == ("integer", None)


def test_a_model_is_every_version_of_its_parents_but_not_its_components():
    ids = ("dtmi:a:Pump;2", "dtmi:a:Device", "dtmi:a:Motor;1", "dtmi:a:Dev;1")
    assert list(map(PUMP.is_a, ids)) == [True, True, False, False]


@pytest.mark.parametrize(
    ("path", "value", "words"),
    [
        ("serial", 7, "serial must be a text, not this integer"),
        ("seriel", "", "seriel is not defined (did you mean serial?)"),
        ("motor/Speed", 1, "motor/Speed is not defined (did you mean speed?)"),
        ("address", {"ctiy": ""}, "address/ctiy is not defined (did you mean city?)"),
        ("address/tags", {"é": ["on", "up"]}, 'tags/%c3%a9[1] must be one of ["off", "on"], not'),
        ("address/tags/k/0", "on", "only objects and maps have parts"),
        ("temperature", 1, "temperature is telemetry; use record"),
        ("motor", {"speed": 1}, "motor is a component"),
        ("reset", 1, "reset is a command"),
    ],
)
def test_a_refusal_names_the_path_and_the_rule(path: str, value: Any, words: str):
    with refused(Code.MODEL_VIOLATION, words):
        PUMP.property_type(Section.REPORTED, path).conform(value)


def test_only_a_writable_property_has_a_desired_value():
    with refused(Code.MODEL_VIOLATION, "in dtmi:a:Pump;1, address is not writable"):
        PUMP.property_type(Section.DESIRED, "address/city")


def test_a_series_is_named_whole_and_is_no_property():
    with refused(Code.MODEL_VIOLATION, "only used whole"):
        PUMP.series_type("temperature/x")
    with refused(Code.MODEL_VIOLATION, "serial is a property"):
        PUMP.series_type("serial")


KEYS = st.text("ab/", min_size=1, max_size=5)


@given(st.dictionaries(KEYS, st.sampled_from(["", "a", "b" * 300, "c" * 900])), KEYS)
def test_a_table_finds_what_a_dict_would(entries: dict[str, str], other: str):
    table = table_of(f"{key} {value}" for key, value in entries.items())
    for key in (*entries, other):
        assert look_up(table, key) == entries.get(key)
    assert keys_after(table, other, 3) == sorted(k for k in entries if k.startswith(other))[:3]
