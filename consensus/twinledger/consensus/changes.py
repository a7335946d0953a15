"""Steps from one configuration to the next: pure functions (dissertation, sections 4.1 to 4.3).

A target is a set of voters and a set of learners. Adding or removing one voter is a single step;
any other change goes through a joint configuration. A node in neither set is removed.
"""

from collections.abc import Iterable

from twinledger.consensus.configuration import Configuration, Nodes, check
from twinledger.consensus.errors import BadConfiguration, ChangeInProgress
from twinledger.consensus.types import Index, NodeId


def next_configuration(
    current: Configuration, voters: Iterable[NodeId], learners: Iterable[NodeId], warrant: Index
) -> Configuration:
    """Returns the first step from `current` to the target.

    Raises:
        ChangeInProgress: `current` is joint; it must be left first.
        BadConfiguration: the target is invalid.
    """
    goal = _nodes(voters)
    step = simple if len(set(current.voters) ^ set(goal)) <= 1 else enter_joint
    return step(current, goal, _nodes(learners), warrant)


def simple(current: Configuration, voters: Nodes, learners: Nodes, warrant: Index) -> Configuration:
    """Returns the target itself: at most one voter may differ, so that majorities overlap."""
    if current.joint:
        raise ChangeInProgress("can't apply simple config change in joint config")
    if not voters:
        raise BadConfiguration("removed all voters")
    if len(set(current.voters) ^ set(voters)) > 1:
        raise BadConfiguration("more than one voter changed without entering joint config")
    gone = set(current.members) - {*voters, *learners}
    return _checked(
        Configuration(
            voters, learners=learners, removed=current.removed_after(gone), warrant=warrant
        )
    )


def enter_joint(
    current: Configuration, voters: Nodes, learners: Nodes, warrant: Index
) -> Configuration:
    """Returns the joint configuration of old and new. Old voters stay until it is left."""
    if current.joint:
        raise ChangeInProgress("config is already joint")
    if not current.voters or not voters:
        raise BadConfiguration("can't make a zero-voter config joint")
    gone = set(current.learners) - {*voters, *learners}
    return _checked(
        Configuration(
            voters,
            outgoing=current.voters,
            learners=_nodes(set(learners) - set(current.voters)),
            learners_next=_nodes(set(learners) & set(current.voters)),
            removed=current.removed_after(gone),
            warrant=warrant,
        )
    )


def leave_joint(current: Configuration) -> Configuration:
    """Returns the incoming half alone, with the warrant of the joint configuration."""
    if not current.joint:
        raise BadConfiguration("can't leave a non-joint config")
    gone = set(current.outgoing) - {*current.voters, *current.learners_next}
    return _checked(
        Configuration(
            current.voters,
            learners=_nodes({*current.learners, *current.learners_next}),
            removed=current.removed_after(gone),
            warrant=current.warrant,
        )
    )


def recovery_configuration(
    current: Configuration, voters: Iterable[NodeId], warrant: Index, record: bytes
) -> Configuration:
    """Returns the configuration that starts a new epoch after a majority was lost for good.

    It contains no node of an earlier configuration. Entries that those nodes acknowledged and
    signed above the recovery point may be gone, so they must never vote on the entries that replace
    them. The driver checks for ids that were removed long ago.

    Raises:
        BadConfiguration: a voter was a member before, there is no voter, or `record` is empty.
    """
    if not record:
        raise BadConfiguration("a recovery configuration needs a record")
    goal = _nodes(voters)
    if not set(current.members).isdisjoint(goal):
        raise BadConfiguration("a node that ordered before cannot begin anew")
    removed = current.removed_after(current.members)
    return _checked(Configuration(goal, removed=removed, warrant=warrant, record=record))


def is_step(current: Configuration, target: Configuration) -> bool:
    """Returns whether a correct leader could move from `current` to `target` in one entry.

    Whatever the ledger calls for, two configurations whose majorities may not overlap must never
    follow each other. The exception is a recovery configuration, which the driver alone judges.
    """
    learners = (*target.learners, *target.learners_next)
    try:
        if target.record:
            return target == recovery_configuration(
                current, target.voters, target.warrant, target.record
            )
        if current.joint:
            return target == leave_joint(current)
        return target == next_configuration(current, target.voters, learners, target.warrant)
    except BadConfiguration:
        return False


def _nodes(nodes: Iterable[NodeId]) -> Nodes:
    return tuple(sorted(set(nodes)))


def _checked(configuration: Configuration) -> Configuration:
    check(configuration)
    return configuration
