"""`twinledger twin totals`: the count, minimum, maximum, sum and mean of a series."""

from collections.abc import Callable, Iterator
from datetime import UTC, tzinfo
from functools import partial
from pathlib import Path

import click

from twinledger.cli.shell.answers import Answer, for_people, narrate
from twinledger.cli.shell.arguments import escape_callback, time_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE, partial_option
from twinledger.cli.shell.output import fields_text, sentence, table_text
from twinledger.cli.shell.proving import prove_to_file
from twinledger.client import Ledger, Totals, proofs
from twinledger.core.inputs.steps import check_hours, hour_bound
from twinledger.core.inputs.zones import local_text, zone_name, zone_named
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.proofs.series.gaps import ABSENCES, merged
from twinledger.core.proofs.wording.phrases import rounded
from twinledger.core.twins.series.totals import hour_text


def _zone_of(_ctx: click.Context, _parameter: click.Parameter, name: str | None) -> tzinfo | None:
    try:
        return None if name is None else zone_named(name)
    except LedgerError as error:
        raise click.BadParameter(error.detail) from error


def hour_of(ctx: click.Context, parameter: click.Parameter, text: str | None) -> int | None:
    """Reads the option --from or --to of a range of whole hours."""
    if text is None:
        return None
    time_us = time_of(ctx, parameter, text)
    return None if time_us is None else hour_bound(text, time_us, is_end=parameter.name == "to_us")


@exampled_command(
    example="""
twinledger twin totals pump-7 flow --from 2026-12-01T00:00Z --to 2027-01-01T00:00Z --devnet D
twinledger twin totals pump-7 flow --from now-12h --hourly
twinledger twin totals meter-1 kwh --from 2026-03-01 --to 2026-04-01 --every 1d --tz Europe/Berlin
twinledger twin totals pump-7 flow --from 2026-12-24T06:00Z --to 2026-12-24T07:00Z --proof f.proof
""",
)
@twin_argument
@click.argument("series", callback=escape_callback(escape_path))
@click.option(
    "--from",
    "from_us",
    required=True,
    callback=hour_of,
    metavar="TIME",
    help="The beginning: a full hour, such as 2026-12-24T06:00Z, or the hour of now-2h.",
)
@click.option(
    "--to",
    "to_us",
    default="now",
    show_default=True,
    callback=hour_of,
    metavar="TIME",
    help="The end: a full hour, which is excluded, or the end of the hour of a time like now-2h.",
)
@click.option(
    "--hourly", is_flag=True, help="Show each hour. Samples are checked with such a proof."
)
@click.option(
    "--tz",
    "zone",
    callback=_zone_of,
    is_eager=True,
    metavar="ZONE",
    help="Such as Europe/Berlin or +02:00. Times are shown in it, and by default read in it."
    " [default: the profile's zone]",
)
@click.option(
    "--every",
    metavar="LENGTH",
    help="Show each day (1d), week (1w), month (1mo) or year (1y) of the zone in --tz.",
)
@click.option("--proof", "out", type=FILE, help="Write a file that proves the totals to anyone.")
@partial_option
@connection_options
def totals(
    *,
    twin_id: str,
    series: str,
    from_us: int,
    to_us: int,
    hourly: bool,
    zone: tzinfo | None,
    every: str | None,
    out: Path | None,
    is_partial: bool,
    connection: Connection,
) -> Answer:
    """Shows the count, minimum, maximum, sum and mean of a series over whole hours.

    Samples count by their own times, as they are after any corrections, whose number is shown.
    Totals are kept for ever, also when the nodes no longer keep the samples. `twinledger verify`
    checks a proof offline, and a file of samples against it.
    """
    zone = zone or connection.target.trusted.time_zone
    if every and (zone is None or hourly or out):
        raise click.UsageError(
            "--every needs --tz, such as Europe/Berlin or UTC, and takes no --hourly or --proof."
        )
    check_hours(from_us, to_us, zone or UTC)
    time_text = hour_text if zone is None else partial(local_text, zone=zone)

    async def work(ledger: Ledger) -> tuple[list[Totals], list[str]]:
        twins = ledger.twins
        if every and zone:
            tz = zone_name(zone)
            periods = twins.calendar_totals(
                twin_id, series, from_us, to_us, every=every, tz=tz, partial=is_partial
            )
            rows = [row async for row in periods]
        elif hourly and out is None:
            hours = twins.hourly_totals(twin_id, series, from_us, to_us, partial=is_partial)
            rows = [row async for row in hours]
        else:
            rows = [await twins.totals(twin_id, series, from_us, to_us, partial=is_partial)]
        is_empty = not any(row.count for row in rows)
        return rows, await emptiness_lines(ledger, twin_id, series) if is_empty else []

    rows, remarks = connection.run(work)  # also for a proof: a misspelt name would have a valid one
    if out is not None:
        narrate(remarks, err=True)
        question = proofs.totals(twin_id, series, from_us, to_us, hourly=hourly)
        return prove_to_file(question, None, out, connection)
    if every or hourly:
        lines = _table_lines(rows, ("FROM", "TO") if every else ("HOUR",), time_text)
    else:
        lines = _summary_lines(twin_id, series, rows[0], time_text)
    return Answer({"twin": twin_id, "series": series, "totals": rows}, lines, remarks=remarks)


