"""The file of an outbox belongs to one connector, and each of its tables is bounded."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing

import pytest

from twinledger.connectors import (
    Kind,
    Reading,
    Unusable,
    discard_set_aside,
    read_set_aside,
    read_status,
    request_retry,
)
from twinledger.connectors import store as module
from twinledger.connectors.readings import Row
from twinledger.connectors.store import Items, Store
from twinledger.core.ledger.errors import Code, LedgerError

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


def test_rejected_readings_stay_and_return_to_their_places(store, tmp_path):
    store.add(rows(range(5)), {})
    store.reject(queued(store), ERROR)
    assert (store.status.rejected, store.status.discarded) == (5, 0)
    store.add(rows([5]), {})
    request_retry(tmp_path / "outbox.db")
    store.requeue()
    assert [row.time_us for row in queued(store)] == [*range(6)]
    assert store.status.waiting_bytes == sum(row.size for row in queued(store))


def test_a_retry_never_puts_an_older_value_of_a_property_over_a_newer_one(store, tmp_path):
    store.add(rows([1, 2, 3], Kind.PROPERTY), {})
    older, recorded, newer = queued(store)
    store.reject([older, newer], ERROR)
    store.finish([recorded])
    request_retry(tmp_path / "outbox.db")
    store.requeue()
    assert queued(store) == [newer]
    (kept,) = read_set_aside(tmp_path / "outbox.db")
    assert (kept.time_us, kept.error.code) == (1, Code.READING_LATE)


def message(source: str, time_us: int = 50, samples=None) -> Unusable:
    return Unusable(source, time_us, b"payload", LedgerError(Code.TOPIC_UNMAPPED), samples)


def sources(path) -> list[str]:
    return [each.source for each in read_set_aside(path) if isinstance(each, Unusable)]


def test_discarding_takes_only_its_code_and_lets_the_source_send_the_readings_again(
    store, tmp_path
):
    path = tmp_path / "outbox.db"
    store.add(rows([1, 2]), {}, unusable=[message("a")])
    store.reject(queued(store)[:1], LedgerError(Code.UNIT_MISMATCH))
    store.reject(queued(store), ERROR)
    assert discard_set_aside(path, ERROR.code) == (1, 0)
    store.add(rows([1, 2]), {})
    assert ([row.time_us for row in queued(store)], sources(path)) == ([2], ["a"])
    assert discard_set_aside(path) == (1, 1)
    status = read_status(path)
    assert (status.rejected, status.unusable, status.rejected_bytes) == (0, 0, 0)
    assert (status.accepted, status.waiting, status.discarded) == (3, 1, 2)


def test_an_erasure_takes_the_messages_of_its_series_and_once_those_of_unknown_ones(
    store, tmp_path
):
    path, series = tmp_path / "outbox.db", ("pump-7", "flow")
    erased = {series: [range(10, 10**18)]}
    store.make_private([series])
    messages = [
        message("own", samples=[("pump-8", "flow", 50), (*series, 50)]),
        message("earlier", samples=[(*series, 5)]),
        message("other", samples=[("pump-8", "flow", 50)]),
        message("unknown"),
        message("invalid", samples=[("no twin ", "flow", 50)]),
    ]
    store.add([], {}, unusable=messages)
    assert (store.erase_messages(erased), sources(path)) == (3, ["earlier", "other"])
    store.add([], {}, unusable=[messages[0], messages[3]])
    assert (store.erase_messages(erased), sources(path)) == (1, ["earlier", "other", "unknown"])


def test_a_message_that_is_discarded_while_it_is_read_again_gives_no_reading(store, tmp_path):
    store.add([], {}, unusable=[message("a")])
    request_retry(tmp_path / "outbox.db")
    (number,) = store.due_messages()
    discard_set_aside(tmp_path / "outbox.db")
    store.replace_messages({number: Items(rows([1]), [None])})
    assert queued(store) == []


@pytest.mark.parametrize("version", [1, 2])
def test_a_file_of_an_earlier_version_is_read_as_it_is_and_migrated_whole(tmp_path, version):
    path, (row,) = tmp_path / "outbox.db", rows([1])
    columns = *row[:5], row.unit, row.size
    with closing(sqlite3.connect(path)) as old, old:
        old.executescript(module._SCHEMA)
        for each in module.FORMAT.migrations[: version - 1]:
            each.run(old, print)
        old.execute(f"PRAGMA application_id = {int.from_bytes(b'TLO%d' % version)}")
        old.execute(
            "INSERT INTO state (chain_id, identity, rejected, rejected_bytes) VALUES (?, ?, 1, ?)",
            (CHAIN, IDENTITY, row.size),
        )
        old.execute(
            "INSERT INTO rejected VALUES (1, ?, ?, ?, ?, ?, ?, ?, 'BAD_VALUE', '')", columns
        )
    assert (read_status(path).rejected, len([*read_set_aside(path)])) == (1, 1)
    assert (request_retry(path), discard_set_aside(path, Code.TOPIC_UNMAPPED)) == (1, (0, 0))
    with closing(Store(path, CHAIN, IDENTITY, 1000)) as store:
        store.requeue()
        store.add([], {}, unusable=[message("a")])
        assert (queued(store), sources(path)) == ([row._replace(id=1)], ["a"])
