"""The story `water` on four real nodes: it reports correctly, and detects a loss."""

import json
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.integration.stories.playing import figures_of
from twinledger.cli.local.demo import demo
from twinledger.demos.water import story
from twinledger.demos.water.tally import BlockContents, NodeChain, count_blocks


@pytest.mark.parametrize(
    ("short", "steps", "forecast"),
    [(True, 7, 4), pytest.param(False, 13, 8, marks=pytest.mark.full)],
)
def test_a_day_survives_the_loss_of_the_leader_and_its_forecast_is_scored(
    tmp_path: Path, short: bool, steps: int, forecast: int
) -> None:
    figures = figures_of("water", tmp_path / "D", short=short)
    assert figures["readings on the ledger"] == steps * 216
    assert figures["their transactions"] == steps * 56
    assert (figures["lost"], figures["duplicated"]) == (0, 0)
    assert figures["another leader was elected"] is True
    assert figures["levels forecast in advance"] == forecast
    assert 0 < float(figures["skill"]) < 1
    assert figures["lowest level, recorded"] == pytest.approx(3.489, abs=0.01)


@pytest.mark.full
def test_a_day_survives_the_loss_of_the_senders_own_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    terms = count()

    async def own_node(stage):
        views = await stage.devnet.up(story.PATIENCE_SECONDS)
        member = story.CONTROL_ROOM.partition("/")[0]
        return next(view for view in views if view.entry.name == f"{member}-1"), next(terms)

    monkeypatch.setattr(story, "_leader", own_node)
    done = CliRunner().invoke(demo, ["water", "--short", "--json", "--dir", str(tmp_path / "D")])
    assert done.exit_code == 0, done.stderr
    assert (json.loads(done.stdout)["ok"], next(terms)) == (True, 2)


@pytest.mark.full
def test_hiding_one_acknowledged_transaction_from_the_count_fails_the_story(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One transaction on one node: the other three nodes do not make up for it."""
    nodes_read = 0

    def hide_one(blocks: list[BlockContents]) -> NodeChain:
        nonlocal nodes_read
        nodes_read += 1
        if nodes_read == 3:
            first = next(each for each in blocks if each.updates)
            blocks[first.height] = replace(first, committed=first.committed[1:])
        return count_blocks(blocks)

    monkeypatch.setattr("twinledger.demos.water.tally.count_blocks", hide_one)
    done = CliRunner().invoke(demo, ["water", "--short", "--json", "--dir", str(tmp_path / "D")])
    assert done.exit_code == 1
    assert done.stdout, done.stderr
    summary = json.loads(done.stdout)
    assert nodes_read == 4
    assert summary["ok"] is False
    assert summary["failures"] == ["their transactions: 391 instead of 392", "lost: 1 instead of 0"]
    assert "The story failed: lost: 1 instead of 0." in done.stderr
