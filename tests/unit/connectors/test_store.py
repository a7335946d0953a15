"""The file of an outbox belongs to one connector, and each of its tables is bounded."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing

import pytest

from twinledger.connectors import Kind, Reading, read_status, request_retry
from twinledger.connectors import store as module
from twinledger.connectors.readings import Row
from twinledger.connectors.store import Store
from twinledger.ledger.errors import Code, LedgerError

CHAIN, IDENTITY = bytes(32), "utility/gateway"
ERROR = LedgerError(Code.TWIN_NOT_FOUND)


@pytest.fixture
def store(tmp_path) -> Iterator[Store]:
    with closing(Store(tmp_path / "outbox.db", CHAIN, IDENTITY, 1000)) as opened:
        yield opened


def rows(numbers, kind=Kind.SAMPLE) -> list[Row]:
    return [Reading("pump-7", "flow", each, each, kind).row() for each in numbers]


def queued(store: Store) -> list[Row]:
    return store.oldest(1000, 10**6, ())


def test_a_second_connector_is_refused_but_anybody_can_read_the_status(store, tmp_path):
    store.add(rows([1]), {})
    with pytest.raises(LedgerError, match="OUTBOX_IN_USE"):
        Store(tmp_path / "outbox.db", CHAIN, IDENTITY, 1000)
    assert read_status(tmp_path / "outbox.db").waiting == 1


@pytest.mark.parametrize("owner", [(b"\1" * 32, IDENTITY), (CHAIN, "utility/other")])
def test_the_file_of_another_chain_or_identity_is_refused(store, tmp_path, owner):
    store.close()
    with pytest.raises(LedgerError, match=f"OUTBOX_FOREIGN.*{IDENTITY}"):
        Store(tmp_path / "outbox.db", owner[0], owner[1], 1000)


def test_a_file_that_holds_something_else_is_refused_and_left_alone(tmp_path):
    (tmp_path / "notes").write_text("not a database " * 20)
    with closing(sqlite3.connect(tmp_path / "other")) as other:
        other.execute("CREATE TABLE orders (id)")
    for path in (tmp_path / "notes", tmp_path / "other"):
        before = path.read_bytes()
        with pytest.raises(LedgerError, match="OUTBOX_INVALID"):
            Store(path, CHAIN, IDENTITY, 1000)
        assert path.read_bytes() == before


def test_only_the_latest_readings_are_remembered_as_repeats(store, monkeypatch):
    monkeypatch.setattr(module, "SEEN_MAX", 2)
    store.add(rows([1, 2, 3]), {})
    store.add(rows([3, 2, 1]), {})
    assert [row.time_us for row in queued(store)] == [1, 2, 3, 1]


def test_the_oldest_rejected_readings_make_room_and_are_counted(store, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "REJECTED_MAX", 3)
    store.add(rows(range(5)), {})
    store.reject(queued(store), ERROR)
    assert (store.status.rejected, store.status.discarded) == (3, 2)
    store.add(rows([5]), {})
    request_retry(tmp_path / "outbox.db")
    store.requeue()
    assert [row.time_us for row in queued(store)] == [2, 3, 4, 5]
    assert store.status.waiting_bytes == sum(row.size for row in queued(store))


def test_a_retry_never_puts_an_older_value_of_a_property_over_a_newer_one(store, tmp_path):
    store.add(rows([1, 2, 3], Kind.PROPERTY), {})
    older, recorded, newer = queued(store)
    store.reject([older, newer], ERROR)
    store.finish([recorded])
    request_retry(tmp_path / "outbox.db")
    store.requeue()
    assert queued(store) == [newer]


def test_readings_of_invented_twins_push_out_no_other_rejected_one(store, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "REJECTED_MAX", 3)
    store.add(rows(range(6)), {})
    store.reject(queued(store)[:1], LedgerError(Code.UNIT_MISMATCH))
    store.reject(queued(store), ERROR)
    request_retry(tmp_path / "outbox.db")
    store.requeue()
    assert [row.time_us for row in queued(store)] == [0, 4, 5]
