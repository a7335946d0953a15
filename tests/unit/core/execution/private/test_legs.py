"""The reader `custodian`: each leg of a twin's custody has its own readers."""

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, START_US, UTILITY, Chain, signer
from tests.support.execution.legs import FOLLOWING, POLAR, SWIFT, hand, handing, with_carriers
from tests.support.execution.protocol_2 import admitted
from tests.support.execution.protocol_3 import THEM, US, bind, segment, slots
from tests.support.execution.ruling import adopted, definition
from tests.support.lengths import only_full
from tests.support.reference.comparison import Both
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.content.rights import read_readers
from twinledger.core.twins.private import legs
from twinledger.core.twins.private.bindings import find_private_series
from twinledger.core.twins.series.totals import CALENDAR_END_US


def at(hour):
    return START_US + (hour - 12) * HOUR_US


def do(chain, *operations, by=(UTILITY,)):
    assert chain.outcome(*operations, by=by) == "COMMITTED"


def wait(chain, hours):
    chain.append(time_us=chain.now_us + hours * HOUR_US)


def takers(chain, *hours):
    """The readers besides the owner who get a late sample of each hour; None if nobody does."""
    result = []
    for time_us in map(at, hours):
        every = slots(chain).values()
        own = [it for it in every if it.from_us <= time_us < it.to_us and not it.closed]
        assert len(own) <= 1
        result.append(" ".join(it for it in own[0].readers if it != US) if own else None)
    return result


def trip(chain):
    hand(chain, "polar", at(8))
    hand(chain, "swift", at(10))
    hand(chain, "maker")


@pytest.mark.parametrize("is_bound_first", [True, False])
def test_each_leg_is_for_its_custodian_whenever_the_series_was_bound(is_bound_first):
    chain = with_carriers(Both)
    for step in [trip, lambda it: do(it, bind(*FOLLOWING))][:: -1 if is_bound_first else 1]:
        step(chain)
    assert takers(chain, 7, 8, 9, 10, 11, 12, 99) == ["", POLAR, POLAR, SWIFT, SWIFT, THEM, THEM]
    do(chain, bind(*FOLLOWING))
    assert len(slots(chain)) == 4


def test_the_last_custodian_binds_and_sends_legs_that_it_cannot_read():
    chain = with_carriers(Both)
    do(chain, op.set_private_model("Pump", ["custodian:operator", US]))
    do(chain, op.put_rule("pump", op.rule("custodian", [Permission.WRITE], path="telemetry")))
    trip(chain)
    assert chain.outcome(bind(THEM, US), by=[MAKER]) == "ACCESS_DENIED"
    do(chain, bind("custodian:operator", US), by=[MAKER])
    assert takers(chain, 9, 11) == [f"{POLAR}:operator", f"{SWIFT}:operator"]
    do(chain, segment(chain, binding=1), by=[MAKER])
    assert chain.outcome(segment(chain, binding=1), by=[signer("polar/admin")]) == "ACCESS_DENIED"


def test_a_segment_that_was_written_before_a_hand_over_must_be_written_again():
    chain = with_carriers(Both)
    do(chain, bind(*FOLLOWING))
    written = segment(chain)
    hand(chain, "polar", at(8))
    assert chain.outcome(written) == "COLLECTION_CHANGED"
    first, second = slots(chain).values()
    assert (first.to_us, first.reach_us, second.from_us) == (at(8), chain.now_us, at(8))


def test_a_take_over_ends_the_leg_of_a_carrier_that_does_not_sign():
    chain = with_carriers(Both)
    do(chain, bind(*FOLLOWING))
    hand(chain, "polar", at(8))
    do(chain, op.report_custody("pump", "polar", "silent", lost=False))
    do(chain, handing(chain, "swift", at(10))[0], by=[UTILITY, signer("swift/admin")])
    do(chain, bind(*FOLLOWING, series="heat"))
    assert takers(chain, 9, 10) == [POLAR, SWIFT]
    periods = [[it.from_us for it in slots(chain, series=s).values()] for s in ("flow", "heat")]
    assert periods == [[0, at(8), at(10)]] * 2


@pytest.mark.parametrize("is_sold", [False, True])
def test_a_hand_over_from_before_a_change_of_readers_or_a_sale_cuts_the_ended_period(is_sold):
    chain = with_carriers(Both)
    do(chain, bind(*FOLLOWING))
    hand(chain, "polar", at(8))
    change = op.transfer_twin("pump", "maker") if is_sold else bind(US, replaces=True)
    do(chain, change, by=[UTILITY, MAKER])
    written = segment(chain, binding=1)
    wait(chain, 1)
    hand(chain, "swift", at(10))
    assert takers(chain, 9, 10, 11, 12) == [POLAR, SWIFT, SWIFT, None if is_sold else ""]
    assert chain.outcome(written) == "COLLECTION_CHANGED"


@pytest.mark.parametrize("is_in_transit", [False, True])
def test_a_buyer_cannot_take_the_sellers_late_samples_by_a_hand_over_of_the_past(is_in_transit):
    chain = with_carriers(Both)
    do(chain, bind(*FOLLOWING))
    if is_in_transit:
        hand(chain, "polar", at(8))
    do(chain, op.transfer_twin("pump", "maker"), by=[UTILITY, MAKER])
    before = takers(chain, 9, 11)
    if is_in_transit:
        do(chain, op.report_custody("pump", "polar", "silent", lost=False), by=[MAKER])
        do(chain, op.hand_over("pump", "polar", "maker", at=at(9)), by=[MAKER])
    else:
        hand(chain, "swift", at(9))
    assert takers(chain, 9, 11) == before


