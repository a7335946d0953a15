"""The options and the report that the commands of `twinledger publish` have in common."""

from collections.abc import Sequence
from typing import Any

import click

from twinledger.cli.publishing.site import Site
from twinledger.cli.shell.options import Command
from twinledger.cli.shell.output import (
    print_json,
    print_sentence,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.mirror.typed_names import split_names
from twinledger.portal.public.settings import PARTS_MAX, VALUES_MAX, PublicSettings

yes_option = click.option("--yes", is_flag=True, help="Do not ask before it takes effect.")


def _names(_ctx: click.Context, _option: click.Parameter, texts: Sequence[str]) -> list[str]:
    return [*split_names(texts)]


def content_options(command: Command) -> Command:
    """Adds `--values`, `--parts` and `--incoming-parts`."""
    options = (
        click.option(
            "--values",
            multiple=True,
            callback=_names,
            metavar="A,B",
            help="The reported properties to show, and series for their newest sample. The most"
            " important first: the headline has only three.",
        ),
        click.option(
            "--parts",
            multiple=True,
            callback=_names,
            metavar="A,B",
            help="List the parts to which these relationships point.",
        ),
        click.option(
            "--incoming-parts",
            multiple=True,
            callback=_names,
            metavar="A,B",
            help="List the parts that point to the twin with these relationships.",
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


def require_room(values: Sequence[str], parts: Sequence[str]) -> None:
    """Raises a usage error if a page cannot have so many values and relationships."""
    if len(values) > VALUES_MAX or len(parts) > PARTS_MAX:
        raise click.UsageError(
            f"a page has at most {VALUES_MAX} values and {PARTS_MAX} relationships"
        )


def report(
    site: Site,
    current: PublicSettings | None,
    content: dict[str, Any],
    text: str,
    warnings: list[str],
    *,
    is_new: bool = False,
) -> None:
    """Prints a command's result, and whether the pages are served."""
    is_served = False
    if current and current.publications:
        problem = site.serving_problem(current, is_new=is_new)
        is_served, warnings = not problem, [*warnings, *filter(None, [problem])]
    if wants_json():
        where = {"url": current and current.base_url, "listen": current and current.listen}
        print_json(content | where | {"served": is_served} | warnings_json(warnings))
        return
    if text:
        print_sentence(text)
    if current and is_served:
        public = f" for {current.url}" if current.url else ""
        click.echo(f"The mirror serves the pages at {current.listen}{public}.")
    print_warnings(warnings)
