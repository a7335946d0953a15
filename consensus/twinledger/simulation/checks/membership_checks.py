"""The invariants of membership, checked against the configurations in each node's own log.

The configurations are tracked independently of the core, so that a core that counts by the wrong
one is caught.

    membership rules   one pending change; none before the leader committed in its own term;
                       at most one voter differs, or the step is joint; removed ids stay out
    warrants           never decrease, are committed first, and are stored with the entry
    electoral roll     a leader was voted for by a majority of each half of its configuration
"""

from twinledger.consensus import Configuration, Entry, NodeId, Persist, Raft
from twinledger.consensus.configuration import MAX_REMOVED
from twinledger.consensus.types import CONFIGURATION
from twinledger.simulation.checks.durability_checks import DurabilityChecker
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.process import Process

Configurations = list[tuple[int, Configuration]]


class MembershipChecker:
    """Tracks the configurations in every node's log, by index, and checks each change."""

    __slots__ = ("_configurations", "_durability", "_known")

    def __init__(self, durability: DurabilityChecker) -> None:
        """Takes the checker that records every vote that was sent."""
        self._durability = durability
        self._known: set[bytes] = set()
        self._configurations: dict[NodeId, Configurations] = {}

    def in_force(self, process: Process) -> Configuration:
        """Returns the newest configuration in this node's log."""
        _, newest = self._configurations[process.id][-1]
        return newest

    def came_up(self, process: Process) -> None:
        """Reads the configurations from the log of a node that has just started."""
        machine, journal = process.machine, process.disk.journal
        configurations: Configurations = [(machine.applied, machine.configuration)]
        for index in range(machine.applied + 1, journal.last_index() + 1):
            entry = journal.entry(index)
            if entry.kind is CONFIGURATION:
                configurations.append((index, Configuration.decode(entry.payload)))
        self._configurations[process.id] = configurations

    def wrote(self, process: Process, raft: Raft, persist: Persist) -> None:
        """Tracks the configurations in a persist, and checks those that no node wrote before."""
        configurations = self._configurations[process.id]
        if persist.truncate_from is not None:
            while configurations[-1][0] >= persist.truncate_from:
                configurations.pop()
        for entry in persist.entries:
            if entry.kind is CONFIGURATION:
                configuration = Configuration.decode(entry.payload)
                if configuration.warrant > persist.commit:
                    raise InvariantBroken(
                        "warrants", f"{process.id} stores {entry.index} without its warrant"
                    )
                if entry.hash not in self._known:
                    self._known.add(entry.hash)
                    _check_step(process, raft, entry, configurations[-1], configuration)
                configurations.append((entry.index, configuration))
        if raft.configuration != configurations[-1][1]:
            raise InvariantBroken(
                "membership rules", f"{process.id} decides by {raft.configuration}, not by its log"
            )

    def installed(self, process: Process, index: int, configuration: Configuration) -> None:
        """Replaces a node's configurations with that of its installed snapshot."""
        self._configurations[process.id] = [(index, configuration)]

    def elected(self, process: Process, term: int) -> None:
        """Checks that a majority of each half voted for a new leader."""
        configuration = self.in_force(process)
        for half in (configuration.voters, configuration.outgoing):
            votes = sum(
                self._durability.voted(voter, term) == process.id
                or self._durability.votes_twice(voter)
                for voter in half
            )
            votes += process.id in half and not self._durability.voted(process.id, term)
            if half and votes <= len(half) // 2:
                raise InvariantBroken(
                    "electoral roll",
                    f"{process.id} leads term {term} with {votes} votes of {len(half)}",
                )


def _check_step(
    process: Process,
    raft: Raft,
    entry: Entry,
    previous: tuple[int, Configuration],
    after: Configuration,
) -> None:
    """Checks a change at the moment its leader appends it."""
    index, current = previous
    commit = raft.commit
    if entry.term != raft.term:
        raise InvariantBroken("membership rules", f"{process.id} brings up {entry.index} late")
    if index > commit:
        raise InvariantBroken("membership rules", f"{process.id} changes while {index} is pending")
    if process.disk.written.term(commit) != raft.term:
        raise InvariantBroken(
            "membership rules", f"{process.id} changes before it committed in term {raft.term}"
        )
    if not _is_valid_step(current, after):
        raise InvariantBroken("membership rules", f"{process.id} steps from {current} to {after}")
    if not current.warrant <= after.warrant <= commit:
        raise InvariantBroken("warrants", f"{process.id} names warrant {after.warrant}")


def _is_valid_step(current: Configuration, after: Configuration) -> bool:
    """Returns whether the two configurations' majorities overlap and removed ids stay removed."""
    gone = set(current.members).difference(after.members)
    if after.removed != (*current.removed, *sorted(gone))[-MAX_REMOVED:]:
        return False
    if set(after.members) & set(after.removed):
        return False
    if current.joint:
        return not after.joint and after.voters == current.voters
    if after.joint:
        return after.outgoing == current.voters
    return len(set(current.voters) ^ set(after.voters)) <= 1
