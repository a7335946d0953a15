"""Runs the parts of the mirror's benchmark, each on an empty database, and prints the results."""

import secrets
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import click
import psycopg

from scripts.benchmark.machine import machine

from . import (
    aged_plant,
    evidence,
    flood,
    graphs,
    old_samples,
    pages,
    past,
    questions,
    replay,
    triggers,
    writes,
)
from .parts import Figure, Setting

PARTS: dict[str, Callable[[Setting], Iterable[Figure]]] = {
    "replay": replay.measure,
    "questions": questions.measure,
    "pages": pages.measure,
    "old-samples": old_samples.measure,
    "graphs": graphs.measure,
    "past": past.measure,
    "evidence": evidence.measure,
    "aged-plant": aged_plant.measure,
    "triggers": triggers.measure,
    "writes": writes.measure,
    "flood": flood.measure,
}


@contextmanager
def _empty_database(server: str | None, folder: Path) -> Iterator[str]:
    """Yields a new file, or a new schema on a server, which is dropped afterwards."""
    if server is None:
        yield str(folder / "mirror.sqlite")
        return
    name = f"bench_{secrets.token_hex(4)}"
    with psycopg.connect(server, autocommit=True) as connection:
        connection.execute(f"CREATE SCHEMA {name}")
        try:
            yield f"{server}{'&' if '?' in server else '?'}options=-csearch_path%3D{name}"
        finally:
            connection.execute(f"DROP SCHEMA {name} CASCADE")


@click.command()
@click.argument("parts", nargs=-1, type=click.Choice(list(PARTS)))
@click.option(
    "--size",
    type=click.FloatRange(0, min_open=True),
    default=1.0,
    show_default=True,
    help="The share of the full size.",
)
@click.option("--database", metavar="URL", help="A PostgreSQL database, instead of SQLite.")
def main(parts: tuple[str, ...], size: float, database: str | None) -> None:
    """Measures a mirror: all parts, or the named ones."""
    click.echo(f"{machine()}; {'PostgreSQL' if database else 'SQLite'}")
    for part in parts or PARTS:
        with (
            tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder,
            _empty_database(database, Path(folder)) as url,
        ):
            for figure in PARTS[part](Setting(url, Path(folder), size)):
                goal = f" (goal: {figure.goal})" if figure.goal else ""
                click.echo(f"{figure.name}: {figure.value:,.2f} {figure.unit}{goal}")
