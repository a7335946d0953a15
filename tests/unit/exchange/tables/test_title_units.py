"""A unit in a title goes to the column that it names, or may be that of any."""

import pytest

from twinledger.exchange.tables.headings.titles import possible_units, stated_units
from twinledger.inputs.units import uncertain_unit


@pytest.mark.parametrize(
    "title",
    [
        "All volumes in m³",
        "Tank 3 capacities (m³)",
        "Units: °F / m³",
        "Unit: hl",
        "In l or m3",
        "Intake in cubic metres",
    ],
)
def test_a_unit_in_any_title_may_be_meant(title):
    assert uncertain_unit(possible_units([title], {}), "litre")


@pytest.mark.parametrize(
    "title",
    [
        "Height (ft): 12",
        "Mast of 10 ft",
        "Alarm: 41 deg F",
        "Tank (F)",
        "Flow meter",
        "Hotel bar",
        "Richmond, VA",
        "Time in seconds",
    ],
)
def test_facts_and_names_give_no_unit(title):
    assert not possible_units([title], {})


@pytest.mark.parametrize("title", ["Rainfall unit: mm", "Rainfall in mm", "Rainfall (mm)"])
def test_a_title_that_names_its_column_leaves_the_others_alone(title):
    headers = {1: "rainfall", 2: "level"}
    assert stated_units([title], headers) == {1: ("mm", title)}
    assert not possible_units([title], headers)
