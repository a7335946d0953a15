"""Upgrades the nodes of a release's devnet one by one, while that release's clients work."""

from collections.abc import Sequence
from functools import partial

from tests.support.cli.commands import answer
from tests.support.cli.user import until
from tests.support.nodes.accounts import WITHIN_S
from tests.support.releases.programs import Program
from twinledger.devnet.control import Devnet

ROUNDS = 3


def go_on(client: Program, callers: Sequence[str]) -> None:
    """Waits until every caller has written and read some more."""
    before, _ = client.call("load_progress")

    def has_gone_on() -> bool:
        done, errors = client.call("load_progress")
        assert not errors
        return all(done.get(each, 0) >= before.get(each, 0) + ROUNDS for each in callers)

    until(has_gone_on, "more writes and reads")


def upgrade_node(
    old: Program, new: Program, devnet: Devnet, node: str, callers: Sequence[str]
) -> None:
    """Drains a node and restarts it with the new program; waits until it does its share again."""
    old.run(f"node drain --node {node} --timeout {WITHIN_S}")
    new.run(f"devnet restart {node} --dir D")
    go_on(old, callers)
    until(partial(_is_ready_and_reached, devnet, node), "the new node's readiness")


def _is_ready_and_reached(devnet: Devnet, node: str) -> bool:
    status = answer("node", "status", "--node", node, "--devnet", devnet.layout.path)
    return status["ready"] and all(peer["reaches_node"] for peer in status["peers"])
