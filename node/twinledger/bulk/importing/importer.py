"""The steps of an import: read, compare, wait for earlier runs, and send phase by phase."""

import asyncio
import os
import threading
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager
from dataclasses import astuple, dataclass, replace
from functools import partial
from itertools import chain
from operator import add
from pathlib import Path
from typing import Final

from twinledger.bulk.formats import Format, formats, warn_of_failed_formats
from twinledger.bulk.importing.corrections import PlannedCorrections
from twinledger.bulk.importing.delivery import (
    Delivery,
    incomplete,
    operations_of,
    planned_transactions,
    transactions_of,
)
from twinledger.bulk.importing.format_planner import Client, FormatPlanner
from twinledger.bulk.importing.journal import Journal
from twinledger.bulk.importing.lookups import existing_twins
from twinledger.bulk.importing.plan import (
    Choices,
    ImportCounts,
    ImportPlan,
    ImportResult,
    ProgressCallback,
)
from twinledger.bulk.importing.planning import Planner, Request, Work, counter
from twinledger.bulk.importing.private_content import send_private_content
from twinledger.bulk.importing.reading import read_sources
from twinledger.bulk.importing.sample_writes import SamplePacker
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.temporary import TemporaryFolder
from twinledger.client.connection.session import Session
from twinledger.client.correcting.corrector import SeriesCorrector, Wanted
from twinledger.client.plans.rehearsing.history_guard import HistoryGuard
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.system.consent import consenting
from twinledger.system.warning import redirected, warn
from twinledger.v1.consortium_service_pb2 import ListRulesRequest

_REPORT_SECONDS: Final = 0.1
_WARNINGS_MAX: Final = 3
_MORE: Final = Finding("MORE_FINDINGS", "Further warnings of this kind are left out.")
_FORMAT_OPTIONS: Final = {"parties": "--party", "source": "--source"}
"""The fields of `Choices` that only some formats heed, each with its option."""


