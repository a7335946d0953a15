"""An operator's request reaches the node that is named, or none."""

import json
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.support.cli.running import Run
from tests.support.client.fake_node import FakeNode, Refusal
from twinledger.client.operated_node import OperatedNode
from twinledger.server.monitoring.shutting_out import read


def test_leadership_is_handed_to_the_node_that_the_command_names(talk: Run, node: FakeNode) -> None:
    asked = ("node", "transfer-leadership", "--node", node.name, "--to", "sensors-1")
    assert json.loads(talk(*asked, "--json").stdout) == {"leader_id": "sensors-1", "term": 7}
    assert talk(*asked).stdout == "sensors-1 leads term 7.\n"


def test_a_node_that_does_not_lead_says_so(talk: Run, node: FakeNode) -> None:
    node.read_steps.append(Refusal("NOT_LEADING", detail="sensors-1 leads"))
    refused = talk("node", "transfer-leadership", "--node", node.address, "--json")
    assert refused.exit_code == 1
    assert json.loads(refused.stderr)["code"] == "NOT_LEADING"


def test_a_drain_waits_until_the_node_is_safe_to_stop(talk: Run, node: FakeNode) -> None:
    node.waits_for.append(["It still leads."])
    done = talk("node", "drain", "--node", node.name, "--json")
    assert json.loads(done.stdout) == {"draining": True, "safe_to_stop": True}
    assert not node.waits_for
    assert talk("node", "drain", "--node", node.name, "--undo").exit_code == 0
    assert node.draining is False


def test_a_drain_that_takes_too_long_says_what_it_waits_for(talk: Run, node: FakeNode) -> None:
    node.waits_for.extend([["It still leads."]] * 100)
    done = talk("node", "drain", "--node", node.name, "--timeout", "0.3", "--json")
    assert done.exit_code == 1
    error = json.loads(done.stderr)
    assert error["code"] == "NOT_DRAINED"
    assert "It still leads" in error["message"]
    assert node.draining is True


def test_the_last_call_of_a_drain_has_as_much_time_as_the_first(talk: Run, node: FakeNode) -> None:
    node.waits_for.extend([["It still leads."]] * 2)
    with patch.object(OperatedNode, "_run", autospec=True, side_effect=OperatedNode._run) as calls:
        assert talk("node", "drain", "--node", node.name, "--timeout", "60").exit_code == 0
    assert [call.args[-1] for call in calls.call_args_list] == [60] * 3


def test_a_member_is_shut_out_and_heard_again(talk: Run, node: FakeNode) -> None:
    asked = ("node", "shut-out", "regulator", "--node", node.name)
    assert talk(*asked).stdout == f"{node.name} shuts out: regulator.\nWarning: Mind it.\n"
    done = talk(*asked, "--undo", "--json")
    assert json.loads(done.stdout) == {
        "node": node.name,
        "shut_out": [],
        "warnings": [],
        "others": {},
    }


def test_a_member_is_shut_out_by_a_node_that_is_down(run: Run, tmp_path: Path) -> None:
    config = tmp_path / "node.toml"
    config.write_text(
        '[node]\nid = "utility-1"\ndata_dir = "data"\ngenesis = "genesis.json"\n'
        '[listen]\nclient = "127.0.0.1:1"\npeer = "127.0.0.1:2"\n'
    )
    (tmp_path / "data").mkdir()
    asked = ("node", "shut-out", "--config", config)
    assert run(*asked, "sensors").stdout == "utility-1 shuts out: sensors.\n"
    assert run(*asked, "regulator").stdout == "utility-1 shuts out: regulator, sensors.\n"
    assert read(tmp_path / "data") == {"regulator", "sensors"}
    assert run(*asked, "sensors", "--undo").stdout == "utility-1 shuts out: regulator.\n"
    assert run(*asked, "regulator", "--undo").stdout == "utility-1 shuts out: nobody.\n"
    assert json.loads(run(*asked, "a b", "--json").stderr)["code"] == "BAD_MEMBER"


def test_shutting_out_takes_one_node(run: Run) -> None:
    done = run("node", "shut-out", "regulator")
    assert done.exit_code == 2
    assert "--config or by --node" in done.stderr


@pytest.mark.parametrize("verb", ["drain", "transfer-leadership"])
def test_a_node_that_the_profile_does_not_name_is_not_touched(talk: Run, verb: str) -> None:
    done = talk("node", verb, "--node", "nobody-1", "--json")
    assert json.loads(done.stderr)["code"] == "NO_SUCH_NODE"
