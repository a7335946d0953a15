"""What each format makes of awkward names and values, read back by independent programs."""

import csv
import errno
import json
import os
import struct
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import openpyxl
import pytest

from tests.support.bulk.tables import Reading
from tests.support.ledger.refusals import refused
from tests.support.twins.dtdl import content, interface, obj, prop
from twinledger.bulk import packages
from twinledger.bulk.archive.manifest import Omission, Source
from twinledger.bulk.archive.reading import is_archive, read_archive
from twinledger.bulk.records import ModelDocument, SampleRun, TwinEntry
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.writers import archive, tables, workbook
from twinledger.bulk.writers.destination import Destination
from twinledger.bulk.writers.writer import (
    ExportedRelationship,
    ExportedTwin,
    HourOfSamples,
    Writer,
)
from twinledger.client.dtdl.parser import parse
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.escapes import escape_path, escape_twin_id
from twinledger.plugins.graphs.azure_writer import AzureOmission
from twinledger.system.files import durable

MARCH = 1_772_323_200_000_000
SOURCE = Source(bytes(32), 9, MARCH, "utility/admin", proven=True)
PUMP, MOTOR = "dtmi:utility:Pump;1", "dtmi:utility:Motor;1"
DOCUMENTS = [
    interface(prop("speed"), model_id=MOTOR),
    interface(
        prop("note", "string"),
        prop("seen", "dateTime"),
        prop("place", obj("dtmi:utility:Place;1", [{"name": "f0", "schema": "string"}])),
        content("Component", "motor", schema=MOTOR),
        content("Component", "spare", schema=MOTOR),
        model_id=PUMP,
    ),
]
MODELS = parse({"models": json.dumps(DOCUMENTS).encode()}).models
VALUES = [
    5,
    5.0,
    -0.0,
    2**63 - 1,
    1e280,
    True,
    None,
    "",
    "5",
    "true",
    'a,"b"\r\n',
    "=1+1",
    "ü\u2028",
]
VALUES += [b"\0", Timestamp(-1), [1, "a"], {"$bytes": 1}]
DIN = escape_twin_id("=A1+B2")


def export(
    path: Path,
    twins: Sequence[ExportedTwin] = (),
    relationships: Sequence[tuple[str, str, str]] = (),
    hours: Sequence[HourOfSamples] = (),
    *,
    format_name: str = "",
    force: bool = False,
) -> Writer:
    with Destination(path, format_name, force=force).writer(SOURCE) as writer:
        writer.begin({each.id: each for each in MODELS})
        admitted = [*filter(writer.admit, twins)]
        writer.write_models(MODELS)
        writer.write_twins(admitted)
        writer.write_relationships(ExportedRelationship(*each) for each in relationships)
        if hours:
            writer.write_samples(hours)
        writer.finish()
    return writer


def twin(twin_id: str, reported: dict[str, Any], model: str = "", **more: Any) -> ExportedTwin:
    return ExportedTwin(twin_id, model, "utility", reported, **more)


def hour(values: Sequence[Any], series: str = "flow") -> HourOfSamples:
    return HourOfSamples("a", series, [MARCH + n * 20_000_001 for n in range(len(values))], values)


def records(path: Path, kind: type) -> list[Any]:
    return [each for each in read_archive(path, "a") if isinstance(each, kind)]


def test_every_type_of_value_survives_an_archive(tmp_path: Path) -> None:
    values = {f"p{number:02}": value for number, value in enumerate(VALUES)}
    samples = hour(VALUES, "-a/b")
    export(path := tmp_path / "a.zip", [twin("a", values, desired=values)], hours=[samples])
    (entry,), (run,) = records(path, TwinEntry), records(path, SampleRun)
    assert repr(entry.reported) == repr(entry.desired) == repr(values)
    assert repr((run.twin, run.series, run.times_us, run.values)) == repr(tuple(samples))


