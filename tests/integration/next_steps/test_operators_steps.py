"""The steps that founders and operators are told work as they are printed."""

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.user import User, printed, until
from tests.support.nodes.single_node import free_address
from twinledger.cli.shell.connection import Connection
from twinledger.client import NodeStatus, OperatedNode
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.maintenance.node_status import ask_status
from twinledger.server.monitoring.leader_watch import ClockAlarm

Start = Callable[[int], Path]
UP = "the node is up"


def addresses() -> dict[str, str]:
    return {"peer_address": free_address(), "client_address": free_address()}


def join_init(user: User, folder: str, member: str, node: str, *more: object) -> Path:
    where = ("--peer-address", free_address(), "--client-address", free_address())
    user.type(
        "consortium", "join", "init", folder, "--member", member, "--node", node, *where, *more
    )
    return Path(folder, "join.json")


def leader_and_follower(user: User, devnet: Path) -> tuple[str, str]:
    nodes = json.loads(user.attempt("devnet", "status", "--dir", devnet, "--json").stdout)["nodes"]
    by_role = {node["role"]: node["name"] for node in nodes}
    return by_role["leader"], by_role["follower"]


def test_a_founder_is_led_from_an_empty_folder_to_a_running_node(user: User):
    created = user.type("genesis", "create", "the genesis", "--name", "one")
    Path("broken").write_text("{}")
    output = user.fail("JOIN_INVALID", "genesis", "add", "the genesis", "broken")
    new = {"new_folder": "my node", "member": "plant", "new_node": "plant-1", **addresses()}
    user.follow(Step.MAKE_JOIN_FILE, output, **new)
    user.follow(Step.ADD_FOUNDER, created, join_file="my node/join.json")

    output = user.fail("GENESIS_NOT_SIGNED", "genesis", "profile", "the genesis", "--out", "p")
    key = "my node/plant.admin.key"
    user.follow(Step.SIGN_GENESIS, output, genesis_file="the genesis", admin_key=key)
    output = user.fail("GENESIS_SEALED", "genesis", "add", "the genesis", "my node/join.json")
    user.follow(Step.CREATE_GENESIS, output, genesis_file="another genesis", name="two")

    output = user.fail_to_start("CONFIG_INVALID", Path("my node/node.toml"))
    output = user.follow(Step.SET_UP_NODE, output, genesis_file="the genesis")
    with user.follow_until(Step.RUN_NODE, output, UP):
        user.type("node", "status", "--config", "my node/node.toml", "--key", key)


def test_a_founder_signs_a_copy_as_the_author_of_the_genesis_file_is_told(user: User):
    files = [join_init(user, name, name, f"{name}-1") for name in ("plant", "maker")]
    key = ("--key", "plant/plant.admin.key")
    output = user.type("genesis", "create", "the genesis", *files, "--name", "two", *key)
    user.follow(Step.SIGN_COPY, output, admin_key="maker/maker.admin.key", signed_copy="a copy")
    assert "Every member has signed" in user.type("genesis", "show", "a copy")


@pytest.mark.full
def test_a_newcomer_is_set_up_once_and_finds_the_nodes_at_every_start(
    user: User, start_devnet: Start
):
    devnet = start_devnet(1)
    config, genesis = devnet / "nodes" / "utility-1" / "node.toml", devnet / "genesis.json"
    user.type("node", "rotate-key", "--drop-old", "--config", config, "--devnet", devnet)
    join_file = join_init(user, "my node", "plant", "plant-1")
    user.type("consortium", "propose", "admit", join_file, "--devnet", devnet)
    output = user.fail("CONFIG_INVALID", "node", "setup", "my node", genesis)
    user.type("consortium", "profile", "--out", "fresh", "--devnet", devnet)
    output = user.follow(Step.SET_UP_NEWCOMER, output, genesis_file=genesis, peers_file="fresh")
    Path("fresh").unlink()
    for twin in ("first", "second"):
        with user.follow_until(Step.RUN_NODE, output, UP):
            until(lambda: user.voters(devnet) == {"utility-1", "plant-1"}, "the newcomer's vote")
            user.type("twin", "create", twin, "--profile", "my node/admin.toml")


