"""`twinledger connect`: runs and inspects the connectors between a plant and the ledger.

Read ``reports`` first, then a connector's command (``mqtt``, ``kafka``, ``opcua``), and ``status``.
"""

import click

from twinledger.cli.connect import kafka, mqtt, opcua, status
from twinledger.cli.shell.examples import ExampledGroup


@click.group(
    cls=ExampledGroup,
    commands=[mqtt.mqtt, kafka.kafka, opcua.opcua, status.status, status.retry],
    example="""
twinledger connect mqtt --config plant.toml --check
twinledger connect mqtt --config plant.toml
twinledger connect kafka plant.toml
twinledger connect opcua --config plant.toml
twinledger connect status --config plant.toml
""",
)
def connect() -> None:
    """Connects a plant's machines to the ledger, with the protocols that they already speak."""
