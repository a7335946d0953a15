"""`twinledger twin record` and `twin samples`: the samples of a series, to and from CSV."""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import click

from twinledger.bulk.readings.results import RESUME
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.cli.content.arguments import private_series_options
from twinledger.cli.shell.answers import (
    Answer,
)
from twinledger.cli.shell.arguments import time_of
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.consent import consent_options, rules_consent_option
from twinledger.cli.shell.dry_runs import (
    dry_run_option,
    simulation_lines,
)
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import partial_option, rare_option
from twinledger.cli.shell.output import (
    spinner,
)
from twinledger.cli.shell.rendering import duration_note
from twinledger.cli.shell.table_options import series_options
from twinledger.cli.twins.corrections import (
    corrected_lines,
    read_source,
)
from twinledger.cli.twins.totals import emptiness_lines
from twinledger.cli.twins.writing import NEGATIVE_VALUES, value_argument
from twinledger.client import (
    Ledger,
    RecordedSeries,
    SampleSource,
    Timestamp,
    TransactionReceipt,
)
from twinledger.core.inputs.cells import sample_lines
from twinledger.core.ledger.escapes import escape_path, path_name, twin_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural


@exampled_command(
    example="""
twinledger twin record pump-7 temperature 73.9
twinledger twin record pump-7 temperature --csv readings.csv
twinledger twin record pump-7 temperature --csv readings.csv --one-by-one
twinledger twin record pump-7 temperature --csv logger.csv --column Temp --zone Europe/Berlin
twinledger twin record patient-3 pulse --csv day.csv --for member:insurer
""",
    context_settings=NEGATIVE_VALUES,
)
@twin_argument
@click.argument("series")
@value_argument("value")
@click.option(
    "--csv",
    "file",
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
    help="A table of times and values (CSV, xlsx, xls, ods or Parquet; also in gz or zip), or -"
    " for standard input.",
)
@click.option("--text", is_flag=True, help="Record each value as a text, such as the code 0071.")
@rare_option("--number", is_flag=True, help="Record each value as a number, even one like 0071.")
@rare_option("--force", is_flag=True, help="Do not look for samples that are already recorded.")
@click.option(
    "--on-conflict",
    type=click.Choice(["stop", "skip", "write"]),
    default="stop",
    show_default=True,
    help="What to do if a time already has another value. With write, both count.",
)
@click.option("--correct", is_flag=True, help="Correct the samples whose time has another value.")
@click.option("--reason", default="", metavar="TEXT", help="With --correct or --ask: why.")
@rare_option(
    "--one-by-one",
    is_flag=True,
    help="Send each sample in a transaction of its own, for rules of edition 1. Much slower.",
)
@private_series_options
@rules_consent_option
@series_options
@dry_run_option
@consent_options
@writing_options
def record(
    twin_id: str,
    series: str,
    value: str | None,
    file: Path | None,
    text: bool,
    number: bool,
    force: bool,
    on_conflict: str,
    correct: bool,
    reason: str,
    one_by_one: bool,
    mapping: TableMapping,
    dry_run: bool,
    connection: Connection,
    **private: Any,
) -> Answer:
    """Adds samples to a series of a twin: one VALUE dated now, or all those of a file.

    A line of the file looks like 2027-03-01T08:00Z,73.9 and the first may be a header. Times
    without a zone need --zone, or a zone in the profile. Of several columns, the one that is named
    like SERIES is taken. Gaps are left out. Nothing is sent unless every other line is valid.

    Samples that the series already has are skipped, so an import can be repeated or resumed.
    Another value for a recorded time stops the command, unless --correct makes it a correction.
    A dry run takes as many samples as fit one transaction.
    """
    if (value is None) == (file is None):
        raise click.UsageError("give either a VALUE, such as 73.9, or --csv FILE")
    if file is None and mapping.given():
        raise click.UsageError("the options for tables need --csv FILE")
    if text and number:
        raise click.UsageError("pass either --text or --number")
    _check_correct(correct, reason, compares=file is not None and not force)
    series = escape_path(series)
    source = None if file is None else _checked_source(file, series, mapping, connection, text)
    terms: dict[str, Any] = {
        **private,
        "as_number": number,
        "dry_run": dry_run,
        "for_approval": asking_terms() is not None,
    }

    async def send(ledger: Ledger) -> RecordedSeries:
        if source is None:
            result = await ledger.readings.record_value(
                twin_id, series, value or "", as_text=text, **terms
            )
        else:
            result = await ledger.readings.record_file(
                twin_id,
                series,
                source,
                force=force,
                on_conflict=on_conflict,
                correction_reason=reason if correct else "",
                one_by_one=one_by_one,
                **terms,
            )
        if asking_terms():
            await ask(ledger, result.operations)
        return result

    try:
        with spinner(f"Recording {source.name}") if source else nullcontext():
            result = connection.run(send)
    except KeyboardInterrupt:
        if source and not dry_run:
            click.echo(RESUME, err=True)
        raise
    if result.refusal:
        click.echo(f"Without --dry-run this would stop: {result.refusal.detail}.", err=True)
    subject = printable(f"{twin_name(twin_id)}'s {path_name(series)}")
    return Answer(_json(result, has_file=source is not None), _lines(subject, result))


