"""Offers three nodes a multiple of what they can take, for minutes, and watches how they bear it.

The load ignores the delays that refusals name, like a crowd of callers who each come once. To leave
the cores to the nodes it uses bare streams, and offers a refused transaction again in place of a
new one. So it signs only about as many as are committed, and holds only those in flight. The peak
rate is measured with signing, too.
"""

import asyncio
import tempfile
import time
from array import array
from collections import Counter, deque
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import click

from scripts.benchmark.load import Driver, Load
from scripts.benchmark.machine import memory_mb
from scripts.benchmark.measuring import measure as measure_load
from scripts.benchmark.speed import tables
from scripts.benchmark.speed.results import Interval, Overload, Results
from scripts.benchmark.systems import ledger
from twinledger.client import Ledger
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.errors import Code
from twinledger.v1 import ledger_service_pb2 as pb

_STREAMS: Final = 4
"""Several, so that they compete for the room that each block frees."""
_TICK_SECONDS: Final = 0.05
_LATE_SECONDS_MAX: Final = 1.0
_BATCH_MAX: Final = 1_000
_INTERVALS: Final = 15
_PEAK_IN_FLIGHT: Final = (256, 1024)


@click.command()
@click.option("--seconds", default=300.0, show_default=True, help="How long the overload lasts.")
@click.option("--times", default=3.0, show_default=True, help="The load, in times the peak rate.")
@click.option("--json", "file", type=Path, metavar="FILE", help="Also write the results here.")
def main(seconds: float, times: float, file: Path | None) -> None:
    """Offers three times the capacity; prints the rate kept, latency, memory and refusals."""
    results = Results.begin()
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        results.overload = asyncio.run(measure(Path(folder), seconds, times))
    results.note_speed()
    if file:
        results.save(file)
    click.echo(tables.report(results))


@dataclass(slots=True)
class Tally:
    """The outcomes so far, and the refused transactions that wait to be offered again."""

    latencies: "array[float]" = field(default_factory=lambda: array("f"))
    refusals: Counter[str] = field(default_factory=Counter)
    delays_us: int = 0
    without_delay: int = 0
    unsent: int = 0
    refused: deque[bytes] = field(default_factory=deque)

    def note(self, result: pb.SubmitResult, transaction: bytes, seconds: float) -> None:
        """Counts the outcome of a transaction that was due so many seconds ago."""
        if result.status.stage in ledger.TOOK_EFFECT:
            self.latencies.append(seconds)
        elif result.HasField("error"):
            self.refusals[result.error.code] += 1
            self.delays_us += result.error.retry_after_us
            self.without_delay += not result.error.retry_after_us
            self.refused.append(transaction)
        else:
            raise RuntimeError(f"a write was neither committed nor refused: {result}")


async def measure(folder: Path, seconds: float, times: float) -> Overload:
    """Measures the peak rate of three new nodes, overloads them, and lets them recover."""
    async with ledger.consortium(folder) as nodes:
        client, servers, tally = nodes.client, nodes.servers, Tally()
        peak = await _peak(nodes, min(seconds / 5, 10.0))
        term, started = (await client.status()).term, time.perf_counter()
        async with asyncio.TaskGroup() as tasks:
            for _ in range(_STREAMS):
                tasks.create_task(_offer(client, times * peak / _STREAMS, seconds, tally))
            intervals = await _watch(tally, (servers.leader, *servers.followers), seconds)
            committed = len(tally.latencies) / (time.perf_counter() - started)
        await nodes.settle()
        await client.submit(ledger.update(ledger.twin_name(0)))
        recovery_seconds = time.perf_counter() - started - seconds
        elections = (await client.status()).term - term
        peak_after = await _peak(nodes, min(seconds / 5, 10.0))
    p50_ms, p99_ms, max_ms = _percentiles_ms(tally.latencies, 0.5, 0.99, 1.0)
    return Overload(
        peak=peak,
        peak_after=peak_after,
        offered=times * peak,
        committed=committed,
        p50_ms=p50_ms,
        p99_ms=p99_ms,
        max_ms=max_ms,
        refusals={_with_status(code): count for code, count in tally.refusals.items()},
        without_delay=tally.without_delay,
        delay_ms=tally.delays_us / 1000 / max(1, tally.refusals.total() - tally.without_delay),
        unsent=tally.unsent,
        elections=elections,
        recovery_seconds=recovery_seconds,
        intervals=intervals,
    )


