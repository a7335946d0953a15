"""A node that lost its data or its keys says what to do, and doing that brings the member back."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cli.user import User, commands_in, step_of, until
from tests.support.nodes.single_node import SingleNode, free_address
from twinledger.core.ledger.catalogue.steps import Step

Start = Callable[..., Path]
VICTIM, SUCCESSOR = "sensors-1", "sensors-2"


def delete(path: Path) -> None:
    """Deletes a file or a folder; for a name that ends in `*`, everything in the folder."""
    for each in list(path.parent.glob(path.name)):
        if each.is_dir():
            shutil.rmtree(each)
        else:
            each.unlink()


def steps_in(output: str) -> list[Step | None]:
    return [step_of(words) for words in commands_in(output)]


@pytest.mark.parametrize(
    ("lost", "code", "first"),
    [
        ("data", "DATA_MISSING", Step.MAKE_REPLACEMENT),
        *(
            pytest.param(*case, marks=pytest.mark.full)
            for case in [
                ("data/*", "DATA_MISSING", Step.MAKE_REPLACEMENT),
                ("data/log", "DATA_DAMAGED", Step.MAKE_REPLACEMENT),
                ("data/folder", "DATA_DAMAGED", Step.MAKE_REPLACEMENT),
                ("keys", "KEY_MISSING", Step.MAKE_REPLACEMENT),
                ("keys/transport.key", "KEY_MISSING", Step.MAKE_REPLACEMENT),
                ("keys/log.key", "KEY_MISSING", Step.ROTATE_SIGNING_KEYS),
            ]
        ),
    ],
    ids=lambda value: getattr(value, "name", None),
)
def test_a_node_names_its_loss_and_the_commands_that_mend_it(
    user: User, tmp_path: Path, lost: str, code: str, first: Step
):
    SingleNode(tmp_path).discard()
    delete(tmp_path / lost)
    output = user.fail_to_start(code, Path("node.toml"))
    assert steps_in(output)[0] is first
    assert "docs/operations/replace.md" in output
    assert ("restore them from a backup" in output) == (first is Step.MAKE_REPLACEMENT)


def test_init_and_status_of_a_node_without_its_data_name_the_page_that_helps(
    user: User, tmp_path: Path
):
    SingleNode(tmp_path).discard()
    delete(tmp_path / "data")
    init = ("init", "--id", "utility-1", "--genesis", "genesis.json", "--dir", ".")
    assert "docs/operations/replace.md" in user.fail("DATA_MISSING", "node", *init)
    status = user.fail("DATA_MISSING", "node", "status", "--config", "node.toml")
    assert "docs/operations/replace.md" in status
    assert steps_in(status)[0] is Step.MAKE_REPLACEMENT
    assert not (tmp_path / "data").exists()


def lose(user: User, start_devnet: Start, lost: str, *options: str) -> Path:
    """Starts a devnet that has a twin, kills the victim, and deletes something of its folder."""
    devnet = start_devnet(3, *options)
    user.type("twin", "create", "pump-7", "flow=1.5", "--devnet", devnet)
    user.type("twin", "get", "pump-7", "--devnet", devnet)
    user.type("devnet", "kill", VICTIM, "--dir", devnet)
    delete(devnet / "nodes" / f"{VICTIM}{lost}")
    return devnet


def check_back(user: User, devnet: Path, node: str) -> None:
    """Checks that the node votes and signs: with three members nothing is certified without it."""
    until(lambda: node in user.voters(devnet), f"the vote of {node}")
    user.type("twin", "set", "pump-7", "flow=2.5", "--devnet", devnet)
    get = ("twin", "get", "pump-7", "--node", node, "--devnet", devnet)
    until(lambda: "2.5" in user.attempt(*get).output, "the certified value")


@pytest.mark.full
def test_an_operator_replaces_a_node_whose_data_was_deleted(user: User, start_devnet: Start):
    devnet = lose(user, start_devnet, "/data")
    key = devnet / "keys" / "sensors.admin.key"
    user.type("genesis", "profile", devnet / "genesis.json", "--out", "own", "--key", key)
    output = user.fail_to_start("DATA_MISSING", devnet / "nodes" / VICTIM / "node.toml")
    where = {"peer_address": free_address(), "client_address": free_address()}
    user.follow(Step.MAKE_REPLACEMENT, output, admin_key=key, **where)
    user.follow(Step.REPLACE_NODE, output, profile="own")
    user.follow(Step.INIT_JOINING_NODE, output)
    user.follow(Step.WRITE_PEERS, output, profile="own")
    with user.follow_until(Step.RUN_JOINING_NODE, output, "the node is up"):
        until(lambda: SUCCESSOR in user.voters(devnet), "the successor's vote")
        user.type("devnet", "status", "--dir", devnet)
        check_back(user, devnet, SUCCESSOR)


@pytest.mark.full
@pytest.mark.parametrize(
    ("lost", "options", "command"),
    [
        ("/data", (), ("up", "--detach")),
        ("", ("--insecure",), ("restart", VICTIM)),
    ],
    ids=["its data", "its whole folder, without encryption"],
)
def test_a_devnet_prints_a_replacement_that_needs_no_choice(
    user: User, start_devnet: Start, lost: str, options: tuple[str, ...], command: tuple[str, ...]
):
    devnet = lose(user, start_devnet, lost, *options)
    output = user.fail("Error DATA_MISSING", "devnet", *command, "--dir", devnet)
    assert len(steps_in(output)) == 4
    user.follow(Step.MAKE_REPLACEMENT, output)
    user.follow(Step.REPLACE_NODE, output)
    user.follow(Step.INIT_JOINING_NODE, output)
    user.follow(Step.ADD_TO_DEVNET, output)
    check_back(user, devnet, SUCCESSOR)
    user.type("devnet", "up", "--detach", "--dir", devnet)


@pytest.mark.full
def test_a_node_whose_signing_keys_were_deleted_gets_new_ones(user: User, start_devnet: Start):
    devnet = lose(user, start_devnet, "/keys/witness.key")
    restart = ("devnet", "restart", VICTIM, "--dir", devnet)
    user.follow(Step.ROTATE_SIGNING_KEYS, user.fail("Error KEY_MISSING", *restart))
    user.type(*restart)
    check_back(user, devnet, VICTIM)


@pytest.mark.full
def test_a_node_does_without_what_it_can_make_again(user: User, start_devnet: Start):
    devnet = start_devnet(1)
    user.type("twin", "create", "pump-7", "flow=1.5", "--devnet", devnet)
    user.type("devnet", "down", "--dir", devnet)
    folder = devnet / "nodes" / "utility-1"
    for name in ("chain", "heads", "last_exit.json"):
        delete(folder / "data" / name)
    user.type("devnet", "up", "--detach", "--dir", devnet)
    check_back(user, devnet, "utility-1")
    user.type("devnet", "down", "--dir", devnet)
    assert "[STOPPED]" in user.attempt("node", "status", "--config", folder / "node.toml").output
