"""The work of `tx submit` and `tx sign`: submit lines of JSON, and report each outcome."""

import asyncio
import io
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Self

import click
from rich.console import Console
from rich.progress import MofNCompleteColumn, Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

from twinledger.cli.shell.advice import completed, next_command
from twinledger.cli.shell.connection import Connection, Target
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
from twinledger.cli.shell.sending import Sending
from twinledger.cli.transactions.lines import Line, groups_of, only_transaction
from twinledger.cli.transactions.screening import Screening
from twinledger.client import (
    Identity,
    Ledger,
    LedgerError,
    OutcomeUnknown,
    Proof,
    Stage,
    TransactionReceipt,
    TransactionResult,
    Wait,
    proofs,
)
from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.sending.signing import sign_transaction
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.trees.signed_group import TRANSACTIONS_MAX


class Report:
    """Counts and prints outcomes, with a progress display if standard error is a terminal.

    Every line that was passed to the SDK is counted once, however the command ends.
    """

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
        self._in_flight: dict[int, tuple[Line, SignedTransaction]] = {}  # by position
        self._answered = asyncio.Event()
        self._sent = 0
        self._last_line = 0
        self._warned: set[str] = set()
        self.done = 0
        self.failed = 0

    @property
    def unknown(self) -> int:
        """How many lines were sent, and have no known outcome."""
        return self._sent - self.done - self.failed

    def __enter__(self) -> Self:
        self._progress.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            self._progress.stop()
            self._print_rest()
        finally:  # also if the reader of the output has gone, as Ctrl-C ends a whole pipeline
            if kind is not None and issubclass(kind, KeyboardInterrupt | OSError):
                rest = f"No line after line {self._last_line}" if self._sent else "Nothing"
                click.echo(f"Interrupted. {rest} was sent.", err=True)

    def _print_rest(self) -> None:
        for position, (_line, transaction) in list(self._in_flight.items()):
            error = OutcomeUnknown(transaction, "the command ended before its outcome came")
            self.add_outcome(TransactionResult(position, transaction, None, error))
        if not wants_json():
            unknown = f", {self.unknown} not known" if self.unknown else ""
            click.echo(f"{self.done} done, {self.failed} failed{unknown}.")
            print_warnings(sorted(self._warned))

    async def wait_for_in_flight(self, count_max: int) -> None:
        """Waits until at most so many lines have no outcome yet."""
        while len(self._in_flight) > count_max:
            self._answered.clear()
            await self._answered.wait()

    def add_sent(self, line: Line, transaction: SignedTransaction) -> None:
        """Records that the transaction of this line is passed to the SDK."""
        self._in_flight[self._sent] = line, transaction
        self._sent, self._last_line = self._sent + 1, line.number
        self._progress.update(self._task, total=self._sent)

    def add_outcome(self, outcome: TransactionResult) -> None:
        """Counts and prints the outcome of one transaction."""
        (line, _), error = self._in_flight.pop(outcome.position), outcome.error
        self._answered.set()
        warnings = read_warnings(line.operations)
        self._warned.update(warnings)
        self._progress.advance(self._task)
        if error is None:
            self.done += 1
        elif not isinstance(error, OutcomeUnknown):
            self.failed += 1
        if wants_json():
            print_json_line(
                {
                    "line": line.number,
                    "transaction_id": outcome.transaction.id,
                    "stage": outcome.status.stage if outcome.status else None,
                    "receipt": outcome.status.receipt if outcome.status else None,
                    "error": error_json(error) if error else None,
                    **warnings_json(warnings),
                }
            )
        elif error is not None:
            print_failure(line, error)


def print_failure(line: Line, error: LedgerError) -> None:
    """Prints the error of one line, for people."""
    text = f"line {line.number}: {error.summary}\n  Next: {completed(error.next_step)}"
    click.echo(text, err=True)


async def submit_lines(
    ledger: Ledger,
    file: io.BufferedIOBase,
    report: Report,
    *,
    check_first: bool,
    wait: Wait,
    window: int,
) -> None:
    """Submits every line as a transaction, with up to `window` of them in flight, until Ctrl-C.

    Raises:
        LedgerError: A line is invalid, or would disclose a private value. With `check_first`
            nothing was sent; otherwise the lines before it have their outcomes by then.
    """
    screening, sending = Screening(ledger), Sending.of(ledger)
    if check_first:
        await screening.check_file(file)

    async def screened() -> AsyncIterator[list[Line]]:
        async for group in groups_of(file, min(window, TRANSACTIONS_MAX)):
            # Lines are signed only when there is room for them, so none waits while it ages.
            await report.wait_for_in_flight(window - len(group))
            await screening.look_up(line.operations for line in group)
            for count, line in enumerate(group):
                try:
                    await screening.check(line.operations, line.number)
                except LedgerError:
                    yield group[:count]
                    raise
            yield group

    async def transactions() -> AsyncIterator[SignedTransaction]:
        groups = screened()
        while (group := await sending.unless_interrupted(anext(groups, None))) is not None:
            signed = ledger.sign_many([line.operations for line in group])
            for line, transaction in zip(group, signed, strict=True):
                report.add_sent(line, transaction)
                yield transaction

    with sending.in_flight():
        async for outcome in ledger.submit_many(transactions(), window=window, wait=wait):
            report.add_outcome(outcome)


def sign_line(
    file: io.BufferedIOBase, target: Target, co_signers: Sequence[Identity]
) -> SignedTransaction:
    """Signs one transaction without asking any node, so its expiry goes by this machine's clock."""
    return sign_transaction(
        target.trusted.chain_id,
        [target.identity, *co_signers] if target.identity else co_signers,
        only_transaction(file, "this command"),
        LedgerTime().expiry_us(),
    )


def submit_with_receipt(file: io.BufferedIOBase, out: Path, connection: Connection) -> None:
    """Submits one transaction, waits until its block is certified, and writes the verified proof.

    Raises:
        LedgerError: The transaction had no effect, or it had one that cannot be proven yet. The
            error says which.
        click.FileError: The file cannot be written. That is checked before submitting.
    """
    content = only_transaction(file, "--receipt")
    _check_writable(out)

    async def work(ledger: Ledger) -> tuple[TransactionReceipt, Proof]:
        await Screening(ledger).check(content)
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
