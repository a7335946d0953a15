"""`tx submit --dry-run`: asks a node what each line would do."""

import io
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import Final

import click

from twinledger.cli.shell.answers import narrate, show
from twinledger.cli.shell.dry_runs import simulated_events, write_answer
from twinledger.cli.shell.failures import error_json
from twinledger.cli.shell.output import print_warnings, warning_lines
from twinledger.cli.shell.rendering import read_warnings
from twinledger.cli.transactions.lines import Line, check_file, groups_of
from twinledger.cli.transactions.report import failure_lines, line_answer
from twinledger.client import Ledger, LedgerError, Operation, Rejected, Screening, Simulation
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
    screening = ledger.screening(dry_run=True)
    if check_first:
        await check_file(screening, file)
    lines = _screened(file, screening)
    first = await anext(lines, None)
    second = await anext(lines, None)
    if first is None:
        raise click.UsageError("--dry-run needs a transaction, and there is none")
    if second is None:
        simulation = await ledger.simulate(*first.operations)
        show(write_answer(simulation, read_warnings(first.operations)))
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
        if error is None:
            self.done += 1
        else:
            self.failed += 1
        warnings = read_warnings(line.operations)
        self._warned.update(warnings)
        record = {
            "line": line.number,
            "simulation": simulation,
            "error": error and error_json(error),
        }
        text = []
        if simulation is not None:
            text.append(f"line {line.number}: {'; '.join(simulated_events(simulation))}")
        show(line_answer(record, text, failure_lines(line, error), warnings), one_line=True)

    async def _simulate(self, transaction: Sequence[Operation]) -> Simulation:
        named = {twin_id for operation in transaction for twin_id in _twins_named(operation)}
        created = [self._creations[twin_id] for twin_id in sorted(named & self._creations.keys())]
        try:
            simulation = await self._ledger.simulate(*created, *transaction)
        except Rejected as error:
            raise error.without_first(len(created)) from error
        for operation in transaction:
            if operation.HasField("create_twin") and self._creations_bytes < _CREATIONS_BYTES_MAX:
                self._creations[operation.create_twin.twin_id] = operation
                self._creations_bytes += operation.ByteSize() + _OVERHEAD_BYTES
        own_events = simulation.receipt.events[len(created) :]
        return replace(simulation, receipt=replace(simulation.receipt, events=own_events))

    def print_summary(self) -> None:
        """Prints the counts, and what a dry run cannot show."""
        narrate(f"{self.done} would be done, {self.failed} would fail. Nothing was changed.")
        narrate(
            "These are one node's unproven answers. Of earlier lines, each line saw only the"
            " twins that they create."
        )
        narrate(warning_lines(sorted(self._warned)), err=True)
        if self._creations_bytes >= _CREATIONS_BYTES_MAX:
            print_warnings([f"lines saw only the first {len(self._creations):,} new twins."])


def _twins_named(operation: Operation) -> list[str]:
    content = getattr(operation, operation.WhichOneof("kind") or "")
    return [getattr(content, name) for name in _TWIN_FIELDS if hasattr(content, name)]
