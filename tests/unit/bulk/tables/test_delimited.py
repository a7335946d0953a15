"""CSV as people save it: encodings, separators, headers, and files that are damaged."""

import subprocess
import sys

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.text import delimited
from twinledger.core.ledger.errors import Code

T1, T2 = "2026-03-01T08:50:00Z", "2026-03-01T08:55:00Z"
CLEAN = f"time,°C\n{T1},73.9\n{T2},74\n"


def test_the_notes_say_how_a_loggers_file_is_read(tmp_path):
    text = "Logger 7\nHall 2, north\nZeit;Temp, °C\n2026-03-01 08:50;73,9\n"
    assert read(tmp_path, text, twin="p", zone="Europe/Berlin").notes == [
        'a.csv: separator ";", decimal comma, 2 title rows; times in Europe/Berlin',
        "line 4 is read as   2026-03-01T07:50:00Z   Temp, °C = 73.9",
    ]


@pytest.mark.parametrize(
    "content",
    [
        *(CLEAN.encode(it) for it in ("utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "cp1252")),
        *(CLEAN.replace(",", each) for each in ("\t", ";", "|", ", ")),
        *(CLEAN.replace("\n", each) for each in ("\r\n", "\r", ",\n", "\n\n", "\n,\n")),
        CLEAN.replace("73.9", '"73,9"'),
        CLEAN.replace("C\n", "C,\n"),
        CLEAN.replace("C\n", "C\n,[K]\n"),
        "sep=,\n" + CLEAN,
        "Site,Aalen\n\nExported\n" + CLEAN,
        "Exported,2026-03-02,\n" + CLEAN.replace("\n", ",\n").replace("C,", "C,spare"),
        f",time,°C\n0,{T1},73.9\n1,{T2},74\n",
        f"°C,when\n73.9,{T1}\n74,{T2}",
    ],
)
def test_ordinary_variations_give_the_clean_files_samples(tmp_path, content):
    reading = read(tmp_path, content, twin="p")
    assert (reading.series, reading.refusals) == ({"p °C": [(T1, 73.9), (T2, 74)]}, [])


def test_a_row_with_a_wrong_number_of_cells_or_a_broken_time_is_refused(tmp_path):
    text = f'time,a\nsoon,1\n{T1},73,9\n"{T1}\n",2\n{T2}\n{T2},3\n'
    reading = read(tmp_path, text, twin="p")
    assert (sorted(reading.refused_lines), reading.values) == ([2, 3, 6], [2, 3])


def test_lines_keep_their_numbers_across_blocks(tmp_path, monkeypatch):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", 30)
    text = "time,a\n" + f'{T1},"x\n\ny"\n{T1},z\n' * 5 + "never,z\n"
    reading = read(tmp_path, text, twin="p")
    assert (reading.values, reading.refused_lines) == (["x\n\ny", "z"] * 5, [22])


@pytest.mark.parametrize(
    ("content", "code", "words"),
    [
        (b"", Code.FILE_UNREADABLE, "is empty"),
        (CLEAN + f'{T2},"7', Code.FILE_UNREADABLE, "line 4: a quote is never closed"),
        (
            f"time,a,b\n{T1},1,2\n{T2},1",
            Code.FILE_UNREADABLE,
            "line 3: the file ends in the middle",
        ),
        (b"\x89PNG\r\n\x1a\n\0\0\0", Code.FILE_UNREADABLE, "a PNG image"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1", Code.FILE_UNREADABLE, "old xls"),
        (b"PK\x03\x04 cut", Code.FILE_UNREADABLE, "truncated"),
        (b"PAR1\x15\x04 cut", Code.FILE_UNREADABLE, "truncated"),
        ("<html><table>", Code.FILE_UNREADABLE, "is not CSV"),
        (CLEAN.replace("°C", "Давление").encode("cp1251"), Code.FILE_AMBIGUOUS, "--encoding"),
        (CLEAN.encode() + b"\xb0", Code.FILE_AMBIGUOUS, "--encoding"),
        ("a," * 1_000_000, Code.FILE_TOO_LARGE, "columns; the limit is 16,384"),
        ("a" * 3_000_000, Code.FILE_TOO_LARGE, "the limit of a line"),
        (CLEAN + f"{T2},{'7' * 200_000}\n", Code.FILE_TOO_LARGE, "131,072 characters"),
        (f"when,a\nat,b\n{T1},1\n", Code.FILE_AMBIGUOUS, "--header-row"),
        (f"{T1},1\n", Code.FILE_AMBIGUOUS, "--series NAME"),
    ],
    ids=lambda each: str(each)[:20],
)
def test_a_bad_file_stops_with_its_cause(tmp_path, content, code, words):
    with refused(code, words):
        read(tmp_path, content, twin="p")


def test_options_settle_what_the_file_does_not(tmp_path):
    text = f"when Давление\nat b\n{T1} 1\n".encode("cp1251")
    reading = read(tmp_path, text, twin="p", header_row=1, separator="space", encoding="cp1251")
    assert reading.series == {"p Давление": [(T1, 1)]}


@pytest.mark.slow
def test_csv_needs_no_extra(tmp_path):
    (tmp_path / "a.csv").write_text(CLEAN, encoding="utf-8")
    program = (
        "import sys, pathlib; from twinledger.cli.verify import SampleSource;"
        "SampleSource('a', pathlib.Path('a.csv').read_bytes()).usual();"
        "print({'grpc', 'pyarrow', 'python_calamine', 'pydantic', 'rich'} & set(sys.modules))"
    )
    assert subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path) == b"set()\n"
