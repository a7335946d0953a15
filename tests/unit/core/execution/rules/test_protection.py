"""A contract cannot be undone by one side, and a vote frees the sign-offs of a removed member."""

from collections import Counter

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, MemoryState
from tests.support.execution.contract_traffic import ContractTraffic, with_contracts
from tests.support.execution.contracts import MINUTE_US, PAST_US, detail, samples
from tests.support.execution.protocol_2 import (
    admitted,
    approving,
    asked,
    correcting,
    genesis_of_format_2,
    upgraded,
)
from tests.support.execution.protocol_3 import THEM, US, after, bind, root_of, segment, slots
from tests.support.execution.ruling import adopted, definition, fired, reported
from tests.support.execution.transactions import passing, proposing
from tests.support.lengths import seeds
from tests.support.reference.comparison import Both, append
from twinledger.client import operations as op
from twinledger.client.plans.consequences.rule_rights import missing_on_twin
from twinledger.client.rule_text import InvalidRule, check_rule, parse_rule
from twinledger.core.consortium.governance.changes import ReleaseSignOffs, RemoveMember
from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import Overlay
from twinledger.core.queries.approval_parties import needed_parties
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.fleets import load_access
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.rules.printing import print_rule
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.core.twins.state_kinds import kind_of
from twinledger.core.twins.visibility import Visibility
from twinledger.v1.operation_pb2 import Operation

BOTH = [UTILITY, MAKER]
ALL = "protects readings, settings, results, alarms"
BODY = "when telemetry.flow > box.limit then raise warm set lab.quality = 'held'"
CONTRACT = f"follows the twin ends only with maker {ALL} writes without a grant {BODY}"
WARM = samples(flow={0: 9.0})
MODEL = Operation(register_model={"model": {"id": "dtmi:utility:Pump;1", "dtdl_version": 3}})


def bound(body=CONTRACT, *earlier, chain=None):
    """A chain on which the utility's pump has a limit of 8, and is bound by the maker's rule."""
    chain = after(op.update_twin("pump", set={"box/limit": 8}), *earlier, chain=chain or Both())
    rule = definition(body, scope='model "Pump"')
    accept = op.accept_rule("maker/rule", 1, grant_writes=rule.second.writes_without_grant)
    assert chain.submit(op.add_rule(rule, 1), by=[MAKER]).committed
    assert chain.submit(accept).committed
    return chain


def to_ask(chain, *changes):
    asker = Visibility(chain.state, find_identity(chain.state, UTILITY.identity), chain.now_us)
    return needed_parties(asker, changes)[0]


def update(**change):
    return [op.update_twin("pump", **change)]


def sign_off(permission, path="", parties=(US,)):
    return op.put_sign_off("pump", op.sign_off(len(parties), parties, [permission], path=path))


WAYS_IN = {
    "a correction": correcting("pump", "flow", [(PAST_US, 9.0)], SampleChange(PAST_US, 9.0, 4.0)),
    "a withdrawal": correcting(
        "pump", "flow", [(PAST_US, 9.0)], SampleChange(PAST_US, 9.0, None, True)
    ),
    "a second sample of the same time": [samples(flow={0: 4.0})],
    "an earlier sample": [samples(start_us=PAST_US - MINUTE_US, flow={0: 4.0})],
    "overwriting": update(set={"lab/quality": "fine"}),
    "deleting": update(delete=["lab/quality"]),
    "another limit": update(set={"box/limit": 30}),
    "an increment": update(increment={"box/limit": 30}),
    "no limit": update(delete=["box/limit"]),
    "closing": [op.close_alarm("pump", "warm", 3)],
    "a sign-off for writing": [sign_off(Permission.WRITE, "reported/lab")],
    "a sign-off for administering": [sign_off(Permission.ADMINISTER)],
}


@pytest.mark.parametrize("changes", WAYS_IN.values(), ids=WAYS_IN)
def test_each_way_to_undo_a_contract_needs_its_parties_and_asks_them(changes):
    chain = bound()
    assert fired(chain.submit(WARM)) == ["maker/rule@1 pump"]
    assert chain.outcome(*changes) == "PARTY_MISSING"
    assert detail(chain).startswith("maker/rule@1 protects ")
    assert to_ask(chain, changes[-1]) == ["member:maker:admin"]
    assert chain.submit(*changes, by=BOTH).committed


@pytest.mark.parametrize("changes", WAYS_IN.values(), ids=WAYS_IN)
def test_a_rule_without_those_lines_protects_nothing(changes):
    grant = op.put_rule("pump", op.rule(THEM, [Permission.WRITE]))
    chain = bound(f"ends only with maker {BODY}", grant, chain=Chain())
    assert chain.submit(WARM).committed
    assert chain.submit(*changes).committed


def test_what_the_rule_has_not_set_and_what_it_does_not_name_stays_free():
    chain = bound()
    free = [*update(set={"lab/quality": "new", "x": 1}), samples(flow={0: 1.0, 1: 2.0}, y={0: 1})]
    assert chain.submit(*free, samples(y={0: 2}), op.close_alarm("pump", "other", 1)).committed


