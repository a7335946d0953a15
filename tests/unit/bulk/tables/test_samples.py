"""The values of wide and long tables, with tags and qualities."""

import csv
import io

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.text import delimited
from twinledger.core.inputs.cells import cell_text
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code

T1, T2 = "2026-03-01T08:50:00Z", "2026-03-01T08:55:00Z"
HISTORIAN = f"""Timestamp,Tag,Value,Quality,Unit
{T1},TI-1,73.9,Good,°C
{T1},ST-2,running,good,
{T2},TI-1,I/O Timeout,Bad,°C
{T2},XX-3,1,Good,
"""


@pytest.fixture(params=[1, 2**20], ids=["a block for each row", "one block"])
def column(request, tmp_path, monkeypatch):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", request.param)
    return lambda cells, **options: read(
        tmp_path, "time;a\n" + "".join(f"{T1};{each}\n" for each in cells), twin="p", **options
    )


@pytest.mark.parametrize(
    ("cells", "options", "values"),
    [
        (["5", "5.0", "-1e-3", ".5", "+2", "\u22123"], {}, [5, 5.0, -0.001, 0.5, 2, -3]),
        (["0", "1,234", "09,25"], {}, [0, 1.234, 9.25]),
        (["1.234", "1.234,5", "1 234,5"], {}, [1234, 1234.5, 1234.5]),
        (["1,234", "2.5"], {}, [1234, 2.5]),
        (["1.234"], {"decimal": "point"}, [1.234]),
        (["1.234"], {"decimal": "comma"}, [1234]),
        (["0071", "5", "N/A"], {"text": "a"}, ["0071", "5", "N/A"]),
        (["0071", "12E3"], {"number": "a"}, [71, 12000.0]),
        (["12 bar", "12.5bar"], {"strip_units": True}, [12, 12.5]),
        (["045", "180", "007", "000"], {}, [45, 180, 7, 0]),
        (["450  ml", "1200 ml"], {"number": "a"}, [450, 1200]),
        (["0071"] * 4, {}, ["0071"] * 4),
        (["1.#QNAN", "-1.#IND"], {}, []),
        (["True", "FALSE", "WAHR"], {}, [True, False, True]),
        (["on", "None", "NULL", "2nd"], {}, ["on", "None", "2nd"]),
        (["1", "", "NaN", "n/a", "-", "Bad", "-9999.0"], {"gap": ["bad", -9999]}, [1]),
    ],
)
def test_all_cells_of_a_series_decide_what_they_are(column, cells, options, values):
    reading = column(cells, **options)
    assert (repr(reading.values), reading.refusals) == (repr(values), [])
    assert reading.gaps == len(cells) - len(values)


@pytest.mark.parametrize(
    ("cells", "options", "words"),
    [
        (["1", "1.234"], {}, "line 3: the mark in '1.234' may separate decimals or thousands"),
        (["1,234"], {}, "--decimal"),
        (["1.5", "2,5"], {}, "different decimal marks"),
        (["1", "0071"], {}, "--text a or --number a"),
        (["00", "07", "10", "11", "AB"], {}, "--text a"),
        (["1", "12E3"], {}, "--text a"),
        (["12345678901234567"], {}, "--text a"),
        (["1", "12 bar"], {}, "--strip-units"),
        (["12 bar", "170 psi"], {"strip_units": True}, "different units"),
    ],
)
def test_a_doubtful_number_stops_and_names_the_option(column, cells, options, words):
    with refused(Code.FILE_AMBIGUOUS, words):
        column(cells, **options)


@pytest.mark.parametrize("cell", ["Bad", "1_000", "inf", "1e+999", "true", "#DIV/0!", "\u0663"])
def test_no_text_gets_among_numbers(column, cell):
    reading = column([cell, "1", cell])
    assert (reading.values, reading.refused_lines) == ([1], [2, 4])


def test_a_number_that_often_marks_a_gap_is_announced(column):
    assert "add --gap -9999" in column(["1", "-9999"]).notes[-1]


def test_columns_are_chosen_and_renamed_and_the_others_announced(tmp_path):
    text = f"time,a=b,c,d\n{T1},1,2,3\n"
    reading = read(tmp_path, text, twin="p", column=["a=b==A1", 3])
    assert reading.series == {"p =A1": [(T1, 1)], "p c": [(T1, 2)]}
    assert reading.notes[-1] == "a.csv: columns left out: d"
    with refused(Code.BAD_REQUEST, "has no column 'e' for --ignore; it has time, a=b, c, d"):
        read(tmp_path, text, twin="p", ignore="e")


def test_tags_and_qualities_account_for_every_row(tmp_path):
    (tmp_path / "tags.csv").write_text("Tag;Twin;Series\nTI-1;pump;temperature\nST-2;pump;state\n")
    reading = read(tmp_path, HISTORIAN, tags=tmp_path / "tags.csv", quality="Quality", good="Good")
    assert reading.series == {"pump temperature": [(T1, 73.9)], "pump state": [(T1, "running")]}
    assert (reading.gaps, reading.refusals) == (1, [])
    assert reading.losses == {
        "readings of the tag 'XX-3', which the file of tags does not list": 1,
    }
    assert "'Bad' (1)" in reading.notes[-1]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (HISTORIAN, "--quality Quality --good VALUE"),
        (f"time,what,reading\n{T1},a,1\n{T1},b,2\n", "--series-column"),
        (f"time,tag,value,unit\n{T1},a,1,bar\n{T2},a,2,psi\n", "the units 'bar' and 'psi'"),
        (f"time,twin,flow\n{T1},q,1\n", "--twin contradicts the column twin"),
    ],
)
def test_a_layout_that_would_mix_things_stops(tmp_path, text, words):
    with refused(Code.FILE_AMBIGUOUS, words):
        read(tmp_path, text, twin="p")


def test_a_wide_table_may_name_each_rows_twin(tmp_path):
    reading = read(tmp_path, f"time,asset,a\n{T1},p,1\n{T1},q,2\n{T1},,3\n", twin_column="asset")
    assert (reading.series, reading.refused_lines) == ({"p a": [(T1, 1)], "q a": [(T1, 2)]}, [4])


@pytest.mark.parametrize(
    "values",
    [
        [5, 5.0, 1e200, 2**63 - 1, -0.0, "off", True, None],
        ["on", "True", "NA", "None", "nan", "0071", "12 bar", "", " a", "=A1", 'a,"b"\n', False],
        [b"\0", Timestamp(1), [1, 2.0], {"a": {"$b": "c"}}],
    ],
)
def test_what_twinledger_writes_is_read_exactly(tmp_path, values):
    among_numbers = any(type(each) in (int, float) for each in values)
    text = io.StringIO()
    rows = [[T1, '"=A1"', '"-x"', cell_text(each, among_numbers)] for each in values]
    csv.writer(text).writerows([["time", "twin", "series", "value"], *rows])
    assert repr(read(tmp_path, text.getvalue()).series) == repr(
        {"=A1 -x": [(T1, each) for each in values]}
    )


def test_the_mirrors_export_gives_its_values_alone(tmp_path):
    text = f'"time","time_us","value","version","authors"\r\n{T1},1,"\'=on",2,"u/a"\r\n'
    assert read(tmp_path, text, twin="p", series="s").series == {"p s": [(T1, "=on")]}


def test_one_number_among_many_remarks_is_a_text(tmp_path):
    cells = ["34", *(f"bread with {it}" for it in "abcdefghijkl")]
    text = "time,meal\n" + "".join(f"2026-03-14T08:{n:02}Z,{it}\n" for n, it in enumerate(cells))
    assert read(tmp_path, text, twin="p").values == cells
