"""`twinledger twin record` and `twin samples`: the samples of a series, to and from CSV."""

import time
from collections import Counter
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from twinledger.bulk.tables.mapping import TableMapping
from twinledger.cli.content.arguments import private_series_options
from twinledger.cli.shell.arguments import time_of
from twinledger.cli.shell.asking.options import ask, asking_terms, refuse_to_ask, submit
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.consent import consent_options, rules_consent_option
from twinledger.cli.shell.dry_runs import dry_run_option, print_simulation
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import partial_option, rare_option
from twinledger.cli.shell.output import (
    print_answer,
    print_json,
    spinner,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.rendering import duration_note
from twinledger.cli.shell.sample_files import SampleFile, SampleSource, read_source
from twinledger.cli.shell.table_options import series_options
from twinledger.cli.twins.corrections import correct_series, print_corrected
from twinledger.cli.twins.file_comparison import compared, conflict_error, recorded_before
from twinledger.cli.twins.model_values import Fitter
from twinledger.cli.twins.private_recording import Readership, private_write, readership
from twinledger.cli.twins.sample_types import check_readable, fitted_file, with_recorded_words
from twinledger.cli.twins.totals import explain_emptiness
from twinledger.cli.twins.writing import NEGATIVE_VALUES, value_argument
from twinledger.client import (
    Corrected,
    Ledger,
    PropertyValue,
    RecordingError,
    SampleChange,
    Samples,
    Simulation,
    Timestamp,
    TransactionReceipt,
    operations,
)
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.reading import (
    FormerSamples,
    in_order_for_rules,
    possible_notices,
    without_notices,
)
from twinledger.client.internal.writing import (
    Privacy,
    Wanted,
    check_not_ahead,
    operations_of,
    pack,
    planner_of,
    readings,
    refused_row,
)
from twinledger.core.inputs.cells import sample_lines
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_path, path_name, twin_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural

if TYPE_CHECKING:
    from twinledger.client.internal.writing import PrivateWrite

_RESUME: Final = "The same command, without --force, records what is missing."


@dataclass(frozen=True, slots=True)
class _Recorded:
    """The result of recording or simulating, with its file and its number of conflicts."""

    samples: Samples
    receipts: Sequence[TransactionReceipt]
    conflicts: int = 0
    file: SampleFile | None = None
    simulation: Simulation | None = None
    corrected: Corrected | None = None
    private: Sequence[Readership] = ()


@dataclass(frozen=True, slots=True)
class _Sending:
    """The options that say how a file is sent."""

    force: bool
    on_conflict: str
    one_by_one: bool
    dry_run: bool
    correction_reason: str
    privacy: Privacy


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
) -> None:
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
    source, zone = None, connection.target.trusted.zone
    if file is not None:
        source = read_source(file, mapping, path_name(series), as_text=text, default_zone=zone)
        check_readable(source)
    sending = _Sending(
        force, on_conflict, one_by_one, dry_run, reason * correct, Privacy.of(**private)
    )

    async def send(ledger: Ledger) -> _Recorded:
        if source:
            fitted = await fitted_file(
                ledger, twin_id, series, source, force=force, refuses_codes=not number
            )
            return await _import(ledger, twin_id, series, source, fitted, sending)
        fitter = Fitter(ledger, twin_id)
        sample = await fitter.sample(series, value or "", as_text=text, as_number=number)
        return await _record_one(ledger, twin_id, series, sample, sending)

    try:
        with spinner(f"Recording {source.name}") if source else nullcontext():
            result = connection.run(send)
    except KeyboardInterrupt:
        if source and not dry_run:
            click.echo(_RESUME, err=True)
        raise
    _print_result(printable(f"{twin_name(twin_id)}'s {path_name(series)}"), result)


