"""Packed tables are read like plain ones, each file is accounted for, and sensors stay apart."""

import bz2
import gzip
import io
import lzma
import tarfile
import tempfile
import zipfile

import pytest

from tests.support.bulk.tables import Reading
from tests.support.ledger.refusals import refused
from twinledger.bulk import packages
from twinledger.bulk.readings.sources import SampleSource
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.asking.sensor_names import SensorNames
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.core.ledger.errors import Code

MARCH, APRIL = (b"time,Temp\n2026-0%d-01T00:00:00Z,%d.5\n" % (it, it) for it in (3, 4))


def zip_of(files):
    with zipfile.ZipFile(content := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as package:
        for name, each in files.items():
            package.writestr(name, each)
    return content.getvalue()


def tar_of(files):
    with tarfile.open(fileobj=(content := io.BytesIO()), mode="w") as package:
        for name, each in files.items():
            (member := tarfile.TarInfo(f"./{name}")).size = len(each)
            package.addfile(member, io.BytesIO(each))
    return content.getvalue()


def read(source, **options):
    source = io.BytesIO(source) if isinstance(source, bytes) else source
    return Reading.of(read_source(source, TableMapping.of({"twin": "p"} | options)))


@pytest.mark.parametrize(
    "pack",
    [
        gzip.compress,
        lambda it: bz2.compress(it, 1),
        lambda it: lzma.compress(it, preset=0),
        lambda it: zip_of({"a.csv": it, "README": b"Hello"}),
        lambda it: gzip.compress(tar_of({"a.csv.gz": gzip.compress(it)})),
        lambda it: tar_of({"a.zip": zip_of({"a.csv": it})}),
    ],
)
def test_a_packed_table_is_read_on_every_way_in_and_leaves_no_file(tmp_path, monkeypatch, pack):
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    assert read(pack(MARCH)).values == [3.5]
    assert not list((tmp_path / "temporary").iterdir())
    assert SampleSource("a", pack(MARCH)).usual().values == [3.5]
    (tmp_path / "tags").write_bytes(pack(b"tag,twin,series\nTemp,q,t\n"))
    assert list(read(MARCH, twin=None, tags=tmp_path / "tags").series) == ["q t"]


def test_each_file_of_a_package_or_folder_is_read_or_named(tmp_path):
    others = {
        "__MACOSX/._a.csv": b"\0\5",
        "Metadaten_Geo.txt": b"id;height;from;to\n" + b"44;43.5;19690101;20070331\n" * 6,
        "a.refused.csv": APRIL,
        "site.csv": b"key,value\nname,Aalen\nheight,430\n",
        "index.html": b"<html>Hello",
        "station.json": b'{"name": ',
        "manual.pdf": b"%PDF-1.7",
    }
    files = others | {"a.csv": MARCH, "b.txt": APRIL.replace(b"Temp", b"Flow")}
    (tmp_path / "__MACOSX").mkdir()
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    for reading in map(read, (zip_of(files), tar_of(files), tmp_path)):
        assert (reading.values, reading.losses.total()) == ([3.5, 4.5], len(others))
        assert all(each.partition("/")[0] in str(reading.losses) for each in others)


@pytest.mark.parametrize(
    "files",
    [
        {"north.csv": MARCH, "south.csv": APRIL},
        {"20110503.csv": MARCH, "20110504.csv": APRIL},
        {"2025.csv": MARCH, "2026.csv": MARCH},
    ],
)
def test_tables_that_may_be_of_different_sensors_are_not_joined_unasked(files):
    with refused(Code.FILE_AMBIGUOUS, "--combine apart"):
        read(zip_of(files))
    assert list(read(zip_of(files), combine="apart").series) == [f"p {n[:-4]} Temp" for n in files]
    assert list(read(zip_of(files), combine="join").series) == ["p Temp"]
    assert read(zip_of(files), table=min(files)[:-3] + "*").values == [3.5]
    with refused(Code.BAD_REQUEST, "add --table"):
        SampleSource("a", zip_of(files)).usual()


def test_tables_that_continue_each_other_are_one_series():
    reading = read(zip_of({"log_2026-04.csv": APRIL, "log_2026-03.csv": MARCH}))
    assert (list(reading.series), reading.values) == (["p Temp"], [3.5, 4.5])


def test_one_limit_counts_for_all_that_a_file_unpacks_to(monkeypatch):
    monkeypatch.setattr(packages, "UNPACKED_BYTES_ALLOWED", 2**20)
    part, deep = gzip.compress(b"a" * 400_000), MARCH
    for _ in range(4):
        deep = gzip.compress(deep)
    for content in (part * 3, zip_of(dict.fromkeys("abc", part)), deep):
        with refused(Code.FILE_TOO_LARGE, "the limit"):
            read(content)


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (gzip.compress(MARCH * 999, mtime=0)[:-6], "truncated"),
        (zip_of({"a.csv": MARCH, "b.gz": gzip.compress(APRIL)[:-9]}), "b.gz is truncated"),
        (zip_of({"a/manifest.json": "", "a/twins.jsonl": "", "a/b.csv": MARCH}), "an archive"),
        (zip_of({}), "has no tables"),
        (b'<?xml version="1.0"?><ifcXML/>', "an IFC model in XML"),
        (b'<?xml version="1.0"?><epcis:EPCISDocument/>', "EPCIS in XML"),
        ('<?xml version="1.0"?><feed/>'.encode("utf-16"), "is XML"),
        (gzip.compress(b"\x89HDF\r\n"), "HDF5"),
        (zip_of({"a.db": b"SQLite format 3\0"}), "a.db is an SQLite database"),
        (b'"TOB1","CR1000"\r\n', "convert it to TOA5"),
        (b"TDSm\x0e\0\0\0", "TDMS"),
        (b"7z\xbc\xaf\x27\x1c", "unpack it first"),
        (zip_of({"[Content_Types].xml": "", "word/document.xml": ""}), "docx"),
        (zip_of({"[Content_Types].xml": "", "xl/workbook.bin": ""}), "xlsb"),
        (b'<Patient xmlns="http://hl7.org/fhir"/>', "FHIR in XML"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_damage_and_formats_that_are_not_read_are_named(content, words):
    with refused(Code.FILE_UNREADABLE, words):
        read(content)


@pytest.mark.parametrize("name", ["metadata", "README", "b_with_metadata", "license_plate_counts"])
def test_a_log_is_read_although_its_name_has_a_word_of_descriptions(name):
    files = {"a.csv": MARCH, f"{name}.csv": APRIL}
    assert f"p {name} Temp" in read(zip_of(files), combine="apart").series


def test_a_number_that_is_not_the_year_of_the_data_may_name_a_sensor():
    with refused(Code.FILE_AMBIGUOUS, "--combine apart"):
        read(zip_of({"room-2025.csv": MARCH, "room-2026.csv": APRIL}))


def test_the_dated_files_of_one_sensor_stay_together_when_sensors_are_kept_apart():
    files = {"North-2026-03.csv": MARCH, "North-2026-04.csv": APRIL, "south-2026-03.csv": MARCH}
    assert list(read(zip_of(files), combine="apart").series) == ["p North Temp", "p south Temp"]
    overlapping = files | {"North-2026-04.csv": MARCH}
    with refused(Code.FILE_AMBIGUOUS, "rename one"):
        read(zip_of(overlapping), combine="apart")


def test_the_series_of_a_growing_folder_keep_their_names(tmp_path):
    for name, content in {"n-2026-03.csv": MARCH, "n-2026-04.csv": APRIL}.items():
        (tmp_path / name).write_bytes(content)
        assert list(read(tmp_path, combine="apart").series) == ["p n Temp"]


def test_a_serial_number_takes_the_place_of_a_date():
    days = {"03-01": (111, MARCH), "04-01": (111, APRIL), "04-02": (222, APRIL)}
    content = zip_of({f"2026-{day}.csv": b"Serial: %d\n%b" % it for day, it in days.items()})
    records = SensorNames().checked(
        lambda it: read_source(io.BytesIO(content), it), TableMapping(twin="p", combine="apart")
    )
    assert list(Reading.of(records).series) == ["p 111/Temp", "p 222/Temp"]


@pytest.mark.parametrize("name", ["room-2028", "room-2028-03-01", "room-20280301"])
def test_a_file_keeps_its_series_when_it_grows_into_the_year_in_its_name(name):
    grown = MARCH + MARCH.splitlines()[1].replace(b"2026", b"2028") + b"\n"
    early, late = (read(zip_of({f"{name}.csv": it}), combine="apart") for it in (MARCH, grown))
    assert [*early.series] == [*late.series]


@pytest.mark.parametrize("name", ["g/v-01", "v-01-2026-03", "v-01_03-2026", "v-01-2026-W03"])
def test_neither_a_date_nor_the_packed_folder_names_a_series(tmp_path, name):
    (path := tmp_path / "g.zip").write_bytes(zip_of({f"{name}.csv": MARCH}))
    assert [*read(path, combine="apart").series] == ["p v-01 Temp"]


def test_a_number_that_is_not_the_month_of_the_data_may_name_a_sensor():
    with refused(Code.FILE_AMBIGUOUS, "perhaps of different sensors"):
        read(zip_of({"tank-07-2026.csv": MARCH, "tank-08-2026.csv": APRIL}))
