"""A file is recognized by its content, and JSON is read as people save it."""

import json
from pathlib import Path

import openpyxl
import pytest

from tests.support.bulk.graphs import Graph, error_of, lines, saved
from tests.support.twins.dtdl import interface
from twinledger.bulk import json_files as documents
from twinledger.bulk.recognition import read_recognized
from twinledger.core.ledger.errors import Code

THINGS = [{"thingId": f"a:{n}", "attributes": {"room": "Küche"}} for n in (1, 2)]
PRETTY = json.dumps(THINGS, indent=2, ensure_ascii=False)


@pytest.mark.parametrize(
    "text", ["", "time,flow\n", "[Time];[Flow]\n", "{3F2504E0-4F89},1\n", b"PAR1\xff\x00"]
)
def test_a_table_is_left_to_its_own_reader(tmp_path: Path, text: str | bytes):
    assert read_recognized(saved(tmp_path, text), "table.csv") is None


def test_an_ordinary_workbook_is_not_parsed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    book = openpyxl.Workbook()
    book.active.append(["ModelID", "ID"])
    book.save(tmp_path / "a.xlsx")
    monkeypatch.delattr("twinledger.bulk.tables.workbooks.sheets.sheet_rows")
    assert read_recognized(tmp_path / "a.xlsx", "a.xlsx") is None


@pytest.mark.parametrize(
    "content",
    [
        PRETTY.encode("utf-8-sig"),
        PRETTY.replace("\n", "\r\n").encode("utf-16"),
        PRETTY.encode("utf-16-be"),
        "\n" + lines(*THINGS) + "\n\n",
        b"".join(lines(each).encode("utf-8-sig") for each in THINGS),
        "\n".join(json.dumps(each, indent=2) for each in THINGS),
        {"items": THINGS},
        lines({"items": THINGS[:1], "cursor": "next"}, {"items": THINGS[1:]}),
    ],
)
def test_every_way_to_save_json_gives_the_same_twins(tmp_path: Path, content: object):
    graph = Graph(saved(tmp_path, content, "things.txt"))
    assert graph.twins == dict.fromkeys(["a:1", "a:2"], ("", {"attributes/room": "Küche"}))
    assert graph.notes == ["things.txt: things of Eclipse Ditto"]


def test_a_page_that_is_not_the_last_is_announced(tmp_path: Path):
    assert "more pages" in Graph(saved(tmp_path, {"items": THINGS, "cursor": "next"})).notes[-1]


def test_dtdl_is_passed_on_as_a_document(tmp_path: Path):
    assert Graph(saved(tmp_path, json.dumps(interface()).encode("utf-16"))).models == [interface()]


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (PRETTY[:-8], "g.json, line 11: the JSON ends early"),
        (lines(*THINGS)[:-5], "g.json, line 2: the JSON ends early"),
        (lines(*THINGS) + "oops\n", "line 3: the JSON is broken at 'oops'"),
        ('{"thingId": "a", "thingId": "b"}', "has 'thingId' twice"),
        (PRETTY.encode("cp1252"), "save it as UTF-8"),
        ("[" * 100_000, "nested"),
        ('{"thingId": ' + "9" * 5_000 + "}", "thousands of digits"),
        ({"name": "package"}, "The known ones are DTDL, AAS, Azure"),
        ([], "without any entries"),
        (lines({"operation": "create", "twin": "a"}), "`twinledger tx submit"),
        (b"PK\x03\x04 and no more", "truncated or damaged"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_an_unreadable_file_is_refused_with_its_cause(tmp_path: Path, content: object, words: str):
    assert words in error_of(saved(tmp_path, content))


def test_the_size_limit_is_on_a_document_and_not_on_all_lines(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(documents, "DOCUMENT_CHARACTERS_MAX", 100)
    assert "a document of more than" in error_of(saved(tmp_path, PRETTY), Code.FILE_TOO_LARGE)
    assert len(Graph(saved(tmp_path, lines(*THINGS * 5))).entries) == 10


@pytest.mark.parametrize(
    ("entry", "cause"),
    [
        ('"x": NaN', "NaN or infinite"),
        ('"x": [1e999]', "NaN or infinite"),
        ('"x": 9223372036854775808', "64 bits"),
        ('"x": {"\\ud800": 1}', "surrogate"),
        ('"x": ' + "[" * 13 + "]" * 13, "nested over 12 levels"),
        ('"": 1', "cannot be part of a path"),
        ('"a_.20b": 2', "the same path"),
    ],
)
def test_a_value_that_no_ledger_holds_is_refused_alone(tmp_path: Path, entry: str, cause: str):
    graph = Graph(saved(tmp_path, f'\n{{"$dtId": "t", "a b": 1, {entry}}}'))
    (refusal,) = graph.refusals
    assert graph.twins == {"t": ("", {"a_.20b": 1})}
    assert (str(refusal.position), cause in refusal.cause) == ("g.json, line 2", True)
