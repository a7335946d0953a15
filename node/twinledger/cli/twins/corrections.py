"""`twinledger twin correct` and `twin corrections`: changes a sample, and lists such changes."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import click

from twinledger.bulk.tables.mapping import TableMapping
from twinledger.cli.shell.arguments import escaping, time_of
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.consent import consent_options
from twinledger.cli.shell.dry_runs import dry_run_option
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import partial_option
from twinledger.cli.shell.output import (
    print_json,
    print_sentence,
    print_table,
    time_text,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.rendering import duration_note, event_lines, value_text
from twinledger.cli.shell.sample_files import read_source
from twinledger.cli.shell.table_options import series_options
from twinledger.cli.twins.model_values import Fitter
from twinledger.cli.twins.sample_types import fitted_file
from twinledger.cli.twins.writing import NEGATIVE_VALUES, value_argument
from twinledger.client import Corrected, Ledger, SampleChange, Samples, Timestamp
from twinledger.client.internal.reading import possible_notices, without_notices
from twinledger.client.internal.writing import SeriesCorrector, Wanted, withdrawals, writer_of
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.escapes import escape_path, path_name, twin_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.receipt import Firing
from twinledger.core.proofs.wording.phrases import plural


@exampled_command(
    example="""
twinledger twin correct pack-42 soh 2026-01-01T00:00Z 87 --reason "decimal slip"
twinledger twin correct pack-42 soh 2026-01-01T00:00Z --withdraw --reason "sensor unplugged"
twinledger twin correct pack-42 soh now-2d --until now-1d --withdraw --reason loose
twinledger twin correct pack-42 soh 2026-01-01T00:00Z 87 --reason slip --samples january.csv
""",
    context_settings=NEGATIVE_VALUES,
)
@twin_argument
@click.argument("series", callback=escaping(escape_path))
@click.argument("time_us", metavar="TIME", callback=time_of)
@value_argument("value")
@click.option("--withdraw", is_flag=True, help="Let the sample no longer count.")
@click.option(
    "--until",
    "until_us",
    callback=time_of,
    metavar="TIME",
    help="With --withdraw: all samples from TIME until before this one.",
)
@click.option("--reason", required=True, metavar="TEXT", help="Why. It stays on the ledger.")
@click.option("--old", metavar="VALUE", help="The wrong value, if the time has several.")
@click.option("--text", is_flag=True, help="Take each value as a text, such as the code 0071.")
@click.option(
    "--samples",
    "file",
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
    help="A table with all samples of the hour, if the nodes have pruned its blocks.",
)
@series_options
@dry_run_option
@consent_options
@writing_options
def correct(
    *,
    twin_id: str,
    series: str,
    time_us: int,
    value: str | None,
    withdraw: bool,
    until_us: int | None,
    reason: str,
    old: str | None,
    text: bool,
    file: Path | None,
    mapping: TableMapping,
    dry_run: bool,
    connection: Connection,
) -> None:
    """Gives the sample of a TIME another VALUE, or withdraws it.

    Totals then have the corrected figures, and count the correction. The old value stays on the
    ledger, with who corrected it, when and why. It needs protocol 2 and the right to correct.
    """
    if (value is None) != withdraw:
        raise click.UsageError("give either the right VALUE, such as 87, or --withdraw")
    if until_us is not None and (old is not None or not withdraw):
        raise click.UsageError("--until needs --withdraw, and takes no --old")
    if file is None and mapping.given().keys() - {"zone"}:
        raise click.UsageError("the options for tables need --samples FILE")
    source, zone = None, connection.target.trusted.zone
    if file is not None:
        source = read_source(file, mapping, path_name(series), as_text=text, default_zone=zone)

    async def send(ledger: Ledger) -> Corrected:
        read, samples = partial(Fitter(ledger, twin_id).sample, series, as_text=text), None
        wrong, new = [None if each is None else await read(each) for each in (old, value)]
        if source is not None:
            copy = await fitted_file(
                ledger, twin_id, series, replace(source, twin=twin_name(twin_id))
            )
            samples = Samples(map(Timestamp, copy.times_us), copy.values)
        wanted = [Wanted.of(Timestamp(time_us), wrong, new, withdrawn=withdraw)]
        if until_us is not None:
            corrector = _corrector(ledger, twin_id, series, reason, samples)
            wanted = await withdrawals(corrector, time_us, until_us)
        return await correct_series(
            ledger, twin_id, series, wanted, reason, samples, dry_run=dry_run
        )

    result = connection.run(send)
    if wants_json():
        print_json({"twin": twin_id, "series": series, **to_json(result), **warnings_json([])})
    else:
        print_corrected(f"{twin_id}'s {series}", result)


async def correct_series(
    ledger: Ledger,
    twin_id: str,
    series: str,
    wanted: Iterable[Wanted],
    reason: str,
    copy: Samples | None = None,
    *,
    dry_run: bool,
) -> Corrected:
    """Corrects samples, or asks for the approval of that. The names are in the ledger's form."""
    corrector = _corrector(ledger, twin_id, series, reason, copy)
    if asking_terms():
        await ask(ledger, await corrector.for_approval(wanted))
    return await corrector.run(wanted, dry_run=dry_run)


