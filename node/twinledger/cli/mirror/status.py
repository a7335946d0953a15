"""`twinledger mirror status`: reports the state of a mirror."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from typing import Final

from twinledger.cli.mirror.iceberg import tables_fields
from twinledger.cli.mirror.lake import lake_text
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    fields_text,
    time_text,
    warning_lines,
)
from twinledger.cli.shell.sizes import growth_fields
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.progress import (
    EpisodesReport,
    TriggerReport,
    WebhookReport,
)
from twinledger.mirror.operating.status import Status, add_ledger, read_status
from twinledger.mirror.past.replay.coverage import Coverage

_USUAL_LAG: Final = 10
_NODE_SECONDS_MAX: Final = 5.0


@exampled_command(example="twinledger mirror status --profile auditor.toml")
@mirror_options
def status(connection: Connection, files: Files) -> Answer:
    """Shows a mirror's address, how far it has come, and what holds it up.

    It also works while the mirror, its database or its node is down.
    """
    with closing(Database.open(files.database)) as database:
        report = read_status(database, files.folder, connection.target.trusted.chain_id)
    _ask_ledger(report, connection)
    fields = _fields(report, sees_disk=database.path is not None)
    warnings = warning_lines(dict.fromkeys(report.warnings))
    return Answer(report, fields_text(fields), remarks=warnings, is_bare=True)


def _ask_ledger(report: Status, connection: Connection) -> None:
    # Like the mirror, it keeps no head beside the profile: a recovery would make that an error.
    target = replace(connection.target, file=None)
    seconds = min(connection.timeout_seconds, _NODE_SECONDS_MAX)
    impatient = replace(connection, target=target, timeout_seconds=seconds)
    try:
        impatient.run(lambda ledger: add_ledger(report, ledger))
    except LedgerError as error:
        report.warnings.append(error.summary)


def _certified_text(report: Status) -> str | int | None:
    if (report.blocks_behind or 0) <= _USUAL_LAG:
        return report.certified_height
    return f"{report.certified_height} (the mirror is {report.blocks_behind:,} blocks behind)"


def _alarms_text(alarms: EpisodesReport, height: int | None) -> str:
    text = f"checked up to height {alarms.height}"
    lag = (height or 0) - alarms.height
    text += f" ({lag:,} blocks behind)" if lag > _USUAL_LAG else ""
    return f"{text}, except for {plural(alarms.unchecked, 'twin')}" if alarms.unchecked else text


def _triggers_text(triggers: TriggerReport | None) -> str:
    if triggers is None:
        return "off"
    text = f"{triggers.watched:,} watched, {triggers.sent:,} sent, {triggers.due:,} due"
    return f"{text}, the oldest for {triggers.overdue_seconds:,.0f} s" if triggers.due else text


def _webhook_text(webhook: WebhookReport) -> str:
    counts = f"{webhook.delivered:,} delivered, {webhook.failures:,} failed"
    counts += f", {webhook.set_aside:,} set aside" if webhook.set_aside else ""
    counts += ", stopped" if webhook.stopped else ""
    if webhook.height is None or webhook.lag is None:
        return counts
    return f"at block {webhook.height}, {webhook.lag:,} behind, {counts}"


def _heights_text(report: Status, *coverages: Coverage) -> str:
    return ", ".join(
        f"from height {span.first_height} "
        + ("on" if span.last_height == report.history_height else f"to {span.last_height}")
        for span in report.past
        if span.coverage in coverages
    )


def _past_fields(report: Status) -> Iterator[tuple[str, str | None]]:
    yield "provable", _heights_text(report, Coverage.COVERED) or None
    if left := sum(len(span.heights) for span in report.past if span.is_fillable):
        heights = _heights_text(report, Coverage.REPLAYING, Coverage.FAILED)
        yield "to replay", f"{heights} ({left:,} left)"
    if lacking := _heights_text(report, Coverage.LACKING):
        yield "not provable", f"{lacking} (its node had pruned blocks)"


def _fields(report: Status, *, sees_disk: bool) -> Iterator[tuple[str, object]]:
    has_history = report.history_height is not None
    yield "address", report.url
    yield "phase", report.phase
    yield "database", report.database
    yield "height", report.height
    yield "newest block", report.history_height
    yield "its time", time_text(report.block_time_us)
    yield "certified", _certified_text(report)
    yield "whole history", f"from height {report.history_from} on" if has_history else None
    yield from _past_fields(report)
    if report.private_samples:
        yield "private samples", lake_text(report.private_samples)
    if report.iceberg:
        yield from tables_fields(report.iceberg)
    if report.alarms:
        yield "alarms", _alarms_text(report.alarms, report.height)
    yield "triggers", None if report.pid is None else _triggers_text(report.triggers)
    for webhook in report.webhooks:
        yield f"webhook {webhook.name}", _webhook_text(webhook)
    if report.public_url:
        yield "public pages", report.public_url
    yield from growth_fields(report.growth, sees_disk=sees_disk)
