"""The leader's side of replication: sending Appends and handling the responses.

Appends are built when the driver asks for work, not when an entry is proposed. All entries pending
by then travel in one message, and no timer decides the size of a batch.
"""

from twinledger.consensus.core import Core, Reason
from twinledger.consensus.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    HeartbeatResponse,
    SnapshotOffer,
)
from twinledger.consensus.progress import PROBE, REPLICATE, SNAPSHOT, Progress
from twinledger.consensus.transitions import committing, latency, membership, transfer
from twinledger.consensus.types import Entry, Index, NodeId


def wants_append(core: Core, progress: Progress) -> bool:
    """Returns whether something should be sent to this follower now."""
    if progress.state is not REPLICATE:
        return progress.state is PROBE and not progress.paused
    if progress.nudge:
        return True
    if progress.inflight.full:
        return False
    return progress.next <= _end(core, progress) or progress.commit_sent < _usable_commit(
        core, progress
    )


def send_appends(core: Core) -> None:
    """Sends every follower as much as its window allows."""
    log = core.log
    for peer, progress in core.peers.items():
        # Fast path: this runs after every event of a leader, and usually all is sent.
        up_to_date = progress.next > log.last_index and progress.commit_sent >= log.commit
        if up_to_date and progress.state is REPLICATE and not progress.nudge:
            continue
        while wants_append(core, progress):
            _send_append(core, peer, progress)


def _end(core: Core, progress: Progress) -> Index:
    """Returns the last index that this follower should receive."""
    last = core.log.last_index
    return last if progress.removed_at is None else min(progress.removed_at, last)


def _usable_commit(core: Core, progress: Progress) -> Index:
    """Returns our commit index, capped at the last entry that the follower was sent."""
    return min(core.log.commit, Index(progress.next - 1))


def _send_append(core: Core, peer: NodeId, progress: Progress) -> None:
    previous = Index(progress.next - 1)
    previous_term = core.log.term(previous)
    if previous_term is None or progress.next < core.log.first_index:
        _offer_snapshot(core, peer, progress)
        return
    entries = () if progress.inflight.full else _next_entries(core, progress)
    last = entries[-1].index if entries else previous
    core.send(
        Append(
            core.node,
            peer,
            core.term,
            previous,
            previous_term,
            core.log.hash(previous),
            entries,
            core.log.commit,
        )
    )
    progress.sent(last, sum([entry.size for entry in entries]))
    progress.commit_sent = min(core.log.commit, last)


def _next_entries(core: Core, progress: Progress) -> tuple[Entry, ...]:
    """Returns the entries to send. A probe has one, since the follower may not accept it yet."""
    settings = core.settings
    most = 1 if progress.state is PROBE else settings.max_append_entries
    high = min(_end(core, progress), progress.next + most - 1)
    return core.log.entries(progress.next, Index(high + 1), settings.max_append_bytes)


def _offer_snapshot(core: Core, peer: NodeId, progress: Progress) -> None:
    """Offers a snapshot for compacted entries, or pauses if there is none or the follower is away.

    Reading state for a node that is down would be wasted, so it must have responded recently.
    """
    away = progress.silent_ticks >= core.election_ticks
    snapshot = None if away else core.log.reader.snapshot()
    if snapshot is None or snapshot.index < progress.next:
        progress.become_probe()
        progress.paused = True
        return
    progress.become_snapshot(snapshot)
    core.send(SnapshotOffer(core.node, peer, core.term, snapshot))


def tick(core: Core) -> None:
    """Repeats snapshot offers that stay open for long: the offer or its response may be lost.

    The same offer is repeated, never a newer one, so that a slow transfer does not restart.
    """
    for peer, progress in core.peers.items():
        if progress.snapshot is not None:
            progress.snapshot_ticks += 1
            if progress.snapshot_ticks % core.election_ticks == 0:
                core.send(SnapshotOffer(core.node, peer, core.term, progress.snapshot))


def messages_lost(progress: Progress) -> None:
    """Stops pipelining to a follower that cannot be reached."""
    if progress.state is REPLICATE:
        progress.become_probe()


def on_accepted(core: Core, progress: Progress, message: AppendAccepted) -> None:
    """Handles an acknowledgement: the follower durably holds our log up to its index."""
    if message.index > core.log.last_index:
        core.drop(Reason.IMPOSSIBLE_INDEX)
        return
    news = progress.accept(message.index)
    if progress.state is SNAPSHOT and core.log.first_index <= progress.match + 1:
        progress.become_replicate()
    if news:
        timeout = latency.timeout_for(core, message.sender, round_trips=1)
        progress.judge_catch_up(core.log.last_index, timeout)
        committing.advance(core)
        if message.sender in core.peers:
            membership.release_if_informed(core, message.sender)
        transfer.hand_over_if_caught_up(core)


def on_rejected(core: Core, progress: Progress, message: AppendRejected) -> None:
    """Handles a rejection: finds where the logs may still match, skipping a whole term per probe.

    Below the hinted index, none of our entries with a term above the hinted term can match. The log
    is searched only for the response to a probe; otherwise a flood of rejections could stall us.
    """
    may_match = message.hint_index
    if message.hint_term > 0 and progress.is_probed(message.previous_index):
        may_match = core.log.last_index_of_term_at_most(message.hint_term, message.hint_index)
    progress.reject(message.previous_index, may_match)


def on_heartbeat_response(core: Core, progress: Progress, message: HeartbeatResponse) -> None:
    """Handles a heartbeat response, and probes for loss if the follower lags without progress.

    One heartbeat interval without progress must pass first: under load something is always in
    flight, and an Append that overtakes it would only be rejected.
    """
    if message.round > core.reads.round:
        core.drop(Reason.NOT_ASKED)
        return
    progress.silent_ticks, progress.answered = 0, True
    progress.acked_round = max(progress.acked_round, message.round)
    progress.paused = False
    stuck = progress.match == progress.match_at_beat and progress.match < _end(core, progress)
    progress.nudge = stuck and progress.state is REPLICATE
    progress.match_at_beat = progress.match
