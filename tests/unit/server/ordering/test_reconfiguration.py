"""The leader takes its steps when the ledger is ready for them."""

from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

from tests.support.consortium.governed import World, remove
from twinledger.consensus import Configuration, NodeId
from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.server.ordering.reconfiguration import (
    LEAVING_LEADER_STEPS,
    LEAVING_STEPS,
    ConfigurationCheck,
    Reconfigurer,
)

A, B, C, D = (NodeId(f"{name}-1") for name in "abcd")


@dataclass
class Leader:
    """What a reconfigurer sees of a node that leads; every other node has caught up."""

    world: World
    certified_height: int = 0
    leader: NodeId = A
    transferee: NodeId | None = None
    proposed: list[tuple[NodeId, ...]] = field(default_factory=list)
    heirs: list[NodeId] = field(default_factory=list)
    calls: int = 0

    def __post_init__(self) -> None:
        self.configuration = load_configuration(self.world)
        self.leads, self.core, self.newest = True, self, self.world
        others = {A, B, C, D} - {self.leader}
        self.progress = {node: SimpleNamespace(caught_up=True, match=9) for node in others}
        chain: Any = self
        replica: Any = self
        check = ConfigurationCheck(chain, self.world.chain_id)
        self.reconfigurer = Reconfigurer(check, replica, lambda: self.certified_height, self.call)

    @property
    def consortium_changed_at(self) -> int:
        return self.world.height

    def consortium_at(self, _height: int) -> bytes:
        return self.world.leaves[CONSORTIUM_KEY]

    def propose_configuration(self, voters: tuple[NodeId, ...], *_: Any) -> None:
        self.proposed.append(voters)

    def call(self) -> None:
        self.calls += 1

    def transfer_to(self, node: NodeId) -> None:
        self.heirs.append(node)

    def advance(self) -> None:
        pass


def after_a_removal() -> Leader:
    world = World.of(4)
    world.pass_(remove("d"))
    return Leader(world)


def test_a_removed_node_stays_until_its_removal_is_certified():
    """Its own cosignature may be the one that is missing."""
    leader = after_a_removal()
    leader.reconfigurer.step()
    assert leader.proposed == []
    leader.certified_height = leader.world.height
    leader.reconfigurer.step()
    assert leader.proposed == [(A, B, C)]


def test_a_removed_node_that_signs_nothing_does_not_stay_for_ever():
    leader = after_a_removal()
    for _ in range(LEAVING_STEPS):
        leader.reconfigurer.step()
    assert leader.proposed == []
    leader.reconfigurer.step()
    assert leader.proposed == [(A, B, C)]


def test_no_step_is_taken_from_a_configuration_that_the_ledger_does_not_have_yet():
    """Or else a node could get a vote after it left, and nobody would hear it."""
    leader = after_a_removal()
    leader.certified_height = leader.world.height
    leader.configuration = Configuration((A, B, C, D), learners=(NodeId("e-1"),))
    leader.reconfigurer.step()
    assert leader.proposed == []


def test_a_leader_that_leaves_asks_each_remaining_node_once_to_take_over():
    """Newcomers know by their profile who stays, and hear nobody else."""
    world = World.of(4)
    world.pass_(remove("d"))
    leader = Leader(world, leader=D)
    leader.certified_height = world.height
    leader.reconfigurer.step()
    leader.transferee = A
    leader.reconfigurer.step()
    assert leader.heirs == [A]
    leader.transferee = None
    for _ in range(2):
        leader.reconfigurer.step()
    assert (leader.heirs, leader.proposed) == ([A, B, C], [])
    leader.reconfigurer.step()
    assert leader.proposed == [(A, B, C)]


def test_a_follower_calls_for_another_leader_when_a_removed_one_does_not_go():
    world = World.of(4)
    follower = Leader(world, leader=D)
    follower.leads = False
    for _ in range(LEAVING_LEADER_STEPS):
        follower.reconfigurer.step()
    assert follower.calls == 0
    world.pass_(remove("d"))
    for _ in range(LEAVING_LEADER_STEPS - 1):
        follower.reconfigurer.step()
    assert follower.calls == 0
    follower.reconfigurer.step()
    assert follower.calls == 1


def test_a_change_is_under_way_exactly_while_steps_are_counted():
    leader = after_a_removal()
    leader.reconfigurer.step()
    assert leader.reconfigurer.is_under_way
    leader.certified_height = leader.world.height
    leader.reconfigurer.step()
    assert not leader.reconfigurer.is_under_way