def _with_status(code: str) -> str:
    return f"{CATALOGUE[Code(code)].status} {code}"


async def _peak(nodes: ledger.Consortium, seconds: float) -> float:
    sign = ledger.updates(nodes.client)

    def workload(_count: int) -> Driver:
        return ledger.stream(nodes.client, lambda _: sign(1)[0])

    loads = [Load(in_flight, seconds) for in_flight in _PEAK_IN_FLIGHT]
    runs = [await measure_load(workload, load, seconds / 5, nodes.servers) for load in loads]
    return max(run.rate for run in runs)


async def _offer(client: Ledger, rate: float, seconds: float, tally: Tally) -> None:
    """Sends at a rate through one stream for so long, and returns when all is answered."""
    sign = ledger.updates(client)
    in_flight: dict[int, tuple[bytes, float]] = {}

    async def requests() -> AsyncIterator[pb.SubmitStreamRequest]:
        started, number, sequence = time.perf_counter(), 0, 0
        while (elapsed := time.perf_counter() - started) < seconds:
            too_late = max(0, int((elapsed - _LATE_SECONDS_MAX) * rate) - number)
            tally.unsent, number = tally.unsent + too_late, number + too_late
            count = min(int(elapsed * rate) - number, _BATCH_MAX)
            batch = [tally.refused.popleft() for _ in range(min(count, len(tally.refused)))]
            batch += [each.raw for each in sign(count - len(batch))]
            for transaction in batch:
                in_flight[sequence] = transaction, started + number / rate
                number, sequence = number + 1, sequence + 1
            if batch:
                yield pb.SubmitStreamRequest(transactions=batch)
            await asyncio.sleep(0 if count == _BATCH_MAX else _TICK_SECONDS)

    async for response in ledger.stubs_of(client).ledger.SubmitStream(requests()):
        now = time.perf_counter()
        for result in response.results:
            transaction, due = in_flight.pop(result.sequence)
            tally.note(result, transaction, now - due)
    if in_flight:
        raise RuntimeError(f"the stream ended with {len(in_flight)} transactions unanswered")


async def _watch(tally: Tally, pids: tuple[int, ...], seconds: float) -> list[Interval]:
    """Returns the course of the overload, in intervals of at least two seconds."""
    count = max(1, min(_INTERVALS, int(seconds / 2)))
    started = previous = time.perf_counter()
    intervals, committed, refused = [], 0, 0
    for number in range(1, count + 1):
        await asyncio.sleep(started + seconds * number / count - time.perf_counter())
        now, latencies = time.perf_counter(), tally.latencies[committed:]
        intervals.append(
            Interval(
                until_seconds=now - started,
                committed=len(latencies) / (now - previous),
                refused=(tally.refusals.total() - refused) / (now - previous),
                p99_ms=_percentiles_ms(latencies, 0.99)[0],
                resident_mb=max(memory_mb(pid) for pid in pids),
                own_mb=max(memory_mb(pid, "RssAnon") for pid in pids),
            )
        )
        previous, committed, refused = now, len(tally.latencies), tally.refusals.total()
    return intervals


def _percentiles_ms(latencies: "array[float]", *shares: float) -> list[float]:
    ordered = sorted(latencies) or [0.0]
    return [1000 * ordered[min(int(len(ordered) * share), len(ordered) - 1)] for share in shares]
