"""Reading archives: a literal one of version 1, which every release must read, and bad ones."""

import zipfile
from functools import partial
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.bulk.archive import reading
from twinledger.bulk.archive.reading import is_archive, read_archive
from twinledger.bulk.records import (
    Loss,
    ModelDocument,
    Note,
    Position,
    RelationshipEntry,
    SampleRun,
    TwinEntry,
)
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code

MARCH = 1_772_323_200_000_000
VERSION_1 = {
    "manifest.json": """{
  "format": "twinledger archive", "version": 1, "description": ["..."],
  "chain_id": "ab12", "height": 9, "block_time": "2026-03-02T00:00:00Z",
  "exported_by": "utility/admin", "proven": true, "prefix": "", "provenance": "...",
  "counts": {"models": 1, "twins": 2, "relationships": 1, "samples": 5, "updates": 1},
  "left_out": [
    {"kind": "read_restrictions", "what": "...", "number": 1, "why": "..."},
    {"kind": "of_a_later_release", "what": "things\\u001b", "number": 3, "why": "..."}],
  "files": {"models/0001.json": 1, "twins.jsonl": 2, "relationships.jsonl": 1,
    "samples.csv": 6, "history.jsonl": 1}
}""",
    "models/0001.json": """[
{"@context":"dtmi:dtdl:context;3","@id":"dtmi:utility:Tank;1","@type":"Interface"}
]
""",
    "twins.jsonl": """\
{"id":"AHU_.201","name":"AHU 1","model":"","owner":"utility","reported":{"a/b":5,"c":5.0,\
"d":{"$bytes":"aGk="},"e":{"$time_us":7}},"desired":{"c":[null]},"retired":false,"successor":null}
{"id":"tank","name":"tank","model":"dtmi:utility:Tank;1","owner":"utility","reported":{},\
"desired":{},"retired":true,"successor":"AHU_.201"}
""",
    "relationships.jsonl": '{"source":"AHU_.201","name":"feeds","target":"tank"}\n',
    "samples.csv": '''time,twin,series,value
2026-03-01T00:00:00Z,AHU_.201,"""-x""","""on, 5"""
2026-03-01T00:00:00Z,AHU_.201,flow,5
2026-03-01T00:00:00Z,AHU_.201,flow,5.0
2026-03-01T01:00:00Z,AHU_.201,"""-x""",null
2026-03-01T01:00:00.000001Z,AHU_.201,flow,1e+200
''',
    "history.jsonl": '{"twin":"tank","version":1}\n',
}


def packed(folder: Path, members: dict[str, str]) -> Path:
    with zipfile.ZipFile(path := folder / "a.zip", "w") as package:
        for name, text in members.items():
            package.writestr(name, text.encode(errors="surrogateescape"))
    return path


@pytest.mark.parametrize("is_unpacked", [False, True])
def test_version_1_is_read_for_ever(tmp_path: Path, is_unpacked: bool) -> None:
    path = packed(tmp_path, VERSION_1)
    if is_unpacked:
        with zipfile.ZipFile(path) as package:
            package.extractall(path := tmp_path / "a")
    assert is_archive(path)
    origin, provenance, opened, *records = read_archive(path, "a")
    assert origin == Note("a: an archive of chain ab12 at height 9")
    assert "Authors and proofs stay with the old chain" in str(provenance)
    assert "all identities of the importing member can read all of each" in str(opened)
    values = {"a/b": 5, "c": 5.0, "d": b"hi", "e": Timestamp(7)}
    stored = partial(TwinEntry, has_stored_model=True, has_typed_id=False)
    run = partial(SampleRun, has_typed_id=False)
    twins, samples, later = "a/twins.jsonl", "a/samples.csv", MARCH + 3_600_000_000
    assert repr(records) == repr(
        [
            Loss("things\\u001b (not in the archive)", 3),
            Loss("updates in the archive's history, which is for reading", 1),
            ModelDocument("a/models/0001.json", VERSION_1["models/0001.json"].encode()),
            stored(Position(twins, 1), "AHU_.201", "", values, {"c": [None]}),
            stored(Position(twins, 2), "tank", "dtmi:utility:Tank;1", {}, {}, True, "AHU_.201"),
            RelationshipEntry(Position("a/relationships.jsonl", 1), "AHU_.201", "feeds", "tank"),
            run(samples, "AHU_.201", "-x", [MARCH, later], ["on, 5", None], [2, 5], True),
            run(
                samples,
                "AHU_.201",
                "flow",
                [MARCH, MARCH, later + 1],
                [5, 5.0, 1e200],
                [3, 4, 6],
                True,
            ),
        ]
    )


