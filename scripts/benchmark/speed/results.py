"""The results of a run, their JSON form, and the ratios by which they are judged.

Goals compare with 256 requests in flight on the other system, and with etcd's client on grpc.aio.
The workload `sdk` is compared with `stream`, although the nodes check far fewer signatures for it.
"""

import json
import time
from dataclasses import asdict, astuple, dataclass, field
from pathlib import Path
from typing import Final, Self

from pydantic import TypeAdapter

from scripts.benchmark.machine import cores_are_compiled, machine, seconds_per_check
from scripts.benchmark.measuring import Figures

_IN_FLIGHT: Final = 256
_GOAL_TWINS: Final = 10_000, 1_000_000
"""The sizes that the goals of growth are about. Other sizes meet no goal."""


@dataclass(frozen=True, slots=True)
class CatchUp:
    """A backlog of updates, and the updates a second: live, fetched from the leader, replayed."""

    backlog: int
    live: float
    from_leader: float
    replay: float


@dataclass(frozen=True, slots=True)
class Size:
    """Three nodes whose ledger has so many twins.

    Attributes:
        twins: How many.
        start_seconds: From starting the three programs until all follow a leader.
        resident_mb: The resident memory of the largest node after the run.
        own_mb: The same without mapped files, which the kernel can drop at any time.
        disk_mb: The size of a log and a chain before the run.
        figures: The run: a stream of updates to random twins.
    """

    twins: int
    start_seconds: float
    resident_mb: float
    own_mb: float
    disk_mb: float
    figures: Figures


@dataclass(frozen=True, slots=True)
class Interval:
    """A part of an overload: its end, rates a second, latency and the largest node's memory."""

    until_seconds: float
    committed: float
    refused: float
    p99_ms: float
    resident_mb: float
    own_mb: float


@dataclass(frozen=True, slots=True)
class Overload:
    """Three nodes that are offered more than they can take. Rates are updates a second.

    Attributes:
        peak: The best rate of a closed loop just before.
        peak_after: The same just after, when the databases have grown.
        offered: The rate of the open loop.
        committed: The rate that was committed while it lasted.
        p50_ms: The median latency of the committed, from the time they were due.
        p99_ms: Their 99th percentile.
        max_ms: Their longest.
        refusals: How many were refused, by gRPC status and code.
        without_delay: How many refusals named no time to wait.
        delay_ms: The mean time to wait that the others named.
        unsent: How many were given up because the node did not read them within a second.
        elections: By how much the term grew.
        recovery_seconds: From the end until every node is idle and a new write was committed.
        intervals: The course of it.
    """

    peak: float
    peak_after: float
    offered: float
    committed: float
    p50_ms: float
    p99_ms: float
    max_ms: float
    refusals: dict[str, int]
    without_delay: int
    delay_ms: float
    unsent: int
    elections: int
    recovery_seconds: float
    intervals: list[Interval]


@dataclass(slots=True)
class Results:
    """All that one run measured.

    Attributes:
        machine: The machine's description.
        date: The day, as in 2026-12-26.
        compiled: Whether the nodes' pure packages ran compiled.
        signature_us: The CPU time of a signature check at the start and after each run, which
            shows how fast the machine was.
        versions: Those of the other systems that were measured.
        runs: The runs of each workload, in closed and open loops.
        catch_up: None if it was not measured.
        sizes: The runs by the number of twins, ascending.
        overload: None if it was not measured.
    """

    machine: str
    date: str
    compiled: bool
    signature_us: list[float]
    versions: dict[str, str] = field(default_factory=dict)
    runs: dict[str, list[Figures]] = field(default_factory=dict)
    catch_up: CatchUp | None = None
    sizes: list[Size] = field(default_factory=list)
    overload: Overload | None = None

    @classmethod
    def begin(cls) -> Self:
        """Returns empty results for this machine and day."""
        day = time.strftime("%Y-%m-%d")
        return cls(machine(), day, cores_are_compiled(), [seconds_per_check() * 1e6])

    def note_speed(self) -> None:
        """Times a signature check again: a shared machine's speed changes within a run."""
        self.signature_us.append(seconds_per_check() * 1e6)

    def add(self, workload: str, figures: Figures) -> None:
        """Adds a run. Of closed loops with equally many in flight, the fastest is kept."""
        runs = self.runs.setdefault(workload, [])
        same = self.closed(workload, figures.in_flight) if figures.offered is None else []
        if not same:
            runs.append(figures)
        elif figures.rate > same[0].rate:
            runs[runs.index(same[0])] = figures

    def add_size(self, size: Size) -> None:
        """Adds a run by the number of twins. Of those with equally many, the fastest is kept."""
        slowest_first = sorted([*self.sizes, size], key=lambda each: each.figures.rate)
        fastest = {each.twins: each for each in slowest_first}
        self.sizes = [fastest[twins] for twins in sorted(fastest)]

    def add_catch_up(self, rates: CatchUp) -> None:
        """Adds a run of catching up. Of each rate, the highest is kept."""
        self.catch_up = CatchUp(
            *map(max, astuple(rates), astuple(self.catch_up or rates), strict=False)
        )

    @classmethod
    def load(cls, file: Path) -> Self:
        """Reads what `save` wrote."""
        return TypeAdapter(cls).validate_json(file.read_bytes())

    def save(self, file: Path) -> None:
        """Writes the results and their ratios as JSON, with five significant digits."""
        text = json.dumps(asdict(self) | {"ratios": [asdict(each) for each in ratios(self)]})
        rounded = json.loads(text, parse_float=lambda number: float(f"{float(number):.5g}"))
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(rounded, indent=1) + "\n")

    @property
    def circumstances(self) -> str:
        """The day, the machine and the form of the code, in one line."""
        form = "compiled" if self.compiled else "interpreted"
        least, most = (f"{each(self.signature_us):.0f}" for each in (min, max))
        check = least if least == most else f"{least} to {most}"
        return f"{self.date}; {self.machine}, {form}; a signature check: {check} us"

    def closed(self, workload: str, in_flight: int | None = None) -> list[Figures]:
        """Returns a workload's closed loops: all, or those with so many in flight."""
        runs = (each for each in self.runs.get(workload, ()) if each.offered is None)
        return [each for each in runs if in_flight in (None, each.in_flight)]

    def open(self, workload: str) -> list[Figures]:
        """Returns a workload's open loops."""
        return [each for each in self.runs.get(workload, ()) if each.offered is not None]


