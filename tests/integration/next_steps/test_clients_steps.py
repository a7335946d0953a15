"""The steps that a client of a running ledger is told work as they are printed."""

import errno
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cli.user import User, commands_in, until
from twinledger.client import Ledger, Operation, OutcomeUnknown, Proof
from twinledger.client.content.contents import Contents
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError

CREATE = '{"operation": "create", "twin": "%s"}'


@pytest.fixture(scope="module")
def devnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("steps") / "it's a net"
    User().type("devnet", "up", "--nodes", 2, "--dir", folder, "--detach")
    try:
        User().type("twin", "create", "pump-7", "flow=1.5", "--devnet", folder)
        yield folder
    finally:
        User().type("devnet", "down", "--dir", folder)


@pytest.fixture(params=["devnet", pytest.param("profile", marks=pytest.mark.full)])
def access(request: pytest.FixtureRequest, user: User, devnet: Path) -> tuple[object, ...]:
    """The options with which the admin of maintenance reaches the ledger."""
    if request.param == "devnet":
        return ("--devnet", devnet, "--as", "maintenance/admin")
    key = devnet / "keys" / "maintenance.admin.key"
    user.type("genesis", "profile", devnet / "genesis.json", "--out", "my own.toml", "--key", key)
    return ("--profile", "my own.toml")


def test_a_proof_is_checked_with_the_chain_id_of_the_users_profile(user: User, devnet: Path):
    line = CREATE % "proven"
    output = user.type("tx", "submit", "-", "--receipt", "a b", "--devnet", devnet, text=line)
    user.follow(Step.VERIFY, output)
    output = user.type("twin", "prove", "proven", "--out", "c d", "--devnet", devnet)
    user.follow(Step.VERIFY, output)


def test_operations_that_were_given_to_an_import_are_submitted(user: User, devnet: Path):
    Path("my lines").write_text(CREATE % "not-imported")
    output = user.fail("FILE_UNREADABLE", "import", "my lines", "--devnet", devnet)
    user.follow(Step.SUBMIT_OPERATIONS, output, operations_file="my lines")
    assert "not-imported" in user.type("twin", "get", "not-imported", "--devnet", devnet)


def test_a_proof_that_begins_at_a_trusted_head_is_checked_from_that_head(user: User, devnet: Path):
    key = devnet / "keys" / "utility.admin.key"
    user.type("genesis", "profile", devnet / "genesis.json", "--out", "p.toml", "--key", key)
    user.type("twin", "get", "pump-7", "--profile", "p.toml")
    head = shutil.copy("p.toml.head", "my head")
    prove = ("twin", "prove", "pump-7", "--out", "a b", "--trusted-head", head)
    user.follow(Step.VERIFY_FROM_HEAD, user.type(*prove, "--profile", "p.toml"))


def test_the_missing_proof_of_a_transaction_that_took_effect_is_fetched_later(
    user: User, devnet: Path, monkeypatch: pytest.MonkeyPatch
):
    async def lost(*_: object) -> Proof:
        raise LedgerError(Code.CONNECTION_LOST)

    submit = ("tx", "submit", "-", "--receipt", "a b", "--devnet", devnet)
    with monkeypatch.context() as patch:
        patch.setattr(Ledger, "prove", lost)
        output = user.fail("CONNECTION_LOST", *submit, text=CREATE % "unproven")
    user.follow(Step.VERIFY, user.follow(Step.PROVE_TRANSACTION, output))


def test_a_transaction_whose_proof_cannot_be_printed_is_said_to_have_taken_effect(
    user: User, devnet: Path, monkeypatch: pytest.MonkeyPatch
):
    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("twinledger.cli.transactions.submitting.show", full)
    submit = ("tx", "submit", "-", "--receipt", "p", "--devnet", devnet)
    output = user.fail("DISK_FULL", *submit, text=CREATE % "unprinted")
    assert "The transaction took effect, and its proof is in p." in output


def test_an_unknown_outcome_is_asked_for_by_its_id(
    user: User, devnet: Path, monkeypatch: pytest.MonkeyPatch
):
    async def unanswered(ledger: Ledger, *operations: Operation, **_: object) -> None:
        transaction = ledger.sign(*operations)
        await ledger.send(transaction)
        raise OutcomeUnknown(transaction)

    with monkeypatch.context() as patch:
        patch.setattr(Ledger, "submit", unanswered)
        output = user.fail("OUTCOME_UNKNOWN", "twin", "create", "unknown", "--devnet", devnet)
    until(lambda: "TWIN_CREATED" in user.follow(Step.ASK_OUTCOME, output), "the outcome")


