"""The predictors of a twin, and how a predictor's predictions compare with what happened.

A series that is hidden from the reader is answered like one without samples, and is marked.
"""

from dataclasses import dataclass, replace
from operator import itemgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, select

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.predictions import form, scoring
from twinledger.core.predictions.form import (
    Prediction,
    PredictionInput,
    PredictionKind,
)
from twinledger.core.predictions.scoring import AnomalyScore, ComparedPoint, Recorded
from twinledger.core.proofs.series.gaps import Gap, merged, refuse_figures
from twinledger.mirror.database import schema
from twinledger.mirror.predictions.answers import (
    InputCheck,
    ListedPrediction,
    Predictors,
    Scorecard,
)
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.series import past_values, samples, units
from twinledger.mirror.reading.series.arrivals import missing_in
from twinledger.mirror.reading.sql import bindings, rights, sample_values
from twinledger.mirror.reading.sql.lookups import Rows, of_series
from twinledger.mirror.reading.sql.old_samples import (
    Kind,
    Need,
    Take,
)
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.sql.private.fleet import SampleFilter
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import Budget, View

PREDICTORS_MAX: Final = 100
PREDICTIONS_MAX: Final = 500
POINTS_MAX: Final = 50_000
"""Older predictions are left out once the newer ones have this many points."""
SAMPLES_MAX: Final = 200_000
"""The most samples that one query reads as outcomes; it reads as many to check inputs."""
INPUTS_MAX: Final = 1_000
_PRIVATE_INPUT_COST: Final = 9
"""A query to the lake takes as long as this many further inputs."""
EVENTS_MAX: Final = 200

_KEY: Final = f"reported/{form.PROPERTY}"
_CHANGES: Final = schema.changes.c


class Outcomes(NamedTuple):
    """The public and private samples of a series, or only its numbers. A hidden series has none."""

    view: View
    twin_id: str
    series: str
    counted: SampleFilter = SampleFilter.NUMBERS

    @property
    def is_visible(self) -> bool:
        """Whether access rules let the reader read the series."""
        twin = TwinId(self.twin_id)
        visibility = self.view.visibility
        return visibility.knows(twin) and visibility.reads_series(twin, self.series)

    @property
    def log(self) -> Log | None:
        """Its readable private samples."""
        return Log.of(self.view, self.twin_id, SERIES_PREFIX + self.series, self.counted)

    def gaps(self, period: Period) -> tuple[Gap, ...] | None:
        """Returns what the reader lacks of a period; None if it may read nothing."""
        if not self.is_visible:
            return None
        key = SERIES_PREFIX + self.series
        series = bindings.find(self.view, self.twin_id, key)
        if series is None:
            return samples.gaps_in(self.view, self.twin_id, key, period)
        is_erased = all(binding.erased for binding in series.bindings)
        if is_erased or bindings.needs_extra(self.view, series.bindings):
            return gaps.of_series(self.view, series, period)
        with suppress_codes(Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED):
            return samples.gaps_in(self.view, self.twin_id, key, period)
        return None

    def within(self, period: Period, count_max: int) -> list[Recorded]:
        """Returns the samples of a period in order, or raises ANSWER_TOO_LARGE."""
        if not self.is_visible:
            return []
        rows = [*self.view.rows(self._query(period, Take.FIRST, count_max + 1))]
        if log := self.log:
            rows += [
                (sample.time_us, sample.number, sample.height)
                for sample in log.first(period, count_max + 1)
            ]
            rows.sort(key=itemgetter(0))
        if len(rows) > count_max:
            detail = (
                f"the predictions span more than {count_max:,} outcomes; score fewer with a limit"
            )
            raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
        return [Recorded(us, 0.0 if number is None else number, at) for us, number, at in rows]

    def latest(self, period: Period, height: int = INT_MAX) -> Recorded | None:
        """Returns the last number of a period that was recorded by a height."""
        if not self.is_visible:
            return None
        query = self._query(period, Take.LAST, 1, height)
        rows = [*self.view.rows(query.where(query.selected_columns.height <= height))]
        if log := self.log:
            rows[:0] = [
                (sample.time_us, sample.number, sample.height)
                for sample in log.last(period, 1, height)
            ]
        return Recorded(*max(rows, key=itemgetter(0))) if rows else None

    def _query(self, period: Period, take: Take, count: int, height: int = INT_MAX) -> Select[Any]:
        kind = Kind.NUMBERS if self.counted is SampleFilter.NUMBERS else Kind.ANY
        need = Need(self.twin_id, period, take, count, kind=kind, height=height)
        rows = Rows.logged(self.view, SERIES_PREFIX + self.series, need)
        column = rows.table.c
        query = rows.of(self.twin_id, column.time_us, column.number, column.height)
        if self.counted is SampleFilter.NUMBERS:
            query = query.where(column.number.is_not(None))
        order = (term.desc() if take is Take.LAST else term for term in rows.order())
        return query.where(period.includes(column.time_us)).order_by(*order).limit(count)


