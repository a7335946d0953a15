"""`twinledger connect mqtt`."""

from pathlib import Path

import click

from twinledger.cli.connect.reports import (
    config_option,
    identity_of,
    print_checks,
    print_problem,
    warn_of_spelling,
)
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.output import (
    print_json_line,
    wants_json,
)
from twinledger.plugins.mqtt.settings import Settings, load
from twinledger.system.credentials.identity import Identity
from twinledger.system.files import platform
from twinledger.system.files.settings import MQTT_PREFIX, variables_of


@click.command(cls=ExampledCommand, example="twinledger connect mqtt --config plant.toml")
@config_option
@click.option(
    "--check", is_flag=True, help="Only try the settings, the broker and the ledger, and exit."
)
def mqtt(config: Path, check: bool) -> None:
    """Records an MQTT broker's messages, and publishes twins' changes and commands.

    It runs until it receives SIGTERM or Ctrl-C, and also while the broker or the ledger is down.
    Each problem is written to standard error once. Killing it is always safe. With --json
    every report is one object on a line of standard output.
    """
    from twinledger.plugins.mqtt import checking

    warn_of_spelling(variables_of(Settings, MQTT_PREFIX))
    settings = load(config)
    identity = identity_of(config, settings.ledger)
    if not check:
        platform.run_with_sockets(_run(settings, identity))
    elif not platform.run_with_sockets(print_checks(checking.check(settings, identity))):
        raise SystemExit(1)


async def _run(settings: Settings, identity: Identity) -> None:
    from twinledger.plugins.mqtt.running import run

    def print_subscriptions(filters: list[str]) -> None:
        if wants_json():
            print_json_line({"subscribed": filters})
        else:
            click.echo(f"Subscribed to {', '.join(filters) or 'no topic'}.")

    await platform.until_stopped(run(settings, identity, print_problem, print_subscriptions))
