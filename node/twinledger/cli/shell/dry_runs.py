"""Submits a transaction and prints what it did or, with `--dry-run`, what it would do."""

from collections.abc import Sequence

import click

from twinledger.cli.shell.asking.options import submit
from twinledger.cli.shell.output import (
    print_json,
    print_sentence,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.rendering import event_lines, print_differences
from twinledger.client import Ledger, Operation, Simulation, TransactionReceipt
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import printable

dry_run_option = click.option(
    "--dry-run",
    is_flag=True,
    help="Change nothing; ask a node what would change, or why it would be refused.",
)


async def submit_or_simulate(
    ledger: Ledger, changes: Sequence[Operation], *, dry_run: bool
) -> TransactionReceipt | Simulation:
    """Submits a transaction or, in a dry run, asks what it would do."""
    if dry_run:
        return await ledger.simulate(*changes)
    return await submit(ledger, *changes)


def print_result(
    result: TransactionReceipt | Simulation, warnings: Sequence[str], *, notes: Sequence[str] = ()
) -> None:
    """Prints what a transaction did, or what it would do. `notes` follow a receipt for people."""
    if isinstance(result, Simulation):
        print_simulation(result, warnings)
    elif wants_json():
        print_json(result.to_json() | warnings_json(warnings))
    else:
        for line in event_lines(result):
            click.echo(line)
        click.echo(f"in block {result.height}, transaction {result.transaction_id.hex()}")
        for note in notes:
            print_sentence(note)
        print_warnings(warnings)


def simulated_events(simulation: Simulation) -> list[str]:
    """Returns a line for each event that a transaction would cause."""
    lines = event_lines(simulation.receipt)
    return [f"would be {line.strip().removesuffix(', version 0')}" for line in lines]


def print_simulation(simulation: Simulation, warnings: Sequence[str]) -> None:
    """Prints the effects that a transaction would have, and how each twin would differ."""
    if wants_json():
        print_json(to_json(simulation) | warnings_json(warnings))
        return
    for line in simulated_events(simulation):
        click.echo(line)
    for twin_id, differences in simulation.differences.items():
        if differences:
            click.echo(f"\n{printable(twin_name(twin_id))}")
            print_differences(differences, full=False)
    height = simulation.receipt.height - 1
    click.echo(f"\nNothing was changed. This is one node's unproven answer at block {height}.")
    print_warnings(warnings)
