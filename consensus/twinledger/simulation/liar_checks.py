"""The invariants of terms and leaders, checked while one node lies.

    terms      an honest node enters only a term for which a quorum granted pre-votes
    leaders    an honest node follows only a node that a quorum voted for in that term

A quorum contains at most one liar. A signature counts once it has reached the candidate, because
only then can the candidate present it.
"""

from collections.abc import Callable

from twinledger.consensus import Message, NodeId, PreVoteResponse, TimeoutNow, VoteResponse
from twinledger.simulation.context import Context
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.liar import Liar
from twinledger.simulation.process import Process

_Signed = dict[tuple[int, NodeId], set[NodeId]]


class LiarChecker:
    """Delivers messages, and checks the recipient's term and leader after each."""

    __slots__ = ("_agreed", "_consents", "_deliver", "_liar", "_processes", "_quorum", "_votes")

    def __init__(self, context: Context, liar: Liar, deliver: Callable[[Message], None]) -> None:
        """Wraps `deliver`, which hands a message to its recipient's core."""
        self._processes = context.processes
        self._liar = liar
        self._deliver = deliver
        self._quorum = len(context.genesis.voters) // 2 + 1
        self._consents: _Signed = {}
        self._votes: _Signed = {}
        self._agreed = {0}
        """The terms for which a quorum granted pre-votes."""

    def deliver(self, message: Message) -> None:
        """Delivers one message. TimeoutNow is withheld from the liar's honest core."""
        process = self._processes[message.recipient]
        if isinstance(message, PreVoteResponse) and message.granted:
            if self._sign(self._consents, message):
                self._agreed.add(message.term)
        elif isinstance(message, VoteResponse) and message.granted:
            self._sign(self._votes, message)
        if process.id != self._liar.node:
            self._deliver(message)
            self._check(process)
            return
        self._liar.hear(message)
        if not isinstance(message, TimeoutNow):
            self._deliver(message)

    def _sign(self, signed: _Signed, answer: PreVoteResponse | VoteResponse) -> bool:
        """Records a signature and returns whether the candidate now has a quorum."""
        everybody = {answer.recipient, self._liar.node}
        signers = signed.setdefault((answer.term, answer.recipient), everybody)
        signers.add(answer.sender)
        return len(signers) >= self._quorum

    def _check(self, process: Process) -> None:
        raft = process.raft
        if raft is None:
            return
        term, leader = raft.term, raft.leader
        if term not in self._agreed:
            raise InvariantBroken("terms", f"{process.id} is in term {term} without a quorum")
        if leader is not None and len(self._votes.get((term, leader), ())) < self._quorum:
            raise InvariantBroken(
                "leaders", f"{process.id} follows {leader}, whom no quorum elected in term {term}"
            )
