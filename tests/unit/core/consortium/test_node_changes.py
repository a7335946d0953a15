"""What a member changes about its own node, by its admin alone."""

from functools import partial
from hashlib import sha256
from typing import Any, cast

import pytest

from tests.support.consortium.governed import World, admit, join_of
from tests.support.execution.chain import START_US, signer
from tests.support.ledger.refusals import refused
from twinledger.consensus import Configuration, NodeId
from twinledger.consensus.changes import leave_joint
from twinledger.core.consortium.configuration import agreed_nodes
from twinledger.core.consortium.governance.changes import AdmitMember
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.consortium.operations.evidence import SubmitEvidence
from twinledger.core.consortium.operations.governance import Propose
from twinledger.core.consortium.operations.identities import AdmitIdentity, RotateKey
from twinledger.core.consortium.operations.nodes import (
    BringNode,
    ReplaceNode,
    UpdateNode,
    endorse_witness,
)
from twinledger.core.consortium.storing import find_endorsement
from twinledger.core.consortium.witnesses import eligible_keys, witness_set
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer

OLD = b"certificate of a-1"
NEW_KEY = signer("another").key.public_key


def change(node_id: str = "a-1", **fields: Any) -> UpdateNode:
    names = ("peer_address", "client_address", "witness_key", "log_key", "add_certificate")
    values = dict.fromkeys((*names, "remove_certificate")) | fields
    return UpdateNode(NodeId(node_id), **cast("Any", values))


def node_of(world: World, member: int = 0) -> Node:
    (node,) = world.consortium.members[member].nodes
    return node


def test_addresses_change_and_the_witness_set_does_not():
    world = World.of(3)
    assert world.act("a", change(peer_address="h:1", client_address="h:2")).kind == "NODE_UPDATED"
    assert (node_of(world).peer_address, node_of(world).client_address) == ("h:1", "h:2")
    assert world.consortium.set_number == 0


def test_another_witness_key_is_another_witness_set_and_the_old_key_is_dead():
    world = World.of(3)
    old = node_of(world).witness_key
    world.act("a", change(witness_key=NEW_KEY))
    assert node_of(world).witness_key == NEW_KEY
    assert world.consortium.set_number == 1
    with refused(Code.KEY_USED, old.hex()):
        world.act("a", change(witness_key=old))
    with refused(Code.KEY_USED):
        world.act("b", change("b-1", log_key=old))


def test_a_key_has_one_owner_and_one_purpose():
    world = World.of(2)
    theirs = node_of(world, 1)
    for key in (theirs.witness_key, theirs.log_key, signer("b/admin").key.public_key):
        with refused(Code.MEMBER_CONFLICT, "the key"):
            world.act("a", change(log_key=key))
    with refused(Code.BAD_KEY, "one key for two purposes"):
        world.act("a", change(log_key=node_of(world).witness_key))


def test_a_certificate_is_added_beside_the_old_one_and_the_old_one_removed():
    world = World.of(2)
    world.act("a", change(add_certificate=(b"new", 5)))
    assert [each.der for each in node_of(world).certificates] == [OLD, b"new"]
    with refused(Code.LAST_CERTIFICATE):
        world.act("a", change(add_certificate=(b"third", 5)))
    world.act("a", change(remove_certificate=sha256(OLD).digest()))
    assert node_of(world).certificates == (NodeCertificate(b"new", 5),)
    with refused(Code.LAST_CERTIFICATE):
        world.act("a", change(remove_certificate=sha256(b"new").digest()))
    with refused(Code.BAD_CERTIFICATE, "none with SHA-256"):
        world.act("a", change(remove_certificate=sha256(OLD).digest()))
    assert world.consortium.set_number == 0


def test_a_certificate_is_exchanged_in_one_transaction_and_renewed_in_place():
    world = World.of(2)
    swap = change(add_certificate=(b"new", 5), remove_certificate=sha256(OLD).digest())
    world.act("a", swap)
    world.act("a", change(add_certificate=(b"new", 9)))
    assert node_of(world).certificates == (NodeCertificate(b"new", 9),)


