"""Subtypes, and terms that outlast a transfer and a migration; and the closing of alarms."""

import pytest

from tests.support.consortium.governed import join_of
from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.execution.contracts import detail, following_rules, raised, ruled
from tests.support.execution.protocol_2 import admitted, approving, asked, upgraded
from tests.support.execution.ruling import adopt, definition, fired
from tests.support.execution.transactions import passing
from tests.support.ledger.wire import (
    create,
    migrate,
    put_rule,
    relate,
    retire,
    set_,
    unrelate,
    update,
)
from tests.support.twins.build import component, model, prop
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import AdmitMember, RemoveMember
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.rules.binding import binding_rules

PLANT = signer("plant/admin")
POSITIVE = "require !has(x) || x > 0"
PACK = "dtmi:utility:Pack"
NOT_DUE = op.trigger_rule("utility/none", "pump")
VERSION = ["maker/a@1"]


def three(terms):
    """The maker's rule binds the utility's pump, and there is a third member."""
    chain = ruled()
    passing(chain, AdmitMember(join_of("plant", 5000)))
    adopt(chain, f"{terms} {POSITIVE}", "a", by=MAKER)
    return chain


def is_bound(chain, twin_id="pump"):
    """Whether the owner's bad write is rejected, on which the list of rules must agree."""
    twin = load_twin(chain.state, twin_id)
    outcome = chain.outcome(update(twin_id, set_("x", -1)), by=[signer(f"{twin.owner}/admin")])
    assert outcome == ("RULE_VIOLATED" if binding_rules(chain.state, twin) else "COMMITTED")
    return outcome == "RULE_VIOLATED"


def sold(chain, rules=VERSION, by=(UTILITY, PLANT), to="plant"):
    return chain.outcome(op.transfer_twin("pump", to, rules=rules), by=by)


@pytest.fixture
def packs():
    chain = upgraded()
    models = [model(f"{PACK};{version}", prop("x", "integer")) for version in (1, 2, 10)]
    models += [
        model("dtmi:utility:Old;1", extends=[f"{PACK};1"]),
        model("dtmi:utility:Big;1", extends=[f"{PACK};2"]),
        model("dtmi:utility:Car;1", prop("x", "integer"), component("pack", f"{PACK};2")),
    ]
    assert chain.submit(*map(op.register_model, models)).committed
    for each in models:
        chain.submit(create(each.id[13:].replace(";", "-"), model=each.id))
    return chain


def test_a_rule_with_subtypes_binds_later_versions_and_their_subtypes_only(packs):
    adopt(packs, POSITIVE, scope=f'model "{PACK};2" and subtypes')
    twins = ("Pack-1", "Pack-2", "Pack-10", "Old-1", "Big-1", "Car-1")
    assert [each for each in twins if is_bound(packs, each)] == ["Pack-2", "Pack-10", "Big-1"]
    packs.submit(op.disable_rule("utility/rule"))
    assert not is_bound(packs, "Big-1")


def test_a_rule_with_terms_follows_a_migration_out_of_its_scope_and_raises_an_alarm(packs):
    adopt(packs, f"ends only with maker {POSITIVE}", scope=f'model "{PACK};2" and subtypes')
    result = packs.submit(migrate("Pack-2", f"{PACK};1"))
    assert raised(result) == [("rule-migrated", None, "utility/rule@1")]
    assert is_bound(packs, "Pack-2")
    assert not is_bound(packs, "Pack-1")


def test_a_migration_ends_a_rule_without_terms(packs):
    adopt(packs, f"edition 2 {POSITIVE}", scope=f'model "{PACK};1"')
    assert raised(packs.submit(migrate("Pack-1", f"{PACK};2"))) == []
    assert not is_bound(packs, "Pack-1")


def test_a_rule_follows_its_twin_from_owner_to_owner():
    chain = three("follows the twin")
    assert following_rules(chain, "pump") == VERSION
    assert sold(chain) == "COMMITTED"
    assert is_bound(chain)
    chain.submit(op.disable_rule("maker/a"))
    assert sold(chain, by=(PLANT, UTILITY), to="utility") == "COMMITTED"
    assert is_bound(chain)


def test_a_bad_write_in_the_transaction_of_the_sale_is_rejected():
    chain = three("follows the twin")
    steps = [update("pump", set_("x", -1)), op.transfer_twin("pump", "plant", rules=VERSION)]
    assert chain.outcome(*steps, by=[UTILITY, PLANT]) == "RULE_VIOLATED"


