"""Readings are converted to their model's unit only where that is certain."""

import pytest

from twinledger.client import LedgerError
from twinledger.inputs.units import converted


@pytest.mark.parametrize(
    ("value", "unit", "model_unit", "expected"),
    [
        (68.9, "°F", "degreeCelsius", 20.5),
        (-40, "degreeCelsius", "degreeFahrenheit", -40),
        (21.5, "C", "degreeCelsius", 21.5),
        (68.9, "F", "degreeCelsius", 20.5),
        (0, "degC", "kelvin", 273.15),
        (2.5, "bar", "kilopascal", 250.0),
        (36, "m³/h", "litrePerSecond", 10),
        (212, "[deg F]", "degreeCelsius", 100),
        (2, "(min)", "second", 120),
        (2, "(min)", "degreeCelsius", 2),
        (7, "lux", "lux", 7),
        (7, "furlong", "", 7),
    ],
)
def test_a_value_is_converted_exactly(value, unit, model_unit, expected) -> None:
    result = converted(value, unit, model_unit)
    assert (result, type(result)) == (expected, type(expected))


@pytest.mark.parametrize(
    ("value", "unit"), [(1, "kelvin"), (1, "furlong"), ("1", "bar"), (True, "bar"), (1e300, "bar")]
)
def test_anything_else_is_refused(value, unit) -> None:
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        converted(value, unit, "pascal")


@pytest.mark.parametrize(("unit", "model_unit"), [("C", "coulomb"), ("F", "farad")])
def test_c_and_f_are_only_temperatures(unit: str, model_unit: str) -> None:
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        converted(1, unit, model_unit)
