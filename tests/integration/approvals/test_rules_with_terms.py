"""Rules with terms from the command line and the SDK: reading, selling, ending and triggering."""

import json
import warnings
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.support.cli.user import User
from twinledger.client import (
    FanOutProgress,
    Identity,
    LedgerError,
    Permission,
    Role,
    RuleLacksRight,
    SyncLedger,
    connect_sync,
)
from twinledger.client import operations as ops
from twinledger.client.reading import twin_rules
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.layout import Layout
from twinledger.system.warning import LedgerWarning

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

ASK = ("--ask", "--reason", "agreed by phone")
SELLER, BUYER = "utility/admin", "maintenance/admin"
PARTNER = "member:maintenance:operator"
WITH_PARTY = "ends only with maintenance protects nothing"  # as protocol 2 needs it


class World(NamedTuple):
    layout: Layout
    utility: SyncLedger
    partner: SyncLedger
    both: list[Identity]

    def access(self, identity: str) -> tuple[object, ...]:
        return ("--devnet", self.layout.path, "--as", identity, "--node", self.layout.nodes[0].name)

    def type(self, *words: object, by: str = SELLER) -> str:
        return User().type(*words, *self.access(by))

    def fail(self, code: str, *words: object, by: str = SELLER) -> str:
        return User().fail(code, *words, *self.access(by))

    def json(self, *words: object, by: str = SELLER) -> Any:
        done = User().attempt(*words, *self.access(by), "--json")
        assert done.exit_code == 0, done.output
        return json.loads(done.stdout)

    def bound(self, twin_id: str) -> list[tuple[str, bool]]:
        self.utility.catch_up()
        return [(each.id, each.followed) for each in self.utility.rules.of_twin(twin_id)]


@pytest.fixture(scope="module")
def world(approving: Layout) -> Iterator[World]:
    both, node = [approving.identity(SELLER), approving.identity(BUYER)], approving.nodes[0].name
    with ExitStack() as stack:
        ledgers = [connect_sync([node], profile=approving.profile, identity=each) for each in both]
        utility, partner = map(stack.enter_context, ledgers)
        yield World(approving, utility, partner, both)


def warned(call: Callable[..., object], *arguments: Any, **options: Any) -> str:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", LedgerWarning)
        call(*arguments, **options)
    return "\n".join(str(each.message) for each in caught)


def model(name: str, **more: Any) -> dict[str, Any]:
    ids = {"@context": "dtmi:dtdl:context;3", "@id": f"dtmi:utility:{name}"}
    return {**ids, "@type": "Interface", **more}


def test_a_buyer_reads_the_rule_that_comes_with_a_twin_and_ends_it_only_with_its_party(
    world: World, tmp_path: Path
):
    terms = "follows the twin ends only with utility protects nothing"
    rule = f'rule cycles for model "Sold" {terms} require reported.n < 9'
    world.utility.rules.add(rule, accept=True)
    world.utility.twins.create("sold-1", model="Sold", set={"n": 1})
    file, key = tmp_path / "sale.jsonl", world.layout.key_file(BUYER)
    sale = {"operation": "transfer", "twin": "sold-1", "new_owner": "maintenance"}
    file.write_text(json.dumps(sale))
    refused = world.fail("RULES_NOT_AGREED", "tx", "submit", file, "--also-sign", key)
    chosen = {"twin": "sold-1", "new_owner": "maintenance", "reason": "sold"}
    asked = User().follow(Step.ASK_TO_TRANSFER, refused, **chosen)
    assert "utility/cycles@1" in asked
    assert "member:maintenance:admin" in asked
    assert "ends the rule" not in asked

    number = asked.split()[asked.split().index("Approval") + 1]
    page = world.type("approval", "show", number, by=BUYER)
    assert "follows the twin\nends only with utility\n" in page
    assert "Disabling it does not free a twin" in page
    assert "require reported.n < 9" in page
    assert "would END" not in page
    assert "cannot approve" not in page
    approved = User().follow(Step.ACCEPT_TWIN, page)
    assert approved.index("require reported.n < 9") < approved.index("It was executed.")
    assert world.bound("sold-1") == [("utility/cycles@1", True)]

    refused = world.fail("RULE_NOT_ACCEPTED", "rule", "disable", "utility/cycles", by=BUYER)
    assert "--twin TWIN" in refused
    ending = ("rule", "disable", "utility/cycles", "--twin", "sold-1")
    assert "--ask --reason" in world.fail("PARTY_MISSING", *ending, by=BUYER)
    asked = world.json(*ending, *ASK, by=BUYER)
    assert asked["parties"] == ["member:utility:admin"]
    assert "would END for sold-1" in world.type("approval", "approve", asked["number"])
    refused = world.fail("RULE_NOT_FOLLOWING", *ending, by=BUYER)
    assert "No rule binds sold-1." in User().follow(Step.LIST_TWIN_RULES, refused)


