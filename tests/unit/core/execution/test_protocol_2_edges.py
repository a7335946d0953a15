"""The exact bounds and rare orders of protocol 2, in both implementations.

Random traffic seldom meets them, and a node that differs there splits the chain.
"""

from dataclasses import replace
from functools import cache

import pytest

from tests.support.consortium.governed import join_of
from tests.support.execution.approval_traffic import record_at
from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain, signer
from tests.support.execution.contracts import raised, ruled, samples
from tests.support.execution.hostile import copied
from tests.support.execution.protocol_2 import admitted, approving, asked, correcting, upgraded
from tests.support.execution.ruling import MODEL, adopt
from tests.support.execution.transactions import passing
from tests.support.ledger.wire import batch, create, migrate, record, relate, set_, update
from tests.support.reference.comparison import Both
from tests.support.twins.build import model, telemetry
from twinledger.client import Permission, Role, Samples
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import AdmitMember, ChangeRules, RemoveMember
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS, HOUR_US
from twinledger.core.twins.series.corrections import SampleChange

T = START_US - 10 * DAY_US
LONG = "when telemetry.t > 8 for 10m then raise long"


@cache
def _with_a_pump() -> Chain:
    return ruled(chain=Both())


@pytest.fixture
def chain() -> Chain:
    return copied(_with_a_pump())


def recorded(chain: Chain, *hour: tuple[int, object]) -> list[tuple[int, object]]:
    batches = [batch("s", [time_us], [value]) for time_us, value in hour]
    assert chain.submit(record("pump", *batches)).committed
    return list(hour)


def recount(sample: tuple[int, object], *changes: SampleChange, presented: int = 0):
    columns = Samples([sample[0]], [sample[1]])
    return op.recount_samples("pump", "s", columns, changes, presented=presented)


def update_of_size(size: int):
    around = update("pump", set_("x", bytes(30_000))).ByteSize() - 30_000
    return update("pump", set_("x", bytes(size - around)))


def withdrawal(sample: tuple[int, object]) -> SampleChange:
    return SampleChange(*sample, withdrawn=True)


@pytest.mark.parametrize(("new", "stored"), [(-(2.0**63), -(2**63)), (2.0**63, 2.0**63), (7.0, 7)])
def test_a_corrected_double_becomes_an_int_only_within_64_bits(chain, new, stored):
    hour = recorded(chain, (0, 1))
    assert chain.submit(*correcting("pump", "s", hour, SampleChange(0, 1, new))).committed
    totals, series = record_at(chain, "totals/pump/s/1970-01"), record_at(chain, "telemetry/pump/s")
    assert repr([*totals[3:5], series["value"]]) == repr([stored] * 3)


def test_a_corrected_last_value_is_stored_as_the_present_model_stores_it(chain):
    hour, meter = recorded(chain, (T, 1)), model("dtmi:utility:M;1", telemetry("s", "double"))
    assert chain.submit(op.register_model(meter), migrate("pump", meter.id)).committed
    assert chain.submit(*correcting("pump", "s", hour, SampleChange(T, 1, 2))).committed
    assert repr(record_at(chain, "telemetry/pump/s")["value"]) == "2.0"


def test_a_recount_cannot_go_on_with_other_changes(chain):
    first, second = recorded(chain, (T, 1), (T + 1, 2))
    assert chain.submit(recount(first, withdrawal(second))).committed
    other = recount(second, SampleChange(*second, 9), presented=1)
    assert chain.outcome(other) == "RECOUNT_MISSING"


def test_a_recount_of_a_part_corrects_nothing_when_the_hour_shrinks_to_that_part(chain):
    hour, lead = recorded(chain, (T, 1), (T + 1, 2)), admitted(chain, "utility/op", Role.OPERATOR)
    change = SampleChange(*hour[1], 9)
    assert chain.submit(recount(hour[0], change), by=[lead]).committed
    assert chain.submit(*correcting("pump", "s", hour, withdrawal(hour[1]))).committed
    late = op.correct_samples("pump", "s", [change], "a slip")
    assert chain.outcome(late, by=[lead]) == "HOUR_CHANGED"


def test_changes_of_equal_samples_meet_them_in_order(chain):
    hour = recorded(chain, (T, 1), (T, 1))
    changes = SampleChange(T, 1, 2), SampleChange(T, 1, 3)
    assert chain.submit(*correcting("pump", "s", hour, *changes)).committed
    assert record_at(chain, "telemetry/pump/s")["value"] == 3


