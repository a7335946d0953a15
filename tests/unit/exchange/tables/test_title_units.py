"""A unit in a title goes to the column that it names, or may be that of any."""

import io

import pytest

from twinledger.exchange.records import SampleRun
from twinledger.exchange.sources import read_source
from twinledger.exchange.tables.headings.titles import possible_units, stated_units
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.inputs.units import converted, uncertain_unit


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


def units_below(heading):
    text = f"{heading}\n2026-03-01T08:00Z,1,2,3\n2026-03-01T08:10Z,4,5,6\n"
    records = read_source(io.BytesIO(text.encode()), TableMapping(twin="t"))
    return [it.unit for it in records if isinstance(it, SampleRun)]


@pytest.mark.parametrize(
    "heading",
    [
        ",Power (W),,Other\ntime,north,south,x",
        "time,north,south,x\n,W,,psi",
        "time,Power (W),,x",
        "time,Power,,P\n,north,south,x\n,W,,psi",
    ],
)
def test_a_unit_that_stands_once_may_be_that_of_its_whole_group(heading):
    assert [uncertain_unit(it, "kilowatt") for it in units_below(heading)[1:]] == ["W", ""]


@pytest.mark.parametrize("heading", ["time,air ({}),b,c", "time,air,b,c\n,{},mm,mm"])
@pytest.mark.parametrize(
    "unit", ["%26%23176%3BF", "&deg;F", "&amp;#xB0;F", "%C2%B0F", "%B0F", r"\u00b0F", "Â°F"]
)
def test_an_escaped_unit_converts(heading, unit):
    assert converted(212, units_below(heading.format(unit))[0], "degreeCelsius") == 100