@pytest.mark.parametrize("listed", [[], ["maker/a@2"], [*VERSION, "maker/b@1"]])
def test_the_buyer_signs_for_exactly_the_rules_that_come_with_the_twin(listed):
    chain = three("follows the twin")
    assert sold(chain, listed) == "RULES_NOT_AGREED"
    assert detail(chain) == "those that follow pump are: maker/a@1"


def test_an_operator_cannot_bind_its_member_by_accepting_a_twin():
    chain = three("follows the twin")
    operator = admitted(chain, "plant/operator", Role.OPERATOR)
    assert sold(chain, by=(UTILITY, operator)) == "ACCESS_DENIED"


def test_a_sale_by_approval_carries_the_rule():
    chain = three("follows the twin")
    sale = asked(chain, op.transfer_twin("pump", "plant", rules=VERSION), parties=["member:plant"])
    assert approving(chain, sale, PLANT).committed
    assert load_twin(chain.state, "pump").owner == "plant"
    assert is_bound(chain)


def test_the_new_owner_ends_a_rule_without_parties_for_its_twin_alone():
    chain = three("follows the twin")
    end = op.end_rule("maker/a", "pump")
    assert chain.outcome(end) == "RULE_NOT_FOLLOWING"
    sold(chain)
    assert [chain.outcome(end), chain.outcome(end, by=[PLANT])] == ["ACCESS_DENIED", "COMMITTED"]
    assert not is_bound(chain)


def test_another_version_does_not_replace_the_one_that_followed():
    chain = three("follows the twin ends only with maker")
    sold(chain)
    adopt(chain, "require true", "a", by=MAKER, owner=PLANT, version=2)
    assert is_bound(chain)
    end = op.end_rule("maker/a", "pump")
    assert chain.outcome(end, by=[PLANT]) == "PARTY_MISSING"
    assert chain.outcome(end, by=[PLANT, MAKER]) == "COMMITTED"
    assert binding_rules(chain.state, load_twin(chain.state, "pump")) == ["maker/a@2"]


@pytest.mark.parametrize(
    ("ending", "first"),
    [
        (op.disable_rule("maker/a"), [UTILITY]),
        (op.accept_rule("maker/a", 2), [UTILITY]),
        (op.disable_rule("maker/a", everywhere=True), [MAKER]),
        (op.transfer_twin("pump", "maker"), [UTILITY, MAKER]),
    ],
)
def test_whatever_ends_a_rule_needs_its_party(ending, first):
    chain = three("ends only with plant")
    chain.submit(op.add_rule(definition("require true", "a", 'model "Other"'), 2), by=[MAKER])
    operator = admitted(chain, "plant/operator", Role.OPERATOR)
    assert chain.outcome(ending, by=[*first, operator]) == "PARTY_MISSING"
    assert detail(chain).endswith("which needs plant")
    assert chain.outcome(ending, by=[*first, PLANT]) == "COMMITTED"
    assert not is_bound(chain)


def test_a_rule_ends_with_the_membership_of_its_party():
    chain = three("ends only with plant")
    passing(chain, RemoveMember("plant"))
    assert not is_bound(chain)
    assert chain.submit(op.disable_rule("maker/a")).committed


def test_a_party_must_be_a_member():
    rule = definition(f"ends only with makr {POSITIVE}")
    assert upgraded().outcome(op.add_rule(rule)) == "MEMBER_NOT_FOUND"


def test_the_owner_can_retire_a_twin_whose_contract_rejects_everything():
    chain = ruled("follows the twin ends only with maker require false", by=MAKER)
    assert chain.outcome(update("pump", set_("x", 1))) == "RULE_VIOLATED"
    assert chain.submit(retire("pump")).committed


def test_a_refused_action_and_a_removed_relationship_raise_an_alarm():
    chain = ruled("follows the twin when go then set stop = true on feeds", by=MAKER)
    chain.submit(create("tank"), relate("pump", "feeds", "tank"), relate("pump", "near", "tank"))
    steps = [
        update("pump", set_("go", True)),
        *[unrelate("pump", it, "tank") for it in ("near", "feeds")],
    ]
    names = [[name for name, _, _ in raised(chain.submit(each))] for each in steps]
    assert names == [["rule-failed"], [], ["rule-unrelated"]]


def test_an_alarm_is_closed_by_one_who_may_raise_it_and_never_in_advance():
    chain = ruled()
    chain.submit(op.raise_event("pump", "leak"), retire("pump"))
    assert chain.outcome(op.close_alarm("pump", "leak", 2), by=[MAKER]) == "ACCESS_DENIED"
    assert chain.outcome(op.close_alarm("pump", "leak", 4)) == "VERSION_MISMATCH"
    assert [str(each) for each in chain.submit(op.close_alarm("pump", "leak", 2)).events] == [
        "ALARM_CLOSED pump, version 4"
    ]
    assert Chain().outcome(op.close_alarm("pump", "leak", 1)) == "PROTOCOL_TOO_OLD"


