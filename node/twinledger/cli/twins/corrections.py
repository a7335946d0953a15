"""`twinledger twin correct` and `twin corrections`: changes a sample, and lists such changes."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import click

from twinledger.bulk.tables.mapping import TableMapping
from twinledger.cli.shell.answers import (
    Answer,
)
from twinledger.cli.shell.arguments import escape_callback, time_of
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.consent import consent_options
from twinledger.cli.shell.dry_runs import dry_run_option
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import partial_option
from twinledger.cli.shell.output import (
    sentence,
    table_text,
    time_text,
)
from twinledger.cli.shell.rendering import duration_note, event_lines, value_text
from twinledger.cli.shell.table_options import series_options
from twinledger.cli.twins.writing import NEGATIVE_VALUES, value_argument
from twinledger.client import (
    Corrected,
    Correction,
    Ledger,
    PropertyValue,
    SampleChange,
    SampleSource,
    Slot,
    Timestamp,
)
from twinledger.core.inputs.values import read_sample
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.escapes import escape_path, path_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.receipt import Firing
from twinledger.core.proofs.wording.phrases import plural

_LISTED_MAX: Final = 10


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
@click.argument("series", callback=escape_callback(escape_path))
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
) -> Answer:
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
    source = None if file is None else read_source(file, series, mapping, connection, as_text=text)

    async def send(ledger: Ledger) -> Corrected:
        sample_time = Timestamp(time_us)
        terms = dict[str, Any](reason=reason)
        for argument, typed in (("old", old), ("value", value)):
            if typed is not None:
                terms[argument] = await _sample_value(ledger, twin_id, series, typed, as_text=text)
        if until_us is not None:
            terms["until"] = Timestamp(until_us)
        if source is not None:
            terms["samples"] = await ledger.readings.read_file(twin_id, series, source)
        if asking_terms():
            prepare = ledger.prepare.withdraw if withdraw else ledger.prepare.correct
            await ask(ledger, await prepare(twin_id, series, sample_time, **terms))
        change = ledger.twins.withdraw if withdraw else ledger.twins.correct
        return await change(twin_id, series, sample_time, **terms, dry_run=dry_run)

    result = connection.run(send)
    return Answer(
        {"twin": twin_id, "series": series, **to_json(result)},
        corrected_lines(f"{twin_id}'s {series}", result),
    )


async def _sample_value(
    ledger: Ledger, twin_id: str, series: str, text: str, *, as_text: bool
) -> PropertyValue:
    if as_text:
        return read_sample(text, as_text=True)
    return (await ledger.twins.parse(twin_id, {series: text}, slot=Slot.SERIES))[series]


def read_source(
    file: Path, series: str, mapping: TableMapping, connection: Connection, *, as_text: bool
) -> SampleSource:
    """Loads the table of a series. Its times without a zone are in the profile's."""
    zone = connection.target.trusted.zone
    return SampleSource.read(
        file, path_name(series), as_text=as_text, options=mapping.given(), default_zone=zone
    )


def corrected_lines(subject: str, result: Corrected) -> Iterator[str]:
    """Yields the first changes of a series that were made, or that would be."""
    for change in result.changes[:_LISTED_MAX]:
        sample = f"{subject} at {Timestamp(change.time_us).isoformat()}"
        old = _text(change.old)
        if change.withdrawn:
            verb = "Withdrew" if result.receipts else "Would withdraw"
            yield sentence(f"{verb} {sample}, which was {old}.")
        else:
            verb = "Corrected" if result.receipts else "Would correct"
            yield sentence(f"{verb} {sample} from {old} to {_text(change.new)}.")
    if rest := result.changes[_LISTED_MAX:]:
        yield f"Likewise {plural(len(rest), 'more sample')}."
    if result.receipts:
        last = result.receipts[-1]
        if last.firings:
            yield from event_lines(last)[last.firings[0].position :]
        yield from _likely_cause(last.firings)
        yield f"in block {last.height}, transaction {last.transaction_id.hex()}"
        return
    if result.simulation:
        receipt = result.simulation.receipt
        for firing in receipt.firings_without_notices:
            verb = "fail" if firing.failed else "fire"
            note = duration_note(firing.detail)
            yield sentence(f"The rule {firing.rule} would {verb}.{note}")
        yield from _likely_cause(receipt.firings)
        for notice in receipt.notices:
            yield sentence(f"The rule {notice.rule} would raise an alarm after failing.")
    else:
        yield "Its hour takes several transactions or is private, so rules were not tried."
    yield "Nothing was changed. This is one node's unproven answer."


def _likely_cause(firings: Iterable[Firing]) -> Iterator[str]:
    """Only admins and auditors get the detail that tells an unknown duration from other errors."""
    if any(firing.code == Code.RULE_ERROR and not firing.detail for firing in firings):
        yield (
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
@click.argument("series", callback=escape_callback(escape_path))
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
) -> Answer:
    """Lists the corrected samples of a series: old and new value, who, when and why.

    A TIME is that of the samples. The list is proven to be complete, also after pruning.
    """
    corrections = connection.run(
        lambda ledger: ledger.twins.corrections(twin_id, series, start, end, partial=is_partial)
    )
    record = {"twin": twin_id, "series": series, "corrections": corrections}
    return Answer(record, _correction_lines(corrections))


def _correction_lines(corrections: Sequence[Correction]) -> Iterator[str]:
    if not corrections:
        yield "No sample was corrected."
        return
    rows = [
        (
            *_cells(change),
            ",".join(correction.origin.authors),
            time_text(correction.origin.block_time_us),
            correction.reason,
        )
        for correction in corrections
        for change in correction.changes
    ]
    yield table_text(("SAMPLE", "OLD", "NEW", "BY", "WHEN", "REASON"), rows)


def _cells(change: SampleChange) -> Sequence[str]:
    new = "(withdrawn)" if change.withdrawn else _text(change.new)
    return Timestamp(change.time_us).isoformat(), _text(change.old), new
