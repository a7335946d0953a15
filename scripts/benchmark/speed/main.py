"""Runs the comparison: one system after the other, each workload in closed and then open loops."""

import asyncio
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any, Final

import click

from scripts.benchmark.load import Load, Workload
from scripts.benchmark.measuring import Servers, measure
from scripts.benchmark.speed import catch_up, growth, tables
from scripts.benchmark.speed.results import Results
from scripts.benchmark.speed.workloads import KINDS
from scripts.benchmark.systems import cometbft, etcd, ledger

TWINS: Final = "10000,100000"
_OTHERS: Final = {"etcd": (1, 256), "etcd-lean": (1, 256, 1024), "cometbft": (1, 256, 2048)}
"""The workloads of the other systems, and their requests in flight."""
PARTS: Final = (*_OTHERS, *KINDS, "catch-up", "growth")

_IN_OPEN_LOOPS: Final = (*_OTHERS, "stream", "submit")
_OPEN_PERCENT: Final = (20, 50, 75, 90, 120)
_UPDATES_IN_FLIGHT_MAX: Final = 2_048


@dataclass(frozen=True, slots=True)
class Plan:
    """The requested runs; see the options of `main`."""

    only: tuple[str, ...]
    in_flight: tuple[int, ...]
    open_loop: tuple[int, ...]
    twins: tuple[int, ...]
    seconds: float
    warm_up: float
    profile: Path | None

    def wants(self, *parts: str) -> bool:
        """Returns whether any of these parts is to be run."""
        return not self.only or any(part in self.only for part in parts)

    def open_percent(self, workload: str) -> tuple[int, ...]:
        """Returns the rates of a workload's open loops, in percent of its best closed loop."""
        by_default = not self.only and workload in _IN_OPEN_LOOPS
        return self.open_loop or (_OPEN_PERCENT if by_default else ())

    def profile_of(self, run: str) -> Path | None:
        """Returns the start of the names of a run's profiles; None if none are wanted."""
        return self.profile / run if self.profile else None


def numbers(text: str) -> tuple[int, ...]:
    """Returns the positive numbers of an option such as 1,16,256.

    Raises:
        ValueError: it holds something else.
    """
    values = [each.strip() for each in text.split(",") if each]
    if not all(each.isdecimal() and int(each) for each in values):
        raise ValueError("expected positive whole numbers, such as 1,16,256")
    return tuple(map(int, values))


def _parts(text: str) -> tuple[str, ...]:
    names = tuple(filter(None, text.split(",")))
    if unknown := [name for name in names if name not in PARTS]:
        raise ValueError(f"there is no {unknown[0]}; there are {', '.join(PARTS)}")
    return names


def _list_option[Function: Callable[..., Any]](
    name: str, default: str, text: str
) -> Callable[[Function], Function]:
    return click.option(
        name, default=default, type=numbers, metavar="N,...", show_default=bool(default), help=text
    )


@click.command()
@click.option("--only", default="", type=_parts, metavar="PART,...", help=f"Of {', '.join(PARTS)}.")
@_list_option("--in-flight", "", "Closed loops with so many in flight, not each workload's own.")
@_list_option("--open-loop", "", "Open loops at so many percent of the best closed loop's rate.")
@_list_option("--twins", TWINS, "The sizes of the ledgers of the part `growth`.")
@click.option("--seconds", default=3.0, show_default=True, help="How long each run sends.")
@click.option("--warm-up", default=1.0, show_default=True, help="Seconds before a closed loop.")
@click.option(
    "--rounds",
    default=1,
    type=click.IntRange(1),
    help="Go through all systems so often, and keep the best of each closed loop.",
)
@click.option("--profile", type=Path, metavar="FOLDER", help="Sample our stacks into this folder.")
@click.option("--json", "file", type=Path, metavar="FILE", help="Also write the results here.")
def main(file: Path | None, rounds: int, **options: Any) -> None:
    """Compares this ledger with etcd and CometBFT, and prints the ratios beside their goals."""
    plan, results = Plan(**options), Results.begin()
    click.echo(results.circumstances, err=True)
    try:
        for _, system in product(range(rounds), (_etcd, _cometbft, _ledger, _catch_up, _growth)):
            with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
                asyncio.run(system(Path(folder), plan, results))
    finally:  # a failure in the last minute must not lose the others
        if file:
            results.save(file)
    if not (results.runs or results.catch_up or results.sizes):
        raise click.ClickException("nothing was measured")
    if len(plan.only) != 1:
        click.echo(f"\n{tables.report(results)}")


