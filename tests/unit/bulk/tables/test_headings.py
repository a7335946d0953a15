"""Titles, units, types and footers are neither names nor data, and no new heading is missed."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.records import SampleRun
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.reading import read_table
from twinledger.bulk.tables.text import delimited
from twinledger.core.inputs.temperatures import Mark
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.errors import Code

T1, T2 = "2026-03-01T08:50:00Z", "2026-03-01T08:55:00Z"
DATA = f"{T1},1.5,20\n{T2},2.5,21\n"
RIGHT = {"p Level": [(T1, 1.5), (T2, 2.5)], "p Temp": [(T1, 20), (T2, 21)]}


@pytest.fixture(params=[1, 2**20], ids=["a block for each row", "one block"])
def blocks(request, monkeypatch):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", request.param)


def units(folder, **options):
    records = read_table(folder / "a.csv", "a.csv", TableMapping.of({"twin": "p", **options}))
    stated = [each.unit for each in records if isinstance(each, SampleRun)]
    return [None if Mark.LABEL in each else read_unit(each) for each in stated]


@pytest.mark.parametrize(
    "heading",
    [
        "TOA5,Weir,CR300\nTIMESTAMP,Level,Temp\nTS,mm,Deg C\n,Min,Avg\n",
        "Time,Level,Temp\ndatetime,float,int\nUTC,mm,°C\n",
        "=====,=====,====\nDate,Level,Temp\ny-m-d,mm,C\n-----,-----,----\n",
        ",Level,Temp\nTime,mm,°C\n",
        ",SN 7,SN 7\n,Level,Temp\n,Analog,Analog\nyyyy-MM-dd,[mm],[°C]\n",
        "Unit,mm,°C\nTime,Level,Temp\nSerial number,4711,4712\n",
        "Fecha,Level,Temp\nUnidad,mm,°C\n",
        '"Pit 3" east\nFrom,2026-03-01\nTo,2026-03-02\nMean:,2,20.5\nwhen,Level,Temp\n,mm,°C\n',
        "Gain,1\nOffset,0\n" * 300 + "# time,Level,Temp\n# ,mm,°C\n",
    ],
    ids=lambda each: each[:20],
)
def test_the_names_and_their_units_are_found(tmp_path, heading):
    reading = read(tmp_path, heading + DATA, twin="p")
    assert (reading.series, reading.refusals) == (RIGHT, [])
    assert units(tmp_path) == ["millimetre", "degreeCelsius"]


@pytest.mark.parametrize(
    "text",
    [
        f"time,Level,Temp\n{T1},1.5 mm,20 °C\n{T2},2.5 mm,21 °C\n",
        f"time,Level,Unit,Temp,Unit\n{T1},1.5,mm,20,°C\n{T2},2.5,mm,21,°C\n",
        f"time,Level,Unit,Temp,Unit\n{T1},1.5,mm,20,°C\n{T2},-,-,21,°C\n{T2},2.5,mm,-,-\n",
        f"time,Unit,Level,Unit,Temp\n{T1},mm,1.5,°C,20\n{T2},mm,2.5,°C,21\n",
        (
            f"time,parameter,value,unit\n{T1},Level,1.5,mm\n{T1},Temp,20,°C\n"
            f"{T2},Level,2.5,mm\n{T2},Temp,21,°C\n"
        ),
    ],
)
def test_units_in_and_beside_the_cells_are_used(tmp_path, text):
    assert read(tmp_path, text, twin="p").series == RIGHT
    assert units(tmp_path) == ["millimetre", "degreeCelsius"]


@pytest.mark.parametrize(("header", "gap"), [("P", " "), ("P,Unit", ",")])
def test_several_units_in_a_series_are_converted_on_request(tmp_path, header, gap):
    text = f"time,{header}\n{T1},900{gap}W\n{T2},1.5{gap}kW\n"
    with refused(Code.FILE_AMBIGUOUS, "--convert P=W"):
        read(tmp_path, text, twin="p")
    assert read(tmp_path, text, twin="p", convert="P=kW").values == [0.9, 1.5]
    assert {*units(tmp_path, convert="P=kW")} == {"kilowatt"}


@pytest.mark.parametrize(
    "text",
    [
        f"time,Level,Temp\n1,{T1},1.5,20\n2,{T2},2.5,21\n",
        f'\ufeff"time",Level,Temp\n\ufeff"{T1}",1.5,20\n\ufeff"{T2}",2.5,21\n',
        f"# Col. 1: Time\n# Col. 2: Level\n# Col. 3: Temp\n{DATA}",
        f"time,,Level,Temp,\n{DATA.replace(',', ',,')}",
        f"time,Level,Temp,Event\n{DATA}",
        f'"time" ,"Level" ,"Temp"\n"{T1}" ,1.5,20\n"{T2}" ,2.5,21\n',
        "Weir 3, east\nDate Time Level Temp\n2026-03-01 08:50 1.5 20\n2026-03-01 08:55  2.5 21\n",
        "Timestamp  Level  Temp\n2026-03-01 8:50 AM  1.5  20\n2026-03-01 8:55 AM  2.5  21\n",
        "#YYYY MM DD hh mm Level Temp\n 2026 03 01 08 50 1.5 20\n 2026 03 01 08 55 2.5 21\n",
    ],
)
def test_names_stand_above_their_own_values(tmp_path, text):
    reading = read(tmp_path, text, twin="p", zone="UTC")
    assert (reading.series, reading.refusals) == (RIGHT, [])


@pytest.mark.parametrize("header", ["Date,Time,Level,Temp", "time,Level, mm,Temp"])
def test_a_header_that_would_shift_the_names_gives_no_samples(tmp_path, header):
    with refused(Code.FILE_AMBIGUOUS, "the header has 4 cells, and the rows have 3"):
        read(tmp_path, f"{header}\n{DATA}", twin="p")
    reading = read(
        tmp_path, f"{header}\n{DATA}", twin="p", header_row=0, rename={2: "Level", 3: "Temp"}
    )
    assert reading.series == RIGHT


@pytest.mark.parametrize(
    ("heading", "names"),
    [
        (",East,,West,\ntime,T,RH,T,RH", ["East T", "East RH", "West T", "West RH"]),
        (",Temp,Hi,Low,\nTime,Out,Temp,Temp,Rain", ["Temp Out", "Hi Temp", "Low Temp", "Rain"]),
        ("time,DO,DO,pH,ORP\n,%,mg/L,,mV", ["DO [%]", "DO [mg/L]", "pH", "ORP"]),
        ("time,a,a,b,", ["a", "a column 3", "b", "column 5"]),
        ("time,NO,Flag,CO,Flag", ["NO", "NO Flag", "CO", "CO Flag"]),
    ],
)
def test_columns_of_one_name_are_told_apart(tmp_path, heading, names):
    reading = read(tmp_path, f"{heading}\n{T1},1,2,3,4\n", twin="p")
    assert ([each[2:] for each in reading.series], reading.values) == (names, [1, 2, 3, 4])


@pytest.mark.usefixtures("blocks")
@pytest.mark.parametrize(
    "rest",
    [
        "\nExample Waterworks, 2026",
        "END,,\n",
        "-----BEGIN SIGNATURE-----\n6o7+qJM2k5\n",
        "Minimum,1.5,20\nMaximum,2.5,21\n",
        "\nLevel: above the weir (mm)\nExported,2026-03-02\n",
    ],
)
def test_footers_comments_and_repeated_headings_are_no_data(tmp_path, rest):
    heading = "Read on 2026-03-0{}\ntime,Level,Temp\n"
    text = f"{heading.format(1)}{T1},1.5,20\n{heading.format(2)}# restart\n{T2},2.5,21\n{rest}"
    reading = read(tmp_path, text, twin="p")
    assert (reading.series, reading.refusals) == (RIGHT, [])


@pytest.mark.parametrize("last", ["soon,3,22", ",3,22", f"{T2};3;22", "#####,3,22"])
def test_readings_below_the_data_are_refused_and_not_taken_for_a_footer(tmp_path, last):
    assert read(tmp_path, f"time,Level,Temp\n{DATA}\n{last}\n", twin="p").refused_lines == [5]


@pytest.mark.usefixtures("blocks")
@pytest.mark.parametrize(
    "second",
    [
        f"time,Temp,Level\n{T2},21,2.5\n",
        f"\nTemp,time,Spare,Level\n21,{T2},,2.5\n",
        f"Logger 8\ntime,Level,Temp\n{T2},2.5,21\n",
        f"Logger 8\n{T2},2.5,21\n",
        f",mm,°C\n{T2},2.5,21\n",
    ],
)
def test_a_part_with_another_heading_is_never_read_by_the_first(tmp_path, second):
    text = f"Logger 7\ntime,Level,Temp\n{T1},1.5,20\n{second}"
    with refused(Code.FILE_AMBIGUOUS, "the heading changes"):
        read(tmp_path, text, twin="p")
    assert read(tmp_path, text, twin="p", parts="join").series == RIGHT
    assert read(tmp_path, text, twin="p", parts="first").values == [1.5, 20]
    apart = read(tmp_path, text, twin="p", parts="apart").series
    assert (len(apart), apart["p Logger 7/Temp"]) == (4, [(T1, 20)])


def test_a_column_that_moves_between_parts_is_not_chosen_by_number(tmp_path):
    text = f"time,a,b\n{T1},1,2\ntime,b,a\n{T2},3,4\n"
    with refused(Code.BAD_REQUEST, "column 2 differs between the parts"):
        read(tmp_path, text, twin="p", parts="join", column="2=x")
    assert read(tmp_path, text, twin="p", parts="join", column="a=x").values == [1, 4]


def test_a_register_is_read_by_each_of_its_headers(tmp_path):
    text = "Tag,Maker,Power\nstring,string,float\nP-1,KSB,3\nTag,Power,Room\nP-2,4,Hall\n"
    with refused(Code.FILE_AMBIGUOUS, "line 4: the heading changes"):
        read(tmp_path, text, id="Tag")
    twins = read(tmp_path, text, id="Tag", parts="join").twins
    assert {name: it.reported for name, it in twins.items()} == {
        "P-1": {"Maker": "KSB", "Power": 3},
        "P-2": {"Power": 4, "Room": "Hall"},
    }


def test_a_title_may_state_the_mark_of_a_gap(tmp_path):
    reading = read(tmp_path, f"# missing value: -99.9\ntime,a\n{T1},-99.9\n{T2},99\n", twin="p")
    assert (reading.values, reading.gaps) == ([99], 1)


@pytest.mark.parametrize(
    "titles", [("OBIS 1.8.0", "OBIS 2.8.0"), ("Kitchen", "Freezer"), ("UTC+01:00", "UTC+02:00")]
)
@pytest.mark.parametrize("header", ["", "time,a\n"])
@pytest.mark.parametrize("mark", ["", "# "])
def test_parts_are_kept_apart_by_their_titles(tmp_path, titles, header, mark):
    text = f"{mark}{titles[0]}\ntime,a\n{T1},1\n{mark}{titles[1]}\n{header}{T2},2\n"
    with refused(Code.FILE_AMBIGUOUS, "the heading changes"):
        read(tmp_path, text, twin="p")
    assert [*read(tmp_path, text, twin="p", parts="apart").series] == [f"p {it}/a" for it in titles]


def test_rows_with_another_separator_are_neither_titles_nor_a_footer(tmp_path):
    other = f"{T1};21;Normal\n" * 2
    reading = read(tmp_path, f"{other}time,Level,Temp\n{DATA * 4}{other}", twin="p")
    assert sorted(reading.refused_lines) == [1, 2, 12, 13]


def test_a_dated_row_is_no_total(tmp_path):
    text = "element,year,month,day,value\nMax,2026,3,1,9\nRain,2026,3,1,2\nMin,2026,3,1,4\n"
    assert read(tmp_path, text, twin="p", zone="UTC").values == [9, 2, 4]


def test_short_rows_among_full_ones_are_asked_about(tmp_path):
    with refused(Code.FILE_AMBIGUOUS, "--header-row 1 if the names count from the left"):
        read(tmp_path, text := f"time,Level,Temp,Battery\n{DATA}{T2},1,2,3\n", twin="p")
    assert read(tmp_path, text, twin="p", header_row=1).series["p Battery"] == [(T2, 3)]


def test_a_decimal_comma_between_commas_is_joined_on_request(tmp_path):
    with refused(Code.FILE_AMBIGUOUS, "--decimal comma"):
        read(tmp_path, text := f"time,a\n{T1},4,562\n{T1},5\n{T2},-0,5\n", twin="p")
    assert read(tmp_path, text, twin="p", decimal="comma").values == [4.562, 5, -0.5]


def test_a_setting_among_comments_is_no_header(tmp_path):
    with refused(Code.FILE_AMBIGUOUS, "no line names the columns"):
        read(tmp_path, f"##,Axis,Depth\n##,Series,4\n# end\n{DATA}", twin="p")


@pytest.mark.parametrize(
    "titles",
    [
        "Level\nUNIT: mm\nTemp\nUNIT: Deg C",
        "Level: above the weir (mm)\nTemperature unit,°C",
        "Site,Level Units,Temp Units,Source\nUlm,mm,°C,A",
    ],
)
def test_titles_may_state_the_units(tmp_path, titles):
    assert read(tmp_path, f"{titles}\ntime,Level,Temp\n{DATA}", twin="p").series == RIGHT
    assert units(tmp_path) == ["millimetre", "degreeCelsius"]


def test_a_further_header_that_does_not_fit_its_rows_stops(tmp_path):
    with refused(Code.FILE_UNREADABLE, "line 3: the heading does not fit"):
        read(tmp_path, f"time,a\n{T1},1\ntime,b,c,d\n{DATA}", twin="p", parts="join")


def test_a_further_header_of_a_register_needs_no_column_of_ids_to_be_noticed(tmp_path):
    text = "Tag,Maker,Room\nP-1,KSB,Room\nName,Room,Maker\nP-2,Hall,Wilo\n"
    with refused(Code.FILE_AMBIGUOUS, "line 3: the heading changes"):
        read(tmp_path, text, id="Tag")


@pytest.mark.parametrize(
    "title", ["Air handling unit F", "Display unit: °F", "Unit: min", "Unit: kWh"]
)
def test_a_title_about_something_else_gives_no_certain_unit(tmp_path, title):
    read(tmp_path, f"{title}\ntime,Level,Temp\n{DATA}", twin="p")
    assert units(tmp_path, column="Temp") == [None]


def test_a_titles_unit_outlasts_a_restart(tmp_path):
    read(tmp_path, f"Unit: °F\ntime,a\n{T1},1\nRestart\ntime,a\n{T2},2\n", twin="p", parts="join")
    assert units(tmp_path, parts="join") == ["degreeFahrenheit"] * 2


def test_a_dated_setting_is_no_sample(tmp_path):
    text = f"since:;Height:\n01.01.1952;140,48\nFormat:;short\nValues:\n{T1};1\n{T2};2\n"
    assert read(tmp_path, text, twin="p", series="a").values == [1, 2]


def test_a_longitude_keeps_its_side(tmp_path):
    assert read(tmp_path, f"time,Longitude\n{T1},13.4 W\n", twin="p").values == ["13.4 W"]


@pytest.mark.usefixtures("blocks")
def test_flags_that_begin_with_a_digit_are_all_texts(tmp_path):
    text = f"time,Flag\n{T1},1\n{T1},A\n{T2},B\n"
    assert read(tmp_path, text, twin="p").values == ["1", "A", "B"]


def test_a_remark_after_a_row_between_spaces_costs_no_reading(tmp_path):
    text = f"time  a\n{T1}  1\n{T1}  2\n{T2}  3  Provisional\n"
    assert read(tmp_path, text, twin="p").values == [1, 2, 3, "Provisional"]


def test_a_dated_line_of_another_width_among_titles_is_no_data(tmp_path):
    reading = read(tmp_path, f"@SET\n{T1},8,0,0,8\n@DATA\n{DATA * 2}", twin="p", header_row=0)
    assert (len(reading.values), reading.refusals) == (8, [])


def test_each_date_is_offered_with_its_own_time_of_day(tmp_path):
    text = "Date (UTC),Time (UTC),Date (LST),Time (LST),a\n8/21/2019,5:00,8/21/2019,0:00,1\n"
    text += "8/22/2019,1:00,8/21/2019,20:07,1\n"  # not the same moment
    with refused(Code.FILE_AMBIGUOUS) as raised:
        read(tmp_path, text, twin="p", zone="UTC")
    assert [it.options["time"] for it in raised.value.questions[0].answers] == [
        ["Date (UTC)", "Time (UTC)"],
        ["Date (LST)", "Time (LST)"],
    ]


@pytest.mark.usefixtures("blocks")
def test_times_that_begin_again_with_other_readings_are_another_part(tmp_path):
    one = f"Meter\ntime,a\n{T1},1\n{T2},2\n"
    assert [*read(tmp_path, one + one, twin="p").series] == ["p a"]
    with refused(Code.FILE_AMBIGUOUS, "line 7: the times begin again"):
        read(tmp_path, text := one + one.replace(",1", ",7"), twin="p")
    assert [*read(tmp_path, text, twin="p", parts="apart").series] == [
        "p Meter/a",
        "p Meter part 2/a",
    ]


def test_a_header_may_have_another_separator(tmp_path):
    assert [*read(tmp_path, f"Date\tTime\tLevel\tTemp\n{DATA * 9}", twin="p").series] == [*RIGHT]


@pytest.mark.parametrize(
    "text", ["kWh\ntime,a\n{},1\n", "a = kWh\ntime,a\n{},1\n", "time,a,Måleenhed\n{},1,KWH\n"]
)
def test_a_unit_needs_no_english_word_beside_it(tmp_path, text):
    read(tmp_path, text.format(T1), twin="p")
    assert units(tmp_path) == ["kilowattHour"]
