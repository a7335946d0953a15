"""Builds ahead of time what the first run would otherwise have to build."""

import click

from scripts.benchmark import ledgers
from scripts.benchmark.speed.main import TWINS, numbers
from scripts.benchmark.systems import cometbft


@click.command()
@click.option("--twins", default=TWINS, show_default=True, type=numbers, help="Sizes of ledgers.")
def main(twins: tuple[int, ...]) -> None:
    """Builds CometBFT and the large ledgers into the cache folder."""
    cometbft.provide()
    for count in twins:
        click.echo(ledgers.built(count).path)
