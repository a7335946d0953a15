"""A consortium of four loses three nodes for good, and its members open a new epoch."""

import json
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import pytest

from tests.support.cli.commands import answer, refusal, run
from tests.support.cli.user import until
from tests.support.nodes.joining import make_join
from twinledger.client import Profile
from twinledger.client.proofs import TrustedHead
from twinledger.devnet.process import PROGRAM, NodeProcess

MEMBERS: Final = ("utility", "maintenance", "sensors", "regulator")
BRINGING: Final = MEMBERS[:3]
"""The members that bring a fresh node to the recovery; the others bring theirs later."""
WITHIN_S: Final = 90.0


@pytest.fixture
def devnet(tmp_path: Path) -> Iterator[Path]:
    folder = tmp_path / "D"
    answer("devnet", "up", "--nodes", 4, "--dir", folder, "--detach")
    try:
        yield folder
    finally:
        answer("devnet", "down", "--dir", folder)


@pytest.fixture
def fresh(tmp_path: Path) -> Iterator[dict[str, NodeProcess]]:
    """The members' fresh nodes, which are stopped after the test."""
    nodes = {member: NodeProcess(tmp_path / member) for member in MEMBERS}
    yield nodes
    for node in nodes.values():
        node.ask_to_stop()
    for node in nodes.values():
        node.end(time.monotonic() + 30)


def updates(first: int, count: int) -> str:
    lines = [
        {"operation": "update", "twin": "pump-7", "set": {"flow": float(value)}}
        for value in range(first, first + count)
    ]
    return "".join(json.dumps(line) + "\n" for line in lines)


def receipt(value: int, out: Path, *where: object) -> None:
    answer("tx", "submit", "-", "--receipt", out, *where, text=updates(value, 1))


def versions(*where: object) -> list[int]:
    return [update["version"] for update in answer("twin", "history", "pump-7", *where)["updates"]]


def certified(config: Path, *where: object) -> int:
    """Returns a node's certified height."""
    return int(answer("node", "status", "--config", config, *where)["certified_height"])


def until_all_agree(profile: Path, folder: Path, members: tuple[str, ...] = BRINGING) -> None:
    """Waits until these members' fresh nodes have executed and certified the same."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        results = [
            run("node", "status", "--config", folder / member / "node.toml", "--profile", profile)
            for member in members
        ]
        statuses = [json.loads(each.stdout) for each in results if each.exit_code == 0]
        heads = {(each["applied_height"], each["head"]) for each in statuses}
        certified = {each["certified_height"] for each in statuses}
        if len(statuses) == len(members) and len(heads) == 1:
            ((height, _),) = heads
            if certified == {height}:
                return
        assert time.monotonic() < deadline, [each.output for each in results]
        time.sleep(0.2)


@dataclass(frozen=True)
class Loss:
    """The remains after three of four nodes were destroyed.

    Attributes:
        survivor: The folder of the remaining node, which had stopped earlier.
        behind: A much older copy of another node's data.
        held: A lower bound of the survivor's certified height.
        early: A receipt of that height.
        late: A receipt that the three certified after the survivor stopped.
        reader_before: The profile of a client that last read when `early` was the newest.
        reader_after: The profile of a client that read `late`.
    """

    survivor: Path
    behind: Path
    held: int
    early: Path
    late: Path
    reader_before: Path
    reader_after: Path


def has_read(profile: Path, devnet: Path) -> Path:
    """Creates the profile of a client that has read once, with its trusted head beside it."""
    key = devnet / "keys" / "utility.admin.key"
    replace(Profile.load(devnet / "profile.toml"), key=key).save(profile)
    answer("twin", "get", "pump-7", "--profile", profile)
    return profile


def kept_by(profile: Path) -> Path:
    """Returns a client's head file."""
    return profile.with_name(f"{profile.name}.head")


def height_of(profile: Path) -> int:
    """Returns the height of a client's trusted head."""
    return TrustedHead.load(kept_by(profile)).size - 1


