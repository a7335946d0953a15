"""Sends requests in a closed or an open loop, and times them.

A closed loop keeps a fixed number of requests in flight. It finds the highest rate, but it sends
less while the system stalls, and so hides how long real callers would have waited. In an open loop
request n is due at n / rate, whatever happened before, and its latency counts from that time.

A run is timed as a whole, from its first request to its last answer. A fixed window would be off by
up to a block of answers at each end.

In an open loop the client's timers add up to a millisecond to a latency. At most twice as many
requests are in flight as in the best closed loop; the others wait in the client.
"""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from dataclasses import dataclass
from typing import Final

VALUE_BYTES: Final = 256
KEYS: Final = 1_000
"""The number of keys or twins that the writes cycle through."""
PATIENCE_SECONDS: Final = 60.0
"""How long a system may leave everything unanswered before the run fails."""


@dataclass(frozen=True, slots=True)
class Load:
    """How hard and how long a system is driven.

    Attributes:
        in_flight: The most requests in flight.
        seconds: How long requests fall due. Those that are late are sent all the same.
        rate: The requests a second of an open loop; None for a closed loop.
    """

    in_flight: int
    seconds: float
    rate: float | None = None


@dataclass(frozen=True, slots=True)
class Measurement:
    """The result of one run.

    Attributes:
        in_flight: The most requests in flight.
        seconds: From the start to the last answer, or to the last `Run.extend`.
        latencies: The seconds of each request, ascending.
    """

    in_flight: int
    seconds: float
    latencies: tuple[float, ...]

    @property
    def rate(self) -> float:
        """Requests a second."""
        return len(self.latencies) / self.seconds

    def percentile(self, share: float) -> float:
        """Returns the latency, in seconds, that this share of the requests did not exceed."""
        return self.latencies[min(int(len(self.latencies) * share), len(self.latencies) - 1)]


class Run:
    """Hands out the numbers of requests with the times they are due, and records their answers."""

    def __init__(
        self, load: Load, count: int = sys.maxsize, clock: Callable[[], float] = time.perf_counter
    ) -> None:
        """Starts the clock. The run ends after `load.seconds`, or after `count` requests."""
        self.load = load
        self._count = count
        self._clock = clock
        self._started = self._last_answer = clock()
        self._next = 0
        self._latencies: list[float] = []

    def next_due(self) -> float | None:
        """Returns the time at which the next request is due; None once the run is over."""
        rate = self.load.rate
        due = self._clock() if rate is None else self._started + self._next / rate
        is_late = self._next > 0 and due >= self._started + self.load.seconds
        return None if is_late or self._next >= self._count else due

    def take(self) -> int:
        """Returns the number of the next request, which the caller must send."""
        self._next += 1
        return self._next - 1

    def take_due(self, count_max: int) -> dict[int, float]:
        """Takes the requests that are due by now, and returns their due times by number."""
        taken: dict[int, float] = {}
        while len(taken) < count_max and (due := self.next_due()) is not None:
            if due > self._clock():
                break
            taken[self.take()] = due
        return taken

    async def wait_until(self, due: float) -> None:
        """Waits for a time; if it has passed, returns without letting other tasks run."""
        if (seconds := due - self._clock()) > 0:
            await asyncio.sleep(seconds)

    def answered(self, due: float) -> None:
        """Records that the request that was due at this time has just been answered."""
        self._last_answer = self._clock()
        self._latencies.append(self._last_answer - due)

    def extend(self) -> None:
        """Counts the time until now as part of the run, for work that outlasts the answers."""
        self._last_answer = self._clock()

    def result(self) -> Measurement:
        """Returns the measurement.

        Raises:
            RuntimeError: Nothing was answered.
        """
        if not self._latencies:
            raise RuntimeError(f"nothing was answered in {self.load.seconds} s")
        seconds = self._last_answer - self._started
        return Measurement(self.load.in_flight, seconds, tuple(sorted(self._latencies)))


Send = Callable[[int], Awaitable[object]]
"""Sends the n-th request and returns when it is answered; raises if it failed."""

Driver = Callable[[Run], Coroutine[None, None, None]]
"""Sends the requests of a run, and returns when all are answered; raises if one failed."""

Workload = Callable[[int], Driver]
"""Prepares so many requests, before the clock starts, and returns their driver."""


def calls(send: Send) -> Driver:
    """Returns a driver with one task for each request in flight."""

    async def work(run: Run) -> None:
        while (due := run.next_due()) is not None:
            number = run.take()
            await run.wait_until(due)
            await send(number)
            run.answered(due)

    async def drive(run: Run) -> None:
        async with asyncio.TaskGroup() as workers:
            for _ in range(run.load.in_flight):
                workers.create_task(work(run))

    return drive


def pipelined(
    send: Callable[[list[int]], Awaitable[object]], receive: Callable[[], Awaitable[Iterable[int]]]
) -> Driver:
    """Returns a driver that sends all due requests together, as far as there is room.

    Args:
        send: Sends the requests with these numbers, without waiting for their answers.
        receive: Waits for answers, and returns their requests' numbers; raises if one failed.
    """

    async def drive(run: Run) -> None:
        in_flight: dict[int, float] = {}
        changed = asyncio.Event()

        async def collect() -> None:
            while True:
                for number in await receive():
                    run.answered(in_flight.pop(number))
                changed.set()

        async def until_fewer_than(count: int) -> None:
            while len(in_flight) >= count:
                changed.clear()
                await asyncio.wait_for(changed.wait(), PATIENCE_SECONDS)

        async with asyncio.TaskGroup() as tasks:
            collecting = tasks.create_task(collect())
            while (due := run.next_due()) is not None:
                await run.wait_until(due)
                if batch := run.take_due(run.load.in_flight - len(in_flight)):
                    in_flight.update(batch)
                    await send(list(batch))
                await until_fewer_than(run.load.in_flight)
            await until_fewer_than(1)
            collecting.cancel()

    return drive


async def closed_loop(
    send: Send, in_flight: int, seconds: float, warm_up_seconds: float
) -> Measurement:
    """Keeps `in_flight` calls of `send` running, and measures them after a warm-up."""
    await calls(send)(Run(Load(in_flight, warm_up_seconds)))
    run = Run(Load(in_flight, seconds))
    await calls(send)(run)
    return run.result()
