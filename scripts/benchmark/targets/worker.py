"""The process that measures or builds one thing for one side. It prints its answer as JSON."""

import json
import sys
import tempfile
from importlib import import_module
from pathlib import Path

import click

from scripts.benchmark import ledgers
from scripts.benchmark.__main__ import interrupt_on_termination
from scripts.benchmark.machine import seconds_per_check
from scripts.benchmark.targets.probes import PROBES, Scale
from twinledger.compiled import FORM


@click.group()
@click.option("--sources", type=Path, help="The folder from which all of twinledger must come.")
def main(sources: Path | None) -> None:
    """Checks that no package of the working tree stands in for one that a commit lacks."""
    for name, module in sys.modules.items() if sources else ():
        file = getattr(module, "__file__", None)
        if name.startswith("twinledger.") and file and sources not in Path(file).parents:
            raise click.ClickException(f"the benchmark needs {name}, which is not in {sources}")


@main.command()
def form() -> None:
    """Answers whether the cores run compiled."""
    click.echo(json.dumps(FORM))


@main.command()
@click.argument("twins", type=int)
@click.argument("ages", type=int, nargs=-1)
def build(twins: int, ages: tuple[int, ...]) -> None:
    """Builds the ledgers of one size, and answers with their folders."""
    click.echo(json.dumps([str(ledgers.built(twins, age).path) for age in sorted(ages)]))


@main.command()
@click.argument("name")
@click.argument("scale", type=float)
def probe(name: str, scale: float) -> None:
    """Answers with a probe's figures, and with the machine's speed just after it."""
    probes = PROBES if name in PROBES else import_module("scripts.benchmark.plant.probes").PROBES
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        figures = probes[name].measure(Path(folder), Scale(scale))
    click.echo(json.dumps(figures | {"signature_us": seconds_per_check() * 1e6}))


if __name__ == "__main__":
    interrupt_on_termination()
    main()
