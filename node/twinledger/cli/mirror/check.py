"""`twinledger mirror check`: compares a mirror with what the members signed, and repairs it."""

import asyncio
from collections.abc import Iterable
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

import click

from twinledger.cli.mirror import iceberg
from twinledger.cli.mirror.lake import lake_status, lake_text
from twinledger.cli.mirror.options import Files, mirror_options, require_mirror, source_of
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    print_json,
    print_table,
    print_warnings,
    progress_bar,
    spinner,
    wants_json,
)
from twinledger.client import proofs
from twinledger.core.consortium.witnesses import member_of
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database.checking import Report, check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.findings import FINDINGS_IN_A_TABLE_MAX, Finding
from twinledger.mirror.database.schema import record_versions
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.episodes.checking import check_episodes, check_private_file, forget_episodes
from twinledger.mirror.episodes.stores import destroy_private
from twinledger.mirror.following.link import Link
from twinledger.mirror.lake.checking import check_lake
from twinledger.mirror.lake.manifest import FOLDER_NAME

if TYPE_CHECKING:
    from twinledger.mirror.iceberg.checking import TablesCheck

_Heights = tuple[tuple[int, int], ...]
"""Ranges, each with its first and last height."""


@dataclass(frozen=True, slots=True)
class _Checked:
    """A report, the header that it compared with, and the members who certified that."""

    report: Report
    header: BlockHeader
    certified_by: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Repair:
    """Whether "state" or "everything" was removed, and what became of unsound versions."""

    removed: str | None = None
    replayed_heights: _Heights = ()
    removed_heights: _Heights = ()
    damaged_heights: _Heights = ()


@exampled_command("check", example="twinledger mirror check --profile auditor.toml")
@mirror_options
@click.option(
    "--repair",
    is_flag=True,
    help="Replace what is damaged, if it can be copied or replayed. The mirror must be stopped.",
)
@click.option(
    "--only", type=click.Choice(["database", "lake"]), help="Check only this one of the two."
)
@click.option(
    "--heights",
    metavar="FIRST-LAST",
    callback=iceberg.parse_heights,
    help="Check only the lake, for these blocks. Without LAST, up to the newest.",
)
def check_mirror(
    connection: Connection, files: Files, repair: bool, only: str | None, heights: range | None
) -> None:
    """Checks every table of a mirror against a block that the members signed.

    It compares the raw records and every stored transaction with that block, and derives all other
    rows again. The mirror may run meanwhile, and its node may be down. It exits with 1 if anything
    differs, or if the mirror is still copying.

    If the mirror keeps Iceberg tables, it then compares those with the database.
    """
    chain_id = connection.target.trusted.chain_id
    if heights and only == "database":
        raise click.UsageError("--heights is for the lake; the database is checked whole.")
    if heights or only == "lake":
        if (tables := iceberg.check_part(files, chain_id, heights, repairs=repair)) is None:
            raise LedgerError(Code.CONFIG_INVALID, "this mirror has no lake of Iceberg tables")
        if wants_json():
            print_json({"iceberg": asdict(tables)})
    else:
        tables = _check_database(connection, files, repair=repair, with_tables=only is None)
    if tables:
        iceberg.conclude(tables, repairs=repair)


def _check_database(
    connection: Connection, files: Files, *, repair: bool, with_tables: bool
) -> "TablesCheck | None":
    """Prints its result. If that is sound, it can serve to check the Iceberg tables."""
    chain_id, tables = connection.target.trusted.chain_id, None
    with closing(Database.open(files.database)) as database:
        require_mirror(database, chain_id)
        if repair:
            with closing(Writer(database, chain_id)) as writer:
                checked = _check(database, connection)
                of_lake = check_lake(database, files.folder / FOLDER_NAME, repairs=True)
                of_episodes = _check_episodes(database, files, checked.report, repairs=True)
                result = _repair(database, writer, checked.report, connection)
                _repair_episodes(writer, files, result)
        else:
            checked, result = _check(database, connection), _Repair()
            of_lake = check_lake(database, files.folder / FOLDER_NAME)
            of_episodes = _check_episodes(database, files, checked.report, repairs=False)
    report = _with_findings(_with_findings(checked.report, of_episodes), of_lake)
    lake, warnings = lake_status(files.folder)
    checked = replace(checked, report=report)
    if not wants_json():
        _print(checked)
        _print_repair(result)
        if lake:
            click.echo(f"Private samples: {lake_text(lake)}.")
        if repair:
            _print_derived(of_lake, of_episodes)
    if with_tables and not report.finding_count and report.height is not None:
        tables = _check_tables(files, chain_id, repair=repair)
    if wants_json():
        both = ("private_samples", lake), ("iceberg", tables)
        parts = {name: asdict(it) for name, it in both if it}
        print_json(_report_json(checked, result) | parts)
    print_warnings(warnings)
    if result.damaged_heights:
        heights = _heights_text(result.damaged_heights)
        message = (
            f"The versions of {heights} were left as they are. Some are false, but the mirror"
            " cannot replay them, and the others may be the only copy. It proves none that is"
            " false."
        )
        raise LedgerError(Code.ARCHIVE_AT_RISK, heights, message=message)
    if report.finding_count and not repair:
        raise LedgerError(Code.MIRROR_DAMAGED, plural(report.finding_count, "finding"))
    if report.height is None and not repair:
        raise LedgerError(Code.MIRROR_NOT_READY, "only its history could be checked")
    return tables