def test_a_rejected_end_of_a_rule_frees_no_twin_for_the_rest_of_its_block():
    chain = three("follows the twin")
    sold(chain)
    undone = [op.end_rule("maker/a", "pump"), update("pump", set_("y", 1)), NOT_DUE]
    sent = [chain.sign(*each, by=[PLANT]) for each in (undone, [update("pump", set_("x", -1))])]
    assert [each.outcome for each in chain.append(*sent)] == ["RULE_NOT_DUE", "RULE_VIOLATED"]


def test_a_rejected_model_frees_no_subtype_of_its_name_for_the_rest_of_its_block(packs):
    adopt(packs, POSITIVE, scope=f'model "{PACK};1" and subtypes')
    sub = "dtmi:utility:Sub;1"
    undone = [op.register_model(model(sub)), create("pump", model=sub), NOT_DUE]
    bad = [
        op.register_model(model(sub, extends=[f"{PACK};1"])),
        create("b", set_("x", -1), model=sub),
    ]
    results = packs.append(packs.sign(*undone), packs.sign(*bad))
    assert [each.outcome for each in results] == ["RULE_NOT_DUE", "RULE_VIOLATED"]


FAILED = ("rule-failed", None, "maker/a@1")


@pytest.mark.parametrize("condition", ["cycles < before.cycles", "cycles < 10"])
def test_an_effect_that_a_when_with_terms_would_have_fired_for_raises_an_alarm(condition):
    chain = ruled(f"follows the twin when {condition} then raise fraud", by=MAKER)
    chain.submit(update("pump", set_("cycles", 900)))
    adopt(chain, "when has(wish) then set cycles = wish", "own")
    assert raised(chain.submit(update("pump", set_("wish", 5)))) == [FAILED]


def test_a_requirement_with_terms_that_is_broken_already_excuses_no_effect():
    chain = ruled("follows the twin require cycles >= before.cycles && related(feeds).ok", by=MAKER)
    tank = [create("tank", set_("ok", True)), put_rule("tank", "member:maker", Permission.READ)]
    chain.submit(*tank, relate("pump", "feeds", "tank"), update("pump", set_("cycles", 900)))
    adopt(chain, "when !ok then set cycles = 0 on back", "own", 'twin "tank"')
    result = chain.submit(relate("tank", "back", "pump"), update("tank", set_("ok", False)))
    assert fired(result) == ["utility/own@1 tank RULE_VIOLATED"]


def test_a_derived_property_with_terms_is_not_overridden_without_an_alarm():
    chain = ruled("follows the twin derive worn = cycles > 100", by=MAKER)
    chain.submit(put_rule("pump", "member:maker", Permission.WRITE))
    assert raised(chain.submit(update("pump", set_("cycles", 900)))) == []
    adopt(chain, "derive worn = false", "zz")
    assert raised(chain.submit(update("pump", set_("cycles", 901)))) == [FAILED]


def test_a_buyer_answers_for_the_relationships_that_it_bought_and_for_no_later_one():
    chain = three("follows the twin")
    adopt(chain, "follows the twin when go then raise seen(related(feeds).x)", "b", by=MAKER)
    shared = [put_rule(it, "member:maker", Permission.READ) for it in ("tank", "safe")]
    chain.submit(create("tank", set_("x", 1)), shared[0], relate("pump", "feeds", "tank"))
    chain.submit(create("safe", set_("x", 4711)), shared[1], by=[PLANT])
    chain.submit(op.transfer_twin("tank", "plant"), by=[UTILITY, PLANT])
    chain.submit(put_rule("pump", "member:utility", Permission.RELATE))
    sold(chain, ["maker/a@1", "maker/b@1"])

    def seen():
        chain.submit(update("pump", set_("go", False)), by=[PLANT])
        return raised(chain.submit(update("pump", set_("go", True)), by=[PLANT]))

    assert seen() == [("seen", None, 1)]
    assert chain.submit(
        unrelate("pump", "feeds", "tank"), relate("pump", "feeds", "safe")
    ).committed
    assert seen() == [("rule-failed", None, "maker/b@1")]


def test_the_owner_cannot_close_the_alarm_of_a_rule_without_its_party():
    chain = three("ends only with maker")
    chain.submit(op.raise_event("pump", "rule-failed"))
    close = op.close_alarm("pump", "rule-failed", 2)
    assert [chain.outcome(close), chain.outcome(close, by=[UTILITY, MAKER])] == [
        "PARTY_MISSING",
        "COMMITTED",
    ]
