"""The simulated driver: all calls to a core, and the handling of the work that it returns.

It does in virtual time what the real node's loop does in real time, in the order that `Ready`
requires. The node may lose power between any two steps: `send_hooks` are called after each send and
may crash it.
"""

from collections.abc import Callable, Mapping
from typing import Any

from twinledger.consensus import Entry, Message, NodeId, Persist, Raft, Ready
from twinledger.consensus.types import LEADER
from twinledger.simulation import governance
from twinledger.simulation.checks.durability_checks import NEED_DURABILITY, DurabilityChecker
from twinledger.simulation.checks.observer import Observer
from twinledger.simulation.context import Context
from twinledger.simulation.disk import DiskFullError
from twinledger.simulation.journal import DamagedEntryError
from twinledger.simulation.machine import Operation
from twinledger.simulation.network import Network
from twinledger.simulation.process import Process
from twinledger.simulation.snapshots import Snapshots
from twinledger.simulation.workload.requests import RequestHandler

Incarnation = tuple[Process, int]
SendHooks = Mapping[type[Message], Callable[[Process, Any], None]]
Failure = Callable[[Process, str], None]


class Replica:
    """Drives every node's core."""

    def __init__(
        self,
        context: Context,
        network: Network,
        observer: Observer,
        durability: DurabilityChecker,
        requests: RequestHandler,
        snapshots: Snapshots,
        failure: Failure,
    ) -> None:
        """Takes `failure`, which is called with every node whose disk fails."""
        self._scheduler = context.scheduler
        self._trace = context.trace
        self._processes = context.processes
        self._network = network
        self._observer = observer
        self._durability = durability
        self._requests = requests
        self._snapshots = snapshots
        self.send_hooks: SendHooks
        """The hook to call after a message of each class was sent."""
        self._failure = failure
        self._reports_unreachable = context.knobs.reports_unreachable

    # Events at a node.

    def tick(self, incarnation: Incarnation) -> None:
        """Ticks the node's clock. A tick that produces no work is not counted as an event.

        Such a tick cannot have changed what the observer checks: a higher term has to be persisted.
        """
        process, number = incarnation
        if process.incarnation != number or process.raft is None:
            return
        self._scheduler.after(process.tick_us, self.tick, incarnation)
        if process.paused:
            return
        raft = process.raft
        process.tick(raft)
        if process.machine.governed:
            governance.step(process, raft)
        try:
            ready = raft.ready()
        except DamagedEntryError:
            self._failure(process, "damaged")
            return
        if ready is not None:
            self._trace.note(self._scheduler.now, process.id, "tick")
            self.settle(process, raft, ready)

    def jump(self, process: Process, ticks: int) -> None:
        """Makes the node's clock jump ahead."""
        raft = process.raft
        if raft is None or process.paused:
            return
        self._trace.note(self._scheduler.now, process.id, "jump", {"ticks": ticks})
        for _ in range(ticks):
            process.tick(raft)
        self.settle(process, raft)

    def deliver(self, message: Message) -> None:
        """Hands a message to its recipient's core, if that is running."""
        process = self._processes[message.recipient]
        raft = process.raft
        if raft is None:
            return
        if process.paused:
            process.backlog.append((self.deliver, message))
            return
        self._trace.note(self._scheduler.now, process.id, "receive", message)
        try:
            raft.step(message)
        except DamagedEntryError:
            self._failure(process, "damaged")
            return
        self.settle(process, raft)

    def disconnected(self, process: Process, peer: NodeId) -> None:
        """Notifies a node that a peer's connection to it broke."""
        raft = process.raft
        if raft is None or process.paused:
            return
        self._trace.note(self._scheduler.now, process.id, "hung-up", {"peer": peer})
        raft.disconnected(peer)
        self.settle(process, raft)

    def request(self, process: Process, operation: Operation, attempt: int) -> None:
        """Hands a client's request to a node; it is lost if the node is down or paused."""
        raft = process.raft
        if raft is None or process.paused:
            return
        self._trace.note(self._scheduler.now, process.id, "request", operation)
        self._requests.ask(process, raft, operation, attempt)
        self.settle(process, raft)

    def settle(self, process: Process, raft: Raft, ready: Ready | None = None) -> None:
        """Does the core's work, `ready` first, until there is none or the node is down."""
        try:
            ready = ready or raft.ready()
            while ready is not None:
                if not self._do(process, raft, ready):
                    break
                ready = raft.ready()
            else:
                self._observer.check(process, raft)
        except DiskFullError:
            self._failure(process, "full")
        except DamagedEntryError:
            self._failure(process, "damaged")
        seen = process.seen
        self._trace.mark(
            self._scheduler.now,
            process.number,
            process.incarnation,
            seen.term,
            seen.commit,
            seen.led,
            seen.status[3],
        )

    def _do(self, process: Process, raft: Raft, ready: Ready) -> bool:
        """Processes one Ready. Returns whether the core was called, and so may have more work."""
        reported = False
        persist = ready.persist
        if persist is None:
            self._observer.check(process, raft)
        else:
            self._write(process, raft, persist)
        if ready.messages:
            reported = self._send(process, raft, ready.messages)
        if persist is not None and process.raft is raft:
            reported |= self._sync_later(process, raft, persist)
        if ready.committed and process.raft is raft:
            reported |= self._apply_later(process, raft, ready.committed)
        if (ready.reads or ready.aborted_reads) and process.raft is raft:
            self._requests.reads(process, ready)
        if ready.snapshot is not None and process.raft is raft:
            self._snapshots.fetch(process, ready.snapshot)
        return reported and process.raft is raft

    def _send(self, process: Process, raft: Raft, messages: tuple[Message, ...]) -> bool:
        """Sends messages until the node is down. Returns whether the core got `unreachable`."""
        reported = False
        for message in messages:
            kind = type(message)
            if kind in NEED_DURABILITY:
                self._durability.check(message)
            connected = self._network.send(message)
            if not connected and self._reports_unreachable:
                raft.unreachable(message.recipient)
                reported = True
            if kind in self.send_hooks:
                self.send_hooks[kind](process, message)
                if process.raft is not raft:
                    break
        return reported

    # Persisting.

    def _write(self, process: Process, raft: Raft, persist: Persist) -> None:
        """Writes a persist and checks the core's decisions.

        A follower's decisions depend on what it writes now, so it is checked afterwards. A leader
        counted before it appended these entries, perhaps a configuration, so it is checked first.
        """
        leads = raft.role is LEADER
        if leads:
            self._observer.check(process, raft)
        self._observer.wrote(process, raft, persist)
        process.disk.write(persist)
        if not leads:
            self._observer.check(process, raft)

    def _sync_later(self, process: Process, raft: Raft, persist: Persist) -> bool:
        """Schedules a sync, or reports a persist that needs none. Returns whether it reported."""
        now = self._scheduler.now
        if not persist.must_sync and not process.unreported:
            raft.persisted(persist.sequence)
            self._send(process, raft, persist.messages)
            return True
        process.unreported += 1
        duration = process.sync_time() if persist.must_sync else 0
        process.synced_at = max(process.synced_at, now + duration)
        argument = (process, process.incarnation, persist)
        self._scheduler.at(process.synced_at, self._synced, argument)
        return False

    def _synced(self, done: tuple[Process, int, Persist]) -> None:
        process, incarnation, persist = done
        if process.incarnation != incarnation:
            return
        if process.disk.sync_fails:
            process.disk.sync_fails = False
            self._failure(process, "sync-failed")
            return
        process.disk.sync(persist.sequence)
        self._report_synced(done)

    def _report_synced(self, done: tuple[Process, int, Persist]) -> None:
        process, _, persist = done
        raft = process.raft
        if raft is None:
            return
        if process.paused:
            process.backlog.append((self._report_synced, done))
            return
        self._trace.note(self._scheduler.now, process.id, "synced", {"sequence": persist.sequence})
        process.unreported -= 1
        raft.persisted(persist.sequence)
        self._observer.check(process, raft)
        self._send(process, raft, persist.messages)
        if process.raft is raft:
            self.settle(process, raft)

    # Applying.

    def _apply_later(self, process: Process, raft: Raft, page: tuple[Entry, ...]) -> bool:
        """Applies a page, now or after a delay. Returns whether it is done."""
        duration = process.apply_time()
        if duration:
            process.applying = True
            self._scheduler.after(duration, self._apply_late, (process, process.incarnation, page))
            return False
        self._apply(process, raft, page)
        return True

    def _apply_late(self, work: tuple[Process, int, tuple[Entry, ...]]) -> None:
        process, incarnation, page = work
        raft = process.raft
        if process.incarnation != incarnation or raft is None:
            return
        if process.paused:
            process.backlog.append((self._apply_late, work))
            return
        process.applying = False
        self._trace.note(self._scheduler.now, process.id, "apply", {"to": page[-1].index})
        self._apply(process, raft, page)
        self.settle(process, raft)

    def _apply(self, process: Process, raft: Raft, page: tuple[Entry, ...]) -> None:
        machine = process.machine
        for entry in page:
            self._observer.applies(process, entry)
            outcome = machine.apply(entry)
            self._observer.applied(process, entry, outcome)
            self._requests.applied(process, entry, outcome)
        if process.flushes_now():
            machine.flush()
            self._snapshots.compact(process)
        self._requests.caught_up(process)
        raft.applied(page[-1].index)
