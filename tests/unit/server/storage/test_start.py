"""A start reads what happened since the chain was executed, and an audit reads all."""

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from scripts.benchmark.chain import Chain
from tests.support.storage.writing import change_entry
from twinledger.consensus import EntryKind, Index, Persist, Term, make_entry
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.storage.chain import holes
from twinledger.server.storage.disk.database import View

Pair = tuple[bytes, bytes]


@pytest.fixture
def data(tmp_path: Path) -> Path:
    chain = Chain.create(tmp_path / "data")
    chain.grow(30)
    chain.close()
    return tmp_path / "data"


@pytest.fixture
def records_read(monkeypatch: pytest.MonkeyPatch) -> Callable[[Path], int]:
    """Counts the records that are read while a folder is opened."""
    read = list[bytes]()
    get, scan = View.get, View.scan

    def noted_get(view: View, key: bytes) -> bytes | None:
        read.append(key)
        return get(view, key)

    def noted_scan(view: View, start: bytes, stop: bytes) -> Iterator[Pair]:
        for key, value in scan(view, start, stop):
            read.append(key)
            yield key, value

    monkeypatch.setattr(holes, "CHECKED_HEIGHTS", 20)
    monkeypatch.setattr(View, "get", noted_get)
    monkeypatch.setattr(View, "scan", noted_scan)

    def count(path: Path) -> int:
        read.clear()
        Chain.open(path).close()
        return len(read)

    return count


@pytest.mark.slow
def test_it_reads_no_more_of_a_long_history_than_of_a_short_one(
    data: Path, records_read: Callable[[Path], int]
) -> None:
    short = records_read(data)
    chain = Chain.open(data)
    chain.grow(300)
    chain.close()
    assert records_read(data) == short


def test_it_reads_again_what_a_power_cut_took_from_the_chain(
    data: Path, tmp_path: Path, records_read: Callable[[Path], int]
) -> None:
    usual = records_read(data)
    shutil.copytree(data / "chain", tmp_path / "earlier")
    chain = Chain.open(data)
    chain.grow(50)
    chain.close()
    shutil.rmtree(data / "chain")
    (tmp_path / "earlier").rename(data / "chain")
    assert records_read(data) == usual + 50


def test_entries_not_yet_executed_are_checked(data: Path) -> None:
    chain = Chain.open(data)
    log = chain.stores.log
    for index in (31, 32):
        hash_before = log.hash(Index(index - 1))
        entry = make_entry(hash_before, Index(index), Term(1), EntryKind.BLOCK, b"body")
        log.write(Persist(1, None, None, (entry,), Index(30), ()))
    chain.close()
    change_entry(data, 31)
    with pytest.raises(LedgerError, match="index 31 does not match its hash") as raised:
        Chain.open(data)
    assert raised.value.code is Code.DATA_DAMAGED


def test_an_audit_finds_what_a_start_does_not_look_at(data: Path) -> None:
    change_entry(data, 10)
    Chain.open(data).close()
    first = audit_folder(data).findings.first
    assert first is not None
    assert first.height == 10


def test_the_newest_executed_entry_is_checked(data: Path) -> None:
    change_entry(data, 30)
    with pytest.raises(LedgerError, match="index 30 does not match its hash"):
        Chain.open(data)
