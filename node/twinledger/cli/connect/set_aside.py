"""`twinledger connect list`, `retry` and `discard`, for what any connector has set aside."""

from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING

import click

from twinledger.cli.connect.kafka import with_kafka
from twinledger.cli.connect.reports import config_option, outbox_file
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.output import print_answer, print_json_line
from twinledger.client import Ledger
from twinledger.connectors import (
    Problems,
    Rejection,
    discard_set_aside,
    read_set_aside,
    read_status,
    request_retry,
)
from twinledger.connectors.mapping.settings import connector_of
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.proofs.wording.phrases import plural
from twinledger.system.files.extras import needing_extra

if TYPE_CHECKING:
    from twinledger.plugins.kafka.clients import Cluster


def _code(_context: click.Context, _option: object, text: str | None) -> Code | None:
    if text is not None and text not in Code.__members__:
        raise click.BadParameter("write a code that the status shows, such as TOPIC_UNMAPPED")
    return None if text is None else Code[text]


_code_option = click.option(
    "--code", metavar="CODE", callback=_code, help="Only those with this code in the status."
)


@click.command("list", cls=ExampledCommand, example="twinledger connect list --config plant.toml")
@config_option
@_code_option
def list_set_aside(config: Path, code: Code | None) -> None:
    """Prints each reading and message that a connector has set aside, as a line of JSON.

    The lines have the values, also private ones.
    """
    if (connector := connector_of(config)) == "kafka":
        _kafka_list(config, code)
        return
    for each in read_set_aside(outbox_file(config, connector), code):
        line: dict[str, object]
        if isinstance(each, Rejection):
            line = {"kind": each.kind, "twin": each.twin, "name": each.name}
            line["value"] = value_to_json(each.value)
        else:
            line = _message_fields(each.source, each.payload)
        reason = {"code": each.error.code, "reason": each.error.message}
        print_json_line(line | {"time_us": each.time_us} | reason)


def _message_fields(source: str, payload: bytes | None) -> dict[str, object]:
    """The payload is a text if it is UTF-8, and otherwise bytes as JSON has them."""
    try:
        content = value_to_json(None if payload is None else payload.decode())
    except UnicodeDecodeError:
        content = value_to_json(payload)
    return {"kind": "message", "source": source, "payload": content}


def _kafka_list(config: Path, code: Code | None) -> None:
    with needing_extra("kafka"):
        from twinledger.plugins.kafka.inspecting import waiting_letters

    async def print_letters(cluster: "Cluster", ledger: Ledger) -> None:
        async with aclosing(waiting_letters(cluster, ledger)) as letters:
            async for note, message in letters:
                source = f"{note.topic}:{note.partition}@{note.offset}"
                line = _message_fields(source, message.value if note.has_copy else None)
                line["time_us"] = 1000 * note.time_ms
                for each in (it for it in note.reasons if code in (None, it.code)):
                    print_json_line(line | each._asdict())

    with_kafka(config, print_letters)


@click.command(cls=ExampledCommand, example="twinledger connect retry --config plant.toml")
@config_option
@click.option(
    "--uncertain", is_flag=True, help="Also those that may be on the ledger, and so may double."
)
def retry(config: Path, uncertain: bool) -> None:
    """Has a connector send what it has set aside again, now or when it next runs.

    If you have changed its settings, restart it first. For Kafka, this command sends them itself.
    """
    if (connector := connector_of(config)) == "kafka":
        _kafka_retry(config, uncertain)
        return
    file = outbox_file(config, connector)
    messages = read_status(file).unusable if connector == "mqtt" else 0
    count = request_retry(file, uncertain=uncertain)
    text = f"The connector will send {plural(count, 'reading')} again."
    if messages:
        text += f" It will read {plural(messages, 'message')} with the settings of its last start."
    print_answer({"count": count, "messages": messages}, text)


def _kafka_retry(config: Path, uncertain: bool) -> None:
    with needing_extra("kafka"):
        from twinledger.plugins.kafka.retrying import Retry

    counts = with_kafka(
        config,
        lambda cluster, ledger: Retry(cluster, ledger, _problems(), uncertain=uncertain).run(),
    )
    text = f"Recorded {plural(counts['recorded'], 'message')}."
    others = {"rejected": "Rejected again", "empty": "Without a reading", "lost": "Lost"}
    text += "".join(f" {label}: {counts[key]:,}." for key, label in others.items() if counts[key])
    print_answer(counts, text)


@click.command(
    cls=ExampledCommand,
    example="twinledger connect discard --config plant.toml --code TOPIC_UNMAPPED",
)
@config_option
@_code_option
@click.option("--all", "every", is_flag=True, help="Discard everything that is set aside.")
def discard(config: Path, code: Code | None, every: bool) -> None:
    """Deletes readings and messages that a connector has set aside. They are never recorded."""
    if (code is not None) == every:
        raise click.UsageError("Give either --code or --all.")
    if (connector := connector_of(config)) == "kafka":
        readings, messages = 0, _kafka_discard(config, code)
    else:
        readings, messages = discard_set_aside(outbox_file(config, connector), code)
    text = f"Discarded {plural(readings, 'reading')} and {plural(messages, 'message')}."
    print_answer({"readings": readings, "messages": messages}, text)


def _kafka_discard(config: Path, code: Code | None) -> int:
    with needing_extra("kafka"):
        from twinledger.plugins.kafka.retrying import Discarding

    counts = with_kafka(
        config, lambda cluster, ledger: Discarding(cluster, ledger, _problems(), code).run()
    )
    return counts["discarded"]


def _problems() -> Problems:
    return Problems(lambda problem: click.echo(str(problem), err=True))
