"""Admission reads each record once until a block changes it, and never an outdated one."""

from contextlib import closing
from pathlib import Path

from scripts.benchmark.chain import Chain
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.ledger.keys import SigningKey
from twinledger.server.storage.chain.caches import RECORDS_MAX, NewestState
from twinledger.server.storage.disk.database import View


class Stored(dict[bytes, bytes]):
    """A state that counts its reads."""

    reads = 0

    def get(self, key: bytes) -> bytes | None:  # type: ignore[override]
        self.reads += 1
        return super().get(key)


def test_a_record_and_the_lack_of_one_are_read_once() -> None:
    stored = Stored({b"a": b"1"})
    newest = NewestState(stored)
    assert [newest.get(key) for key in (b"a", b"b") * 2] == [b"1", None] * 2
    assert stored.reads == 2


def test_nothing_that_is_read_before_or_during_a_change_is_returned_after_it() -> None:
    stored = Stored({b"a": b"1"})
    newest = NewestState(stored)
    newest.get(b"a")
    with newest.changing({b"a": b"2"}):
        assert newest.get(b"a") == b"1"
        stored[b"a"] = b"2"
        assert newest.get(b"a") == b"2"
    assert newest.get(b"a") == b"2"


def test_callers_who_invent_names_fill_no_memory() -> None:
    newest = NewestState(Stored())
    for number in range(RECORDS_MAX + 1):
        newest.get(b"%d" % number)
    assert len(newest._memory[0]) == RECORDS_MAX
    with newest.changing({}):
        assert not newest._memory[0]


def test_records_that_a_block_does_not_change_stay_in_memory() -> None:
    stored = Stored({b"a": b"1", b"b": b"1"})
    newest = NewestState(stored)
    for _ in range(3):
        with newest.changing({b"b": b"1"}):
            assert newest.get(b"a") == b"1"
    assert stored.reads == 1


def test_a_read_that_a_block_overtakes_is_not_remembered() -> None:
    class Slow(Stored):
        def get(self, key: bytes) -> bytes | None:  # type: ignore[override]
            value = super().get(key)
            if value == b"valid":
                with newest.changing({key: b"revoked"}):
                    self[key] = b"revoked"
            return value

    newest = NewestState(Slow({b"a": b"valid"}))
    assert [newest.get(b"a"), newest.get(b"a")] == [b"valid", b"revoked"]


def test_what_a_block_writes_is_read_as_soon_as_it_is_stored(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    store = chain.stores.chain
    assert store.newest.get(CONSORTIUM_KEY) == (before := store.get(CONSORTIUM_KEY))
    chain.change_witness_key(SigningKey.generate())
    assert store.newest.get(CONSORTIUM_KEY) == store.get(CONSORTIUM_KEY) != before
    assert store.consortium_changed_at == 1
    assert [store.consortium_at(0), store.consortium_at(1)] == [before, store.get(CONSORTIUM_KEY)]
    chain.close()


def test_the_newest_consortium_is_known_without_a_search(tmp_path: Path, monkeypatch) -> None:
    with closing(Chain.create(tmp_path / "data")) as chain:
        chain.change_witness_key(SigningKey.generate())
        chain.grow(2)
    with closing(Chain.open(tmp_path / "data")) as chain:
        store = chain.stores.chain
        monkeypatch.delattr(View, "last_key")
        assert store.consortium_changed_at == 1
        assert store.consortium_at(3) == store.get(CONSORTIUM_KEY)
