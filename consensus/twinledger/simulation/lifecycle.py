"""The life cycle of whole nodes: start, crash, restart, pause and resume."""

from collections.abc import Callable

from twinledger.consensus import Configuration, NodeId, Verdict
from twinledger.simulation.checks.observer import Observer
from twinledger.simulation.context import Context
from twinledger.simulation.disk import StoreDamagedError
from twinledger.simulation.process import Process
from twinledger.simulation.replica import Replica

_BRIEFLY_US = 1
_INSTANT_US = 100


class Lifecycle:
    """Starts and stops nodes, and counts the crashes."""

    def __init__(self, context: Context, observer: Observer) -> None:
        """Takes the `observer`, which is notified of every start and crash."""
        self._scheduler = context.scheduler
        self._random = context.random("lifecycle")
        self._knobs = context.knobs
        self._trace = context.trace
        self._processes = context.processes
        self._observer = observer
        self._faults = context.faults
        self.replica: Replica
        self.verdict: Callable[[Process], Callable[[Configuration, Configuration], Verdict]]
        self.lost: Callable[[Process], None]
        """Called with every node that must never vote again."""
        self.crashes = 0

    def start(self, process: Process) -> None:
        """Starts a node, unless its store shows that it must not vote again."""
        if process.up or process.damaged or process.retired:
            return
        try:
            raft = process.start(self.verdict(process))
        except StoreDamagedError as error:
            self.mark_damaged(process, str(error))
            return
        self._observer.came_up(process, raft)
        self._trace.note(self._scheduler.now, process.id, "start", {"life": process.incarnation})
        phase = self._random.randrange(process.tick_us)
        self._scheduler.after(phase, self.replica.tick, (process, process.incarnation))
        self.replica.settle(process, raft)

    def crash(self, process: Process, cause: str, *, briefly: bool = False) -> None:
        """Cuts a node's power and schedules its restart."""
        if not process.up:
            return
        self._stop(process, cause, sync_failed=False)
        outage = _BRIEFLY_US if briefly else self._outage()
        self._scheduler.after(outage, self._start_again, (process, process.incarnation))

    def disk_failed(self, process: Process, cause: str) -> None:
        """Stops a node whose disk failed: a failed sync, no space, or a bad checksum."""
        self._stop(process, cause, sync_failed=cause == "sync-failed")
        if cause == "damaged":
            self.mark_damaged(process, "an entry does not match its checksum")
        else:
            self._scheduler.after(self._outage(), self._start_again, (process, process.incarnation))

    def _stop(self, process: Process, cause: str, *, sync_failed: bool) -> None:
        self.crashes += 1
        self._faults[cause] += 1
        self._trace.note(self._scheduler.now, process.id, "crash", {"cause": cause})
        self._observer.went_down(process)
        process.crash(sync_failed=sync_failed)
        if self._knobs.reports_disconnects:
            self._disconnect(process)

    def _disconnect(self, process: Process) -> None:
        """Notifies the other nodes, each after a delay, that this node's connections broke."""
        knobs = self._knobs
        for other in self._processes.values():
            delay = self._random.expovariate(1.0) * knobs.latency_mean_us
            notice = (other, other.incarnation, process.id)
            self._scheduler.after(knobs.latency_floor_us + int(delay), self._disconnected, notice)

    def _disconnected(self, notice: tuple[Process, int, NodeId]) -> None:
        process, incarnation, peer = notice
        if process.incarnation == incarnation:
            self.replica.disconnected(process, peer)

    def mark_damaged(self, process: Process, sentence: str) -> None:
        """Leaves a node down: acknowledged data may be gone, so it must never vote again."""
        process.damaged = process.disk.lost = True
        self._faults["found-damaged"] += 1
        self._trace.note(self._scheduler.now, process.id, "refuse", {"because": sentence})
        self.lost(process)

    def retire(self, process: Process) -> None:
        """Switches a removed node off, as its operator would."""
        process.retired = True
        if process.up:
            self._stop(process, "retired", sync_failed=False)

    def _start_again(self, outage: tuple[Process, int]) -> None:
        process, incarnation = outage
        if process.incarnation == incarnation and not process.up:
            process.disk.full = False
            self.start(process)

    def _outage(self) -> int:
        """Draws how long a node stays down. Fast restarts expose state that was not persisted."""
        if self._random.random() < self._knobs.fast_restarts:
            return 1 + self._random.randrange(_INSTANT_US + self._knobs.latency_floor_us)
        return 1 + int(self._random.expovariate(1.0) * 3 * self._knobs.election_us)

    def pause(self, process: Process) -> None:
        """Suspends a node's process silently; its disk and the network keep working."""
        if not process.up or process.paused:
            return
        self._faults["pause"] += 1
        self._trace.note(self._scheduler.now, process.id, "pause")
        process.paused = True
        length = 1 + int(self._random.expovariate(1.0) * 2 * self._knobs.election_us)
        self._scheduler.after(length, self._resume_later, (process, process.incarnation))

    def _resume_later(self, pause: tuple[Process, int]) -> None:
        process, incarnation = pause
        if process.incarnation == incarnation:
            self.resume(process)

    def resume(self, process: Process) -> None:
        """Resumes a paused node and replays the events that it missed."""
        if not process.paused:
            return
        process.paused = False
        self._trace.note(self._scheduler.now, process.id, "resume")
        backlog = process.backlog
        process.backlog = []
        for action, argument in backlog:
            action(argument)

    def wake_all(self) -> None:
        """Starts or resumes every node that is able to run."""
        for process in self._processes.values():
            process.disk.full = process.disk.sync_fails = False
            self.resume(process)
            self.start(process)
