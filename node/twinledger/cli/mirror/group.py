"""`twinledger mirror`: the table of commands that run and inspect a mirror."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

COMMANDS: Final = {
    "run": LazyCommand("mirror.run", "Run a mirror until it is stopped.", "mirror"),
    "status": LazyCommand(
        "mirror.status", "Show a mirror's address, and how far it has come.", "mirror"
    ),
    "check": LazyCommand(
        "mirror.check:check_mirror", "Check a mirror against what members signed.", "mirror"
    ),
    "compact": LazyCommand(
        "mirror.compact:compact_mirror", "Free the passing totals that 1.1.0 stored.", "mirror"
    ),
    "drop-lake": LazyCommand("mirror.iceberg", "Delete a mirror's Iceberg tables.", "mirror"),
    "adopt-lake": LazyCommand(
        "mirror.iceberg", "Give a restored mirror its Iceberg tables.", "mirror"
    ),
    "seal": LazyCommand("mirror.lake", "Seal your private samples now.", "mirror"),
    "retire": LazyCommand("mirror.lake", "Tell your node that a mirror is destroyed.", "mirror"),
    "tiles-token": LazyCommand("mirror.tiles", "Print a pass for outside monitors of the ledger."),
    "login": LazyCommand("mirror.logins", "Say who may look from other machines.", "mirror"),
    "token": LazyCommand("mirror.tokens", "Say which applications may read and write.", "mirror"),
    "webhook": LazyCommand(
        "mirror.webhooks", "Test webhooks, and resend what they set aside.", "mirror"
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
