"""A node without its oldest blocks is audited from its newest snapshot on."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain
from tests.support.storage.journals import forge
from tests.support.storage.snapshots import (
    LIFETIME_US,
    joined,
    joined_by_snapshot,
    pruned,
    snapshot_of,
)
from tests.support.twins.build import model
from tests.unit.server.maintenance.auditing.damage import edit, first_finding, flipped
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.ledger.block import encode_body
from twinledger.core.proofs.building.sources import UpdateLocation
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.maintenance.auditing.tolerance import Tolerance
from twinledger.server.storage.chain.records import (
    RECEIPTS_FROM_KEY,
    Location,
    block_updates_key,
    encode_block_updates,
    encode_location,
    header_key,
    receipts_key,
    transaction_key,
    update_key,
)
from twinledger.server.storage.log.records import entry_key

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", params=[pruned, joined], ids=lambda made: made.__name__)
def whole(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    made: Callable[[Path], Path] = request.param
    return made(tmp_path_factory.mktemp(made.__name__) / "data")


@pytest.fixture
def folder(whole: Path, tmp_path: Path) -> Path:
    return shutil.copytree(whole, tmp_path / "data")


def test_it_is_sound_and_says_where_it_began(folder: Path) -> None:
    report = audit_folder(folder)
    assert report.sound, report.findings.listed[:5]
    assert (report.start, report.height) == (100, 140)
    assert "from height 100 on" in report.notes[0]


@pytest.mark.parametrize(
    ("key", "height"),
    [
        (header_key(5), 5),
        (header_key(120), 120),
        (receipts_key(95), 95),
        (receipts_key(120), 120),
        (update_key("pump-3", 2), None),
        (b"sidentity/utility/admin", 100),
    ],
)
def test_damage_is_still_found(folder: Path, key: bytes, height: int | None) -> None:
    edit(folder, "chain", key, flipped(3))
    first = first_finding(audit_folder(folder))
    assert first.key == key
    assert height is None or first.height == height


def test_a_lost_id_is_found_if_its_transaction_could_still_be_repeated(tmp_path: Path) -> None:
    chain, folder = Chain.create(tmp_path / "other"), tmp_path / "data"
    signed = chain.sign(1, op.register_model(model("dtmi:utility:M;1")), op.create_twin("pump"))
    (block,) = chain.extend([(EntryKind.BLOCK, encode_body(TIME_US + BLOCK_US, [signed]))])
    joined_by_snapshot(folder, chain).close()
    chain.close()
    assert [each.operation_index for each in block.updates] == [1], "as that of an effect"
    key = transaction_key(block.consumed[0].transaction_id)
    edit(folder, "chain", key, lambda _: None)
    assert first_finding(audit_folder(folder)).key == key


@pytest.mark.parametrize(("operation_index", "may_lack"), [(0, False), (1, True)])
def test_a_node_may_lack_the_id_of_an_effect(operation_index: int, may_lack: bool) -> None:
    update = UpdateLocation(2, 5, 0, operation_index, bytes(32))
    expected = {block_updates_key(5): encode_block_updates([("pump", update)])}
    key, location = transaction_key(update.history_id), encode_location(Location(5, 0))
    assert Tolerance(expected, start=9).allows(key, location, None) is may_lack


def test_a_page_that_the_newest_state_needs_is_found(folder: Path) -> None:
    chain = Chain.open(folder)
    pages = [key for key, _ in chain.stores.chain.view.scan(b"q", b"r")]
    chain.close()
    edit(folder, "chain", pages[-1], flipped(20))
    assert "tree" in first_finding(audit_folder(folder)).record


@pytest.mark.parametrize("kind", [b"q", b"s", RECEIPTS_FROM_KEY])
@pytest.mark.parametrize("change", [flipped(4), lambda _: None], ids=["flipped", "lost"])
def test_retained_older_state_is_checked_against_its_blocks(
    kind: bytes, change: Callable[[bytes], bytes | None], folder: Path
) -> None:
    """Not what the newest state needs: what is proven of an older one, and what is let go by."""
    if kind == RECEIPTS_FROM_KEY:
        edit(folder, "chain", kind, change)
    else:
        forge(folder / "chain/replaced", 130, kind, change)
    report = audit_folder(folder)
    assert not report.sound
    assert report.findings.count == 1, report.findings.listed


def test_a_damaged_log_is_named(folder: Path) -> None:
    edit(folder, "log", entry_key(120), flipped(80))
    assert first_finding(audit_folder(folder)).height == 120


def test_without_its_snapshot_it_cannot_be_audited(folder: Path) -> None:
    shutil.rmtree(folder / "snapshots")
    assert "is missing" in first_finding(audit_folder(folder)).problem


def test_an_audit_does_not_start_from_another_chains_snapshot(folder: Path, tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "third", lifetime_us=LIFETIME_US)
    chain.grow(99)
    chain.configuration()
    files = snapshot_of(chain)
    shutil.rmtree(folder / "snapshots")
    shutil.copytree(files.path, folder / "snapshots" / files.path.name)
    chain.close()
    assert not audit_folder(folder).sound
