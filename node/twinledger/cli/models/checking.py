"""`twinledger model check`: checks DTDL files, offline."""

from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

import click

from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import json_option
from twinledger.cli.shell.output import print_json
from twinledger.dtdl.parser import DOCUMENT_BYTES_MAX, parse
from twinledger.dtdl.problems import PROBLEMS_MAX, Problem
from twinledger.files.user_files import read_json_files
from twinledger.proofs.wording.phrases import plural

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
    parsed = parse(read_json_files(paths, DOCUMENT_BYTES_MAX))
    ids = [each.id for each in parsed.models]
    if parsed.problems:
        exit_with_problems(parsed.problems, as_json)
    if as_json:
        print_json({"models": ids, "problems": []})
    else:
        click.echo("\n".join([*ids, f"{plural(len(ids), 'model', 'models')}, no problems."]))


def exit_with_problems(problems: Sequence[Problem], as_json: bool) -> NoReturn:
    """Prints the problems of documents and exits with 1."""
    if as_json:
        print_json({"models": [], "problems": list(problems)})
    else:
        more = "; there may be more" if len(problems) == PROBLEMS_MAX else ""
        count = plural(len(problems), "problem", "problems")
        click.echo("\n".join([*map(str, problems), f"{count}{more}."]))
    click.get_current_context().exit(1)
