"""The work of `tx submit`: sends many lines of JSON, or one line with a proof of its outcome."""

import io
from collections.abc import AsyncIterator
from pathlib import Path
from typing import cast

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import (
    Answer,
    show,
)
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.proving import proof_lines, save_proof
from twinledger.cli.shell.rendering import read_warnings
from twinledger.cli.shell.sending import TransactionSender
from twinledger.cli.transactions.lines import Line, check_file, groups_of, only_transaction
from twinledger.cli.transactions.report import Report
from twinledger.client import (
    Expired,
    Ledger,
    LedgerError,
    Proof,
    Screening,
    SignedTransaction,
    Stage,
    TransactionReceipt,
    Wait,
    proofs,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.trees.signed_group import TRANSACTIONS_MAX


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

    An output that fails ends it as the first Ctrl-C does.

    Raises:
        LedgerError: A line is invalid, or would disclose a private value. With `check_first`
            nothing was sent; otherwise the lines before it have their outcomes by then.
    """
    screening = ledger.screening()
    sending = TransactionSender.of(ledger)
    if check_first:
        await check_file(screening, file)

    def note_signed_again(position: int, transaction: SignedTransaction) -> None:
        if sending.interrupted.is_set():
            raise Expired("it needed another form, which was not sent any more")
        report.add_sent_again(position, transaction)

    pipeline = ledger.pipeline(window=window, wait=wait, on_signed_again=note_signed_again)

    async def transactions() -> AsyncIterator[SignedTransaction]:
        groups = _screened(file, screening, report, window)
        while (group := await sending.unless_interrupted(anext(groups, None))) is not None:
            signed = await pipeline.signed([pipeline.draft(line.operations) for line in group])
            if sending.interrupted.is_set():
                return
            for line, transaction in zip(group, signed, strict=True):
                report.add_sent(line, transaction)
                yield transaction

    with sending.in_flight():
        async for outcome in pipeline.results(transactions()):
            report.add_outcome(outcome)
            if report.output_error:
                sending.interrupted.set()  # send no more, but learn the outcomes of the rest


async def _screened(
    file: io.BufferedIOBase, screening: Screening, report: Report, window: int
) -> AsyncIterator[list[Line]]:
    """Yields groups of lines that may be sent, each once the window has room for it."""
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


def submit_with_receipt(file: io.BufferedIOBase, out: Path, connection: Connection) -> None:
    """Submits one transaction, waits until its block is certified, and writes the verified proof.

    Raises:
        LedgerError: The transaction had no effect, or it had one that cannot be proven yet. The
            error says which.
        click.FileError: The file cannot be written. That is checked before submitting.
    """
    content = only_transaction(file, "--receipt")
    _check_writable(out)
    took_effect = list[TransactionReceipt]()

    async def work(ledger: Ledger) -> tuple[TransactionReceipt, Proof]:
        await ledger.screening().check(content)
        receipt = await ledger.submit(*content)
        took_effect.append(receipt)
        try:
            # This sends the same bytes again, so from here on only the proof can fail.
            transaction = cast("SignedTransaction", TransactionSender.of(ledger).last)
            receipt = await ledger.send(transaction, certified=True)
            return receipt, await ledger.prove(proofs.transaction(receipt.transaction_id))
        except LedgerError as error:
            detail = _with_effect_note(error.detail, receipt, proof_file=out)
            raise LedgerError(error.code, detail, error.retry_after_us) from error

    try:
        receipt, proof = connection.run(work)
    except KeyboardInterrupt:
        for receipt in took_effect:
            click.echo(f"The {_with_effect_note('', receipt, proof_file=out)}", err=True)
        raise
    try:
        save_proof(proof, out)
    except click.FileError as error:
        raise click.FileError(str(out), _with_effect_note(error.message, receipt)) from error
    record = {
        "transaction_id": receipt.transaction_id,
        "stage": Stage.CERTIFIED,
        "file": out,
        "bytes": len(proof.raw),
        "proof": proof.proven.as_json(),
    }
    try:
        show(Answer(record, proof_lines(proof, out, connection), read_warnings(content)))
    except OSError:
        click.echo(f"The transaction took effect, and its proof is in {out}.", err=True)
        raise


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
