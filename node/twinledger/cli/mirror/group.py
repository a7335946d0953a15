"""`twinledger mirror`: the table of commands that run and inspect a mirror."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

_HERE: Final = "twinledger.cli.mirror"

COMMANDS: Final = {
    "run": LazyCommand(f"{_HERE}.run", "run", "mirror", "Run a mirror until it is stopped."),
    "status": LazyCommand(
        f"{_HERE}.status", "status", "mirror", "Show a mirror's address, and how far it has come."
    ),
    "check": LazyCommand(
        f"{_HERE}.check", "check_mirror", "mirror", "Check a mirror against what members signed."
    ),
    "compact": LazyCommand(
        f"{_HERE}.compact", "compact_mirror", "mirror", "Free the passing totals that 1.1.0 stored."
    ),
    "drop-lake": LazyCommand(
        f"{_HERE}.iceberg", "drop_lake", "mirror", "Delete a mirror's Iceberg tables."
    ),
    "adopt-lake": LazyCommand(
        f"{_HERE}.iceberg", "adopt_lake", "mirror", "Give a restored mirror its Iceberg tables."
    ),
    "seal": LazyCommand(f"{_HERE}.lake", "seal", "mirror", "Seal your private samples now."),
    "retire": LazyCommand(
        f"{_HERE}.lake", "retire", "mirror", "Tell your node that a mirror is destroyed."
    ),
    "tiles-token": LazyCommand(
        f"{_HERE}.tiles",
        "tiles_token",
        "client",
        "Print a pass for outside monitors of the ledger.",
    ),
    "login": LazyCommand(
        f"{_HERE}.logins", "login", "mirror", "Say who may look from other machines."
    ),
    "token": LazyCommand(
        f"{_HERE}.tokens", "token", "mirror", "Say which applications may read and write."
    ),
    "webhook": LazyCommand(
        f"{_HERE}.webhooks", "webhook", "mirror", "Test webhooks, and resend what they set aside."
    ),
}


@click.group(
    cls=LazyGroup,
    everyday="run status login token webhook",
    lazy_commands=COMMANDS,
    example="""
twinledger mirror run --profile auditor.toml --dir mirror
twinledger mirror status --profile auditor.toml --dir mirror
twinledger mirror check --profile auditor.toml --dir mirror
""",
)
def mirror() -> None:
    """Runs and checks a mirror: your company's copy of the ledger for looking at.

    It follows your node, keeps what the members have signed in an SQL database, and serves the
    explorer for browsers, a REST interface and metrics.
    """
