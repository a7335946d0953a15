"""Seeded traffic about custody: both implementations, what always holds, and time travel."""

from collections import Counter, defaultdict
from itertools import pairwise

import pytest

from tests.support.execution.chain import MemoryState, judged
from tests.support.execution.custody_traffic import TWINS, CustodyTraffic, loaded
from tests.support.lengths import seeds
from tests.support.reference.comparison import Both, append
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.state import Overlay
from twinledger.core.queries.rebuilding import ByBlockTime, ByDeviceTime, Update
from twinledger.core.twins.approvals import find_approval
from twinledger.core.twins.custody import custodian_of, find_custody, load_entries
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.records import Origin
from twinledger.core.twins.state_kinds import kind_of
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

pytestmark = pytest.mark.slow
KEEPERS = ("admin", "operator", "delegate")


def entries_of(state, twin_id):
    record = find_custody(state, twin_id)
    return load_entries(state, twin_id, range(1, record.entries + 1) if record else ())


def body_of(raw):
    return TransactionBody.FromString(SignedTransaction.FromString(raw).body)


@pytest.mark.parametrize("seed", seeds(2, 40))
def test_both_implementations_agree_and_a_snapshot_counts_the_same_tallies(seed):
    chain, counted = loaded(Both), Counter()
    for payload in CustodyTraffic(chain, seed).blocks(80):
        counted += append(chain, payload)
    assert counted.keys() >= {"TWIN_HANDED_OVER", "CUSTODY_REPORTED", "TWIN_TRANSFERRED"}
    recounted = Overlay(MemoryState())
    for key, raw in chain.state.scan(b""):
        if count := kind_of(key, Code.INTERNAL).count:
            count(recounted, key, raw)
    assert +Counter(recounted.tallies) == +Counter(chain.state.tallies)


def signing_members(chain, answered):
    """The members whose keepers signed the newest transaction, or the approval that it executed."""
    names = [each.identity for each in body_of(chain.newest.transactions[-1]).authors]
    for event in judged(chain.newest)[-1].events:
        if event.kind in ("APPROVAL_ASKED", "APPROVED"):
            answered[event.subject].append(names[0])
        elif event.kind == "APPROVAL_EXECUTED":
            names = answered[event.subject]
    return {each.partition("/")[0] for each in names if each.endswith(KEEPERS)}


def check_signatures(before, after, twin_id, signing):
    """Follows one transaction's entries from the old custodian to the new, and returns them."""
    twin, old, entries = (
        load_twin(before, twin_id),
        *(entries_of(it, twin_id) for it in (before, after)),
    )
    holder, owner = custodian_of(before, twin), load_twin(after, twin_id).owner
    assert entries[: len(old)] == old
    if not entries and owner != holder:
        assert owner in signing
        holder = owner
    for at, entry in enumerate(entries[len(old) :], len(old)):
        assert entry.giver == holder
        assert entry.receiver == holder or entry.receiver in signing
        if entry.kind == "sale":
            assert holder == twin.owner != owner
        elif entry.kind == "hand-over":
            assert holder in signing
        else:
            assert twin.owner in signing
            assert (
                entry.receiver == holder if entry.kind.is_report else entries[at - 1].kind.is_report
            )
        holder = entry.receiver
    assert holder == custodian_of(after, load_twin(after, twin_id))
    return entries[len(old) :]


def check_periods(chain, twin_id):
    """The periods join without gap or overlap, so each time has exactly one custodian."""
    if entries := entries_of(chain.state, twin_id):
        assert all(a.since_us <= b.since_us and a.receiver == b.giver for a, b in pairwise(entries))
        assert entries[0].since_us >= 0
        assert find_custody(chain.state, twin_id).since_us == entries[-1].since_us <= chain.now_us


@pytest.mark.parametrize("seed", seeds(1, 40))
def test_a_twin_always_has_one_custodian_who_has_signed_for_it(seed):
    chain, answered, seen = loaded(), defaultdict(list), Counter()
    for payload in CustodyTraffic(chain, seed).blocks(300, size=1):
        before = MemoryState(dict(chain.state.leaves))
        counted = append(chain, payload)
        signing = signing_members(chain, answered)
        changed = {key for key, _ in before.leaves.items() ^ chain.state.leaves.items()}
        for twin_id in [it for it in TWINS if any(it.encode() in key for key in changed)]:
            seen.update(it.kind for it in check_signatures(before, chain.state, twin_id, signing))
            check_periods(chain, twin_id)
        if counted["APPROVAL_DEFERRED"] == counted["COMMITTED"]:
            assert [key.partition(b"/")[0] for key in changed] == [b"approval"] * counted[
                "APPROVED"
            ]
        seen += counted
    rare = {"sale", "take-over", "APPROVAL_DEFERRED", "APPROVAL_EXECUTED"} if seed == 0 else ()
    assert seen.keys() >= {"hand-over", *rare}


def updates_of(chain):
    """Yields the updates of the newest block with their twins, but none that a rule made."""
    for raw, result in zip(chain.newest.transactions, judged(chain.newest), strict=True):
        body, height = body_of(raw), chain.newest.header.height
        operations, names = [*body.operations], tuple(each.identity for each in body.authors)
        if result.events[1:] and result.events[1].kind == "APPROVAL_EXECUTED":
            inner = find_approval(chain.state, int(result.events[1].subject)).operations
            operations += [None, *map(Operation.FromString, inner)]
        for index, (operation, event) in enumerate(zip(operations, result.events, strict=False)):
            if event.version:
                origin = Origin(result.transaction_id, names, None, chain.now_us, height, 0)
                yield event.subject, Update(event.version, operation, index, origin)


@pytest.mark.parametrize("seed", seeds(1, 12))
def test_time_travel_passes_every_hand_over_report_and_sale(seed):
    chain = loaded()
    folds = {each: (ByBlockTime(each), ByDeviceTime(each, 2**62)) for each in TWINS}
    origin = Origin(bytes(32), ("utility/admin",), None, 0, 1, 0)
    begun = [(it, Operation(create_twin={"twin_id": it, "model": "Pump"})) for it in TWINS]
    for part in TWINS[1:3]:
        link = {"source_id": "pallet", "name": "contains", "target_id": part}
        begun.append(("pallet", Operation(relate=link)))
    for number, (twin_id, operation) in enumerate(begun):
        for fold in folds[twin_id]:
            fold.add(Update(max(1, number - 2), operation, 0, origin))
    for payload in CustodyTraffic(chain, seed).blocks(80):
        append(chain, payload)
        for twin_id, update in updates_of(chain):
            for fold in folds[twin_id]:
                fold.add(update)
        for twin_id, (by_block, by_device) in folds.items():
            owner = load_twin(chain.state, twin_id).owner
            assert by_block.twin().record.owner == by_device.twin().record.owner == owner
            assert find_custody(by_block, twin_id) == find_custody(chain.state, twin_id)
