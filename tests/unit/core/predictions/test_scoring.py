"""Scores, against figures worked out by hand."""

import math
from dataclasses import astuple

import pytest

from tests.support.twins.predictions import anomaly, forecast
from twinledger.core.predictions.scoring import (
    ForecastScore,
    Recorded,
    ScoredEvent,
    compare,
    score_anomalies,
    score_forecasts,
)


def readings(numbers: dict[int, float], height: int = 9) -> list[Recorded]:
    return [Recorded(time_us, number, height) for time_us, number in numbers.items()]


def test_a_forecast_is_scored_only_on_readings_that_the_ledger_did_not_have():
    predicted = forecast({5: 0.0, 10: 10.0, 20: 13.0, 30: 11.0, 40: 0.0})
    points = compare(predicted, Recorded(10, 10.0, 1), readings({10: 10.0, 20: 12.0, 30: 14.0}))
    expected = ForecastScore(2, 2, 1, mae=2.0, rmse=math.sqrt(5), bias=-1.0, skill=1 / 3)
    assert astuple(score_forecasts([*points])) == pytest.approx(astuple(expected))


def test_a_point_gets_the_nearest_reading_in_its_window_and_a_repeat_does_not_replace_it():
    series = [Recorded(8, 1.0, 5), Recorded(8, 7.0, 6), *readings({13: 2.0, 24: 3.0})]
    points = compare(forecast({10: 0.0, 12: 0.0, 20: 0.0}, window_us=3), None, series)
    assert [each.actual and each.actual.number for each in points] == [1.0, 2.0, None]


def test_a_window_cannot_turn_a_known_reading_into_the_outcome_of_a_later_point():
    known = Recorded(8, 1.0, 1)
    (point,) = compare(forecast({10: 1.0}, window_us=3), known, [known])
    assert point.hindsight


@pytest.mark.parametrize("baseline", [None, 0.0, 1e-300])
def test_extreme_numbers_give_finite_errors_and_no_skill_without_a_measurable_baseline(baseline):
    newest = None if baseline is None else Recorded(0, baseline, 1)
    score = score_forecasts([*compare(forecast({5: 1e280}), newest, readings({5: 0.0}))])
    assert (score.rmse, score.skill) == (1e280, None)


def test_events_are_caught_missed_or_hindsight_and_alarms_true_false_or_waiting():
    scores = {12: 0.5, 15: 0.9, 38: 0.4, 50: 0.9, 75: 0.9, 95: 0.9}
    events = [Recorded(20, 0, 6), Recorded(40, 0, 6), Recorded(70, 0, 6), Recorded(80, 0, 5)]
    score = score_anomalies([(5, anomaly(scores))], events, 10, until_us=100)
    assert score.events == (
        ScoredEvent(20, 8, hindsight=False),
        ScoredEvent(40, None, hindsight=False),
        ScoredEvent(70, None, hindsight=False),
        ScoredEvent(80, None, hindsight=True),
    )
    assert (score.caught, score.missed, score.hindsight, score.mean_lead_us) == (1, 2, 1, 8)
    assert (score.alarms_us, score.false_alarms, score.waiting) == ((12, 50, 95), 1, 1)


def test_a_high_score_that_is_added_after_the_event_does_not_catch_it_even_if_it_is_repeated():
    predictions = [(7, anomaly({15: 0.9})), (5, anomaly({15: 0.1}))]
    score = score_anomalies(predictions, [Recorded(20, 0, 6), Recorded(20, 0, 8)], 10, 100)
    assert (score.caught, score.missed) == (0, 1)


def test_scores_that_are_always_high_are_many_false_alarms():
    always = anomaly(dict.fromkeys(range(55), 1.0))
    score = score_anomalies([(5, always)], [Recorded(60, 0, 6)], 10, 100)
    assert (score.caught, score.false_alarms) == (1, 4)


def test_many_points_for_one_easy_reading_do_not_drown_a_large_error():
    padded = forecast({**dict.fromkeys(range(100, 199), 5.0), 1_000: 5.0}, window_us=100)
    points = compare(padded, Recorded(0, 6.0, 1), readings({150: 5.0, 1_000: 15.0}))
    expected = ForecastScore(2, 0, 0, mae=5.0, rmse=math.sqrt(50), bias=-5.0, skill=0.0)
    assert astuple(score_forecasts([*points])) == pytest.approx(astuple(expected))


@pytest.mark.parametrize("excuse", [[], [(8, anomaly({35: 0.1}))]], ids=["silent", "late"])
def test_an_event_is_missed_also_if_its_scores_are_left_out_or_sent_afterwards(excuse):
    predictions = [(5, anomaly({15: 0.9})), *excuse, (9, anomaly({55: 0.9}))]
    events = [Recorded(20, 0, 6), Recorded(40, 0, 7), Recorded(60, 0, 10)]
    score = score_anomalies(predictions, events, 10, 100)
    assert (score.caught, score.missed, score.hindsight) == (2, 1, 0)


def test_a_false_alarm_cannot_be_stretched_afterwards_to_reach_an_event():
    predictions = [(5, anomaly({0: 0.9})), (7, anomaly({9: 0.9}))]
    assert score_anomalies(predictions, [Recorded(15, 0, 6)], 10, 100).false_alarms == 1
