"""Predictions from the SDK, through a node and its mirror, to REST and the command line."""

from dataclasses import replace
from unittest.mock import patch

import pytest
from click.testing import CliRunner

from tests.support.ledger.refusals import refused
from tests.support.mirror.rig import DAY_US, HOUR_US, Rig
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Identity,
    Ledger,
    LedgerError,
    LedgerWarning,
    ModelHash,
    Profile,
    Role,
)
from twinledger.client import operations as op
from twinledger.client.reading.series import recorded_samples
from twinledger.client.reading.series.recorded_samples import read_samples
from twinledger.client.sending.sender import Sender
from twinledger.core.predictions.form import POINTS_MAX

MODEL = ModelHash.of("guess\x1b[2J", b"weights")
LATER_US = DAY_US + 2 * HOUR_US


@pytest.fixture(scope="module")
def predicted(rig: Rig) -> None:
    """Records readings out of order, a forecast and anomaly scores, and then what happened."""
    level = [(DAY_US + HOUR_US, 10), (DAY_US, 9.5), (DAY_US, -0.0), (DAY_US + 1, True)]
    with pytest.warns(LedgerWarning, match="several samples"):
        rig.write(op.create_twin("p-tank"), op.record("p-tank", {"level": level}))
    with rig.node_as(rig.admit("p-seer", Role.OPERATOR)) as ledger:
        ledger.catch_up()
        seen = ledger.predictions.read("p-tank", "level")
        assert seen.values == [9.5, 0.0, 10.0]
        terms = {"model": MODEL, "inputs": [seen.input]}
        ledger.predictions.forecast("p-level", "p-tank", "level", [(LATER_US, 13)], **terms)
        terms |= {"threshold": 0.5, "events": "burst", "horizon_seconds": 7200}
        for scores in ([(DAY_US, 0.1)], [(DAY_US + 1, 0.2), (DAY_US + HOUR_US, 0.9)]):
            ledger.predictions.anomaly("p-alarm", "p-tank", "level", scores, **terms)
    rig.write(op.record("p-tank", {"level": [(LATER_US, 14.0)], "burst": [(LATER_US, True)]}))


def test_the_mirror_confirms_the_input_that_the_sdk_read_and_scores_both_kinds(rig: Rig, predicted):
    assert rig.get("/twins/p-tank/predictors") == {"predictors": ["p-alarm", "p-level"]}
    level, alarm = rig.get("/twins/p-level/score"), rig.get("/twins/p-alarm/score")
    assert (level["forecast"]["mae"], level["forecast"]["skill"]) == (1.0, 0.75)
    assert (alarm["anomaly"]["caught"], alarm["anomaly"]["mean_lead_us"]) == (1, HOUR_US)
    listed = level["predictions"] + alarm["predictions"]
    assert [each["input_check"] for each in listed] == ["matches"] * 3
    assert rig.get("/twins/p-alarm/values/peak")["value"] == 0.9
    assert rig.refusal("/twins/p-tank/score") == (404, "NO_PREDICTION")


def test_the_commands_list_and_score_and_escape_the_models_name(rig: Rig, predicted, tmp_path):
    Identity(rig.node.admin.identity, rig.node.key).save(tmp_path / "key")
    replace(Profile.of_genesis(rig.node.genesis), key=tmp_path / "key").save(tmp_path / "p.toml")

    def run(*words: str) -> str:
        where = ["--profile", str(tmp_path / "p.toml"), "--database", rig.database_url]
        done = CliRunner().invoke(root, ["prediction", *words, *where], color=True)
        assert (done.exit_code, done.stderr, "\x1b" in done.stdout) == (0, "", False)
        return " ".join(done.stdout.split())

    assert run("list", "p-tank") == "p-alarm p-level"
    assert "mae 1 rmse 1 bias -1 skill 0.75" in run("score", "p-level")
    assert "caught 1 missed 0 hindsight 0 mean lead 1:00:00" in run("score", "p-alarm")


def test_a_score_without_a_node_to_ask_for_the_newest_block_needs_partial(
    rig: Rig, predicted, tmp_path
):
    Identity(rig.node.admin.identity, rig.node.key).save(tmp_path / "key")
    replace(Profile.of_genesis(rig.node.genesis), key=tmp_path / "key").save(tmp_path / "p.toml")
    words = ["prediction", "score", "p-level", "--profile", str(tmp_path / "p.toml")]
    words += ["--database", rig.database_url]
    with patch.object(Ledger, "catch_up", side_effect=LedgerError(Code.CONNECTION_LOST)):
        refusal, partial = (CliRunner().invoke(root, [*words, *it]) for it in ([], ["--partial"]))
    assert (refusal.exit_code > 0, "ANSWER_INCOMPLETE" in refusal.stderr) == (True, True)
    assert (partial.exit_code, "may lack the newest blocks" in partial.stderr) == (0, True)


def test_an_input_leaves_out_samples_that_arrive_while_it_is_read(rig: Rig, monkeypatch):
    before = rig.write(op.create_twin("p-busy"), op.record("p-busy", {"level": [(DAY_US, 1.0)]}))

    async def overtaken(session, *arguments):
        await Sender(session).commit([op.record("p-busy", {"level": [(DAY_US + 1, 2.0)]})])
        return await read_samples(session, *arguments)

    monkeypatch.setattr(recorded_samples, "read_samples", overtaken)
    seen = rig.ledger.predictions.read("p-busy", "level")
    assert (seen.values, seen.input.height) == ([1.0], before.height)


def test_the_most_points_fit_a_transaction_and_one_more_is_refused_before_sending(rig: Rig):
    rig.write(op.create_twin("p-long"))
    points = [(DAY_US + n, n / 7) for n in range(POINTS_MAX + 1)]
    forecast = rig.ledger.predictions.forecast
    with refused(Code.BAD_PREDICTION):
        forecast("p-long.level", "p-long", "level", points, model=MODEL, inputs=[])
    receipt = forecast("p-long.level", "p-long", "level", points[1:], model=MODEL, inputs=[])
    rig.wait_for(receipt.height)
    assert rig.get("/twins/p-long.level/score")["forecast"]["waiting"] == POINTS_MAX