@dataclass(frozen=True, slots=True)
class _StoredPrediction:
    version: int
    height: int
    authors: tuple[str, ...]
    prediction: Prediction


class _Converter:
    """Converts numbers from the unit that a series had at their height to that at another."""

    def __init__(self, view: View, twin_id: str, series: str, height: int) -> None:
        self._twin_id = twin_id
        self._eras = [units.Era(0, 0, "")]
        if Outcomes(view, twin_id, series).is_visible:
            self._eras = units.eras_of(view, twin_id, SERIES_PREFIX + series)
        self.unit = self._unit_at(height)

    def forecast(self, stored: _StoredPrediction) -> _StoredPrediction:
        values = tuple(self._number(value, stored.height) for value in stored.prediction.values)
        return replace(stored, prediction=replace(stored.prediction, values=values))

    def reading(self, recorded: Recorded) -> Recorded:
        time_us, number, height = recorded
        return Recorded(time_us, self._number(number, height), height)

    def _unit_at(self, height: int) -> str:
        return self._eras[units.index_at(self._eras, height, "height")].unit

    def _number(self, number: float, height: int) -> float:
        if len(self._eras) == 1 or (unit := self._unit_at(height)) == self.unit:
            return number
        return units.conversions_to(self.unit, [unit], self._twin_id)[unit].value(number)


def predictors(view: View, twin_id: str) -> Predictors:
    """Returns the twins that predict a twin now, and whose predictions the reader may read."""
    owner = view.twin(twin_id).owner
    link = schema.relationships.c
    twin = schema.twins.c
    query = select(link.source_id).where(
        link.target_id == twin_id,
        link.name == form.RELATIONSHIP,
        twin.twin_id == link.source_id,
        rights.reads(view, link.source_id, f"relationship/{form.RELATIONSHIP}/{twin_id}"),
        rights.reads(view, link.source_id, _KEY),
    )
    # Anybody may relate to a twin, so strangers must not be able to crowd its owner out.
    query = query.order_by(twin.owner != owner, link.source_id).limit(PREDICTORS_MAX)
    ids = tuple(source_id for (source_id,) in view.rows(query))
    for predictor_id in ids:
        rights.confirm(view, predictor_id, [_KEY])
    return Predictors(ids)