def test_the_sdk_lists_the_rules_of_a_sale_and_a_disabled_rule_keeps_the_twins_it_followed(
    world: World,
):
    ledger = world.utility
    ledger.rules.add('rule kept for model "Kept" follows the twin require true', accept=True)
    ledger.twins.create("kept-1", model="Kept")
    with pytest.raises(LedgerError, match="RULES_NOT_AGREED"):
        ledger.access.transfer("kept-1", "maintenance", rules=[], authors=world.both)
    text = warned(ledger.access.transfer, "kept-1", "maintenance", authors=world.both)
    assert text.startswith("One rule comes with kept-1, and maintenance agrees by signing")
    back = ("access", "transfer", "kept-1", "utility", "--also-sign", world.layout.key_file(SELLER))
    assert "follows the twin" in world.type(*back, by=BUYER)
    ending = ops.end_rule("utility/kept", "kept-1")
    assert "which binds kept-1 afterwards" in warned(ledger.simulate, ending)

    disabled = world.type("rule", "disable", "kept")
    assert "stays bound" in disabled
    assert "it has followed the twin" in world.type("rule", "list", "--twin", "kept-1")
    User().follow(Step.END_RULE, disabled, twin="kept-1")
    assert world.bound("kept-1") == []


def test_an_owner_reads_the_terms_first_and_needs_the_party_for_another_version(world: World):
    rule = f'rule mute for model "Mute" {WITH_PARTY} when silent(reported.on) for {{}}h'
    for hours in (1, 2):
        world.partner.rules.add(f"{rule.format(hours)} then raise offline")
    output = world.type("rule", "accept", "maintenance/mute@1", "--explain")
    assert "Without any grant, it may\n  read reported/on\n  write event/offline" in output
    for words in ("delegate of maintenance", "is true already", "mirror to be running"):
        assert output.index(words) < output.index("has accepted")
    assert "ends only with maintenance" in world.type("rule", "list")

    world.fail("PARTY_MISSING", "rule", "accept", "maintenance/mute@2")
    asked = world.json("rule", "accept", "maintenance/mute@2", *ASK)
    assert "for 2h" in world.type("approval", "approve", asked["number"], by=BUYER)
    world.utility.catch_up()
    assert world.utility.rules.get("maintenance/mute@2").accepted_by == ("utility",)
    world.type("rule", "disable", "maintenance/mute", "--also-sign", world.layout.key_file(BUYER))


def test_a_recall_says_how_far_it_came_and_is_finished_by_following_the_advice(world: World):
    ledger, parts = world.utility, [f"part-{n:03}" for n in range(600)]
    ledger.twins.create("lot-1")
    for start in range(0, len(parts), 100):
        ids = parts[start : start + 100]
        ledger.submit(*map(ops.create_twin, ids), *(ops.relate("lot-1", "has", it) for it in ids))
    ledger.submit(ops.retire_twin(parts[0]), ops.retire_twin(parts[-1]))
    rule = 'rule recall for twin "lot-1" when reported.bad then set reported.bad = true on each has'
    assert "several" not in warned(ledger.rules.add, rule, accept=True)

    output = world.type("twin", "set", "lot-1", "bad=true")
    assert len(output.splitlines()) < 10
    assert "RULE_FAILED (TWIN_RETIRED) utility/recall@1 on lot-1, for 1 related twin" in output
    assert "failed on 1 twin related to lot-1: part-000 (TWIN_RETIRED" in output
    assert "of 600 twins, 1 refused. The members' mirrors continue it." in output
    page = world.type("rule", "show", "recall", "--twin", "lot-1")
    assert "of 600 twins, 1 refused, not finished" in page
    ledger.access.grant("lot-1", PARTNER, [Permission.READ], path="reported")
    (seen,) = world.json("rule", "list", "--twin", "lot-1", by="maintenance/ben")["rules"]
    assert (seen["id"], seen["progress"]) == ("utility/recall@1", None)
    world.fail("TWIN_NOT_FOUND", "rule", "list", "--twin", parts[1], by="maintenance/ben")

    finished = User().follow(Step.TRIGGER_RULE, output)
    assert "has finished with lot-1: 598 of 600 twins, 2 refused." in finished
    assert "part-599 (TWIN_RETIRED" in finished
    ledger.catch_up()
    assert ledger.rules.of_twin("lot-1")[0].progress == FanOutProgress(598, 2, 600, True)
    again = world.fail("RULE_NOT_DUE", "rule", "trigger", "recall", "--twin", "lot-1")
    for text in (again, world.type("rule", "show", "recall", "--twin", "lot-1")):
        words = " ".join(text.split())
        assert "598 of 600 twins, 2 refused" in words
        assert "/firings?failed=true" in words
        assert "make the condition false and true again" in words
    assert "does not bind" in world.fail("RULE_NOT_DUE", "rule", "trigger", "x", "--twin", "lot-1")


