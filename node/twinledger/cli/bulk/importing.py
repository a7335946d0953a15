"""`twinledger import`: shows what files would add to the ledger, asks, and records it."""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from twinledger.bulk.importing.plan import OnConflict, parties_of
from twinledger.bulk.questions import FileAmbiguous
from twinledger.bulk.tables.mapping import (
    TABLE_OPTIONS,
    Options,
    SourceWithOptions,
    TableMapping,
)
from twinledger.bulk.temporary import deleted_on_termination
from twinledger.cli.content.arguments import checked_readers, private_series_options
from twinledger.cli.shell.advice import complete_commands
from twinledger.cli.shell.answers import Answer, is_for_people, narrate, show, warn_programs
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.consent import allow_commands_option, ignore_rules_option, public_option
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE, FilesArgument
from twinledger.cli.shell.output import progress_bar
from twinledger.cli.shell.table_options import table_options
from twinledger.client import Code, ImportPlan, ImportResult, LedgerError
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural
from twinledger.system.files.user_files import errors_naming

if TYPE_CHECKING:
    from twinledger.cli.bulk import interview, stops
else:
    interview = deferred("twinledger.cli.bulk.interview")
    stops = deferred("twinledger.cli.bulk.stops")

_RESUME: Final = "The same command records what is missing."


@exampled_command(
    "import",
    example="""
twinledger import logger.csv --twin pump-7 --zone Europe/Berlin
twinledger import historian.parquet --tags tags.csv --quality Quality --good Good
twinledger import assets.xlsx --id Tag --model-column Type --relate locatedIn=Room
twinledger import ontology/ graph.xlsx --dry-run
twinledger import site.zip --yes
twinledger import house.ifc --attach-for member:contractor
twinledger import bundle.json --for member:clinic
twinledger import plant.parquet --for member:maker --keep 10y
twinledger import logger.csv --twin pump-7 --correct --reason "recalibrated"
""",
)
@click.argument(
    "files", cls=FilesArgument, nargs=-1, required=True, type=click.Path(allow_dash=True)
)
@click.option("--yes", "-y", is_flag=True, help="Do not ask before recording.")
@click.option("--dry-run", is_flag=True, help="Only show the plan.")
@click.option(
    "--on-conflict",
    type=click.Choice([conflict.value for conflict in OnConflict]),
    default=OnConflict.STOP.value,
    show_default=True,
    help="For another value at the same time or path: stop, skip it, or write it. Writing replaces"
    " a property, and adds a second sample. It also confirms a doubtful revision of a building.",
)
@click.option("--correct", is_flag=True, help="Correct the samples whose time has another value.")
@click.option("--reason", default="", metavar="TEXT", help="With --correct: why.")
@click.option("--skip-refused", is_flag=True, help="Import the rest if some rows are refused.")
@click.option(
    "--create-missing",
    is_flag=True,
    help="Create twins that only relationships name. A member with private data also needs it for"
    " twins that only public samples name.",
)
@click.option(
    "--refused",
    type=FILE,
    help="Where to list the refused rows. [default: the first file's name with .refused.csv;"
    " for FHIR, nowhere]",
)
@click.option("--save-mapping", type=FILE, help="Save the options for tables, for --mapping.")
@click.option(
    "--design",
    default="",
    metavar="NAME",
    help="For IFC and Brick: the design that the file begins or revises. Default: the one that has"
    " its elements, or else the file's name.",
)
@click.option(
    "--attach-for",
    multiple=True,
    callback=lambda _ctx, _option, texts: checked_readers(texts),
    metavar="READER",
    help="For IFC and Brick: attach the file itself, for your member and this reader, such as"
    " member:contractor. Repeat it for more.",
)
@click.option(
    "--party",
    "parties",
    multiple=True,
    callback=lambda _ctx, _option, texts: parties_of(texts),
    metavar="ID=MEMBER",
    help="For EPCIS: the member that a party or location stands for. Repeat it for more.",
)
@click.option(
    "--source",
    default="",
    metavar="NAME",
    help="For FHIR: a public name for the system that the files come from, if your member imports"
    " from several.",
)
@click.option(
    "--share-label",
    "share_labels",
    multiple=True,
    metavar="CODE",
    help="For FHIR: give other members the resources with this security label, such as R. Repeat"
    " it for more.",
)
@click.option(
    "--share-narratives",
    is_flag=True,
    help="For FHIR: give other members the narratives too, which can hold a patient's name.",
)
@private_series_options
@click.option(
    "--existing-terms",
    is_flag=True,
    help="Apply --for and --keep only to series without readers. The samples of the others get the"
    " readers and retention of their own time.",
)
@ignore_rules_option
@public_option
@allow_commands_option
@table_options
@writing_options
@deleted_on_termination()
def import_files(
    files: tuple[str, ...],
    yes: bool,
    dry_run: bool,
    refused: Path | None,
    save_mapping: Path | None,
    mapping: TableMapping,
    connection: Connection,
    **choices: Any,
) -> Answer:
    """Brings samples, twins, relationships and models from files into the ledger.

    It reads tables (CSV, xlsx, xls, ods, Parquet; also in gz or zip), DTDL files and folders, files
    of Azure Digital Twins, Ditto and AAS, IFC and Brick models, EPCIS events, FHIR resources, and
    the archives that an export writes. A file is recognized by its content; - is standard input.

    It reads everything first, shows a plan, and asks. What the ledger already has is skipped, so
    the same command completes an import that was interrupted.
    """
    refuse_to_ask("an import is many transactions")
    if not (yes or dry_run) and (not is_for_people() or "-" in files):
        raise click.UsageError("it cannot ask with --json or with -; add --yes or --dry-run")
    if choices["correct"] != bool(choices["reason"]):
        raise click.UsageError("--correct and --reason TEXT need each other")
    plan, parts = _plan(files, choices | mapping.given(), connection, save_mapping, yes=yes)
    if refused is None and not (dry_run or plan.has_personal_files):
        refused = Path(
            f"{'import' if files[0] == '-' else Path(files[0]).resolve().name}.refused.csv"
        )
    _show(plan, refused)
    try:
        plan.check()
        result = None if dry_run or not plan.new.total else _run(plan, connection, yes=yes)
    except LedgerError as error:
        show(Answer({"plan": plan, "result": None}, is_bare=True))
        if error.code in (Code.IMPORT_REFUSED, Code.IMPORT_CONFLICT):
            stops.stop_at_plan(error, plan, parts)
        raise
    if result is not None and result.rejections and refused:
        _list_rows(plan, refused)
    warn_programs(plan.warnings)  # people have read them in the plan
    return Answer({"plan": plan, "result": result}, _result_lines(plan, result))


