"""Asking, reading and answering on the command line, and each bad input."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.user import User, until
from tests.support.twins.dtdl import interface
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.layout import Layout

ASK = ("--ask", "--reason", "end of life")


class Person:
    """Types commands as one identity, at the first member's node so that all see the same."""

    def __init__(self, layout: Layout, identity: str) -> None:
        self.user = User()
        self._access = ("--devnet", layout.path, "--as", identity, "--node", layout.nodes[0].name)

    def type(self, *words: object, text: str | None = None) -> str:
        return self.user.type(*words, *self._access, text=text)

    def fail(self, code: str, *words: object, text: str | None = None) -> str:
        return self.user.fail(code, *words, *self._access, text=text)

    def json(self, *words: object) -> Any:
        done = self.user.attempt(*words, *self._access, "--json")
        assert done.exit_code == 0, done.output
        return json.loads(done.stdout)

    def ask(self, *words: object) -> int:
        return int(self.json(*words, *ASK)["number"])

    def twin(self, twin_id: str) -> Any:
        return self.json("twin", "get", twin_id, "--unverified")

    def height(self) -> int:
        return int(self.json("consortium", "show", "--unverified")["height"])


@pytest.fixture
def seller(approving: Layout) -> Person:
    return Person(approving, "utility/admin")


@pytest.fixture
def buyer(approving: Layout) -> Person:
    return Person(approving, "maintenance/admin")


@pytest.fixture
def anna(approving: Layout) -> Person:
    return Person(approving, "utility/anna")


@pytest.fixture
def ben(approving: Layout) -> Person:
    return Person(approving, "maintenance/ben")


def test_a_twin_is_sold_without_sharing_a_key(seller: Person, buyer: Person):
    for left in buyer.json("approval", "list", "--limit", 1000)["approvals"]:
        if left["waits_for_me"]:
            buyer.type("approval", "decline", left["number"], "--reason", "of another test")
    seller.type("twin", "create", "pack-7", "soh=71")
    assert "--ask --reason" in seller.fail(
        "ACCESS_DENIED", "access", "transfer", "pack-7", "maintenance"
    )
    asked = seller.type("access", "transfer", "pack-7", "maintenance", *ASK)
    assert "asks member:maintenance for approval" in asked
    assert "TWIN_TRANSFERRED" not in asked
    assert seller.twin("pack-7")["owner"] == "utility"
    assert '"end of life"' in seller.user.follow(Step.SHOW_APPROVAL, asked)

    listed = buyer.user.follow(
        Step.LIST_APPROVALS, buyer.fail("APPROVAL_NOT_FOUND", "approval", "show", 9999)
    )
    assert "WAITS FOR YOU" in listed
    page = buyer.user.follow(Step.SHOW_APPROVAL, listed)
    assert "transfer the twin pack-7 to maintenance" in page
    assert ["owner", "changed", '"utility"', '"maintenance"'] in map(str.split, page.splitlines())
    assert "It was executed." in buyer.user.follow(Step.ACCEPT_TWIN, page)

    assert seller.twin("pack-7")["owner"] == "maintenance"
    number = int(asked.split()[asked.split().index("Approval") + 1])
    buyer.fail("APPROVAL_CLOSED", "approval", "approve", number)
    assert f"by approval {number}" in seller.type("twin", "history", "pack-7")


