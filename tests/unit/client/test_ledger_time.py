"""A new transaction is valid by the ledger's time, which may be ahead of every clock."""

import time
from collections.abc import Iterator
from copy import deepcopy
from dataclasses import replace

import pytest

from tests.support.certificates.transport_keys import credential
from tests.support.client import clock
from tests.support.client.fake_node import (
    CHAIN_ID,
    GIVE_UP_SECONDS,
    FakeLedger,
    FakeNode,
    connected,
)
from tests.support.client.looped import looped
from tests.support.client.proving_node import ProvingNode
from tests.support.proofs.histories import grown
from twinledger.client import Identity, Profile, TrustedNode, connect, connecting, operations
from twinledger.client.connection import ledger_time
from twinledger.client.connection.ledger_time import LIFETIME_US, LedgerTime
from twinledger.core.ledger.limits import DEFAULT_LIMITS, RANGES

SECOND_US = 1_000_000
YEAR_US = 365 * 86_400 * SECOND_US
SHORTEST_US, LONGEST_US = RANGES["max_lifetime_us"]
RETIRE = operations.retire_twin("pump-7")


@pytest.mark.parametrize(
    ("allowed_us", "lifetime_us"),
    [
        (LONGEST_US, LIFETIME_US),
        (LIFETIME_US, LIFETIME_US - 10 * SECOND_US),
        (60 * SECOND_US, 50 * SECOND_US),
        (SHORTEST_US, SHORTEST_US // 2),
    ],
)
def test_a_transaction_lives_as_long_as_the_members_allow_with_room_for_other_clocks(
    allowed_us: int, lifetime_us: int
) -> None:
    now = LedgerTime()
    now.prove(2**60, allowed_us)
    assert now.expiry_us() == 2**60 + lifetime_us
    assert now.expiry_us(7.0) == 2**60 + 7 * SECOND_US


def test_the_ledgers_time_is_the_later_of_the_newest_block_and_the_clock(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    machine, now = clock.put_into(ledger_time, monkeypatch), LedgerTime()
    ahead_us = machine.time_ns() // 1000 + YEAR_US
    now.prove(ahead_us, DEFAULT_LIMITS.max_lifetime_us)
    assert now.now_us == ahead_us
    machine.put_forward(2 * YEAR_US / SECOND_US)
    assert now.now_us > ahead_us


def test_proven_time_takes_precedence_over_a_nodes_claim() -> None:
    now = LedgerTime()
    now.claim(2**60, SHORTEST_US)
    assert now.expiry_us() == 2**60 + SHORTEST_US // 2
    now.prove(2**59, DEFAULT_LIMITS.max_lifetime_us)
    now.claim(2**60, SHORTEST_US)
    assert now.expiry_us() == 2**59 + LIFETIME_US


@looped
async def test_a_client_signs_by_what_it_learns_when_it_connects(
    node: FakeNode, identity: Identity
) -> None:
    node.ledger.block_time_us = time.time_ns() // 1000 + YEAR_US
    node.ledger.limits = replace(DEFAULT_LIMITS, max_lifetime_us=60 * SECOND_US)
    async with connected(node, identity=identity) as ledger:
        assert ledger.now_us == node.ledger.block_time_us
        assert ledger.sign(RETIRE).expires_at_us == ledger.now_us + 50 * SECOND_US


@pytest.mark.parametrize("liars", [(), (0,), (2,)])
@looped
async def test_one_node_alone_cannot_set_the_time_while_nothing_is_certified(
    identity: Identity, monkeypatch: pytest.MonkeyPatch, liars: tuple[int, ...]
) -> None:
    """Honest nodes would refuse what is signed by its time, and it would hold for a year."""
    monkeypatch.setattr(connecting, "_FIRST_HEAD_SECONDS", 0.1)
    monkeypatch.setattr(connecting, "LATE_SECONDS", GIVE_UP_SECONDS)
    clock.put_into(ledger_time, monkeypatch)
    block_time_us = time.time_ns() // 1000 + 3600 * SECOND_US
    credentials = [credential(f"m{number}-1") for number in range(3)]
    made = [FakeNode(FakeLedger(), [each]) for each in credentials]
    for node in made:
        node.ledger.block_time_us = block_time_us
    for liar in liars:
        made[liar].ledger.block_time_us += YEAR_US
        made[liar].ledger.limits = replace(DEFAULT_LIMITS, max_lifetime_us=SECOND_US)
    trusted = tuple(
        TrustedNode(f"m{number}-1", node.address, "127.0.0.1:1", (credentials[number].certificate,))
        for number, node in enumerate(made)
    )
    profile = Profile(CHAIN_ID, trusted, first_node="m0-1")
    try:
        async with connect(profile=profile, identity=identity) as ledger:
            assert ledger.now_us == block_time_us
            assert ledger.sign(RETIRE).expires_at_us == block_time_us + LIFETIME_US
    finally:
        for node in made:
            node.stop()


@pytest.fixture
def proving() -> Iterator[ProvingNode]:
    node = ProvingNode(deepcopy(grown()))
    yield node
    node.stop()


@looped
async def test_a_client_follows_the_time_of_certified_blocks(
    proving: ProvingNode, identity: Identity
) -> None:
    """The clocks of most nodes were a year ahead for one block, and are right again."""
    ahead_us = time.time_ns() // 1000 + YEAR_US
    proving.world.append(time_us=ahead_us)
    async with connect(proving.address, insecure=True, identity=identity) as ledger:
        await ledger.head()
        assert ledger.now_us == ahead_us
        assert ledger.sign(RETIRE).expires_at_us == ahead_us + LIFETIME_US
