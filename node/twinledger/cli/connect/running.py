"""Makes the command of a connector, which checks its settings or runs it."""

import inspect
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.shell.advice import complete_commands
from twinledger.cli.shell.answers import Answer, show
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.failures import error_json
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.connectors import Problem
from twinledger.connectors.inspection import Report
from twinledger.connectors.plugin import Connector, Setup
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.system.credentials.identity import Identity
from twinledger.system.files import platform
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.settings import connector_prefix, spelling_warnings, variables_of

_SHARED_PARAMETERS: Final = (
    click.Argument(["file"], type=FILE, required=False),
    click.Option(["--config"], type=FILE, help="The settings file; the same as FILE."),
    click.Option(["--check"], is_flag=True, help="Only try the settings and the links, and exit."),
)


def connector_command(name: str, connector: Connector) -> click.Command:
    """Returns the command that runs a connector."""
    return ExampledCommand(
        name,
        callback=partial(_run, name, connector),
        params=[*_SHARED_PARAMETERS, *connector.options],
        help=inspect.cleandoc(type(connector).__doc__ or ""),
        example=connector.example or f"twinledger connect {name} --config plant.toml",
    )


def failed_command(name: str, failure: LedgerError) -> click.Command:
    """Returns the command of a connector that cannot be loaded. It says why, whatever is typed."""

    def refuse() -> None:
        raise failure

    return ExampledCommand(
        name,
        callback=refuse,
        help=failure.summary,
        context_settings={"ignore_unknown_options": True, "allow_extra_args": True},
    )


@contextmanager
def set_up(name: str, connector: Connector, file: Path) -> Iterator[Setup]:
    """Yields a connector's settings. A library that the block lacks is named with its extra."""
    with needing_extra(connector.extra) if connector.extra else nullcontext():
        settings = connector.load(file, connector_prefix(name))
        yield Setup(file, settings, _load_key, _show_problem, _show_report)


def _run(
    name: str,
    connector: Connector,
    /,
    *,
    file: Path | None,
    config: Path | None,
    check: bool,
    **options: Any,
) -> Answer | None:
    if (settings_file := file or config) is None or (file and config):
        raise click.UsageError("Name one settings file.")
    given = [option.opts[0] for option in connector.options if options[str(option.name)]]
    if check and given:
        raise click.UsageError(f"Give either --check or {given[0]}.")
    if warnings := spelling_warnings(variables_of(connector.settings, connector_prefix(name))):
        show(Answer({}, warnings=warnings), one_line=True)
    with set_up(name, connector, settings_file) as setup:
        if given:
            return Answer(*connector.run_task(setup, **options))
        _ = setup.identity  # ask for its passphrase before the event loop takes over Ctrl-C
        if not check:
            platform.run_with_sockets(platform.until_stopped(connector.run(setup)))
        elif not platform.run_with_sockets(_show_checks(connector.check(setup))):
            raise SystemExit(1)
    return None


def _load_key(file: Path) -> Identity:
    return Identity.load(file, ask_passphrase)


def _show_problem(problem: Problem) -> None:
    show(Answer({"problem": problem}, remarks=[str(problem)], is_bare=True), one_line=True)


def _show_report(report: Report) -> None:
    show(Answer(report.record, report.text, is_bare=True), one_line=True)


async def _show_checks(results: AsyncIterator[tuple[str, str | LedgerError]]) -> bool:
    """Prints the results of --check, and returns whether all are good."""
    are_all_good = True
    async for subject, result in results:
        if isinstance(result, LedgerError):
            are_all_good = False
            record = {"subject": subject, "ok": False, **error_json(result)}
            advice = complete_commands(f"        Next: {result.next_step}")
            text = f"FAILED  {subject}: {printable(result.summary)}\n{advice}"
        else:
            record = {"subject": subject, "ok": True, "remark": result}
            text = f"ok      {subject}: {result}"
        show(Answer(record, text, is_bare=True), one_line=True)
    return are_all_good
