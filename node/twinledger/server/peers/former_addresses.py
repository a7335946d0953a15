"""The addresses at which peers were dialled before their records changed.

A mistyped address in a record can be corrected only by a transaction, and so only while the ledger
orders. Therefore a node that lacks a majority without a peer also dials that peer's former address,
until the peer has answered at the recorded one. Its certificate must match at either.

A peer that can be spared is dialled only as recorded, so that the mistake shows at once.
"""

import json
import logging
from contextlib import suppress
from pathlib import Path

from twinledger.consensus import NodeId
from twinledger.core.ledger.names import host_and_port, is_address
from twinledger.system.files import durable

logger = logging.getLogger(__name__)


def moved_warnings(recorded: str, listening: str) -> list[str]:
    """Tells a node without a leader the way back, if its peer address is not where it listens."""
    (host, port), (own_host, own_port) = host_and_port(recorded), host_and_port(listening)
    if port == own_port and own_host in (host, "0.0.0.0", "::"):  # noqa: S104 - only compared
        return []
    text = (
        f"This node listens for peers at {listening}, but its record says {recorded}. If the record"
        " is wrong, correct it. If the other nodes have no leader either, first start this one at"
        " its former address (docs/operations/replace.md)."
    )
    return [text]


class FormerAddresses:
    """One address for each peer that has not answered at its recorded one since that changed."""

    def __init__(self, path: Path | None = None) -> None:
        """Reads and keeps them in a file, if one is named. An unreadable file counts as empty."""
        self._path = path
        self._addresses: dict[NodeId, str] = {}
        with suppress(OSError, ValueError, TypeError, AttributeError):
            stored = json.loads(path.read_bytes()) if path else {}
            self._addresses = {
                NodeId(n): address for n, address in stored.items() if is_address(address)
            }

    def of(self, node_id: NodeId) -> str | None:
        """Returns a peer's former address; None if only the recorded one counts."""
        return self._addresses.get(node_id)

    def moved(self, node_id: NodeId, old: str, new: str) -> None:
        """Notes a change of a record. After two mistakes in a row the first address still holds."""
        if self.of(node_id) == new:
            self.forget(node_id)
        elif old != new and node_id not in self._addresses:
            self._addresses[node_id] = old
            self._save()

    def forget(self, node_id: NodeId) -> None:
        """Drops the address of a peer that has answered at its recorded one, or has left."""
        if self._addresses.pop(node_id, None) is not None:
            self._save()

    def _save(self) -> None:
        """Blocks for one small write; a member may change its record only a few times a day."""
        try:
            if self._path is not None:
                durable.replace(self._path, json.dumps(self._addresses).encode())
        except OSError as error:  # they still count until the node stops
            logger.warning("cannot save peers' former addresses", extra={"reason": error.strerror})
