"""`twinledger mirror check`: compares a mirror with what the members signed, and repairs it."""

import asyncio
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any

import click

from twinledger.cli.mirror.options import Files, mirror_options, require_mirror, source_of
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_json, print_table, spinner, wants_json
from twinledger.client import proofs
from twinledger.consortium.witnesses import member_of
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.json_form import record_to_json
from twinledger.mirror.database.checking import Report, check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.findings import Finding
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.following.link import Link
from twinledger.proofs.checking.result import Proven
from twinledger.proofs.verify import verify
from twinledger.proofs.wording.phrases import plural


@dataclass(frozen=True, slots=True)
class _Checked:
    """A report, the header that it compared with, and the members who certified that."""

    report: Report
    header: BlockHeader
    certified_by: tuple[str, ...]


@exampled_command("check", example="twinledger mirror check --profile auditor.toml")
@mirror_options
@click.option(
    "--repair",
    is_flag=True,
    help="Remove what is damaged, so that the mirror copies it again. It must be stopped.",
)
def check_mirror(connection: Connection, files: Files, repair: bool) -> None:
    """Checks every table of a mirror against a block that the members signed.

    It compares the raw records and every stored transaction with that block, and derives all other
    rows again. The mirror may run meanwhile, and its node may be down. It exits with 1 if anything
    differs, or if the mirror is still copying.
    """
    chain_id = connection.target.trusted.chain_id
    with closing(Database.open(files.database)) as database:
        require_mirror(database, chain_id)
        if repair:
            with closing(Writer(database, chain_id)) as writer:
                checked = _check(database, connection)
                removed = _repair(writer, checked.report, connection)
        else:
            checked, removed = _check(database, connection), None
    report = checked.report
    if wants_json():
        print_json(_report_json(checked, removed))
    else:
        _print(checked, removed)
    if report.finding_count and not repair:
        raise LedgerError(Code.MIRROR_DAMAGED, plural(report.finding_count, "finding"))
    if report.height is None and not repair:
        raise LedgerError(Code.MIRROR_NOT_READY, "only its history could be checked")


def _check(database: Database, connection: Connection) -> _Checked:
    with spinner("Checking every record"):
        report = check(database)
    header = report.position.newest
    if header is None:
        raise LedgerError(Code.MIRROR_NOT_READY, "it has no block yet")
    proven = _stored_proof(report.position.proof, connection.target.trusted.chain_id)
    if proven is None or proven.claim.header != header:
        proven = _prove(proofs.block_transactions(header.height), connection)
    if proven.claim.header == header:
        return _Checked(report, header, tuple(member_of(name) for name, _ in proven.signers))
    finding = Finding("blocks", str(header.height), "is not a block that the members certified")
    findings, count = (finding, *report.findings), report.finding_count + 1
    return _Checked(replace(report, findings=findings, finding_count=count), header, ())


def _stored_proof(raw: bytes | None, chain_id: bytes) -> Proven | None:
    """Returns what the mirror's own proof proves; None if it has none that is valid."""
    try:
        return None if raw is None else verify(raw, chain_id)
    except LedgerError:
        return None


def _prove(question: proofs.Question, connection: Connection) -> Proven:
    """Asks the mirror's own node. One that is merely behind raises, and so condemns nothing."""

    async def ask() -> Proven:
        async with Link(source_of(connection)).open() as ledger:
            return (await ledger.prove(question)).proven

    return asyncio.run(ask())


def _repair(writer: Writer, report: Report, connection: Connection) -> str | None:
    """Removes the state, or everything if history is damaged too; returns which it was."""
    if not report.findings:
        return None
    if all(finding.in_state for finding in report.findings):
        writer.forget_state(report.unsound_heights)
        return "state"
    oldest = min(max(1, report.position.history_from), report.position.next_height - 1)
    try:
        _prove(proofs.block(oldest), connection)
    except LedgerError as error:
        if error.code is not Code.PRUNED:
            raise
        raise LedgerError(Code.ARCHIVE_AT_RISK, f"the node has pruned block {oldest}") from None
    writer.clear()
    return "everything"


def _report_json(checked: _Checked, removed: str | None) -> Any:
    return record_to_json(
        checked.report,
        without=("position", "unsound_heights"),
        height=checked.report.height,
        block_height=checked.header.height,
        state_root=checked.header.state_root.hex(),
        certified_by=checked.certified_by,
        removed=removed,
    )


def _print(checked: _Checked, removed: str | None) -> None:
    report, header = checked.report, checked.header
    if report.findings:
        rows = [(each.table, each.key, each.problem) for each in report.findings]
        print_table(["TABLE", "ROW", "PROBLEM"], rows)
    else:
        click.echo(f"Block {header.height} is certified by {', '.join(checked.certified_by)}.")
        if report.height is not None:
            records = plural(report.records, "record has", "records have")
            click.echo(f"{records} its state root, {header.state_root.hex()}.")
        transactions = plural(report.transactions, "transaction is", "transactions are")
        click.echo(f"{transactions} as signed, and the readable tables agree.")
    if removed == "state":
        click.echo("Removed the state and kept the history. Start the mirror: it copies the state.")
    elif removed is not None:
        click.echo("Removed everything. Start the mirror: it copies the ledger again.")
