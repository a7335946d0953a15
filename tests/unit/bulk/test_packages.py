"""A package is read whole and unaltered, or refused quickly with the cause."""

import gzip
import io
import json
import tarfile
import zipfile

import pytest

from tests.support.twins.dtdl import interface, prop
from twinledger.bulk import packages
from twinledger.bulk.records import ModelDocument
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.core.ledger.errors import Code, LedgerError

FILES = {
    f"onto/m{n}.json": json.dumps(interface(prop(), model_id=f"dtmi:a:M{n};1")).encode()
    for n in range(3)
}


def tar_of(files):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as package:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            package.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def zip_of(files):
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as package:
        for name, content in files.items():
            package.writestr(name, content)
    return buffer.getvalue()


def tgz_of(files):
    return gzip.compress(tar_of(files), mtime=0)


@pytest.fixture
def read(tmp_path):
    def documents(content):
        (tmp_path / "package").write_bytes(content)
        records = read_source(tmp_path / "package", TableMapping())
        return [each.content for each in records if isinstance(each, ModelDocument)]

    return documents


def refusal(read, content):
    with pytest.raises(LedgerError) as error:
        read(content)
    return error.value


@pytest.mark.parametrize("pack", [tar_of, tgz_of, zip_of])
def test_the_models_of_a_package_are_read_and_its_other_files_are_not(read, pack):
    others = {"README": b"text", "package.json": b"{}", ".git/x.json": FILES["onto/m0.json"]}
    assert read(pack(FILES | others)) == [*FILES.values()]


@pytest.mark.slow
@pytest.mark.parametrize("pack", [tgz_of, zip_of])
def test_a_flipped_bit_never_alters_a_model(read, pack):
    content = pack(FILES)
    for position in range(0, len(content), 2):
        damaged = bytearray(content)
        damaged[position] ^= 1 << position % 8
        try:
            documents = read(bytes(damaged))
        except LedgerError:
            continue
        assert documents == [*FILES.values()], position


def test_a_tar_file_that_ends_after_a_member_is_truncated(read):
    assert "truncated" in refusal(read, tar_of(FILES)[:2048]).detail


@pytest.mark.parametrize("pack", [tgz_of, zip_of])
@pytest.mark.parametrize("name", ["../m.json", "/etc/m.json", "a\\..\\..\\m.json", "C:\\m.json"])
def test_a_name_outside_the_folder_is_refused(read, pack, name):
    assert "outside its folder" in refusal(read, pack(FILES | {name: b"{}"})).detail


@pytest.mark.parametrize("pack", [tgz_of, zip_of])
def test_a_package_that_unpacks_to_too_much_is_refused_with_the_limit(read, pack, monkeypatch):
    monkeypatch.setattr(packages, "UNPACKED_BYTES_ALLOWED", 2**20)
    error = refusal(read, pack(FILES | {"zeros": bytes(2**21)}))
    assert (error.code, "the limit is 1 MiB" in error.detail) == (Code.FILE_TOO_LARGE, True)


def test_a_huge_header_is_refused_before_it_is_read(read):
    header = tarfile.TarInfo("long")
    header.type, header.size = tarfile.XHDTYPE, 2**31
    start = header.tobuf() + bytes(packages._READ_BYTES_MAX + 1)
    assert refusal(read, gzip.compress(start, 1)).code is Code.FILE_TOO_LARGE


def test_headers_that_tarfile_stumbles_over_count_as_damage(read):
    long_name, sparse = tarfile.TarInfo("long"), tarfile.TarInfo("sparse")
    long_name.type, sparse.pax_headers = tarfile.GNUTYPE_LONGNAME, {"GNU.sparse.map": "a,b"}
    for start in (long_name.tobuf() * 2_000, sparse.tobuf()):
        assert refusal(read, gzip.compress(start + tar_of(FILES), 1)).code is Code.FILE_UNREADABLE
