"""The group `twinledger connect`, with a command for each installed connector."""

import click

from twinledger.cli.connect import inspecting
from twinledger.cli.connect.running import connector_command, failed_command
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.connectors.plugin import connectors


@click.group(
    cls=ExampledGroup,
    commands=[
        *(connector_command(name, connector) for name, connector in connectors().loaded.items()),
        *(failed_command(name, failure) for name, failure in connectors().failures.items()),
        inspecting.status,
        inspecting.list_set_aside,
        inspecting.retry,
        inspecting.discard,
    ],
    example="""
twinledger connect mqtt --config plant.toml --check
twinledger connect mqtt --config plant.toml
twinledger connect status --config plant.toml
""",
)
def connect() -> None:
    """Connects a plant's machines to the ledger, with the protocols that they already speak."""
