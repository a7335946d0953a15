"""Runs workloads and prints their figures."""

import asyncio
import tempfile
from pathlib import Path

import click

from scripts.benchmark.load import VALUE_BYTES, Load, calls
from scripts.benchmark.measuring import Figures, measure
from scripts.benchmark.systems import etcd, ledger

NAMES = ("etcd", "stream", "sdk", "submit", "fifty", "hot")


@click.command()
@click.option("--only", default=",".join(NAMES), show_default=True, help="The workloads.")
@click.option("--in-flight", default="256", show_default=True, help="One run for each number.")
@click.option("--seconds", default=3.0, show_default=True, help="How long each run is measured.")
@click.option("--warm-up", default=1.0, show_default=True, help="Seconds before that.")
@click.option("--profile", type=Path, metavar="FOLDER", help="Sample the stacks into a folder.")
def main(only: str, in_flight: str, seconds: float, warm_up: float, profile: Path | None) -> None:
    """Drives three nodes of this ledger, and of etcd, with the same load."""
    loads = [Load(int(each), seconds) for each in in_flight.split(",")]
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        asyncio.run(_measure(Path(folder), only.split(","), loads, warm_up, profile))


async def _measure(
    folder: Path, names: list[str], loads: list[Load], warm_up: float, profile: Path | None
) -> None:
    if "etcd" in names:
        names.remove("etcd")
        async with etcd.cluster(folder / "etcd") as (puts, servers):
            for load in loads:
                _print("etcd", await measure(puts, load, warm_up, servers))
    if not names:
        return
    async with ledger.consortium(folder / "ledger") as nodes:
        client, value = nodes.client, bytes(VALUE_BYTES)
        workloads = {
            "stream": ledger.streamed(client),
            "sdk": lambda _: calls(
                lambda n: client.twins.update(ledger.twin_name(n), set={"value": value})
            ),
            "submit": ledger.submitted(client),
            "fifty": ledger.streamed(client, ledger.updates(client, each=50)),
            "hot": ledger.streamed(client, ledger.updates(client, twins=1)),
        }
        for name in names:
            each = 50 if name == "fifty" else 1
            for load in loads:
                figures = await measure(
                    workloads[name],
                    Load(min(load.in_flight, 2_000 // each), load.seconds),
                    warm_up,
                    nodes.servers,
                    updates_each=each,
                    profile=profile and profile / f"{name}-{load.in_flight}",
                )
                _print(name, figures)


def _print(name: str, figures: Figures) -> None:
    cpu = ", ".join(f"{role} {each:.3f}" for role, each in figures.cpu_seconds.items())
    click.echo(
        f"{name}, {figures.in_flight} in flight: {figures.rate:,.0f} a second,"
        f" p50 {figures.p50_ms:.1f} ms, p99 {figures.p99_ms:.1f} ms; CPU s per 1,000: {cpu}"
    )
