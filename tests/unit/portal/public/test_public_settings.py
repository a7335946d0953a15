"""The file that says what is published."""

import os
from pathlib import Path

import pytest

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.records import TwinRecord
from twinledger.portal.public import settings
from twinledger.portal.public.settings import PartRelationship, Publication, PublicSettings

PACK = Publication(
    model="Pack", values=("reported/soh",), parts=(PartRelationship(name="contains"),)
)
STORED = PublicSettings.new(bytes(32), "utility").changed(publications=[PACK], withdrawn=["p-1"])


@pytest.fixture
def path(tmp_path: Path) -> Path:
    settings.replace(tmp_path / "public.json", None, STORED)
    return tmp_path / "public.json"


def test_the_file_is_private_and_is_refused_once_it_is_not(path: Path) -> None:
    assert (settings.read(path), path.stat().st_mode & 0o777) == (STORED, 0o600)
    assert STORED.secret not in repr(STORED)
    path.chmod(0o644)
    with pytest.raises(LedgerError, match="chmod 600"):
        settings.read(path)


@pytest.mark.parametrize(
    ("twin_id", "model", "owner", "expected"),
    [
        ("p-2", "Pack", "utility", PACK),
        ("p-1", "Pack", "utility", None),
        ("p-2", "Pack", "maker", None),
        ("p-2", "dtmi:utility:Pack;1", "utility", None),
    ],
)
def test_only_an_own_twin_of_that_model_that_is_not_withdrawn_has_a_page(
    twin_id, model, owner, expected
) -> None:
    twin = TwinRecord(twin_id, model, owner, 1, b"", False, None, 0, b"", 0)
    assert STORED.publication_of(twin) == expected


def test_nobody_writes_a_file_that_the_owner_of_the_folder_could_not_read(path: Path, monkeypatch):
    if os.geteuid() == 0:
        os.chown(path.parent, 12_345, -1)
    else:
        monkeypatch.setattr(os, "geteuid", lambda: 0)
    with pytest.raises(LedgerError, match="act as its owner"):
        settings.replace(path, STORED, STORED.changed(withdrawn=[]))
    assert settings.read(path) == STORED


def test_a_command_that_was_overtaken_replaces_neither_a_secret_nor_a_withdrawal(path: Path):
    for stale in (None, STORED.changed(withdrawn=[])):
        with pytest.raises(LedgerError, match="changed by another command"):
            settings.replace(path, stale, PublicSettings.new(bytes(32), "utility"))
    assert settings.read(path) == STORED


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"withdrawn"', '"withdrawm"', "withdrawm: there is no such setting"),
        ('"listen"', '"withdrawn": [], "listen"', "the key .withdrawn. twice"),
        ('"version": 3', '"version": 4', "a newer release wrote it"),
        ("reported/soh", "content/reported/price", "publications.0.values.0: .* is neither"),
        ("reported/soh", "reported/*", "publications.0.values.0"),
        ("false", '"no"', "parts.0.incoming"),
        (":7482", ":0", "listen: .* a fixed port"),
        ('"listen"', '"tls_key": "k", "listen"', "TLS needs both"),
        ('"secret": "', '"secret": "0', "secret: "),
        ('"company"', "company", "line 4"),
    ],
)
def test_a_fault_is_named_without_the_secret(path: Path, old: str, new: str, message: str):
    path.write_text(path.read_text().replace(old, new))
    with pytest.raises(LedgerError, match=message) as caught:
        settings.read(path)
    assert STORED.secret not in caught.value.message


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_that_a_windows_editor_saved_is_read(path: Path, encoding: str) -> None:
    path.write_text(path.read_text(), encoding, newline="\r\n")
    assert settings.read(path) == STORED


def test_a_file_of_the_first_version_is_read_and_changed_into_the_present_one(path: Path):
    path.write_text(path.read_text().replace('"version": 3', '"version": 1'))
    stored = settings.read(path)
    normal = (settings.Condition(key="reported/recall", normal="false"),)
    marked = settings.Publication(model="Box", values=("reported/recall",), conditions=normal)
    settings.replace(path, stored, stored.publishing(marked))
    assert (stored.version, settings.read(path)) == (1, STORED.publishing(marked))
