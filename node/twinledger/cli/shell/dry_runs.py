"""`--dry-run`: shows what a transaction would do, instead of submitting it."""

from collections.abc import Sequence

import click

from twinledger.cli.shell.options import Command
from twinledger.cli.shell.output import print_json, print_warnings, warnings_json
from twinledger.cli.shell.rendering import event_lines, print_differences
from twinledger.client import Simulation
from twinledger.ledger.json_form import to_json
from twinledger.ledger.untrusted import printable


def dry_run_option(command: Command) -> Command:
    """Adds `--dry-run`."""
    option = click.option(
        "--dry-run",
        is_flag=True,
        help="Change nothing; ask a node what would change, or why it would be refused.",
    )
    return option(command)


def print_simulation(simulation: Simulation, warnings: Sequence[str], *, as_json: bool) -> None:
    """Prints the effects that a transaction would have, and how each twin would differ."""
    if as_json:
        print_json(to_json(simulation) | warnings_json(warnings))
        return
    for line in event_lines(simulation.receipt):
        click.echo(f"would be {line.strip().removesuffix(', version 0')}")
    for twin_id, differences in simulation.differences.items():
        if differences:
            click.echo(f"\n{printable(twin_id)}")
            print_differences(differences, full=False)
    height = simulation.receipt.height - 1
    click.echo(f"\nNothing was changed. This is one node's unproven answer at block {height}.")
    print_warnings(warnings)
