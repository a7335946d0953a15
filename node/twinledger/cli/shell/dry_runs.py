"""Submits a transaction, and answers with what it did or, with `--dry-run`, what it would do."""

from collections.abc import Iterable, Iterator, Sequence

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.asking.options import submit
from twinledger.cli.shell.output import sentence
from twinledger.cli.shell.rendering import differences_text, event_lines
from twinledger.client import Ledger, Operation, Simulation, TransactionReceipt
from twinledger.core.ledger.escapes import twin_name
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


def write_answer(
    result: TransactionReceipt | Simulation,
    warnings: Sequence[str] = (),
    *,
    notes: Iterable[str] = (),
) -> Answer:
    """Returns what a transaction did, or what it would do. `notes` follow a receipt for people."""
    if isinstance(result, Simulation):
        return Answer(result, simulation_lines(result), warnings)
    return Answer(result, _receipt_lines(result, notes), warnings)


def _receipt_lines(receipt: TransactionReceipt, notes: Iterable[str]) -> Iterator[str]:
    yield from event_lines(receipt)
    yield f"in block {receipt.height}, transaction {receipt.transaction_id.hex()}"
    yield from map(sentence, notes)


def simulated_events(simulation: Simulation) -> list[str]:
    """Returns a line for each event that a transaction would cause."""
    lines = event_lines(simulation.receipt)
    return [f"would be {line.strip().removesuffix(', version 0')}" for line in lines]


def simulation_lines(simulation: Simulation) -> Iterator[str]:
    """Yields the effects that a transaction would have, and how each twin would differ."""
    yield from simulated_events(simulation)
    for twin_id, differences in simulation.differences.items():
        if differences:
            yield f"\n{printable(twin_name(twin_id))}"
            yield differences_text(differences, full=False)
    height = simulation.receipt.height - 1
    yield f"\nNothing was changed. This is one node's unproven answer at block {height}."
