"""An audit finds what is wrong, names the first height of it, and changes nothing."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from scripts.benchmark.chain import Chain
from tests.support.cli.running import Run, run  # noqa: F401 - a fixture
from tests.support.storage.journals import forge
from tests.support.storage.power import flip_bit, newest
from tests.unit.server.maintenance.auditing.damage import edit, everything, first_finding, flipped
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.storage.chain.records import (
    APPLIED_KEY,
    EXPIRY_KEY,
    OLDEST_KEY,
    encode_height,
    header_key,
    receipts_key,
    transaction_key,
    update_key,
)
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.log.records import entry_key

pytestmark = pytest.mark.slow


def test_a_sound_folder_passes_and_is_left_as_it_is(folder: Path) -> None:
    before = everything(folder)
    report = audit_folder(folder)
    assert report.sound
    assert (report.start, report.height, report.transactions) == (0, 101, 107)
    assert everything(folder) == before
    assert [path.name for path in folder.parent.iterdir()] == ["data"]


def test_a_sound_folder_passes_when_every_file_is_write_protected(folder: Path) -> None:
    for path in folder.rglob("*"):
        path.chmod(0o500 if path.is_dir() else 0o400)
    assert audit_folder(folder).sound


@pytest.mark.parametrize("budget_bytes", [0, 5_000])
def test_a_folder_passes_whatever_it_keeps_for_mirrors(folder: Path, budget_bytes: int) -> None:
    """After one block a lowered budget is not reached yet, and after ten it is."""
    for blocks in (1, 9):
        chain = Chain.open(folder, kept_changes_bytes=budget_bytes)
        chain.grow(blocks)
        chain.close()
        assert audit_folder(folder).sound


def test_a_wrong_record_for_mirrors_is_found_at_its_block(folder: Path) -> None:
    forge(folder / "chain/changed", 60, b"0", flipped(40))
    finding = first_finding(audit_folder(folder))
    assert (finding.height, finding.record) == (60, "records changed by block 60")


def test_a_wrong_replaced_value_is_found_at_its_block(folder: Path) -> None:
    forge(folder / "chain/replaced", 95, b"stwin/", flipped(10))
    finding = first_finding(audit_folder(folder))
    assert (finding.height, finding.record) == (95, "state at 'twin/pump-7' before height 95")


@pytest.mark.parametrize("journal", ["replaced", "changed"])
@pytest.mark.parametrize("offset", [3, 40])
def test_a_flipped_bit_in_a_journal_is_found(folder: Path, journal: str, offset: int) -> None:
    (file,) = (folder / "chain" / journal).iterdir()
    flip_bit(file, file.stat().st_size - 30 * offset)
    assert f"{journal}/{file.name}" in first_finding(audit_folder(folder)).problem


def test_a_journal_that_lost_a_sector_is_noted_although_nothing_depends_on_it(folder: Path) -> None:
    (file,) = (folder / "chain/changed").iterdir()
    with file.open("r+b") as opened:
        opened.seek(4096)
        opened.write(bytes(512))
    report = audit_folder(folder)
    lost = [note.split()[0] for note in report.notes if "has lost data" in note]
    assert (report.sound, lost) == (True, ["chain/changed"])


def test_a_latest_expiry_that_would_let_a_duplicate_pass_is_found(folder: Path) -> None:
    edit(folder, "chain", EXPIRY_KEY, lambda _: encode_height(5))
    assert first_finding(audit_folder(folder)).record.startswith("latest expiry")


def test_progress_reaches_the_last_height(folder: Path) -> None:
    reports = list[tuple[int, int]]()
    audit_folder(folder, progress=lambda height, last: reports.append((height, last)))
    assert reports[-1] == (101, 101)
    assert [height for height, _ in reports] == sorted(height for height, _ in reports)


def test_a_folder_in_use_is_refused(folder: Path) -> None:
    with DataFolder.open(folder), pytest.raises(LedgerError) as raised:
        audit_folder(folder)
    assert raised.value.code is Code.DATA_IN_USE


def test_a_path_that_is_no_data_folder_is_refused(tmp_path: Path) -> None:
    with pytest.raises(LedgerError) as raised:
        audit_folder(tmp_path)
    assert raised.value.code is Code.CONFIG_INVALID


@pytest.mark.parametrize("name", ["folder", "boot", "genesis.json"])
def test_a_folder_in_the_place_of_a_file_is_found(name: str, folder: Path) -> None:
    (folder / name).unlink()
    (folder / name).mkdir()
    first = first_finding(audit_folder(folder))
    assert first.store == name
    assert first.problem == "cannot be read: Is a directory"


@pytest.mark.parametrize("scratch", ["", "chain", "not/there"])
def test_a_scratch_directory_inside_the_folder_is_refused(scratch: str, folder: Path) -> None:
    """Within the folder the copy would hold itself, and the folder would be changed."""
    before = everything(folder)
    with pytest.raises(LedgerError) as raised:
        audit_folder(folder, scratch=folder / scratch)
    assert raised.value.code is Code.CONFIG_INVALID
    assert everything(folder) == before


def test_a_wrong_byte_of_a_header_is_named_with_its_height_key_and_location(folder: Path) -> None:
    edit(folder, "chain", header_key(40), flipped(100))
    first = first_finding(audit_folder(folder))
    assert (first.height, first.key, first.first, first.end) == (40, header_key(40), 100, 101)
    assert first.record == "header of height 40"


def test_a_header_that_says_another_state_root_is_found(folder: Path) -> None:
    def lie(raw: bytes) -> bytes:
        return replace(BlockHeader.decode(raw), state_root=bytes(32)).encode()

    edit(folder, "chain", header_key(33), lie)
    assert first_finding(audit_folder(folder)).height == 33


def test_the_lowest_of_many_wrong_heights_comes_first(folder: Path) -> None:
    edit(folder, "chain", receipts_key(70), flipped(20))
    edit(folder, "chain", header_key(90), flipped(0))
    edit(folder, "chain", update_key("pump-3", 5), flipped(0))
    report = audit_folder(folder)
    assert report.findings.count == 3
    assert first_finding(report).record == "location of update 5 of twin 'pump-3'"


def test_a_surplus_record_is_found(folder: Path) -> None:
    edit(folder, "chain", transaction_key(bytes(32)), lambda _: bytes(12))
    report = audit_folder(folder)
    assert report.findings.count == 1
    assert "surplus" in first_finding(report).problem


def test_a_state_value_is_named_with_the_block_that_wrote_it(folder: Path) -> None:
    key = b"sidentity/utility/admin"
    edit(folder, "chain", key, flipped(10))
    first = first_finding(audit_folder(folder))
    assert (first.height, first.key) == (0, key)


def test_a_damaged_log_ends_the_execution_where_it_is_damaged(folder: Path) -> None:
    edit(folder, "log", entry_key(60), flipped(200))
    report = audit_folder(folder)
    assert report.height == 59
    first = first_finding(report)
    assert (first.height, first.store) == (60, "log")


def test_a_chain_damaged_below_a_damaged_log_is_named_first(folder: Path) -> None:
    edit(folder, "log", entry_key(60), flipped(200))
    edit(folder, "chain", receipts_key(20), flipped(5))
    assert first_finding(audit_folder(folder)).height == 20


def test_a_chain_that_says_it_is_higher_than_its_log_is_found(folder: Path) -> None:
    edit(folder, "chain", APPLIED_KEY, lambda _: encode_height(150))
    problem = first_finding(audit_folder(folder)).problem
    assert "says it is of height 150, but the log ends at 101" in problem


def test_an_oldest_height_beyond_the_newest_is_found(folder: Path) -> None:
    edit(folder, "chain", OLDEST_KEY, lambda _: encode_height(102))
    assert not audit_folder(folder).sound


def test_a_chain_cut_short_by_a_power_cut_is_sound(folder: Path) -> None:
    """It is never synced: what is missing is executed again at the next start."""
    newest(folder / "chain", "*.log").unlink()
    report = audit_folder(folder)
    assert report.sound
    assert report.height < 101


def test_a_chain_that_was_taken_away_is_no_damage(folder: Path) -> None:
    (folder / "chain").rename(folder.parent / "away")
    report = audit_folder(folder)
    assert report.sound
    assert "rebuild it from its log" in report.notes[0]


@pytest.mark.parametrize("fraction", [0.1, 0.3, 0.5, 0.7, 0.9])
def test_a_table_damaged_on_the_disk_is_found(folder: Path, fraction: float) -> None:
    """Also where it holds nothing but what later blocks have deleted."""
    Chain.open(folder).close()  # what was in LevelDB's log comes into a table
    path = max((folder / "chain").glob("*.ldb"), key=lambda table: table.stat().st_size)
    flip_bit(path, int(path.stat().st_size * fraction))
    assert "cannot be read" in first_finding(audit_folder(folder)).problem


def test_the_chain_is_the_same_however_much_state_was_retained(tmp_path: Path) -> None:
    for kept in (1, 5, 500):
        chain = Chain.create(tmp_path / str(kept), kept_heights=kept)
        chain.grow(30)
        chain.close()
        assert audit_folder(tmp_path / str(kept)).sound


def test_the_command_says_what_is_wrong_and_exits_65(run: Run, folder: Path) -> None:  # noqa: F811
    assert "Everything matches" in run("node", "audit", folder).stdout
    edit(folder, "chain", header_key(40), flipped(100))
    result = run("node", "audit", folder)
    assert result.exit_code == 65
    assert "first wrong height is 40" in result.stdout
    assert f"[chain, key {header_key(40).hex()}, byte 100]" in result.stdout
    as_json = run("node", "audit", folder, "--json")
    assert as_json.exit_code == 65
    assert json.loads(as_json.stdout)["first_wrong_height"] == 40


def test_the_command_needs_a_stopped_node(run: Run, folder: Path) -> None:  # noqa: F811
    with DataFolder.open(folder):
        result = run("node", "audit", folder, "--json")
    assert result.exit_code == 1
    assert json.loads(result.stderr)["code"] == "DATA_IN_USE"


def test_scratch_space_is_created_at_the_given_path(folder: Path, tmp_path: Path) -> None:
    with pytest.raises(LedgerError, match="nothing can be put into") as raised:
        audit_folder(folder, scratch=tmp_path / "nowhere")
    assert raised.value.code is Code.CONFIG_INVALID
    scratch = tmp_path / "scratch"
    scratch.mkdir()
    assert audit_folder(folder, scratch=scratch).sound
    assert not list(scratch.iterdir())