@pytest.mark.parametrize(
    "change",
    [
        *update(set={"lab": {"quality": "fine"}}),
        *update(set={"lab/quality/x": 1}),
        op.put_content("pump", "reported/lab/quality", bytes(32), [US]),
        Operation(migrate_twin={"twin_id": "pump", "model": "dtmi:utility:Pump;1"}),
    ],
)
def test_nobody_takes_the_place_of_a_result_before_the_rule_fires(change):
    assert bound(CONTRACT, MODEL).outcome(change) == "PARTY_MISSING"


def test_a_map_that_holds_a_setting_is_protected_whole():
    chain = bound(CONTRACT, *update(delete=["box/limit"]), *update(set={"box": {"limit": 8}}))
    assert chain.outcome(*update(set={"box": {"limit": 30}})) == "PARTY_MISSING"
    assert chain.outcome(*update(delete=["box"])) == "PARTY_MISSING"


@pytest.mark.parametrize(
    "body", ["derive lab.quality = 'fine'", "when x == 1 then set lab.quality = 'fine'"]
)
def test_another_rule_cannot_undo_it_even_if_it_names_the_same_parties(body):
    chain = bound()
    chain.submit(WARM)
    own = definition(f"ends only with maker {body}", "undo", 'model "Pump"')
    assert chain.submit(*adopted(own)).committed
    assert "utility/undo@1 pump PARTY_MISSING" in fired(chain.submit(*update(set={"x": 1})))
    assert reported(chain, "pump")["lab/quality"] == "held"


def test_another_version_of_the_same_rule_cannot_undo_it_from_a_related_twin():
    chain = bound(CONTRACT, op.put_rule("pump", op.rule(THEM, [Permission.READ, Permission.WRITE])))
    chain.submit(WARM)
    body = "when go == true then set lab.quality = 'fine' on each covers"
    lever = [op.create_twin("lever"), op.relate("lever", "covers", "pump")]
    lever += adopted(definition(body, scope='twin "lever"'), "maker", 2)
    assert chain.submit(*lever, by=[MAKER]).committed
    firings = fired(chain.submit(op.update_twin("lever", set={"go": True}), by=[MAKER]))
    assert any("PARTY_MISSING" in each for each in firings)
    assert reported(chain, "pump")["lab/quality"] == "held"


def test_an_approval_waits_for_the_parties_and_then_frees_the_property():
    chain = bound()
    chain.submit(WARM)
    approval = asked(chain, *update(set={"lab/quality": "fine"}))
    approving(chain, approval, admitted(chain, "maker/op", Role.OPERATOR))
    assert reported(chain, "pump")["lab/quality"] == "held"
    approving(chain, asked(chain, *update(set={"lab/quality": "fine"})), MAKER)
    assert reported(chain, "pump")["lab/quality"] == "fine"
    assert chain.submit(*update(set={"lab/quality": "used"})).committed


def test_a_recent_sample_locks_no_logger_of_a_party_out():
    chain = bound(CONTRACT, op.put_rule("pump", op.rule(THEM, [Permission.WRITE])))
    logger, own = (admitted(chain, f"{it}/logger", Role.DEVICE) for it in ("maker", "utility"))
    assert chain.submit(samples(flow={90: 4.0})).committed
    assert chain.outcome(WARM, by=[own]) == "PARTY_MISSING"
    assert chain.submit(WARM, by=[logger]).committed


def test_private_readings_are_neither_corrected_nor_erased_by_one_side():
    chain = bound(CONTRACT, bind(US, THEM, series="a"), bind(US, THEM), bind(US, THEM, series="z"))
    (first,), (last,) = slots(chain, series="a"), slots(chain, series="z")
    assert chain.submit(segment(chain)).committed
    assert chain.submit(segment(chain, corrects=True, root=root_of(last, last))).committed
    around = segment(chain, corrects=True, root=root_of(first, last))
    for change in (segment(chain, corrects=True), around, op.erase_series("pump", ["flow"])):
        assert chain.outcome(change) == "PARTY_MISSING"
        assert chain.submit(change, by=BOTH).committed


def test_the_grant_is_the_rules_alone_and_no_revocation_stops_it():
    revoke = op.rule("everyone", [Permission.WRITE], effect=Effect.REVOKE, path="reported/lab")
    chain = bound(CONTRACT, op.put_rule("pump", revoke))
    assert chain.outcome(*update(set={"lab/quality": "x"}), by=[MAKER]) == "ACCESS_DENIED"
    assert fired(chain.submit(WARM)) == ["maker/rule@1 pump"]
    assert reported(chain, "pump")["lab/quality"] == "held"


@pytest.mark.parametrize("permission", [Permission.WRITE, Permission.ADMINISTER])
def test_no_owner_gets_around_a_sign_off_by_accepting_a_rule(permission):
    chain = bound(CONTRACT, sign_off(permission, "reported/lab", (US, THEM)))
    assert fired(chain.submit(WARM))[0] == "maker/rule@1 pump ACCESS_DENIED"