@pytest.mark.full
def test_a_newcomer_finds_nodes_whose_certificates_are_not_those_of_genesis(
    user: User, start_devnet: Start
):
    devnet = start_devnet(1)
    config = devnet / "nodes" / "utility-1" / "node.toml"
    user.type("node", "rotate-key", "--drop-old", "--config", config, "--devnet", devnet)
    join_file = join_init(user, "my node", "plant", "plant-1")
    user.type("consortium", "propose", "admit", join_file, "--devnet", devnet)
    output = user.type(
        *("node", "init", "--id", "plant-1", "--dir", "my node", "--join", join_file),
        *("--genesis", devnet / "genesis.json"),
    )
    key = (devnet / "keys" / "utility.admin.key").resolve()
    Path("a member").write_text(
        f"key = {json.dumps(str(key))}\n{(devnet / 'profile.toml').read_text()}"
    )
    user.follow(Step.WRITE_PEERS, output, profile="a member")
    with user.follow_until(Step.RUN_JOINING_NODE, output, UP):
        until(lambda: user.voters(devnet) == {"utility-1", "plant-1"}, "the newcomer's vote")


@pytest.mark.full
def test_an_operator_follows_the_warnings_and_refusals_of_a_node(user: User, start_devnet: Start):
    devnet = start_devnet(3)
    _, follower = leader_and_follower(user, devnet)
    node, config = (
        ("--node", follower, "--devnet", devnet),
        devnet / "nodes" / follower / "node.toml",
    )
    user.follow(Step.NODE_STATUS, user.fail("NOT_LEADING", "node", "transfer-leadership", *node))

    user.type("node", "rotate-key", "--renew", "--valid-days", 1, "--config", config, *node)
    until(lambda: "Renew it" in user.type("node", "status", *node), "the warning")
    user.follow(Step.ROTATE_CERTIFICATE, user.type("node", "status", *node))
    until(lambda: "Renew it" not in user.type("node", "status", *node), "the end of the warning")

    output = user.fail(
        "BAD_KEY",
        "identity",
        "add",
        "utility/x",
        "--role",
        "device",
        "--public-key",
        "00" * 32,
        *node,
    )
    user.follow(Step.MAKE_KEY, output, new_identity="utility/x", key_file="x key")


@pytest.mark.full
def test_an_operator_takes_back_draining_and_shutting_out(
    user: User, start_devnet: Start, monkeypatch: pytest.MonkeyPatch
):
    """Both refusals need a busy or a hostile peer, so they are raised in place of an answer."""
    devnet = start_devnet(2)
    node, drain = ("--node", "maintenance-1", "--devnet", devnet), OperatedNode.drain

    async def too_slow(operated: OperatedNode) -> None:
        await drain(operated)
        raise LedgerError(Code.NOT_DRAINED)

    def refused(*_: object) -> None:
        raise LedgerError(Code.SHUT_OUT)

    with monkeypatch.context() as patch:
        patch.setattr(OperatedNode, "drain", too_slow)
        patch.setattr(Connection, "run", refused)
        draining = user.fail("NOT_DRAINED", "node", "drain", *node)
        shut_out = user.fail("SHUT_OUT", "twin", "get", "pump-7", "--devnet", devnet)
    assert "maintenance-1 takes writes" in user.follow(Step.UNDO_DRAIN, draining)
    user.type("node", "shut-out", "utility", *node)
    output = user.follow(Step.UNDO_SHUT_OUT, shut_out, member="utility", their_node="maintenance-1")
    assert "shuts out: nobody" in output


