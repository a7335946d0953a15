"""Whatever transactions hold, execution goes on, and leaves a state that reads back and agrees.

A failure prints the seed that it happened with; the same seed does the same again.
"""

from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final

import pytest

from tests.support.execution.chain import Chain, Judged, MemoryState, identities, judged
from tests.support.execution.hostile import Hostile, copied, founded
from tests.support.ledger.wire import create
from tests.support.lengths import endurance
from tests.support.twins.content import properties
from twinledger.consensus import EntryKind
from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.distinct import describe_duplicate
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium, load_consortium
from twinledger.core.consortium.storing import check_quorum, find_endorsement
from twinledger.core.consortium.witnesses import eligible_keys, witness_set
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import Overlay
from twinledger.core.twins.policy import Policy
from twinledger.core.twins.reading import relationships, twins
from twinledger.core.twins.state_kinds import StateLeafKind, kind_of

SEEDS: Final = 20
SEEDS_FULL: Final = endurance(full=120, soak=2_000)
BLOCKS: Final = 6
"""Of a seed. Then the chain begins again, for what is left of it has little more to decide."""
TRANSACTIONS: Final = 8
"""Of a block."""


def check_state(chain: Chain) -> None:
    """All of the state reads back, and its parts agree with one another."""
    state = chain.state
    counted = Overlay(MemoryState())
    for key, raw in state.scan(b""):
        kind = kind_of(key, Code.INTERNAL)
        if isinstance(kind, StateLeafKind):
            record = kind.decode(key[len(kind.prefix) :].decode(), raw)
            if isinstance(record, Policy):  # it parses its lines only when asked
                assert record.rules or record.sign_offs
        if kind.count is not None:
            kind.count(counted, key, raw)
    assert counted.tallies == {key: count for key, count in state.tallies.items() if count}
    load_configuration(state)
    for twin in twins(state):
        assert len(properties(state, TwinId(twin.twin_id))) == twin.property_count
        relationships(state, TwinId(twin.twin_id))
    consortium = load_consortium(state)
    assert describe_duplicate(consortium.members) == ""
    assert witness_set(consortium).quorum > 0
    check_quorum(consortium)
    standing = [record for record in identities(state) if not record.revoked]
    members = {member.name for member in consortium.members}
    assert [record.identity for record in standing if record.member not in members] == []
    admins = {(r.identity, r.public_key) for r in standing if r.role is Role.ADMIN}
    assert admins == {(m.identity(a), a.public_key) for m in consortium.members for a in m.admins}


def check_known(chain: Chain, earlier: Iterable[Consortium]) -> None:
    """Whoever knows the witnesses of before, in the same epoch, is led to their keys of now."""
    now = load_consortium(chain.state)
    for before in (witness_set(each) for each in earlier if each.epoch == now.epoch):
        known = eligible_keys(before, partial(find_endorsement, chain.state))
        for witness in witness_set(now).witnesses:
            assert witness.member not in before.by_member or witness.public_key in known


def run(first: Chain, seed: int) -> list[Judged]:
    """Executes hostile blocks one on another, then an honest one; what became of them."""
    print(f"seed {seed}")
    chain, hostile, receipts = copied(first), Hostile(seed), list[Judged]()
    earlier = list[Consortium]()
    for number in range(BLOCKS):
        payload = chain.payload(*[hostile.transaction(chain) for _ in range(TRANSACTIONS)])
        earlier.append(load_consortium(chain.state))
        execute(chain, payload, EntryKind.BLOCK)
        receipts += judged(chain.newest)
        check_known(chain, earlier)
        if number % 3 == 0:
            execute(chain, hostile.configuration(chain), EntryKind.CONFIGURATION)
    (honest, *_) = [who for who in identities(chain.state) if may_create(who)]
    assert chain.submit(create("honest"), by=[hostile.signer(honest)]).committed
    return receipts


def execute(chain: Chain, payload: bytes, kind: EntryKind) -> None:
    chain.newest = chain.execute(payload, kind=kind)
    chain.state.take(chain.newest)
    assert chain.newest.faults == ()
    if chain.newest.writes:
        check_state(chain)


def may_create(who: IdentityRecord) -> bool:
    return who.role is Role.ADMIN and not who.revoked


@pytest.fixture(scope="module")
def first() -> Chain:
    return founded()


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds",
    [
        range(SEEDS),
        pytest.param(
            range(SEEDS, SEEDS_FULL), marks=[pytest.mark.full, pytest.mark.timeout(3_600)]
        ),
    ],
    ids=["some", "many"],
)
def test_whatever_transactions_hold_the_ledger_goes_on(first: Chain, seeds: range) -> None:
    receipts = [receipt for seed in seeds for receipt in run(first, seed)]
    outcomes = Counter(receipt.outcome for receipt in receipts)
    events = Counter(event.kind for receipt in receipts for event in receipt.events)
    print(dict(outcomes), dict(events))
    assert len(outcomes) > 30
    assert outcomes["COMMITTED"] * 20 > outcomes.total()
    assert events.keys() >= {"IDENTITY_ADMITTED", "KEY_ROTATED", "NODE_UPDATED", "NODE_REPLACED"}
