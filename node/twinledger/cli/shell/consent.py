"""The options with which a user overrides the refusal of a harmful write."""

import functools
from collections.abc import Callable
from typing import Any, Final

from twinledger.cli.shell.options import rare_option
from twinledger.system.consent import consenting

public_option: Final = rare_option(
    "--public",
    is_flag=True,
    help="Show the values to every member for ever, also under a name that is or was private.",
)
allow_commands_option: Final = rare_option(
    "--allow-commands",
    is_flag=True,
    help="Go on even if old samples make a rule send a command or set a desired value, today.",
)
ignore_rules_option: Final = rare_option(
    "--ignore-rules",
    is_flag=True,
    help="Go on although a rule reads a series that is or becomes private, and will not see it.",
)


def consent_options[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds both options, and applies them to all that the command writes."""

    @public_option
    @allow_commands_option
    @functools.wraps(command)
    def with_consent(*args: Any, public: bool, allow_commands: bool, **kwargs: Any) -> Any:
        with consenting(public, allow_commands):
            return command(*args, **kwargs)

    return with_consent


def implausible_option[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds `--allow-implausible`, and applies it to all that the command writes."""

    @rare_option(
        "--allow-implausible",
        is_flag=True,
        help="Record a time in 1970, or a latitude or longitude that is out of range.",
    )
    @functools.wraps(command)
    def with_consent(*args: Any, allow_implausible: bool, **kwargs: Any) -> Any:
        with consenting(allow_implausible=allow_implausible):
            return command(*args, **kwargs)

    return with_consent


def rules_consent_option[Command: Callable[..., Any]](command: Command) -> Callable[..., Any]:
    """Adds `--ignore-rules`, and applies it to all that the command writes."""

    @ignore_rules_option
    @functools.wraps(command)
    def with_consent(*args: Any, ignore_rules: bool, **kwargs: Any) -> Any:
        with consenting(ignore_rules=ignore_rules):
            return command(*args, **kwargs)

    return with_consent
