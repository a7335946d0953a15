"""The cells of CSV and Parquet, for values that nobody means well."""

import csv
import io
import re
import sys
from typing import Any

import pyarrow.parquet as pq
import pytest

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.api.tables import Column, Csv, Kind, Parquet, time_columns

VALUE = Column("value", Kind.VALUE, lambda item: item)


def csv_rows(columns: list[Column], items: list[Any]) -> list[list[str]]:
    return list(csv.reader(io.StringIO(Csv(columns).write(items).decode(), newline="")))


@pytest.mark.parametrize("text", ["=1+1", "+1", "-1", "@SUM(A1)", " =1", "\uff1d1"])
def test_no_cell_and_no_heading_runs_as_a_formula(text: str):
    assert csv_rows([Column(text, Kind.VALUE, str)], [text]) == [[f"'{text}"], [f"'{text}"]]


@pytest.mark.parametrize("separator", [";", "\t", "\n", "\r", "\r\n"], ids=repr)
@pytest.mark.parametrize("formula", ["=6*7", "+1", "-1", "@A", "  =1", '"=1', "\uff1d1"])
def test_no_part_of_a_text_runs_as_a_formula_where_quotes_are_overlooked(separator, formula):
    for before in ("ok", ""):
        text = f"{before}{separator}{formula}{separator}"
        file = Csv([Column("n", Kind.INTEGER, len), Column(text, Kind.VALUE, str)]).write([text])
        cells = [cell.lstrip(' "') for cell in re.split(r"[;\t\r\n]", file.decode())]
        assert [cell for cell in cells if cell.endswith(formula[-2:])] == 2 * [
            "'" + formula.replace('"', '""')
        ]


def test_csv_keeps_numbers_and_quotes_all_text():
    items = [-1.5, 2**63 - 1, True, 'a;b,=c,"d"\n', "a\0b", {"k": b"hi"}]
    assert [cell for (cell,) in csv_rows([VALUE], items)[1:]] == [
        *("-1.5", "9223372036854775807", "true", 'a;b,=c,"d"\n', "a\ufffdb"),
        '{"k": {"$bytes": "aGk="}}',
    ]
    assert Csv([VALUE]).write(["a;b"]) == b'"value"\r\n"a;b"\r\n'  # some locales split at ;


def test_a_time_beyond_the_calendar_has_only_its_microseconds():
    assert csv_rows([*time_columns("time", int)], [0, 2**63 - 1, -(2**63)])[1:] == [
        ["1970-01-01T00:00:00.000000Z", "0"],
        ["", "9223372036854775807"],
        ["", "-9223372036854775808"],
    ]


def test_parquet_loses_no_value_although_later_parts_have_other_types():
    writer = Parquet([VALUE])
    parts: list[list[Any]] = [[1.5, 2], [], ["=a\0b", 2**53 + 1, True, Timestamp(1), None]]
    table = pq.read_table(io.BytesIO(b"".join(map(writer.write, parts)) + writer.finish()))
    assert table.to_pydict() == {
        "value": [1.5, 2.0, None, 2.0**53, None, None, None],
        "value:text": [None, None, "=a\0b", "9007199254740993", "true", '{"$time_us": 1}', None],
    }


def test_parquet_without_its_library_is_refused_with_the_reason(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(LedgerError, match=r"pyarrow.* the extra `mirror`") as refusal:
        Parquet([VALUE])
    assert refusal.value.code is Code.MISSING_EXTRA
