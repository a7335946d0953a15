"""A small run of the demonstration on four real nodes: it reports correctly, and detects losses."""

import json
from collections.abc import AsyncIterable, AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from twinledger.cli.local.water import water
from twinledger.client.records.chain import Block
from twinledger.demos.water.chain import read_chain
from twinledger.demos.water.tally import BlockContents

SMALL = ["--steps", "4", "--json"]


def run_demo(*arguments: str) -> Result:
    return CliRunner().invoke(water, [*SMALL, *arguments])


def test_a_small_day_is_kept_exactly_once_through_the_loss_of_the_leader(tmp_path: Path) -> None:
    done = run_demo("--dir", str(tmp_path / "devnet"))
    assert done.exit_code == 0, done.stderr
    summary = json.loads(done.stdout)
    assert summary["ok"] is True
    assert summary["transactions_acknowledged"] == summary["transactions_found"] > 4 * 56
    assert (summary["transactions_lost"], summary["transactions_duplicated"]) == (0, 0)
    assert summary["readings_found"] == summary["readings_sent"] == 4 * 216
    assert len({(node["height"], node["head"]) for node in summary["nodes"]}) == 1
    assert {node["member"] for node in summary["nodes"]} == {
        *("utility", "maintenance", "sensors", "regulator"),
    }
    assert summary["leader_after"] != summary["leader_killed"]
    assert summary["seconds_without_leader"] > 0
    check_history(summary["history"]["levels"])
    assert summary["downstream"]["count"] == 138


def check_history(levels: list[dict[str, float]]) -> None:
    times = [entry["observed_at_us"] for entry in levels]
    assert len(times) == 4
    assert times == sorted(set(times))
    assert levels[0]["level_m"] == pytest.approx(3.993, abs=0.001)


@pytest.mark.full
def test_hiding_one_acknowledged_transaction_from_the_count_fails_the_demonstration(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One transaction on one node: the other three nodes do not make up for it."""
    nodes_read = 0

    async def hide_one(
        blocks: AsyncIterable[Block], chain_id: bytes
    ) -> AsyncIterator[BlockContents]:
        nonlocal nodes_read
        nodes_read += 1
        hide = nodes_read == 3
        async for contents in read_chain(blocks, chain_id):
            if hide and contents.committed:
                hide = False
                yield replace(contents, committed=contents.committed[1:])
            else:
                yield contents

    monkeypatch.setattr("twinledger.demos.water.reading_back.read_chain", hide_one)
    done = run_demo("--dir", str(tmp_path / "devnet"))
    assert done.exit_code == 1
    assert done.stdout, done.stderr
    summary = json.loads(done.stdout)
    assert nodes_read == 4
    assert summary["ok"] is False
    assert summary["transactions_lost"] == 1
    assert summary["failures"] == ["1 acknowledged transactions are lost"]
    assert "1 acknowledged transactions are lost" in done.stderr
