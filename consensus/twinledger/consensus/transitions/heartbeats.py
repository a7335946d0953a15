"""Heartbeats: they keep followers from campaigning, and their rounds confirm leadership."""

from twinledger.consensus import quorum
from twinledger.consensus.core import Core
from twinledger.consensus.messages import Heartbeat
from twinledger.consensus.transitions import latency, roles
from twinledger.consensus.types import NodeId


def tick(core: Core) -> None:
    """Advances a leader's timers: sends heartbeats, and steps down if no quorum responds."""
    core.followed_at = core.now
    for peer, progress in core.peers.items():
        progress.tick(core.log.last_index, latency.timeout_for(core, peer, round_trips=1))
    if not quorum_active(core):
        roles.become_follower(core, None)
        return
    core.heartbeat_elapsed += 1
    if core.heartbeat_elapsed >= core.settings.heartbeat_ticks:
        core.heartbeat_elapsed = 0
        broadcast(core)


def quorum_active(core: Core) -> bool:
    """Returns whether a quorum was heard from within an election timeout (dissertation, 6.2)."""
    limit = core.election_ticks
    heard = {peer: progress.silent_ticks < limit for peer, progress in core.peers.items()}
    heard[core.node] = True
    configuration = core.configuration
    return quorum.joint_reached(configuration.voters, configuration.outgoing, heard) > 0


def broadcast(core: Core) -> None:
    """Sends a heartbeat of the current round to every follower."""
    for peer in core.peers:
        beat(core, peer)


def beat(core: Core, peer: NodeId) -> None:
    """Sends one heartbeat, with a commit index no higher than the follower's match index.

    A follower that does not respond may not know that we were elected, so it also gets the votes.
    """
    progress = core.peers[peer]
    commit = min(core.log.commit, progress.match)
    answers = progress.answered and progress.silent_ticks <= 2 * core.settings.heartbeat_ticks
    votes = None if answers else core.proof
    core.send(Heartbeat(core.node, peer, core.term, commit, core.reads.round, votes))
