"""Shipping offers a hand-over, and only the receiver's own event accepts it."""

import pytest

from tests.support.bulk.epcis import declared, event, measuring, new_box, packing, passage
from twinledger.client import Code, LedgerError, Permission

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

POLAR, SWIFT = "polar/driver", "swift/driver"


def holder(site, twin_id):
    return site.client().custody.get(twin_id).custodian


def offers(site, twin_id):
    approvals = site.client().approvals.list()
    return [it for it in approvals if it.operations[0].hand_over.twin_id == twin_id]


def reasons(made):
    return " ".join(each for each in made.warnings if each.code == "NO_HAND_OVER")


def test_a_pallet_travels_with_its_box_and_each_company_signs_for_itself(site, load):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    shipping, receiving = (
        passage(6, it, pallet, "maker", "polar") for it in ("shipping", "receiving")
    )
    made = load(packing(5, pallet, box), shipping, receiving)
    assert "its destination is polar, for whom you cannot sign" in reasons(made)
    assert holder(site, box_id) == "maker"
    assert (
        load(receiving, passage(9, "shipping", pallet, "polar", "swift"), by=POLAR).new.hand_overs
        == 2
    )
    assert holder(site, box_id) == "polar"
    load(passage(10, "receiving", pallet, "polar", "swift"), by=SWIFT)
    entries = site.client().custody.get(box_id).entries
    assert [(it.receiver, it.container, it.since_us // 3_600_000_000 % 24) for it in entries] == [
        ("polar", pallet_id, 6),
        ("swift", pallet_id, 9),
    ]
    again = load(receiving, passage(9, "shipping", pallet, "polar", "swift"), by=POLAR)
    assert (again.new.total, again.present.hand_overs) == (0, 2)


def test_the_plan_names_the_option_that_an_unknown_party_needs(site, load):
    box, box_id = new_box()
    shipping = passage(6, "shipping", box, "maker", "polar")
    made = load(shipping, parties={"urn:epc:id:pgln:9521234.00000": "maker"})
    assert "add --party 9521235000005=MEMBER" in reasons(made)
    assert not offers(site, box_id)
    assert str(load(shipping).new) == "1 hand-over"


def test_a_party_must_be_a_member(plan):
    with pytest.raises(LedgerError) as raised:
        plan(event(5, epcList=[new_box()[0]]), parties={"9521234000006": "makr"})
    assert raised.value.code is Code.MEMBER_NOT_FOUND


def test_an_old_receiving_event_does_not_accept_a_later_offer(site, load):
    box, box_id = new_box()
    load(passage(8, "shipping", box, "maker", "polar"))
    assert "no offer" in reasons(load(passage(7, "receiving", box, "maker", "polar"), by=POLAR))
    assert holder(site, box_id) == "maker"


def test_a_receiver_that_imports_first_does_not_take_the_twin(site, load):
    box, box_id = new_box()
    receiving = passage(7, "receiving", box, "maker", "polar")
    assert load(receiving, by="polar/admin").losses
    load(passage(6, "shipping", box, "maker", "polar"))
    load(receiving, by=POLAR)
    assert (site.client().twins.get(box_id).owner, holder(site, box_id)) == ("maker", "polar")


def test_a_carrier_changes_a_twin_only_as_far_as_its_owner_allows(site, load):
    box, box_id = new_box()
    load(passage(6, "shipping", box, "maker", "polar"))
    load(passage(6, "receiving", box, "maker", "polar"), by=POLAR)
    report = measuring(8, box, {7: 5.0}, disposition="in_transit")
    assert sum(load(report, by=POLAR).losses.values()) == 2
    site.client().access.grant(box_id, "custodian", [Permission.WRITE])
    assert load(report, by=POLAR).losses == {}
    twin = site.client().twins.get(box_id)
    assert (twin.reported["disposition"], twin.latest["temperature"]) == ("in_transit", 5.0)


def test_an_alarm_that_opens_after_the_plan_stops_the_acceptance(site, load, plan):
    box, box_id = new_box()
    load(event(5, epcList=[box]))
    rule = f'rule cold for twin "{box_id}" when telemetry.temperature > 8 then raise excursion'
    site.client().rules.add(rule, accept=True)
    load(passage(6, "shipping", box, "maker", "polar"))
    receiving = passage(7, "receiving", box, "maker", "polar")
    made = plan(receiving, by=POLAR)
    load(measuring(7, box, {6: 12.0}))
    with pytest.raises(LedgerError, match="excursion") as raised:
        site.client(POLAR).imports.run(made)
    assert raised.value.code is Code.ALARM_UNSEEN
    assert "excursion" in str(load(receiving, by=POLAR, skip_refused=True))
    assert holder(site, box_id) == "maker"


def test_a_corrected_shipping_replaces_its_offer(site, load):
    box, box_id = new_box()
    load(wrong := passage(6, "shipping", box, "maker", "polar"))
    load(declared(wrong), passage(6, "shipping", box, "maker", "swift"))
    load(wrong)
    load(declared(wrong))
    assert [it.operations[0].hand_over.receiver for it in offers(site, box_id)] == ["swift"]


@pytest.mark.parametrize("ending", ["declined", "withdrawn"])
def test_an_offer_that_was_declined_or_voided_is_not_made_again(site, load, ending):
    box, box_id = new_box()
    load(shipping := passage(6, "shipping", box, "maker", "polar"))
    if ending == "declined":
        site.client(POLAR).approvals.decline(offers(site, box_id)[0].number)
    else:
        load(passage(7, "void_shipping", box, "maker", "polar"))
    assert f"was {ending}" in reasons(load(shipping))
    assert not offers(site, box_id)


def test_a_pallet_that_was_unpacked_since_is_not_offered_without_its_box(site, load):
    (pallet, pallet_id), (box, _) = new_box(), new_box()
    shipping = passage(6, "shipping", pallet, "maker", "polar")
    made = load(packing(5, pallet, box), shipping, packing(9, pallet, action="DELETE"))
    assert "unpacked since" in reasons(made)
    assert not offers(site, pallet_id)


def test_one_run_accepts_records_what_the_custodian_may_and_offers_what_is_left(site, load, plan):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(packing(5, pallet, box))
    for each in (pallet_id, box_id):
        site.client().access.grant(each, "custodian", [Permission.WRITE, Permission.RELATE])
    load(passage(6, "shipping", pallet, "maker", "polar"))
    events = [
        passage(7, "receiving", pallet, "maker", "polar"),
        measuring(8, box, {8: 5.0}),
        packing(8, pallet, box, action="DELETE"),
        passage(9, "shipping", pallet, "polar", "swift"),
    ]
    recorded = site.client(POLAR).imports.run(plan(*events, by=POLAR)).recorded
    assert (recorded.hand_overs, recorded.removed_relationships) == (2, 1)
    assert site.client().twins.get(box_id).latest["temperature"] == 5.0
    assert [len(each.operations) for each in offers(site, pallet_id)] == [1]
    assert plan(*events, by=POLAR).new.total == 0
