"""The core's part in snapshots: the offer, its outcome, and restarting the log above it.

The driver is responsible for a snapshot's content, transport and verification.
"""

from twinledger.consensus.core import Core, Reason
from twinledger.consensus.errors import invariant
from twinledger.consensus.messages import Snapshot, SnapshotOffer, SnapshotStatus
from twinledger.consensus.progress import Progress
from twinledger.consensus.ready import SnapshotToInstall
from twinledger.consensus.transitions import following


def on_offer(core: Core, message: SnapshotOffer) -> None:
    """Accepts an offer that is ahead of our commit index; otherwise acknowledges that index."""
    if not following.accept_leader(core, message.sender):
        return
    offer = SnapshotToInstall(message.sender, message.snapshot)
    older = core.offered is not None and offer.snapshot.index < core.offered.snapshot.index
    if offer.snapshot.index > core.log.commit and offer != core.offered and not older:
        core.offered, core.offer_is_new = offer, True
        following.withdraw_reached_offer(core)
    if offer.snapshot.index <= core.log.commit:
        following.acknowledge(core, core.log.commit)


def installed(core: Core, snapshot: Snapshot) -> None:
    """Restarts the log above the installed snapshot."""
    offered = core.offered
    invariant(offered is not None and offered.snapshot == snapshot, "this snapshot was not offered")
    written = not (core.outbox.tickets or core.outbox.after_sync or core.log.has_unstable)
    invariant(written, "a snapshot was installed while writes were outstanding")
    idle = core.log.applying == core.log.applied
    invariant(idle, "a snapshot was installed while a page was being applied")
    core.log.restore(snapshot)
    core.configurations = [(snapshot.index, snapshot.configuration)]
    core.offered, core.offer_is_new = None, False
    following.acknowledge(core, snapshot.index)


def failed(core: Core, snapshot: Snapshot) -> None:
    """Drops a failed offer and notifies the leader."""
    offered = core.offered
    if offered is None or offered.snapshot != snapshot:
        return
    core.offered, core.offer_is_new = None, False
    if core.leader is not None:
        core.send(SnapshotStatus(core.node, core.leader, core.term, snapshot.index))


def on_status(core: Core, progress: Progress, message: SnapshotStatus) -> None:
    """Handles a follower's failed snapshot: probes again after its next heartbeat response."""
    if progress.snapshot is None or progress.snapshot.index != message.index:
        core.drop(Reason.NOT_ASKED)
        return
    progress.become_probe()
    progress.paused = True
