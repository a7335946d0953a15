"""`twin attach`, `twin files` and `twin fetch`."""

import os
from pathlib import Path

import click

from twinledger.cli.content.arguments import holder_options
from twinledger.cli.content.rendering import (
    problem_warnings,
    progress_bar,
    reader_lines,
    unread_text,
)
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.dry_runs import dry_run_option, submit_or_simulate, write_answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import expected_version_option
from twinledger.cli.shell.output import (
    table_text,
    time_text,
    warning_lines,
)
from twinledger.cli.shell.sizes import size_text
from twinledger.client import Code, Content, Ledger, LedgerError, OpenedContent
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.escapes import escape_segment
from twinledger.core.ledger.json_form import record_to_json
from twinledger.system.files import platform


@exampled_command(
    example="""
twinledger twin attach pump-7 manual.pdf --for member:maintenance --devnet D
twinledger twin attach patient-3 'Jane Doe.png' --name scans/1 --devnet D
""",
)
@twin_argument
@click.argument("source", metavar="FILE", type=click.Path(dir_okay=False, path_type=Path))
@click.option("--name", help="Its name in the twin, which every member sees. Default: its own.")
@click.option("--type", "media_type", default="", help="Its media type. Default: by its suffix.")
@holder_options
@expected_version_option
@dry_run_option
@writing_options
def attach(
    *,
    twin_id: str,
    source: Path,
    name: str | None,
    media_type: str,
    readers: tuple[str, ...],
    copies: int | None,
    expected_version: int | None,
    dry_run: bool,
    connection: Connection,
) -> Answer:
    """Attaches a file to a twin, or a new version of it. Only its readers' nodes get it.

    Without --for, a new file is for your own member alone. If this is interrupted, run it again: it
    continues.
    """
    public_name = _public_name(source, name)
    refuse_to_ask("it would hold a private value or a file")

    async def work(ledger: Ledger) -> Answer:
        with progress_bar() as progress:
            put = await ledger.content.stage_file(
                twin_id,
                source,
                name=public_name,
                media_type=media_type,
                readers=readers,
                copies=copies or 0,
                expected_version=expected_version,
                progress=progress,
                resume_folder=_resume_folder(),
                dry_run=dry_run,
            )
        result = await submit_or_simulate(ledger, [put], dry_run=dry_run)
        return write_answer(result, notes=reader_lines([put]))

    return connection.run(work)


def _resume_folder() -> Path | None:
    """Returns the user's folder for unfinished uploads: in a cache, which backups leave out."""
    cache = platform.cache_folder()
    return cache / "uploads" if cache.is_absolute() else None


def _public_name(source: Path, name: str | None) -> str:
    """Returns the file's name in the twin."""
    if name is not None:
        return name
    try:
        return escape_segment(source.name)
    except LedgerError as error:
        message = f"{source.name!r} cannot be a name in a twin, so choose one with --name"
        raise click.UsageError(f"{message}. {error.next_step}") from error


@exampled_command(example="twinledger twin files pump-7 --devnet D")
@twin_argument
@connection_options
def files(twin_id: str, connection: Connection) -> Answer:
    """Lists a twin's files. Only readers see their sizes and types."""

    async def work(ledger: Ledger) -> list[tuple[Content, OpenedContent]]:
        listed = await ledger.content.files(twin_id)
        contents = {content.path: content for content in await ledger.content.find(twin_id)}
        return [(contents[opened.path], opened) for opened in listed if opened.path in contents]

    pairs = connection.run(work)
    entries = [record_to_json(content, opened=opened) for content, opened in pairs]
    columns = ("FILE", "SIZE", "TYPE", "BY", "BLOCK TIME", "PRIVATE FOR")
    return Answer(
        {"twin": twin_id, "files": entries},
        table_text(columns, [_row(content, opened) for content, opened in pairs]),
        remarks=warning_lines(problem_warnings(opened for _, opened in pairs)),
    )


def _row(content: Content, opened: OpenedContent) -> tuple[object, ...]:
    return (
        content.path.removeprefix(f"{FILE}/"),
        unread_text(opened) or size_text(opened.size),
        opened.media_type or None,
        ",".join(content.origin.authors),
        time_text(content.origin.block_time_us),
        ", ".join(content.readers),
    )


@exampled_command(
    example="""
twinledger twin fetch pump-7 manual.pdf --devnet D
twinledger twin fetch pump-7 manual.pdf --version 4 --out old.pdf --devnet D
""",
)
@twin_argument
@click.argument("name")
@click.option(
    "--out",
    type=click.Path(),
    default=".",
    help="The file to write, or a folder for it. Default: this folder.",
)
@click.option(
    "--version",
    "number",
    type=click.IntRange(1, 2**63 - 1),
    metavar="N",
    help="The file that was attached in this version of the twin. Default: the newest.",
)
@click.option("--force", is_flag=True, help="Replace a file that exists.")
@connection_options
def fetch(
    twin_id: str, name: str, out: str, number: int | None, force: bool, connection: Connection
) -> Answer:
    """Fetches a twin's file, and checks it against the ledger.

    The file appears only when it is complete. If this is interrupted, run it again: it continues.
    """
    name = name.removeprefix(f"{FILE}/")
    # Never the name in the header: its author chose that, and nobody has seen it yet.
    is_folder = out.endswith(("/", os.sep)) or Path(out).is_dir()
    own_name = platform.file_name(name.rpartition("/")[2])
    destination = Path(out, own_name) if is_folder else Path(out)
    if destination.exists() and not force:
        raise click.UsageError(f"{destination} exists; pass --force to replace it, or --out")

    async def work(ledger: Ledger) -> OpenedContent:
        try:
            with progress_bar() as progress:
                return await ledger.content.fetch(
                    twin_id, name, destination, number=number or 0, progress=progress
                )
        except LedgerError as error:
            if error.code is not Code.CONTENT_NOT_FOUND:
                raise
            detail = f"{error.detail}; see `{next_command(Step.LIST_FILES)}`"
            raise LedgerError(error.code, detail) from error

    opened = connection.run(work)
    return Answer(
        opened.to_json() | {"file": str(destination)},
        f"Wrote {destination} ({size_text(opened.size)}), checked against the ledger.",
    )
