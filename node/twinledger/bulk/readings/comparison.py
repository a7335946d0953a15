"""Compares a file of samples with its series: which are new, which correct one, which conflict."""

from collections.abc import Mapping
from functools import partial
from typing import Final, NamedTuple

from twinledger.bulk.importing.samples.classifying import Clash, FileKind, classify
from twinledger.bulk.importing.samples.private import unseen_periods
from twinledger.bulk.readings.file_samples import SampleFile
from twinledger.client.reading.series.corrected_hours import (
    FormerSamples,
    former_samples,
    sample_identity,
)
from twinledger.client.samples import Samples
from twinledger.client.twins import Twins
from twinledger.client.wire import PropertyValue
from twinledger.core.inputs.cells import value_label
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.system.warning import redirected

_ENDINGS: Final = {
    Clash.DIFFERS: "where {} is recorded. Both would count",
    Clash.UNCLEAR: (
        "where {} is recorded. That time has several values, so it is not clear which to correct"
    ),
    Clash.UNDOES: (
        "which a correction has replaced by {}. --correct with --on-conflict write undoes that, but"
        " also brings back withdrawn samples"
    ),
    Clash.WITHDRAWN: "which a correction has withdrawn. It would count again",
    Clash.REPLACED: "which a correction has replaced. It would count again",
}


class SeriesComparison(NamedTuple):
    """The lines of a file that the series lacks.

    Attributes:
        indexes: The indexes of the samples that would be added, with the conflicts.
        changes: The corrections that the file makes to recorded samples.
        conflicts: By index, what the ledger has instead, as the end of a sentence.
    """

    indexes: list[int]
    changes: list[SampleChange]
    conflicts: dict[int, str]


async def recorded_before(
    twins: Twins, twin_id: str, series: str, file: SampleFile
) -> tuple[Samples, FormerSamples]:
    """Returns the series' samples in the file's span of time, and the former ones."""
    start = Timestamp(min(file.times_us))
    end = Timestamp(max(file.times_us) + 1)
    try:
        with redirected(lambda _: None):  # only a gap that the file meets is news
            samples = await twins.samples(twin_id, series, start, end, partial=True)
            _require_seen(samples, file)
            return samples, former_samples(
                await twins.corrections(twin_id, series, start, end, partial=True)
            )
    except LedgerError as error:
        # Recording says whether an erased series takes samples again.
        if error.code in (Code.SERIES_NOT_FOUND, Code.SERIES_ERASED):
            return Samples(), FormerSamples()
        if error.code is Code.PRUNED:
            error.detail += ". Nothing was sent. With --force, every line counts as new"
        elif error.code in (Code.ACCESS_DENIED, Code.TWIN_NOT_FOUND, Code.SERIES_IS_PRIVATE):
            error.detail += ". Nothing was sent. Whoever may write but not read needs --force"
        raise


def _require_seen(samples: Samples, file: SampleFile) -> None:
    for period in unseen_periods(samples) if samples.gaps else ():
        if times_us := set(filter(period.__contains__, file.times_us)).difference(samples.times_us):
            time = Timestamp(min(times_us)).isoformat()
            detail = f"it may have a sample of {time} that you cannot read now"
            kinds = {gap.kind for gap in samples.gaps if gap.from_us <= min(times_us) < gap.to_us}
            if "private" in kinds:
                raise LedgerError(Code.SERIES_IS_PRIVATE, detail)
            advice = "Repeat it once your node has all samples. With --force, one may count twice."
            raise LedgerError(Code.CONTENT_UNAVAILABLE, detail, next_step=advice)


def compare_with_series(
    file: SampleFile, known: Samples, former: FormerSamples, *, corrects: bool, may_undo: bool
) -> SeriesComparison:
    """Compares a file with the known samples, as `classify` does."""
    lacking, clashes = classify(
        file.times_us,
        file.values,
        known,
        former,
        FileKind.SERIES,
        comparison_key=partial(sample_identity, 0),
        corrects=corrects,
        may_undo=may_undo,
    )
    changes = {}
    conflicts = {}
    for index, (clash, others) in clashes.items():
        if clash is Clash.CORRECTS:
            changes[index] = SampleChange(file.times_us[index], others[0], file.values[index])
        else:
            conflicts[index] = _ENDINGS[clash].format(*map(_text, others[-1:]))
    added = [index for index in lacking if index not in changes]
    return SeriesComparison(added, [*changes.values()], conflicts)


def conflict_error(file: SampleFile, conflicts: Mapping[int, str]) -> LedgerError:
    """Returns the error that counts conflicts and shows the first."""
    count = len({file.times_us[index] for index in conflicts})
    first = min(conflicts)
    detail = (
        f"{plural(count, 'time already has', 'times already have')} another value. Line"
        f" {file.lines[first]} of {file.name} has {_text(file.values[first])} for"
        f" {Timestamp(file.times_us[first]).isoformat()}, {conflicts[first]}"
    )
    return LedgerError(Code.IMPORT_CONFLICT, detail)


def _text(value: PropertyValue) -> str:
    return value_label(value, 60)
