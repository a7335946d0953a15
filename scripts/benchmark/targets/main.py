"""Runs each probe for the commit and for the working tree, round after round."""

import os
import time
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final

import click

from scripts.benchmark.machine import machine
from scripts.benchmark.targets.probes import PROBES, Probe, Scale
from scripts.benchmark.targets.rows import Comparison
from scripts.benchmark.targets.sides import Side, WorkerFailed
from twinledger.compiled import FORM

_LONG: Final = ", ".join(name for name, probe in PROBES.items() if probe.is_long)


def chosen(probes: Collection[str], text: str) -> tuple[str, ...]:
    """Returns the probes that an option names, in full or by their first word."""
    wanted = [word for word in text.split(",") if word]
    for word in wanted:
        if not any(word in (name, name.partition("-")[0]) for name in probes):
            raise ValueError(f"there is no {word}; there are {', '.join(probes)}")
    return tuple(
        name for name in probes if not wanted or {name, name.partition("-")[0]} & {*wanted}
    )


@click.command(context_settings={"show_default": True})
@click.option("--against", metavar="COMMIT", help="Run this commit in turns with the working tree.")
@click.option(
    "--only",
    default="",
    type=lambda text: chosen(PROBES, text),
    metavar="PROBE,...",
    help=f"Of {', '.join(PROBES)}.",
)
@click.option("--rounds", default=3, type=click.IntRange(1), help="How often a probe runs.")
@click.option("--long-rounds", default=1, type=click.IntRange(1), help=f"The same for {_LONG}.")
@click.option(
    "--scale", default=1.0, type=click.FloatRange(0.001, 2), help="Multiplies sizes and times."
)
@click.option("--prepare", is_flag=True, help="Only compile the commit and build the ledgers.")
@click.option("--json", "file", type=Path, metavar="FILE", help="Write results here as they come.")
def main(against: str | None, only: tuple[str, ...], scale: float, **options: Any) -> None:
    """Measures ageing, growth, reads, writes and idling, and prints them beside their goals."""
    sides = [Side.of_commit(against), Side()] if against else [Side()]
    _build_ledgers(sides, only, Scale(scale))
    if options["prepare"]:
        return
    names = schedule(only, options["rounds"], options["long_rounds"])
    comparison = Comparison(circumstances(), against, scale)
    compare([(name, PROBES[name]) for name in names], sides, comparison, options["file"])


def circumstances() -> str:
    """Returns the day, the machine and the form of the code."""
    return f"{time.strftime('%Y-%m-%d')}, {machine()}, {FORM}"


def compare(
    probes: Sequence[tuple[str, Probe]],
    sides: Sequence[Side],
    comparison: Comparison,
    file: Path | None,
) -> None:
    """Runs probes in their order, and prints the table. Raises at the end if any has failed."""
    failed = set()
    try:
        for name, probe in probes:
            try:
                _measure(name, probe.turns, sides, comparison)
            except WorkerFailed as failure:  # the other probes are worth their time all the same
                click.echo(f"{name}: {failure.message}", err=True)
                failed.add(name)
            if file:
                comparison.save(file)
    finally:
        click.echo(comparison.table())
    if failed:
        raise click.ClickException(f"these failed: {', '.join(sorted(failed))}")


def schedule(names: Sequence[str], rounds: int, long_rounds: int) -> list[str]:
    """Returns the probes in the order of their runs. The first round gives every row a figure."""
    return [
        name
        for number in range(max(rounds, long_rounds))
        for name in names
        if number < (long_rounds if PROBES[name].is_long else rounds)
    ]


def _measure(name: str, count: int, sides: Sequence[Side], comparison: Comparison) -> None:
    started = time.monotonic()
    number, runs = len(comparison.rounds.get(name, ())) // count + 1, []
    with ExitStack() as stack:
        workers = [
            (side, stack.enter_context(closing(side.turns(count, "probe", name, comparison.scale))))
            for side in (sides if number % 2 else sides[::-1])
        ]
        for _ in range(count):
            runs.append({side.name: next(answers) for side, answers in workers})
            workers.reverse()  # so that neither side is always the one after a pause
    comparison.rounds.setdefault(name, []).extend(runs)
    heading = f"{name}, round {number}: {time.monotonic() - started:.0f} s"
    click.echo("\n".join([heading, *comparison.lines([name])]), err=True)


def _build_ledgers(sides: Sequence[Side], names: Sequence[str], scale: Scale) -> None:
    """Builds the ledgers that the cache lacks, all sizes at once, before anything is timed."""
    ages = defaultdict[int, set[int]](set)
    for twins, age in (each for name in names for each in PROBES[name].cached):
        ages[scale.twins(twins)].add(scale.count(age))
    with ExitStack() as stack:
        workers = [
            (side, stack.enter_context(side.working("build", twins, *ages[twins])))
            for side in sides
            for twins in ages
        ]
        for side, worker in workers:
            side.answer_of(worker)
    os.sync()
