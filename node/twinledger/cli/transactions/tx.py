"""`twinledger tx`: submit transactions, look up their status, and prove their outcome."""

import base64
import io
import sys
from collections.abc import Iterator
from pathlib import Path

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import hex_bytes
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.connection import (
    Connection,
    Target,
    also_sign_option,
    connection_options,
    target_options,
    writing_options,
)
from twinledger.cli.shell.consent import consent_options, implausible_option, public_option
from twinledger.cli.shell.dry_runs import dry_run_option
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import fields_text, json_text
from twinledger.cli.shell.proving import proof_options, prove_to_file
from twinledger.cli.shell.rendering import event_lines, outcome_text
from twinledger.cli.transactions.dry_run import simulate_lines
from twinledger.cli.transactions.lines import only_transaction
from twinledger.cli.transactions.report import Report
from twinledger.cli.transactions.submitting import submit_lines, submit_with_receipt
from twinledger.client import Identity, TransactionStatus, Wait, proofs, sign_offline
from twinledger.v1 import transaction_pb2

_ID_BYTES = 32
_WINDOW = 1024
"""How many lines are in flight at a time."""


@click.group(cls=ExampledGroup, example="twinledger tx submit operations.jsonl --devnet D")
def tx() -> None:
    """Sends transactions from a file, looks up their outcome and proves it.

    A transaction is a signed set of changes that take effect together or not at all. Its ID is
    printed when it is sent.
    """


@tx.command(
    example="""
twinledger tx submit operations.jsonl --devnet D
twinledger tx submit one.jsonl --receipt one.proof --devnet D
echo '{"operation": "update", "twin": "pump-7", "set": {"flow": 13.0}}' |
    twinledger tx submit - --json --devnet D

One transaction a line: an operation, or a list of operations that succeed or fail together.
  {"operation": "create", "twin": "pump-7", "model": "Pump", "set": {"flow": 12.5}}
  {"operation": "update", "twin": "pump-7", "set": {"flow": 13.0}, "expected_version": 1}
  [{"operation": "create", "twin": "tank-1"},
   {"operation": "relate", "source": "pump-7", "name": "feeds", "target": "tank-1"}]
(the list on one line). docs/json.md describes the format.
"""
)
@click.argument("file", type=click.File("rb"), metavar="FILE|-")
@click.option(
    "--wait",
    type=click.Choice([choice.value for choice in Wait]),
    default=Wait.COMMITTED.value,
    show_default=True,
    help="Wait until a node has accepted it (none), it is recorded (committed), or enough"
    " members have signed its block (certified).",
)
@click.option(
    "--receipt",
    type=FILE,
    help="For a single transaction: wait until it can be proven, and write the proof to this file.",
)
@click.option("--in-order", is_flag=True, help="Send each line only when the previous one is done.")
@dry_run_option
@consent_options
@writing_options
@click.pass_context
def submit(
    ctx: click.Context,
    file: io.BufferedIOBase,
    wait: str,
    receipt: Path | None,
    in_order: bool,
    dry_run: bool,
    connection: Connection,
) -> None:
    """Sends the transactions of a file, one line of JSON each.

    docs/cli.md describes the lines; - reads them from standard input. Many are sent at once, so use
    --in-order if a line depends on an earlier one. With --json each outcome is printed as one line
    when it arrives, and its `line` says which input it belongs to. Exits 1 if any transaction had
    no effect or its outcome is not known.

    A file is checked whole before anything is sent; standard input is sent as it comes. Ctrl-C
    waits for the lines in flight, and names the last one that was sent.
    """
    if asking_terms():
        if receipt is not None:
            raise click.UsageError("an approval has its own proof: leave out --receipt")
        content = only_transaction(file, "--ask")
        connection.run(lambda ledger: ask(ledger, content))
    check_first = file.seekable() and file is not getattr(sys.stdin, "buffer", None)
    if dry_run:
        if receipt is not None:
            raise click.UsageError("a dry run has no proof: leave out --receipt")
        if not connection.run(lambda ledger: simulate_lines(ledger, file, check_first=check_first)):
            ctx.exit(1)
        return
    if receipt is not None:
        submit_with_receipt(file, receipt, connection)
        return
    report = Report()
    window = 1 if in_order else _WINDOW
    with report:
        connection.run(
            lambda ledger: submit_lines(
                ledger, file, report, check_first=check_first, wait=Wait(wait), window=window
            )
        )
    if report.failed or report.unknown:
        ctx.exit(1)


