"""The nemesis: injects random faults, of the kinds and at the rate that the knobs name.

Disk damage is bounded, so that the same entry is never lost on a quorum. Every other fault may hit
all nodes at once, because the cluster must survive it.
"""

from collections.abc import Mapping, Sequence
from random import Random
from typing import Final

from twinledger.consensus import ConsensusError, NodeId, Role
from twinledger.simulation.context import Context
from twinledger.simulation.faults import partitions
from twinledger.simulation.knobs import TICK_US, Knobs
from twinledger.simulation.lifecycle import Lifecycle
from twinledger.simulation.machine import (
    GOVERN_KEY,
    Action,
    Machine,
    NodeSet,
    Operation,
    operation_id,
)
from twinledger.simulation.network import Link, Network
from twinledger.simulation.process import Process
from twinledger.simulation.randomness import happens

_CLIENT: Final = 1 << 16
_FEWEST_VOTERS: Final = 3
"""With fewer, one damaged disk would end the consortium."""


class MembershipWorkload:
    """Generates a sequence of agreed node sets."""

    __slots__ = ("_named", "_processes", "_random", "_reference", "_sequence")

    def __init__(
        self,
        random: Random,
        knobs: Knobs,
        processes: Mapping[NodeId, Process],
        reference: Machine,
    ) -> None:
        """Takes the `reference` machine, which applies the committed log and knows the last set."""
        self._random = random
        self._processes = list(processes.values())
        self._reference = reference
        self._sequence = 0
        self._named = set(range(len(processes) - knobs.spares))
        """All nodes that were ever named: a dropped id must not come back."""

    def next_operation(self) -> Operation | None:
        """Returns an operation that changes the agreed set; None if nothing can be changed."""
        governed = self._reference.governed
        agreed = governed[-1][1] if governed else self._processes[0].genesis
        wanted = self._change(agreed)
        if wanted is None:
            return None
        self._named |= wanted.voters | wanted.learners
        self._sequence += 1
        name = operation_id(_CLIENT, self._sequence)
        return Operation(name, Action.GOVERN, GOVERN_KEY, wanted.encode())

    def _change(self, agreed: NodeSet) -> NodeSet | None:
        """Returns a set with some nodes added and some removed, or None if it is unchanged."""
        fresh = [process.number for process in self._processes if process.number not in self._named]
        joining = set(self._random.sample(fresh, min(len(fresh), self._random.randint(0, 2))))
        room = len(agreed.voters) + len(joining) - _FEWEST_VOTERS
        count = min(max(room, 0), self._random.randint(0, 2), len(agreed.voters) - 1)
        leaving = set(self._random.sample(sorted(agreed.voters), count))
        learning = {node for node in leaving if happens(self._random, 0.3)}
        voters = frozenset((agreed.voters | joining) - leaving)
        wanted = NodeSet(voters, frozenset(learning))
        return wanted if wanted != agreed else None


