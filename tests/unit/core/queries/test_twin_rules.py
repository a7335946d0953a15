"""The rules that are foreseen for a twin, and the parties to ask, are those of execution."""

import pytest

from tests.support.consortium.governed import join_of
from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.execution.protocol_2 import admitted, upgraded
from tests.support.execution.ruling import adopt
from tests.support.execution.transactions import passing
from tests.support.ledger.wire import create, migrate
from tests.support.twins.build import model
from twinledger.client import operations as op
from twinledger.client.records.rules import versions_of
from twinledger.core.consortium.governance.changes import AdmitMember, RemoveMember
from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.roles import Role
from twinledger.core.queries.approval_outlook import changed_bindings
from twinledger.core.queries.approval_parties import needed_parties
from twinledger.core.queries.twin_rules import bindings, moves_of
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.rules.binding import binding_rules, load_followed
from twinledger.core.twins.visibility import Visibility

PLANT = signer("plant/admin")
OLD, NEW = "dtmi:utility:Pump;1", "dtmi:utility:Pump;2"
TERMS = {
    "first": "",
    "loose": "edition 2",
    "follows": "follows the twin",
    "party": "ends only with maker",
    "shared": "ends only with maker",
}


@pytest.fixture
def chain() -> Chain:
    """The maker's rules bind the utility's pump. The plant has accepted one of them too."""
    chain = upgraded()
    passing(chain, AdmitMember(join_of("plant", 5000)))
    models = [op.register_model(model(each)) for each in (OLD, NEW)]
    assert chain.submit(*models, create("pump", model=OLD)).committed
    for name, terms in TERMS.items():
        adopt(chain, f"{terms} require true", name, f'model "{OLD}"', by=MAKER)
    assert chain.submit(op.accept_rule("maker/shared", 1), by=[PLANT]).committed
    return chain


def parties(chain: Chain, *operations, by="utility/admin") -> tuple[list[str], int]:
    reader = find_identity(chain.state, by)
    return needed_parties(Visibility(chain.state, reader, chain.newest.header.time_us), operations)


SALE = op.transfer_twin("pump", "plant", rules=["maker/follows@1"])
MIGRATION = migrate("pump", NEW)


@pytest.mark.parametrize("moves", [[SALE], [MIGRATION], [SALE, MIGRATION], [MIGRATION, SALE]])
def test_the_rules_after_sales_and_migrations_are_foreseen(chain: Chain, moves):
    foreseen = bindings(chain.state, load_twin(chain.state, "pump"), moves_of("pump", moves))
    assert chain.outcome(*moves, by=[UTILITY, PLANT, MAKER]) == "COMMITTED"
    assert foreseen.versions == binding_rules(chain.state, load_twin(chain.state, "pump"))
    assert foreseen.followed == load_followed(chain.state, "pump")
    assert "maker/follows@1" in foreseen.followed


def test_an_approver_is_told_only_of_the_rules_that_a_sale_ends(chain: Chain):
    ending, starting = changed_bindings(chain.state, load_twin(chain.state, "pump"), [SALE])
    assert (ending, starting) == (["maker/first@1", "maker/loose@1", "maker/party@1"], [])


def test_a_sale_asks_the_buyer_and_the_parties_of_the_rules_that_it_ends(chain: Chain):
    assert parties(chain, SALE) == (["member:plant:admin", "member:maker:admin"], 2)
    admitted(chain, "plant/dana", Role.DELEGATE)
    assert chain.submit(op.accept_rule("maker/party", 1), by=[PLANT]).committed
    assert parties(chain, SALE) == (["member:plant:admin", "member:plant:delegate"], 1)


def test_only_the_end_of_a_rule_with_parties_asks_them(chain: Chain):
    maker = (["member:maker:admin"], 1)
    assert parties(chain, op.disable_rule("maker/party")) == maker
    assert parties(chain, op.accept_rule("maker/party", 2)) == maker
    assert parties(chain, op.accept_rule("maker/party", 1)) == ([], 0)
    assert parties(chain, op.disable_rule("maker/follows")) == ([], 0)
    assert chain.outcome(MIGRATION) == "COMMITTED"
    assert parties(chain, op.end_rule("maker/party", "pump")) == maker
    assert parties(chain, op.end_rule("maker/party", "pump"), by="maker/admin") == (
        ["member:utility:admin"],
        1,
    )


def test_closing_an_alarm_asks_the_owner_and_a_trigger_asks_nobody(chain: Chain):
    closing = op.close_alarm("pump", "hot", 1)
    assert parties(chain, closing, by="maker/admin") == (["member:utility"], 1)
    assert parties(chain, op.trigger_rule("maker/party", "pump")) == ([], 0)


def test_a_rule_whose_parties_have_all_left_reads_as_ended(chain: Chain):
    adopt(chain, "ends only with plant require true", "orphan", f'model "{OLD}"')
    passing(chain, RemoveMember("plant"))
    (record,) = versions_of("utility/orphan", dict(chain.state.scan(b"")), 0)
    assert (record.parties_left, record.disabled, record.accepted_by) == (True, True, ())
    assert parties(chain, op.disable_rule("utility/orphan")) == ([], 0)
