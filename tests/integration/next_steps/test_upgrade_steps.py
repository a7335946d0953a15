"""The steps from a refused feature to a newer protocol work as printed, as does governance."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cli.user import User, printed, until
from tests.support.nodes.devnets import start_older_nodes
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create

DEVNET = "it's a net"
ADD_DELEGATE = ("identity", "add", "maintenance/dana", "--role", "delegate")
RULE = 'rule hot for twin "pump-7" when heat > 90 then raise overheated\n'


@pytest.fixture
def access(start_devnet: Callable[..., Path]) -> tuple[object, ...]:
    """Two present nodes, on a ledger that is still under protocol 1."""
    create(DEVNET, 2, protocol=1)
    return ("--devnet", start_devnet(2))


def answer(user: User, *words: object):
    done = user.attempt(*words, "--json")
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


def test_an_idle_ledger_is_upgraded_by_following_the_advice_and_a_delegate_then_votes(
    user: User, access: tuple[object, ...]
):
    refused = user.fail("PROTOCOL_TOO_OLD", *ADD_DELEGATE, *access)
    proposed = user.follow(Step.PROPOSE_PROTOCOL, refused)
    assert "maintenance-1 is ready for protocol 3." in proposed
    user.follow(Step.VOTE, proposed, member="maintenance")
    begins = answer(user, "consortium", "show", *access)["pending_protocol_height"]
    assert f"From block {begins} on, the ledger runs under protocol 3" in proposed
    status = user.type("node", "status", "--node", "utility-1", *access)
    assert f"1; 3 from block {begins} on" in status

    refused = user.fail("PROTOCOL_TOO_OLD", *ADD_DELEGATE, *access)
    assert "vote" not in refused
    assert "Protocol 3 is in force." in user.follow(Step.ACTIVATE_PROTOCOL, refused)
    assert f"in block {begins + 1}" in user.type(*ADD_DELEGATE, *access)

    dana, propose = (*access, "--as", "maintenance/dana"), ("consortium", "propose", "rules")
    user.type(*propose, "max_authors=9", "--reason", 'audit\x1b[2J\n"Warning"', *access)
    user.type(*propose, "max_authors=10", *access)
    user.type(*propose, "max_operations=500", *access)
    listed = user.type("consortium", "proposals", *dana)
    assert "The limit of signers of a transaction changes from 8 to 9." in listed
    assert "Reason: " in listed
    assert "\x1b" not in listed
    assert "voids the open proposal 3." in user.type("consortium", "vote", 2, "--approve", *dana)
    proposals = answer(user, "consortium", "proposals", *dana)["proposals"]
    assert [each["standing"] for each in proposals] == ["open", "ground moved", "passed", "passed"]
    plan = answer(user, "consortium", "vote", 4, *dana)["effects"]["plan"]
    assert "has passed" in user.type("consortium", "vote", 4, "--approve", "--plan", plan, *dana)
    user.fail("NOT_A_VOTER", *propose, "max_authors=11", *dana)
    user.fail("ACCESS_DENIED", "identity", "add", "maintenance/x", "--role", "device", *dana)


@pytest.mark.full
def test_a_delegate_accepts_and_disables_rules_but_manages_no_policy_and_no_node(
    user: User, start_devnet: Callable[..., Path]
):
    devnet = start_devnet(1)
    access = ("--devnet", devnet)
    dana = (*access, "--as", "utility/dana")
    user.type("identity", "add", "utility/dana", "--role", "delegate", *access)
    user.type("twin", "create", "pump-7", "heat=20", *dana)
    Path("hot.rule").write_text(RULE)
    user.type("rule", "add", "hot.rule", *access)
    user.type("rule", "accept", "utility/hot", *dana)
    assert "utility/hot" in user.type("twin", "set", "pump-7", "heat=95", *dana)
    user.type("rule", "disable", "utility/hot", *dana)
    ask = ("--ask", "--approver", "identity:utility/admin", "--reason", "one more signer")
    user.type("consortium", "propose", "rules", "max_authors=9", *ask, *dana)
    user.type("approval", "approve", 1, *access)
    newest = answer(user, "consortium", "proposals", *dana)["proposals"][0]
    assert (newest["reason"], newest["status"]) == ("one more signer", "passed")
    user.fail("ACCESS_DENIED", "access", "grant", "pump-7", "everyone", "read", *dana)
    key = ("--node", "utility-1", *access, "--key", devnet / "keys" / "utility.dana.key")
    assert "utility-1" in user.type("node", "status", *key)
    user.fail("ACCESS_DENIED", "node", "drain", *key)


@pytest.mark.full
def test_an_upgrade_whose_height_passes_during_the_vote_is_proposed_again(
    user: User, access: tuple[object, ...]
):
    output = user.type("consortium", "propose", "protocol", 2, 4, *access)
    height = answer(user, "consortium", "show", *access)["height"]
    for number in range(height, 3):
        user.type("twin", "create", f"pump-{number}", *access)
    until(
        lambda: "height passed" in user.type("consortium", "proposals", *access),
        "the block before the upgrade is certified",
    )
    refused = user.fail("PROTOCOL_NOT_LATER", *printed(Step.VOTE, output, member="maintenance"))
    assert "Proposal 2 is made" in user.follow(Step.PROPOSE_PROTOCOL, refused)
    far = user.type("consortium", "plan", "protocol", 2, 1_000_000, *access)
    assert "Block 1,000,000 is far away" in far


@pytest.mark.full
def test_a_ledger_whose_nodes_are_not_ready_is_not_stopped_and_a_devnet_is_upgraded(
    user: User, start_devnet: Callable[..., Path]
):
    start_older_nodes(Devnet(create(DEVNET, 2, protocol=1)))
    devnet = start_devnet(2)
    access = ("--devnet", devnet)
    refused = user.fail("PROTOCOL_TOO_OLD", *ADD_DELEGATE, *access)
    output = user.fail("NODES_NOT_READY", *printed(Step.PROPOSE_PROTOCOL, refused))
    assert "utility-1 executes up to protocol 1" in output
    warned = user.type("consortium", "propose", "protocol", 2, 500, *access)
    assert "the whole ledger stops" in warned
    user.fail("NODES_NOT_READY", *printed(Step.VOTE, warned, member="maintenance"))

    output = user.follow(Step.UPGRADE_DEVNET, refused)
    assert "has voided proposal 1" in output
    user.type(*ADD_DELEGATE, *access)
    user.type("devnet", "restart", "utility-1", "--dir", devnet)
    status = answer(user, "node", "status", "--node", "utility-1", *access)
    assert (status["protocol_versions"], status["protocol"]) == ([1, 2, 3], 3)
    back = ("devnet", "up", "--protocol", 1, "--dir", devnet, "--detach")
    user.fail("cannot return to 1", *back)
    assert answer(user, "devnet", "down", "--dir", devnet)["stopped"]
    user.fail("cannot return to 1", *back)
    assert not answer(user, "devnet", "down", "--dir", devnet)["stopped"]


def test_a_new_devnet_is_refused_an_old_protocol(user: User):
    user.fail("omit --protocol", "devnet", "up", "--protocol", 2, "--dir", DEVNET, "--detach")
    assert not Path(DEVNET).exists()


def test_a_devnet_of_protocol_2_gets_protocol_3_by_the_advice(
    user: User, start_devnet: Callable[..., Path]
):
    create(DEVNET, 1, protocol=2)
    access = ("--devnet", start_devnet(1))
    allowance = ("consortium", "propose", "allowance", "1GB", *access)
    refused = user.fail("PROTOCOL_TOO_OLD", *allowance)
    assert "It adds private series" in user.follow(Step.PROPOSE_PROTOCOL, refused)
    user.follow(Step.UPGRADE_DEVNET, refused)
    user.type(*allowance)