def test_a_notice_is_no_firing_and_is_closed_only_with_the_parties(world: World):
    rule = f"{WITH_PARTY} when telemetry.t > 8 then set reported.n = 1 on feeds"
    world.utility.rules.add(f'rule noted for model "Noted" {rule}', accept=True)
    for twin_id in ("noted-1", "noted-2", "noted-3"):
        world.utility.twins.create(twin_id, model="Noted")
        output = world.type("twin", "record", twin_id, "t", "9")
        assert "utility/noted@1 raised 1 alarm after failing." in output
        assert ("failed 1 time" in output, "fired" in output) == (True, False)

    assert "--ask" in world.fail("PARTY_MISSING", "alarm", "close", "noted-1", "rule-failed")
    asked = world.json("alarm", "close", "noted-1", "rule-failed", *ASK)
    assert asked["parties"] == ["member:maintenance:admin"]
    assert "It was executed." in world.type("approval", "approve", asked["number"], by=BUYER)
    world.utility.catch_up()
    world.fail("NO_OPEN_ALARM", "alarm", "close", "noted-1", "rule-failed")

    key = world.layout.key_file(BUYER)
    closed = world.type("alarm", "close", "noted-2", "rule-failed", "--also-sign", key)
    assert "Closed 1 alarm" in closed
    world.utility.catch_up()
    assert world.utility.twins.close_alarm("noted-3", "rule-failed", authors=world.both).count == 1


def test_the_rules_of_a_twin_are_proven_to_an_admin_whatever_its_node_reports(
    world: World, monkeypatch: pytest.MonkeyPatch
):
    ledger, base = world.utility, "dtmi:utility:Proven;1"
    ledger.models.add([model("Proven;1"), model("Subtype;1", extends=base)])
    ledger.twins.create("proven-1", model="dtmi:utility:Subtype;1")
    ledger.rules.add(f'rule all for model "{base}" and subtypes require true', accept=True)
    monkeypatch.setattr(twin_rules, "reported", None)
    assert world.bound("proven-1") == [("utility/all@1", False)]
    with pytest.raises(LedgerError, match="TWIN_NOT_FOUND"):
        ledger.rules.of_twin("proven-2")


def test_only_a_rule_that_really_ends_or_misses_samples_is_warned_of(world: World):
    ledger, (base, sub, other) = (
        world.utility,
        (f"dtmi:utility:Tub{it}" for it in (";2", "let;1", ";1")),
    )
    level = [{"@type": "Telemetry", "name": "level", "schema": "double"}]
    ledger.models.add([model("Tub;1"), model("Tub;2", contents=level)])
    scope = f'for model "{base}" and subtypes'
    world.partner.rules.add(f"rule loose {scope} require !has(level) || level < 9")
    world.partner.rules.add(f"rule firm {scope} {WITH_PARTY} require !has(level)")
    ledger.catch_up()
    ledger.twins.create("tub-1", model=base)
    assert not warned(ledger.rules.accept, "maintenance/loose@1")
    assert not warned(ledger.models.add, model("Tublet;1", extends=base))
    ledger.twins.create("tub-2", model=base)
    samples = {"level": [(10**15, 1.0), (10**15 + 1, 2.0)]}
    assert not warned(ledger.twins.record, "tub-2", samples)
    assert not warned(ledger.twins.migrate, "tub-1", sub, dry_run=True)

    ledger.rules.accept("maintenance/firm@1")
    text = warned(ledger.twins.migrate, "tub-1", other, dry_run=True)
    assert f"ends the rule maintenance/loose@1 (require) for tub-1: {other} is no subtype" in text
    assert "ends the rule maintenance/firm@1" not in text
    assert "raises the alarm rule-migrated" in text
    assert "maintenance/firm@1 stays with tub-1, but does not fit" in text
    text = warned(ledger.simulate, ops.transfer_twin("tub-1", "maintenance"), co_authors=[BUYER])
    assert "not accepted it. That needs an admin or delegate of maintenance." in text

    ledger.rules.add('rule old for twin "tub-2" edition 1 require level < 9', accept=True)
    samples = {"level": [(10**15 + 2, 1.0), (10**15 + 3, 2.0)]}
    ledger.rules.disable("maintenance/firm", authors=world.both)
    assert '"edition 2"' in warned(ledger.twins.record, "tub-2", samples)


