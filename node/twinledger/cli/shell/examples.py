"""Base classes for commands: `--json`, `--explain`, and help that lists common options first."""

from collections.abc import Callable, Mapping
from difflib import get_close_matches
from itertools import groupby
from typing import Any, Final

import click

from twinledger.cli.shell.advice import remember_options
from twinledger.cli.shell.answers import Answer, finish
from twinledger.cli.shell.options import EVERYDAY, HEADINGS, HeadedOption
from twinledger.cli.shell.output import explanations, use_json

_SIMILARITY_MIN: Final = 0.75
"""Enough for a slip of the finger, but too much to answer `delete` with `relate`."""


class SharedOption(HeadedOption):
    """An option that many commands get, and that yields to a command's own of the same name."""


class ExampledCommand(click.Command):
    """A command with an example."""

    def __init__(self, *args: Any, example: str = "", json: bool = True, **kwargs: Any) -> None:
        """`example` is shown line by line, never wrapped. Without `json` it has no `--json`."""
        super().__init__(*args, **kwargs)
        self.example = example
        own = {
            option
            for parameter in self.params
            if not isinstance(parameter, SharedOption)
            for option in parameter.opts
        }
        self.params = [
            parameter
            for parameter in self.params
            if not isinstance(parameter, SharedOption) or own.isdisjoint(parameter.opts)
        ]
        if isinstance(self, click.Group):
            return
        text = "Also print the general caveats and the details."
        self.params.append(click.Option(["--explain"], is_flag=True, help=text))
        if json:
            text = "Print JSON; errors too, as one object on standard error."
            self.params.append(click.Option(["--json"], is_flag=True, help=text))

    def invoke(self, ctx: click.Context) -> Any:
        """Runs the command and prints its answer. Any advice in it carries the same options."""
        remember_options(ctx)
        if ctx.params.pop("json", False):
            use_json()
        with explanations(wanted=ctx.params.pop("explain", False)):
            answer = super().invoke(ctx)
            if isinstance(answer, Answer):
                finish(answer)
                return None
            return answer

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the everyday options, the example, and then the other options."""
        options = [
            parameter for parameter in self.get_params(ctx) if isinstance(parameter, click.Option)
        ]
        for heading in HEADINGS:
            listed = (
                option for option in options if getattr(option, "heading", EVERYDAY) == heading
            )
            if rows := [row for option in listed if (row := option.get_help_record(ctx))]:
                with formatter.section(heading):
                    formatter.write_dl(rows)
            if heading == EVERYDAY and self.example:
                self._format_example(formatter)

    def _format_example(self, formatter: click.HelpFormatter) -> None:
        with formatter.section("Example"):
            for line in self.example.strip("\n").splitlines():
                formatter.write(f"  {line}".rstrip() + "\n")


def exampled_command(name: str | None = None, **settings: Any) -> Callable[..., ExampledCommand]:
    """Returns the decorator for a command that its group adds later, or imports on demand."""
    return click.command(name, cls=ExampledCommand, **settings)


class ExampledGroup(ExampledCommand, click.Group):
    """A group with an example, whose commands have examples too."""

    command_class = ExampledCommand

    def __init__(
        self,
        *args: Any,
        everyday: str = "",
        headings: Mapping[str, str] | None = None,
        **kwargs: Any,
    ) -> None:
        """The help begins with the commands that `everyday` names, or else each of `headings`."""
        super().__init__(*args, **kwargs)
        headings = headings or {"Everyday commands": everyday}
        self._headings = {
            name: heading for heading, names in headings.items() for name in names.split()
        }

    def list_commands(self, _ctx: click.Context) -> list[str]:
        """Returns the names of the commands that are not hidden."""
        return sorted(name for name, command in self.commands.items() if not command.hidden)

    def summary(self, name: str) -> str:
        """Returns a command's whole first line, which click would cut off."""
        return (self.commands[name].help or "").partition("\n")[0]

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the commands before the options."""
        self.format_commands(ctx, formatter)
        super().format_options(ctx, formatter)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the commands by their headings, the everyday ones first."""
        names = dict.fromkeys([*self._headings, *self.list_commands(ctx)])
        width = max(map(len, names))
        other = "Other commands" if self._headings else "Commands"
        for heading, group in groupby(names, lambda name: self._headings.get(name, other)):
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), self.summary(name)) for name in group])

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Finds the command; for an unknown name it suggests similar ones, or else lists all."""
        name = args[0]
        names = self.list_commands(ctx)
        is_unknown = name not in names and self.get_command(ctx, name) is None
        if is_unknown and not name.startswith("-") and not ctx.resilient_parsing:
            if similar := get_close_matches(name, names, cutoff=_SIMILARITY_MIN):
                ctx.fail(f"No such command {name!r}. Did you mean {' or '.join(similar)}?")
            ctx.fail(f"No such command {name!r}. The commands are {', '.join(names)}.")
        return super().resolve_command(ctx, args)
