"""The audit compares a copy of a node's segments with the state, and a restored node holds back."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.integration.segments.holding import Ward
from twinledger.client import Code, LedgerError, operations
from twinledger.server.maintenance.auditing.segments import SegmentAudit
from twinledger.server.ordering.reads import ReadHeights
from twinledger.server.storage.content.copying import Folders, back_up
from twinledger.server.storage.content.segment_store import SegmentStore
from twinledger.testing import TestLedger


@pytest.fixture(scope="module")
def ledger() -> Iterator[TestLedger]:
    with TestLedger(["clinic", "insurer"], protocol=3) as ledger:
        yield ledger


@pytest.fixture
def ward(ledger: TestLedger) -> Ward:
    ward = Ward(ledger)
    ward.write(70)
    return ward


def saved(ward: Ward, folder: Path) -> SegmentStore:
    ward.review("clinic")
    store = ward.node("clinic").held.store
    back_up(Folders(store.folder, store.keys_folder), Folders(folder / "c", folder / "k"))
    return replace(store, folder=folder / "c", keys_folder=folder / "k")


def faults(ward: Ward, store: SegmentStore) -> list[str]:
    findings = []
    with ward.ledger._nodes.snapshot() as state:
        SegmentAudit(state, store, SimpleNamespace(add=findings.append)).run(0)
    return [each.problem for each in findings if ward.day.collection in each.record]


@pytest.mark.parametrize(
    ("pattern", "is_deleted", "problem"),
    [
        ("*.item", False, "is damaged or altered"),
        ("*.key", True, "lacks its key or its bytes"),
        ("*-0.*", True, "is missing, and no seal here replaces it"),
        ("entries", False, "is incomplete or altered"),
    ],
)
def test_a_damaged_or_missing_file_is_named(ward, tmp_path: Path, pattern, is_deleted, problem):
    store = saved(ward, tmp_path)
    assert not faults(ward, store)
    for path in tmp_path.rglob(pattern):
        path.unlink() if is_deleted else path.write_bytes(path.read_bytes()[::-1])
    assert faults(ward, store) == [problem]


def test_a_seal_stands_for_its_segments_and_must_lose_what_is_erased(ward, tmp_path: Path):
    ward.seal(70)
    ward.answer()
    ward.until_it_has("clinic", [70, 71, 72])
    store = saved(ward, tmp_path)
    assert not faults(ward, store)
    ward.client.submit(operations.erase_series(ward.twins[1], ["pulse"]))
    assert faults(ward, store) == ["has samples that should have been destroyed"]
    ward.until_it_has("clinic", [70, 72])
    assert not faults(ward, saved(ward, tmp_path))


def test_a_restored_node_serves_nothing_until_it_has_caught_up(ward: Ward, monkeypatch):
    async def cut_off(_: object) -> int:
        raise LedgerError(Code.BAD_REQUEST, "cut off")  # a code for which no client waits

    (entry,) = ward.entries()
    reads = (lambda: ward.read(entry), lambda: ward.client.twins.samples(ward.twins[0], "pulse"))
    monkeypatch.setattr(ReadHeights, "height", cut_off)
    assert all(read() for read in reads)
    ward.node("clinic").held.holdings.is_restored = True
    for read in reads:
        with pytest.raises(LedgerError, match="cut off"):
            read()
    monkeypatch.undo()
    assert all(read() for read in reads)


def test_an_expired_day_must_be_gone(ledger: TestLedger, tmp_path: Path):
    ward = Ward(ledger, keep_days=2)
    ward.write(70)
    store = saved(ward, tmp_path)
    ledger.advance(timedelta(days=3))
    assert faults(ward, store) == ["has expired, and should have been destroyed"]
