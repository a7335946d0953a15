"""Two sensors never share a series, and states beside readings need no option."""

import pytest

from tests.support.exchange.tables import read
from tests.support.ledger.refusals import refused
from twinledger.exchange.tables.text import delimited
from twinledger.ledger.errors import Code

T1, T2 = "2026-03-01T08:50:00Z", "2026-03-01T08:55:00Z"


@pytest.mark.parametrize("header", ["room", "helyiség"])
@pytest.mark.parametrize("options", [{}, {"column": "heat"}, {"value_column": 3, "series": "heat"}])
def test_choosing_a_column_does_not_mix_its_sensors(tmp_path, monkeypatch, header, options):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", 1)
    text = f"time,{header},heat\n{T1},office,21.5\n{T2},freezer,-18.5\n"
    with refused(Code.FILE_AMBIGUOUS, "--group-by"):
        read(tmp_path, text, twin="p", **options)
    assert read(tmp_path, text, twin="p", group_by=header, **options).series == {
        "p office/heat": [(T1, 21.5)],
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
