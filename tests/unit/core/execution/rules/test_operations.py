"""Adding, accepting and disabling rules: which twins are bound, and from when."""

import pytest

from tests.support.consortium.governed import join_of
from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.execution.ruling import MODEL, adopt, adopted, definition, fired
from tests.support.execution.transactions import passing
from tests.support.ledger.wire import (
    admit,
    create,
    migrate,
    put_rule,
    retire,
    set_,
    transfer,
    update,
)
from tests.support.twins.build import model, prop
from twinledger.client.operations import accept_rule, add_rule, disable_rule, register_model
from twinledger.core.consortium.governance.changes import AdmitMember, RemoveMember
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.operations.rules import ACCEPTED_MAX

POSITIVE = definition("require x > 0")
NEGATIVE_X = update("pump", set_("x", -1))


@pytest.fixture
def chain() -> Chain:
    chain = Chain()
    chain.submit(create("pump", set_("x", 1), model=MODEL))
    return chain


def test_a_rule_binds_only_the_twins_of_members_that_accepted_it(chain: Chain):
    assert chain.submit(add_rule(POSITIVE), accept_rule("maker/rule", 1), by=[MAKER]).committed
    assert chain.outcome(NEGATIVE_X) == "COMMITTED"
    assert chain.outcome(accept_rule("maker/rule", 1)) == "COMMITTED"
    assert chain.outcome(NEGATIVE_X) == "RULE_VIOLATED"
    assert chain.outcome(create("other", set_("x", -1), model="Other")) == "COMMITTED"


def test_only_an_admin_of_the_first_authors_member_adds_accepts_and_disables(chain: Chain):
    operator = signer("utility/op")
    chain.submit(admit(operator.identity, operator.key.public_key, Role.OPERATOR))
    for operation in (*adopted(POSITIVE), disable_rule("utility/rule")):
        assert chain.outcome(operation, by=[operator, MAKER]) == "ACCESS_DENIED"
        assert chain.outcome(operation, by=[operator, UTILITY]) == "COMMITTED"


def test_a_new_version_binds_when_it_is_accepted_and_replaces_one_of_another_scope(chain: Chain):
    adopt(chain, "require x > 0")
    chain.submit(add_rule(definition("require x > 5", scope='twin "tank"'), 2))
    assert chain.outcome(NEGATIVE_X) == "RULE_VIOLATED"
    chain.submit(accept_rule("utility/rule", 2))
    assert chain.outcome(NEGATIVE_X) == "COMMITTED"
    assert chain.outcome(create("tank", set_("x", 1))) == "RULE_VIOLATED"
    assert [key for key, _ in chain.state.scan(b"accepted/")] == [b"accepted/utility/twin/tank"]


def test_disabling_everywhere_ends_the_versions_so_far_and_is_for_the_rules_member(chain: Chain):
    adopt(chain, "require x > 0", by=MAKER)
    everywhere = disable_rule("maker/rule", everywhere=True)
    assert chain.outcome(everywhere) == "ACCESS_DENIED"
    assert chain.outcome(NEGATIVE_X) == "RULE_VIOLATED"
    assert chain.outcome(everywhere, by=[MAKER]) == "COMMITTED"
    chain.submit(add_rule(POSITIVE, 2), by=[MAKER])
    assert chain.outcome(NEGATIVE_X) == "COMMITTED"
    assert chain.outcome(accept_rule("maker/rule", 1)) == "RULE_WITHDRAWN"
    assert chain.outcome(accept_rule("maker/rule", 2), NEGATIVE_X) == "RULE_VIOLATED"


def test_an_owner_can_always_disable_a_rule_that_refuses_everything(chain: Chain):
    adopt(chain, "require false", by=MAKER)
    assert chain.outcome(NEGATIVE_X, disable_rule("maker/rule")) == "COMMITTED"
    assert not [*chain.state.scan(b"accepted/"), *chain.state.scan(b"acceptance/")]


