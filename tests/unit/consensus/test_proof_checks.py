"""Which quorum proofs of terms and leaders a node accepts from its peers."""

from dataclasses import replace
from typing import Any

import pytest

from tests.support.consensus.cluster import (
    ELECTION_TICKS,
    GENESIS,
    PATIENCE,
    Cluster,
    chain,
    quorum_proof,
    vote,
    vote_request,
)
from twinledger.consensus import (
    Append,
    AppendAccepted,
    Configuration,
    HardState,
    Heartbeat,
    Index,
    Message,
    NodeId,
    PreVoteRequest,
    PreVoteResponse,
    QuorumProof,
    ReadRequest,
    Role,
    Snapshot,
    SnapshotOffer,
    StaleTerm,
    Statement,
    Term,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    statement,
)
from twinledger.consensus.transitions import election, proof_checks
from twinledger.consensus.transitions.election import is_sticky
from twinledger.simulation.process import SimulatedSignatures

A, B, C, D, E = map(NodeId, "abcde")
HIGH = Term(9)
QUORUM = quorum_proof(9, "c", *"bc")


def beat(sender: str, term: int, votes: QuorumProof | None) -> Heartbeat:
    return Heartbeat(NodeId(sender), B, Term(term), Index(0), 0, votes)


def changed(**fields: Any) -> QuorumProof:
    """Return what b and c signed, with something else in it than they signed."""
    return replace(QUORUM, **fields)


@pytest.mark.parametrize(
    "presented",
    [
        None,
        quorum_proof(8, "c", *"bc"),
        quorum_proof(10, "c", *"bc"),
        quorum_proof(9, "c", "c"),
        quorum_proof(9, "c", *"cd"),
        changed(signatures=(QUORUM.signatures[1], QUORUM.signatures[1])),
        changed(signatures=((B, b"forged"), QUORUM.signatures[1])),
        changed(signatures=((B, QUORUM.signatures[1][1]), QUORUM.signatures[1])),
        changed(candidate=D),
        changed(elected=True),
    ],
    ids=[
        "nothing",
        "a proof of the term before",
        "a proof of the term after",
        "one signer",
        "signers without a vote",
        "one signer twice",
        "a forged signature",
        "the signature of another",
        "pre_votes to another candidate",
        "pre_votes as votes",
    ],
)
def test_a_higher_term_needs_the_proof_of_a_quorum(presented: QuorumProof | None) -> None:
    for message in (
        StaleTerm(C, B, HIGH),
        VoteRequest(C, B, HIGH, Index(9), Term(8)),
        beat("c", HIGH, None),
        PreVoteRequest(C, B, Term(HIGH + 1), Index(9), Term(8)),
    ):
        cluster = Cluster("abc", learners="d")
        cluster["b"].step(replace(message, proof=presented))
        assert cluster["b"].term == 0

        # The same from another, with all that it takes.
        cluster["b"].step(replace(message, sender=A, proof=QUORUM))
        assert cluster["b"].term == HIGH


def test_while_voters_change_it_needs_a_quorum_of_each_half() -> None:
    cluster = Cluster("abc")
    cluster.disk("b").configuration = Configuration((A, D, E), outgoing=(A, B, C))
    cluster.restart("b")
    cluster["b"].step(StaleTerm(A, B, HIGH, quorum_proof(9, "a", *"abc")))
    assert cluster["b"].term == 0
    cluster["b"].step(StaleTerm(C, B, HIGH, quorum_proof(9, "a", *"acd")))
    assert cluster["b"].term == HIGH


@pytest.mark.parametrize(
    "message",
    [
        Append(C, B, HIGH, Index(0), Term(0), GENESIS, chain(1), Index(1)),
        AppendAccepted(C, B, HIGH, Index(1)),
        PreVoteResponse(C, B, HIGH, granted=False),
        PreVoteResponse(C, B, HIGH, granted=True),
        VoteResponse(C, B, HIGH, granted=True),
        TimeoutNow(C, B, HIGH),
        ReadRequest(C, B, HIGH, b""),
    ],
    ids=lambda message: type(message).__name__,
)
def test_a_message_without_a_proof_does_not_change_the_term(message: Message) -> None:
    cluster = Cluster("abc")
    cluster["b"].step(message)
    assert (cluster["b"].term, cluster["b"].last_index) == (0, 0)