@dataclass(frozen=True, slots=True)
class Importer:
    """Does the work of one call of `Imports`."""

    session: Session
    writer: Writer
    reads: Reads
    history: HistoryGuard
    progress: ProgressCallback | None
    timeout_seconds: float | None
    entries_max: int | None = None

    async def plan(
        self,
        sources: Iterable[object],
        mapping_file: str | os.PathLike[str] | None,
        options: Mapping[str, object],
        choices: Choices,
    ) -> ImportPlan:
        """See `Imports.plan`."""
        warn_of_failed_formats()
        saved = TableMapping.load(Path(mapping_file)) if mapping_file else TableMapping()
        mapping = saved.merged(TableMapping.of(options))
        staging = await self._read(sources, mapping.given() | choices._asdict())
        format_planner = self._format_planner(staging, choices)
        _check_options(staging, choices)
        if format_planner:
            format_planner.model = mapping.model or ""
        request = Request(staging, mapping.model or "", choices, mapping.label, format_planner)
        return await self._compare(request, Journal(self.session.chain_id).change_token())

    async def run(self, plan: ImportPlan, *, exactly: bool) -> ImportResult:
        """See `Imports.run`."""
        work = _work_of(plan)
        if work.chain_id != self.session.chain_id:
            raise LedgerError(Code.BAD_REQUEST, "the plan was made for another ledger")
        plan.check()
        if not plan.new.total:
            return ImportResult(ImportCounts(), 0, 0)
        self.writer.sender.signer()  # it raises if nobody signs
        journal = Journal(self.session.chain_id)
        async with journal.locked(lambda: self._wait("another import")) as change_token:
            if change_token != work.change_token or await self._is_outdated(work):
                await journal.settle(self.session, lambda: self._wait("an interrupted import"))
                earlier = plan
                plan = await self._compare(work.request, change_token)
                if exactly and plan != earlier:
                    raise LedgerError(Code.CONFIRMATION_OUTDATED, "the ledger has changed since")
                plan.check()
            elif not plan.allow_commands and await self.history.may_command(0.0):
                # A rule may have been accepted while the user read the plan.
                with _consent_of(work.request):
                    (await self._with_firings(plan)).check()
            # The plan was checked as a whole, so no correction may stop it half way.
            with _consent_of(work.request), consenting(allow_commands=True):
                result = await self._send_quietly(plan, journal)
                if work.request.format_planner and work.request.format_planner.has_second_pass:
                    return await self._second_pass(plan, result, journal)
                return result

    async def _second_pass(
        self, plan: ImportPlan, first: ImportResult, journal: Journal
    ) -> ImportResult:
        work = _work_of(plan)
        try:
            (rest := await self._compare(work.request, work.change_token)).check()
        except LedgerError as error:
            raise incomplete(error, first) from error
        warn(
            (warning for warning in rest.warnings if warning not in plan.warnings), may_raise=False
        )
        second = await self._send_quietly(rest, journal)
        return ImportResult(
            ImportCounts(
                *map(add, astuple(first.recorded), astuple(second.recorded), strict=False)
            ),
            first.transactions + second.transactions,
            max(first.height, second.height),
            first.rejections + second.rejections,
            first.firings + second.firings,
        )

    def _format_planner(self, staging: Staging, choices: Choices) -> FormatPlanner | None:
        planning = _planning_format(staging)
        entries = staging.format_entries
        return planning.plan(entries, choices, self.timeout_seconds) if planning else None

    async def _is_outdated(self, work: Work) -> bool:
        """Returns whether a twin has changed since it was compared, as while a user reads a plan.

        The ledger itself rejects a twin or a relationship that has come to exist.
        """
        known = work.comparison.existing
        twin_ids = work.comparison.changed_twins()
        if not (twin_ids or work.request.format_planner):
            return False
        if await self.session.linearize(self.timeout_seconds) == work.height:
            return False
        if work.request.format_planner or work.comparison.new["removed_twins"]:
            return True  # it has read more than these twins
        if any(twin_id in known for twin_id, _ in work.request.staging.private):
            return True  # a segment changes no twin's version
        note = counter(self.progress, "Looking for changes", len(twin_ids))
        current = await existing_twins(self.reads, twin_ids, (), note)
        return any(
            twin_id not in current or current[twin_id].version != known[twin_id].version
            for twin_id in twin_ids
        )

    async def _has_rules(self) -> bool:
        """Returns whether the ledger has any rule, by one node's word: it only sets the pace."""
        reads = PlainReads(self.session)
        rules, _ = await reads.rule_page(ListRulesRequest(), self.timeout_seconds)
        return bool(rules)

    def _wait(self, reason: str) -> None:
        counter(self.progress, f"Waiting for {reason}", 0)

    async def _read(self, sources: Iterable[object], options: Mapping[str, object]) -> Staging:
        """Reads all sources in a thread, which ends soon after this call is cancelled."""
        staging = Staging(self.session.limits, self.session.time.now_us, self.entries_max)
        staging.copies = TemporaryFolder() if options["attach_for"] else None
        is_cancelled = threading.Event()
        zone = self.session.profile.zone if self.session.profile else ""
        work = asyncio.to_thread(read_sources, sources, options, staging, is_cancelled, zone)
        reading = asyncio.ensure_future(work)
        try:
            while not reading.done():
                if self.progress is not None:
                    self.progress("Reading", staging.item_count, 0)
                await asyncio.wait([reading], timeout=_REPORT_SECONDS)
            await reading
        except LedgerError as error:
            error.detail = printable(error.detail)  # it has the names of files and their members
            raise
        finally:
            is_cancelled.set()
            reading.cancel()
        return staging

    async def _compare(self, request: Request, change_token: str) -> ImportPlan:
        planner = Planner(self.session, self.writer, self.reads, request, self.timeout_seconds)
        with _consent_of(request):
            return await self._with_firings(await planner.plan(change_token, self.progress))

    async def _with_firings(self, plan: ImportPlan) -> ImportPlan:
        work = _work_of(plan)
        transactions = chain(map(operations_of, work.models), planned_transactions(work.comparison))
        firings = await self.history.firings(transactions, work.comparison.existing)
        return replace(plan, firings=firings)

    async def _send_quietly(self, plan: ImportPlan, journal: Journal) -> ImportResult:
        """Sends, and passes on only the first few warnings of each kind: each twin may have one."""
        by_code = defaultdict[str, list[Finding]](list)
        format_planner = _work_of(plan).request.format_planner

        def keep(finding: Finding) -> None:
            finding = format_planner.reworded(finding) if format_planner else finding
            kept = by_code[finding.code]
            if finding not in kept:
                if len(kept) < _WARNINGS_MAX:
                    kept.append(finding)
                elif len(kept) == _WARNINGS_MAX:
                    kept.append(_MORE)

        try:
            with redirected(keep):
                return await self._send(plan, journal)
        finally:
            warn(chain.from_iterable(by_code.values()), may_raise=False)

    async def _send(self, plan: ImportPlan, journal: Journal) -> ImportResult:
        work = _work_of(plan)
        comparison, limits = work.comparison, work.comparison.limits
        delivery = Delivery(
            self.writer,
            journal,
            SamplePacker(comparison.staging, limits),
            counter(self.progress, "Recording", plan.new.total),
            self.timeout_seconds,
            skips_rejections=plan.skip_refused,
        )
        if comparison.creations or comparison.changes or plan.new.samples:
            # Before another member's node gets a value, a simulation asks whether its path is
            # private. That would double the work.
            await self.session.nodes.prefer(self.session.is_own)
        client = Client(self.session, self.writer, self.reads)
        format_planner = work.request.format_planner
        try:
            if format_planner:
                await format_planner.send_first(client, delivery)
            await delivery.send(work.models, in_order=True)
            if comparison.firsts:
                await delivery.send(transactions_of(comparison.firsts, limits), in_order=True)
            await delivery.send_stages(comparison)
            await delivery.send_graph(comparison)
            await delivery.send(transactions_of(comparison.read_denials, limits))
            if format_planner:
                await format_planner.send_before_samples(client, delivery)
            await delivery.send_samples(has_rules=plan.new.samples > 0 and await self._has_rules())
            await self._correct(client, comparison.corrections, delivery)
            for attachment in work.attachments:
                await attachment.send(client, work.request.choices, delivery, self.timeout_seconds)
            await send_private_content(
                client, work.private_writes, work.request.choices, delivery, self.timeout_seconds
            )
            if format_planner:
                await format_planner.send_last(client, delivery)
            await delivery.send(transactions_of(comparison.retirements, limits))
            await delivery.send(transactions_of(comparison.rights, limits), in_order=True)
        except LedgerError as error:
            raise incomplete(error, delivery.result) from error
        result = delivery.result
        firings = (
            replace(rule_firings, actions=self.history.actions(rule_firings.rule))
            for rule_firings in result.firings
        )
        return replace(result, firings=tuple(firings))

    async def _correct(
        self, client: Client, corrections: PlannedCorrections, delivery: Delivery
    ) -> None:
        for twin_id, series, changes in corrections.groups():
            corrector = SeriesCorrector(
                *client,
                twin_id,
                series,
                corrections.reason,
                timeout_seconds=self.timeout_seconds,
                on_corrected=partial(delivery.note_recorded, "corrections"),
            )
            await corrector.run(map(Wanted, changes))


