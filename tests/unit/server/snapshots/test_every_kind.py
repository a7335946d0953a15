"""A node that joins by a snapshot of all that twins and models can hold goes on like the others."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from scripts.benchmark.chain import NODE, Chain
from tests.support.execution import chain as memory
from tests.support.execution.contract_traffic import ContractTraffic, with_contracts
from tests.support.execution.contracts import ruled, samples
from tests.support.execution.custody_traffic import CustodyTraffic, loaded
from tests.support.execution.fuzzing import execute
from tests.support.execution.new_kinds import leaving_every_new_kind
from tests.support.execution.protocol_2 import genesis_of_format_2, upgraded
from tests.support.execution.protocol_3_traffic import PrivateTraffic, prepared
from tests.support.execution.ruling import MODEL, adopt, fired
from tests.support.execution.second_edition_traffic import SecondEditionTraffic
from tests.support.execution.transactions import passing
from tests.support.execution.twin_traffic import mixed_blocks, populated
from tests.support.ledger.wire import create, relate, retire, set_
from tests.support.storage.snapshots import Logged, joined_by_snapshot
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.consortium.governance.changes import ReleaseSignOffs, RemoveMember
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.state_kinds import TABLE, kind_of
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.storage.folder.data_folder import DataFolder

NOT_OF_TWINS = (b"config", b"protocol", b"recovery", b"evidence", b"endorse", b"own", b"dead")
"""The kinds that only changes of the consortium write."""
OF_PRIVATE_SERIES = (b"private", b"twin-number", b"collection", b"former", b"unseen")


def tallies(chain: Chain) -> list[tuple[bytes, bytes]]:
    return list(chain.stores.chain.view.scan(b"k", b"l"))


def join_and_audit(logged: Logged, folder: Path, last: int) -> set[bytes]:
    """Has a node join before the last blocks, and returns the kinds of records in its snapshot."""
    cut, first, second = len(logged.entries) - last, folder / "a", folder / "b"
    folder.mkdir()
    DataFolder.create(first, logged.genesis.raw, NODE, reserve_bytes=1 << 20)
    original = Chain.open(first)
    original.begin()
    original.extend(logged.entries[:cut])
    kinds = {kind_of(key, Code.INTERNAL).prefix for key, _ in original.stores.chain.scan(b"")}
    joined = joined_by_snapshot(second, original)
    assert tallies(joined) == tallies(original), f"seed {folder.name}"
    headers = [done.header for done in joined.extend(logged.entries[cut:])]
    assert headers == [done.header for done in logged.blocks[cut:]], f"seed {folder.name}"
    for chain, path in ((original, first), (joined, second)):
        chain.close()
        # Only a running node notes the consortium after a removal among its heads.
        listed = audit_folder(path).findings.listed
        found = [it for it in listed if not it.record.startswith("consortium after the change")]
        assert not found, (folder.name, found[:5])
    return kinds


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [range(1), pytest.param(range(1, 15), marks=pytest.mark.full)], ids=["some", "many"]
)
def test_it_has_the_same_tallies_and_headers_and_passes_an_audit(tmp_path: Path, seeds: range):
    kinds, events = set[bytes](), set[str]()
    for seed in seeds:
        logged = Logged()
        adopt(logged, "when flow < 0 at most once in 1h then raise low")
        assert fired(logged.submit(create("ruled", set_("flow", -1), model=MODEL)))
        upgraded(logged)
        for operation in leaving_every_new_kind():
            assert logged.outcome(operation) == "COMMITTED", operation
        for payload in mixed_blocks(populated(logged), seed, 40):
            execute(logged, payload, EntryKind.BLOCK)
        kinds |= join_and_audit(logged, tmp_path / str(seed), last=30)
        events |= {e.kind for done in logged.blocks for r in memory.judged(done) for e in r.events}
    absent = {kind.prefix for kind in TABLE.kinds} - kinds
    others = (*NOT_OF_TWINS, b"allowance", b"skipped", b"custody", b"released", *OF_PRIVATE_SERIES)
    assert not [prefix for prefix in absent if not prefix.startswith(others)]
    assert {EventKind.TWIN_MIGRATED, EventKind.COMMAND_ANSWERED, EventKind.RELATED} <= events


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [[34], pytest.param(range(14), marks=pytest.mark.full)], ids=["some", "many"]
)
def test_so_it_does_under_rules_of_the_second_edition(tmp_path: Path, seeds: Iterable[int]):
    kinds = set[bytes]()
    for seed in seeds:
        logged = Logged(replace(DEFAULT_LIMITS, max_block_work=30_001))
        for payload in SecondEditionTraffic(seed).blocks(upgraded(logged), 50):
            execute(logged, payload, EntryKind.BLOCK)
        kinds |= join_and_audit(logged, tmp_path / str(seed), last=15)
    assert {b"families/", b"followed/", b"watch/", b"fan-out/"} <= kinds


@pytest.mark.slow
def test_so_it_does_after_a_rule_has_left_out_a_command_and_skipped_a_twin(tmp_path: Path):
    rule = "when telemetry.t > 1 then send stop within 1m set bad = true on each includes"
    logged = ruled(rule, chain=Logged(), protocol=3)
    logged.submit(create("part"), relate("pump", "includes", "part"), retire("part"))
    assert logged.submit(samples(t={0: 2})).firings[0].has_left_out
    logged.submit(op.trigger_rule("utility/a", "pump"))
    assert {b"skipped/", b"watch/"} <= join_and_audit(logged, tmp_path / "0", last=1)


@pytest.mark.slow
def test_so_it_does_with_private_series(tmp_path: Path):
    traffic = PrivateTraffic(logged := prepared(Logged()), 0)
    ours, rule = ["member:utility"], "utility/hot"
    hidden = op.set_private_model("Other", ours), op.bind_series("a", ["heat"], ours)
    assert logged.submit(*hidden, op.accept_rule(rule, 1), op.trigger_rule(rule, "a")).committed
    for _ in range(60):
        execute(logged, traffic.block(5), EntryKind.BLOCK)
    kinds = join_and_audit(logged, tmp_path / "0", last=15)
    assert {each for each in TABLE.by_prefix if each.startswith(OF_PRIVATE_SERIES)} <= kinds
    # Release 1.1.0 must open neither: it would go on under protocol 2.
    assert b"format 6, protocol 3\n" in (tmp_path / "0/b/folder").read_bytes()
    with DataFolder.open(tmp_path / "0/a") as folder:
        assert folder.snapshots.newest().manifest.format == 3


@pytest.mark.slow
def test_so_it_does_with_hand_overs(tmp_path: Path):
    for payload in CustodyTraffic(logged := loaded(Logged), 0).blocks(60):
        execute(logged, payload, EntryKind.BLOCK)
    kinds = join_and_audit(logged, tmp_path / "0", last=20)
    assert {b"custody/", b"custody-entry/"} <= kinds


@pytest.mark.slow
def test_so_it_does_with_protected_contracts_and_released_sign_offs(tmp_path: Path):
    logged = with_contracts(Logged(genesis=genesis_of_format_2(names=("utility", "maker", "gone"))))
    for change in (RemoveMember("gone"), ReleaseSignOffs("gone")):
        passing(logged, change)
    traffic = ContractTraffic(logged, 0)
    for _ in range(40):
        execute(logged, traffic.block(5), EntryKind.BLOCK)
    assert b"released/" in join_and_audit(logged, tmp_path / "0", last=15)
