"""`twinledger connect`: runs and inspects the connectors between a plant and the ledger."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import astuple
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import click

from twinledger import client
from twinledger.cli.shell.advice import completed, next_command
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.failures import error_json
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    print_answer,
    print_fields,
    print_json,
    print_json_line,
    print_table,
    print_warnings,
    wants_json,
)
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.connectors import Problem, Problems, read_rejections, read_status, request_retry
from twinledger.connectors.kafka import settings as kafka_settings
from twinledger.connectors.mapping.settings import LedgerSection
from twinledger.connectors.mqtt.settings import Settings, load
from twinledger.credentials.identity import Identity
from twinledger.credentials.profile import Profile
from twinledger.files import platform
from twinledger.files.extras import needing_extra
from twinledger.files.settings import KAFKA_PREFIX, MQTT_PREFIX, spelling_warnings, variables_of
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.phrases import plural

if TYPE_CHECKING:
    from twinledger.connectors.kafka.clients import Cluster

_Result = TypeVar("_Result")

_config_option = click.option(
    "--config",
    type=FILE,
    required=True,
    help="The connector's settings: docs/connectors/mqtt.md or docs/connectors/kafka.md.",
)


@click.group(
    cls=ExampledGroup,
    example="""
twinledger connect mqtt --config plant.toml --check
twinledger connect mqtt --config plant.toml
twinledger connect kafka plant.toml
twinledger connect status --config plant.toml
""",
)
def connect() -> None:
    """Connects a plant's machines to the ledger, with the protocols that they already speak."""


@connect.command(example="twinledger connect mqtt --config plant.toml")
@_config_option
@click.option(
    "--check", is_flag=True, help="Only try the settings, the broker and the ledger, and exit."
)
def mqtt(config: Path, check: bool) -> None:
    """Records an MQTT broker's messages, and publishes twins' changes and commands.

    It runs until it receives SIGTERM or Ctrl-C, and also while the broker or the ledger is down.
    Each problem is written to standard error once. Killing it is always safe. With --json
    every report is one object on a line of standard output.
    """
    from twinledger.connectors.mqtt import checking

    _warn_of_spelling(variables_of(Settings, MQTT_PREFIX))
    settings = load(config)
    identity = _identity(config, settings.ledger)
    if not check:
        platform.run_with_sockets(_run(settings, identity))
    elif not platform.run_with_sockets(_check(checking.check(settings, identity))):
        raise SystemExit(1)


async def _run(settings: Settings, identity: Identity) -> None:
    from twinledger.connectors.mqtt.running import run

    def print_subscriptions(filters: list[str]) -> None:
        if wants_json():
            print_json_line({"subscribed": filters})
        else:
            click.echo(f"Subscribed to {', '.join(filters) or 'no topic'}.")

    await platform.until_stopped(run(settings, identity, _print_problem, print_subscriptions))


def _position(
    _context: click.Context, _option: object, text: str | None
) -> tuple[str, int, int] | None:
    if text is None:
        return None
    if not (match := re.fullmatch(r"([\w.-]+):(\d{1,9})=(\d{1,18})", text, re.ASCII)):
        raise click.BadParameter("write it like readings:3=1500")
    return match[1], int(match[2]), int(match[3])


@connect.command(example="twinledger connect kafka plant.toml")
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
        from twinledger.connectors.kafka import inspecting, partitions, positions, running

    _warn_of_spelling(variables_of(kafka_settings.Settings, KAFKA_PREFIX))
    if move:
        partition, offset = positions.Partition(*move[:2]), move[2]
        _with_kafka(path, partial(partitions.move, partition=partition, offset=offset))
        answer = {"partition": str(partition), "position": offset}
        print_answer(answer, f"{partition} goes on at offset {offset}.")
        return
    settings = kafka_settings.load(path)
    identity = _identity(path, settings.ledger)
    if not check:
        connector = running.Connector(settings, identity, _print_problem, _print_share)
        platform.run_with_sockets(platform.until_stopped(connector.run()))
    elif not platform.run_with_sockets(_check(inspecting.check(settings, identity))):
        raise SystemExit(1)


def _with_kafka(
    config: Path, work: "Callable[[Cluster, client.Ledger], Awaitable[_Result]]"
) -> _Result:
    from twinledger.connectors.kafka.clients import Cluster

    settings = kafka_settings.load(config)
    identity = _identity(config, settings.ledger)

    async def run() -> _Result:
        async with client.connect(profile=settings.ledger.profile, identity=identity) as ledger:
            return await work(Cluster(settings), ledger)

    return platform.run_with_sockets(run())


