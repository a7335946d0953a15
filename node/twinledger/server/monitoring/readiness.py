"""Decides whether clients should be sent to a node, for `/readyz`, gRPC health and the status."""

import time
from dataclasses import dataclass
from typing import Final

from twinledger.server.monitoring.monitors import Monitors
from twinledger.server.ordering.replica import Replica
from twinledger.server.storage.chain.store import ChainStore

LAG_MAX: Final = 32
"""The committed blocks that a ready node may have yet to execute. A busy one always has a few."""
QUIET_S: Final = 2.0
"""How long a ready node may have heard nothing from its leader."""


@dataclass(frozen=True, slots=True)
class Readiness:
    """A node is ready while it accepts writes, hears a leader, and has caught up with it."""

    replica: Replica
    chain: ChainStore
    monitors: Monitors
    known_height: int
    """A height that the ledger was known to have reached when this node started."""

    def obstacles(self) -> list[str]:
        """Returns why the node is not ready, a sentence each; nothing if it is."""
        refusal = self.monitors.refusal()
        reachability = self.monitors.reachability
        reasons = [refusal.message] if refusal else []
        if reachability.refusing or (reachability.is_alone and not self.replica.leads):
            return reasons + reachability.warnings()
        if reason := self._without_leader() or self._behind():
            reasons.append(reason)
        return reasons

    def is_current(self) -> bool:
        """Returns whether it hears a leader and has caught up, even if it accepts no writes."""
        return not (self._without_leader() or self._behind())

    def _without_leader(self) -> str:
        leader = self.replica.core.leader
        if leader is None:
            return "No leader is known."
        peer = self.replica.transport.peers.get(leader)
        # A learner keeps its leader's name for ever, even if that node has stepped down.
        contact = self.replica.contact
        is_heard = contact.quiet_s(time.monotonic()) < max(QUIET_S, 2 * contact.silence_s)
        if self.replica.leads or (is_heard and peer is not None and peer.connected):
            return ""
        return f"The leader {leader} is silent, or cannot be reached."

    def _behind(self) -> str:
        """A node that has executed no block of its leader's term cannot know how far that is."""
        core = self.replica.core
        header = self.chain.header(self.chain.applied_height or 0)
        committed = (
            core.commit if self.replica.leads else max(core.commit, self.replica.leader_commit)
        )
        wanted = max(committed - LAG_MAX, self.known_height)
        if header.term == core.term and header.height >= wanted and core.pending_snapshot is None:
            return ""
        return f"The node is catching up, and has executed block {header.height}."
