"""The invariants of durability: state must be durable before a message that relies on it is sent.

This applies to votes, vote requests and acknowledgements: a power cut right after sending must not
make the node forget them. All other messages may be sent at once. A node whose disk lost
acknowledged data must never send these again; its replacement has a new id.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from twinledger.consensus import (
    AppendAccepted,
    Message,
    NodeId,
    Role,
    VoteRequest,
    VoteResponse,
)
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.knobs import Lies
from twinledger.simulation.process import Process

NEED_DURABILITY: Final[frozenset[type[Message]]] = frozenset(
    {AppendAccepted, VoteRequest, VoteResponse}
)
"""The messages that rely on durable state. Others need no check."""


class DurabilityChecker:
    """Records every vote, and checks each vote and acknowledgement against its sender's disk."""

    __slots__ = ("_checks", "_processes", "_votes")

    def __init__(self, processes: Mapping[NodeId, Process]) -> None:
        """Takes the mapping of all nodes, including those added later."""
        self._processes = processes
        self._votes: dict[tuple[NodeId, int], NodeId] = {}
        self._checks: Mapping[type[Message], Callable[[Any], None]] = {
            AppendAccepted: self._acknowledgement,
            VoteRequest: self._candidacy,
            VoteResponse: self._vote,
        }

    def voted(self, voter: NodeId, term: int) -> NodeId | None:
        """Returns the candidate that a node voted for, if it ever sent that vote or campaigned."""
        return self._votes.get((voter, term))

    def votes_twice(self, voter: NodeId) -> bool:
        """Returns whether a node votes for everybody, whatever its recorded votes are."""
        return self._processes[voter].lies is Lies.VOTES

    def check(self, message: Message) -> None:
        """Checks a message of NEED_DURABILITY at the moment it is sent."""
        self._checks[type(message)](message)

    def _candidacy(self, message: VoteRequest) -> None:
        self._record_vote(message.sender, message.term, message.sender)

    def _vote(self, message: VoteResponse) -> None:
        if message.granted:
            self._record_vote(message.sender, message.term, message.recipient)

    def _check_not_lost(self, sender: NodeId) -> None:
        if self._processes[sender].disk.lost:
            raise InvariantBroken("lost ids stay silent", f"{sender} votes or acknowledges again")

    def _record_vote(self, voter: NodeId, term: int, candidate: NodeId) -> None:
        self._check_not_lost(voter)
        previous = self._votes.setdefault((voter, term), candidate)
        if previous != candidate:
            raise InvariantBroken(
                "one vote a term", f"{voter} votes for {previous} and {candidate} in term {term}"
            )
        saved = self._processes[voter].disk.hard_state
        if saved.term < term or (saved.term == term and saved.vote != candidate):
            raise InvariantBroken(
                "vote durability", f"{voter} gives a vote of term {term} it may forget"
            )

    def _acknowledgement(self, message: AppendAccepted) -> None:
        self._check_not_lost(message.sender)
        journal = self._processes[message.sender].disk.journal
        index = message.index
        if index > journal.last_index():
            raise InvariantBroken(
                "acknowledgement durability", f"{message.sender} accepts {index}, not durable"
            )
        leader = self._processes.get(message.recipient)
        if leader is None or leader.raft is None or index <= journal.base:
            return
        if leader.raft.role is not Role.LEADER or leader.raft.term != message.term:
            return
        if not leader.disk.written.holds(index, journal.hash(index)):
            raise InvariantBroken(
                "acknowledgement accuracy",
                f"{message.sender} accepts {index}, which its leader does not have",
            )
