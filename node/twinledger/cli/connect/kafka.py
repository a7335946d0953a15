"""`twinledger connect kafka`."""

import re
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from twinledger import client
from twinledger.cli.connect.reports import (
    identity_of,
    print_checks,
    print_problem,
    warn_of_spelling,
)
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    print_answer,
    print_json_line,
    wants_json,
)
from twinledger.plugins.kafka import settings as kafka_settings
from twinledger.system.files import platform
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.settings import KAFKA_PREFIX, variables_of

if TYPE_CHECKING:
    from twinledger.plugins.kafka.clients import Cluster


def _position(
    _context: click.Context, _option: object, text: str | None
) -> tuple[str, int, int] | None:
    if text is None:
        return None
    if not (match := re.fullmatch(r"([\w.-]+):(\d{1,9})=(\d{1,18})", text, re.ASCII)):
        raise click.BadParameter("write it like readings:3=1500")
    return match[1], int(match[2]), int(match[3])


@click.command(cls=ExampledCommand, example="twinledger connect kafka plant.toml")
@click.argument("file", type=FILE, required=False)
@click.option("--config", type=FILE, help="The same as FILE.")
@click.option(
    "--check", is_flag=True, help="Only try the settings, Kafka and the ledger, and exit."
)
@click.option(
    "--move",
    metavar="TOPIC:PARTITION=OFFSET",
    callback=_position,
    help="Only set the next message to record, and exit. That can skip or repeat messages.",
)
def kafka(
    file: Path | None, config: Path | None, check: bool, move: tuple[str, int, int] | None
) -> None:
    """Records the messages of Kafka's topics, each once.

    FILE has the settings: docs/connectors/kafka.md. Start it several times to share the
    partitions. It runs until it receives SIGTERM or Ctrl-C, and also while Kafka or the ledger is
    down. Killing it is always safe. With --json every report is one object on a line.
    """
    if (path := file or config) is None or (file and config):
        raise click.UsageError("Name one settings file.")
    if check and move:
        raise click.UsageError("Give either --check or --move.")
    with needing_extra("kafka"):
        from twinledger.plugins.kafka import inspecting, partitions, positions, running

    warn_of_spelling(variables_of(kafka_settings.Settings, KAFKA_PREFIX))
    if move:
        partition, offset = positions.Partition(*move[:2]), move[2]
        with_kafka(path, partial(partitions.move, partition=partition, offset=offset))
        answer = {"partition": str(partition), "position": offset}
        print_answer(answer, f"{partition} goes on at offset {offset}.")
        return
    settings = kafka_settings.load(path)
    identity = identity_of(path, settings.ledger)
    if not check:
        connector = running.Connector(settings, identity, print_problem, _print_share)
        platform.run_with_sockets(platform.until_stopped(connector.run()))
    elif not platform.run_with_sockets(print_checks(inspecting.check(settings, identity))):
        raise SystemExit(1)


def with_kafka[Result](
    config: Path, work: "Callable[[Cluster, client.Ledger], Awaitable[Result]]"
) -> Result:
    """Runs some work with the cluster and the ledger of a settings file."""
    from twinledger.plugins.kafka.clients import Cluster

    settings = kafka_settings.load(config)
    identity = identity_of(config, settings.ledger)

    async def run() -> Result:
        async with client.connect(profile=settings.ledger.profile, identity=identity) as ledger:
            return await work(Cluster(settings), ledger)

    return platform.run_with_sockets(run())


def _print_share(partitions: list[str]) -> None:
    if wants_json():
        print_json_line({"partitions": partitions})
    else:
        click.echo(f"Reading {', '.join(partitions) or 'no partition'}.")
