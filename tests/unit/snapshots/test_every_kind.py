"""A node that joins by a snapshot of all that twins and models can hold goes on like the others."""

from pathlib import Path

import pytest

from scripts.benchmark.chain import NODE, Chain
from tests.support.execution import chain as memory
from tests.support.execution.fuzzing import execute
from tests.support.execution.new_kinds import leaving_every_new_kind
from tests.support.execution.protocol_2 import upgraded
from tests.support.execution.ruling import MODEL, adopt, fired
from tests.support.execution.twin_traffic import mixed_blocks, populated
from tests.support.ledger.wire import create, set_
from tests.support.storage.snapshots import Logged, joined_by_snapshot
from twinledger.consensus import EntryKind
from twinledger.ledger.errors import Code
from twinledger.ledger.receipt import EventKind
from twinledger.maintenance.auditing.audit import audit_folder
from twinledger.storage.folder.data_folder import DataFolder
from twinledger.twins.state_kinds import TABLE, kind_of

NOT_OF_TWINS = (b"config", b"protocol", b"recovery", b"evidence", b"endorse", b"own", b"dead")
"""The kinds that only changes of the consortium write."""


def tallies(chain: Chain) -> list[tuple[bytes, bytes]]:
    return list(chain.stores.chain.view.scan(b"k", b"l"))


@pytest.mark.parametrize(
    "seeds", [range(1), pytest.param(range(1, 15), marks=pytest.mark.full)], ids=["some", "many"]
)
def test_it_has_the_same_tallies_and_headers_and_passes_an_audit(tmp_path: Path, seeds: range):
    kinds, events = set[bytes](), set[str]()
    for seed in seeds:
        logged, first, second = Logged(), tmp_path / f"a{seed}", tmp_path / f"b{seed}"
        adopt(logged, "when flow < 0 at most once in 1h then raise low")
        assert fired(logged.submit(create("ruled", set_("flow", -1), model=MODEL)))
        upgraded(logged)
        for operation in leaving_every_new_kind():
            assert logged.outcome(operation) == "COMMITTED", operation
        for payload in mixed_blocks(populated(logged), seed, 40):
            execute(logged, payload, EntryKind.BLOCK)
        cut = len(logged.entries) - 30
        DataFolder.create(first, logged.genesis.raw, NODE, reserve_bytes=1 << 20)
        original = Chain.open(first)
        original.begin()
        for done in original.extend(logged.entries[:cut]):
            events |= {event.kind for each in memory.judged(done) for event in each.events}
        kinds |= {kind_of(key, Code.INTERNAL).prefix for key, _ in original.stores.chain.scan(b"")}
        joined = joined_by_snapshot(second, original)
        assert tallies(joined) == tallies(original), f"seed {seed}"
        headers = [done.header for done in joined.extend(logged.entries[cut:])]
        assert headers == [done.header for done in logged.blocks[cut:]], f"seed {seed}"
        for chain, path in ((original, first), (joined, second)):
            chain.close()
            report = audit_folder(path)
            assert report.sound, (seed, report.findings.listed[:5])
    absent = {kind.prefix for kind in TABLE.kinds} - kinds
    assert not [prefix for prefix in absent if not prefix.startswith(NOT_OF_TWINS)]
    assert {EventKind.TWIN_MIGRATED, EventKind.COMMAND_ANSWERED, EventKind.RELATED} <= events