@pytest.mark.full
def test_a_reader_is_sent_to_a_node_that_names_the_silent_members(user: User, start_devnet: Start):
    devnet = start_devnet(4)
    user.type("twin", "create", "pump-7", "--devnet", devnet)
    user.type("twin", "get", "pump-7", "--devnet", devnet)
    for name in ("sensors-1", "regulator-1"):
        user.type("devnet", "kill", name, "--dir", devnet)
        (devnet / "nodes" / name / "data" / "head.mark").unlink()
        user.type("devnet", "restart", name, "--dir", devnet)
    user.type("twin", "set", "pump-7", "flow=1", "--devnet", devnet)
    get = ("twin", "get", "pump-7", "--devnet", devnet)
    until(lambda: "Warning" in user.attempt(*get).output, "the warning")
    output = user.attempt(*get).output
    until(
        lambda: "regulator" in user.follow(Step.NODE_STATUS, output).partition("silent")[2], "names"
    )


@pytest.mark.full
def test_followers_whose_leader_dates_its_blocks_back_call_for_another(
    user: User, start_devnet: Start, monkeypatch: pytest.MonkeyPatch
):
    """The alarm is a real one, but raised beside the nodes: their leader is honest."""
    devnet = start_devnet(3)
    leader, _ = leader_and_follower(user, devnet)
    alarm, leadership = ClockAlarm(within_us=1), (1, leader)
    for now_us in (10**9, 2 * 10**9):
        alarm.look(now_us, leadership, 0, 1)

    async def warned(*arguments: Any) -> NodeStatus:
        return replace(await ask_status(*arguments), warnings=(alarm.against(leadership),))

    monkeypatch.setattr("twinledger.cli.nodes.status.ask_status", warned)
    outputs = [
        user.type("node", "status", "--node", name, "--devnet", devnet)
        for name in sorted(user.voters(devnet) - {leader})
    ]
    # One call changes nothing, so the first fails once its time is over.
    user.fail("TRANSFER_FAILED", *printed(Step.CALL_FOR_LEADER, outputs[0]))
    assert not user.follow(Step.CALL_FOR_LEADER, outputs[1]).startswith(leader)


@pytest.mark.full
def test_a_recovery_is_made_by_the_advice_for_its_errors(user: User, start_devnet: Start):
    devnet = start_devnet(1)
    user.type("twin", "create", "pump-7", "--devnet", devnet)
    user.type("twin", "get", "pump-7", "--devnet", devnet)
    user.type("devnet", "down", "--dir", devnet)
    old, key = devnet / "nodes" / "utility-1", devnet / "keys" / "utility.admin.key"
    join_file = join_init(user, "new node", "utility", "utility-2", "--key", key)
    Path("broken").write_text("{}")
    recover, config = ("consortium", "recover"), old / "node.toml"

    draft = ("draft", "r", "--config", config, "--statement", "broken", "--join", join_file)
    output = user.fail("STATEMENT_INVALID", *recover, *draft)
    user.follow(Step.WRITE_STATEMENT, output, statement_file="a statement")
    output = user.fail("RECOVERY_INVALID", *recover, "show", "broken")
    parts = {"node_toml": config, "statement_file": "a statement", "join_file": join_file}
    user.follow(Step.DRAFT_RECOVERY, output, answer=None, recovery_file="a recovery", **parts)
    user.type(*recover, "sign", "a recovery", "--key", key)
    output = user.fail("RECOVERY_SEALED", *recover, "sign", "a recovery", "--key", key)
    files = {"genesis_file": devnet / "genesis.json", "data_folder": old / "data"}
    output = user.follow(
        Step.APPLY_RECOVERY,
        output,
        recovery_file="a recovery",
        new_folder="new node",
        answer=None,
        **files,
    )
    user.type(*recover, "profile", "a recovery", "--out", "recovered", "--key", key)
    with user.follow_until(Step.RUN_NODE, output, UP):
        user.type("twin", "set", "pump-7", "flow=1", "--profile", "recovered")


@pytest.mark.full
def test_the_devnet_that_the_demonstration_kept_is_started_again(user: User):
    output = user.type("demo", "water", "--short", "--dir", "the demo")
    with user.follow_until(Step.START_DEVNET, output, "regulator-1"):
        user.type("twin", "list", "--devnet", "the demo")
