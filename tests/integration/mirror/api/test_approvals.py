"""A restricted reader approves over REST, and learns nothing of what it may not read."""

from collections.abc import Iterator

import pytest

from tests.support.mirror.rig import SECRET, Rig, post, restricted, rig_in
from twinledger.client import operations as op
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.approvals import verify_approval
from twinledger.core.twins.access_rules import Effect, Permission


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    folder = tmp_path_factory.mktemp("approvals")
    with rig_in(folder, f"sqlite:///{folder}/mirror.sqlite") as started:
        started.upgrade()
        started.admit("clerk", Role.OPERATOR)
        yield started


def approve(rig: Rig, number: int) -> dict:
    approval = op.approve(number, bytes.fromhex(rig.get(f"/approvals/{number}", "clerk")["hash"]))
    signed = rig.ledger.sign(approval, authors=[rig.identities["clerk"]])
    return post(rig, signed.raw, "clerk", wait="certified").json()["receipt"]


def test_an_approver_gets_the_outcome_and_the_proof_but_no_hidden_approval(rig: Rig):
    def ask(operation: op.Operation, *others: op.Operation):
        return rig.write(op.ask_approval([operation], ["member:utility"], "agreed"), *others)

    rig.write(op.create_twin("vat"), *restricted("vat", "clerk", "reported/level"))
    ask(op.update_twin("vat", set={"level": 1}, expected_version=99))
    ask(op.update_twin("vat", set={"level": 2}))
    hidden = ask(op.update_twin("vat", set={"recipe": SECRET}), op.create_twin("open"))
    waiting = rig.get("/approvals", "clerk", waiting="true", limit=2)
    assert ([each["number"] for each in waiting["items"]], waiting["next"]) == ([2, 1], None)
    assert rig.refusal("/approvals/3", "clerk", proof="true") == (404, "APPROVAL_NOT_FOUND")
    transaction = f"/transactions/{hidden.transaction_id.hex()}"
    assert SECRET not in rig.request(transaction, "clerk").text
    for path in (transaction, "/twins/open/history/1"):
        assert rig.refusal(path, "clerk", proof="true") == (403, "ACCESS_DENIED")

    (deferred,) = approve(rig, 1)["approvals"]
    assert (deferred["code"], deferred["detail"]) == ("VERSION_MISMATCH", "")
    assert approve(rig, 2)["approvals"][0]["executed"]
    entry = rig.get("/twins/vat/history/4", "clerk", proof="true")
    assert (entry["update"]["approval"], entry["changes"][0]["new"]) == (2, 2)
    file = rig.request("/approvals/2?format=proof", "clerk").content
    facts = verify_approval(file, rig.ledger.chain_id).claim.facts["approval"]
    assert list(facts["executed_by"]) == ["utility/clerk"]


def test_a_fleet_rule_is_named_and_hides_twins_from_the_next_request_on(rig: Rig):
    rig.write(op.create_twin("mixer", model="Mixer"))
    assert "fleet_rules" not in rig.get("/twins/mixer", "clerk")["policy"]
    permissions = [Permission.READ, Permission.CORRECT]
    rule = op.rule("everyone:operator", permissions, effect=Effect.REVOKE)
    rig.write(op.put_fleet_rule("Mixer", rule))
    assert rig.get("/twins", "clerk", model="label:Mixer")["items"] == []
    (named,) = rig.get("/twins/mixer")["policy"]["fleet_rules"]
    assert (named["model"], named["permissions"]) == ("Mixer", ["read", "correct"])
    assert rig.get("/members/utility/fleet-rules", "clerk")["rules"] == [named]
    assert rig.refusal("/members/nobody/fleet-rules")[1] == "MEMBER_NOT_FOUND"
