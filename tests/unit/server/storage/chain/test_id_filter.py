"""The filter never hides an executed transaction, and spares LevelDB the lookups of new ones."""

import random
from contextlib import closing

import plyvel
import pytest

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.ledger.block import encode_body
from twinledger.server.storage.chain.id_filter import IdFilter
from twinledger.server.storage.chain.records import EXPIRY_KEY
from twinledger.server.storage.disk.database import SeekingView


def test_every_added_id_may_be_held_however_crowded_the_table_is():
    source, ids = random.Random(1), IdFilter(0, slots=16)
    added = [(source.randbytes(32), source.randrange(1, 10**6)) for _ in range(500)]
    for each in added:
        ids.add(*each)
    assert all(ids.may_hold(*each) for each in added)
    assert ids.latest_us == max(expiry_us for _, expiry_us in added)
    assert not any(ids.may_hold(source.randbytes(32), 10**6) for _ in range(500))


def test_a_long_lived_transaction_blinds_only_its_own_slot():
    source, ids = random.Random(2), IdFilter(0, slots=1000)
    ids.add(b"long", 10**9)
    assert sum(ids.may_hold(source.randbytes(32), 5) for _ in range(1000)) < 20


@pytest.mark.slow
@pytest.mark.parametrize("between", ["nothing", "a restart", "a restart without the record"])
def test_a_repeated_transaction_is_a_duplicate(tmp_path, between):
    chain = Chain.create(tmp_path / "data")
    raw = chain.sign(50, op.create_twin("pump"))  # expires long after its block
    body = encode_body(TIME_US + BLOCK_US, [raw])
    (first,) = chain.extend([(EntryKind.BLOCK, body)])
    if between != "nothing":
        chain.close()
        with closing(plyvel.DB(str(tmp_path / "data" / "chain"))) as database:
            if "without" in between:  # as after a snapshot or a migration
                database.delete(EXPIRY_KEY)
        chain = Chain.open(tmp_path / "data")
    (second,) = chain.extend([(EntryKind.BLOCK, body)])
    chain.close()
    assert (first.refusals, [each.code for each in second.refusals]) == ((), ["DUPLICATE"])


def test_new_transactions_are_not_looked_up_on_the_disk_even_after_a_restart(tmp_path, monkeypatch):
    with closing(Chain.create(tmp_path / "data")) as chain:
        chain.grow(5)
    read, get = list[bytes](), SeekingView.get
    monkeypatch.setattr(SeekingView, "get", lambda view, key: read.append(key) or get(view, key))
    with closing(Chain.open(tmp_path / "data")) as chain:
        chain.grow(5)
    assert {b"s", b"t"} & {key[:1] for key in read} == {b"s"}
