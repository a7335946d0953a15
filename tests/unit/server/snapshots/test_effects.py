"""Snapshots and audits of a chain on which rules fired and failed."""

from pathlib import Path

from scripts.benchmark.chain import NODE, Chain
from tests.support.execution.ruling import MODEL, adopt, fired
from tests.support.storage.snapshots import Logged, joined_by_snapshot
from twinledger.client import operations as op
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.storage.folder.data_folder import DataFolder

LONG_AFTER_US = 30 * 86_400_000_000


def test_a_node_that_joins_has_the_same_receipts_updates_and_transactions(tmp_path: Path):
    logged, first, second = Logged(), tmp_path / "first", tmp_path / "second"
    adopt(logged, 'when flow < 0 then create "Order" related by concerns raise low', "low")
    adopt(logged, "when flow < 0 then set open = false on feeds", "shut")
    adopt(logged, "when flow < 0 then set open = false on drains", "stop")
    causes = []
    # The snapshot has the receipts of the second firing only.
    for twin_id in ("old", "new"):
        logged.append(time_us=logged.now_us + LONG_AFTER_US)
        (result,) = logged.append(
            logged.sign(op.create_twin(twin_id, set={"flow": -1}, model=MODEL))
        )
        assert [each.count(" ") for each in fired(result)] == [1, 2, 2]
        causes.append(result.transaction_id)
    DataFolder.create(first, logged.genesis.raw, NODE, reserve_bytes=1 << 20)
    original = Chain.open(first)
    original.begin()
    height = list(original.extend(logged.entries))[-1].header.height
    joined = joined_by_snapshot(second, original)
    own, other = original.stores.chain, joined.stores.chain
    assert other.receipts_from > height - 2
    assert other.outcomes(height) == own.outcomes(height)
    assert list(other.view.scan(b"u", b"w")) == list(own.view.scan(b"u", b"w"))
    # Of older transactions it knows those that updated twins. No effect passes for one.
    assert [key[1:] for key, _ in other.view.scan(b"t", b"u")] == sorted(causes)
    for chain, path in ((original, first), (joined, second)):
        chain.close()
        report = audit_folder(path)
        assert report.sound, report.findings.listed[:5]
