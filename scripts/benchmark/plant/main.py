"""Runs the probes of a wide plant, and prints the tables of the manual and the comparison."""

from collections.abc import Iterator, Sequence
from itertools import product
from pathlib import Path
from statistics import mean
from typing import Final

import click

from scripts.benchmark.plant.probes import CASES, PROBES
from scripts.benchmark.plant.shapes import AGES, SHAPES
from scripts.benchmark.targets.main import chosen, circumstances, compare
from scripts.benchmark.targets.rows import Comparison, Goal, Row, at_most, rounded
from scripts.benchmark.targets.sides import TREE, Side

_SENDERS: Final = {"batcher": "batcher", "mqtt": "MQTT", "outbox": "outbox, six at once"}
_ROLES: Final = ("client", "node", "mirror")
_BYTES: Final = {f"{role}_bytes": f"{role}, bytes" for role in _ROLES[1:]}
_COSTS: Final = {f"{role}_us": f"{role}, µs" for role in _ROLES} | _BYTES
_PEAKS: Final = {f"{role}_mb": f"{role}, MB" for role in _ROLES} | {"file_mb": "outbox's file, MB"}
_YEAR_HOURS: Final = 365 * 24
_WIDE: Final = "young.360.batcher."
_SIX: Final = "young.360.outbox."

_ALARMS: Final = (
    ("cost", "plain_us", "mirror's CPU for a {} sample without rules, µs", None),
    ("cost", "ruled_us", "with a rule on each twin, µs", None),
    ("cost", "added", "the share that the rules add", Goal(0.5, True, False)),
    ("cost", "delay_s", "from its samples until it has their alarms, s", None),
    ("cost", "delay_worst_s", "the longest, s", Goal(2, True, False)),
    ("late", "month_ms", "mirror's CPU for a late {} sample in a month, ms", None),
    ("late", "year_ms", "in a year, ms", None),
    ("late", "ratio", "the year's over the month's", Goal(1.2, True, False)),
)

_GOALS: Final = (
    Row(
        "goals", _WIDE + "mirror_bytes", "mirror's bytes for a wide sample", Goal(150, True, False)
    ),
    Row("goals", _WIDE + "node_bytes", "node's bytes for it"),
    Row("goals", _WIDE + "node_us", "node's CPU for it, µs", at_most(0.65)),
    Row("goals", _WIDE + "mirror_us", "mirror's CPU for it, µs", at_most(0.5)),
    Row("goals", _WIDE + "client_us", "batcher's CPU for it, µs", at_most(0.5)),
    Row("goals", _SIX + "client_us", "CPU of an outbox that waits for six readings, µs"),
    Row("goals", _SIX + "node_us", "node's CPU through it, µs"),
    Row(
        "goals",
        _SIX + "node_us",
        "the same beside the commit's wide sample",
        at_most(0.25),
        _WIDE + "node_us",
    ),
    Row("goals", _WIDE + "node_mb", "node's peak memory, MB", at_most(1.2)),
    Row("goals", _WIDE + "mirror_mb", "mirror's peak memory, MB", at_most(1.2)),
    Row(
        "private-cost",
        "node_us",
        "a reader's node's CPU for a private sample, beside the commit's public one, µs",
        at_most(0.02),
        _WIDE + "node_us",
        "goals",
    ),
    Row("private-cost", "idle_us", "what that node uses meanwhile without any sample, µs"),
    Row("private-cost", "other_us", "another member's node's CPU for a sample, µs"),
    Row("private-cost", "mirror_us", "a reader's mirror's, µs"),
    Row("private-cost", "client_us", "the batcher's, µs"),
    Row("private-cost", "reader_bytes", "lasting bytes at a reader", Goal(8, True, False)),
    Row("private-cost", "node_bytes", "of those, at its node"),
    Row("private-cost", "other_bytes", "at another member's node", Goal(0.3, True, False)),
    Row("private-cost", "watch_s", "from a reading to a reader's watch, s", Goal(2, True, False)),
    Row("private-cost", "watch_worst_s", "the longest, s"),
    Row("private-peak", "rate", "samples a second from columns", Goal(200_000, False, False)),
    Row("private-proof", "proof_kb", "proof of a month's total, KB", Goal(100, True, False)),
    Row("private-proof", "proof_s", "making and checking it, s", Goal(5, True, False)),
    Row("private-endurance", "delay_s", "until mirrors answer, at last, s", Goal(10, True, False)),
    Row("private-endurance", "delay_worst_s", "the longest, s"),
    Row("private-endurance", "ranking_s", "ranking all twins then, s"),
    Row("private-endurance", "peak_mb", "the largest process, MB", Goal(1_000, True, False)),
    Row("private-endurance", "growth", "its last quarter over its second", Goal(1.1, True, False)),
    *(
        Row(f"alarms-{probe}-{kind}", figure, title.format(kind), goal)
        for kind in ("public", "private")
        for probe, figure, title, goal in _ALARMS
    ),
)
"""They were set against release 1.1.0."""
_LEVELS: Final = {
    "node_mb": "memory of the owner's node, MB",
    "other_mb": "of another member's node, MB",
    "mirror_mb": "of the owner's mirror with its child, MB",
    "reader_mb": "of a reader's, MB",
    "client_mb": "of the batcher, MB",
    "open_files": "their open files",
    "threads": "their threads",
    "files": "files of samples at a reader",
    "files_mb": "their size, MB",
    "delay_s": "until mirrors answer, s",
}
_WEEKS: Final = tuple(
    row
    for name, title in _LEVELS.items()
    for row in (
        Row("weeks", name, title),
        Row("weeks", f"{name}_growth", "its last quarter over its second"),
    )
)
_DETAILS: Final = tuple(
    Row(case.shape, f"{age}.{case.hourly}.{kind}.{name}", f"{case.title}, {kind}, {age}: {title}")
    for case in CASES
    for kind, age, (name, title) in product(case.senders, AGES, (_COSTS | _PEAKS).items())
)


