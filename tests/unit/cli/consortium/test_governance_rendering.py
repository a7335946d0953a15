"""Plans and proposals as text: the risks of a change, and which votes can still count."""

import pytest

from tests.support.consortium.governed import World, admit
from twinledger.cli.consortium.rendering import plan_lines, proposals_text
from twinledger.client.governing.risks import (
    certifying_warnings,
    plan_warnings,
    quorum_warnings,
    replacement_warnings,
)
from twinledger.client.records.consortium import ConsortiumState
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.changes import (
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    RemoveMember,
)
from twinledger.core.consortium.governance.plan import agreed_terms_hash, plan
from twinledger.core.consortium.governance.proposals import Proposal, Status
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.proofs.wording.proposals import meaning

NOW = ConsortiumState(World.of(3).consortium, GENESIS_PROTOCOL, 8)
GROUND, MOVED = agreed_terms_hash(NOW.consortium, GENESIS_PROTOCOL), b"m" * 32
LIFETIME = ChangeRules((("proposal_lifetime_us", 86_400_000_000),), ())


def proposal(change: Change, ground: bytes = GROUND, status: Status = Status.OPEN) -> Proposal:
    votes = {MemberName("maker"): True}
    return Proposal(7, change, ground, IdentityName("maker/admin"), 5, 1_000, votes, status)


@pytest.mark.parametrize(
    ("made", "time_us", "expected"),
    [
        (proposal(RemoveMember(MemberName("x"))), 1_000, "open"),
        (proposal(RemoveMember(MemberName("x"))), 1_001, "expired"),
        (proposal(RemoveMember(MemberName("x")), MOVED), 1_000, "ground moved"),
        (proposal(RemoveMember(MemberName("x")), MOVED, Status.PASSED), 1_001, "passed"),
        (proposal(ChangeProtocol(2, 10)), 1_000, "open"),
        (proposal(ChangeProtocol(2, 9)), 1_000, "height passed"),
    ],
)
def test_an_open_proposal_on_which_no_vote_counts_any_more_is_reported_as_such(
    made: Proposal, time_us: int, expected: str
) -> None:
    assert proposals_text([made], NOW, time_us).splitlines()[1].startswith(f"7       {expected}  ")


def test_changed_rules_are_displayed_as_they_are_typed() -> None:
    text = proposals_text([proposal(LIFETIME)], NOW, 1)
    assert "change_rules proposal_lifetime_us=86400000000  maker/admin" in text


def test_a_plan_shows_who_holds_namespaces_and_warns_of_what_is_taken_or_excepted() -> None:
    world = World.of(3)
    world.pass_(GrantNamespaces(("dtmi:com:example",), "c"))
    answering = [node.node_id for _, node in world.consortium.nodes]
    text = ""
    for change in (GrantNamespaces(("dtmi:b:Pump", "dtmi:com"), "a"), admit("com")):
        planned = plan(world.consortium, GENESIS_PROTOCOL, change, 9)
        text += "\n".join([*plan_lines(planned, answering, plan_warnings(planned, answering)), ""])
    lines = [" ".join(line.split()) for line in text.splitlines()]
    assert {"dtmi:b:Pump b a", "dtmi:com nobody a"} <= set(lines)
    lines = [line for line in lines if "certificate of com-1" not in line]  # it is made up
    assert [line for line in lines if line.startswith("Warning")] == [
        "Warning: b could no longer register models under dtmi:b:Pump.",
        "Warning: a gets dtmi:com, but dtmi:com:example stays with c.",
        "Warning: com gets dtmi:com, but dtmi:com:example stays with c.",
    ]


def test_every_rule_and_limit_is_explained_with_its_old_and_new_value_in_readable_units() -> None:
    rules = (("admit_member_percent", 50), ("proposal_lifetime_us", 90_000_000_000))
    limits = (("max_block_bytes", 65_536), ("max_operations", 2_000))
    assert meaning(ChangeRules(rules, limits), NOW.consortium) == [
        "The share of the members who must approve a new member stays more than 50 %.",
        "The time to vote on a proposal changes from 7 days to 25 hours.",
        "The size limit of a block changes from 1 MiB to 64 KiB.",
        "The limit of operations in a transaction changes from 1,000 to 2,000.",
    ]
    assert meaning(LIFETIME) == ["The time to vote on a proposal becomes 1 day."]


