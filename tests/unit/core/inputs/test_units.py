"""Units convert where their sizes are certain, and only within their kind."""

from itertools import combinations

import pytest

from twinledger.core.inputs import units as module
from twinledger.core.inputs.dtdl_units import units_by_type
from twinledger.core.inputs.unit_names import unit_named
from twinledger.core.inputs.units import conversion
from twinledger.core.ledger.errors import LedgerError


@pytest.mark.parametrize(
    ("number", "unit", "wanted", "expected"),
    [
        (68.9, "degreeFahrenheit", "°C", 20.5),
        (1.1, "kilowatt", "watt", 1100),
        (1, "gigawattHour", "megajoule", 3_600_000),
        (2500, "milliampereHour", "ampereHour", 2.5),
        (1, "mebibyte", "kibibit", 8192),
        (1, "tonne", "milligram", 1e9),
        (7, "", "watt", 7),
    ],
)
def test_a_value_converts_without_noise(number, unit, wanted, expected) -> None:
    change = conversion(unit, wanted)
    assert change is not None
    assert change.value(number) == expected


def test_a_sum_has_the_offset_once_for_each_value_and_a_difference_has_none() -> None:
    change = conversion("degreeCelsius", "degreeFahrenheit")
    assert change is not None
    assert (change.sum(10 + 20, 2), change.difference(10)) == (50 + 68, 18)
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        change.value(1.7e308)


def test_only_units_that_dtdl_gives_one_semantic_type_convert_to_each_other() -> None:
    kinds = [set(units) for units in units_by_type(extended=True).values()]
    assert [unit_named(name) for name in module.SIZES] == [*module.SIZES]
    for pair in combinations(module.SIZES.keys() & set().union(*kinds), 2):
        assert conversion(*pair) is None or any(kind.issuperset(pair) for kind in kinds), pair
    assert conversion("gallon", "litre") is conversion("gray", "sievert") is None