class Nemesis:
    """Injects faults at random times."""

    def __init__(
        self, context: Context, network: Network, lifecycle: Lifecycle, reference: Machine
    ) -> None:
        """Takes the `reference` machine, which applies the committed log."""
        self._scheduler = context.scheduler
        self._random = context.random("nemesis")
        self._knobs = context.knobs
        self._trace = context.trace
        self._processes = context.processes
        self._network = network
        self._lifecycle = lifecycle
        self._faults = context.faults
        self._workload = MembershipWorkload(
            self._random, context.knobs, context.processes, reference
        )
        self._stopped = False
        self._injectors = {
            "crash-one": self._crash_one,
            "crash-leader": self._crash_leader,
            "crash-many": self._crash_many,
            "power-cut": self._power_cut,
            "pause": self._pause,
            "partition": self._partition,
            "one-way": self._one_way,
            "hang-up": self._disconnect,
            "clog": self._clog,
            "clock": self._clock,
            "clock-jump": self._clock_jump,
            "slow-disk": self._slow_disk,
            "sync-error": self._sync_error,
            "disk-full": self._disk_full,
            "bit-flip": self._bit_flip,
            "lost-file": self._lost_file,
            "transfer": self._transfer,
            "govern": self._govern,
        }
        self._voters = len(context.processes) - context.knobs.spares
        self._wait()

    def stop(self) -> None:
        """Stops injecting faults."""
        self._stopped = True

    def _wait(self) -> None:
        pause = 1 + int(self._random.expovariate(1.0) * self._knobs.fault_mean_us)
        self._scheduler.after(pause, self._inject)

    def _inject(self, _: None) -> None:
        if self._stopped:
            return
        if self._knobs.faults:
            self._injectors[self._random.choice(self._knobs.faults)]()
        self._wait()

    def _note(self, name: str, process: Process) -> None:
        self._faults[name] += 1
        self._trace.note(self._scheduler.now, process.id, name)

    # Choosing a target.

    def _all(self) -> Sequence[Process]:
        return list(self._processes.values())

    def _anyone(self) -> Process:
        return self._random.choice(self._all())

    def _leader(self) -> Process:
        """Returns a node that considers itself leader, or any node if there is none."""
        leaders = [
            process
            for process in self._all()
            if process.raft is not None and process.raft.role is Role.LEADER
        ]
        return self._random.choice(leaders) if leaders else self._anyone()

    # Nodes.

    def _crash_one(self) -> None:
        self._lifecycle.crash(self._anyone(), "crash-one")

    def _crash_leader(self) -> None:
        self._lifecycle.crash(self._leader(), "crash-leader")

    def _crash_many(self) -> None:
        for process in self._all():
            if happens(self._random, 0.5):
                self._lifecycle.crash(process, "crash-many")

    def _power_cut(self) -> None:
        for process in self._all():
            self._lifecycle.crash(process, "power-cut")

    def _pause(self) -> None:
        self._lifecycle.pause(self._random.choice((self._leader(), self._anyone())))

    def _clock(self) -> None:
        process = self._anyone()
        process.tick_us = int(TICK_US * 2 ** self._random.uniform(-1, 1))
        self._note("clock", process)

    def _clock_jump(self) -> None:
        self._faults["clock-jump"] += 1
        ticks = self._random.randint(1, 2 * self._knobs.election_ticks)
        self._lifecycle.replica.jump(self._anyone(), ticks)

    def _transfer(self) -> None:
        process = self._leader()
        target = self._anyone()
        raft = process.raft
        if raft is None or process.paused:
            return
        self._note("transfer", process)
        try:
            raft.transfer_leadership(target.id)
        except ConsensusError:
            self._faults["transfer-refused"] += 1
        self._lifecycle.replica.settle(process, raft)

    def _govern(self) -> None:
        process = self._leader()
        raft = process.raft
        operation = self._workload.next_operation()
        if raft is None or process.paused or operation is None:
            return
        self._note("govern", process)
        try:
            raft.propose(operation.encode())
        except ConsensusError:
            self._faults["govern-refused"] += 1
        self._lifecycle.replica.settle(process, raft)

    # The network.

    def _partition(self) -> None:
        self._cut("partition", self._random.choice(partitions.SYMMETRIC))

    def _one_way(self) -> None:
        self._cut("one-way", self._random.choice(partitions.ONE_WAY))

    def _disconnect(self) -> None:
        """Breaks a connection between two working nodes, often one from the leader."""
        process = self._anyone()
        peer = self._random.choice((self._leader(), self._anyone()))
        self._faults["hang-up"] += 1
        self._lifecycle.replica.disconnected(process, peer.id)

    def cut_with_minority(self, process: Process) -> None:
        """Partitions this node off with a minority. Used by the targeted faults."""
        shape = partitions.leader_with_minority
        self._cut_links("cut-new-leader", shape(self._random, list(self._processes), process.id))

    def call_to_campaign(self, process: Process) -> None:
        """Makes this node's clock jump past its election timeout. Used by the targeted faults."""
        self._faults["rival-candidate"] += 1
        self._lifecycle.replica.jump(process, 2 * self._knobs.election_ticks)

    def _cut(self, name: str, shape: partitions.Shape) -> None:
        nodes = list(self._processes)
        if len(nodes) > 1:
            self._cut_links(name, shape(self._random, nodes, self._leader().id))

    def _cut_links(self, name: str, links: set[Link]) -> None:
        """Cuts these links and heals them after a while, even if another fault cut them too."""
        self._faults[name] += 1
        self._trace.note(self._scheduler.now, "-", name, {"links": len(links)})
        self._network.cut |= links
        length = 1 + int(self._random.expovariate(1.0) * 4 * self._knobs.election_us)
        self._scheduler.after(length, self._heal, links)

    def _heal(self, links: set[Link]) -> None:
        self._trace.note(self._scheduler.now, "-", "mend", {"links": len(links)})
        self._network.cut -= links

    def _clog(self) -> None:
        nodes = list(self._processes)
        links = [(node, other) for node in nodes for other in nodes if node != other]
        chosen = [link for link in links if happens(self._random, 0.4)]
        length = int(self._random.expovariate(1.0) * 2 * self._knobs.election_us)
        self._faults["clog"] += 1
        self._trace.note(self._scheduler.now, "-", "clog", {"links": len(chosen)})
        self._network.clog(chosen, self._scheduler.now + length)

    # The disks.

    def _slow_disk(self) -> None:
        process = self._anyone()
        process.slowness = self._random.choice((1, 10, 100))
        self._note("slow-disk", process)

    def _sync_error(self) -> None:
        process = self._anyone()
        process.disk.sync_fails = True
        self._note("sync-error", process)

    def _disk_full(self) -> None:
        process = self._anyone()
        process.disk.full = True
        self._note("disk-full", process)

    def _bit_flip(self) -> None:
        process = self._anyone()
        journal = process.disk.journal
        if self._may_damage(process) and journal.last_index() > journal.base:
            process.disk.flip(self._random.randint(journal.base + 1, journal.last_index()))
            self._note("bit-flip", process)

    def _lost_file(self) -> None:
        process = self._anyone()
        if not process.up and process.disk.journal.last_index() and self._may_damage(process):
            self._note("lost-file", process)
            if happens(self._random, 0.5):
                process.disk.lose()
                return
            # The marker is gone too: only the operator who replaced the disk can know.
            process.wipe()
            self._lifecycle.mark_damaged(process, "its disk is new and empty")

    def _may_damage(self, process: Process) -> bool:
        """Returns whether a quorum stays intact if this node's disk is damaged."""
        corrupt = [process for process in self._all() if process.damaged or process.disk.corrupt]
        most = 1 if "govern" in self._knobs.faults else self._voters
        bound = min(most, (self._voters - 1) // 2)
        return process.number < self._voters and process not in corrupt and len(corrupt) < bound