@click.command(context_settings={"show_default": True})
@click.option("--against", metavar="COMMIT", help="Run this commit in turns with the working tree.")
@click.option(
    "--only",
    type=lambda text: chosen(PROBES, text),
    metavar="PROBE,...",
    help=f"Of {', '.join(PROBES)}. With --against, by default those that have goals; and else all"
    " but the first and the last.",
)
@click.option("--rounds", default=1, type=click.IntRange(1), help="How often a probe runs.")
@click.option(
    "--scale", default=1.0, type=click.FloatRange(0.0001, 2), help="Multiplies the twins."
)
@click.option("--json", "file", type=Path, metavar="FILE", help="Write results here as they come.")
def main(
    against: str | None, only: Sequence[str] | None, rounds: int, scale: float, file: Path | None
) -> None:
    """Measures what a sample costs with 10,000 series and with 50,000 meters."""
    sides = [Side.of_commit(against), Side()] if against else [Side()]
    names = only or ([*dict.fromkeys(it.probe for it in _GOALS)] if against else [*PROBES][1:-1])
    rows = _GOALS + _DETAILS if against else _GOALS + _WEEKS
    comparison = Comparison(circumstances(), against, scale, rows=rows)
    try:
        compare([(name, PROBES[name]) for name in names] * rounds, sides, comparison, file)
    finally:
        _print(["plant", "sender", "age", *_COSTS.values()], _lines(comparison, _COSTS))
        _print(["plant", "sender", "age", *_PEAKS.values()], _lines(comparison, _PEAKS))
        _print(["plant", "sender", "age", "each node, GB a year", "mirror"], _years(comparison))


def _figure(comparison: Comparison, probe: str, name: str, factor: float = 1) -> str:
    values = comparison.values(probe, TREE, name)
    return rounded(mean(values) * factor) if values else ""


def _lines(comparison: Comparison, columns: dict[str, str]) -> Iterator[list[str]]:
    lines = [
        (case.title, _SENDERS[kind], age, case.shape, f"{age}.{case.hourly}.{kind}")
        for case in CASES
        for kind, age in product(case.senders, AGES)
    ]
    for name, age in product(SHAPES, AGES):
        title = f"{SHAPES[name].width:,} {name}"
        lines.append((title, "PostgreSQL's COPY", age, "copy", f"{name}.{age}"))
    for *labels, probe, prefix in lines:
        yield [*labels, *(_figure(comparison, probe, f"{prefix}.{name}") for name in columns)]


def _years(comparison: Comparison) -> Iterator[list[str]]:
    for case in CASES:
        billions = SHAPES[case.shape].width * case.hourly * _YEAR_HOURS / 1e9
        for kind in case.senders:
            names = (f"aged.{case.hourly}.{kind}.{name}" for name in _BYTES)
            sizes = (_figure(comparison, case.shape, name, billions) for name in names)
            yield [case.title, _SENDERS[kind], "aged", *sizes]


def _print(titles: list[str], lines: Iterator[list[str]]) -> None:
    """Prints the lines that have figures after their three labels."""
    if measured := [f"| {' | '.join(cells)} |" for cells in lines if any(cells[3:])]:
        rule = "|---|---|---|" + "--:|" * len(titles[3:])
        click.echo("\n".join(["", f"| {' | '.join(titles)} |", rule, *measured]))
