"""Too few nodes are up to certify, and the members repair that with the usual commands."""

import asyncio
import time
from pathlib import Path
from typing import Any

from tests.support.cli.commands import answer
from twinledger.client import connect
from twinledger.client.operations import propose
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.devnet.layout import Layout


def test_members_vote_and_replace_a_lost_node_while_nothing_can_be_certified(
    tmp_path: Path,
) -> None:
    devnet = tmp_path / "D"
    answer("devnet", "up", "--nodes", 5, "--dir", devnet, "--detach")
    try:
        _mend(devnet)
    finally:
        answer("devnet", "down", "--dir", devnet)


def _mend(devnet: Path) -> None:
    def output_of(*words: object, by: str = "utility") -> Any:
        return answer("consortium", *words, "--devnet", devnet, "--as", f"{by}/admin")

    for node in ("insurer-1", "regulator-1"):
        answer("devnet", "kill", node, "--dir", devnet)
    asyncio.run(_propose(Layout.load(devnet)))
    listed = output_of("proposals")
    assert [each["number"] for each in listed["proposals"]] == [1]
    assert not listed["basis"]["certified"]
    assert len(listed["basis"]["as_nodes_say"]) >= 2
    kinds = [
        output_of("vote", 1, "--approve", by=member)["events"][0]["kind"]
        for member in ("maintenance", "sensors", "insurer")
    ]
    assert kinds == ["VOTED", "VOTED", "PROPOSAL_PASSED"]
    # A plan builds on the proposal that has just passed, although nobody can prove it yet.
    assert (
        output_of("plan", "rules", "max_operations=5")["before"]["rules"]["remove_member_percent"]
        == 60
    )
    _replace(devnet, output_of)
    answer("devnet", "restart", "regulator-1", "--dir", devnet)
    deadline = time.monotonic() + 90
    while not (output := output_of("show"))["basis"]["certified"]:
        assert time.monotonic() < deadline, output
    assert {node["node_id"] for member in output["members"] for node in member["nodes"]} >= {
        "insurer-2"
    }


async def _propose(layout: Layout) -> None:
    """Proposes a change; the same client sees its proposal at once."""
    change = ChangeRules((("remove_member_percent", 60),))
    async with connect(profile=layout.profile, identity=layout.identity("utility/admin")) as ledger:
        ground = (await ledger.consortium(allow_uncertified=True)).plan(change).ground
        await ledger.submit(propose(ground, change))
        assert [each.change for each in await ledger.proposals()] == [change]
        assert len((await ledger.consortium(allow_uncertified=True)).reported_by) >= 2


def _replace(devnet: Path, output_of: Any) -> None:
    join, key = devnet / "new", devnet / "keys" / "insurer.admin.key"
    about = ("--member", "insurer", "--node", "insurer-2", "--key", key)
    where = ("--peer-address", "127.0.0.1:7209", "--client-address", "127.0.0.1:7109")
    answer("consortium", "join", "init", join, *about, *where)
    replaced = output_of("replace-node", "insurer-1", join / "join.json", by="insurer")
    assert replaced["outcome"] == "COMMITTED"