@dataclass(frozen=True, slots=True)
class Ratio:
    """One measure with its goal.

    Attributes:
        measure: What is compared.
        value: None if a part of it was not measured.
        goal: The least value that is wanted, or with `at_most` the greatest.
        at_most: Whether less is better.
        over_best: The same against the best run of what it is compared with: with any client and
            number in flight, and for our own stream signed in groups as the SDK's calls are.
    """

    measure: str
    value: float | None
    goal: float
    at_most: bool = False
    over_best: float | None = None

    @property
    def met(self) -> bool:
        """Whether it was measured and reaches its goal."""
        if self.value is None:
            return False
        return self.value <= self.goal if self.at_most else self.value >= self.goal


def ratios(results: Results) -> list[Ratio]:
    """Returns the measures that have goals. Both sides have 256 in flight, unless it says so."""

    def rate(workload: str, in_flight: int | None = None) -> float:
        return max((each.rate for each in results.closed(workload, in_flight)), default=0)

    def alone(workload: str) -> float:
        return min((each.p50_ms for each in results.closed(workload, 1)), default=0)

    def over(other: str, measure: str, ours: float, goal: float) -> Ratio:
        best = max(rate(other), rate(f"{other}-lean"))
        value = _over(ours, rate(other, _IN_FLIGHT))
        return Ratio(measure, value, goal, over_best=_over(ours, best))

    def at_best(workload: str, label: str) -> Ratio:
        best = max(results.closed(workload), key=lambda each: each.rate, default=None)
        load = f", {best.in_flight:,} in flight" if best else ""
        return over("etcd", f"{label}{load}, over etcd with 256 puts", rate(workload), 1.0)

    stream, sdk, submit = (rate(each, _IN_FLIGHT) for each in ("stream", "sdk", "submit"))
    than_stream, than_best = _over(sdk, stream), _over(sdk, max(rate("stream"), rate("groups")))
    slower, than_lean = (_over(alone("submit"), alone(each)) for each in ("etcd", "etcd-lean"))
    return [
        over("cometbft", "one stream, 256 in flight, over CometBFT", stream, 1.0),
        over("etcd", "the same over etcd", stream, 0.45),
        at_best("groups", "signed in groups"),
        Ratio(
            "256 `twins.update` calls, in groups, over the singly signed stream",
            than_stream,
            0.8,
            over_best=than_best,
        ),
        over("etcd", "256 bare `Submit` calls, over etcd", submit, 0.2),
        Ratio("one client: median latency over etcd's", slower, 2.5, True, than_lean),
        at_best("fifty", "updates in transactions of 50"),
        *_growth(results.sizes),
        *_catching_up(results.catch_up),
    ]


def _growth(sizes: list[Size]) -> list[Ratio]:
    least, most = ({each.twins: each for each in sizes}.get(twins) for twins in _GOAL_TWINS)
    kept = most.figures.rate / least.figures.rate if least and most else None
    memory_mb = most.own_mb if most else None
    return [
        Ratio("rate at 1,000,000 twins over that at 10,000", kept, 0.8),
        Ratio("MB of a node there, without mapped files", memory_mb, 600, at_most=True),
    ]


def _catching_up(rates: CatchUp | None) -> list[Ratio]:
    return [
        Ratio("replay over the live rate", rates.replay / rates.live if rates else None, 3),
        Ratio("catch-up over the live rate", rates.from_leader / rates.live if rates else None, 3),
    ]


def _over(numerator: float, denominator: float) -> float | None:
    return numerator / denominator if numerator and denominator else None
