"""An operator's mistake is refused, or stops nothing and can be taken back as printed."""

import json
import shlex
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.cli.user import User, until
from tests.support.ledger.refusals import refused
from twinledger.client import LedgerWarning, connect_sync, operations
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import MemberName
from twinledger.devnet.layout import Layout
from twinledger.server.maintenance import live_backup

Start = Callable[[int], Path]


@pytest.fixture
def dead_address() -> Iterator[str]:
    """A port that this test holds, and where nothing answers."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{holder.getsockname()[1]}"


def test_a_wrong_address_does_not_stop_a_ledger_of_two(
    user: User, start_devnet: Start, dead_address: str
):
    devnet = start_devnet(2)
    utility, maintenance = Layout.load(devnet).nodes
    at = ("--devnet", devnet)
    move = ("consortium", "update-node", maintenance.name, *at, "--as", "maintenance/admin")
    output = user.fail("ADDRESS_UNUSABLE", *move, "--peer-address", utility.peer_address)
    assert "is the peer address of utility-1" in output

    swapped = ("--peer-address", maintenance.client_address)
    swapped += ("--client-address", maintenance.peer_address)
    assert "is its client address now" in user.fail("ADDRESS_UNUSABLE", *move, *swapped)
    join = ("--member", "maintenance", "--node", "maintenance-2", "--client-address", dead_address)
    key = ("--key", devnet / "keys" / "maintenance.admin.key")
    user.type(
        "consortium", "join", "init", "new", *join, *key, "--peer-address", utility.peer_address
    )
    replace = ("consortium", "replace-node", maintenance.name, "new/join.json", *move[3:])
    assert "is the peer address of utility-1" in user.fail("ADDRESS_UNUSABLE", *replace)

    output = user.type(*move, "--peer-address", dead_address)
    assert f"Warning: maintenance-1 does not answer at {dead_address}" in output
    user.type("twin", "create", "pump-1", *at)
    user.type("devnet", "restart", utility.name, "--dir", devnet)
    user.type("twin", "create", "pump-2", *at)
    status = user.attempt("node", "status", "--node", utility.name, *at).output
    assert f"recorded address {dead_address}, but still at {maintenance.peer_address}" in status

    show = ("node", "status", "--node", utility.name, *at)
    user.type("devnet", "kill", maintenance.name, "--dir", devnet)
    way = f"must start it at {maintenance.peer_address} again"
    until(lambda: way in user.attempt(*show).output, "the status names the way back")
    user.type("devnet", "restart", maintenance.name, "--dir", devnet)

    assert "Warning" not in user.follow(Step.MOVE_NODE, output)
    assert dead_address not in user.type("consortium", "show", *at)

    output = user.type("consortium", "propose", "rules", "max_authors=1", *at)
    frozen = "a sign-off of 2 or more signatures can be neither met nor lifted"
    assert output.count(frozen) == 1
    user.follow(Step.WITHDRAW, output)
    user.type("consortium", "propose", "rules", "max_authors=1", *at)
    output = user.type("consortium", "vote", 2, "--approve", *at, "--as", "maintenance/admin")
    assert output.count(frozen) == 1
    assert "Proposal 3 is made" in user.follow(Step.PROPOSE_RULES, output)


def test_the_only_node_gets_its_client_address_back(
    user: User, start_devnet: Start, dead_address: str
):
    devnet, profile = start_devnet(1), Path("admin.toml")
    key, (node,) = devnet / "keys" / "utility.admin.key", Layout.load(devnet).nodes
    user.fail("is no profile", "consortium", "profile", "--devnet", devnet, "--out", key)
    user.type("consortium", "profile", "--devnet", devnet, "--key", key, "--out", profile)
    move = ("consortium", "update-node", node.name, "--profile", profile)
    output = user.type(*move, "--client-address", dead_address)
    assert "put the old address in your profile" in output
    user.type("consortium", "show", "--profile", profile)
    profile.write_text(profile.read_text().replace(dead_address, node.client_address))
    user.follow(Step.MOVE_NODE, output)
    assert dead_address not in user.type("consortium", "show", "--profile", profile)

    port = node.peer_address.rpartition(":")[2]
    crossed = ("--peer-address", dead_address, "--client-address", f"[::ffff:127.0.0.1]:{port}")
    assert "its port for peers answers" in user.fail("ADDRESS_UNUSABLE", *move, *crossed)
    moved = json.loads(user.attempt(*move, "--peer-address", dead_address, "--json").stdout)
    assert moved["previous"]["peer_address"] == node.peer_address
    user.type(*shlex.split(moved["way_back"])[1:])

    user.type("identity", "add", "utility/second", "--role", "admin", "--devnet", devnet)
    output = user.type("identity", "revoke", "utility/admin", "--devnet", devnet)
    assert "Unless somebody has the key of utility/second" in output


def test_a_backup_of_a_node_that_is_cut_off_does_not_look_current(
    user: User, start_devnet: Start, dead_address: str, monkeypatch: pytest.MonkeyPatch
):
    devnet = start_devnet(3)
    at = ("--devnet", devnet)
    status = ("node", "status", "--node", "sensors-1", *at, "--json")
    back_up = ("node", "backup", "--node", "sensors-1", *at, "saved")
    move = ("consortium", "update-node", "sensors-1", *at, "--as", "sensors/admin")
    moved = user.type(*move, "--peer-address", dead_address)
    until(lambda: not json.loads(user.attempt(*status).stdout)["leader_id"], "no leader")

    with monkeypatch.context() as patch:
        patch.setattr(live_backup, "_CONFIRM_S", 0.5)
        done = user.attempt(*back_up, "--json")
        assert (done.exit_code, json.loads(done.stdout)["current"]) == (1, False)
        assert "sensors-1 had no leader" in user.type(*back_up, "--allow-behind")
    assert not json.loads(user.attempt(*status).stdout)["backed_up_at_us"]
    restore = ("node", "restore", "saved", "--id", "sensors-2", "--dir")
    assert "may be behind the ledger" in user.type(*restore, "first")

    user.follow(Step.MOVE_NODE, moved)
    until(lambda: json.loads(user.attempt(*status).stdout)["ready"], "it has caught up")
    assert json.loads(user.type(*back_up, "--json"))["current"] is True
    assert "behind" not in user.type(*restore, "second")


def test_whoever_removes_a_member_or_an_identity_learns_what_needs_it(
    user: User, start_devnet: Start, monkeypatch: pytest.MonkeyPatch
):
    devnet = start_devnet(3)
    at = ("--devnet", devnet)
    for name in ("utility/anna", "utility/ben"):
        user.type("identity", "add", name, "--role", "operator", *at)
    sign_offs = {
        "frozen": (2, "member:utility", "member:sensors:operator"),
        "spared": (2, "member:utility", "member:maintenance", "member:sensors"),
        "personal": (1, "identity:utility/anna", "identity:utility/ben"),
    }
    for twin, terms in sign_offs.items():
        user.type("twin", "create", twin, *at)
        user.type("access", "sign-off", twin, *terms, "--for", "write", *at)
    user.type("twin", "create", "theirs", *at, "--as", "sensors/admin")
    asked = ("--ask", "--approver", "member:sensors", "--reason", "sold")
    user.type("twin", "create", "sold", *at)
    user.type("access", "transfer", "sold", "sensors", *asked, *at)

    assert "Warning" not in user.type("identity", "revoke", "utility/ben", *at)
    output = user.fail("IDENTITY_NEEDED", "identity", "revoke", "utility/anna", *at)
    assert "the sign-off of personal cannot be met" in output
    assert "Revoked" in user.type("identity", "revoke", "utility/anna", "--force", *at)

    frozen = "Without sensors the sign-off of frozen cannot be met"
    for words in ("plan remove sensors", "propose remove sensors", "vote 1"):
        output = user.type("consortium", *words.split(), *at)
        for text in (frozen, "sensors owns theirs.", "open approval 1 ", "cannot be taken back"):
            assert output.count(text) == 1, output

    layout = Layout.load(devnet)
    admin = layout.identity("maintenance/admin")
    with connect_sync("utility-1", profile=layout.profile, identity=admin) as ledger:
        (proposal,) = ledger.proposals()
        assert proposal.change == RemoveMember(MemberName("sensors"))
        vote = operations.vote(1, proposal.plan, approve=True)
        with pytest.raises(LedgerWarning, match=frozen):
            ledger.submit(vote)

        def connected():
            return {it.node_id for it in ledger.status().peers if it.connected}

        monkeypatch.setattr("twinledger.client.plans.consequences.governance._ANSWER_SECONDS", -1.0)
        # With sensors-1 the removal itself would be certified, but nothing after it.
        for node, left in (("maintenance-1", {"sensors-1"}), ("sensors-1", set())):
            user.type("devnet", "kill", node, "--dir", devnet)
            until(lambda left=left: connected() == left, f"{node} is gone")
            with refused(Code.QUORUM_IMPOSSIBLE, "ledger.send(ledger.sign(operation))"):
                ledger.submit(vote)
