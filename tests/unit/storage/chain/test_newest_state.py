"""Admission reads each record once between two blocks, and never an outdated one."""

from pathlib import Path

from scripts.benchmark.chain import Chain
from twinledger.consortium.members import CONSORTIUM_KEY
from twinledger.ledger.keys import SigningKey
from twinledger.storage.chain.store import RECORDS_MAX, NewestState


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
    with newest.changing():
        assert newest.get(b"a") == b"1"
        stored[b"a"] = b"2"
        assert newest.get(b"a") == b"2"
    assert newest.get(b"a") == b"2"


def test_callers_who_invent_names_fill_no_memory() -> None:
    newest = NewestState(Stored())
    for number in range(RECORDS_MAX + 1):
        newest.get(b"%d" % number)
    assert len(newest._records or ()) == RECORDS_MAX


def test_what_a_block_writes_is_read_as_soon_as_it_is_stored(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    store = chain.stores.chain
    assert store.newest.get(CONSORTIUM_KEY) == (before := store.get(CONSORTIUM_KEY))
    chain.change_witness_key(SigningKey.generate())
    assert store.newest.get(CONSORTIUM_KEY) == store.get(CONSORTIUM_KEY) != before
    chain.close()
