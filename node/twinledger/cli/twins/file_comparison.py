"""Compares a file of samples with its series: which are new, which correct one, which conflict."""

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import NamedTuple

from twinledger.cli.shell.sample_files import SampleFile
from twinledger.client import Ledger, PropertyValue, SampleChange, Samples, Timestamp
from twinledger.client.internal.connection import redirected
from twinledger.client.internal.reading import FormerSamples, former_samples, sample_identity
from twinledger.exchange.tables.cells import value_label
from twinledger.ledger.errors import Code, LedgerError
from twinledger.proofs.wording.phrases import plural


class Compared(NamedTuple):
    """The lines of a file that the series lacks.

    Attributes:
        indexes: Those that would be added, with the conflicts.
        changes: Those that correct a sample.
        conflicts: By index, what the ledger has instead, as the end of a sentence.
    """

    indexes: list[int]
    changes: list[SampleChange]
    conflicts: dict[int, str]


async def recorded_before(
    ledger: Ledger, twin_id: str, series: str, file: SampleFile
) -> tuple[Samples, FormerSamples]:
    """Returns the series' samples in the file's span of time, and the former ones."""
    await ledger.linearize()  # an interrupted import may have used another node
    query = twin_id, series, Timestamp(min(file.times_us)), Timestamp(max(file.times_us) + 1)
    try:
        with redirected(lambda _: None):  # that the series is new is no news here
            samples = await ledger.twins.samples(*query)
            return samples, former_samples(await ledger.twins.corrections(*query))
    except LedgerError as error:
        if error.code is Code.PRUNED:
            error.detail += ". Nothing was sent. With --force, every line counts as new"
        elif error.code in (Code.ACCESS_DENIED, Code.TWIN_NOT_FOUND):
            error.detail += ". Nothing was sent. Whoever may write but not read needs --force"
        raise


def compared(
    file: SampleFile, known: Samples, former: FormerSamples, *, corrects: bool, may_undo: bool
) -> Compared:
    """Compares a file with the known samples, each of which stands for one line.

    A file may have two values for one time, so a resumed import meets times that are already
    recorded, without any conflict. A value that a correction replaced is a conflict unless
    `may_undo`, because an old file would undo that correction.
    """
    lines = [*map(sample_identity, file.times_us, file.values)]
    counts, missing = Counter(sample_identity(*sample) for sample in known), []
    for index, line in enumerate(lines):
        if counts.get(line):
            counts[line] -= 1
        else:
            missing.append(index)
    in_file, others = set(lines), defaultdict[int, list[PropertyValue]](list)
    for time_us, value in known if missing else ():
        if sample_identity(time_us, value) not in in_file:
            others[time_us].append(value)
    new_counts, result = Counter(file.times_us[each] for each in missing), Compared([], [], {})
    for index in missing:
        time_us, values = file.times_us[index], others.get(file.times_us[index], [])
        undoes = not may_undo and lines[index] in former.every
        if corrects and not undoes and len(values) == new_counts[time_us] == 1:
            result.changes.append(SampleChange(time_us, values[0], file.values[index]))
            continue
        result.indexes.append(index)
        if values and undoes:
            result.conflicts[index] = (
                f"which a correction has replaced by {_text(values[-1])}. --correct with"
                " --on-conflict write undoes that, but also brings back withdrawn samples"
            )
        elif values:
            doubt = "That time has several values, so it is not clear which to correct"
            outcome = doubt if corrects else "Both would count"
            result.conflicts[index] = f"where {_text(values[-1])} is recorded. {outcome}"
        elif lines[index] in former.every:
            change = "withdrawn" if lines[index] in former.withdrawn else "replaced"
            result.conflicts[index] = f"which a correction has {change}. It would count again"
    return result


def conflict_error(file: SampleFile, conflicts: Mapping[int, str]) -> LedgerError:
    """Returns the error that counts conflicts and shows the first."""
    count, first = len({file.times_us[each] for each in conflicts}), min(conflicts)
    detail = (
        f"{plural(count, 'time already has', 'times already have')} another value. Line"
        f" {file.lines[first]} of {file.name} has {_text(file.values[first])} for"
        f" {Timestamp(file.times_us[first]).isoformat()}, {conflicts[first]}"
    )
    return LedgerError(Code.IMPORT_CONFLICT, detail)


def _text(value: PropertyValue) -> str:
    return value_label(value, 60)
