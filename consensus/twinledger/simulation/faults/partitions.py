"""The shapes of network partitions. Each function returns a set of cut links."""

from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import Final

from twinledger.consensus import NodeId
from twinledger.simulation.network import Link

Nodes = Sequence[NodeId]
Shape = Callable[[Random, Nodes, NodeId], set[Link]]


def between(side: Iterable[NodeId], other_side: Iterable[NodeId]) -> set[Link]:
    """Returns the links between two groups, in both directions."""
    others = list(other_side)
    pairs = [(left, right) for left in side for right in others if left != right]
    return {*pairs, *((right, left) for left, right in pairs)}


def isolate(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Isolates one node, half of the time the leader."""
    lonely = random.choice((leader, random.choice(nodes)))
    return between([lonely], nodes)


def split(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Splits the nodes into two groups of any size."""
    del leader
    shuffled = random.sample(nodes, len(nodes))
    boundary = random.randrange(1, len(nodes))
    return between(shuffled[:boundary], shuffled[boundary:])


def leader_with_minority(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Separates the leader and as many others as still make no majority."""
    others = [node for node in nodes if node != leader]
    companions = random.sample(others, (len(nodes) - 1) // 2)
    return between([leader, *companions], [node for node in others if node not in companions])


def bridge(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Splits the nodes into two groups that share one node."""
    del leader
    shuffled = random.sample(nodes, len(nodes))
    middle = (len(nodes) - 1) // 2
    return between(shuffled[1 : middle + 1], shuffled[middle + 1 :])


def ring(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Leaves each node only two neighbours, so that each sees a different majority."""
    del leader
    order = random.sample(nodes, len(nodes))
    count = len(order)
    return {
        (order[position], order[other])
        for position in range(count)
        for other in range(count)
        if (position - other) % count not in (0, 1, count - 1)
    }


def deaf(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Lets one node send but not receive."""
    victim = random.choice((leader, random.choice(nodes)))
    return {(node, victim) for node in nodes if node != victim}


def mute(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Lets one node receive but not send."""
    victim = random.choice((leader, random.choice(nodes)))
    return {(victim, node) for node in nodes if node != victim}


def holes(random: Random, nodes: Nodes, leader: NodeId) -> set[Link]:
    """Cuts random links, each direction independently."""
    del leader
    share = random.choice((0.2, 0.4, 0.6))
    return {
        (node, other)
        for node in nodes
        for other in nodes
        if node != other and random.random() < share
    }


SYMMETRIC: Final[tuple[Shape, ...]] = (isolate, split, leader_with_minority, bridge, ring)
ONE_WAY: Final[tuple[Shape, ...]] = (deaf, mute, holes)
