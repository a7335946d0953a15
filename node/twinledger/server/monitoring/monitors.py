"""All monitors of one node, and the periodic round through them."""

import logging
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.consortium.governance import proposals
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.monitoring.clock_watch import ClockWatch
from twinledger.server.monitoring.drain import Drain
from twinledger.server.monitoring.leader_watch import LeaderWatch
from twinledger.server.monitoring.reachability import Reachability
from twinledger.server.monitoring.shutting_out import ShuttingOut
from twinledger.server.monitoring.validity import ValidityWatch
from twinledger.server.ordering.replica import Replica
from twinledger.server.peers.node_records import NodeRecords
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.disk.room import DiskRoom

_PROPOSALS_MAX: Final = 64
"""The most proposals that are followed. They are read on the event loop."""
_RETRY_AFTER_US = 5_000_000

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class DiskWatch:
    """The state of the disk, as of the last call of `look`.

    A node that is low on disk still follows, votes and serves reads. It refuses only new writes
    (DISK_LOW), and resumes by itself when there is room.
    """

    room: DiskRoom
    replica: Replica
    low: bool = False
    free: int = 0

    def look(self) -> None:
        """Measures free space, logs a change, and hands over leadership while space is low."""
        self.free = self.room.free_bytes
        low = self.room.low
        if low != self.low:
            self.low = low
            logger.warning(
                "the disk is nearly full" if low else "the disk has free space again",
                extra={"free_bytes": self.free},
            )
        if low and self.replica.leads:
            self.replica.transfer_leadership()

    def refusal(self) -> LedgerError | None:
        """Returns the error that refuses writes now, or None if there is room."""
        if not self.low:
            return None
        detail = f"{self.free >> 20} MiB are free"
        return LedgerError(Code.DISK_LOW, detail, retry_after_us=_RETRY_AFTER_US)


@dataclass(slots=True)
class OpenProposals:
    """The expiry of the open proposals, so that operators can be alerted before a vote lapses.

    Each proposal is read once. The next one to expire is read again at every call.
    """

    chain: ChainStore
    _count: int = 0
    _expiries_us: dict[int, int] = field(default_factory=dict)
    """The expiry of each proposal that was open when it was last read, by its number."""

    def next_expiry_us(self, now_us: int) -> int | None:
        """Returns when the next open proposal expires; None if none is open."""
        count = proposals.count(self.chain.newest)
        for number in range(max(self._count, count - _PROPOSALS_MAX) + 1, count + 1):
            self._read(number, now_us)
        self._count = count
        self._expiries_us = {
            number: at_us
            for number, at_us in self._expiries_us.items()
            if at_us >= now_us and number > count - _PROPOSALS_MAX
        }
        for number in sorted(self._expiries_us, key=self._expiries_us.__getitem__):
            self._read(number, now_us)
            if number in self._expiries_us:
                return self._expiries_us[number]
        return None

    def _read(self, number: int, now_us: int) -> None:
        proposal = proposals.find_proposal(self.chain, number)
        state = self.chain.newest
        consortium = load_consortium(state)
        protocol = load_protocol(state)
        height = self.chain.applied_height or 0
        if (
            proposal is not None
            and proposal.status_in(consortium, protocol, height, now_us) == proposals.Status.OPEN
        ):
            self._expiries_us[number] = proposal.expires_at_us
        else:
            self._expiries_us.pop(number, None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Monitors:
    """The monitors of one node. `leader` runs as a task of its own; `look` drives the others."""

    disk: DiskWatch
    clocks: ClockWatch
    drain: Drain
    leader: LeaderWatch
    shutting_out: ShuttingOut
    reachability: Reachability
    proposals: OpenProposals
    validity: ValidityWatch = field(default_factory=ValidityWatch)

    def look(self, records: NodeRecords, now_us: int) -> None:
        """Runs every periodic check once."""
        self.disk.look()
        self.clocks.look()
        if not records.insecure:
            self.validity.look(records.own, now_us)
        self.drain.look()
        self.shutting_out.look()
        self.reachability.look()

    def refusal(self) -> LedgerError | None:
        """Returns why the node accepts no transactions now, or None if it does."""
        return self.drain.refusal() or self.disk.refusal()
