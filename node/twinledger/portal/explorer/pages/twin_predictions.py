"""The cards of predictions beside what happened, on the pages of a target and of a predictor."""

from collections import Counter
from dataclasses import replace
from itertools import groupby
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.predictions.scoring import AnomalyScore, ForecastScore
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.predictions import queries
from twinledger.mirror.predictions.answers import InputCheck, Scorecard
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.series import plots
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import charts, drawings, elements, vocabulary, words
from twinledger.portal.explorer.charts import Drawing, Extent, TimeChart
from twinledger.portal.explorer.vocabulary import Vocabulary

_CARDS_MAX: Final = 2
_NAMED_MAX: Final = 10
_POINTS_MAX: Final = 600


class Comparison(NamedTuple):
    """A scorecard, with the readings to draw under it."""

    card: Scorecard
    readings: plots.Plot | None
    span_us: tuple[int, int]
    model: Vocabulary = vocabulary.PLAIN

    @property
    def name(self) -> str:
        """The model's word for the series."""
        return self.model.name(SERIES_PREFIX + self.card.target.series)


class OfTwin(NamedTuple):
    """The comparisons on a twin's page, and the predictors that have no card there."""

    comparisons: list[Comparison]
    others: list[str]


def of_twin(view: View, twin_id: str) -> OfTwin:
    """Returns a twin's own predictions, and those of its first predictors."""
    predictors = [*dict.fromkeys((twin_id, *queries.predictors(view, twin_id).predictors))]
    comparisons = []
    others = predictors[1:]
    for predictor in predictors[: 1 + _CARDS_MAX]:
        try:
            card = queries.score(view, predictor)
        except LedgerError as error:
            # Another's predictor must not spoil the page. Its own page says what is wrong.
            if predictor == twin_id and error.code is not Code.NO_PREDICTION:
                raise
            continue
        if twin_id in (predictor, card.target.twin_id):
            comparisons.append(_comparison(view, card))
            others = [other for other in others if other != predictor]
    return OfTwin(comparisons, others)


