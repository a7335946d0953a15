"""Fleet rules: which twins they cover, how they mix with a policy, and their bounds."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.execution.protocol_2 import admitted, upgraded
from tests.support.execution.ruling import adopted, definition
from tests.support.twins.build import model, prop
from twinledger.client import Effect, Permission, Role, operations
from twinledger.core.consortium.identities import find_identity
from twinledger.core.twins.fleets import MODELS_MAX, fleet_rules, load_access, load_fleet
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.visibility import Visibility

PACK, LATER, SUBTYPE = "dtmi:utility:Pack;1", "dtmi:utility:Pack;2", "dtmi:utility:Big;1"
GRANT = operations.rule("member:maker", [Permission.WRITE, Permission.READ], path="reported/soh")
REVOKE = operations.rule("member:maker", [Permission.WRITE], path="reported", effect=Effect.REVOKE)


@pytest.fixture
def chain() -> Chain:
    chain = upgraded()
    models = [model(each, prop("soh", "double")) for each in (PACK, LATER, "dtmi:utility:Car;1")]
    chain.submit(*map(operations.register_model, [*models, model(SUBTYPE, extends=[PACK])]))
    chain.submit(operations.create_twin("pack", model=PACK, set={"soh": 90}))
    assert chain.outcome(operations.put_fleet_rule(PACK, GRANT)) == "COMMITTED"
    return chain


def maker_writes(chain: Chain, twin_id: str = "pack") -> bool:
    outcome = chain.outcome(operations.update_twin(twin_id, set={"soh": 87}), by=[MAKER])
    assert outcome in ("COMMITTED", "ACCESS_DENIED")
    return outcome == "COMMITTED"


@pytest.mark.parametrize(
    ("model_id", "is_covered"),
    [
        (PACK, True),
        (LATER, True),
        (SUBTYPE, True),
        ("dtmi:utility:Car;1", False),
        ("Pack", False),
        ("", False),
    ],
)
def test_a_fleet_rule_covers_future_twins_of_all_versions_and_subtypes(chain, model_id, is_covered):
    chain.submit(operations.create_twin("new", model=model_id))
    assert maker_writes(chain, "new") == is_covered


def test_a_dropped_rule_ends_at_once_and_leaves_no_record(chain):
    drop = operations.delete_fleet_rule("dtmi:utility:Pack", "member:maker", path="reported/soh")
    assert (maker_writes(chain), chain.outcome(drop), maker_writes(chain)) == (
        True,
        "COMMITTED",
        False,
    )
    assert (chain.state.get(b"fleet/utility"), chain.state.tally(b"fleet/utility")) == (None, 0)
    assert chain.outcome(drop) == "NO_SUCH_POLICY_ENTRY"


def test_fleet_rules_are_those_of_the_present_owner(chain):
    everyone = operations.rule("everyone", [Permission.WRITE])
    chain.submit(operations.put_fleet_rule(PACK, everyone))
    chain.submit(operations.transfer_twin("pack", "maker"), by=[UTILITY, MAKER])
    update = operations.update_twin("pack", set={"soh": 1})
    assert chain.outcome(update) == "ACCESS_DENIED"
    chain.submit(operations.put_fleet_rule(PACK, everyone), by=[MAKER])
    assert chain.outcome(update) == "COMMITTED"


def test_the_deepest_rule_decides_whether_it_is_the_fleets_or_the_twins(chain):
    chain.submit(operations.put_rule("pack", REVOKE))
    assert maker_writes(chain)
    exception = operations.rule(
        "member:maker", [Permission.WRITE], path="reported/soh", effect=Effect.REVOKE
    )
    chain.submit(operations.put_rule("pack", exception))
    assert not maker_writes(chain)


def test_changing_a_policy_copies_no_fleet_rule_into_it(chain):
    chain.submit(operations.put_rule("pack", REVOKE))
    policy = load_access(chain.state, load_twin(chain.state, "pack"), 0).policy
    assert [each.path for each in policy.rules] == ["reported"]
    assert [(each.path, each.model) for each in policy.fleet_rules] == [
        ("reported/soh", "dtmi:utility:Pack")
    ]


@pytest.mark.parametrize(("path", "applies"), [("", False), ("reported", False), ("desired", True)])
def test_a_fleet_rule_is_no_way_around_a_sign_off_for_administering(chain, path, applies):
    guard = operations.sign_off(1, ["member:maker"], [Permission.ADMINISTER], path=path)
    chain.submit(operations.put_sign_off("pack", guard))
    assert maker_writes(chain) == applies


def test_a_map_cannot_get_around_a_fleets_revocation(chain):
    closed = operations.rule(
        "everyone", [Permission.WRITE], path="reported/a/b", effect=Effect.REVOKE
    )
    chain.submit(operations.create_twin("loose", model="Loose"))
    chain.submit(operations.put_fleet_rule("Loose", closed))
    assert chain.outcome(operations.update_twin("loose", set={"a": {"b": 1}})) == "GUARDED_PART"


def test_a_fleet_rule_shows_the_twin_and_only_its_path(chain):
    admitted(chain, "maker/op", Role.OPERATOR)
    view = Visibility(chain.state, find_identity(chain.state, "maker/op"), chain.now_us)
    assert (view.knows("pack"), view.reads("pack", "reported/soh")) == (True, True)
    assert not view.reads("pack", "reported/price")


def test_a_partners_rule_reads_by_a_fleet_rule(chain):
    rule = definition("require reported.soh <= 100.0", scope=f'model "{PACK}"')
    add, accept = adopted(rule, "maker")
    assert (chain.outcome(add, by=[MAKER]), chain.outcome(accept)) == ("COMMITTED", "COMMITTED")
    outcomes = [chain.outcome(operations.update_twin("pack", set={"soh": n})) for n in (99, 250)]
    assert outcomes == ["COMMITTED", "RULE_VIOLATED"]


def test_only_an_admin_puts_fleet_rules_and_only_for_registered_models(chain):
    delegate = admitted(chain, "utility/lead", Role.DELEGATE)
    assert chain.outcome(operations.put_fleet_rule(PACK, GRANT), by=[delegate]) == "ACCESS_DENIED"
    assert (
        chain.outcome(operations.put_fleet_rule("dtmi:utility:Pak;1", GRANT)) == "MODEL_NOT_FOUND"
    )


def test_a_members_fleet_rules_are_bounded_and_expired_ones_make_room(chain):
    brief = operations.rule("everyone", [Permission.READ], expires_at=chain.now_us + 5)
    puts = [operations.put_fleet_rule(f"Label {n}", brief) for n in range(MODELS_MAX)]
    assert (chain.outcome(*puts[1:]), chain.outcome(puts[0])) == ("COMMITTED", "POLICY_TOO_LARGE")
    chain.append(time_us=chain.now_us + 5)
    assert chain.outcome(operations.put_fleet_rule("Label", GRANT)) == "COMMITTED"
    models = [each.model for each in fleet_rules(load_fleet(chain.state, "utility"))]
    assert models == ["Label", "dtmi:utility:Pack"]
