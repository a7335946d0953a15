"""All monitors of one node, and the periodic round through them."""

from dataclasses import dataclass, field

from twinledger.ledger.errors import LedgerError
from twinledger.node.monitoring.clock_watch import ClockWatch
from twinledger.node.monitoring.disk_watch import DiskWatch
from twinledger.node.monitoring.duties import Duties
from twinledger.node.monitoring.leader_watch import LeaderWatch
from twinledger.node.monitoring.shutting_out import ShuttingOut
from twinledger.node.monitoring.validity import ValidityWatch
from twinledger.node.peers.node_records import NodeRecords


@dataclass(frozen=True, slots=True, kw_only=True)
class Monitors:
    """The monitors of one node. `leader` runs as a task of its own; `look` drives the others."""

    disk: DiskWatch
    clocks: ClockWatch
    duties: Duties
    leader: LeaderWatch
    shutting_out: ShuttingOut
    validity: ValidityWatch = field(default_factory=ValidityWatch)

    def look(self, records: NodeRecords, now_us: int) -> None:
        """Runs every periodic check once."""
        self.disk.look()
        self.clocks.look()
        if not records.insecure:
            self.validity.look(records.own, now_us)
        self.duties.look()
        self.shutting_out.look()

    def refusal(self) -> LedgerError | None:
        """Returns why the node accepts no transactions now, or None if it does."""
        return self.duties.refusal() or self.disk.refusal()