def score(view: View, predictor: str, *, limit: int = PREDICTIONS_MAX) -> Scorecard:
    """Returns how a predictor's newest `limit` predictions compare with what happened.

    Raises:
        LedgerError: TWIN_NOT_FOUND, NO_PREDICTION, UNIT_MISMATCH; ANSWER_TOO_LARGE if they span
            too many samples; ANSWER_INCOMPLETE if outcomes are left out, and it must be whole.
    """
    check_limit(limit, PREDICTIONS_MAX)
    twin = view.twin(predictor)
    stored, skipped, complete = _newest(view, twin.twin_id, limit)
    target = stored[0].prediction.target
    checker = _InputChecker(view)
    is_forecast = target.kind is PredictionKind.FORECAST
    converter = _Converter(view, target.twin_id, target.series, stored[0].height)
    if is_forecast:
        stored = [*map(converter.forecast, stored)]
    compared = _compared(view, stored, converter) if is_forecast else {}
    listed = [
        ListedPrediction(
            entry.version,
            entry.height,
            entry.authors,
            entry.prediction.model,
            entry.prediction.inputs,
            checker.check(entry),
            entry.prediction.assumptions,
            entry.prediction.threshold,
            scoring.score_forecasts(compared[entry.version]) if is_forecast else None,
        )
        for entry in stored
    ]
    names = filter(None, (target.series, target.events))
    gaps = [Outcomes(view, target.twin_id, series).gaps(_period(stored)) for series in names]
    readable = None not in gaps
    all_gaps = merged(gap for own in gaps for gap in own or ())
    if view.must_be_whole:
        if not readable:
            detail = f"you may not read the outcomes of {target.twin_id}"
            raise LedgerError(Code.ANSWER_INCOMPLETE, detail)
        refuse_figures(all_gaps, f"the outcomes of {target.twin_id}")
        missing_in(view, _period(stored), target.twin_id)
    all_points = [point for own_points in compared.values() for point in own_points]
    return Scorecard(
        predictor,
        twin.owner,
        target,
        readable,
        converter.unit if readable else "",
        tuple(listed),
        skipped,
        complete and readable and view.history_from <= 1 and not all_gaps,
        scoring.score_forecasts(all_points) if is_forecast else None,
        None if is_forecast else _anomalies(view, stored, readable=readable),
        _points(stored, all_points),
        all_gaps,
    )


def _points(
    stored: list[_StoredPrediction], compared: list[ComparedPoint]
) -> tuple[tuple[int, float], ...]:
    """Returns one value for each time, so that hindsight never paints over what was foreseen."""
    points: dict[int, float] = {}
    for entry in stored:
        points.update(zip(entry.prediction.times_us, entry.prediction.values, strict=True))
    points.update(
        (point.time_us, point.predicted) for point in compared[::-1] if not point.hindsight
    )
    return tuple(sorted(points.items()))


def _newest(view: View, predictor: TwinId, limit: int) -> tuple[list[_StoredPrediction], int, bool]:
    """Returns the newest predictions, the number of other values, and whether that is all."""
    query = select(*past_values.CHANGE_COLUMNS, _CHANGES.height, _CHANGES.authors)
    query = query.where(_CHANGES.twin_id == predictor, _CHANGES.key == _KEY)
    query = query.where(_CHANGES.height <= view.height, ~_CHANGES.removed)
    query = query.order_by(_CHANGES.version.desc()).limit(limit + 1)
    rows = view.rows(query) if view.visibility.reads(predictor, _KEY) else ()
    view = replace(view, budget=Budget())  # a page has several scores, each of many items
    stored = list[_StoredPrediction]()
    examined = 0
    points = 0
    fault = ""
    for row in rows[:limit]:
        value = past_values.changed_value(view, predictor, row)
        if value is past_values.UNKNOWN or points >= POINTS_MAX:
            break
        examined += 1
        try:
            prediction = Prediction.from_value(value)
        except LedgerError as error:
            fault = fault or f"; version {row.version}: {error.summary}"
            continue
        if not stored or prediction.target == stored[0].prediction.target:
            stored.append(
                _StoredPrediction(row.version, row.height, tuple(row.authors.split()), prediction)
            )
            points += len(prediction.values)
    if not stored:
        raise LedgerError(Code.NO_PREDICTION, predictor + fault)
    return stored, examined - len(stored), examined == len(rows)


