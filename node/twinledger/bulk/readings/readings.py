"""`ledger.readings`: records one series as people type it, or as a logger has written it."""

import time
from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from twinledger.bulk.readings.results import RecordedSeries
from twinledger.bulk.readings.sources import SampleSource
from twinledger.client.parsing import Parser
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Keep, Privacy
from twinledger.client.samples import Samples
from twinledger.client.twins import Twins
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count
from twinledger.system.arguments.names import PathName, TwinName
from twinledger.system.consent import consenting

if TYPE_CHECKING:
    from twinledger.bulk.readings import recording, sample_types
else:
    recording = deferred("twinledger.bulk.readings.recording")
    sample_types = deferred("twinledger.bulk.readings.sample_types")


@checked_methods
class Readings:
    """The readings of single series, available as `ledger.readings`.

    Unlike `Twins.record` it reads texts, by the twin's model. `Ledger.imports` takes whole files
    with many series.
    """

    def __init__(self, writer: Writer, twins: Twins) -> None:
        self._writer = writer
        self._twins = twins

    async def record_file(
        self,
        twin_id: TwinName,
        series: PathName,
        source: SampleSource,
        *,
        as_number: bool = False,
        force: bool = False,
        on_conflict: str = "stop",
        correction_reason: str = "",
        one_by_one: bool = False,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: Count = 0,
        ignore_rules: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        dry_run: bool = False,
        for_approval: bool = False,
    ) -> RecordedSeries:
        """Records the samples of a table that the series lacks, so the call can be repeated.

        Args:
            twin_id: The twin.
            series: The series.
            source: The table, from `SampleSource.read`.
            as_number: Take each value as a number, even one like 0071.
            force: Do not look for samples that are already recorded.
            on_conflict: If a time already has another value: `stop`, `skip` or `write`.
            correction_reason: If given, such a sample is corrected instead, for this reason.
            one_by_one: As in `Twins.record`.
            readers: As in `Twins.record`.
            keep: As in `Twins.record`.
            copies: As in `Twins.record`.
            ignore_rules: As in `Twins.record`.
            public: As in `Twins.record`.
            allow_commands: As in `Twins.record`.
            dry_run: Change nothing, and simulate as many samples as fit one transaction.
            for_approval: Send nothing, and return the `operations` for `Approvals.ask`.

        Raises:
            RecordingError: a transaction failed. It says which lines are recorded.
            LedgerError: IMPORT_CONFLICT, NOT_APPROVABLE or a fault of the table; nothing was sent.
        """
        if on_conflict not in ("stop", "skip", "write"):
            raise LedgerError(Code.BAD_REQUEST, "on_conflict must be stop, skip or write")
        options = recording.RecordingOptions(
            Privacy.of(readers, keep, copies),
            dry_run=dry_run,
            for_approval=for_approval,
            force=force,
            on_conflict=on_conflict,
            correction_reason=correction_reason,
            one_by_one=one_by_one,
        )
        file = await sample_types.fitted_file(
            self._writer, twin_id, series, source, force=force, refuses_codes=not as_number
        )
        steps = recording.SeriesRecording(self._writer, self._twins, twin_id, series, options)
        with consenting(public, allow_commands, ignore_rules):
            return await steps.of_file(source, file)

    async def record_value(
        self,
        twin_id: TwinName,
        series: PathName,
        text: str,
        *,
        as_text: bool = False,
        as_number: bool = False,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: Count = 0,
        ignore_rules: bool = False,
        public: bool = False,
        dry_run: bool = False,
        for_approval: bool = False,
    ) -> RecordedSeries:
        """Records one typed value, dated now. The options are those of `record_file`.

        The text is read as `Twins.parse` reads it, unless `as_text` or `as_number` decides.
        """
        options = recording.RecordingOptions(
            Privacy.of(readers, keep, copies), dry_run=dry_run, for_approval=for_approval
        )
        parser = Parser(self._writer, twin_id)
        value = await parser.sample(series, text, as_text=as_text, as_number=as_number)
        steps = recording.SeriesRecording(self._writer, self._twins, twin_id, series, options)
        with consenting(public, ignore_rules=ignore_rules):
            return await steps.of_sample(Samples([time.time_ns() // 1000], [value]))

    async def read_file(self, twin_id: TwinName, series: PathName, source: SampleSource) -> Samples:
        """Returns a table's samples as the series takes them, such as for `Twins.correct`.

        If the table has several series, as an export does, this twin's is taken.
        """
        own = replace(source, twin=twin_name(twin_id))
        file = await sample_types.fitted_file(self._writer, twin_id, series, own)
        return Samples(map(Timestamp, file.times_us), file.values)
