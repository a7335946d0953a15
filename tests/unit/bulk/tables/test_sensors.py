"""Two sensors never share a series, and states beside readings need no option."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.text import delimited
from twinledger.core.ledger.errors import Code

T1, T2, T3 = "2026-03-01T08:50:00Z", "2026-03-01T08:55:00Z", "2026-03-01T09:00:00Z"


@pytest.mark.parametrize("header", ["room", "helyiség"])
@pytest.mark.parametrize("options", [{}, {"column": "heat"}, {"value_column": 3, "series": "heat"}])
def test_choosing_a_column_does_not_mix_its_sensors(tmp_path, monkeypatch, header, options):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", 1)
    text = f"time,{header},heat\n{T1},office,21.5\n{T2},freezer,-18.5\n{T3},office,21.6\n"
    with refused(Code.FILE_AMBIGUOUS, "--group-by"):
        read(tmp_path, text, twin="p", **options)
    assert read(tmp_path, text, twin="p", group_by=header, **options).series == {
        "p office/heat": [(T1, 21.5), (T3, 21.6)],
        "p freezer/heat": [(T2, -18.5)],
    }


def test_one_tag_at_two_sites_is_not_one_series(tmp_path):
    text = f"time,site,tag,value\n{T1},east,a,1\n{T2},west,a,2\n"
    with refused(Code.FILE_AMBIGUOUS, "--group-by site"):
        read(tmp_path, text, twin="p")
    assert [*read(tmp_path, text.replace("west,a", "west,b"), twin="p").series] == ["p a", "p b"]


def test_stations_that_share_their_times_get_series_of_their_own(tmp_path):
    reading = read(tmp_path, f"STN,time,a\n260,{T1},1\n270,{T1},2\n", twin="p")
    assert reading.series == {"p 260/a": [(T1, 1)], "p 270/a": [(T1, 2)]}


def test_numbers_that_tell_the_rows_of_a_time_apart_are_asked_about(tmp_path):
    text = f"time,z,a\n{T1},5,1\n{T1},10,2\n{T2},5,3\n{T2},10,4\n"
    with refused(Code.FILE_AMBIGUOUS, "--group-by z"):
        read(tmp_path, text, twin="p")


def test_states_are_series_and_the_one_site_is_announced(tmp_path):
    text = f"time,site,a,fan,Mode,Quality\n{T1},Ulm,1,on,eco,Good\n{T2},Ulm,2,off,boost,Good\n"
    reading = read(tmp_path, text, twin="p")
    assert reading.values == [1, 2, "on", "off", "eco", "boost"]
    assert "a.csv: the same in every row, and left out: site = 'Ulm'" in reading.notes


def test_a_rename_keeps_all_other_columns_and_joins_none(tmp_path):
    wide, long = f"time,a,b\n{T1},1,2\n", f"time,tag,value\n{T1},a,1\n{T1},b,2\n"
    for text, code in ((wide, Code.FILE_AMBIGUOUS), (long, Code.BAD_REQUEST)):
        reading = read(tmp_path, text, twin="p", rename="b=c")
        assert reading.series == {"p a": [(T1, 1)], "p c": [(T1, 2)]}
        with refused(code, "'a'"):
            read(tmp_path, text, twin="p", rename="b=a")


def forty(header, labels, jump):
    rows = (
        f"2026-03-01T08:{i:02}Z,{it},{20 + i % 3 / 10 + jump * (it != labels[0])}\n"
        for i, it in enumerate(labels)
    )
    return f"time,{header},temp\n{''.join(rows)}"


@pytest.mark.parametrize(
    ("header", "labels", "jump"),
    [
        ("meter", [10023451, 10023452] * 20, 0),
        ("Kühlschrank", [1, 2] * 20, -38),
        ("weather_station", ["Oslo"] * 20 + ["Rome"] * 20, 0),
        ("sensor", ["NA", "EU"] * 20, 0),
        ("depth", ["10 cm", "50 cm"] * 20, 9),
        ("node", [0, 1] * 20, 0),
        ("meter", [10023451] * 20 + [10023452] * 20, 0),
        ("product", ["diesel", "petrol"] * 20, 9),
        ("Thema", ["Dach", "Flur", "Flur", "Dach", "Flur"] * 8, 9),
        ("wing", ["N", "S"] * 20, 9),
        ("location", ["Büro"] * 20 + ["Truhe"] * 20, -38),
    ],
)
def test_sensors_at_different_times_are_noticed(tmp_path, header, labels, jump):
    with refused(Code.FILE_AMBIGUOUS, "--group-by"):
        read(tmp_path, forty(header, labels, jump), twin="p", column="temp")


@pytest.mark.parametrize(
    ("header", "labels", "jump"),
    [
        ("batch", ["a"] * 20 + ["b"] * 20, 9),
        ("Sorte", ["Pils"] * 20 + ["Bock"] * 20, 0),
        ("site", range(400, 440), 0),
        ("pump", [0, 0, 1, 1] * 10, 9),
    ],
)
def test_the_context_of_one_sensor_needs_no_option(tmp_path, header, labels, jump):
    assert len(read(tmp_path, forty(header, labels, jump), twin="p").series["p temp"]) == 40


@pytest.mark.parametrize(
    "labels", [["N", "S"] * 20, ["Büro"] * 20 + ["Truhe"] * 20], ids=["turns", "runs"]
)
def test_unexplained_labels_are_asked_about_if_no_values_are_chosen(tmp_path, labels):
    with refused(Code.FILE_AMBIGUOUS, "--group-by wo"):
        read(tmp_path, forty("wo", labels, -38 * (labels[0] == labels[1])), twin="p")


def test_times_that_begin_again_with_a_label_show_a_second_sensor(tmp_path):
    rows = (f"2026-03-01T08:0{n}Z,{'ab'[n % 2]},20\n" for n in (0, 2, 4, 1, 3, 5))
    with refused(Code.FILE_AMBIGUOUS, "--group-by wo"):
        read(tmp_path, f"time,wo,temp\n{''.join(rows)}", twin="p", column="temp")


def test_a_row_that_names_no_sensor_is_refused(tmp_path):
    text = f"sensor,time,a\nA,{T1},1\n,{T2},2\nB,{T1},3\n,{T2},4\n"
    assert read(tmp_path, text, twin="p", group_by="sensor").refused_lines == [3, 5]


def test_grouping_by_a_unit_splits_only_its_own_values(tmp_path):
    text = f"time,a,Unit,b\n{T1},1,°C,2\n{T2},3,°F,4\n"
    assert {*read(tmp_path, text, twin="p", group_by="Unit").series} == {
        "p a [°C]",
        "p a [°F]",
        "p b",
    }


def test_one_shared_time_shows_that_an_id_may_name_sensors(tmp_path):
    text = forty("Period ID", [12] * 59, 0) + "2026-03-01T08:00Z,13,20\n"
    with refused(Code.FILE_AMBIGUOUS, "--group-by 'Period ID'"):
        read(tmp_path, text, twin="p")


def test_several_numbers_together_may_name_a_sensor_and_a_reading_never_does(tmp_path):
    rows = (f"{t},{10 * a + n},{a},{n}\n" for t in (T1, T2) for a in (1, 2) for n in (1, 2))
    with refused(Code.FILE_AMBIGUOUS, "or --group-by Adr --group-by Nr for sensors"):
        read(tmp_path, f"time,E [kWh],Adr,Nr\n{''.join(rows)}", twin="p")
