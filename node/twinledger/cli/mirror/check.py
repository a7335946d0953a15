"""`twinledger mirror check`: compares a mirror with what the members signed, and repairs it."""

from collections.abc import Iterator
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

import click

from twinledger.cli.mirror import iceberg
from twinledger.cli.mirror.lake import lake_text
from twinledger.cli.mirror.options import Files, mirror_options, source_of
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    table_text,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.lake.report import LakeReport
from twinledger.mirror.operating.checking import Checker, Heights, MirrorCheck, Repair
from twinledger.mirror.operating.iceberg_tables import check_iceberg
from twinledger.mirror.operating.opening import open_mirror
from twinledger.mirror.operating.sealing import lake_status

if TYPE_CHECKING:
    from twinledger.mirror.iceberg.checking import TablesCheck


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
) -> Answer:
    """Checks every table of a mirror against a block that the members signed.

    It compares the raw records and every stored transaction with that block, and derives all other
    rows again. The mirror may run meanwhile, and its node may be down. It exits with 1 if anything
    differs, or if the mirror is still copying.

    If the mirror keeps Iceberg tables, it then compares those with the database.
    """
    chain_id = connection.target.trusted.chain_id
    if heights and only == "database":
        raise click.UsageError("--heights is for the lake; the database is checked whole.")
    with open_mirror(files.database, chain_id) as database:
        checker = Checker(
            database, files.folder, chain_id, lambda: source_of(connection), iceberg.PROGRESS
        )
        if heights or only == "lake":
            return _check_only_tables(checker, heights, repairs=repair)
        return _check_database(checker, repairs=repair, with_tables=only is None)


def _check_only_tables(checker: Checker, heights: range | None, *, repairs: bool) -> Answer:
    tables = _check_tables(checker, heights, repairs=repairs, is_sound=False)
    if tables is None:
        raise LedgerError(Code.CONFIG_INVALID, "this mirror has no lake of Iceberg tables")
    lines = iceberg.check_lines(tables, repairs=repairs)
    error = iceberg.check_error(tables, repairs=repairs)
    return Answer({"iceberg": asdict(tables)}, lines, error=error, is_bare=True)


def _check_database(checker: Checker, *, repairs: bool, with_tables: bool) -> Answer:
    """Checks the database. If that is sound, it can serve to check the Iceberg tables."""
    checked = checker.check(repairs=repairs)
    lake, warnings = lake_status(checker.folder)
    narrate(_report_lines(checked, lake, repairs=repairs))  # the tables may take long, or fail
    record = _report_json(checked)
    if lake:
        record["private_samples"] = asdict(lake)
    tables = None
    if with_tables and not checked.report.finding_count and checked.report.height is not None:
        try:
            tables = _check_tables(checker, None, repairs=repairs, is_sound=True)
        except LedgerError as error:
            if error.code is not Code.DATABASE_FOREIGN:
                raise
            advice = error.next_step if repairs else "That is usual for a backup."
            warnings.insert(0, f"Lake not checked: {error.message} {advice}")
    failure = _database_error(checked, repairs=repairs)
    lines = []
    if tables:
        record["iceberg"] = asdict(tables)
        lines = [*iceberg.check_lines(tables, repairs=repairs)]
        failure = failure or iceberg.check_error(tables, repairs=repairs)
    return Answer(record, lines, warnings, error=failure, is_bare=True)


def _check_tables(
    checker: Checker, heights: range | None, *, repairs: bool, is_sound: bool
) -> "TablesCheck | None":
    return check_iceberg(
        checker.database,
        checker.folder,
        checker.chain_id,
        checker.progress,
        heights=heights,
        repairs=repairs,
        is_sound=is_sound,
    )


def _database_error(checked: MirrorCheck, *, repairs: bool) -> LedgerError | None:
    if checked.repair.damaged_heights:
        heights = _heights_text(checked.repair.damaged_heights)
        message = (
            f"The versions of {heights} were left as they are. Some are false, but the mirror"
            " cannot replay them, and the others may be the only copy. It proves none that is"
            " false."
        )
        return LedgerError(Code.ARCHIVE_AT_RISK, heights, message=message)
    if checked.report.finding_count and not repairs:
        return LedgerError(Code.MIRROR_DAMAGED, plural(checked.report.finding_count, "finding"))
    if checked.report.height is None and not repairs:
        return LedgerError(Code.MIRROR_NOT_READY, "only its history could be checked")
    return None


def _heights_text(heights: Heights) -> str:
    count = sum(last + 1 - first for first, last in heights)
    names = (f"{first}" if first == last else f"{first} to {last}" for first, last in heights)
    return f"{plural(count, 'height')} ({', '.join(names)})"


def _report_json(checked: MirrorCheck) -> Any:
    return record_to_json(
        checked.report,
        without=("position", "unsound_heights"),
        height=checked.report.height,
        block_height=checked.header.height,
        state_root=checked.header.state_root.hex(),
        certified_by=checked.certified_by,
        **asdict(checked.repair),
    )


def _report_lines(checked: MirrorCheck, lake: LakeReport | None, *, repairs: bool) -> Iterator[str]:
    report, header = checked.report, checked.header
    if report.findings:
        rows = [(finding.table, finding.key, finding.problem) for finding in report.findings]
        yield table_text(["TABLE", "ROW", "PROBLEM"], rows)
    else:
        yield f"Block {header.height} is certified by {', '.join(checked.certified_by)}."
        if report.height is not None:
            records = plural(report.records, "record has", "records have")
            yield f"{records} its state root, {header.state_root.hex()}."
        transactions = plural(report.transactions, "transaction is", "transactions are")
        yield f"{transactions} as signed, and the readable tables agree."
    yield from _repair_lines(checked.repair)
    if lake:
        yield f"Private samples: {lake_text(lake)}."
    if repairs and checked.has_lake_findings:
        yield "Start the mirror: it takes the damaged days of private samples again."
    if repairs and checked.has_episode_findings:
        yield "Start the mirror: it compares the readings with the rules again."


def _repair_lines(repair: Repair) -> Iterator[str]:
    if repair.replayed_heights:
        yield f"Replaced the versions of {_heights_text(repair.replayed_heights)} by a replay."
    if repair.removed_heights:
        heights = _heights_text(repair.removed_heights)
        yield f"Removed the versions of {heights}. The mirror replays what it has blocks for."
    if repair.removed == "state":
        yield "Removed the state and kept the history. Start the mirror: it copies the state."
    elif repair.removed is not None:
        yield "Removed everything. Start the mirror: it copies the ledger again."
