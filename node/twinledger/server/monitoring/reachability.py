"""Notices peers that this node reaches, but that do not reach it.

Each node sends over a stream that it opens itself. So behind a firewall or NAT all its own streams
are up while it hears nothing, and without this it would blame the others.
"""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId
from twinledger.server.peers.transport import Transport

PATIENCE_S: Final = 8.0
"""How long a silence must last. The stream to a peer that froze ends sooner than that."""
_ADVICE: Final = "Check the firewall, the forwarding of that port, and `peer` under [listen]."
_REPLACE: Final = (
    "If its disk was wiped or rolled back, stop it and replace it (docs/operations/replace.md)."
)

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Reachability:
    """The peers' ways to this node, as of the last call of `look`."""

    transport: Transport
    address: Callable[[], str]
    """Returns the address at which the ledger tells peers to dial this node."""
    now_s: Callable[[], float] = time.monotonic
    _one_way_since_s: dict[NodeId, float] = field(default_factory=dict)
    _silent_since_s: float | None = None
    """Since when no peer has reached this node."""
    _logged: list[str] = field(default_factory=list)

    def look(self) -> None:
        """Notes who reaches this node, and logs a change. Called regularly."""
        now_s = self.now_s()
        peers = self.transport.peers.values()
        self._one_way_since_s = {
            peer.node_id: self._one_way_since_s.get(peer.node_id, now_s)
            for peer in peers
            if peer.connected and not peer.reaches_node
        }
        if not peers or any(peer.reaches_node for peer in peers):
            self._silent_since_s = None
        elif self._silent_since_s is None:
            self._silent_since_s = now_s
        if (warnings := self.warnings()) != self._logged:
            self._logged = warnings
            if warnings:
                logger.warning("peers do not reach this node", extra={"reason": warnings[0]})
            else:
                logger.info("peers reach this node again")

    @property
    def is_alone(self) -> bool:
        """Whether it has peers, and none has reached it for a while."""
        return self._has_lasted(self._silent_since_s)

    @property
    def is_walled_in(self) -> bool:
        """Whether it is alone although peers are up, so that the fault is on its own side."""
        return self.is_alone and bool(self._one_way())

    @property
    def refusing(self) -> list[NodeId]:
        """The peers that say that this node has lost data, if more than f do and none differs."""
        peers = self.transport.peers.values()
        refusing = sorted(peer.node_id for peer in peers if peer.says_node_regressed)
        is_credible = len(refusing) > len(peers) // 3
        return refusing if is_credible and not any(peer.connected for peer in peers) else []

    def warnings(self) -> list[str]:
        """Returns a sentence if peers do not reach this node."""
        if refusing := ", ".join(self.refusing):
            return [f"This node is refused by {refusing} for having lost data. {_REPLACE}"]
        address = self.address()
        one_way = ", ".join(self._one_way())
        if self.is_walled_in:
            return [f"No peer has reached me at {address}, although I reach {one_way}. {_ADVICE}"]
        if self.is_alone:
            return [f"No peer has reached me at {address}. They are down, or the network is cut."]
        if one_way:
            return [f"I reach {one_way}, but get nothing from there at {address}. {_ADVICE}"]
        return []

    def _one_way(self) -> list[NodeId]:
        return sorted(
            node for node, at_s in self._one_way_since_s.items() if self._has_lasted(at_s)
        )

    def _has_lasted(self, since_s: float | None) -> bool:
        return since_s is not None and self.now_s() - since_s >= PATIENCE_S
