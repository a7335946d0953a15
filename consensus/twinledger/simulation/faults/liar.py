"""The liar: one Byzantine member that sends anything the wire format allows, signed as itself.

It sees all messages sent to it, replays and recombines signatures, grants every pre-vote, and
campaigns all the time. Its log is honest or does not exist. When elected it stays silent, or sends
only heartbeats and offers of snapshots that nobody has.

The knob `Lies` sets how far it goes. A leader that orders arbitrary entries is handled above Raft,
by execution and cosignatures, so the liar sends no entry and no commit index in a term that it may
win.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from twinledger.consensus import (
    Append,
    AppendAccepted,
    AppendRejected,
    Configuration,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatResponse,
    Index,
    Message,
    NodeId,
    PreVoteRequest,
    PreVoteResponse,
    QuorumProof,
    ReadRequest,
    ReadResponse,
    Snapshot,
    SnapshotOffer,
    SnapshotStatus,
    StaleTerm,
    Statement,
    Term,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    make_entry,
    statement,
)
from twinledger.consensus.types import BLOCK, CONFIGURATION, HASH_BYTES, MAX_NUMBER
from twinledger.simulation.context import Context
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.journal import GENESIS_HASH
from twinledger.simulation.knobs import TICK_US, Lies
from twinledger.simulation.network import Network
from twinledger.simulation.process import Process, SimulatedSignatures
from twinledger.simulation.randomness import happens, log_uniform

_FAR: Final = 1_000
"""A distance in terms that no world ever covers."""
_LARGEST: Final = 2**64 - 1
"""The largest number that fits the wire format."""
_MAX_LEAD_ELECTIONS: Final = 8
"""The longest that it leads by heartbeats alone, in election timeouts.

