"""Admitting and revoking identities."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, key_proof, signer
from tests.support.execution.protocol_2 import upgraded
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import admit, create, revoke
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import Admin, load_consortium
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role

GATEWAY = signer("utility/gateway")
GATEWAY_KEY = GATEWAY.key.public_key


@pytest.fixture
def chain() -> Chain:
    return Chain()


def admins_of(chain: Chain, name: str) -> tuple[Admin, ...]:
    member = load_consortium(chain.state).member(MemberName(name))
    assert member is not None
    return member.admins


@pytest.mark.parametrize("role", Role)
def test_an_admin_admits_identities_of_its_own_member(chain: Chain, role: Role):
    operation = admit("utility/gateway", GATEWAY_KEY, role)
    upgraded(chain)
    if role is Role.ADMIN:
        assert chain.outcome(operation) == "BAD_SIGNATURE"
        operation.admit_identity.key_proof = key_proof(GATEWAY_KEY, "utility/gateway")
        assert chain.outcome(operation) == "BAD_ENDORSEMENT"
        operation = chain.admit_admin("utility/gateway", GATEWAY_KEY)
    receipt = chain.submit(operation)
    assert receipt.events == (Event(EventKind.IDENTITY_ADMITTED, "utility/gateway", 0),)
    record = find_identity(chain.state, GATEWAY.identity)
    assert record == IdentityRecord(GATEWAY.identity, GATEWAY_KEY, role, 1, revoked=False)
    assert (record.member, record.name) == ("utility", "gateway")


def test_the_leaf_is_the_map_of_the_page(chain: Chain):
    chain.submit(admit("utility/gateway", GATEWAY_KEY, Role.DEVICE))
    leaf = {
        "public_key": GATEWAY_KEY,
        "role": 3,
        "suite": 1,
        "revoked": False,
        "valid_from_us": 0,
        "valid_until_us": 0,
    }
    assert decode(chain.state.leaves[b"identity/utility/gateway"]) == leaf


def test_an_admin_admits_nobody_of_another_member(chain: Chain):
    operation = admit("maker/gateway", GATEWAY_KEY, Role.DEVICE)
    assert chain.outcome(operation) == "ACCESS_DENIED"
    assert chain.outcome(operation, by=[UTILITY, MAKER]) == "COMMITTED"


@pytest.mark.parametrize("role", [Role.OPERATOR, Role.DEVICE, Role.AUDITOR])
def test_only_admins_admit_and_revoke(chain: Chain, role: Role):
    chain.submit(admit("utility/gateway", GATEWAY_KEY, role))
    more = admit("utility/more", GATEWAY_KEY, Role.AUDITOR)
    assert chain.outcome(more, by=[GATEWAY]) == "ACCESS_DENIED"
    assert chain.outcome(revoke("utility/gateway"), by=[GATEWAY]) == "ACCESS_DENIED"


def test_nobody_is_admitted_to_an_unknown_member(chain: Chain):
    assert chain.outcome(admit("stranger/x", GATEWAY_KEY, Role.OPERATOR)) == "ACCESS_DENIED"


def test_a_name_is_used_once_even_after_it_was_revoked(chain: Chain):
    operation = admit("utility/gateway", GATEWAY_KEY, Role.DEVICE)
    chain.submit(operation)
    assert chain.outcome(operation) == "IDENTITY_EXISTS"
    receipt = chain.submit(revoke("utility/gateway"))
    assert receipt.events == (Event(EventKind.IDENTITY_REVOKED, "utility/gateway", 0),)
    assert chain.outcome(operation) == "IDENTITY_EXISTS"
    record = find_identity(chain.state, GATEWAY.identity)
    assert record is not None
    assert record.revoked


def test_only_an_existing_identity_can_be_revoked_and_only_once(chain: Chain):
    assert chain.outcome(revoke("utility/gateway")) == "IDENTITY_NOT_FOUND"
    chain.submit(admit("utility/gateway", GATEWAY_KEY, Role.DEVICE))
    assert chain.outcome(revoke("utility/gateway")) == "COMMITTED"
    assert chain.outcome(revoke("utility/gateway")) == "IDENTITY_REVOKED"


def test_a_member_keeps_its_last_admin(chain: Chain):
    assert chain.outcome(revoke("utility/admin")) == "LAST_ADMIN"
    chain.submit(chain.admit_admin("utility/gateway", GATEWAY_KEY))
    assert chain.outcome(revoke("utility/admin"), by=[GATEWAY]) == "COMMITTED"
    assert chain.outcome(revoke("utility/gateway"), by=[GATEWAY]) == "LAST_ADMIN"


def test_the_consortium_lists_the_admins_that_are_not_revoked(chain: Chain):
    first = Admin("admin", UTILITY.key.public_key)
    second = Admin("gateway", GATEWAY_KEY)
    chain.submit(chain.admit_admin("utility/gateway", GATEWAY_KEY))
    assert admins_of(chain, "utility") == (first, second)
    chain.submit(revoke("utility/admin"))
    assert admins_of(chain, "utility") == (second,)
    assert admins_of(chain, "maker") == (Admin("admin", MAKER.key.public_key),)


def test_an_identity_that_was_never_admitted_is_not_found(chain: Chain):
    assert find_identity(chain.state, IdentityName("utility/x")) is None
    assert chain.outcome(create("a")) == "COMMITTED"


@pytest.mark.parametrize(
    "leaf",
    [
        None,
        {"public_key": b"", "role": 9, "suite": 1, "revoked": False},
        {"public_key": b"", "role": 1, "suite": 1, "revoked": 0},
        {"public_key": b"", "role": 1, "suite": 1},
    ],
)
def test_a_leaf_that_is_not_well_formed_is_damage(chain: Chain, leaf: dict[str, object] | None):
    chain.state.leaves[b"identity/utility/x"] = encode(leaf)
    with refused(Code.DATA_DAMAGED):
        find_identity(chain.state, IdentityName("utility/x"))


def test_the_key_of_a_revoked_admin_never_comes_back(chain: Chain):
    """Or what it endorsed could count again."""
    chain.submit(chain.admit_admin("utility/gateway", GATEWAY_KEY))
    chain.submit(revoke("utility/gateway"))
    assert chain.outcome(chain.admit_admin("utility/other", GATEWAY_KEY)) == "KEY_USED"
