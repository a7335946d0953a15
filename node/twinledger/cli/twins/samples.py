"""`twinledger twin record` and `twin samples`: the samples of a series, to and from CSV."""

import json
import time
from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.shell.arguments import time_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.dry_runs import dry_run_option, print_simulation
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.numerals import digit_warnings, loses_digits
from twinledger.cli.shell.output import (
    print_answer,
    print_json,
    print_warnings,
    spinner,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.sample_files import (
    SampleFile,
    SampleSource,
    numerals_in,
    read_source,
    sample_lines,
    sample_value,
)
from twinledger.cli.shell.table_options import series_options
from twinledger.cli.twins.model_values import as_meant, registered_model
from twinledger.cli.twins.sample_types import check_readable, fitted_file, with_recorded_words
from twinledger.cli.twins.totals import explain_emptiness
from twinledger.cli.twins.writing import NEGATIVE_VALUES, value_argument
from twinledger.client import (
    Ledger,
    PropertyValue,
    RecordingError,
    Samples,
    Simulation,
    Timestamp,
    TransactionReceipt,
    operations,
)
from twinledger.client.connection.warning import redirected
from twinledger.client.samples import check_not_ahead
from twinledger.exchange.tables.cells import cell_text
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.escapes import escape_path, path_name, twin_name
from twinledger.ledger.json_form import value_to_json
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.phrases import plural

_RESUME: Final = "The same command, without --force, records what is missing."


@dataclass(frozen=True, slots=True)
class _Recorded:
    """The result of recording or simulating, with its file and its number of conflicts."""

    samples: Samples
    receipts: Sequence[TransactionReceipt]
    conflicts: int = 0
    file: SampleFile | None = None
    simulation: Simulation | None = None


@dataclass(frozen=True, slots=True)
class _Sending:
    """The options that say how a file is sent."""

    force: bool
    on_conflict: str
    one_by_one: bool
    dry_run: bool


@exampled_command(
    example="""
twinledger twin record pump-7 temperature 73.9
twinledger twin record pump-7 temperature --csv readings.csv
twinledger twin record pump-7 temperature --csv readings.csv --one-by-one
twinledger twin record pump-7 temperature --csv logger.csv --column Temp --zone Europe/Berlin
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
    help="A table of times and values (CSV, xlsx or Parquet), or - for standard input.",
)
@click.option("--text", is_flag=True, help="Record each value as a text, such as the code 0071.")
@click.option("--force", is_flag=True, help="Do not look for samples that are already recorded.")
@click.option(
    "--on-conflict",
    type=click.Choice(["stop", "skip", "write"]),
    default="stop",
    show_default=True,
    help="What to do if a time already has another value. With write, both count.",
)
@click.option(
    "--one-by-one",
    is_flag=True,
    help="Send each sample in a transaction of its own, so that rules see every one. Much slower.",
)
@series_options
@dry_run_option
@writing_options
def record(
    twin_id: str,
    series: str,
    value: str | None,
    file: Path | None,
    text: bool,
    force: bool,
    on_conflict: str,
    one_by_one: bool,
    mapping: TableMapping,
    dry_run: bool,
    connection: Connection,
) -> None:
    """Adds samples to a series of a twin: one VALUE dated now, or all those of a file.

    A line of the file looks like 2027-03-01 08:00:00,73.9 and the first may be a header. Times
    without a zone are UTC, unless --zone says otherwise. Of several columns, the one that is named
    like SERIES is taken. Gaps are left out. Nothing is sent unless every other line is valid.

    Samples that the series already has are skipped, so an import can be repeated or resumed.
    Another value for a recorded time corrects nothing: both would count, so it stops the command.
    A dry run takes as many samples as fit one transaction.
    """
    if (value is None) == (file is None):
        raise click.UsageError("give either a VALUE, such as 73.9, or --csv FILE")
    if file is None and mapping.given():
        raise click.UsageError("the options for tables need --csv FILE")
    series = escape_path(series)
    source = None if file is None else read_source(file, mapping, path_name(series), as_text=text)
    if source:
        check_readable(source)
    sending = _Sending(force, on_conflict, one_by_one, dry_run)
    typed = {"twin_id": twin_id, "name": series, "sample": value}
    warnings: list[str] = []

    async def send(ledger: Ledger, meant: Mapping[str, Any]) -> _Recorded:
        if source:
            fitted = await fitted_file(ledger, typed, source)
            warnings[:] = await _digit_warnings(ledger, typed, fitted.texts, fitted.values)
            return await _import(ledger, twin_id, series, source, fitted, sending)
        sample = sample_value(meant["sample"], as_text=text and meant == typed)
        warnings[:] = await _digit_warnings(ledger, typed, [meant["sample"]], [sample])
        samples = Samples([time.time_ns() // 1000], [sample])
        operation = operations.record(twin_id, {series: samples})
        if dry_run:
            return _Recorded(samples, [], simulation=await ledger.simulate(operation))
        return _Recorded(samples, [await ledger.submit(operation)])

    try:
        with spinner(f"Recording {source.name}") if source else nullcontext():
            result = connection.run(lambda ledger: as_meant(ledger, typed, partial(send, ledger)))
    except KeyboardInterrupt:
        if source and not dry_run:
            click.echo(_RESUME, err=True)
        raise
    _print_result(printable(f"{twin_name(twin_id)}'s {path_name(series)}"), result, warnings)


async def _digit_warnings(
    ledger: Ledger, typed: Mapping[str, Any], texts: Sequence[str], values: Sequence[PropertyValue]
) -> list[str]:
    numerals = [it for each in map(numerals_in, texts, values) for it in each if loses_digits(it)]
    is_quantity = bool(numerals and await registered_model(ledger, typed))
    return digit_warnings(numerals, "Codes stay texts with --text.", is_quantity=is_quantity)


def _print_result(subject: str, result: _Recorded, warnings: Sequence[str]) -> None:
    samples, receipts, content = result.samples, result.receipts, result.file
    if result.simulation is not None:
        print_simulation(result.simulation, warnings)
        if content and not wants_json():
            _print_reading(content)
        return
    skipped = len(content.lines) - len(samples) - result.conflicts if content else 0
    zoneless = content is not None and content.zoneless
    if wants_json():
        counts = {"recorded": len(samples), "skipped": skipped, "assumed_utc": zoneless}
        left_out = {"gaps": content.gaps if content else 0, "conflicts": result.conflicts}
        lists = {"notes": content.notes if content else [], "receipts": list(receipts)}
        print_json({**counts, **left_out, **lists, **warnings_json(warnings)})
        return
    if samples:
        first, last = (Timestamp(end(samples.times_us)).isoformat() for end in (min, max))
        dates = first if first == last else f"{first} to {last}"
        blocks = dict.fromkeys(str(each.height) for each in (receipts[0], receipts[-1]))
        click.echo(f"Recorded {plural(len(samples), 'sample')} of {subject}, {dates},")
        click.echo(f"in {'block' if len(blocks) == 1 else 'blocks'} {' to '.join(blocks)}.")
    if skipped:
        click.echo(f"Skipped {plural(skipped, 'sample')} that {subject} already has.")
    if result.conflicts:
        click.echo(f"Left out {plural(result.conflicts, 'sample')} whose time has another value.")
    if content:
        _print_reading(content)
    _print_firings(receipts)
    print_warnings(warnings)


def _print_reading(content: SampleFile) -> None:
    if content.gaps:
        click.echo(f"{plural(content.gaps, 'gap')} left out.")
    if content.zoneless:
        click.echo("Times without a zone were read as UTC.")
    for note in content.notes:
        click.echo(printable(note))


def _print_firings(receipts: Sequence[TransactionReceipt]) -> None:
    firings = [each for receipt in receipts for each in receipt.firings]
    counts = Counter((each.rule, each.failed, each.code) for each in firings)
    last_details = {(each.rule, each.code): each.detail for each in firings}
    for (rule, failed, code), count in sorted(counts.items()):
        times, reason = (
            plural(count, "time"),
            filter(None, (code, last_details[rule, code])),
        )
        outcome = f"failed {times} ({': '.join(reason)})" if failed else f"fired {times}"
        click.echo(printable(f"The rule {rule} {outcome}."))


async def _import(
    ledger: Ledger,
    twin_id: str,
    series: str,
    source: SampleSource,
    file: SampleFile,
    sending: _Sending,
) -> _Recorded:
    """Records the samples of a file that the series lacks, or simulates that."""
    latest_us = max(file.times_us)
    try:
        check_not_ahead(series, latest_us, ledger.now_us)
    except LedgerError as error:
        line = file.lines[file.times_us.index(latest_us)]
        raise LedgerError(error.code, f"{file.name}, line {line}: {error.detail}") from None
    known = Samples() if sending.force else await _recorded_before(ledger, twin_id, series, file)
    file = with_recorded_words(file, source, known)
    indexes, others = _compared(file, known)
    conflicts = [each for each in indexes if file.times_us[each] in others]
    if conflicts and sending.on_conflict == "stop":
        conflict = _conflict(file, conflicts, others)
        if not sending.dry_run:
            raise conflict
        click.echo(f"Without --dry-run this would stop: {conflict.detail}.", err=True)
    if sending.on_conflict == "skip":
        indexes = [each for each in indexes if file.times_us[each] not in others]
    left_out = len(conflicts) if sending.on_conflict == "skip" else 0
    samples = Samples([file.times_us[i] for i in indexes], [file.values[i] for i in indexes])
    if sending.dry_run and samples:
        first = samples[:1] if sending.one_by_one else samples
        simulation = await ledger.simulate(operations.record(twin_id, {series: first}))
        return _Recorded(samples, [], left_out, file, simulation)
    try:
        receipts = await ledger.twins.record(
            twin_id, {series: samples}, one_by_one=sending.one_by_one
        )
    except RecordingError as error:
        left = sum(len(each.samples) for each in (*error.uncertain, *error.unrecorded))
        plain = source.plain
        is_refused = error.code is Code.MODEL_VIOLATION and left == len(file.lines)
        if is_refused and sending.force and plain and plain.words and not file.words:
            # Whoever may not read the twin learns only now that its model may want texts.
            with suppress_codes(Code.MODEL_VIOLATION):
                return await _import(ledger, twin_id, series, source, plain, sending)
        error.detail += f". It stopped at line {file.lines[indexes[-left]]} of {file.name}."
        if error.uncertain:
            error.detail += f" Wait until that transaction is in a block or has expired. {_RESUME}"
        elif left < len(file.lines):
            error.detail += f" The lines before it are recorded. {_RESUME}"
        raise
    return _Recorded(samples, receipts, left_out, file)


def _conflict(
    file: SampleFile, conflicts: Sequence[int], others: Mapping[int, PropertyValue]
) -> LedgerError:
    count, first = len({file.times_us[each] for each in conflicts}), conflicts[0]
    time_us = file.times_us[first]
    new, old = (printable(cell_text(it, True), 60) for it in (file.values[first], others[time_us]))
    detail = (
        f"{plural(count, 'time already has', 'times already have')} another value. Line"
        f" {file.lines[first]} of {file.name} has {new} for {Timestamp(time_us).isoformat()}, where"
        f" {old} is recorded. A sample cannot be replaced, so both would count"
    )
    return LedgerError(Code.IMPORT_CONFLICT, detail)


async def _recorded_before(ledger: Ledger, twin_id: str, series: str, file: SampleFile) -> Samples:
    """Returns the samples that the series has in the file's span of time."""
    await ledger.linearize()  # an interrupted import may have used another node
    try:
        with redirected(lambda _: None):  # that the series is new is no news here
            return await ledger.twins.samples(
                twin_id, series, min(file.times_us), max(file.times_us) + 1
            )
    except LedgerError as error:
        if error.code is Code.PRUNED:
            error.detail += ". Nothing was sent. With --force, every line counts as new"
        elif error.code in (Code.ACCESS_DENIED, Code.TWIN_NOT_FOUND):
            error.detail += ". Nothing was sent. Whoever may write but not read needs --force"
        raise


def _compared(file: SampleFile, known: Samples) -> tuple[list[int], dict[int, PropertyValue]]:
    """Returns the indexes of the samples to record, and by time the known values that no line has.

    Each known sample stands for one line. A file may have two values for one time, so a resumed
    import meets times that are already recorded, without any conflict.
    """
    counts = Counter(_identity(*sample) for sample in known)
    indexes = []
    for index, sample in enumerate(map(_identity, file.times_us, file.values)):
        if counts.get(sample):
            counts[sample] -= 1
        else:
            indexes.append(index)
    in_file = set(map(_identity, file.times_us, file.values)) if indexes and known else set()
    others = {at: value for at, value in known if _identity(at, value) not in in_file}
    return indexes, others


def _identity(time_us: int, value: PropertyValue) -> Hashable:
    """Returns what two equal samples share: 5 equals 5.0, but not true."""
    is_number = type(value) in (int, float)
    return time_us, value if is_number else json.dumps(value_to_json(value), sort_keys=True)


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
@connection_options
def print_samples(
    twin_id: str, series: str, start: int | None, end: int | None, connection: Connection
) -> None:
    """Prints the samples of a series as CSV, in the order in which they were recorded.

    A TIME is like 2027-03-01T08:00Z or now-2h.
    """

    async def work(ledger: Ledger) -> Samples:
        samples = await ledger.twins.samples(twin_id, series, start, end)
        if not wants_json() and not samples:
            await explain_emptiness(ledger, twin_id, series)
        return samples

    samples = connection.run(work)
    print_answer(
        {"twin": twin_id, "series": series, **samples.to_json(), **warnings_json([])},
        "\n".join(sample_lines(samples)),
    )