def test_whatever_takes_a_related_value_from_a_rule_is_warned_of(world: World):
    ledger = world.utility
    ledger.submit(*(ops.create_twin(it, set={"p": 1}) for it in ("hose", "tap", "tap-2")))
    ledger.twins.relate("hose", "feeds", "tap")
    ledger.access.grant("tap", PARTNER, [Permission.READ])
    rule = "follows the twin require reported.p <= related(feeds).reported.p"
    world.partner.catch_up()
    world.partner.rules.add(f'rule limit for twin "hose" {rule}')
    ledger.catch_up()
    assert "lacks" not in warned(ledger.rules.accept, "maintenance/limit@1")

    def trial(operation: ops.Operation) -> str:
        return warned(pytest.raises, LedgerError, ledger.simulate, operation)

    assert "will reject changes of hose: it can" in trial(ops.relate("hose", "feeds", "tap-2"))
    text = trial(ops.unrelate("hose", "feeds", "tap"))
    assert "whose values will be missing" in text
    assert "raises the alarm rule-unrelated on hose" in text
    text = warned(ledger.access.drop, "tap", PARTNER)
    assert "lacks the permission read at reported/p of tap" in text
    with pytest.raises(RuleLacksRight, match="grant TARGET member:maintenance:operator read"):
        ledger.twins.update("hose", set={"p": 0})


@pytest.mark.full
def test_removing_the_last_party_of_a_rule_is_warned_of(world: World):
    ledger, rule = world.utility, 'rule {} for model "Left" ends only with {} require true'
    ledger.rules.add(rule.format("alone", "maintenance"), accept=True)
    ledger.rules.add(rule.format("joint", "maintenance, utility"), accept=True)
    removal = ops.propose(bytes(32), RemoveMember("maintenance"))  # one of two cannot really go
    text = warned(pytest.raises, LedgerError, ledger.simulate, removal)
    assert "ends the rule utility/alone@1 for the twins of utility and the twins that it" in text
    assert "utility/joint@1" not in text


@pytest.mark.full
def test_a_delegate_of_the_buyer_can_agree_to_the_rules_and_an_operator_cannot(world: World):
    dora = Identity.generate("maintenance/dora")
    dora.save(world.layout.key_file(dora.name))
    world.utility.rules.add('rule lent for model "Lent" follows the twin require true', accept=True)
    world.utility.twins.create("lent-1", model="Lent")
    sale = ("access", "transfer", "lent-1", "maintenance")
    early = world.json(*sale, *ASK)["number"]
    world.partner.identities.admit(dora.name, dora.public_key, Role.DELEGATE)
    try:
        for text in (
            world.type("approval", "show", early, by=dora.name),
            world.fail("NOT_AN_APPROVER", "approval", "approve", early, by=dora.name),
        ):
            assert "maintenance/dora cannot approve this sale" in text
            assert "or have utility/admin ask again" in " ".join(text.split())
        key = world.layout.key_file("maintenance/ben")
        assert "--ask --reason" in world.fail("ACCESS_DENIED", *sale, "--also-sign", key)
        asked = world.json(*sale, *ASK)
        assert asked["parties"] == ["member:maintenance:admin", "member:maintenance:delegate"]
        assert asked["required"] == 1
        assert "Only an admin" not in str(asked)
        output = world.type("approval", "approve", asked["number"], by=dora.name)
        assert output.index("require true") < output.index("It was executed.")
    finally:
        world.partner.identities.revoke(dora.name)