A real node's driver calls for another leader when nothing is ordered for long. That is not
simulated, so the liar stops by itself.
"""


class Liar:
    """One member that lies, beside its honest core if it has one."""

    def __init__(self, context: Context, network: Network) -> None:
        """Schedules the first lie."""
        self._context = context
        self._scheduler = context.scheduler
        self._random = context.random("liar")
        self._network = network
        self._others = [node for node in context.processes if node != context.liar]
        self.node = context.liar or NodeId("")
        self._signatures = SimulatedSignatures(self.node)
        self._votes = context.knobs.liar is Lies.VOTES
        self._pause_us = log_uniform(self._random, TICK_US / 4, context.knobs.election_us)
        self._campaigns = self._random.choice((0.1, 0.5, 1.0))
        """The probability that a lie is followed by the next step of its campaign."""
        self._term = Term(0)
        """The highest term that an honest node is known to be in, or that it campaigned in."""
        self._campaigned = Term(0)
        self._leads_until = 0
        self._leads_by: QuorumProof | None = None
        self._transfer_signature = b""
        self._proofs: deque[QuorumProof] = deque(maxlen=20)
        self._signed: dict[tuple[Statement, Term], dict[NodeId, bytes]] = {}
        """The pre-votes and votes that it has received."""
        self._end = (Index(0), Term(0), GENESIS_HASH)
        """The end of the newest log that was sent to it."""
        self._lies: tuple[Callable[[NodeId], Message], ...] = (
            self._pre_vote_request,
            self._pre_vote_response,
            self._vote_request,
            self._heartbeat,
            self._append,
            self._snapshot_offer,
            self._stale_term,
            self._timeout_now,
            self._append_rejected,
            self._snapshot_status,
            self._read_request,
            self._read_response,
        )
        if self._votes:
            self._lies += (self._vote, self._acknowledgement, self._pulse)
        self._later()

    # Incoming messages.

    def hear(self, message: Message) -> None:
        """Learns from a message, and grants what an honest node would check first."""
        proof: QuorumProof | None = getattr(message, "proof", None)
        if proof is not None:
            self._proofs.append(proof)
            self._term = max(self._term, proof.term)
        answer = self._HANDLERS.get(type(message))
        if answer is not None:
            answer(self, message)

    def _on_pre_vote_request(self, request: PreVoteRequest) -> None:
        signature = self._sign(Statement.PRE_VOTE, request.term, request.sender)
        self._send(PreVoteResponse(self.node, request.sender, request.term, True, signature))

    def _on_pre_vote_response(self, response: PreVoteResponse) -> None:
        if response.granted:
            self._keep(Statement.PRE_VOTE, response)

    def _on_vote_request(self, request: VoteRequest) -> None:
        if self._votes:
            signature = self._sign(Statement.VOTE, request.term, request.sender)
            self._send(VoteResponse(self.node, request.sender, request.term, True, signature))

    def _on_vote_response(self, response: VoteResponse) -> None:
        if response.granted:
            self._keep(Statement.VOTE, response)

    def _keep(self, kind: Statement, response: PreVoteResponse | VoteResponse) -> None:
        old = [(old_kind, term) for old_kind, term in self._signed if term < self._term - 1]
        for key in old:
            del self._signed[key]
        signed = self._signed.setdefault((kind, response.term), {})
        signed[response.sender] = response.signature

    def _on_append(self, append: Append) -> None:
        self._term = max(self._term, append.term)
        end = (append.previous_index, append.previous_term, append.previous_hash)
        if append.entries:
            last = append.entries[-1]
            end = (last.index, last.term, last.hash)
        self._end = max(self._end, end)
        if self._votes:
            self._send(AppendAccepted(self.node, append.sender, append.term, end[0]))

    def _on_heartbeat(self, heartbeat: Heartbeat) -> None:
        self._term = max(self._term, heartbeat.term)
        if self._votes:
            answer = HeartbeatResponse(self.node, heartbeat.sender, heartbeat.term, heartbeat.round)
            self._send(answer)

    def _on_timeout_now(self, message: TimeoutNow) -> None:
        self._transfer_signature = message.transfer_signature
        self._campaign()

    _HANDLERS: Final[dict[type[Message], Callable[["Liar", Any], None]]] = {
        PreVoteRequest: _on_pre_vote_request,
        PreVoteResponse: _on_pre_vote_response,
        VoteRequest: _on_vote_request,
        VoteResponse: _on_vote_response,
        Append: _on_append,
        Heartbeat: _on_heartbeat,
        TimeoutNow: _on_timeout_now,
    }

    # Acting.

    def _later(self) -> None:
        pause = 1 + int(self._random.expovariate(1.0) * self._pause_us)
        self._scheduler.after(pause, self._act)

    def _act(self, _: None) -> None:
        lie = self._random.choice(self._lies)
        alone = happens(self._random, 0.5)
        for node in [self._random.choice(self._others)] if alone else self._others:
            self._send(lie(node))
        self._context.faults[f"lie{lie.__name__.replace('_', '-')}"] += 1
        if happens(self._random, self._campaigns):
            self._campaign()
        self._later()

    def _send(self, message: Message) -> None:
        self._network.send(message)

    def _sign(self, kind: Statement, term: Term, candidate: NodeId) -> bytes:
        return self._signatures.sign(statement(kind, term, candidate))

    # Campaigning.

    def _campaign(self) -> None:
        """Takes a candidate's next step, without waiting for any timeout."""
        if self._leads_by is not None and self._scheduler.now < self._leads_until:
            self._lead(self._leads_by)
        elif (votes := self._won(Statement.VOTE, self._campaigned)) and (
            self._term == self._campaigned
        ):
            self._begin_to_lead(votes)
        elif pre_votes := self._won(Statement.PRE_VOTE, Term(self._term + 1)):
            self._term = self._campaigned = pre_votes.term
            for node in self._others:
                log_end = self._log_end(pre_votes.term)
                self._send(VoteRequest(self.node, node, pre_votes.term, *log_end, pre_votes))
        else:
            for node in self._others:
                self._send(self._campaign_request(node, Term(self._term + 1)))

    def _won(self, kind: Statement, term: Term) -> QuorumProof | None:
        """Returns its proof, if a quorum has signed one."""
        signed = self._signed.get((kind, term), {})
        if 2 * (len(signed) + 1) <= len(self._others) + 1:
            return None
        return self._proof(kind, term, signed)

    def _proof(self, kind: Statement, term: Term, signed: dict[NodeId, bytes]) -> QuorumProof:
        signatures = {**signed, self.node: self._sign(kind, term, self.node)}
        return QuorumProof(
            term, self.node, kind is Statement.VOTE, tuple(sorted(signatures.items()))
        )

    def _begin_to_lead(self, votes: QuorumProof) -> None:
        """Starts to lead: sends heartbeats for a while, or stays silent."""
        self._proofs.append(votes)
        self._context.faults["liar-elected"] += 1
        self._signed.clear()
        if happens(self._random, 0.5):
            lead_us = self._random.uniform(0, _MAX_LEAD_ELECTIONS) * self._context.knobs.election_us
            self._leads_until = self._scheduler.now + int(lead_us)
            self._leads_by = votes
            self._lead(votes)

    def _lead(self, votes: QuorumProof) -> None:
        for node in self._others:
            self._send(Heartbeat(self.node, node, votes.term, Index(0), 0, votes))
            if happens(self._random, 0.1):
                self._send(SnapshotOffer(self.node, node, votes.term, self._snapshot(votes.term)))

    # Lies, one for each class of message.

    def _campaign_request(self, node: NodeId, term: Term) -> PreVoteRequest:
        proof = next(
            (quorum_proof for quorum_proof in self._proofs if quorum_proof.term == term - 1), None
        )
        return PreVoteRequest(
            self.node, node, term, *self._log_end(term), proof, self._any_transfer_signature()
        )

    def _pre_vote_request(self, node: NodeId) -> Message:
        term = self._any_term()
        proof = self._any_proof()
        return PreVoteRequest(
            self.node, node, term, *self._any_log_end(term), proof, self._any_transfer_signature()
        )

    def _pre_vote_response(self, node: NodeId) -> Message:
        term = self._near_term()
        granted = happens(self._random, 0.5)
        signature = self._sign(Statement.PRE_VOTE, term, node)
        return PreVoteResponse(self.node, node, term, granted, self._maybe_broken(signature))

    def _vote_request(self, node: NodeId) -> Message:
        term = self._any_term()
        proof = self._any_proof()
        if proof is not None and happens(self._random, 0.5):
            term = proof.term
        return VoteRequest(self.node, node, term, *self._any_log_end(term), proof)

    def _heartbeat(self, node: NodeId) -> Message:
        proof = self._any_proof()
        if proof is not None and happens(self._random, 0.5):
            return Heartbeat(self.node, node, proof.term, Index(0), 0, proof)
        term = self._unwinnable_term()
        return Heartbeat(self.node, node, term, self._any_index(), self._any_number(), proof)

    def _append(self, node: NodeId) -> Message:
        index, term, content = self._end
        mine = self._unwinnable_term()
        if happens(self._random, 0.3):
            index = min(self._any_index(), Index(MAX_NUMBER))
            term = self._near_term()
            content = self._random_hash()
        previous_index = index
        previous_term = term
        previous_hash = content
        entries = list[Entry]()
        for _ in range(self._random.randint(0, 3)):
            index = Index(index + 1)
            term = max(term, mine)
            entries.append(make_entry(content, index, term, *self._any_payload()))
            content = entries[-1].hash
        return Append(
            self.node,
            node,
            mine,
            previous_index,
            previous_term,
            previous_hash,
            tuple(entries),
            self._any_index(),
        )

    def _any_payload(self) -> tuple[EntryKind, bytes]:
        if happens(self._random, 0.1):
            return CONFIGURATION, Configuration((self.node,)).encode()
        return BLOCK, self._random.randbytes(self._random.choice((0, 8, 18)))

    def _snapshot_offer(self, node: NodeId) -> Message:
        term = self._unwinnable_term()
        return SnapshotOffer(self.node, node, term, self._snapshot(term))

    def _snapshot(self, term: Term) -> Snapshot:
        """Returns a snapshot that nobody has."""
        index = Index(self._end[0] + self._random.randint(1, 100))
        configuration = self._context.configuration
        return Snapshot(index, term, self._random_hash(), configuration, bytes(8))

    def _stale_term(self, node: NodeId) -> Message:
        return StaleTerm(self.node, node, self._any_term(), self._any_proof())

    def _timeout_now(self, node: NodeId) -> Message:
        term = self._near_term()
        signature = self._sign(Statement.SUCCESSOR, Term(term + 1), node)
        return TimeoutNow(self.node, node, term, self._maybe_broken(signature))

    def _append_rejected(self, node: NodeId) -> Message:
        hint = self._any_index()
        return AppendRejected(
            self.node, node, self._near_term(), self._any_index(), hint, self._near_term()
        )

    def _snapshot_status(self, node: NodeId) -> Message:
        return SnapshotStatus(self.node, node, self._near_term(), self._any_index())

    def _read_request(self, node: NodeId) -> Message:
        return ReadRequest(self.node, node, self._near_term(), self._random.randbytes(13))

    def _read_response(self, node: NodeId) -> Message:
        context = self._random.randbytes(13)
        index = self._any_index()
        return ReadResponse(self.node, node, self._unwinnable_term(), context, index)

    # Lies of the level VOTES only.

    def _vote(self, node: NodeId) -> Message:
        term = self._near_term()
        return VoteResponse(self.node, node, term, True, self._sign(Statement.VOTE, term, node))

    def _acknowledgement(self, node: NodeId) -> Message:
        return AppendAccepted(self.node, node, self._near_term(), self._any_index())

    def _pulse(self, node: NodeId) -> Message:
        return HeartbeatResponse(self.node, node, self._near_term(), self._any_number())

    # Random values.

    def _near_term(self) -> Term:
        return Term(max(0, self._term + self._random.choice((-1, 0, 0, 0, 1, 1, 2))))

    def _any_term(self) -> Term:
        far = self._random.choice((0, self._term + _FAR, MAX_NUMBER - 1, MAX_NUMBER, _LARGEST))
        return Term(far) if happens(self._random, 0.3) else self._near_term()

    def _unwinnable_term(self) -> Term:
        """Returns a term that it has not won and never will."""
        term = self._any_term()
        return term if self._campaigned < term <= self._term else Term(self._term + _FAR)

    def _any_number(self) -> int:
        return self._random.choice((0, 1, self._random.randrange(1_000), MAX_NUMBER - 1, _LARGEST))

    def _any_index(self) -> Index:
        near = self._end[0] + self._random.randint(-3, 3)
        return Index(max(0, near) if happens(self._random, 0.6) else self._any_number())

    def _log_end(self, term: Term) -> tuple[Index, Term]:
        """Returns the end of a real log, or of an invented one that is newer than all others."""
        index, last_term, _ = self._end
        if happens(self._random, 0.5):
            return Index(MAX_NUMBER - 1), term
        return index, last_term

    def _any_log_end(self, term: Term) -> tuple[Index, Term]:
        if happens(self._random, 0.8):
            return self._log_end(term)
        return self._any_index(), self._any_term()

    def _any_proof(self) -> QuorumProof | None:
        """Returns a proof that it has seen, one forged from those, or None."""
        forge = self._random.choice((self._seen, self._seen, self._own, self._recombined))
        return forge() if self._proofs else None

    def _seen(self) -> QuorumProof | None:
        return self._random.choice((None, *self._proofs))

    def _own(self) -> QuorumProof:
        """Returns a proof in its own name, with whatever signatures it has."""
        if not self._signed:
            return self._proof(Statement.VOTE, Term(self._term + 1), {})
        kind, term = self._random.choice(list(self._signed))
        return self._proof(kind, term, self._signed[kind, term])

    def _recombined(self) -> QuorumProof:
        """Returns a seen proof with signatures dropped, its own added, and maybe another kind."""
        seen = self._random.choice(self._proofs)
        signed = {
            node: signature for node, signature in seen.signatures if happens(self._random, 0.7)
        }
        kind = Statement.VOTE if seen.elected else Statement.PRE_VOTE
        signed[self.node] = self._sign(kind, seen.term, seen.candidate)
        elected = seen.elected != happens(self._random, 0.3)
        return QuorumProof(seen.term, seen.candidate, elected, tuple(sorted(signed.items())))

    def _any_transfer_signature(self) -> bytes:
        return self._transfer_signature if happens(self._random, 0.5) else self._random.randbytes(8)

    def _maybe_broken(self, signature: bytes) -> bytes:
        return signature if happens(self._random, 0.7) else self._random.randbytes(8)

    def _random_hash(self) -> bytes:
        return self._random.randbytes(HASH_BYTES)


# The invariants of terms and leaders, checked while one node lies.
#
#     terms      an honest node enters only a term for which a quorum granted pre-votes
#     leaders    an honest node follows only a node that a quorum voted for in that term
#
# A quorum contains at most one liar. A signature counts once it has reached the candidate, because
# only then can the candidate present it.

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
