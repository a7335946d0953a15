"""Tables whose columns could be misunderstood stop, and the options they name give right values."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.text import delimited
from twinledger.core.ledger.errors import Code

T1, T2 = "2026-03-01T08:50:00Z", "2026-03-01T08:55:00Z"


@pytest.mark.parametrize(
    ("header", "names"),
    [
        ("Zeit,Messstelle,Messwert", ("a", "b")),
        ("time,what,reading", ("a", "a")),
        ("time,Sensor ID,reading", ("1", "2")),
    ],
)
@pytest.mark.parametrize("options", [{}, {"value_column": 3}])
def test_a_column_that_may_name_what_is_measured_stops(tmp_path, header, names, options):
    text = f"{header}\n{T1},{names[0]},1\n{T2},{names[1]},2\n"
    with refused(Code.FILE_AMBIGUOUS, "may say what each row measures: add --series-column"):
        read(tmp_path, text, twin="p", **options)
    reading = read(tmp_path, text, twin="p", series_column=2)
    assert ([*reading.series], reading.values) == ([f"p {it}" for it in sorted({*names})], [1, 2])


def test_a_column_of_states_is_a_series_once_an_option_says_so(tmp_path):
    text = f"time,temp,cycle\n{T1},1,wash\n{T2},2,dry\n"
    with refused(Code.FILE_AMBIGUOUS, "add --text cycle"):
        read(tmp_path, text, twin="p")
    assert read(tmp_path, text, twin="p", text="cycle").values == [1, 2, "wash", "dry"]
    assert read(tmp_path, text, twin="p", ignore="cycle").values == [1, 2]


@pytest.mark.parametrize(
    ("header", "good", "bad"),
    [
        ("tag,value,Status", "0", "8"),
        ("tag,value,Questionable", "False", "True"),
        ("twin,Wert,Qualität", "192", "0"),
        ("twin,Wert,Validity", "1", "0"),
        ("twin,Wert,Befund", "Gut", "Schlecht"),
        ("tag,value,x", "Good", "Bad_Timeout"),
    ],
)
def test_a_quality_is_recognized_by_its_name_or_its_cells(tmp_path, header, good, bad):
    text, name = f"time,{header}\n{T1},a,4,{good}\n{T2},a,0,{bad}\n", header.split(",")[-1]
    options = {"twin": "p"} if header.startswith("tag") else {}
    with refused(Code.FILE_AMBIGUOUS, "--good VALUE"):
        read(tmp_path, text, **options)
    reading = read(tmp_path, text, quality=name, good=good, **options)
    assert (reading.values, reading.gaps) == ([4], 1)


def test_a_chosen_column_does_not_pass_by_its_quality(tmp_path):
    text = f"time,Temp,Quality\n{T1},4,Good\n{T2},0,Bad\n"
    with refused(Code.FILE_AMBIGUOUS, "--good VALUE"):
        read(tmp_path, text, twin="p", column="Temp")
    assert read(tmp_path, text, twin="p", column="Temp", good="Good").values == [4]
    assert read(tmp_path, text, twin="p", column="Temp", ignore="Quality").values == [4, 0]
    assert read(tmp_path, text, twin="p", column="Quality").values == ["Good", "Bad"]


def test_verdicts_alone_are_a_series(tmp_path):
    assert read(tmp_path, f"time,a\n{T1},Good\n{T2},Bad\n", twin="p").values == ["Good", "Bad"]


def test_values_beside_their_own_times_do_not_get_those_of_others(tmp_path):
    text = f"Time A,Temp,Time B,Pressure\n{T1},20,{T2},5\n"
    assert read(tmp_path, text, twin="p").series == {"p Temp": [(T1, 20)], "p Pressure": [(T2, 5)]}
    for options in ({"time": 1}, {"time": 3}):
        with refused(Code.FILE_AMBIGUOUS, "--column COL"):
            read(tmp_path, text, twin="p", **options)
    assert read(tmp_path, text, twin="p", time=3, column=4).series == {"p Pressure": [(T2, 5)]}


def meter(folder, clocks, **options):
    rows = "".join(f"{each[:2]}.06.2025;{each[3:]};1\n" for each in clocks)
    reading = read(folder, f"Datum;bis;kWh\n{rows}", twin="p", zone="UTC", **options)
    return [f"{each[8:10]} {each[11:16]}" for each in reading.times]


@pytest.mark.parametrize("step", [1, -1], ids=["oldest first", "newest first"])
def test_a_midnight_that_ends_its_day_is_never_a_day_early(tmp_path, monkeypatch, step):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", 1)
    clocks = ["13 23:30", "13 23:45", "13 00:00", "14 00:15", "14 00:30"][::step]
    right = [each.replace("13 00", "14 00") for each in clocks]
    with refused(Code.FILE_AMBIGUOUS, "add --time Datum --time bis=end"):
        meter(tmp_path, clocks)
    assert meter(tmp_path, clocks, time=["Datum", "bis=end"]) == right
    assert meter(tmp_path, clocks, time=["Datum", "bis=start"]) == clocks
    assert meter(tmp_path, right) == right


def test_a_total_below_dates_and_clocks_is_no_sample(tmp_path):
    text = "Datum;Uhrzeit;kWh\n13.06.2025;23:45;1,5\n13.06.2025;24:00;2,5\nSumme;;4,0\n"
    reading = read(tmp_path, text, twin="p", zone="UTC")
    assert reading.times == ["2025-06-13T23:45:00Z", "2025-06-14T00:00:00Z"]
    assert reading.refusals == []


@pytest.mark.parametrize("text", [f"#,time,a\n7,{T1},1\n", f"time,RECORD,a\n{T1},7,1\n"])
def test_a_loggers_row_numbers_are_no_series(tmp_path, text):
    assert read(tmp_path, text, twin="p").series == {"p a": [(T1, 1)]}


def test_a_time_format_does_not_make_tags_times(tmp_path):
    text, options = (
        "tagpath,{},value\nLine1/v,1772355000000,4\n",
        {"twin": "p", "time_format": "ms"},
    )
    reading = read(tmp_path, text.format("t_stamp"), series_column=1, **options)
    assert reading.series == {"p Line1/v": [(T1, 4)]}
    with refused(Code.FILE_AMBIGUOUS, "there is no time column"):
        read(tmp_path, text.format("when"), **options)


def test_the_zone_of_the_machine_is_refused(tmp_path):
    with refused(Code.BAD_REQUEST, "--zone takes"):
        read(tmp_path, "time,a\n2026-03-01 08:00,1\n", twin="p", zone="localtime")


def test_a_section_of_dated_settings_is_no_data(tmp_path):
    settings = "[Info]\nName,Kind,Start time,Digits\n" + "pH,probe,2026-03-01T08:00Z,2\n" * 2
    rows = "".join(f"2026-03-14T08:0{n}Z,{n}\n" for n in range(6))
    assert read(tmp_path, f"{settings}[Data]\ntime,pH\n{rows}", twin="p").values == [*range(6)]
