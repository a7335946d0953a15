"""The commit index: the one rule by which a leader raises it, and the effects of raising it."""

from twinledger.consensus import quorum
from twinledger.consensus.core import Core
from twinledger.consensus.transitions import appending, membership
from twinledger.consensus.types import LEADER, Index


def advance(core: Core) -> None:
    """Commits the highest entry durable on a quorum, if it is of our term (dissertation, 3.6.2).

    Older entries are committed only indirectly: counting them could commit an entry that a later
    leader may still overwrite (Figure 3.7 there, Figure 8 of the paper).
    """
    if core.log.commit == core.log.last_index:
        return
    reached = reached_by_quorum(core)
    if reached > core.log.commit and core.log.term(reached) == core.term:
        raise_to(core, reached)
        appending.forget_committed(core)


def reached_by_quorum(core: Core) -> Index:
    """Returns the highest index that is durable on a quorum of the current configuration.

    The leader counts itself only up to the index that its own disk has synced.
    """
    match = {peer: int(progress.match) for peer, progress in core.peers.items()}
    match[core.node] = core.log.stable
    configuration = core.configuration
    return Index(quorum.joint_reached(configuration.voters, configuration.outgoing, match))


def raise_to(core: Core, index: Index) -> None:
    """Raises the commit index, on a leader or a follower, and updates the dependent state."""
    if index <= core.log.commit:
        return
    core.log.commit_to(index)
    if core.role is not LEADER:
        core.uncommitted_bytes = 0
    if core.offered is not None and core.offered.snapshot.index <= core.log.commit:
        core.offered, core.offer_is_new = None, False
    membership.prune_replaced(core)