def test_within_a_block_a_rule_operation_counts_at_once_unless_it_is_rejected(chain: Chain):
    chain.submit(add_rule(POSITIVE))
    accept, disable = accept_rule("utility/rule", 1), disable_rule("utility/rule")
    other = adopted(definition("require x != -2", "other"))
    story = [
        ([NEGATIVE_X], "COMMITTED"),
        ([NEGATIVE_X, accept], "RULE_VIOLATED"),
        ([NEGATIVE_X], "COMMITTED"),
        ([accept], "COMMITTED"),
        ([NEGATIVE_X], "RULE_VIOLATED"),
        ([disable, *other, update("pump", set_("x", -2))], "RULE_VIOLATED"),
        ([NEGATIVE_X], "RULE_VIOLATED"),
        ([disable, NEGATIVE_X], "COMMITTED"),
    ]
    results = chain.append(*[chain.sign(*operations) for operations, _ in story])
    assert [each.outcome for each in results] == [outcome for _, outcome in story]


def test_a_transferred_twin_is_bound_by_the_rules_of_its_new_owner(chain: Chain):
    adopt(chain, "require x > 0")
    adopt(chain, "require x != 2", "own", 'twin "pump"')
    adopt(chain, "require x < 9", by=MAKER, owner=MAKER)
    assert chain.submit(transfer("pump", "maker"), by=[UTILITY, MAKER]).committed
    outcomes = [chain.outcome(update("pump", set_("x", x)), by=[MAKER]) for x in (-1, 2, 9)]
    assert outcomes == ["COMMITTED", "COMMITTED", "RULE_VIOLATED"]


def test_a_migrated_twin_is_bound_by_the_rules_of_its_new_model_at_once(chain: Chain):
    new = "dtmi:utility:Machine;1"
    chain.submit(register_model(model(new, prop("x", "long"))))
    adopt(chain, "require x > 0", "old")
    adopt(chain, "require x < 0", "new", f'model "{new}"')
    assert chain.outcome(migrate("pump", new, properties=["reported/x"])) == "RULE_VIOLATED"
    assert chain.submit(migrate("pump", new, set_("x", -1), properties=["reported/x"])).committed


def test_a_rule_for_a_model_that_is_not_registered_is_refused(chain: Chain):
    rule = definition("require true", scope='model "dtmi:utility:Ghost;1"')
    assert chain.outcome(add_rule(rule)) == "MODEL_NOT_FOUND"


def test_no_rule_acts_on_a_twin_that_the_transaction_retires(chain: Chain):
    adopt(chain, "when x < 0 then raise low")
    assert fired(chain.submit(NEGATIVE_X, retire("pump"))) == ["utility/rule@1 pump TWIN_RETIRED"]


def test_a_removed_members_twins_are_bound_by_no_rule(chain: Chain):
    plant = signer("plant/admin")
    passing(chain, AdmitMember(join_of("plant", 5000)))
    shared = put_rule("left", "member:utility", Permission.WRITE)
    chain.submit(create("left", model=MODEL), shared, by=[plant])
    adopt(chain, "require false", owner=plant)
    assert chain.outcome(update("left", set_("x", 1))) == "RULE_VIOLATED"
    passing(chain, RemoveMember(MemberName("plant")))
    assert chain.outcome(update("left", set_("x", 1))) == "COMMITTED"


def test_the_rules_of_a_removed_member_do_nothing(chain: Chain):
    passing(chain, AdmitMember(join_of("plant", 5000)))
    adopt(chain, "require false", by=signer("plant/admin"))
    assert chain.outcome(NEGATIVE_X) == "RULE_VIOLATED"
    passing(chain, RemoveMember(MemberName("plant")))
    assert chain.outcome(NEGATIVE_X) == "COMMITTED"


def test_a_full_scope_still_takes_a_new_version_of_one_of_its_rules(chain: Chain):
    rules = [definition("require true", f"r{number}") for number in range(ACCEPTED_MAX + 1)]
    assert chain.submit(*[each for rule in rules[1:] for each in adopted(rule)]).committed
    assert chain.outcome(*adopted(rules[0])) == "TOO_MANY_ACCEPTED"
    assert chain.outcome(*adopted(rules[1], version=2)) == "COMMITTED"
