"""Stages the samples of events: their text in the log, their facts and their readings."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from twinledger.bulk.importing.comparison import Comparison, comparison_key
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.records import Fate, Item, Loss, Note, Position, SampleRun, Tally
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.core.inputs.fitting import Slot
from twinledger.core.proofs.wording.phrases import plural
from twinledger.plugins.epcis.documents.sensors import Reading
from twinledger.plugins.epcis.importing.log import Entry
from twinledger.plugins.epcis.importing.things import FOREIGN, Things

Sample: TypeAlias = tuple[int, Any]
Readings: TypeAlias = dict[tuple[str, str], dict[Reading, Entry]]
"""By twin and series, each reading with the first event that has it."""

_COPIES_MAX: Final = 100_000
"""One event gives each reading to each of its objects, which must not take quadratic room."""
_TOO_MANY: Final = f"readings of events whose objects would get over {_COPIES_MAX:,} together"


def readings_of(
    entries: Iterable[Entry], on_repeat: Callable[[Position], None] = lambda _: None
) -> tuple[Readings, Counter[str]]:
    """Returns the readings of the events in `entries`, and the losses."""
    readings: Readings = {}
    losses = Counter[str]()
    for entry in entries:
        twin_ids, own, other_count = entry.sensed
        losses["sensor values that are no plain numbers"] += other_count
        if not twin_ids:
            losses["readings without an object or a read point"] += len(own)
        elif twin_ids[1:] and len(twin_ids) * len(own) > _COPIES_MAX:
            losses[_TOO_MANY] += len(own)
        else:
            for twin_id, reading in ((twin_id, reading) for twin_id in twin_ids for reading in own):
                if reading in (known := readings.setdefault((twin_id, reading.series), {})):
                    on_repeat(entry.position)
                known.setdefault(reading, entry)
    return readings, +losses


class SampleStager:
    """Stages samples of which one time may have several.

    The comparison takes a recorded sample that the files lack for a conflict with theirs of that
    time. So such samples are staged too, and the plan's counts are put right afterwards.
    """

    def __init__(self, staging: Staging) -> None:
        self._staging = staging
        self._uncounted = self._text_count = 0

    def add(
        self,
        key: tuple[str, str],
        wanted: Sequence[tuple[Sample, Position]],
        recorded: Collection[Sample],
        again: Collection[Sample] = (),
    ) -> None:
        """Stages those samples of a series that are not among all recorded ones of their times.

        Those in `again` are recorded once more, under the importer's name.
        """
        known = {(time_us, comparison_key(value)) for time_us, value in recorded}
        known -= {(time_us, comparison_key(value)) for time_us, value in again}
        new = [
            ((time_us, value), position)
            for (time_us, value), position in wanted
            if (time_us, comparison_key(value)) not in known
        ]
        positions = {time_us: position for (time_us, _), position in new}
        beside = [
            ((time_us, value), positions[time_us])
            for time_us, value in recorded
            if time_us in positions
        ]
        self._uncounted += len(wanted) - len(new) - len(beside)
        self._text_count += len(wanted)
        self._stage(key, [*beside, *new], is_from_ledger=True)

    def count_present(self, count: int) -> None:
        """Counts samples that the log has, without comparing them again."""
        self._uncounted += count
        self._text_count += count

    def count_repeat(self, position: Position) -> None:
        """Counts a reading that the files have stated already."""
        self._staging.add(Tally(Item.READINGS, Fate.READ))
        self._staging.add(Tally(Item.READINGS, Fate.MERGED, 1, "repeated readings", position))

    async def add_readings(
        self, things: Things, readings: Readings, leaving: Mapping[tuple[str, str], list[Sample]]
    ) -> None:
        """Stages readings. The samples in `leaving` are withdrawn, so they cause no conflict."""
        units: dict[str, str] = {}
        for key, own in readings.items():
            twin_id, series = key
            thing = things[twin_id]
            is_denied = await things.is_denied(thing, f"telemetry/{series}")
            denial = FOREIGN if is_denied else ""
            if loss := thing.obstacle or denial or thing.lacks(Slot.SERIES, series):
                self._staging.add(Loss(loss, len(own)))
                continue
            samples = [
                ((reading.time_us, reading.value), entry.position) for reading, entry in own.items()
            ]
            positions = {time_us: position for (time_us, _), position in samples}
            beside = [
                ((time_us, value), positions[time_us])
                for time_us, value in leaving.get(key, ())
                if time_us in positions
            ]
            self._uncounted -= len(beside)
            self._stage(key, beside, is_from_ledger=True)
            unit = next(iter(own)).unit
            if unit and not (thing.model or (things.new_model and not thing.twin)):
                units[series], unit = unit, ""
            self._staging.add(Tally(Item.READINGS, Fate.READ, len(samples)))
            self._stage(key, samples, is_from_ledger=False, unit=unit)
        if units:
            stored = abbreviated_list([f"{series} in {unit}" for series, unit in units.items()])
            self._staging.add(Note(f"twins without a model get {stored}"))

    def _stage(
        self,
        key: tuple[str, str],
        samples: Iterable[tuple[Sample, Position]],
        *,
        is_from_ledger: bool,
        unit: str = "",
    ) -> None:
        by_file = defaultdict[str, list[tuple[int, Any, int]]](list)
        for sample, position in samples:
            by_file[position.file].append((*sample, position.line))
        for file, own in by_file.items():
            times_us, values, lines = map(list, zip(*own, strict=True))
            run = SampleRun(file, *key, times_us, values, lines, is_from_ledger, unit)
            run.has_typed_id = not is_from_ledger
            self._staging.add(run)

    def correct_counts(self, comparison: Comparison) -> None:
        """Makes the plan count the samples of the files, and only those."""
        comparison.present["samples"] += self._uncounted
        comparison.accounts.add(Item.READINGS, Fate.READ, self._uncounted)
        if self._text_count:
            samples = plural(self._text_count, "sample")
            comparison.notes.append(f"the readings below include {samples} with events and facts")
