"""The configuration that orders follows the ledger's node set, and nothing else."""

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from twinledger.consensus import Configuration, Index, NodeId
from twinledger.consensus.changes import is_step, leave_joint, next_configuration
from twinledger.core.consortium.configuration import leads_towards, next_step

A, B, C, D, E = map(NodeId, "abcde")
P = Index(9)
NODES = st.sets(st.sampled_from([A, B, C, D, E]), min_size=1)


def entry(current: Configuration, voters: set[NodeId], learners: set[NodeId]) -> Configuration:
    return next_configuration(current, voters, learners, P)


def test_a_newcomer_learns_before_it_votes() -> None:
    now = Configuration((A, B, C))
    assert next_step({A, B, C, D}, now, ()) == ((A, B, C), (D,))
    learning = entry(now, {A, B, C}, {D})
    assert next_step({A, B, C, D}, learning, ()) is None
    assert next_step({A, B, C, D}, learning, {A, B, C, D}) == ((A, B, C, D), ())


def test_a_newcomer_that_never_comes_up_holds_nobody_up() -> None:
    now = Configuration((A, B, C), learners=(D, E))
    assert next_step({A, B, D, E}, now, {A, B, E}) == ((A, B, E), (D,))


def test_newcomers_do_not_delay_the_removal_of_leaving_nodes() -> None:
    """Somebody may bring one newcomer after the other."""
    now = Configuration((A, B, C))
    assert next_step({A, B, D}, now, {A, B, C}) == ((A, B), (D,))
    assert next_step({A, B, D}, now, {A, C}) == ((A, B, C), (D,))


def test_not_all_nodes_may_leave() -> None:
    assert next_step({D}, Configuration((A,), learners=(D,)), {A}) is None


def test_a_replaced_node_that_works_votes_until_the_new_one_does() -> None:
    now, agreed, succeeding = Configuration((A, B, C), learners=(D,)), {A, B, D}, {C: D}
    assert next_step(agreed, now, {A, B, C}, succeeding) is None
    assert next_step(agreed, now, {A, B, C, D}, succeeding) == ((A, B, D), ())
    assert next_step(agreed, now, {A, B}, succeeding) == ((A, B), (D,))


def test_a_leaving_node_stays_while_too_few_of_the_others_are_up() -> None:
    now = Configuration((A, B, C))
    assert next_step({A, B}, now, {A, C}) is None
    assert next_step({A, B}, now, {A, B, C}) == ((A, B), ())


def test_a_configuration_that_nobody_agreed_on_is_not_allowed() -> None:
    now, agreed = Configuration((A, B, C)), {A, B, C, D}
    assert leads_towards(agreed, now, entry(now, {A, B, C}, {D}))
    assert not leads_towards(agreed, now, entry(now, {A, B, C}, {E}))
    assert not leads_towards(agreed, now, entry(now, {A, B, C, E}, set()))
    assert not leads_towards(agreed, now, entry(now, {A, B}, set()))
    assert not leads_towards(agreed, now, entry(now, {A, B}, {C}))


def test_an_agreed_learner_is_not_dropped() -> None:
    now, agreed = Configuration((A, B, C), learners=(D,)), {A, B, D}
    assert leads_towards(agreed, now, entry(now, {A, B}, {D}))
    assert not leads_towards(agreed, now, entry(now, {A, B}, set()))


def test_a_joint_configuration_is_left_towards_its_new_half_only() -> None:
    joint = entry(Configuration((A, B, C)), {A, D, E}, set())
    assert leads_towards({A, D, E}, joint, leave_joint(joint))
    assert not leads_towards({A, B, C}, joint, Configuration((A, B, C), warrant=P))


@given(NODES, NODES, NODES)
def test_steps_are_valid_allowed_and_reach_the_agreed_set(
    voters: set[NodeId], learners: set[NodeId], agreed: set[NodeId]
) -> None:
    current = Configuration(
        tuple(sorted(voters)), learners=tuple(sorted((learners & agreed) - voters))
    )
    for _ in range(4):
        step = next_step(agreed, current, agreed)
        if step is None:
            break
        target = next_configuration(current, step.voters, step.learners, P)
        assert is_step(current, target)
        assert leads_towards(agreed, current, target)
        if target.joint:
            assert leads_towards(agreed, target, leave_joint(target))
            target = leave_joint(target)
        current = target
    assert set(current.voters) == agreed
    assert current.learners == ()


@pytest.mark.slow
@given(NODES, NODES, NODES, NODES)
def test_no_allowed_step_moves_away_from_the_agreed_set(
    voters: set[NodeId], agreed: set[NodeId], goal: set[NodeId], learning: set[NodeId]
) -> None:
    now = Configuration(tuple(sorted(voters)))
    target = next_configuration(now, goal, learning - goal, P)
    assume(leads_towards(agreed, now, target))
    assert set(target.voters) - voters <= agreed
    assert (voters & agreed) <= set(target.voters)
    assert set(target.learners) <= agreed