def _comparison(view: View, card: Scorecard) -> Comparison:
    target = card.target
    from_us, _ = card.points[0]
    to_us, _ = card.points[-1]
    if card.forecast:  # with what led up to it
        from_us = max(0, from_us - ((to_us - from_us) // 2 or HOUR_US))
    elif card.anomaly and card.anomaly.events:
        to_us = max(to_us, card.anomaly.events[-1].time_us)
    if not card.readable:
        return Comparison(card, None, (from_us, to_us))
    key = SERIES_PREFIX + target.series
    model = vocabulary.of_twin(view, target.twin_id)
    plot = plots.plot(view, target.twin_id, key, from_us=from_us, to_us=to_us + 1, unit=card.unit)
    if plot.chart.buckets and not plot.points:
        from_us = min(from_us, plot.chart.buckets[0].from_us)
    # Leave out the height, so that a new block does not draw the card again.
    plot = replace(plot, chart=replace(plot.chart, height=0))
    return Comparison(card, plot, (from_us, to_us), model)


def cards(answer: OfTwin) -> None:
    """Adds a card for each comparison, and links to the other predictors."""
    for comparison in answer.comparisons:
        _card(comparison)
    if answer.others:
        with elements.card("Predictors"), elements.line(classes="beside"):
            for other in answer.others[:_NAMED_MAX]:
                elements.twin_link(other)
            if len(answer.others) > _NAMED_MAX:
                elements.note("and more")


def _card(comparison: Comparison) -> None:
    card, readings, _, model = comparison
    title = f"{'Forecast' if card.forecast else 'Anomaly score'} of {comparison.name}"
    with elements.card(title, f"by {card.owner}, scored as of now"):
        if readings is None:
            elements.empty("You may not read what happened, so nothing is compared.")
        elif card.forecast:
            _forecast(comparison, drawings.of_plot(readings, model), card.forecast)
        elif card.anomaly:
            _anomaly(comparison, drawings.of_plot(readings, model), card.anomaly)
        if readings and readings.irregular:
            remark = "◆ marks readings that came out of order, or for a time that had a value."
            elements.line(remark, "note attention")
        if readings and readings.late and readings.examined:
            elements.note(drawings.caption(readings, model))
        _sources(card)


def _forecast(comparison: Comparison, readings: Drawing, score: ForecastScore) -> None:
    card = comparison.card
    with elements.line(classes="tiles"):
        if score.mae is None or score.bias is None:
            elements.figure("No score yet", "no reading has come after its forecast")
        else:
            mean = f"mean error over {plural(score.compared, 'reading')}"
            elements.figure(words.value(score.mae, card.unit), mean)
            side = "low" if score.bias < 0 else "high"
            elements.figure(words.value(abs(score.bias), card.unit), f"too {side} on average")
        if score.skill is not None:
            than = f"{'more' if score.skill < 0 else 'less'} error than “it stays as it is”"
            elements.figure(f"{words.number(abs(score.skill) * 100)}%", than)
    chart = TimeChart(f"Forecast and readings of {comparison.name} over time")
    chart.draw(readings, span_us=comparison.span_us)
    predicted = (
        Extent(
            us, number, number, f"Forecast: {words.value(number, card.unit)} for {words.moment(us)}"
        )
        for us, number in _thinned(card)
    )
    chart.overlay(predicted, "measured", "forecast")
    if window_us := card.target.window_us:
        elements.note(f"Each point is compared with a reading within {words.duration(window_us)}.")
    if score.waiting:
        elements.note(f"Without a reading so far: {plural(score.waiting, 'point')}.")
    _hindsight(score.hindsight, "point")


def _anomaly(comparison: Comparison, readings: Drawing, score: AnomalyScore) -> None:
    card, target = comparison.card, comparison.card.target
    with elements.line(classes="tiles"):
        elements.figure(f"{score.caught} of {score.caught + score.missed}", "events announced")
        if score.mean_lead_us is not None:
            elements.figure(words.duration(score.mean_lead_us), "ahead, on average")
        alarms = plural(len(score.alarms_us), "alarm")
        undecided = f"; {score.waiting:,} undecided" if score.waiting else ""
        elements.figure(f"{score.false_alarms:,}", f"false among {alarms}{undecided}")
    events_us = [event.time_us for event in score.events]
    span_us = comparison.span_us
    chart = TimeChart(f"Readings of {comparison.name} over time", low=True)
    chart.draw(readings, span_us=span_us, marks_us=events_us)
    chart = TimeChart("The anomaly score over time", low=True, colour=charts.PREDICTED_COLOUR)
    threshold = card.predictions[0].threshold
    chart.show(_thinned(card), span_us=span_us, marks_us=events_us, level=threshold)
    scores = dict(card.points)
    chart.dots(
        (alarm_us, scores[alarm_us])
        for alarm_us in score.alarms_us[-_POINTS_MAX:]
        if alarm_us in scores
    )
    elements.note(
        f"Above: {comparison.name}. Below: its score, with a dot where it raised an alarm."
        f" Upright lines are recorded events ({target.events}), which must follow an alarm within"
        f" {words.duration(target.window_us)}."
    )
    _hindsight(score.hindsight, "event")


def _hindsight(count: int, noun: str) -> None:
    if count:
        remark = f"{plural(count, noun)} not counted: the ledger had the outcome first."
        elements.line(f"Hindsight. {remark}", "note attention")


def _thinned(card: Scorecard) -> list[tuple[int, float]]:
    """Returns few enough points to draw: the least and the greatest of each stretch of time."""
    if len(card.points) <= _POINTS_MAX:
        return list(card.points)
    first_us, _ = card.points[0]
    last_us, _ = card.points[-1]
    every_us = (last_us - first_us) // _POINTS_MAX + 1
    groups = ([*group] for _, group in groupby(card.points, lambda point: point[0] // every_us))
    return sorted(
        {pick(group, key=lambda point: point[1]) for group in groups for pick in (min, max)}
    )


def _sources(card: Scorecard) -> None:
    newest = card.predictions[0]
    if newest.assumptions:
        elements.facts({"Assumes": newest.assumptions})
    with elements.fact("Recorded"):
        elements.text(f"{plural(len(card.predictions), 'prediction')} of ")
        elements.twin_link(card.predictor)
        elements.text(" for ")
        elements.twin_link(card.target.twin_id)
        elements.text(", the newest in " if card.predictions[1:] else ", in ")
        elements.block_link(newest.height)
    with elements.fact("Model"):
        elements.text(f"{newest.model.name}, ")
        elements.text(newest.model.sha256.hex()[:12], "quiet").set(title=newest.model.sha256.hex())
        if earlier := len({prediction.model for prediction in card.predictions}) - 1:
            elements.text(f", and {earlier:,} before it")
    checks = Counter(prediction.input_check for prediction in card.predictions)
    with elements.fact("Input"):
        if differing := checks[InputCheck.DIFFERS]:
            elements.badge(f"not what the ledger had, in {differing:,}", "attention")
        elif unchecked := checks[InputCheck.UNCHECKED]:
            elements.text(f"not checked in {plural(unchecked, 'prediction')}")
        else:
            elements.text("matches what the ledger had")
    if card.skipped:
        skipped = plural(card.skipped, "value")
        elements.line(f"Left out: {skipped} with other terms, or not valid.", "note attention")
    if card.gaps:
        elements.warnings(gaps.warnings(card.gaps))
    elif not card.complete:
        elements.note("Older predictions, or samples of pruned blocks, are left out.")