@tx.command(
    example="""
twinledger tx sign one.jsonl --devnet D > signed.json
twinledger tx sign one.jsonl --grpcurl --devnet D > request.json
"""
)
@click.argument("file", type=click.File("rb"), metavar="FILE|-")
@click.option(
    "--grpcurl",
    is_flag=True,
    help="Print a request for twinledger.v1.LedgerService/Submit, which grpcurl sends as it is.",
)
@click.option(
    "--wait",
    type=click.Choice([choice.value for choice in Wait]),
    help="With --grpcurl: what the node waits for, as in `tx submit`. [default: committed]",
)
@public_option
@implausible_option
@also_sign_option
@target_options
def sign(
    file: io.BufferedIOBase,
    grpcurl: bool,
    wait: str | None,
    public: bool,
    target: Target,
    co_signers: tuple[Identity, ...],
) -> Answer:
    """Signs one transaction and prints it as JSON, without sending it.

    FILE has one line, as for `tx submit`. No node is asked. Send the output within five minutes: to
    a mirror (docs/rest.md), or with --grpcurl to a node (docs/clients.md). Whoever has it can send
    it, but it takes effect only once. The output is JSON in any case; with --json errors are too.
    """
    if wait and not grpcurl:
        raise click.UsageError("--wait needs --grpcurl")
    content = only_transaction(file, "this command")
    authors = [target.identity, *co_signers] if target.identity else co_signers
    signed = sign_offline(target.trusted.chain_id, authors, *content, public=public)
    record: object = transaction_pb2.SignedTransaction.FromString(signed.raw)
    if grpcurl:
        # Protobuf's own JSON has bytes in base64, where ours has hex.
        transaction = base64.b64encode(signed.raw).decode()
        until = Wait(wait or Wait.COMMITTED)
        record = {"transaction": transaction, "wait_for": f"WAIT_FOR_{until.name}"}
    return Answer(record, json_text(record), is_bare=True)


@tx.command(example="twinledger tx status 64HEX --devnet D")
@click.argument("transaction_id", metavar="ID")
@connection_options
def status(transaction_id: str, connection: Connection) -> Answer:
    """Shows what became of a transaction.

    Its stage is UNKNOWN (the node has no record of it), PENDING (it is waiting), COMMITTED (it took
    effect), CERTIFIED (and enough members have signed its block, so it can be proven), REJECTED (it
    had no effect) or EXPIRED (it never will).
    """
    id_bytes = _parse_id(transaction_id)
    state = connection.run(lambda ledger: ledger.transaction(id_bytes))
    return Answer(state, _status_lines(transaction_id, state))


def _status_lines(transaction_id: str, state: TransactionStatus) -> Iterator[str]:
    receipt = state.receipt
    yield fields_text(
        [
            ("transaction", transaction_id),
            ("stage", state.stage),
            ("outcome", outcome_text(receipt.outcome, receipt.code) if receipt else None),
            ("position", receipt.cursor if receipt else None),
            *([("reason", f"{receipt.detail} (not proven)")] if receipt and receipt.detail else []),
        ]
    )
    for line in event_lines(receipt) if receipt else ():
        yield f"  {line}"


@tx.command(example="twinledger tx prove 64HEX --out one.proof --devnet D")
@click.argument("transaction_id", metavar="ID")
@proof_options
def prove(transaction_id: str, head: Path | None, out: Path, connection: Connection) -> Answer:
    """Writes a receipt: a file that proves what became of a transaction.

    Enough members must have signed its block. Anyone can check the file with `twinledger verify`,
    offline and without trusting the node that made it.
    """
    question = proofs.transaction(_parse_id(transaction_id))
    return prove_to_file(question, head, out, connection)


def _parse_id(text: str) -> bytes:
    return hex_bytes(text, _ID_BYTES, "a transaction id")