async def _etcd(folder: Path, plan: Plan, results: Results) -> None:
    if not plan.wants("etcd", "etcd-lean"):
        return
    if not etcd.installed():
        click.echo("etcd is left out: it is not installed (on Debian: etcd-server).", err=True)
        return
    results.versions["etcd"] = etcd.version()
    async with etcd.cluster(folder) as (address, servers):
        for name, client in (("etcd", etcd.puts), ("etcd-lean", etcd.lean_puts)):
            if plan.wants(name):
                async with client(address) as workload:
                    await _run(name, workload, servers, plan, results)


async def _cometbft(folder: Path, plan: Plan, results: Results) -> None:
    if not plan.wants("cometbft"):
        return
    if not cometbft.provide():
        click.echo("CometBFT is left out: Go is not installed, or could not build it.", err=True)
        return
    results.versions["cometbft"] = f"CometBFT {cometbft.VERSION}"
    async with (
        cometbft.cluster(folder) as (address, servers),
        cometbft.transactions(address) as workload,
    ):
        await _run("cometbft", workload, servers, plan, results)


async def _ledger(folder: Path, plan: Plan, results: Results) -> None:
    for name in filter(plan.wants, KINDS):
        async with ledger.consortium(folder / name) as nodes:
            await _run(name, KINDS[name].on(nodes), nodes.servers, plan, results)


async def _run(
    name: str, workload: Workload, servers: Servers, plan: Plan, results: Results
) -> None:
    """Runs a workload's closed loops, and in the first round its open loops."""
    kind, is_first_round = KINDS.get(name), name not in results.runs
    each = kind.updates_each if kind else 1

    async def run(load: Load, profile: Path | None = None) -> None:
        figures = await measure(
            workload, load, plan.warm_up, servers, updates_each=each, profile=profile
        )
        results.add(name, figures)
        results.note_speed()
        click.echo(tables.progress(name, figures))

    for wanted in plan.in_flight or (kind.in_flight if kind else _OTHERS[name]):
        in_flight = wanted if each == 1 else min(wanted, _UPDATES_IN_FLIGHT_MAX // each)
        profile = plan.profile_of(f"{name}-{in_flight}") if kind else None
        await run(Load(in_flight, plan.seconds), profile)
    best = max(results.closed(name), key=lambda figures: figures.rate)
    for percent in plan.open_percent(name) if is_first_round else ():
        await run(Load(2 * best.in_flight, plan.seconds, best.rate / each * percent / 100))


async def _catch_up(folder: Path, plan: Plan, results: Results) -> None:
    if plan.wants("catch-up"):
        rates = await catch_up.measure(folder, plan.seconds, plan.warm_up)
        results.add_catch_up(rates)
        click.echo(
            f"catch-up: {rates.from_leader:,.0f} a second, replay {rates.replay:,.0f},"
            f" live {rates.live:,.0f}"
        )


async def _growth(folder: Path, plan: Plan, results: Results) -> None:
    """Runs three times as long as other workloads, because the caches must fill first."""
    for twins in sorted(plan.twins) if plan.wants("growth") else ():
        profile, times = plan.profile_of(f"growth-{twins}"), (3 * plan.seconds, 3 * plan.warm_up)
        size = await growth.measure(folder / str(twins), twins, *times, profile)
        results.add_size(size)
        click.echo(
            f"{tables.progress(f'{twins:,} twins', size.figures)};"
            f" start {size.start_seconds:.1f} s;"
            f" {size.resident_mb:.0f} MB, without files {size.own_mb:.0f}"
        )
