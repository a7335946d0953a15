"""Runs every benchmark, one after the other, each in a process of its own."""

import subprocess
import sys
import time
from pathlib import Path
from typing import Final

import click

from scripts.benchmark.__main__ import COMMANDS

_MEASURE_NOTHING: Final = ("all", "prepare", "report")
_LONG: Final = ("steady", "memory")
_ARGUMENTS: Final = {
    "speed": "--twins=10000 --rounds=3 --json={folder}/speed.json",
    "targets": "--json={folder}/targets.json",
    "reads": "--json={folder}/reads.json",
    "overload": "--json={folder}/overload.json",
    "distance": "--nodes=4",
}
"""The arguments with which docs/benchmarks.md was measured, where they are not the defaults."""


@click.command()
@click.argument("folder", type=click.Path(file_okay=False, resolve_path=True, path_type=Path))
def main(folder: Path) -> None:
    """Runs all benchmarks but `steady` and `memory`, and writes the output of each into FOLDER."""
    folder.mkdir(parents=True, exist_ok=True)
    failed = []
    for name in (name for name in COMMANDS if name not in (*_MEASURE_NOTHING, *_LONG)):
        arguments = [each.format(folder=folder) for each in _ARGUMENTS.get(name, "").split()]
        started, file = time.monotonic(), folder / f"{name}.txt"
        with file.open("w") as output:
            command = [sys.executable, "-m", "scripts.benchmark", name, *arguments]
            with subprocess.Popen(command, stdout=output, stderr=output) as benchmark:  # noqa: S603
                try:
                    if benchmark.wait():
                        failed.append(name)
                finally:  # not killed, so that it stops its nodes
                    benchmark.terminate()
                    benchmark.wait()
        click.echo(f"{name}: {time.monotonic() - started:.0f} s, in {file}")
    if failed:
        raise click.ClickException(f"these failed: {', '.join(failed)}")
