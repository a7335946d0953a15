"""The driver's side of snapshots: creating, fetching, verifying and installing them.

A snapshot's `data` is the hash of its state. The state itself is fetched in chunks from any node
that still holds it. A fetch resumes after a crash, and the state is refused if it does not match
the offered hash.
"""

from collections.abc import Callable
from struct import Struct

from twinledger.consensus import Index, Raft, Snapshot, SnapshotToInstall, Term
from twinledger.simulation.checks.observer import Observer
from twinledger.simulation.context import Context
from twinledger.simulation.machine import Machine
from twinledger.simulation.network import Network
from twinledger.simulation.process import Process
from twinledger.simulation.randomness import happens

_STATE_HASH = Struct(">q")
_BAD_CHUNKS = 0.05

Fetch = tuple[Process, int, SnapshotToInstall]
"""The fetching node, its incarnation, and the offer."""


class Snapshots:
    """Creates, transfers and installs snapshots for all nodes."""

    __slots__ = (
        "_faults",
        "_knobs",
        "_network",
        "_observer",
        "_processes",
        "_random",
        "_scheduler",
        "_trace",
        "healed",
        "settle",
    )

    def __init__(self, context: Context, network: Network, observer: Observer) -> None:
        """Starts with no snapshots."""
        self._scheduler = context.scheduler
        self._random = context.random("depot")  # a new name would change every seed
        self._knobs = context.knobs
        self._trace = context.trace
        self._processes = context.processes
        self._network = network
        self._observer = observer
        self._faults = context.faults
        self.healed = False
        self.settle: Callable[[Process, Raft], None]
        """Processes a core's pending work after a call to it."""

    # Creating.

    def compact(self, process: Process) -> None:
        """Takes a snapshot of the durable state and compacts the log, if that is long enough."""
        journal, machine = process.disk.journal, process.machine
        limit = self._knobs.compaction_entries
        if not limit or machine.durable - journal.base < limit:
            return
        index = machine.durable
        snapshot = Snapshot(
            Index(index),
            Term(journal.term(index)),
            journal.hash(index),
            machine.configuration,
            _STATE_HASH.pack(machine.state_hash),
        )
        process.image = machine.image()
        trailing = self._random.randint(0, limit)
        process.disk.compact(max(journal.base, index - trailing), snapshot)
        self._faults["compaction"] += 1

    # Fetching.

    def fetch(self, process: Process, offer: SnapshotToInstall) -> None:
        """Begins to fetch an offered snapshot."""
        self._later((process, process.incarnation, offer))

    def _later(self, fetch: Fetch) -> None:
        delay = self._knobs.latency_floor_us + int(
            self._random.expovariate(1.0) * 2 * self._knobs.latency_mean_us
        )
        self._scheduler.after(1 + delay, self._chunk, fetch)

    def _chunk(self, fetch: Fetch) -> None:
        """Fetches the next chunk, or gives up if no reachable node has it."""
        process, incarnation, offer = fetch
        raft = process.raft
        if (
            process.incarnation != incarnation
            or raft is None
            or raft.pending_snapshot != offer.snapshot
        ):
            return
        if process.paused:
            process.backlog.append((self._chunk, fetch))
            return
        self._trace.note(self._scheduler.now, process.id, "chunk", {"of": offer.snapshot.index})
        source = self._holder(process, offer)
        if source is None:
            self._give_up(process, raft, offer)
        elif process.fetched(offer.snapshot) < self._knobs.snapshot_chunks:
            process.keep_chunk(offer.snapshot)
            self._later(fetch)
        else:
            self._finish(fetch, raft, source)

    def _holder(self, process: Process, offer: SnapshotToInstall) -> Machine | None:
        """Returns the snapshot's state from a reachable node, preferring the offer's sender."""
        others = [self._processes[offer.sender], *self._processes.values()]
        for other in others:
            reachable = other.up and (other.id, process.id) not in self._network.cut
            if reachable and other.disk.journal.newest_snapshot == offer.snapshot:
                return other.image
        return None

    def _give_up(self, process: Process, raft: Raft, offer: SnapshotToInstall) -> None:
        self._faults["snapshot-failed"] += 1
        raft.snapshot_failed(offer.snapshot)
        self.settle(process, raft)

    # Installing.

    def _finish(self, fetch: Fetch, raft: Raft, source: Machine) -> None:
        process, _, offer = fetch
        if process.unreported or process.applying:
            # Outstanding writes and pages below the snapshot would finish after its installation.
            self._later(fetch)
            return
        state_hash = source.state_hash
        if not self.healed and happens(self._random, _BAD_CHUNKS):
            state_hash += 1
        if _STATE_HASH.pack(state_hash) != offer.snapshot.data:
            process.drop_chunks()
            self._give_up(process, raft, offer)
            return
        self._install(process, raft, offer.snapshot, source)

    def _install(self, process: Process, raft: Raft, snapshot: Snapshot, source: Machine) -> None:
        """Replaces log and state in one durable step, as the real store does in one batch."""
        process.drop_chunks()
        process.disk.install(snapshot)
        process.machine.copy_from(source)
        process.image = source
        raft.snapshot_installed(snapshot)
        self._observer.installed(process, snapshot)
        self._faults["snapshot-installed"] += 1
        self.settle(process, raft)
