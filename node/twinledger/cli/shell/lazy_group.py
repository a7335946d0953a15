"""A group of commands whose modules are imported when they run, not when they are listed."""

import errno
from importlib import import_module
from typing import Any, Final

import click
from click.shell_completion import CompletionItem

from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.failures import report
from twinledger.cli.shell.output import repeat_warnings, sdk_warnings_printed, use_json, wants_json
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.system.files.extras import missing_extra, require_platform

_OUTPUT_ERRORS: Final = {
    errno.ENOSPC: Code.DISK_FULL,
    errno.EDQUOT: Code.DISK_FULL,
    errno.EIO: Code.DISK_FAILED,
}
"""The codes for errors in writing the output, which may be redirected to a file."""


@frozen
class LazyCommand:
    """A command that is imported on demand.

    Attributes:
        source: Its module within `twinledger.cli`, with `:function` if that has another name.
        help: One line for the list of commands; the command has its own help text.
        extra: The extra to install if a library is missing, at import or while it runs.
    """

    source: str
    help: str
    extra: str = "client"


class LazyGroup(ExampledGroup):
    """A group of lazy commands; the outermost group also reports errors."""

    def __init__(
        self,
        *args: Any,
        lazy_commands: dict[str, LazyCommand],
        shortens_hints: bool = False,
        **kwargs: Any,
    ) -> None:
        """The help has the order of `lazy_commands`. A shell's hints are their lines of help."""
        super().__init__(*args, **kwargs)
        self._lazy_commands, self._shortens_hints = lazy_commands, shortens_hints

    def list_commands(self, _ctx: click.Context) -> list[str]:
        """Returns the names in the order of the table."""
        return list(self._lazy_commands)

    def get_command(self, _ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Imports the command.

        Raises:
            LedgerError: MISSING_EXTRA, naming it; PLATFORM_UNSUPPORTED.
        """
        entry = self._lazy_commands.get(cmd_name)
        if entry is None:
            return None
        require_platform(entry.extra)
        module, _, function = entry.source.partition(":")
        function = function or cmd_name.replace("-", "_")
        try:
            command = getattr(import_module(f"twinledger.cli.{module}"), function)
        except ModuleNotFoundError as error:
            raise missing_extra(entry.extra, error) from error
        if not isinstance(command, click.Command):
            raise LedgerError(Code.INTERNAL, f"{module}.{function} is no command")
        return command

    def summary(self, name: str) -> str:
        """Returns a command's line without importing it."""
        return self._lazy_commands[name].help

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Completes a command's name without importing commands, which may lack their libraries."""
        commands = [
            CompletionItem(name, help=_short(entry.help) if self._shortens_hints else entry.help)
            for name, entry in self._lazy_commands.items()
            if name.startswith(incomplete)
        ]
        return commands + click.Command.shell_complete(self, ctx, incomplete)

    def invoke(self, ctx: click.Context) -> Any:
        """Runs the command; the outermost group reports a LedgerError and exits with 1.

        With --json a usage error is reported as a JSON object too, and still exits with 2.
        """
        if ctx.parent is not None:
            return self._invoke(ctx)
        if "--json" in ctx.args:
            use_json()  # even if the command line cannot be parsed as far as that option
        with sdk_warnings_printed():
            return self._invoke_and_report(ctx)

    def _invoke_and_report(self, ctx: click.Context) -> Any:
        try:
            return self._invoke(ctx)
        except LedgerError as error:
            report(error)
            ctx.exit(1)
        except click.UsageError as error:
            if not wants_json():
                raise
            report(LedgerError(Code.BAD_REQUEST, error.format_message()))
            ctx.exit(2)
        except OSError as error:
            repeat_warnings()
            if error.errno not in _OUTPUT_ERRORS:
                raise
            report(LedgerError(_OUTPUT_ERRORS[error.errno], f"output: {error.strerror}"))
            ctx.exit(1)

    def _invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except ModuleNotFoundError as error:
            # Some commands import slow or optional parts only when they run.
            entry = self._lazy_commands.get(ctx.invoked_subcommand or "")
            raise missing_extra(entry.extra if entry else "client", error) from error


def _short(line: str) -> str:
    return click.Command(None, help=line).get_short_help_str()
