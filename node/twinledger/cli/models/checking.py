"""`twinledger model check`: checks DTDL files, offline."""

import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NoReturn

import click

from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import json_option
from twinledger.cli.shell.output import print_json
from twinledger.dtdl.parser import DOCUMENT_BYTES_MAX, parse
from twinledger.dtdl.problems import PROBLEMS_MAX, Problem
from twinledger.files.user_files import errors_naming
from twinledger.ledger.errors import Code

files_argument = click.argument(
    "paths",
    metavar="FILE...",
    nargs=-1,
    required=True,
    type=click.Path(path_type=Path),
)


@click.command(
    cls=ExampledCommand,
    example="""
twinledger model check pump.json motor.json
twinledger model check ontology/ --json
""",
)
@files_argument
@json_option
def check(paths: tuple[Path, ...], as_json: bool) -> None:
    """Checks that files are valid DTDL and that a ledger can hold their models.

    A folder stands for all .json files below it. Needs no network, so give the files of the
    models that yours extend or have as components too. Exits 1 if there are problems.
    """
    parsed = parse(read_documents(paths))
    ids = [each.id for each in parsed.models]
    if parsed.problems:
        exit_with_problems(parsed.problems, as_json)
    if as_json:
        print_json({"models": ids, "problems": []})
    else:
        click.echo("\n".join([*ids, f"{_counted(len(ids), 'model')}, no problems."]))


def read_documents(paths: Iterable[Path]) -> dict[str, bytes]:
    """Returns the content of these files, and of the JSON files below these folders, by name."""
    files = {os.path.realpath(file): file for path in paths for file in _files(path)}
    documents = {}
    for file in files.values():
        # One byte past the limit lets the parser refuse a huge file that was never read whole.
        with errors_naming(file, Code.BAD_REQUEST), file.open("rb") as stream:
            documents[str(file)] = stream.read(DOCUMENT_BYTES_MAX + 1)
    return documents


def exit_with_problems(problems: Sequence[Problem], as_json: bool) -> NoReturn:
    """Prints the problems of documents and exits with 1."""
    if as_json:
        print_json({"models": [], "problems": list(problems)})
    else:
        more = "; there may be more" if len(problems) == PROBLEMS_MAX else ""
        click.echo("\n".join([*map(str, problems), f"{_counted(len(problems), 'problem')}{more}."]))
    click.get_current_context().exit(1)


def _files(path: Path) -> Iterator[Path]:
    if not path.is_dir():
        yield path
        return
    files = sorted(each for each in path.rglob("*.json") if each.is_file())
    if not files:
        raise click.BadParameter(f"{click.format_filename(path)} has no .json files")
    yield from files


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
