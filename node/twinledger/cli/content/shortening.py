"""`twin shorten`: gives the samples that a private series has a shorter retention.

The ledger changes the retention of no recorded sample. So one transaction erases the series and
begins it again, and the samples that are young enough are recorded anew. A file has them meanwhile.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import escaping
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.dry_runs import dry_run_option, print_result
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import confirm, print_sentence
from twinledger.cli.shell.sample_files import sample_lines
from twinledger.client import (
    Code,
    Ledger,
    LedgerError,
    Operation,
    Samples,
    SeriesBinding,
    Simulation,
    TransactionReceipt,
    Twin,
    operations,
)
from twinledger.client.internal.connection import redirected
from twinledger.client.internal.writing import AS_BOUND, PrivateWrite, selected, writer_of
from twinledger.files import durable
from twinledger.files.user_files import errors_naming
from twinledger.inputs.durations import keep_days
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.escapes import escape_path
from twinledger.ledger.limits import DAY_US
from twinledger.proofs.wording.phrases import plural, time_text
from twinledger.twins.private.collections import first_kept_day
from twinledger.twins.state_keys import series_leaf_key

_SAMPLES_MAX: Final = 10_000_000
_SHORTER: Final = "Name a --keep that does not reach back so far, or wait until it does not."
_HARMLESS_GAPS: Final = ("erased", "expired", "refused")
"""These hide no sample that counts."""


class _Plan(NamedTuple):
    """The transaction that erases a series and begins it again, and the samples that stay."""

    changes: list[Operation]
    samples: Samples
    from_us: int
    simulation: Simulation


@exampled_command(
    example="twinledger twin shorten patient-3 pulse --keep 30d --copy pulse.csv --devnet D"
)
@twin_argument
@click.argument("series", callback=escaping(escape_path))
@click.option("--keep", required=True, metavar="TIME", help="The new retention: 30d, 8w, 6mo, 10y.")
@click.option(
    "--copy",
    required=True,
    type=FILE,
    help="A new file, which has the samples that stay until they are recorded again.",
)
@click.option("--yes", is_flag=True, help="Do not ask first.")
@dry_run_option
@writing_options
def shorten(
    twin_id: str,
    series: str,
    keep: str,
    copy: Path,
    yes: bool,
    dry_run: bool,
    connection: Connection,
) -> None:
    """Shortens the retention of a private series, also for the samples that it has.

    It erases the series, and records again the samples that the new retention keeps. You are then
    their author, and their corrections are no longer listed. Stop the series' writers first, and
    let their outboxes run empty: a reading that arrives meanwhile or still waits is destroyed.
    """
    refuse_to_ask("it would hold samples of a private series")
    if not (days := keep_days(keep)):
        raise click.UsageError("--keep forever shortens nothing")
    plan = connection.run(lambda ledger: _plan(ledger, twin_id, series, days))
    outcome = (
        f"the samples of {twin_id}'s {series} that are dated before {time_text(plan.from_us)},"
        f" and keeps {plural(len(plan.samples), 'later sample')} for {plural(days, 'day')}"
    )
    if dry_run:
        print_result(plan.simulation, [])
        print_sentence(f"Without --dry-run this destroys {outcome}.", err=True)
        return
    if not yes:
        print_sentence(f"This destroys {outcome}. Its writers must be stopped.", err=True)
        confirm("Shorten it?", "changed")
    receipt = connection.run(lambda ledger: _apply(ledger, twin_id, series, days, plan, copy))
    print_result(receipt, [], notes=[f"That destroys {outcome}."])


async def _plan(ledger: Ledger, twin_id: str, series: str, days: int) -> _Plan:
    """Raises unless the series can be erased, and its young samples be recorded as they were."""
    selection = await selected(
        ledger.content, twin_id, series_leaf_key(series), None, to_erase=True
    )
    twin, subject = selection.twin, f"{series} of {twin_id}"
    record = selection.series.records.get(series)
    if not (record and (current := record.current)):
        raise LedgerError(Code.SERIES_NOT_BOUND, subject)
    periods = [each for each in record.bindings if not each.erased]
    if all(0 < each.keep_days <= days for each in periods if not each.sold):
        detail = f"no sample of {subject} is kept for more than {plural(days, 'day')}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    from_us = first_kept_day(days, ledger.now_us) * DAY_US
    _require_only_own(twin, series, periods, from_us)
    begun_us = min(each.from_us for each in periods)
    if begun_us > from_us and any(each.erased for each in record.bindings):
        detail = f"{subject} is erased up to {time_text(begun_us)}, and this would undo that"
        raise LedgerError(Code.BAD_REQUEST, detail, next_step=_SHORTER)
    samples = await _young_samples(ledger, twin_id, series, from_us)
    for each in periods:
        is_shorter = 0 < each.keep_days < days
        is_other = is_shorter or each.present_readers != current.readers
        if is_other and any(each.from_us <= it < each.to_us for it in samples.times_us):
            cause = "a shorter retention" if is_shorter else "other readers"
            raise _too_young(f"{subject} has samples with {cause}", min(each.to_us, ledger.now_us))
    if samples:
        await _checked_write(ledger, twin_id, series, samples)
    changes = [
        operations.erase_series(twin_id, [series], expected_version=twin.version),
        operations.bind_series(twin_id, [series], current.readers, keep_days=days, reopens=True),
    ]
    return _Plan(changes, samples, from_us, await ledger.simulate(*changes))


def _require_only_own(
    twin: Twin, series: str, periods: Sequence[SeriesBinding], from_us: int
) -> None:
    """Raises if one new period, for the present readers, cannot stand for all from a time on."""
    subject = f"{series} of {twin.id}"
    for each in twin.series:
        if each.name == series and each.latest_us >= from_us:
            raise _too_young(f"{subject} has public samples", each.latest_us)
    for period in reversed(periods):
        if period.named and not period.ended:
            detail = f"{subject} has the reader custodian, whose legs cannot be recorded again"
            step = "Erase the series, or shorten only its new samples by sharing it with --keep."
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
        if period.sold and period.to_us > from_us:
            raise _too_young(f"{subject} has a period from before its sale", period.to_us)


def _too_young(cause: str, until_us: int) -> LedgerError:
    detail = f"{cause}, up to {time_text(until_us)}, and they could not be recorded as they were"
    return LedgerError(Code.BAD_REQUEST, detail, next_step=_SHORTER)


async def _young_samples(ledger: Ledger, twin_id: str, series: str, from_us: int) -> Samples:
    """Returns all samples from a time on, or raises."""
    start, end = Timestamp(from_us), Timestamp((ledger.now_us // DAY_US + 2) * DAY_US)
    with redirected(lambda _: None):  # the gaps are judged below
        count = (await ledger.twins.totals(twin_id, series, start, end)).count
        if count > _SAMPLES_MAX:
            detail = f"{count:,} samples would stay, and the limit is {_SAMPLES_MAX:,}"
            raise LedgerError(Code.TOO_LARGE, detail, next_step="Name a shorter --keep.")
        samples = await ledger.twins.samples(twin_id, series, start, end)
    for gap in samples.gaps:
        if gap.kind not in _HARMLESS_GAPS:
            detail = f"{series} of {twin_id} has a gap `{gap.kind}`, whose samples would be lost"
            step = "Run this as a reader of the whole series, while its holders' nodes are up."
            raise LedgerError(Code.CONTENT_UNAVAILABLE, detail, next_step=step)
    return samples


async def _checked_write(
    ledger: Ledger, twin_id: str, series: str, samples: Samples
) -> PrivateWrite:
    write = await PrivateWrite.of(writer_of(ledger), twin_id, series, AS_BOUND, may_begin=True)
    if write is None:
        raise LedgerError(Code.SERIES_NOT_BOUND, f"{series} of {twin_id}")
    await write.check(samples)
    return write


def _require_unchanged(plan: _Plan, shown: _Plan) -> None:
    if [*plan.samples] != [*shown.samples]:
        detail = "the samples of the series are changing, and nothing was erased"
        step = "Stop its writers, and repeat this."
        raise LedgerError(Code.CONFIRMATION_OUTDATED, detail, next_step=step)


async def _apply(
    ledger: Ledger, twin_id: str, series: str, days: int, shown: _Plan, copy: Path
) -> TransactionReceipt:
    with errors_naming(copy):
        lines = "".join(f"{each}\n" for each in sample_lines(shown.samples))
        durable.create(copy, lines.encode(), 0o600)
    try:
        plan = await _plan(ledger, twin_id, series, days)
        _require_unchanged(plan, shown)
    except LedgerError:
        durable.destroy(copy)
        raise
    try:
        receipt = await ledger.submit(*plan.changes)
        if plan.samples:
            write = await _checked_write(ledger, twin_id, series, plan.samples)
            receipt = (await write.send())[-1]
    except BaseException:
        command = next_command(Step.RECORD_COPY, twin=twin_id, series=series, file=copy)
        click.echo(
            f"The series may lack the samples that were to stay. They are in {copy}. Record the"
            f" missing ones, and then delete that file: `{command}`",
            err=True,
        )
        raise
    with errors_naming(copy):
        durable.destroy(copy)
    return receipt
