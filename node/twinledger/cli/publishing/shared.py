"""The options and the answer that the commands of `twinledger publish` have in common."""

from collections.abc import Callable, Sequence
from typing import Any

import click

from twinledger.cli.publishing.site import Site
from twinledger.cli.shell.answers import Answer
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.typed_names import split_names
from twinledger.portal.public.settings import (
    NORMAL_MAX,
    PARTS_MAX,
    VALUES_MAX,
    Condition,
    Publication,
    PublicSettings,
)

yes_option = click.option("--yes", is_flag=True, help="Do not ask before it takes effect.")


def _names(_ctx: click.Context, _option: click.Parameter, texts: Sequence[str]) -> list[str]:
    return [*split_names(texts)]


def content_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Adds `--values`, `--condition`, `--parts` and `--incoming-parts`."""
    options = (
        click.option(
            "--values",
            multiple=True,
            callback=_names,
            metavar="A,B",
            help="The reported properties to show, and series for their newest sample. The most"
            " important first.",
        ),
        click.option(
            "--condition",
            "conditions",
            multiple=True,
            metavar="NAME=NORMAL",
            help="One of the values says how the product is, as in recall=false. The page shows it"
            " first, and as trouble unless it is NORMAL. Repeat it for several.",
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
    """Raises a usage error if `values` or `parts` are more than one page can have."""
    if len(values) > VALUES_MAX or len(parts) > PARTS_MAX:
        raise click.UsageError(
            f"a page has at most {VALUES_MAX} values and {PARTS_MAX} relationships"
        )


def with_conditions(publication: Publication, typed: Sequence[str]) -> Publication:
    """Returns a publication with the texts of `--condition`, or raises a usage error."""
    conditions = []
    for text in typed:
        name, _, normal = text.partition("=")
        path = escape_path(name)
        keys = [key for key in publication.values if path in (key, key.partition("/")[2])]
        if len(keys) != 1 or not 0 < len(normal) <= NORMAL_MAX or len(typed) > VALUES_MAX:
            raise click.UsageError(
                f"--condition {excerpt(text)}: name one of the --values and its normal value,"
                " as in recall=false"
            )
        conditions.append(Condition(key=keys[0], normal=normal))
    return publication.model_copy(update={"conditions": tuple(conditions)})


def site_answer(
    site: Site,
    current: PublicSettings | None,
    content: dict[str, Any],
    lines: Sequence[str],
    warnings: list[str],
    *,
    is_new: bool = False,
) -> Answer:
    """Returns a command's result, and whether the pages are served."""
    is_served = False
    if current and current.publications:
        problem = site.serving_problem(current, is_new=is_new)
        is_served = not problem
        warnings = [*warnings, *filter(None, [problem])]
    if current and is_served:
        public = f" for {current.url}" if current.url else ""
        lines = [*lines, f"The mirror serves the pages at {current.listen}{public}."]
    where = {"url": current and current.base_url, "listen": current and current.listen}
    return Answer(content | where | {"served": is_served}, lines, warnings)
