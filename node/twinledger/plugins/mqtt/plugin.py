"""The connector for MQTT."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

from twinledger.connectors.inspection import Inspection, OutboxInspection, Report
from twinledger.connectors.plugin import Connector, Setup
from twinledger.core.ledger.errors import LedgerError
from twinledger.plugins.mqtt.settings import Settings, load


class Mqtt(Connector):
    """Records an MQTT broker's messages, and publishes twins' changes and commands.

    docs/connectors/mqtt.md describes the settings. It runs until it receives SIGTERM or Ctrl-C, and
    also while the broker or the ledger is down. Each problem is written to standard error once.
    Killing it is always safe. With --json every report is one object on a line of standard output.
    """

    settings = Settings
    table = "broker"
    is_default = True
    extra = "connectors"
    example = """
twinledger connect mqtt --config plant.toml --check
twinledger connect mqtt --config plant.toml
"""

    def load(self, file: Path, prefix: str) -> Settings:
        """Reads the settings, in which the profile's zone stands in for a missing one."""
        return load(file, prefix)

    def check(self, setup: Setup) -> AsyncIterator[tuple[str, str | LedgerError]]:
        """Tries the broker and the ledger."""
        from twinledger.plugins.mqtt.checking import check

        return check(setup.settings, setup.identity)

    async def run(self, setup: Setup) -> None:
        """Records and publishes until it is cancelled."""
        from twinledger.plugins.mqtt.running import run

        def announce(filters: list[str]) -> None:
            text = f"Subscribed to {', '.join(filters) or 'no topic'}."
            setup.announce(Report({"subscribed": filters}, text))

        await run(setup.settings, setup.identity, setup.on_problem, announce)

    def inspect(self, setup: Setup) -> Inspection:
        """Returns the inspection of the outbox, which also keeps unusable messages."""
        return OutboxInspection(setup.settings.outbox.file, rereads_messages=True)


CONNECTOR: Final = Mqtt()
