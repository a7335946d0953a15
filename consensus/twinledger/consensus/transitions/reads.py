"""Linearizable reads without a log entry: ReadIndex (dissertation, section 6.4).

A read is confirmed by a heartbeat round that began after the read arrived. Round numbers are never
reused, so an old acknowledgement cannot confirm a new read (etcd #20418). Nothing is confirmed
before the leader has committed in its own term, because until then its commit index may be stale.
"""

from twinledger.consensus import quorum
from twinledger.consensus.core import Core, PendingRead, ReadRound, Reason
from twinledger.consensus.errors import NotLeader, ReadsFull
from twinledger.consensus.messages import ReadRequest, ReadResponse
from twinledger.consensus.transitions import heartbeats, latency
from twinledger.consensus.types import LEADER, Index, ReadState


def ask(core: Core, context: bytes) -> None:
    """Begins a local read."""
    if core.role is LEADER:
        if not _enqueue(core, PendingRead(context, core.node)):
            raise ReadsFull("too many reads wait to be confirmed")
        return
    if core.leader is None:
        raise NotLeader(None)
    if len(core.reads.forwarded) >= core.settings.max_pending_reads:
        raise ReadsFull("too many reads wait for the leader")
    core.reads.forwarded[context] = 0
    core.send(ReadRequest(core.node, core.leader, core.term, context))


def on_request(core: Core, message: ReadRequest) -> None:
    """Queues a follower's read."""
    if core.role is not LEADER:
        core.drop(Reason.NOT_LEADER)
    elif not _enqueue(core, PendingRead(message.context, message.sender)):
        core.drop(Reason.READS_FULL)


def on_response(core: Core, message: ReadResponse) -> None:
    """Accepts the response to a forwarded read, if its sender is still our leader."""
    if message.sender != core.leader or message.context not in core.reads.forwarded:
        core.drop(Reason.NOT_ASKED)
        return
    del core.reads.forwarded[message.context]
    core.reads.ready.append(ReadState(message.context, message.index))


def tick(core: Core) -> None:
    """Aborts forwarded reads that are unanswered after two election timeouts plus two round trips.

    One round trip is for the request, the other for the leader's heartbeat round.
    """
    reads = core.reads
    if not reads.forwarded or core.leader is None:
        return
    timeout = core.election_ticks + latency.timeout_for(core, core.leader, round_trips=2)
    for context in list(reads.forwarded):
        reads.forwarded[context] += 1
        if reads.forwarded[context] >= timeout:
            del reads.forwarded[context]
            reads.aborted.append(context)


def begin_round(core: Core) -> None:
    """Begins one heartbeat round for all reads that have none."""
    reads = core.reads
    if not (reads.waiting and core.committed_in_own_term):
        return
    reads.round += 1
    reads.rounds.append(ReadRound(reads.round, core.log.commit, tuple(reads.waiting)))
    reads.waiting.clear()
    heartbeats.broadcast(core)
    confirm(core)


def confirm(core: Core) -> None:
    """Answers the reads whose round a quorum has acknowledged."""
    rounds = core.reads.rounds
    while rounds and rounds[0].number <= _acknowledged_round(core):
        confirmed = rounds.popleft()
        for read in confirmed.reads:
            _answer(core, read, confirmed.index)


def _acknowledged_round(core: Core) -> int:
    rounds = {peer: progress.acked_round for peer, progress in core.peers.items()}
    rounds[core.node] = core.reads.round
    configuration = core.configuration
    return quorum.joint_reached(configuration.voters, configuration.outgoing, rounds)


def _answer(core: Core, read: PendingRead, index: Index) -> None:
    core.reads.pending[read.requester] -= 1
    if read.requester == core.node:
        core.reads.ready.append(ReadState(read.context, index))
    else:
        core.send(ReadResponse(core.node, read.requester, core.term, read.context, index))


def _enqueue(core: Core, read: PendingRead) -> bool:
    """Queues a read for the next round. Returns False if its node has too many pending."""
    reads = core.reads
    if reads.pending[read.requester] >= core.settings.max_pending_reads:
        return False
    reads.pending[read.requester] += 1
    reads.waiting.append(read)
    return True