def test_a_command_that_cannot_be_one_approval_sends_and_writes_nothing(
    approving: Layout, seller: Person, tmp_path: Path
):
    seller.type("twin", "create", "secret-1")
    seller.type("twin", "set", "secret-1", "price=4200", "--for", "member:utility")
    (tmp_path / "a.csv").write_text("time,flow\n2026-01-01T00:00Z,1\n")
    key, named = tmp_path / "new.key", (*ASK, "--approver", "member:maintenance")
    update = '{"operation": "update", "twin": "secret-1", "set": {"price": 4300}}\n'
    height = seller.height()
    for words in (
        ("twin", "set", "secret-1", "price=4300"),
        ("twin", "create", "secret-2", "price=1", "--for", "member:utility"),
        ("twin", "attach", "secret-1", tmp_path / "a.csv"),
        ("import", tmp_path / "a.csv", "--twin", "secret-1", "--yes"),
        ("identity", "rotate", "utility/anna", "--out", key),
    ):
        seller.fail("NOT_APPROVABLE", *words, *named)
    seller.fail("PROPERTY_IS_PRIVATE", "twin", "set", "secret-1", "price=4300", "--public", *named)
    seller.fail("PROPERTY_IS_PRIVATE", "tx", "submit", "-", *named, text=update)
    seller.fail("--ask", "tx", "submit", "-", *named, text=update * 2)
    other = approving.key_file("maintenance/admin")
    seller.fail("leave out --also-sign", "twin", "retire", "secret-1", *named, "--also-sign", other)
    seller.fail("APPROVAL_NOT_NEEDED", "twin", "retire", "secret-1", *ASK)
    seller.fail("need --ask", "twin", "retire", "secret-1", "--approver", "member:maintenance")
    seller.fail("needs --reason", "twin", "retire", "secret-1", "--ask")
    seller.fail("BAD_APPROVAL", "twin", "retire", "secret-1", *named, "--expires", "31d")
    seller.fail("BAD_APPROVAL", "twin", "retire", "secret-1", *ASK, "--approver", "member:mker")
    seller.fail("PROPERTY_NOT_FOUND", "twin", "set", "secret-1", "--delete", "none", *named)
    assert "Nothing was asked" in seller.type("twin", "retire", "secret-1", *named, "--dry-run")
    assert (seller.height(), key.exists()) == (height, False)


@pytest.mark.full
def test_an_approval_of_something_that_has_changed_is_refused(seller: Person, buyer: Person):
    seller.type("twin", "create", "pack-8")
    number = seller.ask("access", "transfer", "pack-8", "maintenance")
    seller.type("access", "grant", "pack-8", "member:utility", "read", "write")
    height = seller.height()
    assert "OUTDATED" in buyer.type("approval", "show", number)
    buyer.fail("APPROVAL_OUTDATED", "approval", "approve", number)
    buyer.fail("APPROVAL_DIFFERS", "approval", "approve", number, "--hash", "00" * 32)
    buyer.fail("can decline", "approval", "withdraw", number)
    seller.fail("can withdraw", "approval", "decline", number)
    assert seller.height() == height
    assert "It has ended" in seller.type("approval", "withdraw", number, "--reason", "again\x1b[2J")
    page = buyer.type("approval", "show", number)
    assert "withdrawn" in page
    assert "\x1b" not in page


@pytest.mark.full
def test_a_revoked_key_neither_approves_nor_counts(
    approving: Layout, seller: Person, buyer: Person
):
    buyer.type("identity", "add", "maintenance/carl", "--role", "operator")
    carl = Person(approving, "maintenance/carl")
    seller.type("twin", "create", "pack-9")
    both = ("--approver", "member:maintenance", "--approver", "identity:utility/anna")
    number = seller.ask("access", "transfer", "pack-9", "maintenance", *both)
    assert "waits for identity:utility/anna" in carl.type("approval", "approve", number)
    buyer.type("identity", "revoke", "maintenance/carl")
    carl.fail("IDENTITY_REVOKED", "approval", "approve", number)
    answer = Person(approving, "utility/anna").type("approval", "approve", number)
    assert "NOT executed" in answer
    assert seller.twin("pack-9")["owner"] == "utility"
    assert buyer.json("approval", "approve", number)["executed"]


