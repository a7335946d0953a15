"""The stories end with the same figures if a writer's own node dies as each step begins.

The node starts again at once, since private values wait for it. `test_water` leaves it down.
"""

import pytest

from tests.support.servers.mosquitto import find_program
from twinledger.demos.runner import load_story, played
from twinledger.demos.stage import Stage


@pytest.mark.full
@pytest.mark.timeout(900)
@pytest.mark.parametrize("position", [0, 1], ids=["first member", "second member"])
@pytest.mark.parametrize("name", ["building", "coldchain", "machine", "parts", "patient"])
def test_a_story_survives_kills_of_a_writers_own_node(tmp_path, monkeypatch, name, position):
    if name == "machine":
        find_program()
    story, step, killed = load_story(name), Stage.step, []

    def step_after_a_kill(stage, title):
        node = stage.devnet.process(stage.devnet.layout.node_of(story.members[position]))
        if node.pid is not None:
            killed.append(node.kill())
            node.start()
        return step(stage, title)

    monkeypatch.setattr(Stage, "step", step_after_a_kill)
    with played(story, tmp_path / "D", short=True) as (_, ending):
        assert ending.failures == []
    assert len(killed) >= 4