@pytest.mark.parametrize(
    "votes",
    [None, quorum_proof(1, "c", *"abc"), quorum_proof(1, "a", *"abc", elected=True)],
    ids=["no votes", "pre_votes only", "votes for another"],
)
def test_a_node_that_was_not_elected_leads_nobody_and_resets_no_timer(
    votes: QuorumProof | None,
) -> None:
    cluster = Cluster("abc")
    cluster["b"].step(StaleTerm(A, B, Term(1), quorum_proof(1, "c", *"abc")))
    snapshot = Snapshot(Index(5), Term(1), GENESIS, cluster.configuration, b"")
    for _ in range(PATIENCE):
        assert cluster["b"].role is Role.FOLLOWER
        cluster["b"].step(beat("c", 1, votes))
        cluster["b"].step(Append(C, B, Term(1), Index(0), Term(0), GENESIS, chain(1), Index(1)))
        cluster["b"].step(SnapshotOffer(C, B, Term(1), snapshot))
        cluster["b"].step(TimeoutNow(C, B, Term(1)))
        cluster["b"].tick()
    assert cluster["b"].role is Role.PRE_CANDIDATE
    assert (cluster["b"].leader, cluster["b"].last_index) == (None, 0)
    assert cluster["b"].pending_snapshot is None


def test_a_leader_presents_its_votes_until_a_follower_answers() -> None:
    cluster = Cluster("abc")
    cluster.crash("c")
    cluster.elect("a")
    cluster.tick("a", times=3)
    presented = {name: cluster.sent(Heartbeat, recipient=name)[-1].proof for name in "bc"}
    assert presented["b"] is None
    assert presented["c"] == quorum_proof(1, "a", *"ab", elected=True)


def test_a_restarted_follower_takes_its_leader_again() -> None:
    cluster = Cluster("abc")
    cluster.elect("a")
    cluster.tick()
    cluster.crash("b")
    cluster.restart("b")
    cluster.tick(times=4)
    assert cluster["b"].leader == A
    assert cluster["a"].role is Role.LEADER


