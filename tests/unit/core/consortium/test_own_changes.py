"""A member changes its own admins, keys and nodes alone, but not more than a limit each day."""

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, START_US, UTILITY, Chain, signer
from tests.support.ledger.wire import admit, revoke
from twinledger.client.operations import update_node
from twinledger.core.consortium.own_changes import CHANGES_A_DAY
from twinledger.core.ledger.roles import Role
from twinledger.v1.operation_pb2 import Operation

DAY_US = 86_400 * SECOND_US


def moved(number: int, node_id: str = "utility-1") -> Operation:
    return update_node(node_id, peer_address=f"utility.example:{number}")


@pytest.fixture
def chain() -> Chain:
    """The first member has made all the changes that it may make in a day."""
    chain = Chain()
    stolen = chain.admit_admin("utility/stolen", signer("utility/stolen").key.public_key)
    assert chain.outcome(stolen) == "COMMITTED"
    for number in range(1, CHANGES_A_DAY):
        assert chain.outcome(moved(number)) == "COMMITTED"
    return chain


def test_a_change_beyond_the_limit_is_refused_and_changes_nothing(chain: Chain):
    state = dict(chain.state.leaves)
    assert chain.outcome(moved(CHANGES_A_DAY)) == "TOO_MANY_CHANGES"
    assert chain.state.leaves == state


def test_the_limit_is_each_members_own(chain: Chain):
    assert chain.outcome(moved(1, "maker-1"), by=[MAKER]) == "COMMITTED"
    # Nor does it help to have others sign, or cost them anything.
    assert chain.outcome(moved(CHANGES_A_DAY), by=[UTILITY, MAKER]) == "TOO_MANY_CHANGES"


def test_on_the_next_day_a_member_may_go_on(chain: Chain):
    chain.append(time_us=START_US + DAY_US)
    assert chain.outcome(moved(CHANGES_A_DAY)) == "COMMITTED"


def test_identities_that_certify_nothing_are_not_counted_and_an_admin_is_always_revoked(
    chain: Chain,
):
    key = signer("utility/device").key.public_key
    assert chain.outcome(admit("utility/device", key, Role.DEVICE)) == "COMMITTED"
    assert chain.outcome(revoke("utility/stolen")) == "COMMITTED"
