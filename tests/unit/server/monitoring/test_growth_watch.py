"""A block's bytes are counted for those who signed them."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from twinledger.server.monitoring.growth_watch import GrowthWatch
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody


def signed_by(name: str) -> bytes:
    body = TransactionBody()
    body.authors.add(identity=name)
    return SignedTransaction(body=body.SerializeToString()).SerializeToString()


def test_the_writers_of_a_block_share_it_by_bytes_and_a_forged_name_gets_nothing(tmp_path: Path):
    folder: Any = SimpleNamespace(path=tmp_path, node_id="a-1")
    block: Any = SimpleNamespace(
        transactions=[signed_by("a/large"), *[signed_by("a/small")] * 9, signed_by("a/framed")],
        receipts=[bytes(455), *[b""] * 10],
        consumed=[(b"", index) for index in range(10)],
        work=[None, None],
    )
    watch = GrowthWatch(folder, 0)
    for _ in range(1000):
        watch.executed(block)
    shares = {each.identity: each.share for each in watch.message(with_writers=True).writers}
    assert shares == pytest.approx({"a/large": 0.8, "a/small": 0.2}, abs=0.06)
