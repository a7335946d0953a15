"""The connector for Kafka."""

import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

import click

from twinledger.connectors.inspection import Inspection, Report
from twinledger.connectors.plugin import Connector, Setup
from twinledger.core.ledger.errors import LedgerError
from twinledger.plugins.kafka.settings import Settings, load


def _position(
    _context: click.Context, _option: object, text: str | None
) -> tuple[str, int, int] | None:
    if text is None:
        return None
    if not (match := re.fullmatch(r"([\w.-]+):(\d{1,9})=(\d{1,18})", text, re.ASCII)):
        raise click.BadParameter("write it like readings:3=1500")
    return match[1], int(match[2]), int(match[3])


class Kafka(Connector):
    """Records the messages of Kafka's topics, each once.

    docs/connectors/kafka.md describes the settings. Start it several times to share the partitions.
    It runs until it receives SIGTERM or Ctrl-C, and also while Kafka or the ledger is down. Killing
    it is always safe. With --json every report is one object on a line.
    """

    settings = Settings
    table = "cluster"
    extra = "kafka"
    example = "twinledger connect kafka plant.toml"
    options = (
        click.Option(
            ["--move"],
            metavar="TOPIC:PARTITION=OFFSET",
            callback=_position,
            help="Only set the next message to record, and exit. That can skip or repeat messages.",
        ),
    )

    def load(self, file: Path, prefix: str) -> Settings:
        """Reads the settings, in which the profile's zone stands in for a missing one."""
        return load(file, prefix)

    def check(self, setup: Setup) -> AsyncIterator[tuple[str, str | LedgerError]]:
        """Tries Kafka and the ledger."""
        from twinledger.plugins.kafka.inspecting import check

        return check(setup.settings, setup.identity)

    async def run(self, setup: Setup) -> None:
        """Records until it is cancelled."""
        from twinledger.plugins.kafka import running

        def announce(partitions: list[str]) -> None:
            text = f"Reading {', '.join(partitions) or 'no partition'}."
            setup.announce(Report({"partitions": partitions}, text))

        await running.Connector(setup.settings, setup.identity, setup.on_problem, announce).run()

    def run_task(self, setup: Setup, **options: Any) -> Report:
        """Moves the position of one partition."""
        from twinledger.plugins.kafka.operating import KafkaInspection

        return KafkaInspection(setup).move(*options["move"])

    def inspect(self, setup: Setup) -> Inspection:
        """Returns an inspection that asks Kafka and the ledger, since there is no outbox."""
        from twinledger.plugins.kafka.operating import KafkaInspection

        return KafkaInspection(setup)


CONNECTOR: Final = Kafka()
