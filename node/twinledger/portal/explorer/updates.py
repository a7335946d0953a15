"""Gathers what a list of updates shows beside each one. It runs within a query."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Final, NamedTuple

from sqlalchemy import select

from twinledger.client import TwinUpdate
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.operations.telemetry import Record
from twinledger.mirror.database import schema
from twinledger.mirror.reading import details, history
from twinledger.mirror.reading.answers import SERIES_PREFIX, HistoryEntry
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.series import corrections
from twinledger.mirror.reading.series.corrections import CorrectedSample
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import vocabulary
from twinledger.portal.explorer.vocabulary import Vocabulary

_SERIES_EXAMINED: Final = 16
"""The series of one update whose order is looked up; a row names fewer."""
_CHANGES_LISTED: Final = 3


class Readings(NamedTuple):
    """The samples of one series in an update. `last` is the one with the latest time.

    Attributes:
        extremes: The lowest and the highest number; None without numbers.
    """

    key: str
    total: int
    earliest_us: int
    latest_us: int
    last: CanonicalValue
    extremes: tuple[float, float] | None


class Changes(NamedTuple):
    """The first few changes of samples, and the total number of changes."""

    first: Sequence[CorrectedSample] = ()
    total: int = 0


class Update(NamedTuple):
    """An update as a list shows it.

    Attributes:
        words: The vocabulary of the model that its twin had then.
        readings: The samples that it recorded, by series.
        follows: What was recorded before it although it is not dated earlier; or an empty text.
        retired: The ids of the twins that it names and that are retired now.
        corrects: The samples that it replaced or withdrew.
        corrected: The later corrections of the samples that it wrote.
        reservation: The reservation that a hand-over's receiver made; or an empty text.
        private: The private value that it put, once that is opened.
    """

    entry: HistoryEntry
    words: Vocabulary
    readings: tuple[Readings, ...]
    follows: str
    retired: frozenset[str]
    corrects: Changes = Changes()
    corrected: Changes = Changes()
    reservation: str = ""
    private: ContentDetail | None = None

    @property
    def time_us(self) -> int:
        """The time that it states, or that of its latest sample."""
        stated_us = self.entry.update.origin.effective_time_us
        return max((readings.latest_us for readings in self.readings), default=stated_us)


def describe_all(view: View, entries: Iterable[HistoryEntry]) -> list[Update]:
    """Returns updates with all that a list shows of them, but for private values."""
    return [_describe(view, entry) for entry in entries]


def _describe(view: View, entry: HistoryEntry) -> Update:
    update, operation = entry.update, entry.update.operation
    readings = _readings(update)
    named = [update.twin_id, operation.relate.target_id, operation.unrelate.target_id]
    twin_id, version = update.twin_id, update.version
    corrects = corrected = Changes()
    if update.kind == "correct_samples":
        corrects = Changes(*corrections.made_by(view, twin_id, version, _CHANGES_LISTED))
    if readings or corrects.total:
        corrected = Changes(
            *corrections.of_values_written_by(view, twin_id, version, _CHANGES_LISTED)
        )
    return Update(
        entry,
        vocabulary.of_model(view, history.model_at(view, update.twin_id, version=update.version)),
        readings,
        _follows(view, update, readings),
        details.retired_among(view, named),
        corrects,
        corrected,
        _reservation(view, update) if update.kind == "hand_over" else "",
    )


def _reservation(view: View, update: TwinUpdate) -> str:
    entry, over = schema.custody_entries.c, update.operation.hand_over
    query = select(entry.reservation).where(
        entry.height == update.origin.height,
        entry.transaction_index == update.origin.index,
        entry.twin_id == update.twin_id,
        entry.giver == over.giver,
        entry.receiver == over.receiver,
    )
    row = view.row(query.limit(1))
    return (row and row.reservation) or ""


def _readings(update: TwinUpdate) -> tuple[Readings, ...]:
    if update.kind != "record":
        return ()
    record: Record = read_operation(update.operation, WIDEST_LIMITS).value
    by_series = defaultdict[str, list[tuple[int, CanonicalValue]]](list)
    for batch in record.batches:  # a series has a batch for each hour and type
        by_series[batch.series] += zip(batch.times_us, batch.values, strict=True)
    return tuple(_summary(SERIES_PREFIX + name, samples) for name, samples in by_series.items())


def _summary(key: str, samples: list[tuple[int, CanonicalValue]]) -> Readings:
    samples.sort(key=itemgetter(0))
    numbers = [
        value
        for _, value in samples
        if isinstance(value, int | float) and not isinstance(value, bool)
    ]
    extremes = (min(numbers), max(numbers)) if numbers else None
    first_us, _ = samples[0]
    last_us, last_value = samples[-1]
    return Readings(key, len(samples), first_us, last_us, last_value, extremes)


def _follows(view: View, update: TwinUpdate, readings: tuple[Readings, ...]) -> str:
    if not readings:
        return "an update with a later date" if history.follows_later_date(view, update) else ""
    for series_readings in readings[:_SERIES_EXAMINED]:
        out_of_order, repeated = history.sample_marks(
            view, update, series_readings.key, series_readings.earliest_us
        )
        if out_of_order or repeated:
            return f"a reading {'for the same time' if repeated else 'with a later date'}"
    return ""
