"""A single member can block neither its own removal nor the other members' changes."""

from contextlib import suppress
from typing import Any

import pytest

from tests.support.consortium.governed import World, admit, join_of, remove
from tests.support.execution.chain import MAKER, Chain, key_proof, member, signer
from tests.support.ledger.refusals import refused
from twinledger.client.operations import rotate_key, update_node
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.consortium.operations.governance import Propose, Vote, Withdraw
from twinledger.core.consortium.operations.identities import AdmitIdentity
from twinledger.core.consortium.operations.nodes import ReplaceNode, UpdateNode
from twinledger.core.consortium.own_changes import CHANGES_A_DAY
from twinledger.core.consortium.rules import RULE_RANGES, Rules
from twinledger.core.consortium.witnesses import witness_set
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.roles import Role

STRICTEST = Rules(**{name: most for name, (_, most) in RULE_RANGES.items()})
LIFETIMES = ChangeRules((("proposal_lifetime_us", 86_400_000_000),))


def resist(world: World, hostile: str, turn: int) -> None:
    """Do all that a member can do alone, whatever is refused."""
    (node_id,) = [node.node_id for name, node in world.consortium.nodes if name == hostile]
    names = [f"{hostile}/{turn}", f"{hostile}/{turn}-witness"]
    admin, witness = (signer(name).key.public_key for name in names)
    for operation in (
        Vote(1, world.proposal(1).plan, approve=False),
        Withdraw(1),
        UpdateNode(node_id, None, None, witness, None, None, None),
        AdmitIdentity(IdentityName(names[0]), admin, Role.ADMIN),
        ReplaceNode(node_id, join_of(hostile, 7000 + turn, f"{hostile}-{turn + 2}")),
        Propose(world.ground, remove("a")),
    ):
        with suppress(LedgerError):
            world.act(hostile, operation)


@pytest.mark.parametrize("rules", [Rules(), STRICTEST], ids=["default", "strictest"])
@pytest.mark.parametrize("members", range(3, 11))
def test_a_member_cannot_prevent_its_removal_when_all_others_agree(members: int, rules: Rules):
    world = World.of(members, rules)
    *others, hostile = world.names
    world.propose(others[0], remove(hostile))
    for turn, name in enumerate(others[1:]):
        resist(world, hostile, turn)
        if world.vote(name, 1).kind == "PROPOSAL_PASSED":
            break
    assert world.names == others


@pytest.mark.parametrize("members", range(3, 11))
def test_no_rule_makes_certification_depend_on_a_single_member(members: int):
    world = World.of(members, STRICTEST)
    assert witness_set(world.consortium).quorum == members - 1


def test_a_newcomer_may_use_an_address_and_a_certificate_that_another_member_claimed():
    world, (new,) = World.of(4), member("new", 5000).nodes
    (certificate,) = new.certificates
    taken = new.peer_address, new.client_address, None, None
    copy = certificate.der, certificate.valid_until_us
    world.act("d", UpdateNode(NodeId("d-1"), *taken, add_certificate=copy, remove_certificate=None))
    world.pass_(admit("new"))
    assert "new" in world.names


def test_nobody_takes_the_id_of_another_members_node():
    with refused(Code.JOIN_INVALID, "is not d-SUFFIX"):
        join_of("d", 6000, "new-1")


@pytest.mark.parametrize("field", ["witness_key", "log_key"])
def test_nobody_registers_a_key_for_its_node_that_signed_for_another(field: str):
    key = signer("new-1 witness").key.public_key
    given: dict[str, Any] = {field: key, f"{field}_proof": key_proof(key, "new-1")}
    assert Chain().outcome(update_node("maker-1", **given), by=[MAKER]) == "BAD_SIGNATURE"


def test_nobody_makes_an_admin_of_a_key_that_signed_for_another():
    chain, key = Chain(), signer("new/admin").key.public_key
    operation = chain.admit_admin("maker/spy", key, by=MAKER)
    operation.admit_identity.key_proof = key_proof(key, "new/admin")
    assert chain.outcome(operation, by=[MAKER]) == "BAD_SIGNATURE"
    operation = rotate_key("maker/admin", key, KeyEndorsement("admin", bytes(64)))
    assert chain.outcome(operation, by=[MAKER]) == "BAD_SIGNATURE"


def test_a_member_cannot_crowd_out_other_proposals_with_its_own():
    world = World.of(4)
    world.propose("a", remove("d"))
    for _ in range(CHANGES_A_DAY):
        world.propose("d", LIFETIMES)
    with refused(Code.TOO_MANY_CHANGES):
        world.propose("d", LIFETIMES)
    world.vote("b", 1)
    assert world.vote("c", 1).kind == "PROPOSAL_PASSED"