def _compared(
    view: View, forecasts: list[_StoredPrediction], converter: _Converter
) -> dict[int, list[ComparedPoint]]:
    """Returns each forecast's points beside their outcomes, by its version."""
    target = forecasts[0].prediction.target
    numbers = Outcomes(view, target.twin_id, target.series)
    readings = [*map(converter.reading, numbers.within(_period(forecasts), SAMPLES_MAX))]
    compared: dict[int, list[ComparedPoint]] = {}
    newest = numbers.latest(ALWAYS, forecasts[0].height)
    for (
        forecast
    ) in forecasts:  # an older one knew no later reading, so one pass over the series does
        if newest is not None and newest.height > forecast.height:
            newest = numbers.latest(Period.of(None, newest.time_us + 1), forecast.height)
        known = None if newest is None else converter.reading(newest)
        compared[forecast.version] = [*scoring.compare(forecast.prediction, known, readings)]
    return compared


def _anomalies(view: View, stored: list[_StoredPrediction], *, readable: bool) -> AnomalyScore:
    target = stored[0].prediction.target
    events = []
    latest = None
    if readable:
        events = Outcomes(view, target.twin_id, target.events, SampleFilter.ALL).within(
            _period(stored), EVENTS_MAX
        )
        latest = Outcomes(view, target.twin_id, target.series).latest(ALWAYS)
    predictions = [(entry.height, entry.prediction) for entry in stored]
    until_us = -1 if latest is None else latest.time_us
    return scoring.score_anomalies(predictions, events, target.window_us, until_us)


def _period(stored: list[_StoredPrediction]) -> Period:
    """Returns the times of the samples that can be outcomes."""
    target = stored[0].prediction.target
    times = [entry.prediction.times_us for entry in stored]
    first_us = min(times_us[0] for times_us in times)
    last_us = max(times_us[-1] for times_us in times)
    lead_us = target.window_us if target.kind is PredictionKind.FORECAST else 0
    return Period.of(first_us - lead_us, last_us + target.window_us + 1)


class _InputChecker:
    """Checks inputs until one query has read enough."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._inputs_left = INPUTS_MAX
        self._samples_left = SAMPLES_MAX

    def check(self, stored: _StoredPrediction) -> InputCheck:
        """Returns the worst result among a prediction's inputs."""
        results = {self._check(named, stored.height) for named in stored.prediction.inputs}
        if InputCheck.DIFFERS in results:
            return InputCheck.DIFFERS
        return InputCheck.MATCHES if results == {InputCheck.MATCHES} else InputCheck.UNCHECKED

    def _check(self, named: PredictionInput, height: int) -> InputCheck:
        if named.height >= height:
            return InputCheck.DIFFERS
        self._inputs_left -= 1
        is_affordable = self._inputs_left >= 0 and named.count < self._samples_left
        period = Period.of(named.from_us, named.to_us)
        source = Outcomes(replace(self._view, height=named.height), named.twin_id, named.series)
        if not is_affordable or source.gaps(period) != ():
            return InputCheck.UNCHECKED
        # The database does not filter, so that the samples that it passes over are charged too.
        need = Need(named.twin_id, period, Take.FIRST, self._samples_left, named.series)
        table = sample_values.at_height(self._view, "input", [need], named.height)  # as it was read
        query = select(table.c.time_us, table.c.number, table.c.height)
        query = query.where(of_series(named.twin_id, named.series, table))
        query = query.where(table.c.time_us >= named.from_us, table.c.time_us < named.to_us)
        query = query.order_by(table.c.time_us, table.c.version, table.c.position)
        rows = [*self._view.rows(query.limit(self._samples_left))]
        if log := source.log:
            private = log.first(period, self._samples_left - len(rows))
            rows += [(sample.time_us, sample.number, sample.height) for sample in private]
            rows.sort(key=itemgetter(0))
            self._inputs_left -= _PRIVATE_INPUT_COST
        self._samples_left -= len(rows)
        if not self._samples_left:
            return InputCheck.UNCHECKED
        known_then = [
            (us, number) for us, number, at in rows if number is not None and at <= named.height
        ]
        if (len(known_then), form.digest_of(known_then)) == (named.count, named.sha256):
            return InputCheck.MATCHES
        return InputCheck.DIFFERS if self._view.history_from <= 1 else InputCheck.UNCHECKED