def test_a_command_that_too_few_nodes_agree_on_is_repeated_trusting_one(
    user: User, devnet: Path, monkeypatch: pytest.MonkeyPatch
):
    async def disagree(*_: object, **__: object) -> None:
        raise LedgerError(Code.NOT_AGREED)

    words = ["consortium", "show", "--devnet", str(devnet)]
    with monkeypatch.context() as patch:
        patch.setattr(Ledger, "consortium", disagree)
        patch.setattr("sys.argv", ["twinledger", *words])
        (again,) = commands_in(user.fail("NOT_AGREED", *words))
    assert "--unverified" in again
    user.type(*again)


def test_a_refused_write_is_explained_for_that_identity_and_that_twin(user: User, access):
    output = user.fail("ACCESS_DENIED", "twin", "set", "pump-7", "flow=2.5", *access)
    assert "maintenance/admin" in user.follow(Step.EXPLAIN_ACCESS, output)


def test_what_was_not_found_is_looked_up(user: User, access):
    output = user.fail("PROPOSAL_NOT_FOUND", "consortium", "vote", 99, "--approve", *access)
    user.follow(Step.LIST_PROPOSALS, output)
    output = user.fail("MEMBER_NOT_FOUND", "consortium", "plan", "remove", "nobody", *access)
    assert "utility-1" in user.follow(Step.SHOW_CONSORTIUM, output)
    output = user.fail("EVIDENCE_NOT_FOUND", "consortium", "evidence", "show", "a/a-1", *access)
    user.follow(Step.LIST_EVIDENCE, output)
    output = user.fail("TRANSACTION_NOT_FOUND", "tx", "prove", "ab" * 32, "--out", "p", *access)
    assert "UNKNOWN" in user.follow(Step.ASK_OUTCOME, output)


def test_one_who_may_not_vote_is_shown_the_admins(user: User, devnet: Path):
    user.type("identity", "add", "utility/eve", "--role", "auditor", "--devnet", devnet)
    withdraw = ("consortium", "withdraw", 1, "--devnet", devnet, "--as", "utility/eve")
    assert "utility/admin" in user.follow(Step.LIST_IDENTITIES, user.fail("NOT_A_VOTER", *withdraw))


def test_an_identity_that_changed_its_own_key_sees_the_new_one(user: User, devnet: Path):
    user.type("identity", "add", "utility/bob", "--role", "admin", "--devnet", devnet)
    rotate = ("identity", "rotate", "utility/bob", "--out", "new key")
    output = user.type(*rotate, "--devnet", devnet, "--as", "utility/bob")
    assert "where the old key was" in output
    shutil.move("new key", devnet / "keys" / "utility.bob.key")
    assert output.split()[-1].rstrip(".") in user.follow(Step.LIST_IDENTITIES, output)


def test_another_member_votes_on_a_proposal(user: User, devnet: Path):
    propose = ("consortium", "propose", "rules")
    output = user.type(*propose, "remove_member_percent=60", "--devnet", devnet)
    assert "has passed" in user.follow(Step.VOTE, output, member="maintenance")
    for member in ("utility", "maintenance"):
        key = devnet / "keys" / f"{member}.admin.key"
        user.type("genesis", "profile", devnet / "genesis.json", "--out", member, "--key", key)
    output = user.type(*propose, "remove_member_percent=61", "--profile", "utility")
    assert "has passed" in user.follow(Step.VOTE, output, their_profile="maintenance")


def test_a_restored_folder_is_audited(user: User, devnet: Path):
    user.type("node", "backup", "--node", "utility-1", "--devnet", devnet, "a backup")
    refusal = user.fail("CONFIG_INVALID", "node", "audit", "a backup")
    restored = user.follow(Step.RESTORE, refusal, new_node="utility-2", new_folder="new data")
    user.follow(Step.AUDIT, restored)


def test_a_killed_node_is_restarted_also_if_the_environment_named_the_devnet(
    user: User, devnet: Path
):
    output = User(TWINLEDGER_DEVNET=str(devnet)).type("devnet", "kill", "maintenance-1")
    user.follow(Step.RESTART_DEVNET_NODE, output)
    nodes = json.loads(user.attempt("devnet", "status", "--dir", devnet, "--json").stdout)["nodes"]
    assert all(node["role"] for node in nodes)


