"""Turns saved results into tables and plots, and measures nothing."""

from pathlib import Path

import click
from pydantic import ValidationError

from scripts.benchmark.speed import plots, tables
from scripts.benchmark.speed.results import Results


@click.command()
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option("--plots", "folder", type=Path, metavar="FOLDER", help="Draw SVG files into it.")
def main(file: Path, folder: Path | None) -> None:
    """Prints the tables of a run that was saved with --json, and draws its plots."""
    try:
        results = Results.load(file)
    except ValidationError:
        raise click.ClickException(f"{file} is not what this version saves with --json") from None
    click.echo(tables.report(results))
    if folder:
        for drawn in plots.save(results, folder):
            click.echo(f"drew {drawn}", err=True)