def _table_lines(
    rows: list[Totals], time_columns: tuple[str, ...], time_text: Callable[[int], str]
) -> Iterator[str]:
    labels, figures = _figures(rows)
    times = [[time_text(row.from_us), time_text(row.to_us)][: len(time_columns)] for row in rows]
    cells = [[*period, *numbers] for period, numbers in zip(times, figures, strict=True)]
    yield table_text((*time_columns, *map(str.upper, labels)), cells)
    yield from _gap_lines(rows)


def _summary_lines(
    twin_id: str, series: str, row: Totals, time_text: Callable[[int], str]
) -> Iterator[str]:
    labels, (figures,) = _figures([row])
    period = [("from", time_text(row.from_us)), ("to", time_text(row.to_us))]
    yield fields_text(
        [("twin", twin_id), ("series", series), *period, *zip(labels, figures, strict=True)]
    )
    yield from _gap_lines([row])


def _gap_lines(rows: list[Totals]) -> Iterator[str]:
    for gap in merged(gap for row in rows for gap in row.gaps if gap.kind in ABSENCES):
        yield sentence(gap.sentence)


def _figures(rows: list[Totals]) -> tuple[list[str], list[list[object]]]:
    """Returns the labels and each row's cells; corrections and gaps only if there are any."""
    labels = ["samples", "min", "max", "sum", "mean"]
    labels += ["corrections"] if any(row.corrections for row in rows) else []
    cells: list[list[object]] = []
    for row in rows:
        sums = (None, None) if row.mean is None else (rounded(row.sum), rounded(row.mean))
        cells.append([row.count, row.min, row.max, *sums, row.corrections][: len(labels)])
    if any(row.gaps for row in rows):
        labels.append("gaps")
        for row, own in zip(rows, cells, strict=True):
            own.append(", ".join(sorted({gap.kind for gap in row.gaps})) or None)
            own[0] = None if row.gaps and not row.count else row.count
    return labels, cells


async def emptiness_lines(ledger: Ledger, twin_id: str, series: str) -> list[str]:
    """Returns where the samples lie, for people who asked for a range that has none."""
    twin = await for_people(lambda: ledger.twins.get(twin_id), None)
    for record in twin.series if twin else ():
        if record.name == escape_path(series):
            first = hour_text(record.earliest_us)
            last = hour_text(record.latest_us)
            return [sentence(f"The samples of {series} lie in the hours from {first} to {last}.")]
    return []
