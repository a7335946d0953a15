"""Runs both measurements of hostile input."""

import click

from scripts.benchmark.hostile import blocks, loop

PARTS = {"blocks": blocks.main, "loop": loop.main}


@click.command()
@click.argument("parts", nargs=-1, type=click.Choice(list(PARTS)))
@click.pass_context
def main(context: click.Context, parts: tuple[str, ...]) -> None:
    """Measures how long the worst permitted blocks and calls hold up a node."""
    for part in parts or PARTS:
        context.invoke(PARTS[part])
