"""The reference of the command line, from the same definitions as `--help`."""

import inspect
import re
from collections import Counter
from collections.abc import Iterator
from typing import Final

import click

from twinledger.cli.root import root

Option = tuple[str, str]
"""An option's names with its value, and its help."""

_COMMON_FROM: Final = 20
"""An option that so many commands share is explained once."""


def reference() -> str:
    """Returns the Markdown of every command that a help lists."""
    commands = list(_below(click.Context(root, info_name="twinledger")))
    counts = Counter(option for each in commands for option in _options(each))
    common = [option for option, count in counts.items() if count >= _COMMON_FROM]
    parts = ["## Common options", *map(_definition, common)]
    for context in commands:
        parts += _section(context, common)
    return "\n\n".join(parts) + "\n"


def _below(parent: click.Context) -> Iterator[click.Context]:
    if isinstance(group := parent.command, click.Group):
        for name in group.list_commands(parent):
            if command := group.get_command(parent, name):
                context = click.Context(command, parent, name)
                yield context
                yield from _below(context)


def _options(context: click.Context) -> list[Option]:
    records = (each.get_help_record(context) for each in context.command.params)
    return [each for each in records if each and each[1]]


def _section(context: click.Context, common: list[Option]) -> Iterator[str]:
    command, path = context.command, context.command_path
    yield f"{'#' * min(len(path.split()), 3)} {path}"
    yield f"`{' '.join([path, *command.collect_usage_pieces(context)])}`"
    yield from map(_paragraph, inspect.cleandoc(command.help or "").split("\n\n"))
    options = _options(context)
    yield from (_definition(each) for each in options if each not in common)
    if shared := [f"`{names.split()[0]}`" for names, text in options if (names, text) in common]:
        yield f"[Common options](#common-options): {', '.join(shared)}"
    if example := getattr(command, "example", "").strip("\n"):
        yield f"```sh\n{example}\n```"


def _paragraph(text: str) -> str:
    if text.startswith("\b"):  # click's mark for lines that are not wrapped
        return f"```{text[1:]}\n```"
    return _literal(text)


def _definition(option: Option) -> str:
    names, text = option
    return f"`{names}`\n: {_literal(text)}"


def _literal(text: str) -> str:
    """Escapes what Markdown would read as markup, except code in backticks."""
    return re.sub(r"(`[^`]*`)|([\\*_<>\[\]])", lambda each: each[1] or f"\\{each[2]}", text)
