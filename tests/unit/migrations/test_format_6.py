"""A chain that release 1.0.0 wrote becomes the chain that this code would have written."""

import os
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import plyvel
import pytest

from scripts.benchmark.chain import Chain
from tests.support.ledger.refusals import refused
from tests.support.releases.programs import RELEASES, ROOT, SOURCES, unpack
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.records import EXPIRY_KEY, encode_height, header_key
from twinledger.server.storage.disk.failure import StorageFailure
from twinledger.server.storage.folder import format_6
from twinledger.server.storage.folder.data_folder import DataFolder

BLOCKS, TWINS, KEPT = 90, 40, 16


@pytest.fixture(scope="module")
def released(tmp_path_factory) -> Path:
    folder = unpack("1.0.0", tmp_path_factory.mktemp("release"))
    show = ["git", "-C", str(ROOT), "show", f"{RELEASES['1.0.0']}:scripts/benchmark/chain.py"]
    source = subprocess.run(show, capture_output=True, check=True, text=True).stdout
    source += f"\nchain = Chain.create(Path('data'))\nchain.grow({BLOCKS}, {TWINS})\nchain.close()"
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(SOURCES)}
    subprocess.run([sys.executable, "-c", source], cwd=folder, env=variables, check=True)
    assert "format 5" in (folder / "data/folder").read_text()
    return folder / "data"


@pytest.fixture
def data(released, tmp_path) -> Path:
    return shutil.copytree(released, tmp_path / "data")


def content(chain: Chain) -> dict:
    store = chain.stores.chain
    records = {key: value for key, value in store.view.scan(b"", b"\xff") if key != EXPIRY_KEY}
    for height in range(BLOCKS + 1):
        records["changed", height] = store.changed.block(height)
    for height in range(BLOCKS - KEPT, BLOCKS + 1):
        for twin in (TwinId(f"pump-{number}") for number in range(TWINS)):
            records[twin, height] = ChainProofs(store).twin(twin, height)
    return records


@pytest.mark.slow
def test_its_records_proofs_and_changes_equal_those_of_a_new_chain(data, tmp_path, monkeypatch):
    monkeypatch.setattr(format_6, "_BATCH_RECORDS", 7)
    with closing(Chain.create(tmp_path / "new")) as new, closing(Chain.open(data)) as migrated:
        new.grow(BLOCKS, TWINS)
        assert migrated.stores.chain.trees.oldest_height == BLOCKS - KEPT
        assert content(migrated) == content(new)
        migrated.grow(KEPT + 4, TWINS)
    assert audit_folder(data).sound


def test_it_is_audited_without_being_migrated(data):
    assert audit_folder(data).sound
    assert "format 5" in (data / "folder").read_text()


def test_it_does_not_begin_without_room_for_a_second_chain(data, monkeypatch):
    size = sum(each.stat().st_size for each in (data / "chain").iterdir())
    monkeypatch.setattr(format_6, "free_bytes", lambda _: size - 1)
    with DataFolder.open(data) as folder:
        with pytest.raises(StorageFailure, match=r"needs \d+ MiB of free space") as failure:
            folder.open_stores()
        assert (failure.value.code, list(data.glob("format-*"))) == ("DISK_FULL", [])
        assert "format 5" in (data / "folder").read_text()
        monkeypatch.setattr(format_6, "free_bytes", lambda _: size)
        folder.open_stores().close()
    assert "format 6" in (data / "folder").read_text()


def test_a_chain_with_a_hole_is_rebuilt(data):
    with plyvel.DB(str(data / "chain")) as chain:
        chain.delete(header_key(BLOCKS - 3))
        chain.delete(b"g" + encode_height(BLOCKS - 3))
    with closing(Chain.open(data)) as chain:
        assert chain.stores.chain.applied_height is None


def test_a_damaged_chain_stays_as_it_was_until_the_operator_moves_it_away(data, tmp_path):
    with plyvel.DB(str(data / "chain")) as chain:
        chain.delete(b"g" + encode_height(BLOCKS - 3))
    with DataFolder.open(data) as folder, refused(Code.DATA_DAMAGED, "height 87 made stale"):
        folder.open_stores()
    assert "format 5" in (data / "folder").read_text()
    (data / "chain").rename(tmp_path / "away")
    with closing(Chain.open(data)) as chain:
        assert chain.stores.log.last_index() == BLOCKS
