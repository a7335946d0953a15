"""Spreadsheets and Parquet: typed cells, and files that are made to fill memory."""

import zipfile
from datetime import UTC, date, datetime, time
from decimal import Decimal

import openpyxl
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import xlsxwriter

from tests.support.bulk.tables import Reading, read_file
from tests.support.ledger.refusals import refused
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables import parquet
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.reading import read_arrow
from twinledger.bulk.tables.workbooks.sheets import sheet_rows
from twinledger.core.ledger.errors import Code

T1 = "2026-03-01T08:50:00Z"
AT = datetime(2026, 3, 1, 8, 50, tzinfo=UTC)


def workbook(folder, **sheets):
    book = openpyxl.Workbook()
    for name, rows in sheets.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
    book.save(folder / "a.xlsx")
    return folder / "a.xlsx"


def rewritten(path, old, new):
    with zipfile.ZipFile(path) as package:
        members = {name: package.read(name) for name in package.namelist()}
    assert any(old in each for each in members.values())
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as package:
        for name, content in members.items():
            package.writestr(name, content.replace(old, new))
    return path


def test_a_sheets_errors_and_formulas_without_a_result_are_refused(tmp_path):
    day = [None, date(2026, 3, 1), time(8, 50)]
    rows = [
        [],
        [None, "Date", "Time", "a"],
        *([*day, it] for it in (1.5, "#DIV/0!", "=1+1", "#N/A")),
    ]
    reading = read_file(workbook(tmp_path, Data=rows), twin="p", zone="UTC")
    assert reading.series == {"p a": [(T1, 1.5)]}
    assert (reading.refused_lines, reading.gaps) == ([4, 5], 1)


def test_a_register_keeps_the_types_of_a_sheet(tmp_path):
    rows = [["id", "code", "since", "count"], [101, "0071", date(2019, 3, 14), 2.0]]
    twin = read_file(workbook(tmp_path, Data=rows), id="id").twins["101"]
    assert repr(twin.reported) == repr({"code": "0071", "since": "2019-03-14", "count": 2})


def test_one_of_several_sheets_must_be_named(tmp_path):
    path = workbook(tmp_path, One=[["a"]], Two=[[], [None, 2, "b"]])
    with refused(Code.FILE_AMBIGUOUS, "has the sheets One, Two: add --sheet"):
        list(sheet_rows(path, "a.xlsx", None))
    assert list(sheet_rows(path, "a.xlsx", "two")) == [(2, ["", 2, "b"])]


@pytest.mark.parametrize(
    ("old", "new", "code", "words"),
    [
        (b'r="B2"', b"r = 'XFD1048576'", Code.FILE_TOO_LARGE, "the limit is 12,000,000 cells"),
        (b'r="B2"', b'r="J1000000"', Code.FILE_TOO_LARGE, "so empty a sheet"),
        (b'r="B2"', b'r="B0"', Code.FILE_UNREADABLE, "damaged"),
        (b"</sheetData>", b"", Code.FILE_UNREADABLE, "damaged"),
        (
            b"<worksheet",
            b" " * 70_000 + b"<!DOCTYPE a><worksheet",
            Code.FILE_UNREADABLE,
            "entities",
        ),
    ],
    ids=lambda each: str(each)[:20],
)
def test_a_sheet_that_would_fill_memory_or_is_damaged_is_refused(tmp_path, old, new, code, words):
    path = rewritten(workbook(tmp_path, Data=[["id", "a"], ["p", 1]]), old, new)
    with refused(code, words):
        read_file(path, id="id")


def test_a_huge_declared_dimension_is_harmless(tmp_path):
    path = rewritten(workbook(tmp_path, Data=[["id", "a"], ["p", 1]]), b"A1:B2", b"A1:XFD1048576")
    assert read_file(path, id="id").twins["p"].reported == {"a": 1}


def test_a_long_text_that_many_cells_share_is_refused(tmp_path):
    with xlsxwriter.Workbook(tmp_path / "a.xlsx") as book:
        book.add_worksheet().write_column(0, 0, ["x" * 32_000] * 9_000)
    with refused(Code.FILE_TOO_LARGE, "256 MiB of text"):
        read_file(tmp_path / "a.xlsx", id=1)


