"""The file of refused rows is safe to open in a spreadsheet or a terminal."""

import csv

from twinledger.bulk.importing.refused_file import write_refusals
from twinledger.bulk.records import Position, Refusal


def test_formulas_and_control_characters_are_quoted_and_advice_stays_legible(tmp_path):
    cells = ["\uff1d1+1", "a;=1", "\x1b[0m", "-1,5"]
    write_refusals(path := tmp_path / "r.csv", [Refusal(Position("a", 2), "bad; --gap", "", cells)])
    _, row = csv.reader(path.read_text().splitlines())
    assert row[2:] == ["bad: --gap", "", '"\\uff1d1+1"', '"a\\u003b=1"', '"\\u001b[0m"', "-1,5"]