def test_another_members_rule_acts_once_it_is_accepted_and_granted_its_rights(
    user: User, devnet: Path
):
    user.type("twin", "create", "boiler-1", "heat=50", "--devnet", devnet)
    rule = 'rule hot for twin "boiler-1" when heat > 90 then set due = true set level = 2'
    Path("too hot").write_text(rule)
    output = user.type("rule", "add", "too hot", "--devnet", devnet, "--as", "maintenance/admin")
    output = user.follow(Step.ACCEPT_RULE, output, member="utility")
    assert "utility has accepted maintenance/hot@1" in output
    assert "--path reported/heat" not in output  # it reads without a grant
    for path in ("reported/due", "reported/level"):
        assert f"--path {path} " in output
        user.follow(Step.GRANT_ACCESS, output)
        output = user.type("rule", "accept", "maintenance/hot", "--devnet", devnet)
    assert "lacks" not in output
    output = user.type("twin", "set", "boiler-1", "heat=95", "--devnet", devnet)
    assert "RULE_FIRED maintenance/hot@1 on boiler-1" in output


def test_another_members_rule_that_creates_twins_is_accepted_once_it_is_offered(
    user: User, devnet: Path
):
    rule = 'rule order for model "Kiln" when reported.hot then create "Job" related by at'
    Path("order").write_text(rule)
    add = ("rule", "add", "order", "--devnet", devnet, "--as", "maintenance/admin")
    assert "offered to nobody" in user.type(*add)
    accept = ("rule", "accept", "maintenance/order@1", "--devnet", devnet)
    user.fail("ask maintenance for a version like maintenance/order@1", *accept)
    output = user.type(*add, "--offer-to", "utility")
    assert "Added maintenance/order@2" in output
    assert "on the ledger already" in user.type(*add, *["--offer-to", "utility"] * 2)
    output = user.follow(Step.ACCEPT_RULE, output, member="utility")
    assert "utility has accepted maintenance/order@2" in output
    assert "to   utility" in user.type("rule", "show", "maintenance/order", "--devnet", devnet)


def test_a_private_value_is_shared_unshared_and_erased_as_advised(
    user: User, devnet: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("twinledger.client.plans.consequences.readers._SECONDS_MAX", 120)  # if busy
    at = ("--devnet", devnet)
    user.type("twin", "create", "offer-1", *at)
    user.type("twin", "set", "offer-1", "price=4200", "--for", "member:utility", *at)
    other = ("twin", "set", "offer-1", "price=1", "--for", "member:maintenance")
    refusal = user.fail("READERS_DIFFER", *other, *at)
    chosen = {"content_name": "price", "subject": "member:maintenance"}
    output = user.follow(Step.SHARE_CONTENT, refusal, **chosen)
    assert "holds it" in user.follow(Step.AWAIT_CONTENT, output)
    assert "4200" in user.type("twin", "get", "offer-1", *at, "--as", "maintenance/admin")
    user.follow(Step.GRANT_ACCESS, output)
    output = user.follow(Step.UNSHARE_CONTENT, refusal, **chosen)
    assert ("Warning" in output, "--explain" in output) == (False, True)
    assert "destroyed" in user.follow(Step.AWAIT_CONTENT, output)
    output = user.fail("PROPERTY_IS_PRIVATE", "twin", "set", "offer-1", "--delete", "price", *at)
    assert "Erased price." in user.follow(Step.ERASE_CONTENT, output, answer="y\n")
    assert "(erased)" in user.type("twin", "get", "offer-1", *at)


def test_a_file_that_cannot_be_fetched_is_looked_up(
    user: User, devnet: Path, monkeypatch: pytest.MonkeyPatch
):
    async def unavailable(*_: object, **__: object) -> None:
        raise LedgerError(Code.CONTENT_UNAVAILABLE)

    Path("a manual").write_text("grease")
    user.type("twin", "attach", "pump-7", "a manual", "--name", "manual", "--devnet", devnet)
    fetch = ("twin", "fetch", "pump-7", "--devnet", devnet)
    output = user.fail("CONTENT_NOT_FOUND", *fetch, "manuel")
    assert "6 bytes" in user.follow(Step.LIST_FILES, output)
    monkeypatch.setattr(Contents, "fetch", unavailable)
    output = user.fail("CONTENT_UNAVAILABLE", *fetch, "manual")
    assert "file/manual" in user.follow(Step.CONTENT_STATUS, output)
