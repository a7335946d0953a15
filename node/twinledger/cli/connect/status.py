"""`twinledger connect status` and `retry`, for every kind of connector."""

from collections.abc import Sequence
from dataclasses import astuple
from pathlib import Path

import click

from twinledger.cli.connect.kafka import with_kafka
from twinledger.cli.connect.reports import config_option
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.output import (
    print_answer,
    print_fields,
    print_json,
    print_table,
    time_text,
    wants_json,
)
from twinledger.connectors import Problem, Problems, read_rejections, read_status, request_retry
from twinledger.connectors.mapping.settings import connector_of
from twinledger.connectors.mqtt.settings import load
from twinledger.connectors.opcua import settings as opcua_settings
from twinledger.connectors.opcua.variables import Cause, Gap, read_gaps
from twinledger.files.extras import needing_extra
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.escapes import path_name, twin_name
from twinledger.proofs.wording.phrases import plural

_GAP_ROWS_MAX = 20


@click.command(cls=ExampledCommand, example="twinledger connect status --config plant.toml")
@config_option
def status(config: Path) -> None:
    """Shows a connector's counts, problems and rejected readings, whether or not it runs."""
    if (connector := connector_of(config)) == "kafka":
        _kafka_status(config)
        return
    file = _outbox_file(config, connector)
    gaps = read_gaps(file) if connector == "opcua" else None
    counts, rejections = read_status(file), read_rejections(file)
    rows = [
        (each.twin, each.name, each.count, str(each.error.code), each.error.message)
        for each in rejections
    ]
    columns = ("twin", "name", "count", "code", "reason")
    if wants_json():
        rejected = [dict(zip(columns, row, strict=True)) for row in rows]
        answer = {"status": counts, "rejections": rejected}
        print_json(answer if gaps is None else answer | {"gaps": gaps})
        return
    names = ("recorded", "waiting", "repeats", "rejected", "discarded")
    print_fields((name, f"{getattr(counts, name):,}") for name in names)
    if gaps:
        _print_gaps(gaps)
    _print_troubles(config, counts.problems, columns, rows)


def _outbox_file(config: Path, connector: str) -> Path:
    return (opcua_settings.load(config) if connector == "opcua" else load(config)).outbox.file


def _print_gaps(gaps: Sequence[Gap]) -> None:
    """An outage is a gap of many variables, so those of one minute and cause share a row."""
    groups: dict[tuple[int, str], list[Gap]] = {}
    for gap in gaps:
        groups.setdefault((gap.noticed_us // 60_000_000, gap.cause), []).append(gap)
    rows = []
    for (_, cause), own in [*groups.items()][-_GAP_ROWS_MAX:]:
        others = len({(each.twin, each.name) for each in own}) - 1
        names = f"{path_name(own[0].name)} of {twin_name(own[0].twin)}"
        names += f" and {others:,} more" if others else ""
        period = min(each.after_us for each in own), max(each.before_us for each in own)
        rows.append([*map(time_text, period), names, str(Cause.__members__.get(cause, cause))])
    click.echo(f"\nValues may be missing in {plural(len(gaps), 'gap')}; --json lists each.")
    print_table(["AFTER", "BEFORE", "VARIABLES", "CAUSE"], rows)


def _kafka_status(config: Path) -> None:
    with needing_extra("kafka"):
        from twinledger.connectors.kafka import inspecting

    state = with_kafka(config, inspecting.read_status)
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


@click.command(cls=ExampledCommand, example="twinledger connect retry --config plant.toml")
@config_option
@click.option(
    "--uncertain", is_flag=True, help="Also those that may be on the ledger, and so may double."
)
def retry(config: Path, uncertain: bool) -> None:
    """Has a connector send its rejected readings again, now or when it next runs.

    For Kafka, this command sends them itself.
    """
    if (connector := connector_of(config)) == "kafka":
        _kafka_retry(config, uncertain)
        return
    count = request_retry(_outbox_file(config, connector), uncertain=uncertain)
    print_answer({"count": count}, f"The connector will send {plural(count, 'reading')} again.")


def _kafka_retry(config: Path, uncertain: bool) -> None:
    with needing_extra("kafka"):
        from twinledger.connectors.kafka.retrying import Retry

    problems = Problems(lambda problem: click.echo(str(problem), err=True))
    counts = with_kafka(
        config, lambda cluster, ledger: Retry(cluster, ledger, problems, uncertain=uncertain).run()
    )
    text = f"Recorded {plural(counts['recorded'], 'message')}."
    others = {"rejected": "Rejected again", "empty": "Without a reading", "lost": "Lost"}
    text += "".join(f" {label}: {counts[key]:,}." for key, label in others.items() if counts[key])
    print_answer(counts, text)