def readers_go_on(loss: Loss, recovery: Path, chain: str, key: Path) -> None:
    """Checks that a reader up to the fork follows, and one beyond it is notified with a proof."""
    for profile in (loss.reader_before, loss.reader_after):
        profile.unlink()
        answer("consortium", "recover", "profile", recovery, "--out", profile, "--key", key)
    read = ("twin", "get", "pump-7", "--profile")
    assert answer(*read, loss.reader_before)["version"] == 43
    assert refusal(*read, loss.reader_after) == "PROOF_TRUNCATED"
    kept = kept_by(loss.reader_after)
    verify = ("verify", kept, "--chain-id", chain, "--recovery", recovery)
    assert refusal(*verify) == "PROOF_TRUNCATED"
    kept.unlink()
    assert answer(*read, loss.reader_after)["version"] == 43


def lose_the_quorum(devnet: Path, tmp_path: Path, chain: str) -> Loss:
    """Kills nodes one after the other under load, and destroys three of them."""
    where, survivor = ("--devnet", devnet), devnet / "nodes" / "utility-1"
    answer("twin", "create", "pump-7", "flow=0.0", *where)
    answer("devnet", "kill", "sensors-1", "--dir", devnet)
    behind = shutil.copytree(devnet / "nodes" / "sensors-1" / "data", tmp_path / "behind")
    answer("devnet", "restart", "sensors-1", "--dir", devnet)
    loaded = run("tx", "submit", "-", "--in-order", *where, text=updates(1, 40))
    assert loaded.exit_code == 0, loaded.stderr
    early, late = tmp_path / "early.proof", tmp_path / "late.proof"
    receipt(100, early, *where)
    reader_before = has_read(tmp_path / "before.toml", devnet)
    held = max(answer("verify", early, "--chain-id", chain)["height"], height_of(reader_before))
    until(lambda: certified(survivor / "node.toml", *where) >= held, "its certificate")
    # Stopped, not killed: certificates are written a moment later, and a crash may lose the newest.
    process = NodeProcess(survivor)
    process.ask_to_stop()
    assert not process.end(time.monotonic() + 60)
    receipt(101, late, *where)
    reader_after = has_read(tmp_path / "after.toml", devnet)
    for node in ("maintenance-1", "sensors-1", "regulator-1"):
        answer("devnet", "kill", node, "--dir", devnet)
        shutil.rmtree(devnet / "nodes" / node)
    return Loss(survivor, behind, held, early, late, reader_before, reader_after)


def drafted(loss: Loss, keys: Path, tmp_path: Path) -> Path:
    """Returns the unsigned recovery, with the survivor's statement and the fresh nodes."""
    statement, recovery = tmp_path / "utility-1.statement", tmp_path / "recovery.json"
    config = ("--config", loss.survivor / "node.toml")
    output = answer("consortium", "recover", "statement", *config, "--out", statement)
    assert output["certified"]["size"] > loss.held
    joins: list[object] = []
    for member in BRINGING:
        joins += ["--join", make_join(member, keys, tmp_path)]
    answer("consortium", "recover", "draft", recovery, *config, "--statement", statement, *joins)
    return recovery


def sign_and_apply(loss: Loss, recovery: Path, devnet: Path, tmp_path: Path) -> int:
    """Has a quorum sign the file and the fresh nodes apply it; returns the height of the fork."""
    apply = ("consortium", "recover", "apply", recovery, "--genesis", devnet / "genesis.json")
    own = ("--dir", tmp_path / "utility", "--data", loss.survivor / "data")
    sign = ("consortium", "recover", "sign", recovery, "--key")
    for member in MEMBERS[:2]:
        answer(*sign, devnet / "keys" / f"{member}.admin.key")
    assert refusal(*apply, *own) == "RECOVERY_QUORUM"
    signed = answer(*sign, devnet / "keys" / "sensors.admin.key")
    assert signed["signatures_missing"] == 0
    assert refusal(*sign, devnet / "keys" / "regulator.admin.key") == "RECOVERY_SEALED"
    fork = int(signed["fork"]["height"])
    assert answer(*apply, *own)["log_height"] == fork + 1
    behind = answer(*apply, "--dir", tmp_path / "sensors", "--data", loss.behind)
    assert 0 < behind["log_height"] < fork
    without_data = (*apply, "--dir", tmp_path / "maintenance")
    assert refusal(*without_data, "--data", loss.behind) == "BAD_REQUEST"
    assert answer(*without_data, "--no-content")["log_height"] == 0
    return fork