async def _record_one(
    ledger: Ledger, twin_id: str, series: str, value: PropertyValue, sending: _Sending
) -> _Recorded:
    samples = Samples([time.time_ns() // 1000], [value])
    if write := await private_write(ledger, twin_id, series, sending.privacy):
        readers = await readership(write, samples, dry_run=sending.dry_run)
        return _Recorded(samples, [] if sending.dry_run else await write.send(), private=readers)
    operation = operations.record(twin_id, {series: samples})
    if sending.dry_run:
        return _Recorded(samples, [], simulation=await ledger.simulate(operation))
    return _Recorded(samples, [await submit(ledger, operation)])


def _check_correct(correct: bool, reason: str, *, compares: bool) -> None:
    if correct != bool(reason) and (correct or not asking_terms()):
        raise click.UsageError("--correct and --reason TEXT need each other")
    if correct and not compares:
        raise click.UsageError("--correct needs --csv FILE, and takes no --force")


def _print_result(subject: str, result: _Recorded) -> None:
    samples, receipts, content = result.samples, result.receipts, result.file
    if result.corrected and not wants_json():
        print_corrected(subject, result.corrected)
    if result.simulation is not None:
        more = {"corrected": result.corrected} if result.corrected else {}
        if wants_json():
            notes = {"notes": content.notes} if content else {}
            print_json(to_json(result.simulation) | more | notes | warnings_json([]))
        else:
            print_simulation(result.simulation, [])
        if content and not wants_json():
            _print_reading(content)
        return
    changed = len(samples) + (len(result.corrected.changes) if result.corrected else 0)
    skipped = len(content.lines) - changed - result.conflicts if content else 0
    if wants_json():
        counts = {"recorded": len(samples), "skipped": skipped}
        left_out = {"gaps": content.gaps if content else 0, "conflicts": result.conflicts}
        lists = {"notes": content.notes if content else [], "receipts": list(receipts)}
        more = {"corrected": result.corrected} if result.corrected else {}
        print_json(
            {
                **counts,
                **left_out,
                **lists,
                **more,
                **_private_json(result),
                **warnings_json([]),
            }
        )
        return
    if samples:
        _print_recorded(subject, result)
    if skipped:
        click.echo(f"Skipped {plural(skipped, 'sample')} that {subject} already has.")
    if result.conflicts:
        click.echo(f"Left out {plural(result.conflicts, 'sample')} whose time has another value.")
    if content:
        _print_reading(content)
    _print_firings(receipts)


def _private_json(result: _Recorded) -> dict[str, Any]:
    if not result.private:
        return {}
    dry_run = {} if result.receipts else {"recorded": 0, "would_record": len(result.samples)}
    return {"private": [each._asdict() for each in result.private], **dry_run}


def _print_recorded(subject: str, result: _Recorded) -> None:
    samples, receipts = result.samples, result.receipts
    first, last = (Timestamp(end(samples.times_us)).isoformat() for end in (min, max))
    what = f"{plural(len(samples), 'sample')} of {subject}, {first}" + f" to {last}" * (
        first != last
    )
    if receipts:
        blocks = dict.fromkeys(str(each.height) for each in (receipts[0], receipts[-1]))
        click.echo(f"Recorded {what},")
        click.echo(f"in {'block' if len(blocks) == 1 else 'blocks'} {' to '.join(blocks)}.")
    else:
        click.echo(f"Would record {what}. Nothing was changed.")
    if result.private:
        click.echo(
            printable(f"Private, for {'; or by their time for '.join(map(str, result.private))}.")
        )


def _print_reading(content: SampleFile) -> None:
    if content.gaps:
        click.echo(f"{plural(content.gaps, 'gap')} left out.")
    for note in content.notes:
        click.echo(printable(note))


def _print_firings(receipts: Sequence[TransactionReceipt]) -> None:
    firings = [it for each in receipts for it in without_notices(each) if not it.related_id]
    counts = Counter((each.rule, each.failed, each.code) for each in firings)
    last_details = {(each.rule, each.code): each.detail for each in firings}
    for (rule, failed, code), count in sorted(counts.items()):
        times, reason = (
            plural(count, "time"),
            filter(None, (code, last_details[rule, code])),
        )
        outcome = f"failed {times} ({': '.join(reason)})" if failed else f"fired {times}"
        if code and not failed:
            why = last_details[rule, code] or "its samples are old"
            outcome += f" and left out an action: {why}"
        note = duration_note(last_details[rule, code])
        click.echo(printable(f"The rule {rule} {outcome}.{note}"))
    alarms = Counter(it.rule for each in receipts for it in possible_notices(each))
    for rule, count in sorted(alarms.items()):
        click.echo(printable(f"The rule {rule} raised {plural(count, 'alarm')} after failing."))
    acted = (it for each in receipts for it in each.firings if it.related_id and not it.failed)
    for rule, count in sorted(Counter(each.rule for each in acted).items()):
        click.echo(printable(f"The rule {rule} acted on {plural(count, 'related twin')}."))


async def _import(
    ledger: Ledger,
    twin_id: str,
    series: str,
    source: SampleSource,
    file: SampleFile,
    sending: _Sending,
) -> _Recorded:
    """Records the samples of a file that the series lacks, or simulates that."""
    _check_not_ahead(ledger, series, file)
    was_private = any(each.is_private for each in (file, *source.readings()))
    privacy = _of_export(sending.privacy) if was_private else sending.privacy
    if write := await private_write(ledger, twin_id, series, privacy):
        return await _import_private(ledger, twin_id, write, source, file, sending)
    file, indexes, changes, left_out = await _lacking(
        ledger, twin_id, series, source, file, sending
    )
    samples = Samples([file.times_us[i] for i in indexes], [file.values[i] for i in indexes])
    corrected, reason = None, sending.correction_reason
    if changes and samples:
        refuse_to_ask("the file has both new samples and corrections")
    if samples and (changes or sending.dry_run or asking_terms()):
        await _check_whole(ledger, twin_id, series, samples, changes, sending)
    if changes:
        corrected = await correct_series(
            ledger, twin_id, series, map(Wanted, changes), reason, dry_run=sending.dry_run
        )
    if sending.dry_run and samples:
        first = samples[:1] if sending.one_by_one else samples
        simulation = await _simulated(ledger, twin_id, series, first)
        return _Recorded(samples, [], left_out, file, simulation, corrected)
    try:
        receipts = await ledger.twins.record(
            twin_id, {series: samples}, one_by_one=sending.one_by_one
        )
    except RecordingError as error:
        left_us = [
            it for each in (*error.uncertain, *error.unrecorded) for it in each.samples.times_us
        ]
        left, plain = len(left_us), source.plain
        if error.code is Code.OLD_SAMPLES_WOULD_COMMAND:
            raise
        is_refused = error.code is Code.MODEL_VIOLATION and left == len(file.lines)
        if is_refused and sending.force and plain and plain.words and not file.words:
            # Whoever may not read the twin learns only now that its model may want texts.
            with suppress_codes(Code.MODEL_VIOLATION):
                return await _import(ledger, twin_id, series, source, plain, sending)
        if is_reordered := left_us != samples.times_us[-left:]:  # for a rule of the second edition
            indexes.sort(key=file.times_us.__getitem__)
        error.detail += _account(error, file, indexes[-left:], is_reordered=is_reordered)
        raise
    return _Recorded(samples, receipts, left_out, file, None, corrected)


def _check_not_ahead(ledger: Ledger, series: str, file: SampleFile) -> None:
    latest_us = max(file.times_us)
    try:
        check_not_ahead(series, latest_us, ledger.now_us)
    except LedgerError as error:
        line = file.lines[file.times_us.index(latest_us)]
        raise LedgerError(error.code, f"{file.name}, line {line}: {error.detail}") from None


def _of_export(privacy: Privacy) -> Privacy:
    if privacy.keep_days is None:
        raise LedgerError(
            Code.BAD_REQUEST,
            "the file is an export of private samples, which may have a retention",
            next_step="Import it, or state the retention with --keep, which may be forever.",
        )
    return privacy.enforced


async def _import_private(
    ledger: Ledger,
    twin_id: str,
    write: "PrivateWrite",
    source: SampleSource,
    file: SampleFile,
    sending: _Sending,
) -> _Recorded:
    """Does the same for a private series. All is checked before anything is sent."""
    series, reason, corrected = write.terms.name, sending.correction_reason, None
    file, indexes, changes, left_out = await _lacking(
        ledger, twin_id, series, source, file, sending
    )
    write.require_named_terms(Samples(file.times_us, file.values))
    samples = Samples([file.times_us[i] for i in indexes], [file.values[i] for i in indexes])
    if changes and not write.terms.bindings:
        detail = "the samples to correct are public, and their corrections would be public too"
        raise LedgerError(Code.BAD_REQUEST, detail)
    readers = await readership(write, samples, dry_run=sending.dry_run)
    if changes:
        corrected = await correct_series(
            ledger, twin_id, series, map(Wanted, changes), reason, dry_run=sending.dry_run
        )
    try:
        receipts = await write.send() if samples and not sending.dry_run else []
    except LedgerError as error:
        if error.code is Code.OUTCOME_UNKNOWN:
            error.detail += ". Wait until that transaction is in a block or has expired"
        if write.receipts or error.code is Code.OUTCOME_UNKNOWN:
            error.detail += f". {_RESUME}"
        raise
    return _Recorded(samples, receipts, left_out, file, None, corrected, readers)


async def _check_whole(
    ledger: Ledger,
    twin_id: str,
    series: str,
    samples: Samples,
    changes: Sequence[SampleChange],
    sending: _Sending,
) -> None:
    """Checks a whole file before a part of it is sent or simulated; with `--ask`, asks for it."""
    session, reason = session_of(ledger), sending.correction_reason
    ordered = await in_order_for_rules(session, twin_id, {series: samples}, None)
    parts = readings(ordered) if sending.one_by_one else [ordered]
    records = [operations_of(it) for each in parts for it in pack({twin_id: each}, session.limits)]
    earlier = [[operations.correct_samples(twin_id, series, [it], reason)] for it in changes]
    await planner_of(ledger).history.check([*earlier, *records], None, dry_run=sending.dry_run)
    if len(records) > 1:
        refuse_to_ask(f"the samples need {len(records):,} transactions")
    elif asking_terms():
        await ask(ledger, records[0])


async def _simulated(ledger: Ledger, twin_id: str, series: str, samples: Samples) -> Simulation:
    """Simulates recording samples, or the first of them if all would cost the rules too much."""
    try:
        return await ledger.simulate(operations.record(twin_id, {series: samples}))
    except LedgerError as error:
        if error.code is not Code.RULE_TOO_COSTLY or len(samples) == 1:
            raise
    half = samples[: len(samples) // 2]
    return await _simulated(ledger, twin_id, series, half)


def _account(
    error: RecordingError, file: SampleFile, left: Sequence[int], *, is_reordered: bool
) -> str:
    """Returns the sentences that say which lines are recorded, given the indexes of the others."""
    row, text = refused_row(error), "."
    if refused := [file.lines[i] for i in left if row and file.times_us[i] == row[1]]:
        text += f" That sample is in line {refused[0]}."
    text += f" It stopped at line {file.lines[left[0]]} of {file.name}."
    if error.uncertain:
        text += f" Wait until that transaction is in a block or has expired. {_RESUME}"
    elif len(left) < len(file.lines):
        earlier = "with earlier times" if is_reordered else "before it"
        text += f" The lines {earlier} are recorded. {_RESUME}"
    elif refused:
        text += " No line is recorded."
    return text


async def _lacking(
    ledger: Ledger,
    twin_id: str,
    series: str,
    source: SampleSource,
    file: SampleFile,
    sending: _Sending,
) -> tuple[SampleFile, list[int], list[SampleChange], int]:
    """Returns the file as it is read now, its lines to add, corrections and conflicts."""
    known, former = Samples(), FormerSamples()
    if not sending.force:
        known, former = await recorded_before(ledger, twin_id, series, file)
    file = with_recorded_words(file, source, known)
    corrects = bool(sending.correction_reason)
    may_undo = corrects and sending.on_conflict == "write"
    indexes, changes, conflicts = compared(
        file, known, former, corrects=corrects, may_undo=may_undo
    )
    if may_undo:  # whoever corrects does not want both values of a time to count
        taken_us = set(known.times_us)
        conflicts = {it: text for it, text in conflicts.items() if file.times_us[it] in taken_us}
    if conflicts and (may_undo or sending.on_conflict == "stop"):
        conflict = conflict_error(file, conflicts)
        if may_undo:
            conflict.detail += ". --correct never adds a second sample, so remove such lines"
        if not sending.dry_run:
            raise conflict
        click.echo(f"Without --dry-run this would stop: {conflict.detail}.", err=True)
    if sending.on_conflict == "skip":
        indexes = [each for each in indexes if each not in conflicts]
    left_out = len(conflicts) if sending.on_conflict == "skip" else 0
    return file, indexes, changes, left_out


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
def print_samples(
    *,
    twin_id: str,
    series: str,
    start: int | None,
    end: int | None,
    is_partial: bool,
    connection: Connection,
) -> None:
    """Prints the samples of a series as CSV, in the order in which they were recorded.

    A TIME is like 2027-03-01T08:00Z or now-2h.
    """

    async def work(ledger: Ledger) -> Samples:
        samples = await ledger.twins.samples(twin_id, series, start, end, partial=is_partial)
        if not wants_json() and not samples:
            await explain_emptiness(ledger, twin_id, series)
        return samples

    samples = connection.run(work)
    print_answer(
        {"twin": twin_id, "series": series, **samples.to_json(), **warnings_json([])},
        "\n".join(sample_lines(samples.times_us, samples.values)),
    )
