"""`twinledger sim`: consensus in a simulated world."""

import sys
import time
from collections.abc import Callable, Iterator

import click

from twinledger.cli.shell.answers import Answer, show
from twinledger.cli.shell.examples import exampled_command
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.simulation import InvariantBroken, Result, run


@exampled_command(
    example="""
twinledger sim --seed 7
twinledger sim --seed 1 --minutes 5 --json
""",
)
@click.option(
    "--seed",
    type=click.IntRange(min=0),
    default=1,
    show_default=True,
    help="The same seed gives the same run.",
)
@click.option(
    "--nodes",
    type=click.IntRange(1, 15),
    default=5,
    show_default=True,
    help="How many nodes to simulate.",
)
@click.option(
    "--events",
    type=click.IntRange(min=1),
    default=5_000,
    show_default=True,
    help="How many events a run has.",
)
@click.option(
    "--minutes",
    type=click.FloatRange(min=0, min_open=True),
    help="Continue with the following seeds for this long.",
)
def sim(seed: int, nodes: int, events: int, minutes: float | None) -> None:
    """Tests how nodes reach agreement, in a simulation full of faults.

    Simulated nodes crash, lose messages and suffer disk faults. A seed, any number, determines the
    whole run. Prints a line for each seed; exits 1 at the first that breaks a guarantee, with the
    details needed to replay it.

    It simulates no twin. To see what a change would do, add --dry-run to its command (in Python,
    `ledger.simulate`).
    """
    for number in _seeds(seed, minutes):
        result = _run(number, nodes, events)
        show(Answer(result, result.line()), one_line=True)


def _seeds(first: int, minutes: float | None) -> Iterator[int]:
    ends_at = time.monotonic() + (minutes or 0) * 60
    yield first
    while time.monotonic() < ends_at:
        first += 1
        yield first


def _run(seed: int, nodes: int, events: int) -> Result:
    try:
        return run(seed, nodes, events, progress=_progress(seed, events))
    except InvariantBroken as error:
        raise LedgerError(Code.INTERNAL, f"seed {seed}: {error}") from error


def _progress(seed: int, events: int) -> Callable[[int], None] | None:
    """Returns a callback that displays a run's progress, or None without a terminal."""
    if not sys.stderr.isatty():
        return None
    return lambda done: click.echo(
        f"seed {seed}: {done:,} of {events:,} events\r", err=True, nl=False
    )
