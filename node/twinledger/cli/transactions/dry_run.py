"""`tx submit --dry-run`: asks a node what each line would do."""

import io
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import Final

import click

from twinledger.cli.shell.dry_runs import print_simulation, simulated_events
from twinledger.cli.shell.failures import error_json
from twinledger.cli.shell.output import print_json_line, print_warnings, wants_json, warnings_json
from twinledger.cli.shell.rendering import read_warnings
from twinledger.cli.transactions.lines import Line, groups_of
from twinledger.cli.transactions.report import print_failure
from twinledger.cli.transactions.screening import Screening
from twinledger.client import Ledger, LedgerError, Operation, Rejected, Simulation
from twinledger.client.internal.connection import rejected
from twinledger.core.ledger.json_form import to_json
from twinledger.system.rpc import RETRYABLE

_CREATIONS_BYTES_MAX: Final = 32 * 2**20
"""How much is remembered of the twins that earlier lines would create."""
_OVERHEAD_BYTES: Final = 1024
"""About what Python needs for an operation besides its bytes."""
_TWIN_FIELDS: Final = ("twin_id", "source_id", "target_id", "successor_id")


async def simulate_lines(ledger: Ledger, file: io.BufferedIOBase, *, check_first: bool) -> bool:
    """Prints what each line would do; returns whether all would take effect.

    A single line is printed in full, like the dry run of any other command.

    Raises:
        LedgerError: A line is invalid or would disclose a private value; the only line would fail.
    """
    screening = Screening(ledger, is_dry_run=True)
    if check_first:
        await screening.check_file(file)
    lines = _screened(file, screening)
    first, second = await anext(lines, None), await anext(lines, None)
    if first is None:
        raise click.UsageError("--dry-run needs a transaction, and there is none")
    if second is None:
        print_simulation(await ledger.simulate(*first.operations), read_warnings(first.operations))
        return True
    trial = _Trial(ledger)
    await trial.add(first)
    await trial.add(second)
    async for line in lines:
        await trial.add(line)
    trial.print_summary()
    return not trial.failed


async def _screened(file: io.BufferedIOBase, screening: Screening) -> AsyncIterator[Line]:
    async for (line,) in groups_of(file, 1):
        await screening.check(line.operations, line.number)
        yield line


class _Trial:
    """Simulates lines one by one. A line finds the twins that earlier lines would create."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._creations: dict[str, Operation] = {}
        self._creations_bytes = 0
        self._warned: set[str] = set()
        self.done = 0
        self.failed = 0

    async def add(self, line: Line) -> None:
        """Prints what a line would do, or why it would fail."""
        simulation, error = None, None
        try:
            simulation = await self._simulate(line.operations)
        except LedgerError as refusal:
            if refusal.code in RETRYABLE:  # that says nothing about the line
                raise
            error = refusal
        self.done += error is None
        self.failed += error is not None
        warnings = read_warnings(line.operations)
        self._warned.update(warnings)
        if wants_json():
            outcome = {"simulation": to_json(simulation), "error": error and error_json(error)}
            print_json_line({"line": line.number, **outcome, **warnings_json(warnings)})
        elif simulation is not None:
            click.echo(f"line {line.number}: {'; '.join(simulated_events(simulation))}")
        elif error is not None:
            print_failure(line, error)

    async def _simulate(self, transaction: Sequence[Operation]) -> Simulation:
        named = {twin_id for each in transaction for twin_id in _twins_named(each)}
        created = [self._creations[each] for each in sorted(named) if each in self._creations]
        try:
            simulation = await self._ledger.simulate(*created, *transaction)
        except Rejected as error:
            position = max(0, (error.receipt.failed_operation or 0) - len(created))
            raise rejected(replace(error.receipt, failed_operation=position)) from error
        for each in transaction:
            if each.HasField("create_twin") and self._creations_bytes < _CREATIONS_BYTES_MAX:
                self._creations[each.create_twin.twin_id] = each
                self._creations_bytes += each.ByteSize() + _OVERHEAD_BYTES
        own_events = simulation.receipt.events[len(created) :]
        return replace(simulation, receipt=replace(simulation.receipt, events=own_events))

    def print_summary(self) -> None:
        """Prints the counts, and what a dry run cannot show."""
        if not wants_json():
            click.echo(f"{self.done} would be done, {self.failed} would fail. Nothing was changed.")
            click.echo(
                "These are one node's unproven answers. Of earlier lines, each line saw only the"
                " twins that they create."
            )
            print_warnings(sorted(self._warned))
        if self._creations_bytes >= _CREATIONS_BYTES_MAX:
            print_warnings([f"lines saw only the first {len(self._creations):,} new twins."])


def _twins_named(operation: Operation) -> list[str]:
    content = getattr(operation, operation.WhichOneof("kind") or "")
    return [getattr(content, name) for name in _TWIN_FIELDS if hasattr(content, name)]
