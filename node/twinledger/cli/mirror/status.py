"""`twinledger mirror status`."""

from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from twinledger.cli.mirror.iceberg import TablesStatus, tables_fields, tables_status
from twinledger.cli.mirror.lake import lake_status, lake_text
from twinledger.cli.mirror.options import Files, mirror_options, require_mirror
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    print_fields,
    print_json,
    print_warnings,
    time_text,
    wants_json,
)
from twinledger.cli.shell.sizes import growth_fields
from twinledger.client import Growth, Ledger
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.position import read_position
from twinledger.mirror.episodes.stores import Head, private_file, read_head, report_of
from twinledger.mirror.following.measuring import growth_log
from twinledger.mirror.following.progress import (
    EpisodesReport,
    OutputReport,
    TriggerReport,
    WebhookReport,
)
from twinledger.mirror.following.status_file import read_running
from twinledger.mirror.lake.report import LakeReport
from twinledger.mirror.past.replay.coverage import Coverage, Span, replay_failure, spans

_USUAL_LAG: Final = 10
_NODE_SECONDS_MAX: Final = 5.0


@dataclass(slots=True)
class Status:
    """The reports of the process, the database and the ledger; None where one is silent."""

    database: str
    url: str | None = None
    pid: int | None = None
    phase: str = "stopped"
    height: int | None = None
    history_from: int | None = None
    history_height: int | None = None
    block_time_us: int | None = None
    certified_height: int | None = None
    blocks_behind: int | None = None
    past: tuple[Span, ...] = ()
    triggers: TriggerReport | None = None
    webhooks: tuple[WebhookReport, ...] = ()
    public_url: str | None = None
    growth: Growth = field(default_factory=Growth)
    private_samples: LakeReport | None = None
    iceberg: TablesStatus | None = None
    alarms: EpisodesReport | None = None
    warnings: list[str] = field(default_factory=list)


@exampled_command(example="twinledger mirror status --profile auditor.toml")
@mirror_options
def status(connection: Connection, files: Files) -> None:
    """Shows a mirror's address, how far it has come, and what holds it up.

    It also works while the mirror, its database or its node is down.
    """
    with closing(Database.open(files.database)) as database:
        report = Status(database.name, growth=growth_log(files.folder, database).growth())
        if running := read_running(files.folder):
            report.url, report.pid, report.phase = running.url, running.pid, running.phase
            report.triggers = running.triggers
            problems = (running.error, running.triggers and running.triggers.problem)
            report.warnings += [each for each in problems if each]
            _add_outputs(report, running.outputs or OutputReport(), files.folder)
        _add_database(report, database, connection.target.trusted.chain_id)
        _add_alarms(report, database, files.folder)
    report.warnings += report.iceberg.warnings(files.folder) if report.iceberg else []
    report.private_samples, warnings = lake_status(files.folder)
    report.warnings += warnings
    _add_ledger(report, connection)
    if report.certified_height is not None and report.history_height is not None:
        report.blocks_behind = max(0, report.certified_height - report.history_height)
    if wants_json():
        print_json(report)
    else:
        _print(report, sees_disk=database.path is not None)


def _add_outputs(report: Status, outputs: OutputReport, folder: Path) -> None:
    report.webhooks, report.public_url = outputs.webhooks, outputs.public_url
    problems = (outputs.file_problem, outputs.log_problem, outputs.public_problem)
    report.warnings += filter(None, problems)
    for each in outputs.webhooks:
        if each.stopped:
            resume = Step.RESUME_WEBHOOK.inline(webhook=each.name, folder=folder)
            report.warnings.append(f"Webhook {each.name}: {each.problem}: run {resume}.")
        elif each.problem:
            report.warnings.append(f"Webhook {each.name}: {each.problem}")
        if each.set_aside:
            listing = Step.LIST_SET_ASIDE.inline(folder=folder)
            report.warnings.append(f"Webhook {each.name} has events set aside: see {listing}.")