@pytest.mark.full
def test_the_parties_are_those_that_the_asker_lacks(seller: Person, anna: Person, ben: Person):
    seller.type("twin", "create", "valve-1", "limit=5")
    parties = ("member:utility", "member:maintenance", "identity:utility/gateway")
    seller.type("access", "sign-off", "valve-1", 2, *parties, "--for", "write")
    assert "--ask --reason" in anna.fail("SIGN_OFF_MISSING", "twin", "set", "valve-1", "limit=6")
    asked = anna.json("twin", "set", "valve-1", "limit=6", *ASK)
    assert (asked["parties"], asked["required"]) == (list(parties[1:]), 1)
    assert any("member:maintenance is asked. Only its admins" in each for each in asked["warnings"])
    ben.fail("APPROVAL_NOT_FOUND", "approval", "show", asked["number"])
    assert asked["number"] not in [it["number"] for it in ben.json("approval", "list")["approvals"]]
    grant = anna.json("access", "grant", "valve-1", "member:maintenance", "read", *ASK, "--dry-run")
    assert (grant["number"], grant["parties"]) == (None, ["member:utility:admin"])
    number = anna.ask("identity", "add", "utility/dora", "--role", "device", "--public-key", KEY)
    trial = seller.type("approval", "approve", number, "--dry-run")
    assert "It would be executed" in trial
    assert f"with the public key {KEY}" in trial
    assert "IDENTITY_ADMITTED utility/dora" in seller.type("approval", "approve", number)


KEY = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"


@pytest.mark.full
def test_nothing_is_signed_for_a_change_that_would_fail(seller: Person, buyer: Person):
    seller.type("twin", "create", "valve-2", "note=1")
    number = seller.ask(
        "twin", "set", "valve-2", "--delete", "note", "--approver", "member:maintenance"
    )
    seller.type("twin", "set", "valve-2", "--delete", "note")
    height = seller.height()
    assert "would FAIL now" in buyer.fail("PROPERTY_NOT_FOUND", "approval", "approve", number)
    assert seller.height() == height
    assert "It has ended" in buyer.type("approval", "decline", number, "--reason", "gone")
    closed = buyer.json("approval", "list", "--all", "--before", number + 1, "--limit", 1)
    assert [(it["number"], it["status"]) for it in closed["approvals"]] == [(number, "declined")]


@pytest.mark.full
def test_an_expired_approval_cannot_be_approved(seller: Person, buyer: Person):
    seller.type("twin", "create", "pack-10")
    number = seller.ask("access", "transfer", "pack-10", "maintenance", "--expires", "1s")
    until(lambda: buyer.json("approval", "show", number)["status"] == "expired", "its expiry")
    buyer.fail("APPROVAL_EXPIRED", "approval", "approve", number)


@pytest.mark.full
def test_the_buyer_sees_which_rules_a_sale_ends(
    seller: Person, anna: Person, ben: Person, tmp_path: Path
):
    seller.type("twin", "create", "pack-11", "soh=71")
    rule = tmp_path / "low.rule"
    rule.write_text('rule low\nfor twin "pack-11"\nrequire reported.soh > 0\n')
    adding = anna.ask("rule", "add", rule, "--accept")
    assert "require reported.soh > 0" in seller.type("approval", "approve", adding)
    number = seller.ask("access", "transfer", "pack-11", "maintenance")
    assert "utility/low@1 would END for pack-11" in ben.type("approval", "show", number)
    assert ben.json("approval", "approve", number)["executed"]


@pytest.mark.full
def test_a_member_cannot_flood_the_others(seller: Person, buyer: Person):
    buyer.type("twin", "create", "flood-1")
    inner = {"operation": "update", "twin": "flood-1", "set": {"n": 1}}
    terms = {"reason": "flood", "lifetime_us": 10**9, "parties": ["member:utility"], "required": 1}
    line = json.dumps([{"operation": "ask", **terms, "operations": [inner]}] * 32) + "\n"
    buyer.type("tx", "submit", "-", text=line * 8)
    words = ("twin", "retire", "flood-1", *ASK, "--approver", "member:utility")
    buyer.fail("TOO_MANY_APPROVALS", *words)
    listed = seller.json("approval", "list")["approvals"]
    flood = [each for each in listed if each["reason"] == "flood"]
    assert len(flood) == 256
    # Other tests need room, and few enough open approvals to be warned of each.
    ends = [{"operation": "decline", "approval": it["number"], "hash": it["hash"]} for it in flood]
    buyer.type("tx", "submit", "-", text="\n".join(map(json.dumps, ends)))
    assert "flood" not in str(seller.json("approval", "list")["approvals"])


