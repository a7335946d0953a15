"""The options with which a user overrides the refusal of a harmful write."""

import functools
from collections.abc import Callable
from typing import Any, Final

import click

from twinledger.cli.shell.options import Command
from twinledger.client.internal.writing import consenting

public_option: Final = click.option(
    "--public",
    is_flag=True,
    help="Show the values to every member for ever, also under a name that is or was private.",
)
allow_commands_option: Final = click.option(
    "--allow-commands",
    is_flag=True,
    help="Go on even if old samples make a rule send a command or set a desired value, today.",
)


def consent_options(command: Command) -> Callable[..., Any]:
    """Adds both options, and applies them to all that the command writes."""

    @public_option
    @allow_commands_option
    @functools.wraps(command)
    def with_consent(*args: Any, public: bool, allow_commands: bool, **kwargs: Any) -> Any:
        with consenting(public, allow_commands):
            return command(*args, **kwargs)

    return with_consent
