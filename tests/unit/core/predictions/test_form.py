"""A prediction survives the ledger, and no other value is taken for one."""

import hashlib
from contextlib import suppress

import pytest

from tests.support.ledger.refusals import refused
from tests.support.twins.predictions import anomaly, forecast
from twinledger.core.ledger.canonical import INT_MAX, Timestamp, decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.predictions.form import POINTS_MAX, Prediction, PredictionInput, digest_of

INPUT = PredictionInput("tank", "level", 0, 5, 3, 2, bytes(32))
FORECAST = forecast({5: 1.0, 6: 2.0}, INPUT)


@pytest.mark.parametrize("prediction", [FORECAST, anomaly({5: 0.1})])
def test_a_prediction_is_read_back_from_its_encoded_value(prediction):
    assert Prediction.from_value(decode(encode(prediction.to_value()))) == prediction


def test_the_digest_is_the_documented_one_and_ignores_the_sign_of_zero():
    packed = "0000000000000001 3ff8000000000000 0000000000000002 0000000000000000"
    assert digest_of([(1, 1.5), (2, -0.0)]) == hashlib.sha256(bytes.fromhex(packed)).digest()


@pytest.mark.parametrize(
    "change",
    [
        {"kind": "guess"},
        {"kind": "anomaly", "events": "burst"},
        {"times_us": [], "values": []},
        {"times_us": [5]},
        {"times_us": [5, 5]},
        {"times_us": [5, INT_MAX]},
        {"times_us": [*range(POINTS_MAX + 1)], "values": [0] * (POINTS_MAX + 1)},
        {"values": [1.0, True]},
        {"values": [1.0, 1e300]},
        {"window_us": -1},
        {"model": {"name": "guess", "sha256": b"short"}},
        {"assumptions": "a" * 501},
        {"input": FORECAST.to_value()["input"] * 33},
    ],
    ids=lambda change: next(iter(change)),
)
def test_a_value_that_breaks_the_form_is_refused(change):
    with refused(Code.BAD_PREDICTION):
        Prediction.from_value(FORECAST.to_value() | change)


def test_any_value_in_any_entry_raises_nothing_but_a_ledger_error():
    hostile: list[object] = [None, True, -1, 1.5, "", "a\0", b"", Timestamp(1), [], [[]], [{}], {}]
    value = anomaly({5: 0.1}).to_value() | {"input": FORECAST.to_value()["input"]}
    for entries in (value, value["model"], value["input"][0]):
        for key, original in list(entries.items()):
            for each in hostile:
                entries[key] = each
                with suppress(LedgerError):
                    Prediction.from_value(value)
            entries[key] = original
