"""A mirror's status. It can be read while the mirror, its database or its node is down."""

from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from twinledger.client import Growth, Ledger
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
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
from twinledger.mirror.operating.iceberg_tables import TablesStatus, tables_status
from twinledger.mirror.operating.opening import require_mirror
from twinledger.mirror.operating.sealing import lake_status
from twinledger.mirror.past.replay.coverage import Span, replay_failure, spans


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


def read_status(database: Database, folder: Path, chain_id: bytes) -> Status:
    """Returns what a mirror's process, database and folder say. Most failures become warnings."""
    report = Status(database.name, growth=growth_log(folder, database).growth())
    if running := read_running(folder):
        report.url = running.url
        report.pid = running.pid
        report.phase = running.phase
        report.triggers = running.triggers
        problems = (running.error, running.triggers and running.triggers.problem)
        report.warnings += [problem for problem in problems if problem]
        _add_outputs(report, running.outputs or OutputReport(), folder)
    _add_database(report, database, chain_id)
    _add_alarms(report, database, folder)
    if report.iceberg:
        report.warnings += report.iceberg.warnings(folder)
    report.private_samples, warnings = lake_status(folder)
    report.warnings += warnings
    return report


async def add_ledger(report: Status, ledger: Ledger) -> None:
    """Adds how far the ledger is, and who makes it grow."""
    report.certified_height = (await ledger.head()).certified_height
    if report.certified_height is not None and report.history_height is not None:
        report.blocks_behind = max(0, report.certified_height - report.history_height)
    with suppress(LedgerError):  # a device may not ask
        of_node = (await ledger.status()).growth or Growth()
        report.growth = replace(report.growth, writers=of_node.writers)


def _add_outputs(report: Status, outputs: OutputReport, folder: Path) -> None:
    report.webhooks, report.public_url = outputs.webhooks, outputs.public_url
    problems = (outputs.file_problem, outputs.log_problem, outputs.public_problem)
    report.warnings += filter(None, problems)
    for webhook in outputs.webhooks:
        if webhook.stopped:
            resume = Step.RESUME_WEBHOOK.inline(webhook=webhook.name, folder=folder)
            report.warnings.append(f"Webhook {webhook.name}: {webhook.problem}: run {resume}.")
        elif webhook.problem:
            report.warnings.append(f"Webhook {webhook.name}: {webhook.problem}")
        if webhook.set_aside:
            listing = Step.LIST_SET_ASIDE.inline(folder=folder)
            report.warnings.append(f"Webhook {webhook.name} has events set aside: see {listing}.")


def _add_database(report: Status, database: Database, chain_id: bytes) -> None:
    try:
        require_mirror(database, chain_id)
        with database.reading(any_version=True) as snapshot:
            position = read_position(snapshot)
            report.iceberg = tables_status(snapshot)
        _add_past(report, database)
    except LedgerError as error:
        if report.pid is None and not CATALOGUE[error.code].waiting_helps:
            raise
        report.warnings.append(error.summary)
        return
    report.warnings += [
        replay_failure(span.first_height, span.problem).summary
        for span in report.past
        if span.problem is not None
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