@pytest.mark.parametrize(("answering", "warned"), [("abcd", False), ("abc", False), ("abd", True)])
def test_a_plan_warns_when_too_few_could_certify_it(answering: str, warned: bool) -> None:
    """Of four members three certify the removal of one, and the one that leaves does not."""
    world = World.of(4)
    planned = plan(world.consortium, GENESIS_PROTOCOL, RemoveMember(MemberName("d")), 9)
    nodes = [NodeId(f"{member}-1") for member in answering]
    text = "\n".join(plan_lines(planned, nodes, plan_warnings(planned, nodes)))
    assert ("3 nodes must certify this change, and 2 could" in text) == warned
    assert bool(plan_warnings(planned, nodes)) == warned


def test_a_plan_warns_when_those_who_stay_and_answer_could_not_order() -> None:
    world = World.of(3)
    planned = plan(world.consortium, GENESIS_PROTOCOL, RemoveMember(MemberName("c")), 9)
    everybody, lost = [NodeId(f"{member}-1") for member in "abc"], NodeId("b-1")
    assert not quorum_warnings(planned, everybody)
    warnings = quorum_warnings(planned, [node for node in everybody if node != lost])
    assert "2 nodes must answer to order after this change, and 1 would" in warnings[-1]


def test_a_newcomer_that_is_not_up_yet_is_nothing_to_warn_of() -> None:
    planned = plan(World.of(1).consortium, GENESIS_PROTOCOL, admit("new"), 9)
    assert not quorum_warnings(planned, [NodeId("a-1")])


@pytest.mark.parametrize(
    ("answering", "keep", "start"),
    [("abcd", False, False), ("abc", False, False), ("acd", True, True), ("ab", False, True)],
)
def test_a_replacement_warns_of_what_depends_on_its_two_nodes(
    answering: str, keep: bool, start: bool
) -> None:
    """Of four members, d replaces its node."""
    nodes = [NodeId(f"{member}-1") for member in answering]
    warnings = replacement_warnings(World.of(4).consortium, NodeId("d-1"), NodeId("d-2"), nodes)
    assert any("Keep d-1 running until d-2 votes" in warning for warning in warnings) == keep
    assert any("Start d-2 as soon as" in warning for warning in warnings) == start


def test_a_plan_warns_when_fewer_lost_members_would_end_certifying() -> None:
    """The vote that lowers the quorum again has to be certified by the higher one."""
    world = World.of(7)
    nodes = [node.node_id for _, node in world.consortium.nodes]

    def warned(quorum: int) -> list[str]:
        change = ChangeRules((("certificate_quorum", quorum),))
        return quorum_warnings(plan(world.consortium, GENESIS_PROTOCOL, change, 9), nodes)

    assert not warned(5)
    (warning,) = warned(6)
    assert warning.startswith("Once 2 members are gone for good")
    assert warning.endswith("Without it that takes 3.")


def test_the_submitter_of_evidence_learns_if_too_few_are_left_to_certify() -> None:
    consortium = World.of(4).consortium
    nodes = [node.node_id for _, node in consortium.nodes]
    assert certifying_warnings(consortium, nodes[:3]) == []
    (warning,) = certifying_warnings(consortium, nodes[:2])
    assert warning.startswith("3 nodes must certify, and 2 can now")


def test_the_table_of_a_plan_has_its_settings_in_words() -> None:
    change = ChangeRules((("certificate_quorum", 6), *LIFETIME.rules))
    text = "\n".join(plan_lines(plan(World.of(7).consortium, GENESIS_PROTOCOL, change, 9), [], []))
    rows = [" ".join(line.split()) for line in text.splitlines()]
    raised = "at least 6, or all but one if that is fewer"
    assert f"certificate_quorum the least that is safe {raised}" in rows
    assert "proposal_lifetime_us 7 days 1 day" in rows


@pytest.mark.parametrize(
    ("members", "asked", "words"),
    [
        (4, 4, "stays 3 of 4, the most that is allowed, although the rule asks for 4"),
        (4, 1, "stays 3 of 4, the least that is safe, although the rule asks for only 1"),
        (2, 0, "stays 2 of 2, the least that is safe"),
        (7, 6, "changes from 5 to 6 of 7, as the rule asks"),
    ],
)
def test_a_proposed_quorum_names_the_signatures_that_would_really_be_needed(
    members: int, asked: int, words: str
) -> None:
    change = ChangeRules((("certificate_quorum", asked),))
    (sentence,) = meaning(change, World.of(members).consortium)
    assert sentence.endswith(f"for a proof {words}.")
