"""The work of `tx submit` and `tx sign`: submit lines of JSON."""

import io
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Connection, Target
from twinledger.cli.shell.output import print_json, print_warnings, wants_json, warnings_json
from twinledger.cli.shell.proving import print_proof, save_proof
from twinledger.cli.shell.rendering import read_warnings
from twinledger.cli.shell.sending import Sending
from twinledger.cli.transactions.lines import Line, groups_of, only_transaction
from twinledger.cli.transactions.report import Report
from twinledger.cli.transactions.screening import Screening
from twinledger.client import (
    Code,
    Identity,
    Ledger,
    LedgerError,
    Operation,
    Proof,
    SignedTransaction,
    Stage,
    TransactionReceipt,
    TransactionStatus,
    Wait,
    proofs,
)
from twinledger.client.internal.connection import LedgerTime, NoEffect
from twinledger.client.internal.writing import (
    Pipeline,
    check_operations,
    receipt_of,
    results_of,
    sign_transaction,
    writer_of,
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
    screening, sending = Screening(ledger), Sending.of(ledger)
    if check_first:
        await screening.check_file(file)

    class Reported(Pipeline):
        async def sign_again(
            self, position: int, operations: Sequence[Operation]
        ) -> SignedTransaction:
            if sending.interrupted.is_set():
                raise NoEffect(Code.EXPIRED, "it needed another form, which was not sent any more")
            transaction = await super().sign_again(position, operations)
            report.add_sent_again(position, transaction)
            return transaction

    pipeline = Reported(writer_of(ledger), window=window, wait=wait, timeout_seconds=None)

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
        async for outcome in results_of(pipeline, transactions()):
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


def sign_line(
    file: io.BufferedIOBase, target: Target, co_signers: Sequence[Identity]
) -> SignedTransaction:
    """Signs one transaction without asking any node, so its expiry goes by this machine's clock."""
    content, time = only_transaction(file, "this command"), LedgerTime()
    check_operations(content, time.now_us)
    return sign_transaction(
        target.trusted.chain_id,
        [target.identity, *co_signers] if target.identity else co_signers,
        content,
        time.expiry_us(),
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
    took_effect = list[TransactionReceipt]()

    async def work(ledger: Ledger) -> tuple[TransactionReceipt, Proof]:
        async def attempt(sent: Sequence[Operation]) -> tuple[SignedTransaction, TransactionStatus]:
            signed = ledger.sign(*sent)
            return signed, await writer.sender.submit(signed)

        await Screening(ledger).check(content)
        writer = writer_of(ledger)
        transaction, status = await writer.send(
            await writer.planner.plan(content, None), attempt, None
        )
        receipt = await writer.warn_after(receipt_of(status))
        took_effect.append(receipt)
        try:
            # This sends the same bytes again, so from here on only the proof can fail.
            receipt = receipt_of(await writer.relay(transaction, Wait.CERTIFIED, None))
            return receipt, await ledger.prove(proofs.transaction(receipt.transaction_id))
        except LedgerError as error:
            detail = _with_effect_note(error.detail, receipt, proof_file=out)
            raise LedgerError(error.code, detail, error.retry_after_us) from error

    try:
        receipt, proof = connection.run(work)
    except KeyboardInterrupt:
        for each in took_effect:
            click.echo(f"The {_with_effect_note('', each, proof_file=out)}", err=True)
        raise
    try:
        save_proof(proof, out)
    except click.FileError as error:
        raise click.FileError(str(out), _with_effect_note(error.message, receipt)) from error
    try:
        _print_receipt(receipt, proof, out, connection, read_warnings(content))
    except OSError:
        click.echo(f"The transaction took effect, and its proof is in {out}.", err=True)
        raise


def _print_receipt(
    receipt: TransactionReceipt,
    proof: Proof,
    out: Path,
    connection: Connection,
    warnings: Sequence[str],
) -> None:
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