def test_a_restarted_follower_takes_its_leader_again_whose_voters_have_other_keys_by_now(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster("abc")
    cluster.elect("a")
    cluster.tick()
    monkeypatch.setattr(SimulatedSignatures, "verify", lambda *_: False)
    cluster.crash("b")
    cluster.restart("b")
    cluster.tick(times=4)
    assert cluster["b"].leader == A


@pytest.mark.parametrize(
    "presented",
    [
        quorum_proof(1, "a", *"abc"),
        quorum_proof(2, "c", *"abc"),
        quorum_proof(1, "c", *"abc", elected=True),
    ],
    ids=["to another candidate", "to another term", "votes"],
)
def test_a_vote_needs_pre_votes_to_this_candidate_in_this_term(presented: QuorumProof) -> None:
    cluster = Cluster("abc")
    cluster["b"].step(StaleTerm(A, B, Term(1), quorum_proof(1, "a", *"abc")))
    request = vote_request("c", "b", 1)
    cluster["b"].step(replace(request, proof=presented))
    assert cluster["b"].vote is None
    cluster.tick("b", times=ELECTION_TICKS, settle=False)
    cluster["b"].step(request)
    assert cluster["b"].vote == C


def test_a_forged_vote_does_not_count() -> None:
    candidate = Cluster("abc").stand("a")
    real = vote("b", "a", term=1)
    for forged in (b"", b"forged", vote("c", "a", term=1).signature):
        candidate.step(replace(real, signature=forged))
    assert (candidate.role, candidate.dropped["forged_vote"]) == (Role.CANDIDATE, 3)
    candidate.step(real)
    assert candidate.role is Role.LEADER


# Who is let campaign.


def pre_votes(cluster: Cluster, voter: str, candidate: str, order: bytes = b"") -> bool:
    """Ask a voter, which is in the term of the candidate; whether it lets it campaign."""
    core = cluster[voter]
    log = Index(99), core.term
    request = PreVoteRequest(NodeId(candidate), NodeId(voter), Term(core.term + 1), *log, None)
    core.step(replace(request, transfer_signature=order))
    answers = cluster.nodes[voter].work()
    return any(isinstance(answer, PreVoteResponse) and answer.granted for answer in answers)


def test_a_term_that_has_begun_gets_its_chance_before_the_next() -> None:
    cluster = Cluster("abc")
    cluster["b"].step(StaleTerm(C, B, Term(1), quorum_proof(1, "c", *"bc")))
    assert not pre_votes(cluster, "b", "a")
    cluster.tick("b", times=ELECTION_TICKS // 2, settle=False)
    assert pre_votes(cluster, "b", "a")


@pytest.mark.parametrize("log", [0, 1], ids=["voted for", "not voted for"])
def test_a_node_that_campaigned_in_vain_lets_others_try_first(log: int) -> None:
    cluster = Cluster("abc")
    cluster.give_log("b", *[1] * log, term=1)
    cluster["b"].step(vote_request("c", "b", 2))
    assert cluster["b"].vote == (None if log else C)

    cluster.tick("b", times=2 * ELECTION_TICKS - 1, settle=False)
    assert not pre_votes(cluster, "b", "c")
    assert pre_votes(cluster, "b", "a")
    cluster.tick("b", settle=False)
    assert pre_votes(cluster, "b", "c")


def test_a_former_leader_need_not_wait_for_others() -> None:
    cluster = Cluster("abc")
    cluster["b"].step(vote_request("c", "b", 1))
    cluster.follow("b", "c", term=1)
    cluster.tick("b", times=ELECTION_TICKS, settle=False)
    assert pre_votes(cluster, "b", "c")


def began(candidates: str) -> Cluster:
    """Return a cluster in which b saw these begin a term each, from term 1 on."""
    cluster = Cluster("abc", learners="d")
    for term, name in enumerate(candidates, 1):
        cluster["b"].step(StaleTerm(A, B, Term(term), quorum_proof(term, name, *"abc")))
    return cluster


def wait_of_c(cluster: Cluster) -> int:
    """Return after how many election timeouts b lets c campaign."""
    for timeouts in range(100):
        if pre_votes(cluster, "b", "c"):
            return timeouts
        cluster.tick("b", times=ELECTION_TICKS, settle=False)
    pytest.fail("c is never let campaign")


@pytest.mark.parametrize(("candidates", "wait"), [("cc", 4), ("cac", 4), ("c" * 9, 16)])
def test_a_wait_doubles_with_each_term_up_to_a_limit(candidates: str, wait: int) -> None:
    assert wait_of_c(began(candidates)) == wait


def test_a_wait_ends_when_another_leads() -> None:
    cluster = began("ccc")
    cluster.follow("b", "a", term=4)
    assert wait_of_c(cluster) == 1


def test_a_wait_ends_when_this_node_leads() -> None:
    cluster = began("cccc")
    cluster.elect("b")
    assert pre_votes(cluster, "b", "c", ordered("b", "c", term=6))


@pytest.mark.parametrize(("led", "wait"), [(16 * ELECTION_TICKS - 1, 4), (16 * ELECTION_TICKS, 1)])
def test_a_wait_holds_for_a_leader_whose_term_before_was_short(led: int, wait: int) -> None:
    cluster = began("c")
    for _ in range(led):
        cluster["b"].tick()
        cluster.follow("b", "c", term=1)
    cluster.follow("b", "c", term=2)
    assert wait_of_c(cluster) == wait


def test_a_wait_is_not_kept_for_a_non_voter() -> None:
    assert began("dc")["b"]._core.candidacies.keys() == {C}


@pytest.mark.parametrize(
    ("sender", "term", "led", "granted"),
    [(A, 2, False, True), (A, 2, True, False), (A, 1, False, False), (C, 2, False, False)],
    ids=["no leader", "a leader", "an older term", "had its chance"],
)
def test_another_may_begin_the_term_that_a_node_is_in_without_a_leader(
    sender: NodeId, term: int, led: bool, granted: bool
) -> None:
    cluster = began("cc")
    cluster.tick("b", times=PATIENCE, settle=False)
    if led:
        cluster.follow("b", "c", term=2)
    cluster["b"].step(PreVoteRequest(sender, B, Term(term), Index(0), Term(0)))
    answers = cluster.nodes["b"].work()
    assert any(isinstance(each, PreVoteResponse) and each.granted for each in answers) == granted


def ordered(leader: str, successor: str, term: int) -> bytes:
    signed = statement(Statement.SUCCESSOR, Term(term), NodeId(successor))
    return SimulatedSignatures(NodeId(leader)).sign(signed)


def test_only_the_leader_can_let_its_successor_campaign_while_it_is_heard() -> None:
    cluster = Cluster("abcd")
    cluster.elect("a")
    cluster.tick()
    for voter, forged in (
        ("a", ordered("c", "c", term=2)),
        ("b", ordered("c", "c", term=2)),
        ("d", ordered("a", "d", term=2)),
    ):
        assert not pre_votes(cluster, voter, "c", forged)
        # After one that is forged no other is looked at for an election timeout.
        assert not pre_votes(cluster, voter, "c", ordered("a", "c", term=2))
        cluster.tick(times=ELECTION_TICKS)
        assert pre_votes(cluster, voter, "c", ordered("a", "c", term=2))


def test_the_order_of_a_leader_that_is_not_known_here_is_not_held_against_its_successor() -> None:
    cluster = Cluster("abc")
    cluster.follow("b", "a", term=1)
    order = ordered("c", "a", term=4)
    cluster["b"].step(PreVoteRequest(C, B, Term(4), Index(1), Term(1), quorum_proof(3, "a"), order))
    cluster.follow("b", "c", term=4)


# Whom a node hears that is behind, and whom it does not hear for a while.


def test_voters_that_a_node_has_not_heard_of_yet_count_like_those_that_it_knows() -> None:
    cluster = Cluster("abcd")
    cluster["b"].step(beat("a", 1, quorum_proof(1, "a", *"ae", elected=True)))
    assert cluster["b"].leader is None
    cluster["b"].step(beat("c", 1, quorum_proof(1, "c", *"ace", elected=True)))
    assert cluster["b"].leader == C


def test_newcomers_lead_no_node_without_the_vote_of_a_member_that_it_knows() -> None:
    cluster = Cluster("a", learners="b", outsiders="cd")
    cluster.elect("a")
    for voters, leader in (("c", A), ("cd", A), ("ac", C)):
        votes = quorum_proof(2, "c", *voters, elected=True)
        for name in "ab":
            cluster[name].step(replace(beat("c", 2, votes), recipient=NodeId(name)))
            assert cluster[name].leader == leader
        cluster.tick(times=2 * ELECTION_TICKS)


def test_a_leader_with_few_signatures_is_replaced_with_everybodys_help() -> None:
    cluster = Cluster("abcd")
    cluster.tick("b", times=proof_checks._BEHIND_AFTER * ELECTION_TICKS + 1, settle=False)
    for _ in range(ELECTION_TICKS):
        cluster["b"].step(beat("a", 1, quorum_proof(1, "a", *"ae", elected=True)))
        cluster["b"].tick()
    assert cluster["b"].leader == A
    assert not is_sticky(cluster["b"]._core)
    cluster["b"].step(StaleTerm(C, B, Term(2), quorum_proof(2, "c", *"acd")))
    cluster.follow("b", "c", term=2)
    assert is_sticky(cluster["b"]._core)


@pytest.mark.parametrize("signers", ["f", "fg"])
def test_a_node_with_an_old_configuration_follows_a_leader_that_two_nodes_voted_for(
    signers: str,
) -> None:
    cluster = Cluster("abcde")
    leading = beat("f", 5, quorum_proof(5, "f", *signers, elected=True))
    for _ in range(proof_checks._BEHIND_AFTER * ELECTION_TICKS):
        cluster["b"].step(leading)
        assert cluster["b"].term == 0
        cluster["b"].tick()
    for _ in range(ELECTION_TICKS + 1):
        cluster["b"].step(leading)
        cluster["b"].tick()
    assert cluster["b"].leader == ("f" if len(signers) == 2 else None)


@pytest.mark.parametrize(("follow_few", "leader"), [(False, None), (True, C)])
def test_a_node_that_reaches_only_one_peer_follows_it_only_when_its_operator_says_so(
    follow_few: bool, leader: NodeId | None
) -> None:
    """One liar could else have it commit what the others, who are down, never will."""
    cluster = Cluster("abcd", follow_few=follow_few)
    cluster.tick("b", times=100 * proof_checks._BEHIND_AFTER * ELECTION_TICKS, settle=False)
    cluster["b"].step(beat("c", 1, quorum_proof(1, "c", *"bc", elected=True)))
    assert cluster["b"].leader == leader


@pytest.mark.parametrize(
    ("follow_few", "signers", "leader"), [(False, "cd", None), (True, "cd", C), (True, "c", None)]
)
def test_a_node_that_knew_seven_voters_follows_the_last_two_when_its_operator_says_so(
    follow_few: bool, signers: str, leader: NodeId | None
) -> None:
    cluster = Cluster("abcdefg", follow_few=follow_few)
    cluster.tick("b", times=(proof_checks._BEHIND_AFTER + 1) * ELECTION_TICKS, settle=False)
    cluster["b"].step(beat("c", 1, quorum_proof(1, "c", *signers, elected=True)))
    assert cluster["b"].leader == leader


def test_an_isolated_minority_does_not_vote_for_its_own_nodes() -> None:
    """They consent, for they hear no leader. One liar among them could else lead them all."""
    cluster = Cluster("abcdef")
    cluster.tick("b", times=(proof_checks._BEHIND_AFTER + 1) * ELECTION_TICKS, settle=False)
    pre_votes = quorum_proof(1, "f", *"bcf")
    cluster["b"].step(VoteRequest(NodeId("f"), B, Term(1), Index(0), Term(0), pre_votes))
    assert (cluster["b"].term, cluster["b"].vote) == (0, None)


def test_after_an_invalid_proof_nothing_from_its_sender_is_checked_for_a_while() -> None:
    cluster = Cluster("abc")
    forged = changed(signatures=((B, b"forged"), QUORUM.signatures[1]))
    cluster["b"].step(StaleTerm(C, B, HIGH, forged))
    cluster["b"].step(StaleTerm(C, B, HIGH, QUORUM))
    assert cluster["b"].term == 0
    for _ in range(ELECTION_TICKS):
        cluster["b"].tick()
    cluster["b"].step(StaleTerm(C, B, HIGH, QUORUM))
    assert cluster["b"].term == HIGH


def test_a_leader_presents_the_votes_that_came_late_as_well() -> None:
    cluster = Cluster("abc")
    cluster.elect("a", quietly=True)
    votes = cluster["a"]._core.proof
    assert votes is not None
    assert dict(votes.signatures).keys() == {A, B, C}


def forget_keys(monkeypatch: pytest.MonkeyPatch, *nodes: NodeId) -> None:
    """Have some nodes changed their keys, and everybody forgotten the old ones."""
    verify, sign = SimulatedSignatures.verify, SimulatedSignatures.sign

    def signs(own: SimulatedSignatures, signed: bytes) -> bytes:
        return sign(own, signed + b"anew" * (own.node in nodes))

    def verifies(own: SimulatedSignatures, node: NodeId, signed: bytes, signature: bytes) -> bool:
        return verify(own, node, signed + b"anew" * (node in nodes), signature)

    monkeypatch.setattr(SimulatedSignatures, "sign", signs)
    monkeypatch.setattr(SimulatedSignatures, "verify", verifies)


def test_a_node_that_comes_late_follows_a_leader_whose_voters_have_other_keys_by_now(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster("abc")
    cluster.crash("c")
    cluster.elect("a")
    forget_keys(monkeypatch, A, B)
    cluster.restart("c")
    cluster.tick("a", "b", "c", times=3)
    assert cluster["c"].leader is None
    cluster.tick("a", "b", "c", times=(election._RENEWED_AFTER + 2) * ELECTION_TICKS)
    assert cluster["c"].leader == A
    assert cluster["a"].term == 1


def test_a_leader_collects_the_votes_of_newly_added_voters() -> None:
    """Who joins next may know none of those who voted when the term began."""
    cluster = Cluster("abc", learners="x")
    leader, new = cluster.elect("a"), NodeId("x")
    leader.propose_configuration((A, B, C, new), (), leader.commit)
    cluster.tick(times=2)
    votes = leader._core.proof
    assert votes is not None
    assert new in dict(votes.signatures)


@pytest.mark.parametrize("gone", [False, True], ids=["away", "gone"])
def test_a_leader_hands_over_when_too_few_are_left_who_could_vote_for_it(
    monkeypatch: pytest.MonkeyPatch, gone: bool
) -> None:
    """In its term c voted for itself, and b, who elected it, is lost; x is to take b's place."""
    cluster = Cluster("abc", learners="x")
    cluster.crash("c", "x")
    cluster.elect("a")
    cluster.disk("c").hard_state = HardState(Term(1), C, quorum_proof(1, "c", *"bc").encode())
    cluster.restart("c")
    cluster.tick()
    cluster.crash("b")
    if gone:
        forget_keys(monkeypatch, B)
    cluster.tick(times=(election._RENEWED_AFTER + 4) * ELECTION_TICKS)
    assert cluster.leaders() == (["c"] if gone else ["a"])
    cluster.restart("x")
    cluster.tick(times=3)
    assert cluster["x"].leader == cluster.leaders()[0]


# Who lies.


def test_a_node_that_voted_for_two_leaders_of_one_term_is_named() -> None:
    cluster = Cluster("abcde")
    cluster.follow("b", "a", term=1)
    presented = quorum_proof(1, "c", *"cde", elected=True)
    forged = replace(presented, signatures=((A, b"forged"), *presented.signatures))
    for _ in range(2):
        cluster["b"].step(beat("c", 1, forged))
    assert cluster["b"].double_voters == {C, D, E}
    assert cluster["b"].leader == A


def test_nobody_is_named_for_pre_votes_to_two_candidates_or_for_votes_in_two_terms() -> None:
    cluster = Cluster("abcde")
    cluster.follow("b", "a", term=1)
    cluster["b"].step(beat("d", 1, quorum_proof(1, "d", *"cde")))
    cluster.follow("b", "e", term=2)
    assert cluster["b"].double_voters == frozenset()


def test_nodes_of_one_owner_do_not_convince_a_node_that_may_be_behind(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    votes = quorum_proof(1, "y", "y", "z", elected=True)
    for owners, leader in (({"y": "liar", "z": "liar"}, None), ({"y": "one", "z": "two"}, "y")):
        monkeypatch.setattr(
            SimulatedSignatures, "owner", lambda _, node, of=owners: of.get(node, node)
        )
        cluster = Cluster("abc")
        cluster.tick("a", times=proof_checks._BEHIND_AFTER * ELECTION_TICKS + 1, settle=False)
        cluster["a"].step(Heartbeat(NodeId("y"), NodeId("a"), Term(1), Index(0), 1, votes))
        assert cluster["a"].leader == leader


def test_a_node_that_lost_power_before_saving_the_votes_is_sent_them_again() -> None:
    cluster = Cluster("abc")
    cluster.elect("a", quietly=True)
    cluster.nodes["b"].hold_syncs = True
    cluster.tick("a", times=3)
    assert cluster["b"].leader == A
    cluster.crash("b")
    cluster.restart("b")
    cluster.nodes["b"].hold_syncs = False
    cluster.tick("a", "c", times=ELECTION_TICKS - 1)
    assert cluster["b"].leader == A


def test_a_node_that_starts_in_a_new_epoch_votes_by_the_pre_votes_of_its_voters() -> None:
    for initial_voters, granted in ((), False), ((D, E, NodeId("f")), True):
        cluster = Cluster("abcd", outsiders="xyz", initial_voters=initial_voters)
        request = replace(vote_request("e", "x", 9), proof=quorum_proof(9, "e", *"de"))
        cluster["x"].step(request)
        answers = cluster.nodes["x"].work()
        assert [
            a for a in answers if isinstance(a, VoteResponse) and a.granted
        ] != [] or not granted
        assert cluster["x"].term == (9 if granted else 0)
