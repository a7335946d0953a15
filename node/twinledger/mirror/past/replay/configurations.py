"""Finds the Raft configuration that a block carried: a node does not send it to its mirror.

A block without transactions that changes the state root had one. A leader derives it from the
previous configuration, the consortium, and which nodes have caught up. Only the last is unknown, so
there are few candidates, and the block's header tells which it was.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import combinations, islice
from typing import Final

from twinledger.consensus import BadConfiguration, Configuration, Index, NodeId
from twinledger.consensus.changes import leave_joint, next_configuration
from twinledger.core.consortium.configuration import Step, agreed_nodes, next_step, successors
from twinledger.core.consortium.members import Consortium

_SUBSETS_MAX: Final = 1 << 14
"""Enough for 14 nodes that join or are replaced at the same time."""


def next_configurations(
    current: Configuration, consortia: Iterable[Consortium], warrants: Iterable[int]
) -> Iterator[Configuration]:
    """Yields the configurations that a correct leader may propose next, the likeliest first.

    Args:
        current: The configuration in force.
        consortia: The latest consortia, newest first: a leader may not have executed the newest.
        warrants: The heights at which the consortium changed, newest first.
    """
    if current.joint:
        yield leave_joint(current)
        return
    steps = dict.fromkeys(step for each in consortia for step in _steps(current, each))
    for warrant in warrants:
        for step in steps:
            with suppress(BadConfiguration):
                yield next_configuration(current, step.voters, step.learners, Index(warrant))


def _steps(current: Configuration, consortium: Consortium) -> Iterator[Step]:
    agreed, succeeding = agreed_nodes(consortium), successors(consortium)
    uncertain = sorted({*current.learners, *succeeding})
    others = set(current.voters).difference(uncertain)
    # With nobody caught up, the voters stay as they are.
    choices = [
        set[NodeId](),
        *(others.union(each) for each in islice(_subsets(uncertain), _SUBSETS_MAX)),
    ]
    return filter(None, (next_step(agreed, current, each, succeeding) for each in choices))


def _subsets(nodes: list[NodeId]) -> Iterator[tuple[NodeId, ...]]:
    """Yields every subset, beginning with the smallest and the largest."""
    for size in sorted(range(len(nodes) + 1), key=lambda size: min(size, len(nodes) - size)):
        yield from combinations(nodes, size)
