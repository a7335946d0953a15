"""Proposals and votes: one member one vote, effect in the block of the deciding vote."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.consortium.governed import DAY_US, World, admit, join_of, join_with, remove
from tests.support.consortium.liars import evidence_against
from tests.support.execution.chain import member, signer
from tests.support.ledger.refusals import refused
from twinledger.consensus import NodeId
from twinledger.core.consortium.configuration import successors
from twinledger.core.consortium.files.join_file import LOG_LINE, WITNESS_LINE, build_join
from twinledger.core.consortium.governance.changes import AdmitMember, ChangeProtocol, ChangeRules
from twinledger.core.consortium.governance.plan import Quorums, plan
from twinledger.core.consortium.governance.proposals import Proposal, Status, proposal_key
from twinledger.core.consortium.governance.protocol import (
    GENESIS_PROTOCOL,
    load_protocol,
    refuse_unknown_protocol,
)
from twinledger.core.consortium.identities import IdentityRecord, find_identity, identity_key
from twinledger.core.consortium.members import Admin, Member
from twinledger.core.consortium.operations.evidence import SubmitEvidence
from twinledger.core.consortium.operations.governance import Propose, Vote, Withdraw
from twinledger.core.consortium.operations.identities import AdmitIdentity
from twinledger.core.consortium.operations.nodes import ReplaceNode
from twinledger.core.consortium.rules import DEFAULT_RULES, Rules
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import Record


class CountingWorld(World):
    """Counts the records of the state that are read and written."""

    accesses = 0

    def get(self, key: bytes) -> bytes | None:
        self.accesses += 1
        return super().get(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        for item in super().scan(prefix):
            self.accesses += 1
            yield item

    def put(self, key: bytes, value: bytes | Record) -> None:
        self.accesses += 1
        super().put(key, value)


STRICTER = ChangeRules((("remove_member_percent", 66),))


def test_a_proposal_takes_effect_in_the_block_of_the_deciding_vote():
    world = World.of(4)
    assert world.propose("a", admit("new")).kind == "PROPOSED"
    assert world.vote("b", 1).kind == "VOTED"
    assert world.names == ["a", "b", "c", "d"]
    assert world.vote("c", 1).kind == "PROPOSAL_PASSED"
    assert world.names == ["a", "b", "c", "d", "new"]
    assert world.proposal(1).status is Status.PASSED
    assert world.proposal(1).decided_height == world.height
    assert find_identity(world, IdentityName("new/admin")) == IdentityRecord(
        IdentityName("new/admin"), signer("new/admin").key.public_key, Role.ADMIN
    )


def test_a_newcomer_votes_at_once_and_its_node_counts_when_it_is_promoted():
    world = World.of(3)
    world.pass_(admit("new"))
    (node,) = world.consortium.members[-1].nodes
    assert not node.voter
    assert world.consortium.set_number == 0
    world.propose("new", STRICTER)


def test_a_removed_member_signs_nothing_more_and_leaves_nothing_that_comes_back():
    world = World.of(4)
    device = AdmitIdentity(IdentityName("d/device"), signer("x").key.public_key, Role.DEVICE)
    world.act("d", device)
    world.pass_(remove("d"))
    assert world.names == ["a", "b", "c"]
    assert world.consortium.set_number == 1
    for name in ("d/admin", "d/device"):
        record = find_identity(world, IdentityName(name))
        assert record is not None
        assert record.revoked
    with refused(Code.NOT_A_VOTER):
        world.propose("d", STRICTER)
    with refused(Code.MEMBER_NAME_USED, "d"):
        world.propose("a", AdmitMember(join_of("d", 5000, "d-2")))


def test_clients_see_from_two_leaves_that_an_identity_went_with_its_member():
    world = World.of(4)
    world.pass_(remove("d"))
    for name in map(IdentityName, ("a/admin", "d/admin")):
        raw = world.leaves[identity_key(name)]
        record = IdentityRecord.decode(name, raw).within(world.consortium)
        assert record == find_identity(world, name)
        assert record.revoked is (name == "d/admin")


def test_a_key_of_a_removed_member_speaks_for_no_other():
    world, former = World.of(4), signer("d/admin").key
    world.pass_(remove("d"))
    joining = replace(member("e", 5000), admins=(Admin("admin", former.public_key),))
    keys = {
        "e/admin": former,
        LOG_LINE: signer("e-1 log").key,
        WITNESS_LINE: signer("e-1 witness").key,
    }
    with refused(Code.KEY_USED, former.public_key.hex()):
        world.propose("a", AdmitMember(build_join(joining, keys)))


def test_to_remove_a_member_costs_the_same_however_many_identities_it_had():
    def accesses(identities: int) -> int:
        world, key = CountingWorld.of(4), signer("x").key.public_key
        for number in range(identities):
            world.act("d", AdmitIdentity(IdentityName(f"d/{number}"), key, Role.DEVICE))
        world.accesses = 0
        world.pass_(remove("d"))
        return world.accesses

    assert accesses(1) == accesses(50)


def test_a_proposal_that_cannot_pass_any_more_is_rejected():
    world = World.of(4)
    world.propose("a", STRICTER)
    assert world.vote("b", 1, approve=False).kind == "VOTED"
    assert world.vote("c", 1, approve=False).kind == "PROPOSAL_REJECTED"
    assert world.consortium.rules == DEFAULT_RULES
    with refused(Code.PROPOSAL_CLOSED, "rejected"):
        world.vote("d", 1)


def test_a_single_member_decides_alone():
    world = World.of(1)
    assert world.propose("a", STRICTER).kind == "PROPOSAL_PASSED"
    assert world.consortium.rules.remove_member_percent == 66


@pytest.mark.parametrize(
    ("members", "percent", "needed"),
    [(3, 50, 2), (4, 50, 3), (3, 66, 2), (6, 66, 4), (7, 66, 5), (4, 75, 4), (10, 99, 10)],
)
def test_more_than_the_share_of_the_rules_must_approve(members: int, percent: int, needed: int):
    world = World.of(members, Rules(admit_member_percent=percent))
    world.propose("a", admit("new"))
    kinds = [world.vote(name, 1).kind for name in world.names[1:needed]]
    assert kinds == ["VOTED"] * (needed - 2) + ["PROPOSAL_PASSED"]


def test_only_admins_of_members_vote():
    world = World.of(3)
    operator = AdmitIdentity(IdentityName("b/op"), signer("b/op").key.public_key, Role.OPERATOR)
    world.act("b", operator)
    world.propose("a", STRICTER)
    with refused(Code.NOT_A_VOTER):
        world.vote("b/op", 1)
    with refused(Code.NOT_A_VOTER):
        world.propose("b/op", STRICTER)
    with refused(Code.NOT_A_VOTER):
        world.act("b/op", Withdraw(1))


def test_a_member_votes_once_whichever_of_its_admins_signs():
    world = World.of(4)
    world.act("a", AdmitIdentity(IdentityName("a/two"), signer("a/two").key.public_key, Role.ADMIN))
    world.propose("a", STRICTER)
    for identity in ("a", "a/two"):
        with refused(Code.VOTED_TWICE, "a"):
            world.vote(identity, 1)
    world.vote("b", 1)
    with refused(Code.VOTED_TWICE, "b"):
        world.vote("b", 1, approve=False)


def test_a_vote_that_comes_late_is_refused():
    world = World.of(3, Rules(proposal_lifetime_us=DAY_US))
    world.propose("a", STRICTER)
    world.time_us += DAY_US
    world.vote("b", 1, approve=False)
    world.time_us += 1
    with refused(Code.PROPOSAL_EXPIRED):
        world.vote("c", 1)


def test_a_vote_that_is_meant_for_another_plan_is_refused():
    world = World.of(4)
    world.propose("a", STRICTER)
    world.propose("a", admit("new"))
    with refused(Code.PLAN_CHANGED):
        world.act("b", Vote(2, world.proposal(1).plan, approve=True))


def test_a_proposal_is_void_when_its_ground_changes():
    world = World.of(4)
    stale = world.ground
    world.propose("a", remove("d"))
    world.pass_(STRICTER)
    with refused(Code.GROUND_MOVED):
        world.vote("b", 1)
    with refused(Code.GROUND_MOVED):
        world.act("a", Propose(stale, remove("d")))


def test_a_member_cannot_change_the_ground_alone():
    world = World.of(4)
    world.propose("a", remove("d"))
    world.act("d", AdmitIdentity(IdentityName("d/two"), signer("d/two").key.public_key, Role.ADMIN))
    world.vote("b", 1)
    world.vote("c", 1)
    assert world.names == ["a", "b", "c"]


def test_only_the_proposer_withdraws_and_only_once():
    world = World.of(4)
    world.propose("a", STRICTER)
    with refused(Code.NOT_THE_PROPOSER, "a/admin"):
        world.act("b", Withdraw(1))
    assert world.act("a", Withdraw(1)).kind == "PROPOSAL_WITHDRAWN"
    for late in (lambda: world.act("a", Withdraw(1)), lambda: world.vote("b", 1)):
        with refused(Code.PROPOSAL_CLOSED, "withdrawn"):
            late()
    with refused(Code.PROPOSAL_NOT_FOUND, "2"):
        world.act("a", Withdraw(2))


def test_a_change_that_would_leave_no_quorum_is_refused():
    with refused(Code.QUORUM_IMPOSSIBLE):
        World.of(1).propose("a", remove("a"))
    world = World.of(1)
    world.pass_(admit("b"))
    with refused(Code.QUORUM_IMPOSSIBLE, "only 0 members' nodes"):
        world.propose("a", remove("a"))


def test_another_certificate_quorum_is_another_witness_set():
    world = World.of(5)
    world.pass_(ChangeRules((("certificate_quorum", 5),)))
    assert world.consortium.set_number == 1
    world.pass_(STRICTER)
    assert world.consortium.set_number == 1


@pytest.mark.parametrize(
    ("rules", "code"),
    [
        ((("fun", 1),), Code.BAD_PROPOSAL),
        ((("max_operations", 7),), Code.BAD_PROPOSAL),
        ((("remove_member_percent", 49),), Code.BAD_PROPOSAL),
        ((("remove_member_percent", 67),), Code.BAD_PROPOSAL),
        ((("remove_member_percent", 50),), Code.NO_CHANGE),
    ],
)
def test_invalid_or_unchanged_rules_are_refused(rules: tuple[tuple[str, int], ...], code: Code):
    with refused(code):
        World.of(3).propose("a", ChangeRules(rules))


def test_limits_change_as_rules_do():
    world = World.of(3)
    world.pass_(ChangeRules((), (("max_operations", 7),)))
    assert world.consortium.limits.max_operations == 7
    for limits in ((("max_operations", 0),), (("fun", 1),), (("max_block_bytes", 2_048),)):
        with refused(Code.BAD_PROPOSAL):
            world.propose("a", ChangeRules((), limits))


@pytest.mark.parametrize("lifetime_us", [1_000_000, 299_999_999])
def test_a_lifetime_shorter_than_clients_sign_for_is_neither_planned_nor_proposed(lifetime_us: int):
    world, change = World.of(3), ChangeRules((), (("max_lifetime_us", lifetime_us),))
    with refused(Code.BAD_PROPOSAL, "max_lifetime_us is from"):
        plan(world.consortium, GENESIS_PROTOCOL, change, 1)
    with refused(Code.BAD_PROPOSAL, "max_lifetime_us is from"):
        world.propose("a", change)


def test_a_newcomer_shares_nothing_with_anybody():
    world = World.of(3)
    with refused(Code.MEMBER_CONFLICT, "member 'b'"):
        world.propose("a", admit("b"))
    with refused(Code.JOIN_INVALID):
        world.propose("a", AdmitMember(join_of("new", 5000).replace(b"5000", b"5005")))
    with refused(Code.MEMBER_NOT_FOUND, "nobody"):
        world.propose("a", remove("nobody"))


def test_a_value_taken_since_the_proposal_is_refused_at_the_deciding_vote():
    world = World.of(3)
    thief = Member(
        MemberName("new"),
        (Admin("chief", signer("new/chief").key.public_key),),
        member("new", 5000).nodes,
    )
    world.propose("a", AdmitMember(join_with(thief)))
    key = signer("new/chief").key.public_key
    world.act("c", AdmitIdentity(IdentityName("c/spy"), key, Role.ADMIN))
    with refused(Code.MEMBER_CONFLICT, "the key"):
        world.vote("b", 1)
    assert world.proposal(1).votes == {"a": True}


def test_admins_of_two_members_cannot_share_a_key():
    world = World.of(2)
    key = signer("a/admin").key.public_key
    with refused(Code.MEMBER_CONFLICT, "the key"):
        world.act("b", AdmitIdentity(IdentityName("b/two"), key, Role.ADMIN))


def test_a_protocol_version_begins_at_its_height_and_stops_nodes_that_do_not_know_it():
    world = World.of(1)
    world.pass_(ChangeProtocol(2, 10))
    protocol = load_protocol(world)
    assert (protocol.at(9), protocol.at(10)) == (1, 2)
    refuse_unknown_protocol(world, 9, knows={1})
    refuse_unknown_protocol(world, 10)
    with refused(Code.PROTOCOL_UNKNOWN, "version 2"):
        refuse_unknown_protocol(world, 10, knows={1})


def test_a_new_protocol_version_must_be_later_in_number_and_height():
    world = World.of(1)
    world.height = 20
    for change in (ChangeProtocol(1, 100), ChangeProtocol(2, 21)):
        with refused(Code.PROTOCOL_NOT_LATER):
            world.propose("a", change)
    world.pass_(ChangeProtocol(2, 100))
    with refused(Code.PROTOCOL_NOT_LATER, "version 2 begins"):
        world.propose("a", ChangeProtocol(3, 200))


def test_a_proposal_comes_back_from_its_leaf():
    world = World.of(3)
    for change in (STRICTER, admit("new"), remove("b"), ChangeProtocol(2, 99)):
        world.propose("a", change)
    for number in (1, 2, 3, 4):
        raw = world.leaves[proposal_key(number)]
        assert Proposal.decode(number, raw).encode() == raw
    assert world.proposal(1).change == STRICTER
    with refused(Code.DATA_DAMAGED):
        Proposal.decode(1, world.leaves[b"consortium"])


def test_a_plan_reports_the_required_members_before_and_after():
    planned = plan(World.of(4).consortium, GENESIS_PROTOCOL, admit("new"), 1)
    before, after = Quorums.of(planned.before), Quorums.of(planned.after)
    assert (len(before.nodes), before.ordering, before.certifying) == (4, 3, 3)
    assert (len(after.nodes), after.ordering, after.certifying) == (5, 3, 4)
    everybody = set(after.nodes)
    assert after.stop_ordering(everybody) == ()
    assert after.stop_certifying(everybody - {"a-1"}) == ("b-1", "c-1", "d-1", "new-1")
    assert after.stop_ordering(set()) == after.nodes


def test_members_are_removed_one_after_the_other():
    """Those before a removal certify it; with several at once too few of them would be left."""
    world = World.of(7)
    world.pass_(remove("g"))
    with refused(Code.QUORUM_IMPOSSIBLE, "g-1 is still leaving"):
        world.pass_(remove("f"))
    world.everybody_votes()
    world.pass_(remove("f"))
    assert world.names == ["a", "b", "c", "d", "e"]


def test_a_removed_members_node_orders_until_the_configuration_is_without_it():
    world = World.of(4)
    world.pass_(remove("d"))
    assert [node.node_id for _, node in world.consortium.leaving] == ["d-1"]
    assert world.names == ["a", "b", "c"]
    world.everybody_votes()
    assert world.consortium.leaving == ()


def test_a_member_that_replaces_its_node_endlessly_is_still_removed():
    world = World.of(4)
    world.act("d", ReplaceNode(NodeId("d-1"), join_of("d", 5000, "d-2")))
    world.pass_(remove("d"))
    assert [name for name, _ in world.consortium.leaving] == ["d"]
    assert successors(world.consortium) == {}


def test_neither_of_the_last_two_members_can_be_removed():
    """Both certify until the block that removes one, that block too."""
    with refused(Code.QUORUM_IMPOSSIBLE, "only 1 members' nodes could certify that b goes"):
        World.of(2).propose("a", remove("b"))


@pytest.mark.parametrize("members", [4, 5])
def test_a_member_needed_to_certify_its_own_removal_is_not_removed(members: int):
    """One key is convicted. Whoever is voted out may not sign, and the liar could be next."""
    world = World.of(members)
    liar, honest = world.names[-1], world.names[-2]
    evidence = evidence_against(liar, world.chain_id, node_id=f"{liar}-1")
    world.act("a", SubmitEvidence(evidence.encode()))
    with refused(Code.QUORUM_IMPOSSIBLE, f"could certify that {honest} goes"):
        world.propose("a", remove(honest))
    world.pass_(remove(liar))
    world.everybody_votes()
    world.pass_(remove(honest))