def test_parquet_gives_the_values_that_people_see(tmp_path):
    columns = {
        "time": pa.array([AT, AT.replace(minute=55), None], pa.timestamp("ns", "Europe/Berlin")),
        "narrow": pa.array([73.9, float("nan"), 1], pa.float32()),
        "exact": [Decimal("1.10"), None, None],
        "state": pa.array(["on", None, "off"]).dictionary_encode(),
        "flag": [True, False, None],
        "nested": [[1], [2], [3]],
    }
    pq.write_table(pa.table(columns), tmp_path / "a.bin")
    reading = read_file(tmp_path / "a.bin", twin="p", text="state")
    assert (reading.values, reading.times[0]) == ([73.9, 1.1, "on", True, False], T1)
    assert (reading.gaps, reading.refused_lines) == (3, [3])
    assert any("left out: nested" in each for each in reading.notes)
    in_memory = Reading.of(
        read_arrow(pa.table(columns), "a.bin", TableMapping(twin="p", text=("state",)))
    )
    assert in_memory == reading


def test_a_typed_time_without_a_zone_needs_one(tmp_path):
    table = pa.table({"at": [AT.replace(tzinfo=None)], "a": [1]})
    with refused(Code.FILE_AMBIGUOUS, "--zone"):
        list(read_arrow(table, "frame", TableMapping(twin="p")))


def test_parquet_that_expands_hugely_is_refused(tmp_path):
    pq.write_table(pa.table({"time": pa.nulls(21_000_000)}), tmp_path / "rows")
    texts = pa.DictionaryArray.from_arrays([0] * 2_000, ["x" * 100_000])
    pq.write_table(pa.table({"id": texts}), tmp_path / "texts", store_schema=False)
    for name in ("rows", "texts"):
        with refused(Code.FILE_TOO_LARGE, "the limit"):
            read_file(tmp_path / name, id=1)


def test_padded_codes_percentages_and_merged_cells_are_read_as_they_are_shown(tmp_path):
    with xlsxwriter.Workbook(tmp_path / "a.xlsx") as book:
        sheet = book.add_worksheet()
        sheet.write_row(0, 0, ["Tag", "PLZ", "Load", "Room"])
        for column, (form, cells) in enumerate(
            [('"P-"0000', [71, 12345]), ("00000", [1067, 70173]), ("0%", [0.85, 0.5])]
        ):
            sheet.write_column(1, column, cells, book.add_format({"num_format": form}))
        sheet.merge_range("D2:D3", "R1")
    reading = read_file(tmp_path / "a.xlsx", id="Tag", relate="in=Room")
    assert {key: each.reported for key, each in reading.twins.items()} == {
        "P-0071": {"PLZ": "01067", "Load": 0.85},
        "P-12345": {"PLZ": "70173", "Load": 0.5},
    }
    assert reading.relationships == [("P-0071", "in", "R1"), ("P-12345", "in", "R1")]
    assert "a.xlsx: percentages are fractions, 85 % is 0.85: Load" in reading.notes


def test_a_dataframe_with_levels_or_periods_stops():
    levels = pd.DataFrame([[1]], [AT], pd.MultiIndex.from_tuples([("P1", "T")]))
    periods = pd.Series([1], pd.period_range("2026-03", periods=1, freq="M"))
    for source, words in ((levels, "stack()"), (periods, "to_timestamp")):
        with refused(Code.FILE_AMBIGUOUS, words):
            list(read_source(source, TableMapping(twin="p")))


@pytest.mark.parametrize("encoding", ["DELTA_BYTE_ARRAY", "DELTA_LENGTH_BYTE_ARRAY"])
def test_parquet_may_have_texts_in_a_delta_encoding(tmp_path, encoding):
    table = pa.table({"time": [AT] * 3, "state": ["on", "off", "on"]})
    options = {"use_dictionary": False, "column_encoding": {"state": encoding}}
    pq.write_table(table, tmp_path / "a", row_group_size=2, **options)
    assert read_file(tmp_path / "a", twin="p").values == ["on", "off", "on"]


def test_values_of_a_fixed_size_are_measured_before_they_are_decoded(tmp_path, monkeypatch):
    monkeypatch.setattr(parquet, "UNPACKED_BYTES_ALLOWED", 2**20)
    pq.write_table(pa.table({"a": pa.array([bytes(999)] * 5_000, pa.binary(999))}), tmp_path / "a")
    with refused(Code.FILE_TOO_LARGE, "4,995,000 bytes"):
        read_file(tmp_path / "a", twin="p")
