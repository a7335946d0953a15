"""How Raft's configuration follows the nodes that the ledger has agreed on.

The consortium's leaf names the nodes, and the configuration moves towards that set, entry by entry.
Each configuration names its warrant, a height, and every node validates it against the leaf exactly
after that height (docs/consensus.md, "Membership"). The consensus core checks whether one
configuration may follow another at all; this module has only the ledger's conditions.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

from twinledger.consensus import BadConfiguration, Configuration, NodeId
from twinledger.core.consortium.members import Consortium, Member, Node
from twinledger.core.consortium.storing import numbered
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import StateView, decode_leaf

CONFIGURATION_KEY = b"configuration"
"""The state key of the newest configuration: the entry's payload, as canonical bytes."""


def configuration_leaf(consortium: Consortium) -> bytes:
    """Returns the configuration leaf that genesis writes, in which every node votes."""
    return encode(Configuration(tuple(sorted(agreed_nodes(consortium)))).encode())


class Step(NamedTuple):
    """The voters and learners that a leader proposes next, each sorted."""

    voters: tuple[NodeId, ...]
    learners: tuple[NodeId, ...]


def load_configuration(state: StateView) -> Configuration:
    """Returns the newest configuration in a state.

    Raises:
        LedgerError: DATA_DAMAGED, also if the state has none, since genesis writes it.
    """
    payload = decode_leaf(state.get(CONFIGURATION_KEY) or b"")
    try:
        return Configuration.decode(payload if isinstance(payload, bytes) else b"")
    except BadConfiguration as error:
        raise LedgerError(Code.DATA_DAMAGED, f"the state's configuration: {error}") from error


def leave(
    state: StateView, consortium: Consortium, member: MemberName, nodes: Iterable[Node]
) -> Consortium:
    """Returns the consortium with those of these nodes marked as leaving that still order.

    They leave the ledger at once, but the configuration only a little later, by a majority for
    which they may be needed. Until then the other nodes still accept their messages.
    """
    ordering = load_configuration(state).members
    left = [(member, node) for node in nodes if node.node_id in ordering]
    leaving = sorted(
        (*consortium.leaving, *left), key=lambda member_and_node: member_and_node[1].node_id
    )
    return replace(consortium, leaving=tuple(leaving))


def check_settled(consortium: Consortium) -> None:
    """Refuses another removal (QUORUM_IMPOSSIBLE) while a removed member's node still orders.

    A removal is certified by the witnesses before it, so with several removals at once too few
    might remain to certify the first. A node that its member replaced does not block a removal;
    otherwise a member could prevent its own removal.
    """
    removed = [node.node_id for name, node in consortium.leaving if not consortium.member(name)]
    if removed:
        detail = f"{removed[0]} is still leaving: remove one member after the other"
        raise LedgerError(Code.QUORUM_IMPOSSIBLE, detail)


def agreed_nodes(consortium: Consortium) -> frozenset[NodeId]:
    """Returns the nodes that should vote according to the ledger: one for each member."""
    return frozenset(node.node_id for _, node in consortium.nodes)


def leads_towards(
    agreed: Collection[NodeId], current: Configuration, target: Configuration
) -> bool:
    """Returns whether the step from one configuration to another leads towards the agreed nodes.

    Only agreed nodes may be added, as learners or voters, and no agreed node that is already in the
    configuration may be demoted or dropped. Leaving a joint configuration completes a step that was
    already accepted.
    """
    if current.joint:
        return not target.joint and target.voters == current.voters
    wanted = set(agreed)
    voters = set(target.voters)
    learners = {*target.learners, *target.learners_next}
    was_voting = set(current.voters)
    return (
        voters <= was_voting | wanted
        and voters >= was_voting & wanted
        and learners <= wanted - was_voting
        and voters | learners >= set(current.members) & wanted
    )


def successors(consortium: Consortium) -> Mapping[NodeId, NodeId]:
    """Maps each leaving node that was replaced to the node that replaces it."""
    current = {member: node.node_id for member, node in consortium.nodes}
    return {node.node_id: current[name] for name, node in consortium.leaving if name in current}


def next_step(
    agreed: Collection[NodeId],
    current: Configuration,
    caught_up: Collection[NodeId],
    succeeding: Mapping[NodeId, NodeId] = MappingProxyType({}),
) -> Step | None:
    """Returns a leader's next step towards the agreed nodes, or None if there is none to take now.

    New nodes first become learners. Then, in one step, those that have caught up are promoted and
    all nodes that are no longer agreed on are removed. So a new node that is slow, or never starts,
    delays no other change. The exception is a replaced node that still works: it keeps voting until
    its successor has caught up.

    No step is taken that would leave the voters without a responsive majority: neither it nor
    anything after it could be committed. New nodes become learners even then.

    Args:
        agreed: The nodes that should vote according to the ledger.
        current: The configuration in force.
        caught_up: The nodes that respond and have the leader's log, including the leader.
        succeeding: The replaced nodes, each with its successor.
    """
    if current.joint:
        return None
    wanted = set(agreed)
    newcomers = wanted - set(current.members)
    promoted = set(current.learners) & wanted & set(caught_up)
    voters = (set(current.voters) & wanted) | promoted
    voters |= {
        old
        for old, new in succeeding.items()
        if old in current.voters and old in caught_up and new not in voters
    }
    learning = (set(current.learners) & wanted) | newcomers
    if 2 * len(voters.intersection(caught_up)) <= len(voters):
        voters = set(current.voters)
    step = Step(tuple(sorted(voters)), tuple(sorted(learning - voters)))
    return None if step == (current.voters, current.learners) else step


def with_votes(consortium: Consortium, configuration: Configuration) -> Consortium:
    """Returns the consortium after a block that carries a configuration, with its voters recorded.

    A leaving node is dropped once neither half of the configuration has it. A joint configuration
    changes no votes yet. A member's first node cosigns from the head after the block that records
    its promotion.
    """
    ordering = configuration.members
    leaving = tuple(
        (member, node) for member, node in consortium.leaving if node.node_id in ordering
    )
    consortium = replace(consortium, leaving=leaving)
    if configuration.joint:
        return consortium
    voting = set(configuration.voters)
    members = tuple(_with_votes(member, voting) for member in consortium.members)
    return numbered(consortium, replace(consortium, members=members))


def _with_votes(member: Member, voting: Collection[NodeId]) -> Member:
    nodes = tuple(replace(node, voter=node.node_id in voting) for node in member.nodes)
    return replace(member, nodes=nodes)
