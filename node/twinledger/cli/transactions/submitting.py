"""The work of `tx submit` and `tx sign`: read lines of JSON, submit them, report each outcome."""

import asyncio
import sys
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, Self

import click
from rich.console import Console
from rich.progress import MofNCompleteColumn, Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

from twinledger.cli.shell.advice import completed, next_command
from twinledger.cli.shell.connection import Connection, Target
from twinledger.cli.shell.dry_runs import print_simulation
from twinledger.cli.shell.failures import error_json
from twinledger.cli.shell.output import (
    print_json,
    print_json_line,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.proving import print_proof, save_proof
from twinledger.cli.shell.rendering import read_warnings
from twinledger.client import (
    Code,
    Ledger,
    LedgerError,
    Operation,
    OutcomeUnknown,
    Proof,
    Simulation,
    Stage,
    TransactionReceipt,
    TransactionResult,
    Wait,
    operations,
    proofs,
)
from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.content.private_paths import TWINS_MAX, overlap, path_of
from twinledger.client.sending.signing import sign_transaction
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.ledger import json_form, names
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.untrusted import excerpt
from twinledger.v1.operation_pb2 import UpdateTwin

_GROUP: Final = 32
"""How many lines are read ahead, and how many twins are looked up at once."""


class Report:
    """Counts and prints outcomes, with a progress display if standard error is a terminal."""

    def __init__(self) -> None:
        self._progress = Progress(
            SpinnerColumn(),
            TextColumn("{task.description}"),
            MofNCompleteColumn(),
            TimeElapsedColumn(),
            console=Console(stderr=True, soft_wrap=True),
            transient=True,
            disable=wants_json() or not sys.stderr.isatty(),
        )
        self._task = self._progress.add_task("tx submit", total=None)
        self._line_numbers: list[int] = []  # indexed by `TransactionResult.position`
        self._warnings: dict[int, list[str]] = {}  # by line, until its outcome is known
        self._warned: set[str] = set()
        self.done = 0
        self.failed = 0
        self.unknown = 0

    def __enter__(self) -> Self:
        self._progress.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._progress.stop()
        if not wants_json():
            unknown = f", {self.unknown} not known" if self.unknown else ""
            click.echo(f"{self.done} done, {self.failed} failed{unknown}.")
            print_warnings(sorted(self._warned))

    def add_sent(self, line_number: int, transaction: Sequence[Operation]) -> None:
        """Records that the transaction of this line was passed to the SDK."""
        self._line_numbers.append(line_number)
        self._warnings[line_number] = read_warnings(transaction)
        self._progress.update(self._task, total=len(self._line_numbers))

    def add_outcome(self, outcome: TransactionResult) -> None:
        """Counts and prints the outcome of one transaction."""
        line_number, error = self._line_numbers[outcome.position], outcome.error
        warnings = self._warnings.pop(line_number)
        self._warned.update(warnings)
        self._progress.advance(self._task)
        if error is None:
            self.done += 1
        elif isinstance(error, OutcomeUnknown):
            self.unknown += 1
        else:
            self.failed += 1
        if wants_json():
            print_json_line(
                {
                    "line": line_number,
                    "transaction_id": outcome.transaction.id,
                    "stage": outcome.status.stage if outcome.status else None,
                    "receipt": outcome.status.receipt if outcome.status else None,
                    "error": error_json(error) if error else None,
                    **warnings_json(warnings),
                }
            )
        elif error is not None:
            click.echo(
                f"line {line_number}: {error.summary}\n  Next: {completed(error.next_step)}",
                err=True,
            )


def _transactions(lines: Iterable[bytes]) -> Iterator[tuple[int, list[Operation]]]:
    """Yields the number and the operations of each line that is not blank.

    Raises:
        LedgerError: A line is invalid. The error names it.
    """
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        try:
            yield number, _operations(line)
        except LedgerError as error:
            detail = f"line {number}: {error.detail}" if error.detail else f"line {number}"
            raise LedgerError(error.code, detail) from error


def _operations(line: bytes) -> list[Operation]:
    try:
        content = json_form.parse(line.decode())
    except UnicodeDecodeError:
        raise LedgerError(Code.BAD_REQUEST, "it is not UTF-8") from None
    if not isinstance(content, list):
        return [operations.from_json(content)]
    if not content:
        raise LedgerError(Code.NO_OPERATIONS)
    return [operations.from_json(each, f"[{index}]") for index, each in enumerate(content)]


class _Screening:
    """Keeps plain values of private properties from being sent: a refused line is in a block too.

    It asks about each twin once, so it misses a property that becomes private during the run.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._private: dict[str, list[str]] = {}

    async def look_up(self, transactions: Iterable[Sequence[Operation]]) -> None:
        """Learns the private properties of the twins that these update, several twins at a time."""
        if len(self._private) >= TWINS_MAX:
            self._private.clear()
        changed = {update.twin_id for each in transactions for update in _updates(each)}
        unknown = [twin_id for twin_id in changed if twin_id not in self._private]
        for start in range(0, len(unknown), _GROUP):
            lookups = map(self._look_up, unknown[start : start + _GROUP])
            for result in await asyncio.gather(*lookups, return_exceptions=True):
                if result is not None:
                    raise result

    async def _look_up(self, twin_id: str) -> None:
        try:
            names.twin_id(twin_id)
        except LedgerError:
            self._private[twin_id] = []  # no node accepts the line, and that is its outcome
        else:
            self._private[twin_id] = await self._ledger.content.private_paths(twin_id)

    async def check(self, transaction: Sequence[Operation], line_number: int | None = None) -> None:
        """Raises PROPERTY_IS_PRIVATE if a change lies at, above or below a private property."""
        await self.look_up([transaction])
        for update in _updates(transaction):
            for path in map(path_of, update.changes):
                if any(overlap(path, each) for each in self._private[update.twin_id]):
                    line = f"line {line_number}" if line_number else "it"
                    detail = f"{excerpt(path)} of {update.twin_id}; {line} was not sent"
                    raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)


def _updates(transaction: Sequence[Operation]) -> list[UpdateTwin]:
    return [each.update_twin for each in transaction if each.update_twin.changes]


def _groups(lines: Iterable[bytes], size: int) -> Iterator[dict[int, list[Operation]]]:
    """Yields transactions by line number, `size` at a time; then raises for an invalid line."""
    group = {}
    try:
        for number, transaction in _transactions(lines):
            group[number] = transaction
            if len(group) == size:
                yield group
                group = {}
    except LedgerError:
        yield group
        raise
    yield group


async def submit_lines(
    ledger: Ledger, lines: Iterable[bytes], report: Report, *, wait: Wait, window: int
) -> None:
    """Submits every line as a transaction, with up to `window` of them in flight.

    Raises:
        LedgerError: A line is invalid, or would disclose a private value. The lines before it have
            their outcomes by then.
    """
    screening = _Screening(ledger)

    async def transactions() -> AsyncIterator[Sequence[Operation]]:
        for group in _groups(lines, min(window, _GROUP)):
            await screening.look_up(group.values())
            for number, transaction in group.items():
                await screening.check(transaction, number)
                report.add_sent(number, transaction)
                yield transaction

    async for outcome in ledger.submit_many(transactions(), window=window, wait=wait):
        report.add_outcome(outcome)


def _only_transaction(lines: Iterable[bytes], option: str) -> list[Operation]:
    transactions = [transaction for _, transaction in _transactions(lines)]
    if len(transactions) != 1:
        raise click.UsageError(f"{option} is for one transaction, not {len(transactions)}")
    return transactions[0]


def sign_line(lines: Iterable[bytes], target: Target) -> SignedTransaction:
    """Signs one transaction without asking any node, so its expiry goes by this machine's clock."""
    return sign_transaction(
        target.trusted.chain_id,
        [target.identity] if target.identity else [],
        _only_transaction(lines, "this command"),
        LedgerTime().expiry_us(),
    )


def simulate_line(lines: Iterable[bytes], connection: Connection) -> None:
    """Prints what one transaction would do, or raises the error that it would get."""
    transaction = _only_transaction(lines, "--dry-run")

    async def work(ledger: Ledger) -> Simulation:
        await _Screening(ledger).check(transaction)
        return await ledger.simulate(*transaction)

    print_simulation(connection.run(work), read_warnings(transaction))


def submit_with_receipt(lines: Iterable[bytes], out: Path, connection: Connection) -> None:
    """Submits one transaction, waits until its block is certified, and writes the verified proof.

    Raises:
        LedgerError: The transaction had no effect, or it had one that cannot be proven yet. The
            error says which.
        click.FileError: The file cannot be written. That is checked before submitting.
    """
    content = _only_transaction(lines, "--receipt")
    _check_writable(out)

    async def work(ledger: Ledger) -> tuple[TransactionReceipt, Proof]:
        await _Screening(ledger).check(content)
        transaction = ledger.sign(*content)
        receipt = await ledger.send(transaction)
        try:
            # This sends the same bytes again, so from here on only the proof can fail.
            receipt = await ledger.send(transaction, certified=True)
            return receipt, await ledger.prove(proofs.transaction(receipt.transaction_id))
        except LedgerError as error:
            detail = _with_effect_note(error.detail, receipt, proof_file=out)
            raise LedgerError(error.code, detail, error.retry_after_us) from error

    receipt, proof = connection.run(work)
    try:
        save_proof(proof, out)
    except click.FileError as error:
        raise click.FileError(str(out), _with_effect_note(error.message, receipt)) from error
    warnings = read_warnings(content)
    if wants_json():
        status = {"transaction_id": receipt.transaction_id, "stage": Stage.CERTIFIED}
        print_json(
            {
                **status,
                "file": out,
                "bytes": len(proof.raw),
                "proof": proof.proven.as_json(),
                **warnings_json(warnings),
            }
        )
    else:
        print_proof(proof, out, connection)
        print_warnings(warnings)


def _check_writable(out: Path) -> None:
    """Raises FileError if the file cannot be written. Its content is left as it is."""
    existed = out.exists()
    try:
        out.open("ab").close()
    except OSError as error:
        raise click.FileError(str(out), error.strerror) from error
    if not existed:
        out.unlink()


def _with_effect_note(problem: str, receipt: TransactionReceipt, **known: Path) -> str:
    """Adds that the transaction took effect, so that the user does not submit it a second time."""
    transaction_id = receipt.transaction_id.hex()
    prove = next_command(Step.PROVE_TRANSACTION, transaction_id=transaction_id, **known)
    note = (
        f"transaction {transaction_id} took effect in block {receipt.height} all the same, "
        f"only its proof is missing: `{prove}`"
    )
    return f"{problem}; {note}" if problem else note
