"""A unit in a title goes to the column that it names, or may be that of any."""

import io

import openpyxl
import pytest

from twinledger.bulk.records import SampleRun
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.headings.titles import possible_units, stated_units
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.core.inputs.units import converted, uncertain_unit
from twinledger.core.ledger.errors import LedgerError


@pytest.mark.parametrize(
    "title",
    [
        "All volumes in m³",
        "Tank 3 capacities (m³)",
        "Units: °F / m³",
        "Unit: hl",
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
        "Well pad",
        "ATM lobby",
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
    return units_in(io.BytesIO(text.encode()))


def units_in(source, **options):
    records = read_source(source, TableMapping(twin="t", **options))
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
    "unit",
    [
        "%26%23176%3BF",
        "&deg;F",
        "&amp;#xB0;F",
        "%C2%B0F",
        "%B0F",
        r"\u00b0F",
        "Â°F",
        "_x00B0_F",
        r"\xb0F",
        "&degF",
    ],
)
def test_an_escaped_unit_converts(heading, unit):
    assert converted(212, units_below(heading.format(unit))[0], "degreeCelsius") == 100


@pytest.mark.parametrize(
    "name", [r"\\PISRV\U1001.PV", "Cost/kWh", "Pulses/min", "kWh/m2", "Phase/A"]
)
def test_a_path_or_a_rate_has_no_unit(name):
    assert not any(units_below(f"time,{name},y,z"))


@pytest.mark.parametrize(
    ("heading", "model_unit", "expected"),
    [
        (",Inlet (°F),Outlet (°C)\ntime,x,y,z", "degreeCelsius", ["°F", "", ""]),
        (",Kiln (psi),,Return (bar)\ntime,x,y,z", "pascal", ["psi", "psi", "bar"]),
        ("Kiln,psi,,bar\ntime,x,y,z", "pascal", ["psi", "psi", "bar"]),
        ("Temperature unit,F\ntime,x,y,z", "degreeCelsius", ["F"] * 3),
        ("time,run_time,idle_time,z\n,min,,kW", "second", ["", "min", ""]),
        ("time,Pump/kW,Oven/Power/MW,z", "watt", ["kW", "MW", ""]),
        ("time,Flow/m3/h,Level/m,RH/%", "litrePerSecond", ["m3/h", "", ""]),
        ("time,Flow/m3/h,Level/m,RH/%", "unity", ["", "", "%"]),
    ],
)
def test_each_column_is_offered_its_own_unit(heading, model_unit, expected):
    assert [uncertain_unit(it, model_unit) for it in units_below(heading)] == expected


@pytest.mark.parametrize(
    "heading",
    [
        "In bar or psi\ntime,x,y,z",
        "All in psi\ntime,x,y,z\n,bar,,",
        "Steam pressure (psig)\ntime,x,y,z",
        "Unit: atm\ntime,x,y,z",
        "time,x,y,z\n,psig,,",
        ",°F,psig,\ntime,x,y,z",
    ],
)
def test_two_units_or_one_of_a_trade_are_refused_without_a_guess(heading):
    unit = units_below(heading)[2]
    with pytest.raises(LedgerError, match="does not say for which columns"):
        converted(1, unit, "bar")
    assert not uncertain_unit(unit, "bar")
    assert converted(1, unit, "metre") == 1


@pytest.mark.parametrize(
    "row",
    [
        "Height,12 ft",
        "Rated power,500 W",
        "Site,Bar",
        "Site,Hall F,State,VA",
        "Rainfall unit,mm",
        "Air handling unit,F",
    ],
)
def test_a_key_and_its_value_are_no_group_of_columns(row):
    assert not any(units_below(f"{row}\ntime,Rainfall,level,z")[1:])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "cp1252"])
@pytest.mark.parametrize("parts", [None, "join"])
def test_a_footers_unit_may_be_meant(encoding, parts):
    rows = [f"{1_800_000_000 + it},1,2" for it in range(2000)]
    rows[1000:1000] = ["time,rain,y"] if parts else []
    lines = ["time,rain,x", *rows, "", "All temperatures in °F", "Rain in mm", "Total (MWh),1"]
    units = units_in(io.BytesIO("\n".join(lines).encode(encoding)), parts=parts)
    assert [uncertain_unit(it, "metre") for it in units[-2:]] == ["mm", ""]
    assert [uncertain_unit(units[-1], it) for it in ("kelvin", "joule")] == ["°F", ""]


def test_a_sheets_footer_counts_too(tmp_path):
    book = openpyxl.Workbook()
    for row in (["time", "x"], ["2026-03-01T08:00Z", 1], [], ["All temperatures in °F"]):
        book.active.append(row)
    book.save(path := tmp_path / "log.xlsx")
    assert uncertain_unit(*units_in(path), "kelvin") == "°F"


def test_between_centred_labels_either_unit_may_be_meant():
    text = ",,Inlet (°C),,,Outlet (°F),\ntime,a1,a2,a3,b1,b2,b3\n2026-03-01T08:00Z,1,2,3,4,5,6\n"
    records = read_source(io.BytesIO(text.encode()), TableMapping(twin="t"))
    both = [it.series for it in records if isinstance(it, SampleRun) and " or " in it.unit]
    assert both == ["a1", "a3", "b1", "b3"]


@pytest.mark.parametrize("parts", ["first", "join"])
def test_a_footer_between_two_parts_counts_for_the_earlier_one(parts):
    part = "time,dry\n2026-03-0{0}T08:00Z,1\n2026-03-0{0}T09:00Z,2\nAll temperatures in {1}\n"
    text = part.format(1, "°F") + part.format(2, "°C")
    records = read_source(io.BytesIO(text.encode()), TableMapping(twin="t", parts=parts))
    assert "°F" in next(it.unit for it in records if isinstance(it, SampleRun))


def test_a_unit_of_a_trade_after_a_slash_survives_a_rename():
    source = io.BytesIO(b"time,steam/psig\n2026-03-01T08:00Z,2\n")
    records = read_source(source, TableMapping(twin="t", rename=("steam/psig=steam",)))
    assert "psig" in next(it.unit for it in records if isinstance(it, SampleRun))