def test_a_corrected_day_adds_its_hours_in_the_order_of_time(chain):
    hours = recorded(chain, (T, 1e17), (T + HOUR_US, -1e17), (T + 2 * HOUR_US, 2.0))
    assert chain.submit(*correcting("pump", "s", hours[2:], SampleChange(*hours[2], 1.0))).committed
    totals = record_at(chain, "totals/pump/s/2026-11-12")
    assert totals[5] == 1.0


def test_an_hour_keeps_its_versions_through_a_correction(chain):
    hour = recorded(chain, (T, 1)) + recorded(chain, (T + 1, 2))
    assert chain.submit(*correcting("pump", "s", hour, withdrawal(hour[1]))).committed
    assert record_at(chain, "totals/pump/s/2026-11-12T00")[6:8] == [2, 3]


def test_the_nearest_hour_may_lie_beyond_an_emptied_one_or_begin_at_once(chain):
    first, second, third = recorded(chain, (T, 1), (T + HOUR_US, 2), (T + 2 * HOUR_US, 3))
    for sample, neighbour in ((second, []), (first, [recount(third)])):
        correction = correcting("pump", "s", [sample], withdrawal(sample))
        assert chain.submit(*neighbour, *correction).committed
    (later,) = recorded(chain, (T + 3 * HOUR_US, 4))
    correction = correcting("pump", "s", [third], withdrawal(third))
    assert chain.submit(recount(later), *correction).committed
    assert record_at(chain, "telemetry/pump/s")["earliest_us"] == later[0]


@pytest.mark.parametrize(("more", "outcome"), [(0, "COMMITTED"), (1, "APPROVAL_TOO_LARGE")])
def test_an_approval_has_at_most_32768_bytes_of_operations(chain, more, outcome):
    inner = update_of_size(32_768 + more)
    assert chain.outcome(op.ask_approval([inner], ["member:maker"], "why")) == outcome


@pytest.mark.parametrize(("less", "outcome"), [(0, "COMMITTED"), (1, "APPROVAL_TOO_LARGE")])
def test_an_approval_may_need_a_quarter_of_a_blocks_work(less, outcome):
    inner = [create(name) for name in "abcde"]
    work = 40 + 2 * 10 + sum(40 + 2 * 10 + 2 * each.ByteSize() + 1_000 for each in inner)
    chain = upgraded(Both(replace(DEFAULT_LIMITS, max_block_work=4 * work - less)))
    assert chain.outcome(op.ask_approval(inner, ["member:maker"], "why")) == outcome


@pytest.mark.full
def test_a_members_open_approvals_may_have_exactly_a_mebibyte(chain):
    ask = op.ask_approval([update_of_size(32_768)], ["member:maker"], "why")
    assert {chain.outcome(*[ask] * 4) for _ in range(8)} == {"COMMITTED"}
    small = op.ask_approval([create("a")], ["member:maker"], "why")
    assert chain.outcome(small) == "TOO_MANY_APPROVALS"


@pytest.mark.parametrize(
    ("number", "outcome"), [(2**63 - 1, "APPROVAL_NOT_FOUND"), (2**63, "BAD_APPROVAL")]
)
def test_an_answer_names_a_number_below_2_to_the_63(chain, number, outcome):
    answer = op.approve(1, bytes(32))
    answer.approve.approval = number
    assert chain.outcome(answer) == outcome


def test_an_admin_of_another_member_cannot_withdraw_an_approval(chain):
    approval = asked(chain, create("a"), parties=["member:utility"])
    withdrawing = op.decline(approval.number, approval.hash)
    assert chain.outcome(withdrawing, by=[MAKER]) == "NOT_AN_APPROVER"


def test_an_approval_may_hold_a_value_for_a_path_that_is_public_again(chain):
    put = op.put_content("pump", "reported/price", bytes(32), ["member:utility"])
    assert chain.submit(put, op.erase_content("pump", "reported/price")).committed
    price = update("pump", set_("price", 5))
    ask = op.ask_approval([price], ["member:maker"], "why")
    outcomes = [chain.outcome(each) for each in (ask, price, ask)]
    assert outcomes == ["PROPERTY_IS_PRIVATE", "COMMITTED", "COMMITTED"]


def test_an_approval_waits_while_it_has_more_operations_than_the_limit_allows(chain):
    approval = asked(chain, create("a"), create("b"))
    passing(chain, ChangeRules((), (("max_operations", 1),)))
    assert approving(chain, approval, MAKER).events[1].kind == "APPROVAL_DEFERRED"