def _print_share(partitions: list[str]) -> None:
    if wants_json():
        print_json_line({"partitions": partitions})
    else:
        click.echo(f"Reading {', '.join(partitions) or 'no partition'}.")


def _warn_of_spelling(variables: list[str]) -> None:
    warnings = spelling_warnings(variables)
    if not wants_json():
        print_warnings(warnings)
    elif warnings:
        print_json_line({"warnings": warnings})


def _identity(config: Path, ledger: LedgerSection) -> Identity:
    key = ledger.key or Profile.load(ledger.profile).key
    if key is None:
        detail = f"{config}: ledger.key is needed, because the profile names no key file"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return Identity.load(key, ask_passphrase)


def _print_problem(problem: Problem) -> None:
    if wants_json():
        print_json_line({"problem": problem})
    else:
        click.echo(str(problem), err=True)


async def _check(results: AsyncIterator[tuple[str, str | LedgerError]]) -> bool:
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


@connect.command(example="twinledger connect status --config plant.toml")
@_config_option
def status(config: Path) -> None:
    """Shows a connector's counts, problems and rejected readings, whether or not it runs."""
    if kafka_settings.is_for_kafka(config):
        _kafka_status(config)
        return
    file = load(config).outbox.file
    counts, rejections = read_status(file), read_rejections(file)
    rows = [
        (each.twin, each.name, each.count, str(each.error.code), each.error.message)
        for each in rejections
    ]
    columns = ("twin", "name", "count", "code", "reason")
    if wants_json():
        rejected = [dict(zip(columns, row, strict=True)) for row in rows]
        print_json({"status": counts, "rejections": rejected})
        return
    names = ("recorded", "waiting", "repeats", "rejected", "discarded")
    print_fields((name, f"{getattr(counts, name):,}") for name in names)
    _print_troubles(config, counts.problems, columns, rows)


def _kafka_status(config: Path) -> None:
    with needing_extra("kafka"):
        from twinledger.connectors.kafka import inspecting

    state = _with_kafka(config, inspecting.read_status)
    if wants_json():
        print_json(state)
        return
    waiting = sum(each.waiting for each in state.partitions)
    print_fields([("waiting", f"{waiting:,}"), ("rejected", f"{state.rejected:,}")])
    click.echo()
    print_table(["PARTITION", "POSITION", "WAITING", "GAPS"], [*map(astuple, state.partitions)])
    columns = ("twin", "name", "count", "latest", "code", "reason")
    rows = [[getattr(each, name) for name in columns] for each in state.rejections]
    _print_troubles(config, state.problems, columns, rows)


def _print_troubles(
    config: Path,
    problems: Sequence[Problem],
    columns: Sequence[str],
    rows: Sequence[Sequence[object]],
) -> None:
    for problem in problems:
        click.echo(f"\n{problem} (count: {problem.count:,})")
    if rows:
        click.echo()
        print_table([each.upper() for each in columns], rows)
        command = next_command(Step.RETRY_READINGS, connector_toml=config)
        click.echo(f"\nWhen the cause is removed, send them again with `{command}`.")


@connect.command(example="twinledger connect retry --config plant.toml")
@_config_option
@click.option(
    "--uncertain", is_flag=True, help="Also those that may be on the ledger, and so may double."
)
def retry(config: Path, uncertain: bool) -> None:
    """Has a connector send its rejected readings again, now or when it next runs.

    For Kafka, this command sends them itself.
    """
    if kafka_settings.is_for_kafka(config):
        _kafka_retry(config, uncertain)
        return
    count = request_retry(load(config).outbox.file, uncertain=uncertain)
    print_answer({"count": count}, f"The connector will send {plural(count, 'reading')} again.")


def _kafka_retry(config: Path, uncertain: bool) -> None:
    with needing_extra("kafka"):
        from twinledger.connectors.kafka.retrying import Retry

    problems = Problems(lambda problem: click.echo(str(problem), err=True))
    counts = _with_kafka(
        config, lambda cluster, ledger: Retry(cluster, ledger, problems, uncertain=uncertain).run()
    )
    text = f"Recorded {plural(counts['recorded'], 'message')}."
    others = {"rejected": "Rejected again", "empty": "Without a reading", "lost": "Lost"}
    text += "".join(f" {label}: {counts[key]:,}." for key, label in others.items() if counts[key])
    print_answer(counts, text)
