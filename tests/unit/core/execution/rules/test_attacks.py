"""Nobody gets around a rule, or does through one what it may not do itself."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.execution.ruling import MODEL, adopt, definition, fired, reported
from tests.support.ledger.wire import create, put_rule, relate, retire, set_, unrelate, update
from tests.support.reference.comparison import Both
from tests.support.twins.build import model, prop
from twinledger.client.operations import accept_rule, add_rule, register_model
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.reading import twins

LOW, HIGH = update("pump", set_("x", -1)), update("pump", set_("x", 1))
ORDERING = definition('when x < 0 then create "Order" related by concerns')
READ, WRITE, RELATE = Permission.READ, Permission.WRITE, Permission.RELATE


@pytest.fixture
def chain() -> Chain:
    chain = Both()  # the second implementation must agree on each of these too
    chain.submit(create("pump", set_("x", 1), model=MODEL))
    return chain


@pytest.mark.parametrize(
    ("offered_to", "outcome"),
    [
        (["maker", "utility"], "COMMITTED"),
        (["utility", "maker"], "INVALID_RULE"),
        (["maker", "maker"], "INVALID_RULE"),
        (["maker"] * 100, "INVALID_RULE"),
        (["ghost"], "MEMBER_NOT_FOUND"),
        (["é\n" * 500], "MEMBER_NOT_FOUND"),
    ],
)
def test_an_offer_names_distinct_members_in_order(chain: Chain, offered_to, outcome):
    add = add_rule(ORDERING)
    add.add_rule.offered_to.extend(offered_to)
    assert chain.outcome(add) == outcome


def test_a_rule_that_everybody_may_accept_cannot_seem_to_be_for_some(chain: Chain):
    assert chain.outcome(add_rule(definition("require true"), offer_to=["maker"])) == "INVALID_RULE"


def test_nobody_is_given_twins_by_a_member_to_which_it_has_not_offered_its_rule(chain: Chain):
    first, second, third = (accept_rule("utility/rule", number) for number in (1, 2, 3))
    offers = add_rule(ORDERING, 2, offer_to=["utility"]), add_rule(ORDERING, 3, offer_to=["maker"])
    assert chain.submit(add_rule(ORDERING), *offers, first).committed
    bait = create("bait", set_("x", 1), model=MODEL), put_rule("bait", "member:utility", READ)
    assert chain.outcome(*bait, by=[MAKER]) == "COMMITTED"
    assert chain.outcome(first, by=[MAKER]) == "RULE_NOT_OFFERED"
    assert chain.outcome(second, by=[MAKER, UTILITY]) == "RULE_NOT_OFFERED"
    assert chain.outcome(third, by=[MAKER]) == "COMMITTED"
    chain.submit(update("bait", set_("x", -1)), by=[MAKER])
    assert [twin.owner for twin in twins(chain.state, "rule-")] == ["utility"]


def test_a_third_party_cannot_aim_a_rule_by_changing_a_relationship(chain: Chain):
    adopt(chain, "when x < 0 then set open = true on feeds")
    chain.submit(create("valve"), put_rule("pump", "member:maker", WRITE, RELATE))
    aimed = chain.submit(relate("pump", "feeds", "valve"), LOW, by=[MAKER])
    assert fired(aimed) == ["utility/rule@1 pump ACCESS_DENIED"]
    assert reported(chain, "valve") == {}
    chain.submit(unrelate("pump", "feeds", "valve"), relate("pump", "feeds", "valve"), HIGH)
    assert fired(chain.submit(LOW, by=[MAKER])) == ["utility/rule@1 pump"]


def test_a_derived_value_that_is_refused_leaves_no_old_one_to_meet_a_requirement(chain: Chain):
    typed = "dtmi:utility:Tank;1"
    chain.submit(register_model(model(typed, prop("level", "long"), prop("litres", "integer"))))
    adopt(chain, "derive litres = level * 10", "litres", f'model "{typed}"')
    adopt(chain, "require litres < 20", "limit", f'model "{typed}"')
    assert chain.outcome(create("tank", set_("level", 1), model=typed)) == "COMMITTED"
    assert chain.outcome(update("tank", set_("level", 10**9))) == "RULE_VIOLATED"


def test_retiring_a_twin_does_not_hide_its_last_change_from_rules(chain: Chain):
    adopt(chain, "require x > 0", "positive")
    assert chain.outcome(LOW, retire("pump")) == "RULE_VIOLATED"
    adopt(chain, "derive y = x * 2")
    assert chain.outcome(update("pump", set_("y", 666)), retire("pump")) == "TWIN_RETIRED"
    assert chain.outcome(update("pump", set_("y", 2)), retire("pump")) == "COMMITTED"


def test_costly_rules_on_another_members_twin_refuse_a_firing_but_not_its_cause(chain: Chain):
    theirs = create("theirs", set_("items", [0] * 100)), put_rule("theirs", "member:utility", WRITE)
    chain.submit(*theirs, by=[MAKER])
    chain.submit(relate("pump", "insurer", "theirs"))
    adopt(chain, "when x < 0 then set claim = x on insurer")
    costly = "require items.all(a, items.all(b, a == b))"
    adopt(chain, costly, "veto", 'twin "theirs"', by=MAKER, owner=MAKER)
    assert fired(chain.submit(LOW)) == ["utility/rule@1 pump RULE_ERROR"]


def test_a_map_that_is_written_in_parts_does_not_pass_for_missing(chain: Chain):
    parts = update("pump", set_("motor/speed", 99))
    adopt(chain, "require !has(reported.motor) || motor.speed < 10")
    assert chain.outcome(parts) == "RULE_VIOLATED"
    adopt(chain, "when motor.exists(key, motor[key] > 10) then raise fast", version=2)
    assert fired(chain.submit(parts)) == ["utility/rule@2 pump RULE_ERROR"]