def test_a_sign_off_leaves_out_no_fleet_rule_whose_path_only_begins_alike(chain):
    guard = op.sign_off(1, ["member:maker"], [Permission.ADMINISTER], path="reported/a")
    grant = op.rule("member:maker", [Permission.WRITE], path="reported/ab")
    assert chain.submit(op.put_sign_off("pump", guard), op.put_fleet_rule(MODEL, grant)).committed
    assert chain.outcome(update("pump", set_("ab", 1)), by=[MAKER]) == "COMMITTED"


def test_an_approver_whose_validity_has_ended_does_not_count(chain):
    guest = signer("maker/guest")
    admit = op.admit_identity(guest.identity, guest.key.public_key, Role.OPERATOR)
    admit.admit_identity.valid_until_us = chain.now_us + 1
    assert chain.submit(admit, by=[MAKER]).committed
    parties = ["identity:maker/guest", "identity:maker/admin"]
    approval = asked(chain, update("pump", set_("x", 1)), parties=parties, required=2)
    assert approving(chain, approval, guest).committed
    chain.append(time_us=chain.now_us + 1)
    assert [each.kind for each in approving(chain, approval, MAKER).events] == ["APPROVED"]


def test_rules_see_no_sample_of_an_approval_that_was_deferred(chain):
    adopt(chain, "edition 2 require !has(telemetry.t) || telemetry.t < 5")
    approval = asked(chain, samples(t={0: 9}), update("pump", set_("x", 1), expected=99))
    answer = op.approve(approval.number, approval.hash)
    result = chain.submit(update("pump", set_("x", 2)), answer, by=[MAKER, UTILITY])
    assert [each.kind for each in result.events][1:] == ["APPROVED", "APPROVAL_DEFERRED"]


@pytest.mark.parametrize("order", [1, -1], ids=["oldest first", "newest first"])
def test_late_samples_exactly_an_hour_apart_make_one_run(chain, order):
    adopt(chain, LONG)
    chain.submit(samples(t={1_000: 5}))
    events = [raised(chain.submit(samples(t={minute: 9}))) for minute in (0, 60)[::order]]
    assert events == [[], [("long", 10, None)]]


@pytest.mark.parametrize(("minute", "fires"), [(40, False), (39, True)])
def test_a_run_that_was_true_covers_late_samples_for_exactly_an_hour(chain, minute, fires):
    adopt(chain, "edition 2 when telemetry.t > 8 then raise warm")
    chain.submit(samples(t={100: 9}))
    assert bool(raised(chain.submit(samples(t={minute: 9})))) == fires


def test_a_late_sample_at_the_beginning_of_the_present_run_is_a_part_of_it(chain):
    adopt(chain, LONG)
    chain.submit(samples(t={100: 9, 110: 9}))
    assert raised(chain.submit(samples(t={85: 9, 100: 9}))) == []


def test_a_rule_fires_again_exactly_when_its_dead_time_is_over(chain):
    adopt(chain, "edition 2 when telemetry.t > 8 at most once in 10m then raise warm")
    result = chain.submit(samples(t={0: 9, 1: 0, 8: 9, 9: 0, 10: 9}))
    assert [minute for _, minute, _ in raised(result)] == [0, 10]


def test_a_buyer_answers_for_a_relationship_of_the_sales_block_also_after_a_migration(chain):
    other = admitted(chain, "maker/op", Role.OPERATOR)
    adopt(chain, "follows the twin when go then raise seen(related(feeds).x)", by=MAKER)
    chain.submit(create("tank", set_("x", 1)), by=[other])
    sale = op.transfer_twin("pump", "maker", rules=["maker/rule@1"])
    assert chain.submit(relate("pump", "feeds", "tank"), sale, by=[UTILITY, MAKER]).committed
    height, moved = chain.newest.header.height, model("dtmi:maker:M;1")
    assert raised(chain.submit(update("pump", set_("go", True)), by=[MAKER])) == [("seen", None, 1)]
    chain.submit(
        op.update_twin("pump", delete=["go"]), op.unrelate("pump", "feeds", "tank"), by=[MAKER]
    )
    assert chain.submit(op.register_model(moved), migrate("pump", moved.id), by=[MAKER]).committed
    assert record_at(chain, "followed/pump")["transferred"] == height


def test_a_new_version_drops_a_removed_member_from_the_parties_of_its_rule(chain):
    passing(chain, AdmitMember(join_of("plant", 5000)))
    adopt(chain, "ends only with plant require true")
    passing(chain, RemoveMember("plant"))
    adopt(chain, "ends only with maker require true", version=2)
    assert record_at(chain, "rule-terms/utility/rule")["parties"] == ["maker"]
