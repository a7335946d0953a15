"""Writes results as Markdown tables, which read well in a terminal too."""

from collections.abc import Sequence
from typing import Final

from scripts.benchmark.measuring import Figures
from scripts.benchmark.speed.results import Overload, Results, Size, ratios

_CPU_HEADS: Final = ("leader", "follower", "client")
_CPU_NOTE: Final = (
    "A closed loop sends a request whenever one is answered; an open loop offers a fixed rate.\n"
    "Leader, follower, client: CPU seconds for 1,000 updates."
)
_RATIOS_NOTE: Final = (
    '"Over" means divided by. "Over their best" divides by the best run of the other side instead,'
    "\nwith any client and any number in flight."
)
_STEADY: Final = 1.2
_UNSTEADY_NOTE: Final = (
    "This machine's speed changed during the run, as the signature check in the first line shows."
    "\nA ratio can be off by as much; more --rounds make that less likely."
)


def progress(workload: str, figures: Figures) -> str:
    """Returns one line about a run that has just ended."""
    load = (
        f"{figures.offered:,.0f} offered" if figures.offered else f"{figures.in_flight} in flight"
    )
    cpu = ", ".join(f"{role} {each:.3f}" for role, each in figures.cpu_seconds.items())
    return (
        f"{workload}, {load}: {figures.rate:,.0f} a second, p50 {figures.p50_ms:.1f} ms,"
        f" p99 {figures.p99_ms:.1f} ms; CPU s per 1,000: {cpu}; lag {figures.lag_seconds:.2f} s"
    )


def report(results: Results) -> str:
    """Returns a table for each part that was measured, and at the end the ratios."""
    parts = ["; ".join([results.circumstances, *results.versions.values()])]
    timing = ("a second", "p50, ms", "p99, ms", *_CPU_HEADS)
    closed_rows = [
        (name, f"{each.in_flight:,}", *_cells(each))
        for name in results.runs
        for each in results.closed(name)
    ]
    open_rows = [
        (name, f"{each.offered:,.0f}", *_cells(each))
        for name in results.runs
        for each in results.open(name)
    ]
    if closed_rows:
        parts += [_table(("closed loop", "in flight", *timing), closed_rows), _CPU_NOTE]
    if open_rows:
        parts.append(_table(("open loop", "offered", *timing), open_rows))
    if results.sizes:
        head = ("twins", "start, s", "resident, MB", "without files", "disk, MB", *timing)
        parts.append(_table(head, [_size_cells(each) for each in results.sizes]))
    if rates := results.catch_up:
        parts.append(
            f"Updates a second: {rates.live:,.0f} live. With a backlog of {rates.backlog:,}, a node"
            f" catches up at {rates.from_leader:,.0f} and replays its log at {rates.replay:,.0f}."
        )
    if results.overload:
        parts += _overload(results.overload)
    if any(each.value is not None for each in ratios(results)):
        parts += [_RATIOS_NOTE, _ratios(results)]
        if max(results.signature_us) > _STEADY * min(results.signature_us):
            parts.append(_UNSTEADY_NOTE)
    return "\n\n".join(parts)


def _cells(figures: Figures) -> list[str]:
    cpu = (f"{figures.cpu_seconds[role]:.3f}" for role in _CPU_HEADS)
    return [f"{figures.rate:,.0f}", f"{figures.p50_ms:,.1f}", f"{figures.p99_ms:,.1f}", *cpu]


def _size_cells(size: Size) -> list[str]:
    megabytes = (f"{each:,.0f}" for each in (size.resident_mb, size.own_mb, size.disk_mb))
    return [f"{size.twins:,}", f"{size.start_seconds:.1f}", *megabytes, *_cells(size.figures)]


def _ratios(results: Results) -> str:
    rows = [
        (
            each.measure,
            "not run" if each.value is None else f"{each.value:,.2f}",
            f"{'at most ' if each.at_most else ''}{each.goal:g}",
            "" if each.value is None else ("met" if each.met else "missed"),
            "" if each.over_best is None else f"{each.over_best:.2f}",
        )
        for each in ratios(results)
    ]
    return _table(("measure", "now", "goal", "", "over their best"), rows)


def _overload(run: Overload) -> list[str]:
    course = [
        [f"{number:,.0f}" for number in (one.until_seconds, one.committed, one.refused, one.p99_ms)]
        + [f"{one.resident_mb:,.0f}", f"{one.own_mb:,.0f}"]
        for one in run.intervals
    ]
    head = ("until, s", "committed", "refused", "p99, ms", "resident, MB", "without files")
    latencies = "; ".join(f"{each:,.0f}" for each in (run.p50_ms, run.p99_ms, run.max_ms))
    shares = "; ".join(f"{100 * run.committed / each:.0f} %" for each in (run.peak, run.peak_after))
    rows = [
        ("peak before; after, a second", f"{run.peak:,.0f}; {run.peak_after:,.0f}"),
        ("offered, a second", f"{run.offered:,.0f}"),
        ("committed, a second", f"{run.committed:,.0f}"),
        ("share of each peak (goal: 90 %)", shares),
        ("their latency: p50; p99; longest, ms", latencies),
        *((f"refused: {reason}", f"{count:,}") for reason, count in run.refusals.items()),
        ("refusals without a delay", f"{run.without_delay:,}"),
        ("mean delay of the others, ms", f"{run.delay_ms:,.0f}"),
        ("not read by the node within a second", f"{run.unsent:,}"),
        ("elections", str(run.elections)),
        ("recovery, s", f"{run.recovery_seconds:.1f}"),
    ]
    return [_table(head, course), _table(("overload", ""), rows)]


def _table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Returns a table whose first column is aligned left, and the others right."""
    first, *others = (max(3, *map(len, column)) for column in zip(head, *rows, strict=True))

    def line(cells: Sequence[str]) -> str:
        right = (cell.rjust(width) for cell, width in zip(cells[1:], others, strict=True))
        return f"| {' | '.join([cells[0].ljust(first), *right])} |"

    rule = ["-" * first, *("-" * (width - 1) + ":" for width in others)]
    return "\n".join(map(line, [head, rule, *rows]))