def bring_later(process: NodeProcess, devnet: Path, tmp_path: Path, recovery: Path) -> None:
    """Adds and starts a node for the member that brought none, without a vote."""
    join_file = make_join("regulator", devnet / "keys", tmp_path)
    key = devnet / "keys" / "regulator.admin.key"
    own = tmp_path / "regulator.toml"
    answer("consortium", "recover", "profile", recovery, "--out", own, "--key", key)
    brought = ("consortium", "bring-node", join_file, "--profile")
    others = tmp_path / "profile.toml"
    assert refusal(*brought, others) == "ACCESS_DENIED"  # its key is another member's
    answer(*brought, own)
    assert refusal(*brought, own) == "SEAT_TAKEN"
    answer("consortium", "profile", "--out", tmp_path / "peers.toml", "--profile", own)
    made = ("node", "init", "--id", "regulator-2", "--genesis", devnet / "genesis.json")
    answer(*made, "--dir", tmp_path / "regulator", "--join", join_file)
    process.start((*PROGRAM, "--peers", str(tmp_path / "peers.toml")))


def votes(profile: Path) -> list[bool]:
    """Returns whether each member's node votes."""
    output = answer("consortium", "show", "--profile", profile)
    return [node["voter"] for member in output["members"] for node in member["nodes"]]


def test_three_of_four_nodes_are_destroyed_and_the_members_go_on(
    devnet: Path, fresh: dict[str, NodeProcess], tmp_path: Path
) -> None:
    chain = json.loads((devnet / "devnet.json").read_text())["chain_id"]
    loss = lose_the_quorum(devnet, tmp_path, chain)
    recovery = drafted(loss, devnet / "keys", tmp_path)
    fork = sign_and_apply(loss, recovery, devnet, tmp_path)
    for member in BRINGING:
        fresh[member].start()
    profile, later = tmp_path / "profile.toml", tmp_path / "later.proof"
    key = devnet / "keys" / "utility.admin.key"
    answer("consortium", "recover", "profile", recovery, "--out", profile, "--key", key)
    new = ("--profile", profile)
    receipt(200, later, *new)
    until_all_agree(profile, tmp_path)
    assert versions(*new) == list(range(1, 44))
    readers_go_on(loss, recovery, chain, key)

    verify = ("--chain-id", chain, "--recovery", recovery)
    assert answer("verify", loss.early, *verify)["proven"] is True
    assert answer("verify", loss.late, "--chain-id", chain)["proven"] is True
    assert refusal("verify", loss.late, *verify) == "PROOF_TRUNCATED"
    proven = answer("verify", later, *verify)
    assert proven["head"]["origin"] == f"twinledger/{chain}/epoch-1"
    assert proven["height"] > fork + 1

    bring_later(fresh["regulator"], devnet, tmp_path, recovery)
    until(lambda: votes(profile) == [True] * len(MEMBERS), "the vote of the node that came later")

    # A crash in the new epoch is like any other.
    fresh["utility"].kill()
    answer("twin", "set", "pump-7", "flow=201.0", *new)
    fresh["utility"].start()
    until_all_agree(profile, tmp_path, MEMBERS)
    status = answer("node", "status", "--config", fresh["utility"].config, *new)
    assert [warning for warning in status["warnings"] if "signs no heads" in warning] == []
    for member in MEMBERS:
        asking = "node", "status", "--config", fresh[member].config, *new
        until(lambda words=asking: answer(*words)["ready"], f"{member} to be ready")
