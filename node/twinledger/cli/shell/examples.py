"""Commands whose help ends with an example, which is printed verbatim."""

from typing import Any

import click

from twinledger.cli.shell.advice import remember_options


class ExampledCommand(click.Command):
    """A command with an example."""

    def __init__(self, *args: Any, example: str = "", **kwargs: Any) -> None:
        """`example` is shown line by line, never wrapped."""
        super().__init__(*args, **kwargs)
        self.example = example

    def invoke(self, ctx: click.Context) -> Any:
        """Runs the command; any advice that it leads to carries its options."""
        remember_options(ctx)
        return super().invoke(ctx)

    def format_epilog(self, _ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Ends the help with the example."""
        with formatter.section("Example"):
            for line in self.example.strip("\n").splitlines():
                formatter.write(f"  {line}".rstrip() + "\n")


class ExampledGroup(ExampledCommand, click.Group):
    """A group with an example, whose commands have examples too."""

    command_class = ExampledCommand