def test_whoever_accepts_or_buys_must_grant_the_writes():
    chain = bound()
    assert chain.outcome(op.accept_rule("maker/rule", 1), by=[MAKER]) == "WRITES_NOT_GRANTED"
    sales = [
        op.transfer_twin("pump", "maker", rules=["maker/rule@1"], grant_writes=it)
        for it in (False, True)
    ]
    assert [chain.outcome(it, by=BOTH) for it in sales] == ["WRITES_NOT_GRANTED", "COMMITTED"]


def test_none_of_it_is_known_to_protocol_2():
    chain = upgraded()
    added = chain.outcome(op.add_rule(definition(CONTRACT), 1))
    assert added == chain.outcome(op.accept_rule("utility/x", 1, grant_writes=True)) != "COMMITTED"
    assert chain.append(proposing(chain, ReleaseSignOffs("gone")))[0].outcome == added


def test_the_text_is_printed_as_it_is_read():
    rule = definition(CONTRACT)
    assert f"\n{ALL}\nwrites without a grant\n" in print_rule(rule)
    assert parse_rule(print_rule(rule)) == rule


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("protects alarms when x then raise a", 'add "ends only with'),
        ("ends only with a protects all when x then raise a", "readings, settings, results or"),
        ("ends only with a protects readings require related(b).telemetry.x", "related by b"),
        ("ends only with a protects settings require related(b).x", "related by b"),
        ("ends only with a protects results when x then set y = 1 on b", "related by b"),
        ("writes without a grant when x then raise a", "sets no property"),
        ("edition 1 writes without a grant derive x = 1", "edition 1 has no"),
        ("when x then raise a protects alarms", "write it after the model"),
    ],
)
def test_a_line_that_cannot_hold_is_refused(body, words):
    with pytest.raises(InvalidRule) as refusal:
        definition(body)
    assert words in refusal.value.problems[0].message


def test_the_check_names_a_limit_that_one_side_could_still_change():
    checked = check_rule(f'rule a for model "M" ends only with a protects readings {BODY}')
    assert any("can still change reported.box.limit" in it.message for it in checked.warnings)


@pytest.mark.parametrize(
    ("earlier", "lacks"),
    [
        (op.put_rule("pump", op.rule("everyone", [Permission.WRITE], effect=Effect.REVOKE)), []),
        (sign_off(Permission.WRITE), [("reported/lab/quality", True)]),
        (sign_off(Permission.ADMINISTER), [("reported/lab/quality", False)]),
    ],
)
def test_a_client_warns_of_a_granted_write_only_if_a_sign_off_stops_it(earlier, lacks):
    chain = after(earlier)
    access = load_access(chain.state, load_twin(chain.state, "pump"), chain.now_us)
    missing = missing_on_twin("maker/rule@1", definition(CONTRACT), "pump", {}, lambda _: access)
    assert [(each.path, each.sign_off) for each in missing] == lacks


def without_gone(chain):
    passing(chain, RemoveMember("gone"))
    return chain


def three_members():
    return Both(genesis=genesis_of_format_2(names=("utility", "maker", "gone")))


def test_a_vote_lets_the_remaining_parties_lift_a_sign_off_and_nothing_more():
    both = [Permission.WRITE, Permission.ADMINISTER]
    guard = op.put_sign_off("pump", op.sign_off(3, [US, THEM, "identity:gone/admin"], both))
    chain, lift = after(guard, chain=three_members()), op.delete_sign_off("pump")
    assert chain.append(proposing(chain, ReleaseSignOffs("gone")))[0].outcome == "BAD_PROPOSAL"
    without_gone(chain)
    assert chain.outcome(lift, by=BOTH) == "SIGN_OFF_MISSING"
    assert "gone was removed, so a vote" in detail(chain)
    assert chain.append(proposing(chain, ReleaseSignOffs("x")))[0].outcome == "MEMBER_NOT_FOUND"
    passing(chain, ReleaseSignOffs("gone"))
    assert chain.append(proposing(chain, ReleaseSignOffs("gone")))[0].outcome == "NO_CHANGE"
    assert chain.outcome(*update(set={"x": 1}), by=BOTH) == "SIGN_OFF_MISSING"
    assert chain.outcome(lift) == "SIGN_OFF_MISSING"
    assert to_ask(chain, lift) == [THEM]
    assert chain.submit(lift, by=BOTH).committed
    assert chain.submit(*update(set={"x": 1})).committed


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(2, 24))
def test_both_implementations_agree_and_tallies_follow_from_the_records(seed):
    chain, counted = without_gone(with_contracts(three_members())), Counter()
    traffic = ContractTraffic(chain, seed)
    for _ in range(60):
        counted += append(chain, traffic.block(5))
    assert counted.keys() >= {"PARTY_MISSING", "RULE_FIRED"}
    recounted = Overlay(MemoryState())
    for key, raw in chain.state.scan(b""):
        if count := kind_of(key, Code.INTERNAL).count:
            count(recounted, key, raw)
    assert +Counter(recounted.tallies) == +Counter(chain.state.tallies)
