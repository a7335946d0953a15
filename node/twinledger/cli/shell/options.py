"""Options that many commands share."""

import math
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from twinledger.system.files import shells

EVERYDAY: Final = "Options"
ASKING: Final = "If others must agree"
TABLES: Final = "If a table is not read as you mean it"
RARE: Final = "Rare options"
CONNECTION: Final = "Connection"
HEADINGS: Final = (EVERYDAY, ASKING, TABLES, RARE, CONNECTION)
"""The sections of a command's help, in their order."""


class HeadedOption(click.Option):
    """An option that the help lists under a heading."""

    def __init__(self, *args: Any, heading: str = RARE, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.heading = heading


rare_option: Final = partial(click.option, cls=HeadedOption)
asking_option: Final = partial(rare_option, heading=ASKING)
connection_option: Final = partial(rare_option, heading=CONNECTION)


class _Seconds(click.FloatRange):
    """A positive number of seconds; NaN is refused."""

    def __init__(self) -> None:
        super().__init__(min=0, min_open=True)

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        seconds = float(super().convert(value, param, ctx))
        if math.isnan(seconds):
            self.fail(f"{value} is not a time.", param, ctx)
        return seconds


class FilesArgument(click.Argument):
    """Any number of files, for which `*.csv` also works on Windows."""

    def type_cast_value(self, ctx: click.Context, value: Any) -> Any:
        """Expands the patterns that the shell has left."""
        if isinstance(value, tuple | list):
            value = tuple(name for pattern in value for name in shells.expanded(str(pattern)))
        return super().type_cast_value(ctx, value)


SECONDS = _Seconds()
FILE = click.Path(dir_okay=False, path_type=Path)
DIRECTORY = click.Path(file_okay=False, path_type=Path)


full_option = click.option("--full", is_flag=True, help="Do not shorten long values.")
partial_option = click.option(
    "--partial",
    "is_partial",
    is_flag=True,
    help="Go on although some samples are left out, and say which.",
)
expected_version_option = rare_option(
    "--expected-version",
    type=click.IntRange(min=0),
    metavar="N",
    help="Change the twin only if it still has this version; else fail with VERSION_MISMATCH.",
)
valid_days_option = click.option(
    "--valid-days",
    type=click.IntRange(1, 36_500),
    default=730,
    show_default=True,
    help="How long the node's certificate is valid from now on.",
)


def listen_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Adds `--listen-client` and `--listen-peer`, for commands that write a node's settings."""
    for name in ("--listen-peer", "--listen-client"):
        text = "Listen here instead of at the address that the members know."
        command = rare_option(name, metavar="HOST:PORT", help=text)(command)
    return command
