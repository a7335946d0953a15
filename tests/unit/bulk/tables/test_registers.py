"""Registers of twins, tables of relationships, and saved mappings."""

from pathlib import Path

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.core.ledger.errors import Code


def test_each_row_is_a_twin_with_its_relationships(tmp_path):
    text = """Assets of hall 2
Tag;Type;Room;Power;Name;Spare
0071;Pump;R1;7,5;Feed pump;true
\"\"\"=A1\"\"\";;-;N/A;500;
AHU 1/2;Fan;R2;2.200;Air handler;false
;Fan;R2;1;Nameless;
P-4;Fan;R2;much;Broken;
Total;;;2207,5;;
"""
    options = {"id": "tag", "model_column": "Type", "model": "Asset", "relate": {"in": "Room"}}
    reading = read(tmp_path, text, **options)
    assert {key: (each.model, each.reported) for key, each in reading.twins.items()} == {
        "0071": ("Pump", {"Power": 7.5, "Name": "Feed pump", "Spare": True}),
        "=A1": ("Asset", {"Name": "500"}),
        "AHU 1/2": ("Fan", {"Power": 2200, "Name": "Air handler", "Spare": False}),
    }
    assert reading.relationships == [("0071", "in", "R1"), ("AHU 1/2", "in", "R2")]
    assert reading.refused_lines == [6, 7, 8]


@pytest.mark.parametrize("cell", ["0071", "1.10", "12E3", "4006381333931", "+49711123"])
def test_a_code_stops_until_an_option_says_what_it_is(tmp_path, cell):
    with refused(Code.FILE_AMBIGUOUS, f"line 2: '{cell}' may be a code or a number"):
        read(tmp_path, f"id,a\np,{cell}\n", id="id")
    assert read(tmp_path, f"id,a\np,{cell}\n", id="id", text="a").twins["p"].reported == {"a": cell}


def test_several_targets_in_a_cell_are_never_split_on_a_guess(tmp_path):
    text, options = "id,to\np,a; b\n", {"id": "id", "relate": "feeds=to"}
    with refused(Code.FILE_AMBIGUOUS, "--split ';' or --split none"):
        read(tmp_path, text, **options)
    assert [it[2] for it in read(tmp_path, text, split=";", **options).relationships] == ["a", "b"]
    assert read(tmp_path, text, split="none", **options).relationships == [("p", "feeds", "a; b")]
    assert read(tmp_path, text + "a; b,\n", **options).relationships == [("p", "feeds", "a; b")]


def test_a_table_of_relationships_needs_options_only_for_unusual_headers(tmp_path):
    reading = read(tmp_path, "source,name,target,medium\np,feeds,q,water\np,,r,\n")
    assert (reading.relationships, reading.refused_lines) == ([("p", "feeds", "q")], [3])
    assert reading.losses == {"cells in the column medium of a.csv": 1}
    options = {"source_column": "from", "target_column": "to", "relationship": "feeds"}
    assert read(tmp_path, "from,to\np,q\n", **options).relationships == [("p", "feeds", "q")]


def test_an_exported_table_of_twins_needs_no_option(tmp_path):
    header = "id,model,owner,retired,successor,a,reported/id,desired/a\n"
    twin = read(tmp_path, header + 'p,Pump,utility,true,q,1.0,"""0071""",off\n').twins["p"]
    assert (twin.model, twin.retired, twin.successor) == ("Pump", True, "q")
    assert (twin.reported, twin.desired) == ({"a": 1.0, "id": "0071"}, {"a": "off"})


def test_a_saved_mapping_finds_its_tags_from_any_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    options = {"tags": "tags.csv", "gap": ['"\\😀\x7f', -9], "header_row": 0, "strip_units": True}
    TableMapping.of(options).save(Path("m.toml"))
    saved = tmp_path / "m.toml"
    saved.write_bytes(b"\xef\xbb\xbf" + saved.read_bytes().replace(b"\n", b"\r\n"))
    monkeypatch.chdir("/")
    loaded = TableMapping.load(saved)
    assert loaded == TableMapping.of(options | {"tags": tmp_path / "tags.csv"})
    merged = loaded.merged(TableMapping(gap=("x",)))
    assert (merged.gap, merged.header_row) == (("x",), 0)


def test_a_mistyped_option_is_refused_with_the_nearest_name():
    with refused(Code.BAD_REQUEST, "did you mean time_format?"):
        TableMapping.of({"timeformat": "s"})


@pytest.mark.parametrize(
    "row",
    [
        *("Gesamtergebnis;3;", "Zwischensumme;3;kW", "Pump Total;3;", "Gesamt: 2;;"),
        "Stand 01.06.2025, erstellt von M. Meier;;",
    ],
)
def test_totals_and_footers_are_no_twins_wherever_they_stand(tmp_path, row):
    text = f"Tag;kW;Type\nP1;1;Pump\n{row}\nMain Total;2;Meter\nAir handler 3;;\n"
    reading = read(tmp_path, text, id="Tag")
    assert ([*reading.twins], reading.refused_lines) == (["P1", "Main Total", "Air handler 3"], [3])
    assert reading.notes[1:] == [
        'line 2 is read as   P1   kW = 1   Type = "Pump"',
        "line 5 is read as   Air handler 3",
    ]


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("Tag,Maker\nP1,{}\n", {"id": "Tag"}),
        ("Time,Maker\n2026-03-01T08:50:00Z,{}\n", {"twin": "P1"}),
        ("source,name,target,Maker\nP1,feeds,P2,{}\n", {"column": "Maker"}),
    ],
)
def test_the_example_row_has_legible_letters_and_no_control_characters(tmp_path, text, options):
    notes = read(tmp_path, text.format("Müller 水泵\u202e"), **options).notes
    assert notes[1].endswith('Maker = "Müller 水泵\\u202e"')