def _add_database(report: Status, database: Database, chain_id: bytes) -> None:
    try:
        require_mirror(database, chain_id)
        with database.reading(any_version=True) as snapshot:
            position, report.iceberg = read_position(snapshot), tables_status(snapshot)
        _add_past(report, database)
    except LedgerError as error:
        if report.pid is None and not CATALOGUE[error.code].waiting_helps:
            raise
        report.warnings.append(error.summary)
        return
    report.warnings += [
        replay_failure(each.first_height, each.problem).summary
        for each in report.past
        if each.problem is not None
    ]
    report.height = position.height
    if position.newest is not None:
        report.history_from, report.history_height = position.history_from, position.newest.height
        report.block_time_us = position.newest.time_us


def _add_past(report: Status, database: Database) -> None:
    try:
        with database.reading() as snapshot:
            report.past = tuple(spans(snapshot))
    except LedgerError as error:
        if error.code is not Code.DATABASE_OLDER:
            raise
        report.warnings.append(f"{error.detail}. The mirror migrates it when it starts.")


def _add_alarms(report: Status, database: Database, folder: Path) -> None:
    heads = list[Head]()
    with suppress(LedgerError), database.reading() as snapshot:  # `_add_database` says why not
        heads.append(read_head(snapshot))
    try:
        with private_file(folder) as store:
            heads += [read_head(store)] if store else []
    except LedgerError as error:
        report.warnings.append(error.summary)
    report.alarms = report_of(heads)


def _add_ledger(report: Status, connection: Connection) -> None:
    # Like the mirror, it keeps no head beside the profile: a recovery would make that an error.
    target = replace(connection.target, file=None)
    seconds = min(connection.timeout_seconds, _NODE_SECONDS_MAX)
    impatient = replace(connection, target=target, timeout_seconds=seconds)

    async def ask(ledger: Ledger) -> None:
        report.certified_height = (await ledger.head()).certified_height
        with suppress(LedgerError):  # a device may not ask
            of_node = (await ledger.status()).growth or Growth()
            report.growth = replace(report.growth, writers=of_node.writers)

    try:
        impatient.run(ask)
    except LedgerError as error:
        report.warnings.append(error.summary)


def _certified_text(report: Status) -> str | int | None:
    if (report.blocks_behind or 0) <= _USUAL_LAG:
        return report.certified_height
    return f"{report.certified_height} (the mirror is {report.blocks_behind:,} blocks behind)"


def _alarms_text(alarms: EpisodesReport, height: int | None) -> str:
    text, lag = f"checked up to height {alarms.height}", (height or 0) - alarms.height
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
        f"from height {each.first_height} "
        + ("on" if each.last_height == report.history_height else f"to {each.last_height}")
        for each in report.past
        if each.coverage in coverages
    )


def _past_fields(report: Status) -> Iterator[tuple[str, str | None]]:
    yield "provable", _heights_text(report, Coverage.COVERED) or None
    if left := sum(len(each.heights) for each in report.past if each.is_fillable):
        heights = _heights_text(report, Coverage.REPLAYING, Coverage.FAILED)
        yield "to replay", f"{heights} ({left:,} left)"
    if lacking := _heights_text(report, Coverage.LACKING):
        yield "not provable", f"{lacking} (its node had pruned blocks)"


def _print(report: Status, *, sees_disk: bool) -> None:
    bodies = None
    if report.history_height is not None:
        bodies = f"from height {report.history_from} on"
    print_fields(
        [
            ("address", report.url),
            ("phase", report.phase),
            ("database", report.database),
            ("height", report.height),
            ("newest block", report.history_height),
            ("its time", time_text(report.block_time_us)),
            ("certified", _certified_text(report)),
            ("whole history", bodies),
            *_past_fields(report),
            *(
                [("private samples", lake_text(report.private_samples))]
                if report.private_samples
                else []
            ),
            *(tables_fields(report.iceberg) if report.iceberg else []),
            *([("alarms", _alarms_text(report.alarms, report.height))] if report.alarms else []),
            ("triggers", None if report.pid is None else _triggers_text(report.triggers)),
            *((f"webhook {each.name}", _webhook_text(each)) for each in report.webhooks),
            *([("public pages", report.public_url)] if report.public_url else []),
            *growth_fields(report.growth, sees_disk=sees_disk),
        ]
    )
    print_warnings(dict.fromkeys(report.warnings))
