"""The steps that record one series: compare, check all, correct, and send the new samples."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from twinledger.bulk.readings.comparison import compare_with_series, conflict_error, recorded_before
from twinledger.bulk.readings.file_samples import SampleFile
from twinledger.bulk.readings.results import RESUME, Readership, RecordedSeries
from twinledger.bulk.readings.sample_types import with_recorded_words
from twinledger.bulk.readings.sources import SampleSource
from twinledger.client import operations
from twinledger.client.connection.failures import not_approvable
from twinledger.client.correcting.corrector import Corrected, SeriesCorrector, Wanted
from twinledger.client.delivery.dividing import refused_row
from twinledger.client.delivery.loads import operations_of, pack
from twinledger.client.delivery.private.single import PrivateWrite
from twinledger.client.delivery.recording import RecordingError, readings
from twinledger.client.operations import Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.reading.series.corrected_hours import FormerSamples
from twinledger.client.reading.twin_rules import in_order_for_rules
from twinledger.client.records.simulations import Simulation
from twinledger.client.samples import Samples, check_not_ahead
from twinledger.client.sending.trusted import has_private_series
from twinledger.client.twins import Twins
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.twins.series.corrections import SampleChange


@frozen
class RecordingOptions:
    """The arguments of `Readings.record_file` that say how samples are sent."""

    privacy: Privacy
    dry_run: bool
    for_approval: bool
    force: bool = False
    on_conflict: str = "stop"
    correction_reason: str = ""
    one_by_one: bool = False


class _MissingSamples(NamedTuple):
    """What a series lacks of a file.

    Attributes:
        file: The file, with each word read as the series has recorded it.
        indexes: The positions of the new samples in the file.
        changes: The corrections.
        result: The new samples and the counts, before anything is sent.
    """

    file: SampleFile
    indexes: list[int]
    changes: list[SampleChange]
    result: RecordedSeries


class SeriesRecording:
    """One call that records samples of one series."""

    def __init__(
        self, writer: Writer, twins: Twins, twin_id: str, series: str, options: RecordingOptions
    ) -> None:
        self._writer, self._twins = writer, twins
        self._twin_id = twin_id
        self._series = series
        self._options = options
        self._corrector = SeriesCorrector(
            writer.session, writer, writer.reads, twin_id, series, options.correction_reason
        )

    async def of_sample(self, samples: Samples) -> RecordedSeries:
        """Records a sample without comparing it with the series."""
        options = self._options
        if write := await self._private_write(options.privacy):
            readers = await self._readership(write, samples)
            return RecordedSeries(
                samples, [] if options.dry_run else await write.send(), private=readers
            )
        operation = operations.record(self._twin_id, {self._series: samples})
        if options.for_approval:
            return RecordedSeries(samples, operations=[operation])
        if options.dry_run:
            return RecordedSeries(
                samples, simulation=await self._writer.simulate([operation], None)
            )
        return RecordedSeries(samples, [await self._writer.commit(operation, None)])

    async def of_file(self, source: SampleSource, file: SampleFile) -> RecordedSeries:
        """Records the samples of a file that the series lacks. `file` is how `source` is read."""
        self._check_not_ahead(file)
        privacy = self._options.privacy
        if any(reading.is_private for reading in (file, *source.readings())):
            privacy = _of_export(privacy)
        write = await self._private_write(privacy)
        lacking = await self._find_missing(source, file)
        if write:
            return await self._record_private(write, lacking)
        if self._options.for_approval:
            return replace(lacking.result, operations=await self._for_approval(lacking))
        return await self._record_public(source, lacking)

    def _check_not_ahead(self, file: SampleFile) -> None:
        latest_us = max(file.times_us)
        try:
            check_not_ahead(self._series, latest_us, self._writer.session.time.now_us)
        except LedgerError as error:
            line = file.lines[file.times_us.index(latest_us)]
            raise LedgerError(error.code, f"{file.name}, line {line}: {error.detail}") from None

    async def _private_write(self, privacy: Privacy) -> PrivateWrite | None:
        """Returns None if the samples are public."""
        if not (privacy.is_asked or await has_private_series(self._writer.session)):
            return None
        write = await PrivateWrite.of(
            self._writer, self._twin_id, self._series, privacy, may_begin=True
        )
        if write and self._options.for_approval:
            raise not_approvable("it would hold samples of a private series")
        return write

    async def _find_missing(self, source: SampleSource, file: SampleFile) -> _MissingSamples:
        """Compares a file with the series. Raises IMPORT_CONFLICT, except in a dry run."""
        options = self._options
        known = Samples()
        former = FormerSamples()
        if not options.force:
            # An interrupted import may have used another node.
            await self._writer.session.linearize(None)
            known, former = await recorded_before(self._twins, self._twin_id, self._series, file)
        file = with_recorded_words(file, source, known)
        corrects = bool(options.correction_reason)
        may_undo = corrects and options.on_conflict == "write"
        indexes, changes, conflicts = compare_with_series(
            file, known, former, corrects=corrects, may_undo=may_undo
        )
        if may_undo:  # whoever corrects does not want both values of a time to count
            taken_us = set(known.times_us)
            conflicts = {
                index: text for index, text in conflicts.items() if file.times_us[index] in taken_us
            }
        refusal, left_out = None, 0
        if conflicts and (may_undo or options.on_conflict == "stop"):
            refusal = conflict_error(file, conflicts)
            if may_undo:
                refusal.detail += ". --correct never adds a second sample, so remove such lines"
            if not options.dry_run:
                raise refusal
        if options.on_conflict == "skip":
            indexes = [index for index in indexes if index not in conflicts]
            left_out = len(conflicts)
        result = RecordedSeries(
            Samples([file.times_us[i] for i in indexes], [file.values[i] for i in indexes]),
            skipped=len(file.lines) - len(indexes) - len(changes) - left_out,
            conflicts=left_out,
            gaps=file.gaps,
            notes=file.notes,
            refusal=refusal,
        )
        return _MissingSamples(file, indexes, changes, result)

    async def _for_approval(self, lacking: _MissingSamples) -> Sequence[Operation]:
        samples, changes = lacking.result.samples, lacking.changes
        if changes and samples:
            raise not_approvable("the file has both new samples and corrections")
        if changes:
            return await self._corrector.for_approval(map(Wanted, changes))
        if not samples:
            return ()
        transactions = await self._check_whole(samples, changes)
        if len(transactions) > 1:
            raise not_approvable(f"the samples need {len(transactions):,} transactions")
        return transactions[0]

    async def _record_public(
        self, source: SampleSource, lacking: _MissingSamples
    ) -> RecordedSeries:
        options = self._options
        file = lacking.file
        samples = lacking.result.samples
        if samples and (lacking.changes or options.dry_run):
            await self._check_whole(samples, lacking.changes)
        result = replace(lacking.result, corrected=await self._correct(lacking.changes))
        if options.dry_run and samples:
            simulation = await self._simulate(samples[:1] if options.one_by_one else samples)
            return replace(result, simulation=simulation)
        try:
            receipts = await self._twins.record(
                self._twin_id, {self._series: samples}, one_by_one=options.one_by_one
            )
        except RecordingError as error:
            if error.code is Code.OLD_SAMPLES_WOULD_COMMAND:
                raise
            parts = (*error.uncertain, *error.unrecorded)
            left_us = [time_us for part in parts for time_us in part.samples.times_us]
            is_refused = error.code is Code.MODEL_VIOLATION and len(left_us) == len(file.lines)
            plain = source.plain
            if is_refused and options.force and plain and plain.words and not file.words:
                # Whoever may not read the twin learns only now that its model may want texts.
                with suppress_codes(Code.MODEL_VIOLATION):
                    return await self.of_file(source, plain)
            error.detail += _progress_message(error, lacking, left_us)
            raise
        return replace(result, receipts=receipts)

    async def _record_private(
        self, write: PrivateWrite, lacking: _MissingSamples
    ) -> RecordedSeries:
        """Records in a private series. All is checked before anything is sent."""
        samples = lacking.result.samples
        write.require_named_terms(Samples(lacking.file.times_us, lacking.file.values))
        if lacking.changes and not write.terms.bindings:
            detail = "the samples to correct are public, and their corrections would be public too"
            raise LedgerError(Code.BAD_REQUEST, detail)
        readers = await self._readership(write, samples)
        corrected = await self._correct(lacking.changes)
        try:
            receipts = await write.send() if samples and not self._options.dry_run else []
        except LedgerError as error:
            if error.code is Code.OUTCOME_UNKNOWN:
                error.detail += ". Wait until that transaction is in a block or has expired"
            if write.receipts or error.code is Code.OUTCOME_UNKNOWN:
                error.detail += f". {RESUME}"
            raise
        return replace(lacking.result, receipts=receipts, corrected=corrected, private=readers)

    async def _readership(self, write: PrivateWrite, samples: Samples) -> list[Readership]:
        """Checks private samples, warns, and returns who would get them."""
        if not samples:
            write.skip()
            return []
        bindings = (await write.check(samples, dry_run=self._options.dry_run)).bindings
        readers = (Readership(binding.standing_readers, binding.keep_days) for binding in bindings)
        return [*dict.fromkeys(readers)]

    async def _correct(self, changes: Sequence[SampleChange]) -> Corrected | None:
        if not changes:
            return None
        return await self._corrector.run(map(Wanted, changes), dry_run=self._options.dry_run)

    async def _check_whole(
        self, samples: Samples, changes: Sequence[SampleChange]
    ) -> list[list[Operation]]:
        """Takes all of a file through the rules, and returns the transactions of its samples."""
        session = self._writer.session
        twin_id = self._twin_id
        options = self._options
        ordered = await in_order_for_rules(session, twin_id, {self._series: samples}, None)
        parts = readings(ordered) if options.one_by_one else [ordered]
        loads = [load for part in parts for load in pack({twin_id: part}, session.limits)]
        transactions = [operations_of(load) for load in loads]
        corrections = [
            [operations.correct_samples(twin_id, self._series, [change], options.correction_reason)]
            for change in changes
        ]
        history = self._writer.planner.history
        await history.check([*corrections, *transactions], None, dry_run=options.dry_run)
        return transactions

    async def _simulate(self, samples: Samples) -> Simulation:
        """Simulates recording samples, or only the first ones if all cost the rules too much."""
        operation = operations.record(self._twin_id, {self._series: samples})
        try:
            return await self._writer.simulate([operation], None)
        except LedgerError as error:
            if error.code is not Code.RULE_TOO_COSTLY or len(samples) == 1:
                raise
        return await self._simulate(samples[: len(samples) // 2])


def _of_export(privacy: Privacy) -> Privacy:
    """Returns the options for an export of private samples, which must not become public."""
    if privacy.keep_days is None:
        raise LedgerError(
            Code.BAD_REQUEST,
            "the file is an export of private samples, which may have a retention",
            next_step="Import it, or state the retention with --keep, which may be forever.",
        )
    return privacy.enforced


def _progress_message(
    error: RecordingError, lacking: _MissingSamples, left_us: Sequence[int]
) -> str:
    """Returns the sentences that say which lines are recorded, given the times of the others."""
    file, indexes = lacking.file, lacking.indexes
    # Samples are sorted by time for a rule of the second edition.
    is_reordered = left_us != lacking.result.samples.times_us[-len(left_us) :]
    if is_reordered:
        indexes = sorted(indexes, key=file.times_us.__getitem__)
    left = indexes[-len(left_us) :]
    _, refused_us = refused_row(error) or (None, None)
    text = "."
    if refused := [file.lines[i] for i in left if file.times_us[i] == refused_us]:
        text += f" That sample is in line {refused[0]}."
    text += f" It stopped at line {file.lines[left[0]]} of {file.name}."
    if error.uncertain:
        text += f" Wait until that transaction is in a block or has expired. {RESUME}"
    elif len(left) < len(file.lines):
        earlier = "with earlier times" if is_reordered else "before it"
        text += f" The lines {earlier} are recorded. {RESUME}"
    elif refused:
        text += " No line is recorded."
    return text