@pytest.mark.parametrize("der", [b"", b"x" * 2049])
def test_an_invalid_certificate_is_refused(der: bytes):
    with refused(Code.BAD_CERTIFICATE):
        World.of(1).act("a", change(add_certificate=(der, 5)))


def test_nobody_changes_the_node_of_another_member():
    world = World.of(2)
    with refused(Code.ACCESS_DENIED):
        world.act("b", change(peer_address="h:1"))
    with refused(Code.ACCESS_DENIED):
        world.act("b", ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2")))
    with refused(Code.NODE_NOT_FOUND, "c-1"):
        world.act("a", change("c-1", peer_address="h:1"))
    with refused(Code.NO_CHANGE):
        world.act("a", change(add_certificate=(OLD, 2 * START_US)))


def test_a_node_is_replaced_by_its_admin_alone_and_its_id_is_dead_for_ever():
    world = World.of(3)
    event = world.act("a", ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2")))
    assert (event.kind, event.subject) == ("NODE_REPLACED", "a-2")
    assert node_of(world).node_id == "a-2"
    assert not node_of(world).voter
    assert world.consortium.set_number == 1
    with refused(Code.NODE_ID_USED, "a-1"):
        world.act("a", ReplaceNode(NodeId("a-2"), join_of("a", 6000, "a-1")))
    with refused(Code.NODE_ID_USED, "a-2"):
        world.act("a", ReplaceNode(NodeId("a-2"), join_of("a", 6000, "a-2")))


def test_a_replacement_is_of_the_same_member_and_its_admins():
    world = World.of(2)
    with refused(Code.JOIN_INVALID, "does not match a and"):
        world.act("a", ReplaceNode(NodeId("a-1"), join_of("new", 5000)))
    world.act("a", RotateKey(IdentityName("a/admin"), NEW_KEY))
    with refused(Code.JOIN_INVALID, "does not match a and"):
        world.act("a", ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2")))


def test_a_learner_is_replaced_by_a_learner():
    world = World.of(2)
    world.pass_(admit("new"))
    world.act("new", ReplaceNode(NodeId("new-1"), join_of("new", 6000, "new-2")))
    assert [node.voter for _, node in world.consortium.nodes] == [True, True, False]
    assert world.consortium.set_number == 0


def test_a_replaced_node_orders_until_the_configuration_is_without_it():
    """Its vote may be the one that is needed to agree on who orders next."""
    world = World.of(2)
    old = node_of(world)
    world.act("a", ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2")))
    assert world.consortium.leaving == (("a", old),)
    assert [node.node_id for _, node in world.consortium.nodes] == ["a-2", "b-1"]
    assert agreed_nodes(world.consortium) == {"a-2", "b-1"}
    joint = Configuration((NodeId("a-2"), NodeId("b-1")), outgoing=(NodeId("a-1"), NodeId("b-1")))
    world.order(joint)
    assert world.consortium.leaving == (("a", old),)
    world.order(leave_joint(joint))
    assert not world.consortium.leaving


def test_a_node_that_never_ordered_is_gone_at_once():
    world = World.of(1)
    world.act("a", ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2")))
    world.act("a", ReplaceNode(NodeId("a-2"), join_of("a", 6000, "a-3")))
    assert [node.node_id for _, node in world.consortium.leaving] == ["a-1"]


def test_a_new_node_may_have_the_addresses_of_the_one_that_leaves():
    world = World.of(3)
    world.act("a", ReplaceNode(NodeId("a-1"), join_of("a", 1000, "a-2")))
    (_, old), (_, new) = world.consortium.leaving[0], world.consortium.nodes[0]
    assert old.peer_address == new.peer_address


def test_a_witness_key_takes_over_only_with_an_admin_s_endorsement():
    world = World.of(3)
    wrong = KeyEndorsement("admin", bytes(64))
    for given in (wrong, KeyEndorsement("stranger", bytes(64))):
        for operation in (
            change(witness_key=NEW_KEY, endorsement=given),
            ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2"), given),
        ):
            with refused(Code.BAD_ENDORSEMENT):
                world.act("a", operation)
    world.act("a", change(witness_key=NEW_KEY))
    previous_key = node_of(world).previous_key
    assert previous_key is not None
    endorsement = find_endorsement(world, previous_key)
    assert endorsement is not None
    assert (endorsement.public_key, endorsement.name) == (NEW_KEY, "a/a-1")


def test_a_members_new_keys_can_be_derived_from_its_old_ones_after_any_changes():
    """Also when they all stand in one block, and when the admin changes its own key in between."""
    world = World.of(4)
    known = witness_set(world.consortium)
    world.act("a", ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2")))
    world.act("a", RotateKey(IdentityName("a/admin"), signer("a/admin 2").key.public_key))
    last = signer("last").key.public_key
    by_new_admin = endorse_witness(
        world.consortium,
        world.chain_id,
        Signer(IdentityName("a/admin"), signer("a/admin 2").key),
        NodeId("a-2"),
        last,
        NodeId("a-2"),
    )
    world.act("a", change("a-2", witness_key=last, endorsement=by_new_admin))
    keys = eligible_keys(known, partial(find_endorsement, world))
    assert len(keys[last]) == 3


def test_an_admin_s_key_takes_over_with_an_endorsement_and_the_old_one_is_dead():
    world, name = World.of(2), IdentityName("a/admin")
    with refused(Code.BAD_ENDORSEMENT):
        world.act("a", RotateKey(name, NEW_KEY, KeyEndorsement("admin", bytes(64))))
    world.act("a", RotateKey(name, NEW_KEY))
    old = signer("a/admin").key.public_key
    with refused(Code.KEY_USED):
        world.act("a", AdmitIdentity(IdentityName("a/again"), old, Role.ADMIN))
    with refused(Code.KEY_USED):
        world.act("b", change("b-1", witness_key=old))


def test_a_member_goes_on_certifying_by_its_new_node_before_that_votes():
    world = World.of(4)
    world.act("a", ReplaceNode(NodeId("a-1"), join_of("a", 5000, "a-2")))
    witnesses = witness_set(world.consortium)
    assert witnesses.witnesses[0].name == "a/a-2"
    assert witnesses.quorum == 3
    number = world.consortium.set_number
    world.everybody_votes()
    assert world.consortium.set_number == number


def test_an_identity_gets_another_key_from_its_admin_or_itself():
    world = World.of(1)
    name = IdentityName("a/device")
    world.act("a", AdmitIdentity(name, signer("x").key.public_key, Role.DEVICE))
    assert world.act("a/device", RotateKey(name, NEW_KEY)).kind == "KEY_ROTATED"
    world.act("a", RotateKey(name, signer("y").key.public_key))
    with refused(Code.NO_CHANGE):
        world.act("a", RotateKey(name, signer("y").key.public_key))
    with refused(Code.IDENTITY_NOT_FOUND):
        world.act("a", RotateKey(IdentityName("a/ghost"), NEW_KEY))
    with refused(Code.ACCESS_DENIED):
        world.act("a/device", RotateKey(IdentityName("a/admin"), NEW_KEY))


def test_an_admins_new_key_is_recorded_in_the_consortium_too():
    world = World.of(2)
    world.act("a", RotateKey(IdentityName("a/admin"), NEW_KEY))
    (admin,) = world.consortium.members[0].admins
    assert (admin.name, admin.public_key) == ("admin", NEW_KEY)


@pytest.mark.parametrize(
    ("operation", "code"),
    [
        (ReplaceNode(NodeId("a-1"), b"?"), Code.ACCESS_DENIED),
        (BringNode(b"?"), Code.ACCESS_DENIED),
        (SubmitEvidence(b"?"), Code.ACCESS_DENIED),
        (Propose(bytes(32), AdmitMember(b"?")), Code.NOT_A_VOTER),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_file_from_an_unauthorized_author_is_not_parsed(operation: Any, code: Code):
    world, device = World.of(2), IdentityName("a/device")
    world.act("a", AdmitIdentity(device, signer(device).key.public_key, Role.DEVICE))
    with refused(code):
        world.act(device, operation)
