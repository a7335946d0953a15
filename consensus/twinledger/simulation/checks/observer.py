"""The safety invariants, checked after every event on the node that it affected.

The observer sees all nodes at once, which no node can. Each check costs a constant, because a
rolling hash stands for a whole prefix and because only what changed is looked at.

    election safety          one leader a term
    leader completeness      a leader holds everything committed in earlier terms
    leader append-only       a leader never truncates
    log matching             one content and one parent for each (index, term)
    commit rule              only an entry of the leader's own term is committed by counting
    commit durability        what is committed is durable on a quorum
    snapshot truth           what is installed is what was committed
    state machine safety     every node commits and applies the same entries, each once, in order
    monotonicity             term and commit never go back while up, nor the durable ones on restart
"""

from bisect import bisect_left
from collections.abc import Mapping

from twinledger.consensus import Entry, NodeId, Persist, Raft, Snapshot, entry_hash
from twinledger.consensus.types import LEADER
from twinledger.simulation.checks.membership_checks import MembershipChecker
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.journal import GENESIS_HASH
from twinledger.simulation.knobs import Lies
from twinledger.simulation.machine import Machine, Outcome
from twinledger.simulation.process import Process


class Observer:
    """Keeps the committed log of the whole cluster, and compares every node with it."""

    __slots__ = (
        "_commit_terms",
        "_committed",
        "_content",
        "_durable",
        "_membership",
        "_processes",
        "_state_hashes",
        "elections",
        "leader_of",
        "reference",
    )

    def __init__(
        self, processes: Mapping[NodeId, Process], reference: Machine, membership: MembershipChecker
    ) -> None:
        """Takes a `reference` machine at genesis, to which it applies each committed entry once."""
        self._membership = membership
        self._processes = processes
        self.reference = reference
        self.elections = 0
        self.leader_of: dict[int, NodeId] = {}
        self._content: dict[tuple[int, int], tuple[bytes, bytes]] = {}
        self._committed: list[bytes] = [GENESIS_HASH]
        """The hash at every committed index."""
        self._commit_terms: list[int] = [0]
        """For each index, the term of the leader that committed it. Never decreases."""
        self._state_hashes: list[int] = [reference.state_hash]
        self._durable: dict[NodeId, tuple[int, NodeId | None]] = {}

    @property
    def commits(self) -> int:
        """How many entries are committed."""
        return len(self._committed) - 1

    def check(self, process: Process, raft: Raft) -> None:
        """Checks a running node after any call to its core."""
        seen, status = process.seen, raft.status
        if status == seen.status:
            return
        seen.status = status
        term, role, commit, _ = status
        if term < seen.term:
            raise InvariantBroken("monotonicity", f"{process.id} went back to term {term}")
        seen.term = term
        if role is LEADER and seen.led != term:
            self._elected(process, term)
        if commit != seen.commit:
            self._commits(process, raft, commit)

    # Elections.

    def _elected(self, process: Process, term: int) -> None:
        process.seen.led = term
        self.elections += 1
        other = self.leader_of.setdefault(term, process.id)
        if other != process.id:
            raise InvariantBroken(
                "election safety", f"{other} and {process.id} both lead term {term}"
            )
        index = bisect_left(self._commit_terms, term) - 1
        if not process.disk.written.holds(index, self._committed[index]):
            raise InvariantBroken(
                "leader completeness", f"{process.id} leads term {term} without entry {index}"
            )
        self._membership.elected(process, term)

    # The log.

    def wrote(self, process: Process, raft: Raft, persist: Persist) -> None:
        """Checks a persist before it is written."""
        if persist.truncate_from is not None:
            self._truncates(process, raft, persist.truncate_from)
        if not persist.entries:
            self._membership.wrote(process, raft, persist)
            return
        first = persist.entries[0].index
        if first != (persist.truncate_from or process.disk.written.last_index() + 1):
            raise InvariantBroken("log matching", f"{process.id} leaves a gap before {first}")
        parent = process.disk.written.hash(first - 1)
        for entry in persist.entries:
            self._matches(process, entry, parent)
            parent = entry.hash
        self._membership.wrote(process, raft, persist)

    def _truncates(self, process: Process, raft: Raft, index: int) -> None:
        if raft.role is LEADER:
            raise InvariantBroken("leader append-only", f"{process.id} truncates from {index}")
        if index <= process.seen.commit:
            raise InvariantBroken(
                "state machine safety", f"{process.id} truncates committed entry {index}"
            )

    def _matches(self, process: Process, entry: Entry, parent: bytes) -> None:
        known = self._content.get((entry.index, entry.term))
        if known is None:
            expected = entry_hash(parent, entry.index, entry.term, entry.kind, entry.payload)
            if expected != entry.hash:
                raise InvariantBroken(
                    "log matching", f"{process.id} writes {entry.index} after another parent"
                )
            self._content[entry.index, entry.term] = (entry.hash, parent)
        elif known != (entry.hash, parent):
            raise InvariantBroken(
                "log matching",
                f"{process.id} writes another {entry.index} of term {entry.term}",
            )

    # Commitment.

    def _commits(self, process: Process, raft: Raft, commit: int) -> None:
        if commit < process.seen.commit:
            raise InvariantBroken("monotonicity", f"{process.id} went back to commit {commit}")
        process.seen.commit = commit
        if commit > self.commits:
            self._extend(process, raft.term, commit)
        elif not process.disk.written.holds(commit, self._committed[commit]):
            raise InvariantBroken(
                "state machine safety", f"{process.id} commits another entry {commit}"
            )

    def _extend(self, process: Process, term: int, commit: int) -> None:
        """Extends the committed log with entries that no node had committed before."""
        written = process.disk.written
        if commit > written.last_index():
            raise InvariantBroken("commit rule", f"{process.id} commits {commit} without having it")
        if process.seen.led != term or written.term(commit) != term:
            raise InvariantBroken(
                "commit rule", f"{process.id} in term {term} commits {commit} of another term"
            )
        for index in range(self.commits + 1, commit + 1):
            entry = written.entry(index)
            if self._content[index, entry.term][1] != self._committed[-1]:
                raise InvariantBroken("state machine safety", f"{process.id} forks below {index}")
            self._committed.append(entry.hash)
            self._commit_terms.append(term)
            self.reference.apply(entry)
            self._state_hashes.append(self.reference.state_hash)
        self._check_quorum(process, commit)

    def _check_quorum(self, process: Process, commit: int) -> None:
        configuration = self._membership.in_force(process)
        for half in (configuration.voters, configuration.outgoing):
            copies = sum(self._has_durable(node, commit) for node in half)
            if half and copies <= len(half) // 2:
                raise InvariantBroken(
                    "commit durability",
                    f"{process.id} commits {commit}, durable on {copies} of {len(half)}",
                )

    def _has_durable(self, node: NodeId, index: int) -> bool:
        """Returns whether the entry is durable on a node; True if it is damaged or may lie."""
        process = self._processes[node]
        unknown = process.damaged or process.disk.corrupt or process.lies is Lies.VOTES
        return unknown or process.disk.journal.holds(index, self._committed[index])

    # The state.

    def applied(self, process: Process, entry: Entry, outcome: Outcome | None) -> None:
        """Checks an entry just after it was applied."""
        index = entry.index
        if index > self.commits or entry.hash != self._committed[index]:
            raise InvariantBroken(
                "state machine safety", f"{process.id} applies another entry {index}"
            )
        if process.machine.state_hash != self._state_hashes[index]:
            raise InvariantBroken(
                "state machine safety", f"{process.id} has another state at {index}: {outcome}"
            )

    def applies(self, process: Process, entry: Entry) -> None:
        """Checks that the next entry to apply leaves no gap and repeats nothing."""
        if entry.index != process.machine.applied + 1:
            raise InvariantBroken(
                "state machine safety",
                f"{process.id} applies {entry.index} after {process.machine.applied}",
            )

    def installed(self, process: Process, snapshot: Snapshot) -> None:
        """Checks a snapshot that was just installed."""
        index = snapshot.index
        if index > self.commits or snapshot.hash != self._committed[index]:
            raise InvariantBroken("snapshot truth", f"{process.id} installs another log {index}")
        machine = process.machine
        if machine.applied != index or machine.state_hash != self._state_hashes[index]:
            raise InvariantBroken("snapshot truth", f"{process.id} installs another state {index}")
        self._membership.installed(process, index, snapshot.configuration)

    # Restarts.

    def went_down(self, process: Process) -> None:
        """Records the term and vote that must survive this node's restart."""
        saved = process.disk.hard_state
        self._durable[process.id] = (saved.term, saved.vote)

    def came_up(self, process: Process, raft: Raft) -> None:
        """Checks that no durable state went back over a restart."""
        self._membership.came_up(process)
        term, vote = self._durable.get(process.id, (0, None))
        if raft.term < term or (raft.term == term and vote not in (None, raft.vote)):
            raise InvariantBroken(
                "monotonicity", f"{process.id} restarts in term {raft.term}, had {term}"
            )
        if raft.commit < process.machine.applied:
            raise InvariantBroken("monotonicity", f"{process.id} restarts below what it applied")
