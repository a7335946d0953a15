"""`twinledger connect`: runs and inspects the connectors between a plant and the ledger.

Read ``reports`` first, then a connector's command (``mqtt``, ``kafka``, ``opcua``), ``status``
and ``set_aside``.
"""

import click

from twinledger.cli.connect import kafka, mqtt, opcua, set_aside, status
from twinledger.cli.shell.examples import ExampledGroup


@click.group(
    cls=ExampledGroup,
    commands=[
        mqtt.mqtt,
        kafka.kafka,
        opcua.opcua,
        status.status,
        set_aside.list_set_aside,
        set_aside.retry,
        set_aside.discard,
    ],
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
