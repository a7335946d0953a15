"""A node in a test's hand: it follows a leader, and leads when the test says so."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import Mock

from tests.support.consensus.cluster import quorum_proof
from tests.support.node_parts.callbacks import peer_callbacks, replica_callbacks
from tests.support.node_parts.empty_log import GENESIS, EmptyLog
from twinledger.consensus import (
    Append,
    Configuration,
    EntryKind,
    HardState,
    Heartbeat,
    Index,
    NodeId,
    PreVoteResponse,
    Raft,
    Settings,
    Term,
    Verdict,
    VoteResponse,
    make_entry,
)
from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.clock import machine_us
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.proposer import Proposer
from twinledger.server.ordering.replica import Replica
from twinledger.server.ordering.screening.deferring import SampleDeferrer
from twinledger.server.peers.dialling import Dialling
from twinledger.server.peers.transport import Transport
from twinledger.simulation.process import SimulatedSignatures
from twinledger.v1.peer_service_pb2 import ClockSignal

ME, BEFORE = NodeId("me"), NodeId("before")
TICKS = 10


async def settle_nothing(_: object) -> None:
    """Find right whatever the leader refuses."""


class Led:
    """A node that follows a leader and, once that is gone, leads the next term itself."""

    def __init__(self, heartbeat_ticks: int = 1, tick_s: float = 0.001) -> None:
        log: Any = EmptyLog()
        self.core = Raft(
            Settings(
                node=ME,
                next_election_timeout=lambda _: TICKS,
                election_ticks=TICKS,
                heartbeat_ticks=heartbeat_ticks,
            ),
            log,
            hard_state=HardState(Term(0), None),
            commit=Index(0),
            applied=Index(0),
            configuration=Configuration((BEFORE, ME)),
            verdict=lambda _before, _after: Verdict.REFUSE,
            signatures=SimulatedSignatures(ME),
        )
        self.pool = Pool(max_transactions=100, max_bytes=10_000)
        self.notifier = CommitNotifier[Any](height=0)
        transport = Transport(peer_callbacks())
        self.replica = Replica(
            core=self.core,
            log=log,
            transport=transport,
            disk=ThreadPoolExecutor(1),
            tick_s=tick_s,
            heartbeat_ticks=heartbeat_ticks,
            limits=Limits,
            callbacks=replica_callbacks(leadership_changed=self._leadership_changed),
        )
        self.proposer = Proposer(
            pool=self.pool,
            replica=self.replica,
            limits=Limits,
            notifier=self.notifier,
            screening=Mock(holds_pool=False, deferring=SampleDeferrer(self.pool)),
            recheck_refused=settle_nothing,
        )

    def _leadership_changed(self) -> None:
        self.proposer.wake()

    def add(self, raw: bytes, author: str = "device", work: int = 20) -> TransactionId:
        """Have a transaction wait."""
        transaction_id = TransactionId(raw.ljust(32, b"\0"))
        self.pool.add(transaction_id, raw, 1 << 60, work, Account("maker", author))
        return transaction_id

    def take_block(self, *transactions: bytes) -> None:
        """Take one block from the leader before."""
        block = BlockBody(1, transactions).encode()
        entry = make_entry(GENESIS, Index(1), Term(1), EntryKind.BLOCK, block)
        self.follow(1)
        position = (Term(1), Index(0), Term(0), GENESIS)
        self.replica.step(Append(BEFORE, ME, *position, (entry,), Index(0)))

    def lead(self) -> None:
        """Be elected in the second term, and know the other node's clock."""
        self.hear_time()
        for _ in range(TICKS):
            self.core.tick()
        consent, vote = (quorum_proof(2, ME, BEFORE, elected=elected) for elected in (False, True))
        signed = consent.signatures[0][1]
        self.replica.step(PreVoteResponse(BEFORE, ME, Term(2), granted=True, signature=signed))
        self.core.persisted(3)  # the term, the block, then the vote
        signed = vote.signatures[0][1]
        self.replica.step(VoteResponse(BEFORE, ME, Term(2), granted=True, signature=signed))
        assert self.replica.leads

    def hear_time(self, ahead_us: int = 0) -> None:
        """Learn that the other node's clock is so far ahead of this machine's."""
        clock = self.replica.clock
        time_us = machine_us() + ahead_us
        clock.received(BEFORE, ClockSignal(time_us=time_us, echoed_us=clock.timer_us()))

    def connect(self) -> None:
        """Have the stream to the other node up."""
        self.replica.transport.follow([(BEFORE, Dialling("127.0.0.1:9", None))])
        self.replica.transport.peers[BEFORE].connected = True

    def follow(self, term: int) -> None:
        """Hear from the other node as the leader of a later term."""
        votes = quorum_proof(term, BEFORE, BEFORE, ME, elected=True)
        self.replica.step(Heartbeat(BEFORE, ME, Term(term), Index(0), 1, votes))

    def execute(self, height: int, *settled: TransactionId) -> None:
        """Have a block executed, which settles transactions."""
        for transaction_id in settled:
            self.pool.remove(transaction_id)
        self.notifier.advance(height)
        self.proposer.wake()
