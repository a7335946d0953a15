"""A node counts each member's bytes by itself, as execution does under a voted allowance."""

from contextlib import suppress

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.execution.protocol_2 import admitted, upgraded
from tests.support.execution.transactions import passing
from twinledger.client import operations as op
from twinledger.core.consortium.governance.allowances import RESERVE_BYTES, read_numbers, used_key
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.consortium.identities import find_identity
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS
from twinledger.core.ledger.roles import Role
from twinledger.server.ordering.default_allowance import MIB_OF_A_NEW_NODE, DefaultAllowance

SIZE = 65_536
HOUR_US = 3_600_000_000
WRITE = op.create_twin("another")


class Node:
    """A chain, and the default allowance of a node that executes it."""

    def __init__(self, daily_bytes: int = SIZE) -> None:
        self.chain: Chain = upgraded(version=3)
        self.allowance = DefaultAllowance(daily_bytes)

    def execute(self, *transactions: bytes, later_us: int = 0) -> None:
        chain = self.chain
        chain.newest = chain.execute(chain.payload(*transactions, time_us=chain.now_us + later_us))
        self.allowance.count(chain.newest, chain.state)
        chain.state.take(chain.newest)

    def waste(self, size: int) -> None:
        self.execute(self.chain.sign(op.update_twin("absent", set={"a": "x" * size})))

    def used(self, member: str = "utility") -> int:
        return self.allowance.used_bytes(self.chain.now_us)[member]

    def admits(self, *operations, by=UTILITY, days: int = 0) -> bool:
        transaction = parse(self.chain.sign(*operations, by=[by]), DEFAULT_LIMITS)
        author = find_identity(self.chain.state, by.identity)
        with suppress(LedgerError):
            self.allowance.admit(transaction, author, self.chain.now_us + days * DAY_US)
            return True
        return False


def test_it_counts_what_a_voted_allowance_counts_for_each_member_of_a_block():
    node = Node()
    chain = node.chain
    passing(chain, ChangeRules((), (("daily_bytes", 1 << 30),)))
    hours = [(chain.now_us - hour * HOUR_US, 1.0) for hour in range(50, 0, -1)]
    node.execute(
        chain.sign(op.create_twin("pump"), op.record("pump", {"flow": hours})),
        chain.sign(op.create_twin("van"), by=[MAKER]),
        chain.sign(op.update_twin("absent", set={"a": 1}), by=[MAKER]),
    )
    for member in ("utility", "maker"):
        voted = read_numbers(chain.state.get(used_key(member)))["total"]
        assert node.used(member) == pytest.approx(voted, abs=64)
    assert node.used() > 5 * len(chain.newest.transactions[0])  # the hours' totals


def test_only_the_member_that_has_used_it_waits_and_its_excess_is_taken_from_later_days():
    node = Node()
    node.waste(2 * SIZE)
    assert [node.admits(WRITE, days=it) for it in range(3)] == [False, False, True]
    assert node.admits(WRITE, by=MAKER)
    node.execute(later_us=9 * DAY_US)
    node.waste(SIZE)
    assert not node.admits(WRITE)  # idle days are not saved up


def test_a_device_that_uses_up_its_reserve_can_still_be_revoked():
    node = Node()
    device = admitted(node.chain, "utility/meter", Role.DEVICE)
    node.waste(SIZE)
    many = [op.revoke_identity("utility/admin")] * 100
    passed = 0
    while node.admits(*many, by=device):
        passed += len(node.chain.sign(*many, by=[device]))
        assert passed < 2 * RESERVE_BYTES
    assert passed > RESERVE_BYTES / 2
    assert node.admits(op.revoke_identity("utility/meter"))


def test_a_node_without_the_setting_counts_and_refuses_nothing():
    node = Node(0)
    node.waste(SIZE)
    assert node.admits(WRITE)
    assert node.allowance.used_bytes(node.chain.now_us) == {}


def test_a_wide_plant_stays_far_below_a_new_nodes_allowance():
    """That of docs/benchmarks.md: 2,000 twins of five series, read every 10 seconds."""
    node, twins = Node(MIB_OF_A_NEW_NODE << 20), [f"asset-{it:06}" for it in range(20)]
    node.execute(node.chain.sign(*map(op.create_twin, twins)))

    def bytes_of_a_reading(later_us: int) -> float:
        node.execute(later_us=later_us)
        before = node.used()
        reading = {f"temperature{it}": [(node.chain.now_us, 21.37)] for it in range(5)}
        node.execute(node.chain.sign(*(op.record(twin, reading) for twin in twins)))
        return (node.used() - before) / len(twins)

    bytes_of_a_reading(0)
    usual, first_of_an_hour = bytes_of_a_reading(1), bytes_of_a_reading(HOUR_US)
    daily_bytes = 2_000 * 24 * (359 * usual + first_of_an_hour)
    assert usual < first_of_an_hour
    assert daily_bytes < node.allowance.daily_bytes / 3