def _plan(
    files: Sequence[str], options: Options, connection: Connection, save: Path | None, *, yes: bool
) -> tuple[ImportPlan, list[tuple[Sequence[str], Options]]]:
    """Returns the plan, and the options with which the files were read. A terminal is asked."""

    def plan_of(sources: Sequence[object], options: Options) -> ImportPlan:
        with progress_bar() as bar:
            return connection.run(
                lambda ledger: ledger.imports.plan(*sources, progress=bar, **options)
            )

    try:
        plan = plan_of([sys.stdin.buffer if file == "-" else file for file in files], options)
    except FileAmbiguous as error:
        is_attended = sys.stdin.isatty() and sys.stdout.isatty() and not yes and is_for_people()
        if not (is_attended and stops.can_read_again(files) and interview.can_ask(error)):
            stops.stop_at_questions(error, files, options)
        inquiries = error.inquiries
    else:
        if save is not None:
            TableMapping.among(options).save(save)
        return plan, [(files, options)]
    settled = interview.interview(files, inquiries, options)
    parts = interview.parts_of(files, inquiries, settled)
    interview.keep_answers(parts, save)
    choices = {
        key: value
        for file_options in settled
        for key, value in file_options.items()
        if key not in TABLE_OPTIONS and value != options[key]
    }
    return plan_of(
        [*map(SourceWithOptions, files, settled, strict=False)], {**options, **choices}
    ), parts


def _show(plan: ImportPlan, refused: Path | None) -> None:
    narrate(complete_commands(str(plan)))
    if plan.refusals or (plan.conflicts and plan.on_conflict is not OnConflict.WRITE):
        if refused:
            _list_rows(plan, refused)
        elif plan.has_personal_files:
            text = "--refused FILE lists all that is left out, with the names of your files."
            click.echo(text, err=not is_for_people())


def _list_rows(plan: ImportPlan, refused: Path) -> None:
    try:
        if plan.has_personal_files:
            with errors_naming(refused):
                refused.touch(0o600)
        plan.write_refused(refused)
        text = f"The rows that are left out are listed in {refused}."
    except LedgerError as error:  # such as in a read-only folder
        text = f"Warning: the rows could not be listed: {error.detail}."
    click.echo(printable(text), err=not is_for_people())


def _run(plan: ImportPlan, connection: Connection, *, yes: bool) -> ImportResult:
    if not yes:
        _confirm()
    try:
        with progress_bar() as progress:
            return connection.run(lambda ledger: ledger.imports.run(plan, progress=progress))
    except KeyboardInterrupt:
        click.echo(_RESUME, err=True)
        raise


def _confirm() -> None:
    """Unlike `output.confirm`, asks on standard output, and again after a typing error."""
    try:
        is_wanted = click.confirm("This cannot be undone. Record?")
    except click.Abort:
        if sys.stdin.isatty():
            raise
        click.echo()
        raise click.UsageError("nobody answered, so nothing was recorded; add --yes") from None
    if not is_wanted:
        click.echo("Nothing was recorded.")
        click.get_current_context().exit(1)


def _result_lines(plan: ImportPlan, result: ImportResult | None) -> Iterator[str]:
    if result is None:
        yield "Nothing was recorded." if plan.new.total else "There is nothing to record."
        return
    if result.transactions:
        transactions = plural(result.transactions, "transaction")
        yield f"Recorded {result.recorded}, in {transactions} up to block {result.height}."
    else:
        yield "Nothing was recorded."
    for firings in result.firings:
        yield firings.sentence(is_done=True)
    if result.rejections:
        yield "Rejected by the ledger:"
        yield from (f"  {rejection}" for rejection in result.rejections)