@pytest.mark.parametrize(
    ("member", "old", "new", "words"),
    [
        ("samples.csv", "1e+200\n", "1e+2", "samples.csv is truncated: line 6 has no end"),
        ("samples.csv", "2026-03-01T00:00:00Z,AHU_.201,flow,5\n", "", "has 5 lines, and manifest"),
        ("samples.csv", "time,twin", "twin,time", "line 1: expected the header"),
        ("samples.csv", "flow,5.0", "flow,5,0", "line 4: a row has the cells"),
        ("samples.csv", "flow,5.0", 'flow,"5,0"', "line 4: the value is not valid"),
        ("samples.csv", "flow,5.0", 'flow,"5', "line 4: it is not a row of CSV"),
        ("samples.csv", "flow,5.0", "flow,", "line 4: the value is not valid"),
        ("samples.csv", "1e+200", "1e999", "line 6: the value is not valid"),
        ("samples.csv", "1e+200", "9" * 20, "line 6: the value is not valid"),
        ("samples.csv", "000001Z", "000001", "line 6: a time is written like"),
        ("samples.csv", ":00.000001Z", ".5Z", "line 6: a time is written like"),
        ("twins.jsonl", '"id":"tank"', '"id":7', "line 2: expected a text in the field 'id'"),
        ("twins.jsonl", '"aGk="', '"?"', "line 1: reported.d: $bytes is not base64"),
        ("twins.jsonl", "AHU 1", "\udcff", "twins.jsonl is not UTF-8"),
        ("relationships.jsonl", "{", "[", "line 1: not JSON"),
        ("models/0001.json", "[", "[{},", "it has 2 models, and manifest.json says 1"),
        ("manifest.json", "models/0001", "models/0002", "a lacks models/0002.json"),
        ("manifest.json", '"twins.jsonl": 2,', "", "in the field 'twins.jsonl'"),
        ("manifest.json", '"number": 3', '"number": "3"', "in the field 'number'"),
    ],
)
def test_a_damaged_member_is_refused_with_its_position(
    tmp_path: Path, member: str, old: str, new: str, words: str
) -> None:
    path = packed(tmp_path, VERSION_1 | {member: VERSION_1[member].replace(old, new)})
    with refused(Code.FILE_UNREADABLE, words):
        [*read_archive(path, "a")]


def test_a_later_version_is_recognized_and_refused(tmp_path: Path) -> None:
    path = packed(tmp_path, {"manifest.json": '{"format": "twinledger archive", "version": 5}'})
    assert is_archive(path)
    with refused(Code.FORMAT_UNKNOWN, "version 5, and this program reads version 4"):
        next(read_archive(path, "a"))


def test_an_endless_line_is_refused(tmp_path: Path) -> None:
    path = packed(tmp_path, VERSION_1 | {"twins.jsonl": " " * (reading.LINE_BYTES_MAX + 1)})
    with refused(Code.FILE_TOO_LARGE, "twins.jsonl, line 1 is longer than 16 MiB"):
        [*read_archive(path, "a")]


def test_other_files_are_not_archives(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("time,value\n")
    other = packed(tmp_path, {"manifest.json": '{"format": "other"}'})
    assert not any(map(is_archive, (tmp_path, tmp_path / "a.csv", tmp_path / "absent", other)))
