"""Completes printed commands with what the user's own command needed, so that they can be pasted.

The commands are those of ``ledger.catalogue.steps``. Print one with `click.echo`, which never wraps
a line: at the end of a line without a full stop, or in backticks within a sentence.
"""

import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import click

from twinledger.core.ledger.catalogue.steps import INLINE, Step, fill_in
from twinledger.core.ledger.errors import LedgerError
from twinledger.system.files import shells

DEVNET_VARIABLE: Final = "TWINLEDGER_DEVNET"
PROFILE_VARIABLE: Final = "TWINLEDGER_PROFILE"

_OPTIONS: Final = "twinledger.cli.options"
_IDENTITY: Final = "twinledger.cli.identity"
_CARRIED: Final = ("--as", "--key", "--node")
"""The options that go with the user's devnet or profile, to commands that have them too."""


def remember_options(ctx: click.Context) -> None:
    """Keeps a command's options for advice, which may be printed after the command has failed."""
    options = {
        parameter.opts[0]: ctx.params.get(parameter.name or "") for parameter in ctx.command.params
    }
    if ctx.parent is not None and ctx.parent.command.name == "devnet":
        options["--devnet"] = options.get("--dir")
    if ctx.parent is not None and ctx.parent.command.name == "approval":
        options["approval"] = options.get("number")
    if not options.get("--devnet") and not options.get("--profile"):
        options["--devnet"] = os.environ.get(DEVNET_VARIABLE)
        options["--profile"] = os.environ.get(PROFILE_VARIABLE)
    ctx.meta[_OPTIONS] = {name: value for name, value in options.items() if value}


def forget_option(name: str) -> None:
    """Keeps an option that was wrong out of the advice."""
    if (ctx := click.get_current_context(silent=True)) is not None:
        ctx.meta.get(_OPTIONS, {}).pop(name, None)


def remember_identity(name: str) -> None:
    """Keeps the name of the identity that signs, which only its key file knows."""
    click.get_current_context().meta[_IDENTITY] = name


def next_command(step: Step, **values: object) -> str:
    """Returns a step's command with these values and the user's options."""
    own = _own_values()
    known = {name: own[name] for name in map(str.lower, step.placeholders) if own.get(name)}
    return shells.for_shell(_with_access(step.command(**known | values)))


def complete_commands(text: str) -> str:
    """Returns a text whose commands in backticks have the user's options."""
    accessible = INLINE.sub(lambda inline: f"`{_with_access(inline[1])}`", text)
    filled = fill_in(accessible, **_own_values())
    return INLINE.sub(lambda inline: f"`{shells.for_shell(inline[1])}`", filled)


def _own_values() -> dict[str, object]:
    """Returns the values for placeholders that the user's command gave; None for the others."""
    ctx = click.get_current_context(silent=True)
    meta = ctx.meta if ctx else {}
    own = meta.get(_OPTIONS, {})
    devnet = own.get("--devnet")
    node = own.get("--node")
    return {
        "devnet": devnet,
        "node": node,
        "node_toml": own.get("--config") or _devnet_config(devnet, node),
        "identity": meta.get(_IDENTITY),
        "number": own.get("approval"),
        "twin": own.get("twin_id") or own.get("--twin"),
        "content_name": own.get("name"),
        "transaction_id": own.get("transaction_id"),
    }


def _with_access(command: str) -> str:
    """Replaces the placeholder for a profile, which always ends a command."""
    ctx = click.get_current_context(silent=True)
    if ctx is None:
        return command
    own = ctx.meta.get(_OPTIONS, {})
    start, _, profile = command.rpartition(" --profile ")
    if "--config" in own and command == Step.UNDO_DRAIN.command():
        start = start.removesuffix(" --node NODE")  # it was named by its settings
        options = ("--config", "--key", "--profile", "--devnet")
        access = [word for option in options if option in own for word in (option, own[option])]
    elif profile == "PROFILE":
        access = _own_access(own, _options_of(command, ctx) - set(command.split()))
    elif profile == "THEIR_PROFILE" and "--devnet" in own:  # it has the keys of all members
        other = ["--as", "MEMBER/admin"] if "--as" in _options_of(command, ctx) else []
        access = ["--devnet", own["--devnet"], *other]
    else:
        return command
    return f"{start} {shlex.join(map(str, access))}"


def _own_access(own: Mapping[str, Any], unused: set[str]) -> list[Any]:
    """Returns the options by which the user reaches the ledger; `unused` ones may be added."""
    if "--devnet" in own:
        words = ["--devnet", own["--devnet"]]
    else:
        words = ["--profile", own.get("--profile", "PROFILE")]
    for option in _CARRIED:
        if option in own and option in unused:
            words += [option, own[option]]
    return words


def _options_of(command: str, ctx: click.Context) -> set[str]:
    """Returns the options that a printed command accepts."""
    current: click.Command | None = ctx.find_root().command
    for word in command.split()[1:]:
        if isinstance(current, click.Group):
            try:
                current = current.get_command(ctx, word)
            except LedgerError:  # it cannot run here, but the advice is still worth printing
                return set()
    return {name for parameter in current.params for name in parameter.opts} if current else set()


def _devnet_config(devnet: str | Path | None, node: str | None) -> Path | None:
    """Returns the settings file of a devnet's node, or None if there is no such node."""
    if devnet is None or node is None:
        return None
    from twinledger.devnet.layout import node_folder  # slow to import

    config = node_folder(Path(devnet), node) / "node.toml"
    return config if config.exists() else None