@pytest.mark.full
def test_one_reason_serves_a_command_that_has_its_own(seller: Person, anna: Person):
    number = anna.ask("consortium", "propose", "rules", "remove_member_percent=60")
    approval = seller.json("approval", "show", number)
    assert approval["reason"] == approval["operations"][0]["reason"] == "end of life"
    assert [seat["party"] for seat in approval["seats"]] == ["member:utility:admin"]
    assert "PROPOSED" in seller.type("approval", "approve", number)


def test_a_buyer_is_warned_of_the_rights_that_the_seller_keeps(
    seller: Person, buyer: Person, ben: Person
):
    seller.type("twin", "create", "meter-4")
    seller.type("access", "grant", "meter-4", "member:utility", "write", "transfer")
    seller.type("access", "grant", "meter-4", "member:maintenance:device", "write")
    number = seller.ask("access", "transfer", "meter-4", "maintenance")
    kept = "The policy of meter-4 stays with a transfer: member:utility may write and transfer."

    assert buyer.json("approval", "show", number)["warnings"] == [kept]
    assert "have an admin read it first" in ben.json("approval", "show", number)["warnings"][0]
    assert buyer.json("approval", "approve", number)["warnings"] == [kept]


def test_accepting_a_rule_names_the_approvals_that_it_voids_and_the_list_agrees(
    seller: Person, buyer: Person, tmp_path: Path
):
    numbers = {}
    for name in ("voided", "spared"):
        seller.type("twin", "create", name)
        numbers[name] = seller.ask("access", "transfer", name, "maintenance")
    for name in ("first", "second"):
        (tmp_path / name).write_text(f'rule {name} for twin "voided" require true')
    accepted = " ".join(seller.type("rule", "add", tmp_path / "first", "--accept").split())
    assert f"voids the open approval {numbers['voided']} (voided), because" in accepted
    assert "voids" not in seller.type("rule", "add", tmp_path / "second", "--accept")
    rows = [line.split() for line in buyer.type("approval", "list").splitlines()]
    statuses = {row[0]: row[1] for row in rows}
    assert [statuses[str(each)] for each in numbers.values()] == ["outdated", "WAITS"]
    assert "not checked" not in buyer.type("approval", "approve", numbers["spared"])


def test_a_migration_and_a_revocation_name_the_approval_that_they_void(
    seller: Person, tmp_path: Path
):
    (tmp_path / "m.json").write_text(json.dumps(interface(model_id="dtmi:utility:Later;1")))
    seller.type("model", "add", tmp_path / "m.json")
    seller.type("twin", "create", "moved")
    number = seller.ask("access", "transfer", "moved", "maintenance")
    for change in (
        ("access", "revoke", "moved", "member:maintenance", "write", "--dry-run"),
        ("twin", "migrate", "moved", "dtmi:utility:Later;1"),
    ):
        assert f"voids the open approval {number} (moved)" in " ".join(seller.type(*change).split())


def test_both_sides_of_a_sale_learn_which_private_values_the_buyer_does_not_get(
    seller: Person, buyer: Person, ben: Person
):
    seller.type("twin", "create", "meter-5")
    seller.type("twin", "set", "meter-5", "cost=1", "old=2", "--for", "member:utility")
    seller.type("twin", "set", "meter-5", "price=3", "--for", "member:maintenance")
    seller.type("twin", "erase", "meter-5", "old", "--yes")
    kept = (
        "Private values and files keep their readers, so maintenance does not get reported/cost"
        " with meter-5. To hand those over, share them before the transfer."
    )
    asked = seller.json("access", "transfer", "meter-5", "maintenance", *ASK)
    show = "approval", "show", asked["number"]
    assert asked["warnings"][:1] == buyer.json(*show)["warnings"] == [kept]
    assert buyer.json("approval", "approve", asked["number"], "--dry-run")["warnings"] == [kept]
    assert "rivate" not in ben.type(*show)  # he may not see the twin

    seller.type("twin", "share", "meter-5", "cost", "member:maintenance")
    assert "warnings" not in buyer.json("approval", "approve", asked["number"])