def _corrector(
    ledger: Ledger, twin_id: str, series: str, reason: str, copy: Samples | None
) -> SeriesCorrector:
    writer = writer_of(ledger)
    return SeriesCorrector(writer.session, writer, writer.reads, twin_id, series, reason, copy)


def print_corrected(subject: str, result: Corrected) -> None:
    """Prints the first changes of a series that were made, or that would be."""
    for change in result.changes[:10]:
        sample, old = f"{subject} at {Timestamp(change.time_us).isoformat()}", _text(change.old)
        verbs = (
            ("Corrected", "Withdrew") if result.receipts else ("Would correct", "Would withdraw")
        )
        how = f", which was {old}" if change.withdrawn else f" from {old} to {_text(change.new)}"
        print_sentence(f"{verbs[change.withdrawn]} {sample}{how}.")
    if rest := result.changes[10:]:
        click.echo(f"Likewise {plural(len(rest), 'more sample')}.")
    if result.receipts:
        last = result.receipts[-1]
        for line in event_lines(last)[last.firings[0].position :] if last.firings else ():
            click.echo(line)
        _print_likely_cause(last.firings)
        click.echo(f"in block {last.height}, transaction {last.transaction_id.hex()}")
        return
    if result.simulation:
        for firing in without_notices(result.simulation.receipt):
            verb, note = "fail" if firing.failed else "fire", duration_note(firing.detail)
            print_sentence(f"The rule {firing.rule} would {verb}.{note}")
        _print_likely_cause(result.simulation.receipt.firings)
        for firing in possible_notices(result.simulation.receipt):
            print_sentence(f"The rule {firing.rule} would raise an alarm after failing.")
    else:
        click.echo("Its hour takes several transactions or is private, so rules were not tried.")
    click.echo("Nothing was changed. This is one node's unproven answer.")


def _print_likely_cause(firings: Iterable[Firing]) -> None:
    """Only admins and auditors get the detail that tells an unknown duration from other errors."""
    if any(it.code == Code.RULE_ERROR and not it.detail for it in firings):
        click.echo(
            "That is usual for a rule with a duration: after a correction the ledger cannot tell"
            " the duration, so a mirror judges any alarm."
        )


def _text(value: Any) -> str:
    return value_text(value, full=True)


@exampled_command(
    "corrections",
    example="twinledger twin corrections pack-42 soh --from 2026-01-01T00:00Z",
)
@twin_argument
@click.argument("series", callback=escaping(escape_path))
@click.option("--from", "start", callback=time_of, metavar="TIME", help="Only from this time on.")
@click.option("--to", "end", callback=time_of, metavar="TIME", help="Only before this time.")
@partial_option
@connection_options
def list_corrections(
    *,
    twin_id: str,
    series: str,
    start: int | None,
    end: int | None,
    is_partial: bool,
    connection: Connection,
) -> None:
    """Lists the corrected samples of a series: old and new value, who, when and why.

    A TIME is that of the samples. The list is proven to be complete, also after pruning.
    """
    corrections = connection.run(
        lambda it: it.twins.corrections(twin_id, series, start, end, partial=is_partial)
    )
    if wants_json():
        content = {"twin": twin_id, "series": series, "corrections": list(corrections)}
        print_json(content | warnings_json([]))
    elif not corrections:
        click.echo("No sample was corrected.")
    else:
        rows = [
            (
                *_cells(change),
                ",".join(it.origin.authors),
                time_text(it.origin.block_time_us),
                it.reason,
            )
            for it in corrections
            for change in it.changes
        ]
        print_table(("SAMPLE", "OLD", "NEW", "BY", "WHEN", "REASON"), rows)


def _cells(change: SampleChange) -> Sequence[str]:
    new = "(withdrawn)" if change.withdrawn else _text(change.new)
    return Timestamp(change.time_us).isoformat(), _text(change.old), new
