"""`twinledger connect status`, for every kind of connector."""

from collections.abc import Mapping, Sequence
from dataclasses import astuple
from pathlib import Path

import click

from twinledger.cli.connect.kafka import with_kafka
from twinledger.cli.connect.reports import config_option, outbox_file
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.output import (
    print_fields,
    print_json,
    print_table,
    time_text,
    wants_json,
)
from twinledger.connectors import Problem, read_rejections, read_status
from twinledger.connectors.mapping.settings import connector_of
from twinledger.connectors.set_aside import count_unusable
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural
from twinledger.plugins.opcua.variables import Cause, Gap, read_gaps
from twinledger.system.files.extras import needing_extra

_GAP_ROWS_MAX = 20
_SOURCE_LENGTH_MAX = 120
_MESSAGE_COLUMNS = ("source", "count", "code", "reason")


@click.command(cls=ExampledCommand, example="twinledger connect status --config plant.toml")
@config_option
def status(config: Path) -> None:
    """Shows a connector's counts, problems and what it has set aside, whether or not it runs."""
    if (connector := connector_of(config)) == "kafka":
        _kafka_status(config)
        return
    file = outbox_file(config, connector)
    gaps = read_gaps(file) if connector == "opcua" else None
    counts, rejections = read_status(file), read_rejections(file)
    rows = [
        (each.twin, each.name, each.count, str(each.error.code), each.error.message)
        for each in rejections
    ]
    columns = ("twin", "name", "count", "code", "reason")
    messages = [
        (source, count, str(error.code), error.message)
        for source, count, error in count_unusable(file)
    ]
    if wants_json():
        rejected = [dict(zip(columns, row, strict=True)) for row in rows]
        unusable = [dict(zip(_MESSAGE_COLUMNS, row, strict=True)) for row in messages]
        answer = {"status": counts, "rejections": rejected, "unusable": unusable}
        print_json(answer if gaps is None else answer | {"gaps": gaps})
        return
    names = ("recorded", "waiting", "repeats", "rejected", "unusable", "discarded")
    print_fields((name, f"{getattr(counts, name):,}") for name in names)
    if gaps:
        _print_gaps(gaps)
    shown = [(printable(source, _SOURCE_LENGTH_MAX), *rest) for source, *rest in messages]
    _print_troubles(config, counts.problems, {_MESSAGE_COLUMNS: shown, columns: rows})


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
        from twinledger.plugins.kafka import inspecting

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
    _print_troubles(config, state.problems, {columns: rows})


def _print_troubles(
    config: Path,
    problems: Sequence[Problem],
    tables: Mapping[tuple[str, ...], Sequence[Sequence[object]]],
) -> None:
    """Prints the problems, and the tables of what is set aside, which are given by columns."""
    for problem in problems:
        click.echo(f"\n{problem} (count: {problem.count:,})")
    for columns, rows in tables.items():
        if rows:
            click.echo()
            print_table([each.upper() for each in columns], rows)
    if any(tables.values()):
        steps = Step.RETRY_READINGS, Step.LIST_READINGS, Step.DISCARD_READINGS
        retry, listing, discard = (next_command(each, connector_toml=config) for each in steps)
        click.echo(f"\nWhen the cause is removed, send them again with `{retry}`.")
        click.echo(f"See each with `{listing}`, or give them up with `{discard}`.")
