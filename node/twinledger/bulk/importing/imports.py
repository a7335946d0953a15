"""`ledger.imports`: brings files and DataFrames into the ledger."""

import os
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from twinledger.bulk.importing.plan import (
    Choices,
    ImportPlan,
    ImportResult,
    OnConflict,
    ProgressCallback,
)
from twinledger.client.connection.session import Session
from twinledger.client.plans.rehearsing.history_guard import HistoryGuard
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Keep, Privacy
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.consortium.operations.kind import read_reason
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count, Seconds
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.bulk.importing.importer import Importer


@checked_methods
class Imports:
    """Imports into a ledger, available as `ledger.imports`."""

    def __init__(
        self, session: Session, writer: Writer, reads: Reads, history: HistoryGuard
    ) -> None:
        self._history = history
        self._session = session
        self._writer = writer
        self._reads = reads

    async def plan(
        self,
        *sources: Any,
        mapping: str | os.PathLike[str] | None = None,
        on_conflict: str = "stop",
        skip_refused: bool = False,
        create_missing: bool = False,
        correct: bool = False,
        reason: str = "",
        public: bool = False,
        allow_commands: bool = False,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        existing_terms: bool = False,
        copies: Count = 0,
        ignore_rules: bool = False,
        design: str = "",
        attach_for: Iterable[str] = (),
        parties: Mapping[str, str] | None = None,
        source: str = "",
        share_labels: Iterable[str] = (),
        share_narratives: bool = False,
        entries_max: Count | None = None,
        progress: ProgressCallback | None = None,
        timeout_seconds: Seconds | None = None,
        **options: Any,
    ) -> ImportPlan:
        """Reads all the data and compares it with the ledger. It writes nothing.

        Args:
            sources: Paths of files or folders, binary files, or pandas DataFrames or Series.
            mapping: A file with saved `options`.
            on_conflict: `stop`, `skip` or `write`, for another value at the same time or path.
            skip_refused: Whether `run` records the rest if something cannot be imported.
            create_missing: Whether to create the twins that only relationships name. A member
                with private data also needs it for those that only public samples name.
            correct: Whether a sample whose time has another value corrects that (protocol 2).
            reason: Why, with `correct`.
            public: Whether to publish series and properties whose names are or were private.
            allow_commands: Whether old samples may make a rule send a command or set a desired
                value, today.
            readers: Make the series private, as in `Twins.record`. Properties then need `public`.
            keep: As in `Twins.record`.
            existing_terms: Whether `readers` and `keep` are only for series that have no readers.
                The samples of the others get the terms of their own time.
            copies: As in `Twins.record`.
            ignore_rules: As in `Twins.record`.
            design: The name of the building model that an IFC or Brick file begins or revises.
            attach_for: Attach that file to its design, for these readers, as in `Contents.attach`.
            parties: The member that each party or location in EPCIS events stands for.
            source: A public name for the system that FHIR files come from, if there are several.
            share_labels: The codes of the FHIR security labels that other members may get.
            share_narratives: Whether other members get the narratives of FHIR resources.
            entries_max: The most twins, relationships and series, which stay in memory.
            progress: Called with a stage's name, the number done and the total (0 if unknown).
            timeout_seconds: How long to try each read.
            options: How tables are read, named like the command's options: `twin="pump-7"`,
                `zone="Europe/Berlin"`, `relate={"locatedIn": "Room"}`.

        Raises:
            LedgerError: FILE_AMBIGUOUS, as a `FileAmbiguous` with all questions; FILE_UNREADABLE or
                FILE_TOO_LARGE; the errors of `Models.add` about DTDL documents.
        """
        if not sources:
            raise LedgerError(Code.BAD_REQUEST, "an import needs a file or a DataFrame")
        choices = Choices(
            on_conflict=_conflict_policy(on_conflict, reason, corrects=correct),
            skip_refused=skip_refused,
            create_missing=create_missing,
            reason=reason,
            public=public,
            allow_commands=allow_commands,
            readers=Privacy.of(readers, keep).readers,
            keep=keep,
            existing_terms=existing_terms,
            copies=copies,
            ignore_rules=ignore_rules,
            design=design,
            attach_for=tuple(attach_for),
            parties=dict(parties or {}),
            source=source,
            share_labels=tuple(share_labels),
            share_narratives=share_narratives,
        )
        importer = self._importer(progress, timeout_seconds, entries_max)
        return await importer.plan(sources, mapping, options, choices)

    def _importer(
        self,
        progress: ProgressCallback | None,
        timeout_seconds: float | None,
        entries_max: int | None,
    ) -> "Importer":
        # It takes long to load, and most programs never use it.
        from twinledger.bulk.importing.importer import Importer  # noqa: PLC0415

        return Importer(
            self._session,
            self._writer,
            self._reads,
            self._history,
            progress,
            timeout_seconds,
            entries_max,
        )

    async def run(
        self,
        plan: ImportPlan,
        *,
        exactly: bool = False,
        progress: ProgressCallback | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> ImportResult:
        """Records what is new in a plan. After any interruption, plan and run again.

        It waits for other imports of this user into this ledger, and compares again if its twins
        have changed since the plan. `timeout_seconds` applies to each transaction.

        Raises:
            LedgerError: as `ImportPlan.check`, before anything is sent; then also, with `exactly`,
                CONFIRMATION_OUTDATED if comparing again gives another plan;
                IMPORT_INCOMPLETE, with the cause and what was recorded.
        """
        return await self._importer(progress, timeout_seconds, None).run(plan, exactly=exactly)

    async def load(
        self, *sources: Any, timeout_seconds: Seconds | None = None, **options: Any
    ) -> ImportResult:
        """Calls `plan` and `run`. Whatever the plan leaves out or warns of is a `LedgerWarning`."""
        plan = await self.plan(*sources, timeout_seconds=timeout_seconds, **options)
        plan.check()
        losses = (f"Not imported: {what} ({count:,})." for what, count in plan.losses.items())
        warn(findings("NOT_IMPORTED", losses))
        warn(findings("NOT_IMPORTED", (f"Left out: {lines}." for lines in plan.left_out)))
        warn(findings(Code.IMPORT_REFUSED, (f"Refused: {refusal}" for refusal in plan.refusals)))
        warn(findings(Code.IMPORT_CONFLICT, (f"Conflict: {problem}" for problem in plan.conflicts)))
        for warning in plan.warnings:  # a count of further warnings must not raise in their place
            warn([warning], may_raise=warning.code != "MORE_FINDINGS")
        progress = options.get("progress")
        result = await self.run(plan, progress=progress, timeout_seconds=timeout_seconds)
        rejections = (f"Rejected: {rejection}" for rejection in result.rejections)
        warn(findings(Code.IMPORT_REFUSED, rejections), may_raise=False)
        return result


def _conflict_policy(on_conflict: str, reason: str, *, corrects: bool) -> OnConflict:
    if on_conflict not in [*OnConflict]:
        raise LedgerError(Code.BAD_REQUEST, "on_conflict must be 'stop', 'skip' or 'write'")
    if corrects != bool(reason):
        raise LedgerError(Code.BAD_REQUEST, "correct and reason need each other")
    read_reason(reason, is_required=corrects)
    return OnConflict(on_conflict)