def test_a_sale_ends_the_readers_of_the_seller_and_the_buyer_names_its_own():
    chain = with_carriers(Both)
    do(chain, bind(*FOLLOWING))
    hand(chain, "polar", at(8))
    do(chain, op.transfer_twin("pump", "maker"), by=[UTILITY, MAKER])
    wait(chain, 2)
    hand(chain, "swift", at(13))
    assert takers(chain, 11, 12) == [POLAR, None]
    do(chain, bind("custodian", THEM), by=[MAKER])
    assert takers(chain, 11, 12, 13) == [POLAR, f"{THEM} {POLAR}", f"{THEM} {SWIFT}"]


def test_unsharing_a_carrier_takes_its_legs_and_unsharing_the_custodian_takes_all():
    chain = with_carriers(Both)
    do(chain, bind("custodian", THEM, US))
    trip(chain)
    do(chain, op.unshare_series("pump", ["flow"], [POLAR]))
    assert takers(chain, 9, 11) == [THEM, f"{THEM} {SWIFT}"]
    do(chain, op.unshare_series("pump", ["flow"], ["custodian"]))
    hand(chain, "polar")
    assert takers(chain, 7, 9, 11, 99) == [THEM] * 4
    assert not any(it.is_held_by("swift") for it in slots(chain).values())


def test_no_leg_can_be_left_without_a_reader_of_the_owner():
    chain = with_carriers(Both)
    assert chain.outcome(bind("custodian")) == "BAD_READERS"
    assert chain.outcome(bind("custodian:pilot", US)) == "BAD_SUBJECT"
    do(chain, bind(*FOLLOWING))
    assert chain.outcome(op.unshare_series("pump", ["flow"], [US])) == "BAD_READERS"


def test_a_hand_over_does_not_bring_an_erased_series_back():
    chain = with_carriers(Both)
    do(chain, bind(*FOLLOWING), op.erase_series("pump", ["flow"]))
    trip(chain)
    assert takers(chain, 9, 99) == [None, None]


def test_a_party_need_not_sign_a_hand_over_but_must_agree_that_custodians_read_no_more():
    chain = with_carriers(Both)
    do(chain, bind(*FOLLOWING))
    body = "ends only with maker when telemetry.flow > 1 then raise hot"
    do(chain, *adopted(definition(body, "hot", 'model "Pump"')), by=[UTILITY, MAKER])
    hand(chain, "maker", at(8))
    hand(chain, "polar", at(9))
    for each in (bind(US, replaces=True), op.unshare_series("pump", ["flow"], ["custodian"])):
        assert chain.outcome(each) == "PARTY_MISSING"
    do(chain, bind("custodian", SWIFT, US, replaces=True))


def test_a_first_binding_looks_back_only_so_far_and_says_what_to_do():
    chain = with_carriers(Both)
    for number in range(legs.PAST_MAX):
        hand(chain, ("polar", "swift")[number % 2], at(0) + number * SECOND_US)
    do(chain, bind(*FOLLOWING, series="heat"))
    hand(chain, "maker", at(1))
    assert chain.outcome(bind(*FOLLOWING)) == "TOO_MANY_SERIES"
    do(chain, bind(US), bind(*FOLLOWING, replaces=True))
    assert takers(chain, 2, 12) == ["", THEM]


@pytest.mark.parametrize("kind", [Chain, *only_full([Both])])
def test_a_box_that_has_no_room_for_legs_is_still_handed_over_recorded_renamed_and_sold(kind):
    chain = with_carriers(kind)
    do(chain, bind(*FOLLOWING))
    for number in range(legs.BINDINGS_MAX + 2):
        hand(chain, ("polar", "swift")[number % 2], at(0) + number * SECOND_US)
    record = find_private_series(chain.state, "pump", "flow")
    assert len(record.bindings) == legs.BINDINGS_MAX + 1
    assert (record.current.standing_readers, record.current.to_us) == ((US,), CALENDAR_END_US)
    do(chain, segment(chain), by=[admitted(chain, "utility/logger", Role.DEVICE)])
    do(chain, bind(THEM, US, replaces=True), op.unshare_series("pump", ["flow"], [THEM, POLAR]))
    assert takers(chain, 99) == [""]
    do(chain, op.transfer_twin("pump", "maker"), by=[UTILITY, MAKER])


def test_a_pallet_of_100_boxes_goes_over_in_one_transaction():
    chain, boxes = with_carriers(), [f"box-{number}" for number in range(100)]
    for box in boxes:
        do(chain, op.create_twin(box), op.bind_series(box, ["heat", "shock"], FOLLOWING))
    for receiver in ("polar", "swift", "maker", "utility"):
        steps = [handing(chain, receiver, twin=box) for box in boxes]
        do(chain, *[operation for operation, _ in steps], by=steps[0][1])


def test_a_private_value_or_file_refuses_the_custodian_with_a_next_step():
    with pytest.raises(LedgerError, match="Name the member") as refusal:
        read_readers(["custodian", US])
    assert refusal.value.code is Code.BAD_READERS
