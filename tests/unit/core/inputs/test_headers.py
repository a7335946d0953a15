"""The units in the headers of loggers and meters."""

import pytest

from twinledger.core.inputs.headers import beyond_name, unit_in
from twinledger.core.inputs.unit_names import read_unit


@pytest.mark.parametrize(
    ("header", "unit"),
    [
        ("H2O (vol-%)", "percent"),
        ("P (mbars)", "millibar"),
        ("RH, % (LGR S/N: 205, SEN S/N: 205)", "percent"),
        ("kWh", "kilowattHour"),
    ],
)
def test_a_series_that_is_named_after_its_header_has_its_unit(header, unit):
    assert read_unit(beyond_name(header, unit_in(header))) == unit


def test_a_meter_is_a_device_unless_it_ends_a_name():
    assert [*map(unit_in, ("Meter", "Meter type", "depth_meter"))] == ["", "", "{meter}"]
