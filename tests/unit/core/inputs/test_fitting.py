"""A value gets the form that its model stores, and changes its kind only if it had no type."""

import pytest

from tests.support.twins import build
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.inputs.values import read_value
from twinledger.core.ledger.errors import LedgerError

MISFIT = "MODEL_VIOLATION"


def outcome(schema, value, model_unit="", **stated):
    model = build.model("dtmi:acme:Pump;1", build.telemetry("p", schema))
    model.contents[0].telemetry.unit = model_unit
    resolved = ResolvedModel(model.id, {model.id: model}, {})
    try:
        return repr(resolved.fit(Slot.SERIES, "p", value, **stated))
    except LedgerError as error:
        return repr(error.code.value)


@pytest.mark.parametrize(
    ("schema", "text", "typed", "untyped"),
    [
        ("integer", "3.0", 3, 3),
        ("integer", "3.5", MISFIT, MISFIT),
        ("long", "1e17", MISFIT, MISFIT),
        (build.array(build.obj(n="long")), '[{"n": 3.0}]', [{"n": 3}], [{"n": 3}]),
        (build.array("string"), "[1]", MISFIT, MISFIT),
        ("string", "1.10", MISFIT, "1.10"),
        ("string", "null", MISFIT, MISFIT),
        ("boolean", "1", MISFIT, True),
        ("boolean", "FALSE", MISFIT, False),
        ("boolean", '"true"', MISFIT, MISFIT),
        ("boolean", "2", MISFIT, MISFIT),
        ("double", "+.5", MISFIT, 0.5),
        ("double", '"5"', MISFIT, MISFIT),
        ("double", "1,500", MISFIT, MISFIT),
        ("double", "5 bar", MISFIT, MISFIT),
        (build.enum(10, 20), "v1", 20, 20),
        (build.enum(10, 20), "20.0", 20, 20),
        (build.enum(0, 1), "true", MISFIT, MISFIT),
        (build.enum("1.10", "v0"), "1.10", MISFIT, "1.10"),
        (build.enum("1.10", "v0"), "v0", "v0", "v0"),
        ("dateTime", "2026-03-01T08:00+01:00", *["2026-03-01T07:00:00Z"] * 2),
        ("dateTime", "2026-03-01T08:00", MISFIT, MISFIT),
    ],
)
def test_only_untyped_text_changes_its_kind(schema, text, typed, untyped):
    assert outcome(schema, read_value(text)) == repr(typed)
    assert outcome(schema, read_value(text), text=text) == repr(untyped)


@pytest.mark.parametrize(
    ("number", "unit", "expected"),
    [(212.0, "°F", 100), (70, "°F", MISFIT), (1, "bar", "UNIT_MISMATCH")],
)
def test_a_unit_beside_a_number_or_in_its_text_is_converted_or_refused(number, unit, expected):
    text = f"{number} {unit}"
    assert outcome("integer", number, "degreeCelsius", unit=unit) == repr(expected)
    assert outcome("integer", text, "degreeCelsius", text=text) == repr(expected)


def test_a_time_of_day_needs_no_seconds():
    assert outcome("time", "8:30") == repr("08:30:00")


def test_a_model_that_needs_itself_is_refused():
    model = build.model("dtmi:acme:Pump;1")
    model.extends.append(model.id)
    with pytest.raises(LedgerError):
        ResolvedModel(model.id, {model.id: model}, {})