def _consent_of(request: Request) -> AbstractContextManager[None]:
    return consenting(
        request.choices.public,
        ignore_rules=request.choices.ignore_rules,
        allow_implausible=request.staging.has_only_archives,
    )


def _planning_format(staging: Staging) -> Format | None:
    """Returns the format that plans the entries itself. Raises BAD_REQUEST if there are others."""
    if not (entries := staging.format_entries):
        return None
    name = entries[0].format
    planning = formats().loaded[name]
    if staging.item_count > len(entries) or any(entry.format != name for entry in entries):
        detail = f"import files of {planning.title} without other formats"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return planning


def _check_options(staging: Staging, choices: Choices) -> None:
    """Raises BAD_REQUEST for an option that no file would heed."""
    if (choices.design or choices.attach_for) and not staging.designs:
        detail = f"--design and --attach-for need a file of {_formats_with('design')}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    heeded = planning.options if (planning := _planning_format(staging)) else ()
    for field, option in _FORMAT_OPTIONS.items():
        if getattr(choices, field) and staging.item_count and field not in heeded:
            raise LedgerError(Code.BAD_REQUEST, f"{option} needs a file of {_formats_with(field)}")


def _formats_with(option: str) -> str:
    installed = formats().loaded.values()
    return " or ".join(known.title for known in installed if option in known.options)


def _work_of(plan: ImportPlan) -> Work:
    work = plan._work  # noqa: SLF001 - its own package
    if not isinstance(work, Work):
        raise LedgerError(Code.BAD_REQUEST, "a plan must come from imports.plan")
    return work
