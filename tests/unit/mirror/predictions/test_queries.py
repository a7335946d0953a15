"""The mirror scores predictions by the order of blocks, and with the reader's rights."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, START_US, key_proof, signer
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import refused
from tests.support.servers.postgres import DATABASES, empty_database
from tests.support.twins.predictions import anomaly, forecast
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.roles import Role
from twinledger.core.predictions.form import PredictionInput, digest_of
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.predictions import queries
from twinledger.mirror.predictions.answers import InputCheck
from twinledger.mirror.reading.view import View

GUEST = "maker/guest"
KNOWN = [(1, 9.0), (2, 10.0)]
INPUT = PredictionInput("tank", "level", 0, 100, 3, 2, digest_of(KNOWN))


def ask(mirrored, question, *args, by="utility/admin", **kwargs):
    with mirrored.database.reading(None) as connection:
        return question(View.open(connection, by, START_US), *args, **kwargs)


def predict(predictor, *predictions):
    values = [each.to_value() if hasattr(each, "to_value") else each for each in predictions]
    return [op.update_twin(predictor, set={"prediction": each}) for each in values]


def grant(twin_id, path=""):
    return op.put_rule(twin_id, op.rule(f"identity:{GUEST}", [Permission.READ], path=path))


@pytest.fixture(scope="module", params=DATABASES)
def mirrored(request):
    """A tank with four predictors. The guest sees the tank's name, `good` and `alarm`."""
    with Mirrored(empty_database(request, request.param)) as mirrored:
        key = signer(GUEST).key.public_key
        admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
        mirrored.run(admit, by=[MAKER])
        predictors = ("good", "liar", "alarm", "junk")
        mirrored.run(
            *map(op.create_twin, ("tank", *predictors)),
            *(op.relate(each, "predicts", "tank") for each in predictors),
            *(
                grant("tank", "reported/name"),
                grant("good"),
                grant("alarm"),
                grant("liar", "desired"),
            ),
        )
        mirrored.run(op.record("tank", {"level": [*KNOWN, (3, "broken")]}))
        assert mirrored.chain.newest.header.height == INPUT.height
        lies = [replace(INPUT, sha256=bytes(32)), replace(INPUT, count=1), replace(INPUT, height=4)]
        mirrored.run(
            *predict("good", forecast({9: 0.0}, twin="other"), 7, forecast({10: 13.0}, INPUT)),
            *predict(
                "liar", *(forecast({10: 1.0}, INPUT, lie) for lie in lies), forecast({10: 1.0})
            ),
            *predict("alarm", anomaly({4: 0.9, 5: 0.1})),
            *predict("junk", {"kind": "forecast"}),
        )
        mirrored.run(op.record("tank", {"level": [(10, 12.0)], "burst": [(7, "north wall")]}))
        mirrored.run(*predict("good", forecast({10: 12.0, 20: 15.0}, INPUT)))
        mirrored.run(op.record("tank", {"level": [(20, 16.0)]}))
        yield mirrored


def test_each_forecast_is_judged_by_what_the_ledger_had_at_its_own_block(mirrored):
    card = ask(mirrored, queries.score, "good")
    score = card.forecast
    assert (score.compared, score.hindsight, score.mae, score.bias) == (2, 1, 1.0, 0.0)
    assert [each.forecast.skill for each in card.predictions] == [0.75, 0.5]
    assert (card.skipped, card.complete, card.points) == (2, True, ((10, 13.0), (20, 15.0)))


def test_an_outcome_in_the_forecasts_own_block_is_hindsight(mirrored):
    copy = forecast({5: 3.0}, twin="basin")
    creations = map(op.create_twin, ("basin", "copier"))
    mirrored.run(*creations, op.record("basin", {"level": [(5, 3.0)]}), *predict("copier", copy))
    score = ask(mirrored, queries.score, "copier").forecast
    assert (score.compared, score.hindsight) == (0, 1)


def test_an_input_matches_only_if_the_ledger_had_just_that_before_the_prediction(mirrored):
    def checks(predictor):
        return [each.input_check for each in ask(mirrored, queries.score, predictor).predictions]

    assert checks("good") == [InputCheck.MATCHES] * 2
    assert checks("liar") == [InputCheck.UNCHECKED, *[InputCheck.DIFFERS] * 3]


def test_a_sample_of_any_type_is_an_event(mirrored):
    score = ask(mirrored, queries.score, "alarm").anomaly
    assert (score.caught, score.mean_lead_us, score.false_alarms) == (1, 3, 0)


def test_a_score_tells_nothing_about_a_hidden_series(mirrored):
    card = ask(mirrored, queries.score, "good", by=GUEST)
    assert (card.readable, card.forecast.waiting, card.forecast.hindsight) == (False, 3, 0)
    assert {each.input_check for each in card.predictions} == {InputCheck.UNCHECKED}
    score = ask(mirrored, queries.score, "alarm", by=GUEST).anomaly
    assert (score.events, score.false_alarms, score.waiting) == ((), 0, 1)


def test_hidden_predictions_are_neither_listed_nor_scored(mirrored):
    assert len(ask(mirrored, queries.predictors, "tank").predictors) == 4
    assert ask(mirrored, queries.predictors, "tank", by=GUEST).predictors == ("alarm", "good")
    with refused(Code.NO_PREDICTION):
        ask(mirrored, queries.score, "liar", by=GUEST)
    with refused(Code.TWIN_NOT_FOUND):
        ask(mirrored, queries.score, "junk", by=GUEST)


def test_a_predictor_without_a_valid_prediction_is_told_the_fault(mirrored):
    with refused(Code.NO_PREDICTION) as caught:
        ask(mirrored, queries.score, "junk")
    assert "twin must be of the type str" in caught.value.detail


def test_the_work_is_bounded_and_the_answer_says_what_was_left_out(mirrored, monkeypatch):
    assert not ask(mirrored, queries.score, "good", limit=1).complete
    monkeypatch.setattr(queries, "POINTS_MAX", 2)
    monkeypatch.setattr(queries, "SAMPLES_MAX", 2)
    card = ask(mirrored, queries.score, "good")
    assert (card.complete, [each.input_check for each in card.predictions]) == (
        False,
        ["unchecked"],
    )
    monkeypatch.setattr(queries, "SAMPLES_MAX", 1)
    with refused(Code.ANSWER_TOO_LARGE):
        ask(mirrored, queries.score, "good")


def test_samples_that_an_input_only_passes_over_use_up_the_bound_too(mirrored, monkeypatch):
    monkeypatch.setattr(queries, "SAMPLES_MAX", 6)  # each input spans five, and names two
    card = ask(mirrored, queries.score, "good")
    assert [each.input_check for each in card.predictions] == ["matches", "unchecked"]
