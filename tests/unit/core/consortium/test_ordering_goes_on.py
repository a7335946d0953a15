"""Members lose, replace and remove nodes in any order, and what is left can always order.

A node counts while it is up and the others hear it, as the ledger's records say. A majority may be
lost all the same, by more disks than it bears; but no change that the members make may lose it.
"""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.consortium.governed import World, join_of, remove
from twinledger.consensus import Configuration, Index, NodeId
from twinledger.consensus.changes import leave_joint, next_configuration
from twinledger.core.consortium.configuration import (
    agreed_nodes,
    load_configuration,
    next_step,
    successors,
)
from twinledger.core.consortium.operations.nodes import ReplaceNode
from twinledger.core.ledger.errors import Code, LedgerError


class Running:
    """A consortium with the nodes that are up."""

    def __init__(self, members: int) -> None:
        self.world = World.of(members)
        self.up = set(agreed_nodes(self.world.consortium))
        self.made = 0

    @property
    def configuration(self) -> Configuration:
        return load_configuration(self.world)

    def orders(self, configuration: Configuration, up: set[NodeId]) -> bool:
        heard = up & {node.node_id for _, node in self.world.consortium.peers}
        halves = [half for half in (configuration.voters, configuration.outgoing) if half]
        return all(2 * len(heard.intersection(half)) > len(half) for half in halves)

    def lose(self, member: str) -> None:
        """A node dies, unless the others could not go on: then nothing helps but a recovery."""
        lost = {node.node_id for name, node in self.world.consortium.peers if name == member}
        if self.orders(self.configuration, self.up - lost):
            self.up -= lost

    def replace(self, member: str) -> None:
        """A new node takes over; it is not up yet."""
        self.made += 1
        old = next(n.node_id for name, n in self.world.consortium.nodes if name == member)
        join_file = join_of(member, 5000 + 10 * self.made, f"{member}-{self.made + 1}")
        self.world.act(member, ReplaceNode(old, join_file))

    def start(self, member: str) -> None:
        self.up |= {node.node_id for name, node in self.world.consortium.nodes if name == member}

    def remove(self, member: str) -> None:
        try:
            self.world.pass_(remove(member))
        except LedgerError as error:
            if error.code is not Code.QUORUM_IMPOSSIBLE:
                raise

    def govern(self) -> None:
        """The leader's next step, and the one after a joint configuration."""
        now, consortium = self.configuration, self.world.consortium
        due = next_step(agreed_nodes(consortium), now, self.up, successors(consortium))
        if due is None:
            return
        target = next_configuration(now, due.voters, due.learners, Index(self.world.height))
        assert self.orders(target, self.up), "it could not be committed"
        self.world.order(target)
        if target.joint:
            self.world.order(leave_joint(target))


steps = st.tuples(
    st.sampled_from(["lose", "replace", "start", "remove", "govern", "govern", "govern"]),
    st.integers(0, 4),
)


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(st.integers(1, 5), st.lists(steps, max_size=15))
def test_no_change_of_nodes_ends_ordering(members: int, story: list[tuple[str, int]]) -> None:
    running = Running(members)
    for what, number in story:
        names = running.world.names
        if what == "govern":
            running.govern()
        else:
            getattr(running, what)(names[number % len(names)])
        assert running.orders(running.configuration, running.up), (what, running.configuration)
    for member in running.world.names:
        running.start(member)
    for _ in range(3):
        running.govern()
    consortium = running.world.consortium
    assert set(running.configuration.voters) == agreed_nodes(consortium)
    assert consortium.leaving == ()