def _checked_source(
    file: Path, series: str, mapping: TableMapping, connection: Connection, as_text: bool
) -> SampleSource:
    """Loads a table, and finds its faults before any node is asked."""
    source = read_source(file, series, mapping, connection, as_text=as_text)
    source.check()
    return source


def _check_correct(correct: bool, reason: str, *, compares: bool) -> None:
    if correct != bool(reason) and (correct or not asking_terms()):
        raise click.UsageError("--correct and --reason TEXT need each other")
    if correct and not compares:
        raise click.UsageError("--correct needs --csv FILE, and takes no --force")


def _json(result: RecordedSeries, *, has_file: bool) -> dict[str, Any]:
    document: dict[str, Any]
    if result.simulation is not None:
        document = to_json(result.simulation)
        if has_file:
            document["notes"] = result.notes
    else:
        document = {
            "recorded": len(result.samples),
            "skipped": result.skipped,
            "gaps": result.gaps,
            "conflicts": result.conflicts,
            "notes": result.notes,
            "receipts": result.receipts,
        }
    if result.corrected:
        document["corrected"] = result.corrected
    if result.private:
        document["private"] = result.private
        if not result.receipts:
            document |= {"recorded": 0, "would_record": len(result.samples)}
    return document


def _lines(subject: str, result: RecordedSeries) -> Iterator[str]:
    if result.corrected:
        yield from corrected_lines(subject, result.corrected)
    if result.simulation is not None:
        yield from simulation_lines(result.simulation)
    else:
        if result.samples:
            yield from _recorded_lines(subject, result)
        if result.skipped:
            yield f"Skipped {plural(result.skipped, 'sample')} that {subject} already has."
        if result.conflicts:
            yield f"Left out {plural(result.conflicts, 'sample')} whose time has another value."
    if result.gaps:
        yield f"{plural(result.gaps, 'gap')} left out."
    yield from map(printable, result.notes)
    yield from map(printable, _firing_lines(result.receipts))


def _recorded_lines(subject: str, result: RecordedSeries) -> Iterator[str]:
    times_us, receipts = result.samples.times_us, result.receipts
    first = Timestamp(min(times_us)).isoformat()
    last = Timestamp(max(times_us)).isoformat()
    period = first if first == last else f"{first} to {last}"
    samples = f"{plural(len(times_us), 'sample')} of {subject}, {period}"
    if receipts:
        lowest = receipts[0].height
        highest = receipts[-1].height
        yield f"Recorded {samples},"
        yield f"in block {lowest}." if lowest == highest else f"in blocks {lowest} to {highest}."
    else:
        yield f"Would record {samples}. Nothing was changed."
    if result.private:
        yield printable(f"Private, for {'; or by their time for '.join(map(str, result.private))}.")


def _firing_lines(receipts: Sequence[TransactionReceipt]) -> Iterator[str]:
    """Yields how often each rule fired, failed, raised an alarm and acted on a related twin."""
    firings = [
        firing
        for receipt in receipts
        for firing in receipt.firings_without_notices
        if not firing.related_id
    ]
    counts = Counter((firing.rule, firing.failed, firing.code) for firing in firings)
    last_details = {(firing.rule, firing.code): firing.detail for firing in firings}
    for (rule, failed, code), count in sorted(counts.items()):
        times = plural(count, "time")
        detail = last_details[rule, code]
        if failed:
            outcome = f"failed {times} ({': '.join(filter(None, (code, detail)))})"
        elif code:
            outcome = f"fired {times} and left out an action: {detail or 'its samples are old'}"
        else:
            outcome = f"fired {times}"
        yield f"The rule {rule} {outcome}.{duration_note(detail)}"
    alarms = Counter(notice.rule for receipt in receipts for notice in receipt.notices)
    for rule, count in sorted(alarms.items()):
        yield f"The rule {rule} raised {plural(count, 'alarm')} after failing."
    actions = Counter(
        firing.rule
        for receipt in receipts
        for firing in receipt.firings
        if firing.related_id and not firing.failed
    )
    for rule, count in sorted(actions.items()):
        yield f"The rule {rule} acted on {plural(count, 'related twin')}."


@exampled_command(
    "samples",
    example="""
twinledger twin samples pump-7 temperature --from now-1h
twinledger twin samples pump-7 temperature --from 2027-03-01T08:00Z --to 2027-03-01T09:00Z
""",
)
@twin_argument
@click.argument("series")
@click.option("--from", "start", callback=time_of, metavar="TIME", help="Only from this time on.")
@click.option("--to", "end", callback=time_of, metavar="TIME", help="Only before this time.")
@partial_option
@connection_options
def list_samples(
    *,
    twin_id: str,
    series: str,
    start: int | None,
    end: int | None,
    is_partial: bool,
    connection: Connection,
) -> Answer:
    """Prints the samples of a series as CSV, in the order in which they were recorded.

    A TIME is like 2027-03-01T08:00Z or now-2h.
    """

    async def work(ledger: Ledger) -> Answer:
        samples = await ledger.twins.samples(twin_id, series, start, end, partial=is_partial)
        return Answer(
            {"twin": twin_id, "series": series, **samples.to_json()},
            "\n".join(sample_lines(samples.times_us, samples.values)),
            remarks=() if samples else await emptiness_lines(ledger, twin_id, series),
        )

    return connection.run(work)