def test_large_twins_and_ontologies_are_divided(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archive, "_PART_BYTES", 250)
    reported, desired = {"a": "x" * 300, "b": 1, "c": 2}, {"a": "y" * 300, "b": 3}
    export(path := tmp_path / "a.zip", [twin("a", reported, desired=desired)])
    entries = records(path, TwinEntry)
    assert len(entries) == 5
    assert [item for each in entries for item in each.reported.items()] == [*reported.items()]
    assert [item for each in entries for item in each.desired.items()] == [*desired.items()]
    documents = dict(records(path, ModelDocument))
    assert (len(documents), parse(documents).models) == (2, MODELS)


def test_a_very_regular_archive_is_not_taken_for_a_bomb(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(packages, "UNPACKED_BYTES_ALLOWED", 2**20)
    samples = HourOfSamples("a", "state", [MARCH] * 3_000, ["x" * 1_000] * 3_000)
    export(path := tmp_path / "a.zip", hours=[samples])
    assert [line for run in records(path, SampleRun) for line in run.lines] == [*range(2, 3_002)]
    assert [each.name for each in tmp_path.iterdir()] == ["a.zip"]


def test_azure_gets_nested_values_and_only_what_it_takes(tmp_path: Path) -> None:
    values = {"motor/speed": 1.5, "place/f0": "hall", "seen": Timestamp(MARCH), "note": "ü" * 2_049}
    twins = [
        twin("pump", values, PUMP, desired={"note": ""}),
        twin("label", {}, "Pump"),
        twin("old", {}, PUMP, retired=True),
        twin("large", {f"place/f{n}": "x" * 4_000 for n in range(9)}, PUMP),
    ]
    links = [("pump", "feeds", "pump"), ("pump", "motor.drives", "pump")]
    writer = export(path := tmp_path / "a.ndjson", twins, links)
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    assert [each.get("Section") or each.get("@id") for each in lines] == [
        *("Header", None, "Models", MOTOR, PUMP, "Twins", None, "Relationships", None)
    ]
    assert lines[1] == {
        "fileVersion": "1.0.0",
        "author": "utility/admin",
        "organization": "utility",
    }
    assert lines[6] == {
        "$dtId": "pump",
        "$metadata": {"$model": PUMP},
        "motor": {"$metadata": {}, "speed": 1.5},
        "spare": {"$metadata": {}},
        "place": {"f0": "hall"},
        "seen": "2026-03-01T00:00:00Z",
    }
    assert lines[8].pop("$relationshipId").startswith("feeds-")
    assert lines[8] == {"$dtId": "pump", "$targetId": "pump", "$relationshipName": "feeds"}
    kinds = "UNMODELLED_TWINS RETIRED_TWINS LARGE_TWINS UNFIT_VALUES DESIRED_VALUES OWNERS"
    assert writer.left_out == {
        (Omission.__members__ | AzureOmission.__members__)[it]: 1
        for it in [*kinds.split(), "COMPONENT_RELATIONSHIPS"]
    }


def rows(path: Path) -> list[list[str]]:
    with path.open(encoding="utf-8-sig", newline="") as file:
        return [*csv.reader(file)]


def test_csv_shows_own_names_and_has_no_formula_in_any_cell(tmp_path: Path) -> None:
    values = {escape_path("+Temp, °C"): -1.5, "id": "@SUM(A1)", "note": "Kühler aus", "z": "a;=1"}
    twins = [
        twin(DIN, values, "-Pump", desired={"z": "007"}),
        twin(escape_twin_id("Kühler;@1"), {}),
    ]
    export(
        path := tmp_path / "t",
        twins,
        [(DIN, "feeds", DIN)],
        [hour(["=1"], "-x")],
        format_name="csv",
    )
    assert rows(path / "twins.csv") == [
        [
            *("id", "model", "owner", "retired", "successor"),
            *('"+Temp, °C"', "reported/id", "note", "z", "desired/z"),
        ],
        [
            *('"=A1+B2"', '"-Pump"', "utility", "false", ""),
            *("-1.5", '"@SUM(A1)"', "Kühler aus", '"a\\u003b=1"', '"007"'),
        ],
        ['"Kühler\\u003b@1"', "", "utility", "false", *[""] * 6],
    ]
    assert rows(path / "relationships.csv")[1] == ['"=A1+B2"', "feeds", '"=A1+B2"']
    assert rows(path / "samples.csv")[1] == ["2026-03-01T00:00:00Z", "a", '"-x"', '"=1"']
    assert json.loads((path / "about.json").read_text())["height"] == 9
    assert not is_archive(path)


def sheets(path: Path) -> dict[str, list[list[Any]]]:
    book = openpyxl.load_workbook(path)
    cells = [cell for sheet in book for row in sheet.rows for cell in row]
    assert not any(cell.data_type == "f" or cell.hyperlink for cell in cells)
    return {sheet.title: [[*row] for row in sheet.values] for sheet in book}


def test_a_workbook_keeps_text_as_text_and_numbers_exact(tmp_path: Path) -> None:
    texts = ["=1+1", "{=A1}", "007", "https://example.com", "x" * 32_767]
    texts.append("<r></r></is><f>1+1</f><is><r></r>")
    others = [0.1 + 0.2, 1e-300, 10**15 - 1, True, 2**53 + 1, "😀" * 16_384, "", b"hi"]
    writer = export(path := tmp_path / "a.xlsx", [twin(DIN, {})], hours=[hour(texts + others)])
    book = sheets(path)
    assert book["twins"][1] == ["=A1+B2", None, "utility", False, None]
    assert [row[3] for row in book["samples"][1:]] == [
        *texts,
        *others[:4],
        *("9007199254740993", "[left out: 32,768 characters]", '""'),
        '{"$bytes": "aGk="}',
    ]
    assert (writer.left_out[Omission.LONG_CELLS], writer.left_out[Omission.LONG_INTEGERS]) == (1, 1)
    assert ["height", 9, None] in book["about"]
    assert "Authors and proofs stay with the old chain" in str(book["about"])


def test_a_long_table_goes_on_in_further_sheets(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(workbook, "ROWS_MAX", 20)
    export(tmp_path / "a.xlsx", hours=[hour([*range(38)])])
    book = sheets(tmp_path / "a.xlsx")
    assert [*book] == ["twins", "relationships", "samples", "samples 2", "about"]
    assert [row[3] for row in book["samples 2"]] == ["value", *range(19, 38)]


def test_more_columns_than_a_table_has_are_refused(tmp_path: Path) -> None:
    wide = twin("a", {f"p{number}": 1 for number in range(tables.COLUMNS_MAX)})
    with refused(Code.EXPORT_FAILED, "16,384 columns"):
        export(tmp_path / "a.xlsx", [wide])
    assert [*tmp_path.iterdir()] == []


def test_a_file_is_replaced_only_by_force_and_stays_private(tmp_path: Path) -> None:
    (path := tmp_path / "a.zip").touch(0o600)
    with refused(Code.EXPORT_FAILED, "add --force"):
        export(path)
    export(path, force=True)
    assert (zipfile.is_zipfile(path), path.stat().st_mode & 0o777) == (True, 0o600)


def test_a_file_that_appears_meanwhile_is_kept(tmp_path: Path) -> None:
    destination = Destination(path := tmp_path / "a.zip", "", force=False)
    with refused(Code.EXPORT_FAILED, "add --force"), destination.writer(SOURCE):
        path.write_text("another's")
    assert path.read_text() == "another's"


def test_force_replaces_only_the_folder_of_an_export(tmp_path: Path) -> None:
    export(path := tmp_path / "t", hours=[hour([1])], format_name="csv")
    export(path, format_name="csv", force=True)
    assert not (path / "samples.csv").exists()
    (path / "thesis.txt").touch()
    with refused(Code.EXPORT_FAILED, "is not the folder of an earlier export"):
        export(path, format_name="csv", force=True)


def test_the_earlier_folder_stays_if_the_new_one_cannot_be_moved(tmp_path, monkeypatch) -> None:
    def rename(source: Path, target: Path) -> None:
        if source.name == "export":
            raise PermissionError(errno.EACCES, "Access is denied")
        source.replace(target)

    export(path := tmp_path / "t", hours=[hour([1])], format_name="csv")
    monkeypatch.setattr("twinledger.system.files.platform.rename", rename)
    with refused(Code.EXPORT_FAILED, "Access is denied"):
        export(path, format_name="csv", force=True)
    assert (path / "samples.csv").exists()


def test_an_earlier_folder_that_cannot_be_put_back_is_kept_and_named(tmp_path, monkeypatch) -> None:
    def rename(source: Path, target: Path) -> None:
        if target == path:
            raise PermissionError(errno.EACCES, "Access is denied")
        source.replace(target)

    export(path := tmp_path / "t", hours=[hour([1])], format_name="csv")
    monkeypatch.setattr("twinledger.system.files.platform.rename", rename)
    with refused(Code.EXPORT_FAILED, "the earlier export is now"):
        export(path, format_name="csv", force=True)
    (kept,) = tmp_path.iterdir()
    assert (kept / "samples.csv").exists()


def test_ctrl_c_between_the_two_moves_puts_the_earlier_folder_back(tmp_path, monkeypatch) -> None:
    def rename(source: Path, target: Path) -> None:
        source.replace(target)
        if source == path:
            raise KeyboardInterrupt

    export(path := tmp_path / "t", hours=[hour([1])], format_name="csv")
    monkeypatch.setattr("twinledger.system.files.platform.rename", rename)
    with pytest.raises(KeyboardInterrupt):
        export(path, format_name="csv", force=True)
    assert (path / "samples.csv").exists()


def test_a_replaced_file_keeps_its_mode_and_a_new_one_gets_the_strictest(tmp_path) -> None:
    export(path := tmp_path / "t", hours=[hour([1])], format_name="csv")
    (path / "samples.csv").chmod(0o640)
    (path / "relationships.csv").touch()
    (path / "relationships.csv").chmod(0o600)
    (path / "twins.csv").unlink()
    export(path, hours=[hour([1])], format_name="csv", force=True)
    modes = [(path / name).stat().st_mode & 0o777 for name in ("samples.csv", "twins.csv")]
    assert (modes, list(tmp_path.iterdir())) == ([0o640, 0o600], [path])


@pytest.mark.parametrize(
    ("is_member", "modes"),
    [(True, (0o640, 0o640)), (False, (0o640, 0o600)), (False, (0o604, 0o600))],
)
@pytest.mark.parametrize(
    "replace", [lambda it: export(it, force=True), lambda it: durable.replace(it, b"")]
)
def test_no_other_group_can_read_a_replaced_file(tmp_path, monkeypatch, replace, is_member, modes):
    def chown(*_: object) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    export(path := tmp_path / "a.zip")
    groups = set(os.getgroups() if os.geteuid() else [1234]) - {path.stat().st_gid}
    if not groups:
        pytest.skip("this user has only one group")
    os.chown(path, -1, group := groups.pop())
    path.chmod(modes[0])
    if not is_member:
        monkeypatch.setattr(os, "chown", chown)
    replace(path)
    assert (path.stat().st_gid == group, path.stat().st_mode & 0o777) == (is_member, modes[1])


def test_a_replacement_is_closed_to_others_until_it_has_its_permissions(tmp_path, monkeypatch):
    (path := tmp_path / "a").touch()
    path.chmod(0o644)
    monkeypatch.setattr("twinledger.system.files.platform.set_permissions", lambda *_: None)
    durable.replace(path, b"")
    assert path.stat().st_mode & 0o777 == 0o600


def test_the_folder_of_another_user_is_refused_at_once(tmp_path, monkeypatch) -> None:
    export(path := tmp_path / "t", format_name="csv")
    monkeypatch.setattr(os, "access", lambda *_: False)
    with refused(Code.EXPORT_FAILED, "you may not change"):
        Destination(path, "csv", force=True)


@pytest.mark.skipif(not hasattr(os, "setxattr"), reason="only Linux has these access lists")
@pytest.mark.parametrize("kind", ["access", "default"])
def test_a_replaced_file_keeps_its_access_list_and_inherits_none(tmp_path, kind) -> None:
    def permissions():
        return path.stat().st_mode, {name: os.getxattr(path, name) for name in os.listxattr(path)}

    export(path := tmp_path / "a.zip")
    path.chmod(0o640)
    # user::rwx, user:ID:r, group::-, mask::r, other::-
    entries = ((1, 7), (2, 4), (4, 0), (16, 4), (32, 0))
    raw = b"\2\0\0\0" + b"".join(struct.pack("<HHI", *each, os.getuid()) for each in entries)
    os.setxattr(path if kind == "access" else tmp_path, f"system.posix_acl_{kind}", raw)
    expected = permissions()
    export(path, force=True)
    assert permissions() == expected


@pytest.mark.parametrize("name", ["a.zip", "a.xlsx", "a.ndjson", "a.csv"])
def test_a_full_disk_leaves_nothing(tmp_path: Path, name: str) -> None:
    destination = Destination(tmp_path / name, "", force=False)

    def fail() -> None:
        with destination.writer(SOURCE) as writer:
            writer.write_twins([])
            raise OSError(errno.ENOSPC, "No space left on device")

    with refused(Code.EXPORT_FAILED, f"{name}: No space left"):
        fail()
    assert [*tmp_path.iterdir()] == []


def test_an_unclear_name_asks_for_the_format(tmp_path: Path) -> None:
    with refused(Code.BAD_REQUEST, "or add --format"):
        export(tmp_path / "site.json")


@pytest.mark.parametrize("format_name", ["xlsx", "csv"])
def test_exported_tables_come_back_whole_with_the_same_values(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, format_name: str
) -> None:
    monkeypatch.setattr(workbook, "ROWS_MAX", 20)
    texts = ["13", "off", "null", str(2**60), "[1]", '""', " a ", "2026-03-01T00:00:00Z", "N/A"]
    texts += ["[left out: 5 characters]", "a\r_x0041_\0", "#DIV/0!", "1.10", "\uff1d1+1", "9" * 19]
    values = [2**60, Timestamp(MARCH + 1), 0.1 + 0.2, *VALUES, *texts]
    reported = {f"p{number:02}": value for number, value in enumerate(values)}
    names = ["=A1+B2", "a, b", '"q"', "null", "0071", "\uff1d1"]
    twins = [twin(escape_twin_id(each), reported, desired={"z": ""}) for each in names]
    links = [(each.id, "feeds", each.id) for each in twins]
    export(path := tmp_path / "t", twins, links, [hour(values)], format_name=format_name)
    reading = Reading.of(read_source(path, TableMapping()))
    if format_name == "xlsx":
        values = [int(it) if repr(it) in ("5.0", "-0.0") else it for it in values]
    else:
        assert rows(path / "twins.csv")[-1][0] == '"\uff1d1"'
    assert ([*reading.twins], reading.refusals) == (names, [])
    assert repr([*reading.twins["null"].reported.values()]) == repr(reading.values) == repr(values)
    assert reading.twins["null"].desired == {"z": ""}
    assert reading.relationships == [(each, "feeds", each) for each in names]
    assert reading.times[1] == "2026-03-01T00:00:20.000001Z"
    assert reading.losses["models, as the export says (this format has no place for them)"] == 2
    assert len(reading.losses) == 2  # the other one is the owners


def test_a_value_that_no_cell_held_comes_back_as_a_loss(tmp_path: Path) -> None:
    export(path := tmp_path / "a.xlsx", [twin("a", {"b": "x" * 40_000})], hours=[hour([1])])
    reading = Reading.of(read_source(path, TableMapping(sheet="twins")))
    assert (reading.twins["a"].reported, reading.series) == ({}, {})
    assert reading.losses["values of more than 32,767 characters, which the export left out"] == 1
    assert sum("32,767" in each for each in reading.losses) == 1
