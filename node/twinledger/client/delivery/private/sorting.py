"""Sorts samples into *parcels*, each the content of one segment. It is pure.

It makes the checks of ``segments.judge`` that need the ledger, sample by sample. So readers refuse
nothing of a parcel that a block takes.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.client.delivery.loads import Run
from twinledger.client.delivery.private.choosing import ERASED, Chooser, Fault, refusal_of, too_old
from twinledger.client.samples import checked_samples
from twinledger.client.sending.write_terms import Binding, KnownTerms, SeriesTerms
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.leaves import NUMBER_TYPES, Leaf
from twinledger.core.segments.scans import surely_ascends, types_of
from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.operations.telemetry import checked_sample_size
from twinledger.core.twins.private.keys import HOURS, TWIN_SHIFT, KeyParts
from twinledger.core.twins.private.retention import audience
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.series.totals import CALENDAR_END_US

WEIGHT_MAX: Final = 500_000
"""So many numbers fit every limit of a segment, however badly they compress."""
_NUMBER_BYTES: Final = 16
_DOUBLES: Final = frozenset({float})
NO_MODELS: Final = defaultdict[str, None](lambda: None)
"""For a sorter whose values need no check."""
_AHEAD: Final = Fault(Code.BAD_SAMPLE_TIME, " gets a sample from the future")

_Piece: TypeAlias = tuple[int, Run, list[Any], int]
"""The samples of one leaf: its key, its run, its values as they are stored, and their weight."""


class Refusal(NamedTuple):
    """Samples that are not sent, and why."""

    run: Run
    error: LedgerError


@dataclass(slots=True)
class Parcel:
    """Checked leaves of one collection and day.

    Attributes:
        binding: Stands for its collection.
        day: The day.
        as_of: The height of its terms.
        until_us: When the first access rule of its twins expires.
        leaves: Its leaves, ascending.
        runs: Their samples as the caller gave them; none for corrections.
    """

    binding: Binding
    day: int
    as_of: int
    until_us: int
    leaves: list[Leaf] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)


class _Period(NamedTuple):
    """A stretch of time in which the samples of a series fare alike."""

    target: Binding | Fault
    key: int = 0
    takes_doubles: bool = False


class Sorter:
    """Sorts the runs of one flush.

    Attributes:
        refused: The samples that cannot be sent.
        needed: The bindings to make first, by twin and series. With any, the parcels are void.
        notes: Remarks for the writer.
    """

    def __init__(
        self, known: KnownTerms, chooser: Chooser, models: Mapping[str, ResolvedModel | None]
    ) -> None:
        self._known = known
        self._chooser = chooser
        self._models = models
        self._periods: dict[SeriesTerms, tuple[list[int], list[_Period]]] = {}
        self._pieces = defaultdict[tuple[str, int], list[_Piece]](list)
        self._bindings: dict[str, Binding] = {}
        self._postponed: list[Run] = []
        self._until_us = CALENDAR_END_US
        self.refused: list[Refusal] = []
        self.needed: dict[tuple[str, str], Binding] = {}
        self.notes: list[Finding] = []

    def add(self, runs: Iterable[Run]) -> None:
        """Sorts runs that have samples."""
        self._sort_postponed()
        runs = list(runs)
        if all(map(self._lacks_only_binding, runs)):
            self._postponed = runs  # most callers bind and sort again, and never ask for parcels
        else:
            self._sort(runs)

    def _sort_postponed(self) -> None:
        self._sort(self._postponed)
        self._postponed = []

    def _lacks_only_binding(self, run: Run) -> bool:
        """Returns whether a new binding surely takes all of a run. That is then `needed`."""
        terms = self._known.twins[run.twin_id].series[run.series]
        times_us = run.samples.times_us
        if not (terms.next and surely_ascends(times_us)):
            return False
        borders_us, periods = self._periods.get(terms) or self._periods_of(terms, run.twin_id)
        first, last = (bisect_right(borders_us, times_us[end]) for end in (0, -1))
        target, _, takes_doubles = periods[first]
        if first != last or isinstance(target, Fault) or target.number != terms.next.number:
            return False
        if not (takes_doubles and types_of(run.samples.values) <= _DOUBLES):
            return False
        self.needed[run.key] = target
        return True

    def _sort(self, runs: Iterable[Run]) -> None:
        twins = self._known.twins
        known_periods = self._periods
        pieces = self._pieces
        for whole in runs:
            twin = twins[whole.twin_id]
            terms = twin.series[whole.series]
            times_us = whole.samples.times_us
            borders_us, periods = known_periods.get(terms) or self._periods_of(terms, whole.twin_id)
            if twin.until_us < self._until_us:  # noqa: PLR1730 - a call would cost more
                self._until_us = twin.until_us
            for run in (whole,) if len(times_us) == 1 else _cut(whole, borders_us):
                first_us = run.samples.times_us[0]
                values = run.samples.values
                target, key, takes_doubles = periods[bisect_right(borders_us, first_us)]
                if isinstance(target, Fault):
                    self.refused.append(Refusal(run, error_of(target, run.twin_id, run.series)))
                    continue
                day, hour = divmod(first_us // HOUR_US, HOURS)
                key |= twin.number << TWIN_SHIFT | hour
                if takes_doubles and types_of(values) <= _DOUBLES:
                    piece = key, run, values, len(values)
                elif not (piece := self._fitted(key, run, target))[2]:
                    continue
                pieces[target.collection, day].append(piece)
                if terms.next and target.number == terms.next.number:
                    self.needed[run.key] = target

    def parcels(self, weight_max: int = WEIGHT_MAX) -> Iterator[Parcel]:
        """Yields as few parcels as possible, the earliest day first."""
        self._sort_postponed()
        for collection, day in sorted(self._pieces, key=itemgetter(1)):
            head = self._bindings[collection], day, self._known.height, self._until_us
            parcel = Parcel(*head)
            total = 0
            previous = -1
            for whole in sorted(self._pieces[collection, day], key=itemgetter(0)):
                for key, run, values, weight in (
                    _halved(whole) if whole[3] > WEIGHT_MAX else (whole,)
                ):
                    if total and (total + weight > weight_max or key == previous):
                        yield parcel
                        parcel = Parcel(*head)
                        total = 0
                    parcel.leaves.append(Leaf(key, run.samples.times_us, values, [], []))
                    parcel.runs.append(run)
                    total = total + weight
                    previous = key
            yield parcel

    def _periods_of(self, terms: SeriesTerms, twin_id: str) -> tuple[list[int], list[_Period]]:
        """Returns the times at which the fate of a sample changes, and the periods around them."""
        chooser = self._chooser
        unbound = Fault(Code.SERIES_NOT_BOUND)
        planned = terms
        new = terms.next and chooser.new_binding(terms, terms.next)
        if isinstance(new, Binding):
            planned = replace(terms, bindings=(*terms.bindings, new))
        elif new:
            unbound = new
        gone = planned.gone(self._known.time_us, chooser.seen_height)
        ahead_us = self._known.time_us + SAMPLE_LEAD_US_MAX + 1

        def period(time_us: int) -> _Period:
            of_time = [
                binding
                for binding in planned.bindings
                if binding.from_us <= time_us < binding.to_us
            ]
            if any(time_us in span for span in gone):
                is_old = of_time and not any(binding.erased for binding in planned.bindings)
                return _Period(too_old(of_time[-1].keep_days) if is_old else ERASED)
            if time_us >= ahead_us:
                return _Period(_AHEAD)
            if binding := next(
                (binding for binding in reversed(of_time) if not binding.closed), None
            ):
                if binding.refusal:
                    return _Period(refusal_of(binding))
                mismatch = chooser.mismatch(planned, binding, time_us)
                return _Period(mismatch) if mismatch else self._period(terms, binding)
            return _Period(ERASED if any(binding.erased for binding in of_time) else unbound)

        spans = [*gone, *(range(binding.from_us, binding.to_us) for binding in planned.bindings)]
        borders_us = sorted({ahead_us, *(end for span in spans for end in (span.start, span.stop))})
        periods = [*map(period, [-1, *borders_us])]
        latest = planned.latest
        is_taken = any(period.target is latest for period in periods)
        if chooser.is_stream and latest and is_taken and not chooser.names(latest):
            readers = audience(latest.standing_readers, latest.keep_days)
            text = f"{twin_id}'s {terms.name} is now for {readers}."
            text += " That counts, and not what you named."
            self.notes.append(Finding(Code.READERS_DIFFER, text, Weight.NOTE, twin=twin_id))
        self._periods[terms] = borders_us, periods
        return self._periods[terms]

    def _period(self, terms: SeriesTerms, binding: Binding) -> _Period:
        takes_doubles = True
        if model := self._model(binding):
            try:
                takes_doubles = model.compiled.series_type(terms.name).text == "double"
            except LedgerError as error:
                return _Period(Fault(error.code, f": {error.detail}"))
        self._bindings[binding.collection] = binding
        return _Period(binding, KeyParts(0, terms.number, binding.number).key, takes_doubles)

    def _model(self, binding: Binding) -> ResolvedModel | None:
        return self._models[binding.model] if binding.model else None

    def _fitted(self, key: int, run: Run, binding: Binding) -> _Piece:
        """Refuses the values that cannot be stored, and returns the others."""
        values: list[Any] = run.samples.values
        if (model := self._model(binding)) is None:
            if float in (types := types_of(values)) and int in types:
                values = [
                    double_if_equal(value) if type(value) is int else value for value in values
                ]
            return key, run, values, _weight(values)
        stored = []
        misfits = dict[int, LedgerError]()
        for index, value in enumerate(values):
            try:
                stored.append(stored_value(model, run.series, value))
            except LedgerError as error:
                misfits[index] = next(iter(misfits.values()), error)
        if misfits:
            self.refused.append(
                Refusal(select_samples(run, [*misfits]), next(iter(misfits.values())))
            )
            run = select_samples(
                run, [index for index in range(len(values)) if index not in misfits]
            )
        return key, run, stored, _weight(stored)


def under_other_terms(known: KnownTerms, chooser: Chooser, runs: Iterable[Run]) -> list[Refusal]:
    """Returns the samples to which the named terms do not apply, whether recorded or not."""
    sorter = Sorter(known, chooser, NO_MODELS)
    for run in runs:
        bindings = known.twins[run.twin_id].series[run.series].bindings
        if not all(map(chooser.names, bindings)):
            sorter.add([run])
    return [refusal for refusal in sorter.refused if refusal.error.code is Code.READERS_DIFFER]


def stored_value(model: ResolvedModel, series: str, value: Any) -> Any:
    """Returns a value as a public series would store it, or raises why it would not."""
    stored = model.fit(Slot.SERIES, series, value)
    if type(stored) not in NUMBER_TYPES:  # fitting can make it longer
        checked_sample_size(series, stored)
    return stored


def error_of(fault: Fault, twin_id: str, series: str) -> LedgerError:
    """Returns the error for a series."""
    if fault.code in (Code.TWIN_NOT_FOUND, Code.TWIN_RETIRED):
        return LedgerError(fault.code, twin_id)
    return LedgerError(fault.code, f"{series} of {twin_id}{fault.text}", next_step=fault.next_step)


def _cut(run: Run, borders_us: list[int]) -> Iterator[Run]:
    """Cuts a run at full hours and at `borders_us`. Each part keeps the order of recording."""
    times_us = run.samples.times_us

    def end_us(time_us: int) -> int:
        following = borders_us[bisect_right(borders_us, time_us) :][:1]
        return min([time_us - time_us % HOUR_US + HOUR_US, *following])

    is_sorted = surely_ascends(times_us) or times_us == sorted(times_us)
    ends_us = (times_us[0], times_us[-1]) if is_sorted else times_us
    if max(ends_us) < end_us(min(ends_us)):
        yield run
    elif is_sorted:
        start = 0
        while start < len(times_us):
            stop = bisect_left(times_us, end_us(times_us[start]), start)
            yield _sliced(run, slice(start, stop))
            start = stop
    else:
        end_of = [*map(end_us, times_us)].__getitem__
        for _, indexes in groupby(sorted(range(len(times_us)), key=end_of), end_of):
            yield select_samples(run, [*indexes])


def _sliced(run: Run, part: slice) -> Run:
    return Run(run.twin_id, run.series, run.samples[part], run.sources[part])


def select_samples(run: Run, indexes: Sequence[int]) -> Run:
    """Returns the samples of a run at `indexes`."""
    times_us, values = run.samples.times_us, run.samples.values
    samples = checked_samples(
        [times_us[index] for index in indexes], [values[index] for index in indexes]
    )
    return run._replace(
        samples=samples, sources=[run.sources[index] for index in indexes if run.sources]
    )


def _weight(values: list[Any]) -> int:
    is_numeric = types_of(values) <= NUMBER_TYPES
    return len(values) + (0 if is_numeric else len(encode(values)) // _NUMBER_BYTES)


def _halved(piece: _Piece) -> Iterator[_Piece]:
    key, run, values, weight = piece
    if weight <= WEIGHT_MAX:
        yield piece
        return
    for part in (slice(len(values) // 2), slice(len(values) // 2, None)):
        yield from _halved((key, _sliced(run, part), values[part], _weight(values[part])))
