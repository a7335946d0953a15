"""A company joins a running consortium by the commands its operators type, and another leaves."""

import shutil
from pathlib import Path

from tests.support.cli.commands import answer as run
from tests.support.cli.pages import OPERATIONS, blocks_of, terminal_in
from tests.support.cli.user import until


def voters(devnet: Path) -> dict[str, bool]:
    """Returns every node on the ledger, and whether it votes."""
    output = run("consortium", "show", "--devnet", devnet)
    return {n["node_id"]: n["voter"] for member in output["members"] for n in member["nodes"]}


def still_orders(devnet: Path, node: str) -> bool:
    """Returns whether a node's status says that a removed node is still ordering."""
    config, key = devnet / "nodes" / node / "node.toml", devnet / "keys" / "utility.admin.key"
    status = run("node", "status", "--config", config, "--key", key)
    return any("still ordering" in warning for warning in status["warnings"])


def decide(devnet: Path, *change: object, members: tuple[str, ...]) -> None:
    """Proposes as the first member and approves as the others."""
    first, *others = members
    made = run("consortium", "propose", *change, "--devnet", devnet, "--as", f"{first}/admin")
    number = made["events"][0]["subject"]
    for member in others:
        vote = ("consortium", "vote", number, "--approve", "--as", f"{member}/admin")
        run(*vote, "--devnet", devnet)


def test_a_company_joins_by_the_page_votes_and_another_is_removed(tmp_path: Path) -> None:
    with terminal_in(tmp_path) as terminal:
        terminal.type(blocks_of(OPERATIONS / "join.md"))
        shutil.copy(tmp_path / "plant" / "plant.admin.key", tmp_path / "D" / "keys")
        remove_sensors_and_rely_on_plant(tmp_path / "D")


def remove_sensors_and_rely_on_plant(devnet: Path) -> None:
    assert voters(devnet)["plant-1"]
    run("twin", "create", "pump-7", "flow=1.5", "--devnet", devnet)
    decide(devnet, "remove", "sensors", members=("utility", "maintenance", "plant"))
    until(
        lambda: set(voters(devnet)) == {"utility-1", "maintenance-1", "plant-1"},
        "the removal of the node",
    )
    # Raft's configuration follows a moment later; until then the removed node counts in majorities.
    until(lambda: not still_orders(devnet, "utility-1"), "utility-1 to drop it")
    until(lambda: not still_orders(devnet, "maintenance-1"), "maintenance-1 to drop it")
    run("devnet", "kill", "maintenance-1", "--dir", devnet)
    # Two of three voters, of whom one is the newcomer, make a majority.
    run("twin", "set", "pump-7", "flow=2.5", "--devnet", devnet)
