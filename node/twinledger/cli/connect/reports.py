"""The identity and the outbox of a connector, and the lines that every connector prints."""

from collections.abc import AsyncIterator
from pathlib import Path

import click

from twinledger.cli.shell.advice import completed
from twinledger.cli.shell.failures import error_json
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    print_json_line,
    print_warnings,
    wants_json,
)
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.connectors import Problem
from twinledger.connectors.mapping.settings import LedgerSection
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.plugins.mqtt import settings as mqtt_settings
from twinledger.plugins.opcua import settings as opcua_settings
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile
from twinledger.system.files.settings import spelling_warnings

config_option = click.option(
    "--config",
    type=FILE,
    required=True,
    help="The connector's settings: mqtt.md, kafka.md or opcua.md in docs/connectors.",
)


def identity_of(config: Path, ledger: LedgerSection) -> Identity:
    """Loads the key that the settings name, or else the profile's."""
    key = ledger.key or Profile.load(ledger.profile).key
    if key is None:
        detail = f"{config}: ledger.key is needed, because the profile names no key file"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return Identity.load(key, ask_passphrase)


def outbox_file(config: Path, connector: str) -> Path:
    """Returns the outbox that the settings of an MQTT or an OPC UA connector name."""
    load = opcua_settings.load if connector == "opcua" else mqtt_settings.load
    return load(config).outbox.file


def warn_of_spelling(variables: list[str]) -> None:
    """Warns of those of the settings' variables that the environment misspells."""
    warnings = spelling_warnings(variables)
    if not wants_json():
        print_warnings(warnings)
    elif warnings:
        print_json_line({"warnings": warnings})


def print_problem(problem: Problem) -> None:
    """Prints the beginning or the end of a problem."""
    if wants_json():
        print_json_line({"problem": problem})
    else:
        click.echo(str(problem), err=True)


async def print_checks(results: AsyncIterator[tuple[str, str | LedgerError]]) -> bool:
    """Prints the results of --check, and returns whether all are good."""
    is_sound = True
    async for subject, result in results:
        is_sound &= isinstance(result, str)
        if wants_json():
            fields = {"remark": result} if isinstance(result, str) else error_json(result)
            print_json_line({"subject": subject, "ok": isinstance(result, str), **fields})
        elif isinstance(result, LedgerError):
            click.echo(f"FAILED  {subject}: {printable(result.summary)}")
            click.echo(completed(f"        Next: {result.next_step}"))
        else:
            click.echo(f"ok      {subject}: {result}")
    return is_sound
