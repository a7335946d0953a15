"""An audit finds content that is missing, altered or not destroyed, and a backup holds none."""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from scripts.benchmark.chain import BLOCK_US, NODE, TIME_US, Chain
from tests.support.cli.running import Run, run  # noqa: F401 - a fixture
from tests.support.storage.items import Sample, files_in, flip, sample
from tests.unit.server.maintenance.auditing.damage import everything
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.ledger.block import encode_body
from twinledger.server.configuration import load
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.maintenance.auditing.content import settings_of
from twinledger.server.maintenance.backup import write_backup
from twinledger.server.storage.content.store import ContentStore

SETTINGS = f"""
node.id = "{NODE}"
listen = {{ client = "127.0.0.1:1", peer = "127.0.0.1:2" }}
storage.min_free_mib = 1
content.margin_mib = 0
"""


@dataclass(frozen=True)
class Holding:
    """A stopped node with two versions of a file, and a price that was erased."""

    folder: Path
    chain_id: bytes
    store: ContentStore
    first: Sample
    second: Sample
    erased: Sample

    def faults(self) -> list[str]:
        report = audit_folder(self.folder / "data", settings=load(self.folder / "node.toml"))
        return sorted(f"{each.record} {each.problem}" for each in report.findings.listed)


@pytest.fixture
def node(tmp_path: Path) -> Holding:
    folder = tmp_path / "node"
    chain = Chain.create(folder / "data")
    chain_id = chain.genesis.chain_id
    samples = [
        sample(b"a secret marker", path, "utility/admin", chain_id=chain_id)
        for path in ("file/manual.pdf", "file/manual.pdf", "reported/price")
    ]
    puts = [
        op.put_content("pump-7", each.reference.path, each.reference.commitment, ["member:utility"])
        for each in samples
    ]
    operations = (op.create_twin("pump-7"), *puts, op.erase_content("pump-7", "reported/price"))
    body = encode_body(TIME_US + BLOCK_US, [chain.sign(1, *operations)])
    chain.extend([(EntryKind.BLOCK, body)])
    chain.close()
    (folder / "node.toml").write_text(SETTINGS)
    store = load(folder / "node.toml").content_store(chain_id)
    for each in samples[:2]:
        each.put(store)
    return Holding(folder, chain_id, store, *samples)


def test_a_node_with_exactly_its_content_passes_and_is_left_as_it_is(node: Holding) -> None:
    files_in(node.folder, "*.key")[0].with_name("left-by-a-crash.key").touch()
    before = everything(node.folder)
    assert node.faults() == []
    assert everything(node.folder) == before


@pytest.mark.slow
def test_missing_altered_and_undestroyed_versions_are_each_named(node: Holding) -> None:
    node.store.destroy(node.first.reference)
    flip(files_in(node.folder, "*.item")[0], -1)
    node.erased.put(node.store)
    late = sample(b"1", "reported/price", "utility/admin", chain_id=node.chain_id)
    late.put(node.store, late.staged())
    waiting = sample(b"1", "reported/cost", "utility/admin", chain_id=node.chain_id)
    waiting.put(node.store, waiting.staged())
    assert node.faults() == [
        "a staged version of reported/price of pump-7 should have been destroyed",
        "version 2 of file/manual.pdf of pump-7 is missing",
        "version 3 of file/manual.pdf of pump-7 is damaged or altered",
        "version 4 of reported/price of pump-7 should have been destroyed",
    ]


@pytest.mark.slow
def test_the_command_finds_the_settings_beside_the_folder_but_not_for_a_copy(
    node: Holding,
    run: Run,  # noqa: F811
) -> None:
    node.store.destroy(node.second.reference)
    node.store.begin(node.second.reference, node.second.header)
    result = run("node", "audit", str(node.folder / "data"), "--json")
    [finding] = json.loads(result.stdout)["findings"]
    assert (result.exit_code, finding["problem"]) == (65, "is incomplete")
    copy = shutil.copytree(node.folder / "data", node.folder / "copy")
    report = audit_folder(copy, settings=settings_of(copy, None))
    assert report.sound
    assert "were not checked" in report.notes[0]


def test_a_copied_data_folder_of_a_holder_is_backed_up_only_with_no_content(
    node: Holding,
    run: Run,  # noqa: F811
    tmp_path: Path,
) -> None:
    copy = shutil.copytree(node.folder / "data", tmp_path / "elsewhere/data")
    result = run("node", "backup", copy, tmp_path / "backup")
    assert result.exit_code != 0
    assert "BACKUP_LACKS_CONTENT" in result.output
    assert not (tmp_path / "backup").exists()
    assert run("node", "backup", copy, tmp_path / "backup", "--no-content").exit_code == 0


def test_the_blocks_of_a_backup_hold_neither_content_nor_its_keys(
    node: Holding, tmp_path: Path
) -> None:
    write_backup(node.folder / "data", tmp_path / "backup")
    backup = b"".join(path.read_bytes() for path in files_in(tmp_path / "backup"))
    assert node.first.reference.commitment in backup
    stored = files_in(node.folder, "*.key") + files_in(node.folder, "*.item")
    assert len(stored) == 4
    for secret in (b"marker", *(path.read_bytes()[-32:] for path in stored)):
        assert secret not in backup
