"""A vote signs the change that was displayed, even when a single node is trusted."""

import pytest

from tests.support.cli.running import Run
from tests.support.client.fake_node import FakeNode, Refusal
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.consortium.governance.proposals import Proposal
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.v1.consortium_service_pb2 import ProposalRecord

HIDDEN = "maker/admin: change_rules max_operations=5\x1b[8m"


@pytest.mark.parametrize(("proposer", "votes"), [("maker/admin", 1), (HIDDEN, 0)])
def test_the_proposers_name_does_not_hide_the_proposed_change(
    talk: Run, node: FakeNode, proposer: str, votes: int
) -> None:
    """A vote signs the change alone, so a node could put any other name before it."""
    change = RemoveMember(MemberName("utility"))
    proposal = Proposal(1, change, bytes(32), IdentityName(proposer), 5, 1_000, {})
    node.proposals.append(ProposalRecord(number=1, record=proposal.encode()))
    done = talk("consortium", "vote", 1, "--reject", "--json")
    assert len(node.received) == votes, done.stderr
    assert ("BAD_IDENTITY" in done.stderr) == (not votes)


def test_a_vote_displays_the_plan_that_it_signs(talk: Run, node: FakeNode) -> None:
    """Of two join files with the same names and other keys only the plan shows which it is."""
    change = RemoveMember(MemberName("utility"))
    proposal = Proposal(1, change, bytes(32), IdentityName("maker/admin"), 5, 1_000, {})
    node.proposals.append(ProposalRecord(number=1, record=proposal.encode()))
    node.steps.append(Refusal("PROPOSAL_CLOSED"))
    assert proposal.plan.hex() in talk("consortium", "vote", 1, "--reject").stderr