def _check_episodes(
    database: Database, files: Files, report: Report, *, repairs: bool
) -> list[Finding]:
    """Episodes follow from the other tables, so they are compared only if those are sound."""
    with spinner("Checking the episodes"):
        findings = check_private_file(files.folder, repairs=repairs)
        return findings if report.finding_count else findings + check_episodes(database)


def _check_tables(files: Files, chain_id: bytes, *, repair: bool) -> "TablesCheck | None":
    try:
        return iceberg.check_part(files, chain_id, None, repairs=repair, is_sound=True)
    except LedgerError as error:
        if error.code is not Code.DATABASE_FOREIGN:
            raise
        advice = error.next_step if repair else "That is usual for a backup."
        print_warnings([f"Lake not checked: {error.message} {advice}"])
        return None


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
    return _Checked(_with_findings(report, [finding]), header, ())


def _with_findings(report: Report, more: list[Finding]) -> Report:
    findings = (*more[:FINDINGS_IN_A_TABLE_MAX], *report.findings)
    return replace(report, findings=findings, finding_count=report.finding_count + len(more))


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


def _repair(database: Database, writer: Writer, report: Report, connection: Connection) -> _Repair:
    """Mends the versions and removes a damaged state, or everything if history is damaged too."""
    # The replay imports the ledger's execution, which a running mirror must not load.
    from twinledger.mirror.past.replay.mending import (
        has_past,
        mend,
        oldest_body,
        spoils_the_present,
    )

    if all(finding.in_state for finding in report.findings):
        with spinner("Replaying the blocks of false versions"):
            mending = mend(database, writer, report.unsound_heights)
        with progress_bar() as progress:  # no hash covers them, and false versions spoil them
            writer.replace_trees(progress)
        is_state_damaged = any(each.table != record_versions.name for each in report.findings)
        if mending.kept and not is_state_damaged:  # a new copy is a true start for later heights
            with database.reading(None) as snapshot:
                is_state_damaged = spoils_the_present(snapshot)
        if is_state_damaged:
            writer.forget_state()
        size = report.position.next_height
        return _Repair(
            "state" if is_state_damaged or mending.removed else None,
            _bounds(mending.replaced, size),
            _bounds(mending.removed, size),
            _bounds(mending.kept, size),
        )
    with database.reading(None) as snapshot:
        oldest, needs_replay = oldest_body(snapshot), has_past(snapshot)
    if not _node_has(oldest, connection):
        raise LedgerError(Code.ARCHIVE_AT_RISK, f"the node has pruned block {oldest}")
    if needs_replay and not _node_has(1, connection):
        detail = "its node joined by a snapshot, or has pruned the first blocks"
        raise LedgerError(
            Code.ARCHIVE_AT_RISK,
            detail,
            message="Nothing was repaired. An emptied mirror would get its transactions back, but"
            f" could no longer prove earlier states: {detail}.",
            next_step="Restore the database from a backup. Or keep it, and start the mirror on an"
            " empty one: move its file away, or name another with --database.",
        )
    writer.clear()
    return _Repair("everything")


def _repair_episodes(writer: Writer, files: Files, repair: _Repair) -> None:
    """No hash covers alarms, and false samples spoil episodes, so every repair renews both."""
    writer.store_episodes(forget_episodes)
    if repair.removed == "everything":
        destroy_private(files.folder)


def _node_has(height: int, connection: Connection) -> bool:
    with suppress_codes(Code.PRUNED):
        _prove(proofs.block(height), connection)
        return True
    return False


def _bounds(ranges: Iterable[range], size: int) -> _Heights:
    """Of rows beyond the newest block, only the first height is named."""
    return tuple((each.start, max(each.start, min(each.stop, size) - 1)) for each in ranges)


def _heights_text(heights: _Heights) -> str:
    count = sum(last + 1 - first for first, last in heights)
    names = (f"{first}" if first == last else f"{first} to {last}" for first, last in heights)
    return f"{plural(count, 'height')} ({', '.join(names)})"


def _report_json(checked: _Checked, repair: _Repair) -> Any:
    return record_to_json(
        checked.report,
        without=("position", "unsound_heights"),
        height=checked.report.height,
        block_height=checked.header.height,
        state_root=checked.header.state_root.hex(),
        certified_by=checked.certified_by,
        **asdict(repair),
    )


def _print(checked: _Checked) -> None:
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


def _print_derived(of_lake: list[Finding], of_episodes: list[Finding]) -> None:
    if of_lake:
        click.echo("Start the mirror: it takes the damaged days of private samples again.")
    if of_episodes:
        click.echo("Start the mirror: it compares the readings with the rules again.")


def _print_repair(repair: _Repair) -> None:
    if repair.replayed_heights:
        click.echo(
            f"Replaced the versions of {_heights_text(repair.replayed_heights)} by a replay."
        )
    if repair.removed_heights:
        heights = _heights_text(repair.removed_heights)
        click.echo(f"Removed the versions of {heights}. The mirror replays what it has blocks for.")
    if repair.removed == "state":
        click.echo("Removed the state and kept the history. Start the mirror: it copies the state.")
    elif repair.removed is not None:
        click.echo("Removed everything. Start the mirror: it copies the ledger again.")
