"""A fact decides a twin's state only if its writer had the right to that change."""

import pytest

from tests.support.bulk.epcis import (
    PARTIES,
    declared,
    document,
    doubts,
    event,
    new_box,
    packing,
    passage,
    record_facts,
    related,
)
from twinledger.client import Permission, SampleChange
from twinledger.plugins.epcis.importing.vouching import Writers

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

POLAR = "polar/admin"
PRIVATE = {"readers": ["member:polar"], "public": True}
TEN_US = 1_772_445_600_000_000


def forge(site, twin_id, *facts):
    """Records facts of 10 o'clock as a member that may only record telemetry."""
    site.client().access.grant(twin_id, "member:polar", [Permission.WRITE], path="telemetry")
    site.client(POLAR).twins.record(twin_id, {"epcis": [(TEN_US, it) for it in facts]})


def disposition(site, twin_id):
    return site.client().twins.get(twin_id).reported.get("disposition")


def test_the_owners_import_carries_out_no_fact_of_a_writer_without_the_right(site, load):
    (box, box_id), (other, other_id) = new_box(), new_box()
    load(event(4, epcList=[box, other], disposition="active"))
    site.client().access.grant(box_id, "member:polar", [Permission.WRITE], path="telemetry")
    assert load(event(9, epcList=[box], disposition="lost"), by="polar/admin").new.samples == 1
    forged = {"disposition": "destroyed", "action": "ADD", "relationship": "contains"}
    forge(site, box_id, forged | {"target": other_id})
    load(packing(5, box, action="DELETE", disposition="recalled"))
    assert site.client().twins.get(box_id).reported == {"disposition": "recalled"}
    assert related(site, box_id) == set()


@pytest.mark.parametrize("by", ["maker/admin", "maker/dock"])
def test_a_declaration_restores_no_fact_of_a_writer_without_the_right(site, load, by):
    (box, box_id), (other, other_id) = new_box(), new_box()
    load(event(3, epcList=[box, other], disposition="active"))
    load(event(4, epcList=[box], disposition="recalled"))
    load(wrong := packing(12, box, action="DELETE", disposition="damaged"))
    link = {"action": "ADD", "relationship": "contains", "target": other_id}
    forge(site, box_id, {"disposition": "active"}, link)
    (warning,) = load(declared(wrong), by=by).warnings
    assert (warning.code, str(warning).count("by polar/admin")) == ("NOT_RESTORED", 2)
    assert site.client().twins.get(box_id).reported == {"disposition": "recalled"}
    assert related(site, box_id) == set()


@pytest.mark.parametrize("options", [{}, {"readers": ["member:maker"], "public": True}])
def test_a_declaration_restores_what_came_too_late_to_take_effect(site, load, options):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(wrong := packing(6, pallet, box, action="DELETE", disposition="damaged"), **options)
    load(packing(5, pallet, box, disposition="active"), by="maker/admin", **options)
    made = load(declared(wrong), **options)
    assert "NOT_RESTORED" not in {each.code for each in made.warnings}
    assert site.client().twins.get(box_id).reported == {"disposition": "active"}
    assert related(site, pallet_id) == {box_id}


def test_a_repeat_carries_out_no_unpacking_of_a_writer_without_the_right(site, load, plan):
    (pallet, pallet_id), (box, _) = new_box(), new_box()
    load(packed := packing(5, pallet, box))
    forge(site, pallet_id, {"action": "DELETE", "relationship": "contains"})
    assert plan(packed).new.total == 0


def test_a_private_fact_without_an_event_brings_no_earlier_value_back(site, load):
    box, box_id = new_box()
    for hour, state in ((3, "active"), (4, "recalled"), (12, "damaged")):
        load(last := event(hour, epcList=[box], disposition=state), **PRIVATE)
    forge(site, box_id, {"disposition": "active"})
    assert "by polar/admin" in doubts(load(declared(last), **PRIVATE))
    assert disposition(site, box_id) == "recalled"


@pytest.mark.parametrize("is_of_child", [False, True])
def test_a_fact_without_the_right_prevents_no_packing(site, load, is_of_child):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(event(3, epcList=[pallet, box]))
    if is_of_child:
        forge(site, box_id, {"action": "ADD", "parent": "elsewhere"})
    else:
        forge(site, pallet_id, {"action": "DELETE", "relationship": "contains"})
    assert "is ignored" in doubts(load(packing(5, pallet, box), by="maker/admin"))
    assert related(site, pallet_id) == {box_id}


def test_a_writer_that_lost_the_right_cannot_keep_its_value_in_place(site, load):
    box, box_id = new_box()
    load(event(3, epcList=[box]))
    site.client().access.grant(box_id, "member:polar", [Permission.WRITE])
    load(event(4, epcList=[box], disposition="active"), by=POLAR)
    site.client().access.revoke(box_id, "member:polar", [Permission.WRITE], path="reported")
    assert not doubts(load(event(2, epcList=[box], disposition="new"), by="maker/admin"))
    assert disposition(site, box_id) == "active"
    forge(site, box_id, {"disposition": "active"})
    made = load(event(5, epcList=[box], disposition="recalled"), by="maker/admin")
    assert ("by polar/admin" in doubts(made), disposition(site, box_id)) == (True, "recalled")


def test_a_fact_of_an_unknown_right_keeps_the_state_and_the_plan_says_so(site, load):
    box, box_id = new_box()
    load(event(3, epcList=[box], disposition="active"), **PRIVATE)
    forge(site, box_id, {"disposition": "active"})
    made = load(event(5, epcList=[box], disposition="recalled"), **PRIVATE)
    assert ("Not changed" in doubts(made), disposition(site, box_id)) == (True, "active")


@pytest.mark.parametrize("is_private", [False, True])
def test_the_facts_of_a_former_custodian_count(site, load, tmp_path, is_private):
    (box, box_id), options = new_box(), {"readers": ["member:maker", "member:polar"]}
    options = options | {"public": True} if is_private else {}
    load(event(3, epcList=[box], disposition="active"), **options)
    site.client().access.grant(box_id, "custodian", [Permission.WRITE])
    for hour, giver, receiver in ((4, "maker", "polar"), (9, "polar", "maker")):
        if giver == "polar":
            load(event(8, epcList=[box], disposition="active"), by=POLAR, **options)
        for step, member in (("shipping", giver), ("receiving", receiver)):
            path = document(tmp_path, passage(hour, step, box, giver, receiver))
            site.client(f"{member}/admin").imports.load(path, parties=PARTIES, **options)
    made = load(event(6, epcList=[box], disposition="damaged"), by="maker/admin", **options)
    assert (doubts(made), disposition(site, box_id)) == ("", "active")


def test_the_facts_of_a_seller_count(site, load):
    box, box_id = new_box()
    load(*(event(at, epcList=[box], disposition=it) for at, it in ((3, "active"), (8, "active"))))
    load(event(9, epcList=[box], disposition="active"), by="maker/admin")
    authors = [site.identity(), site.identity(POLAR)]
    site.client().access.transfer(box_id, "polar", authors=authors)
    made = load(event(8, epcList=[box], disposition="damaged"), by=POLAR)
    assert (doubts(made), disposition(site, box_id)) == ("", "active")


def test_a_sale_does_not_undo_what_a_custodian_stated(site, load):
    box, box_id = new_box()
    load(event(3, epcList=[box], disposition="active"))
    site.client().access.grant(box_id, "member:polar", [Permission.WRITE])
    load(event(8, epcList=[box], disposition="active"), by=POLAR)
    authors = [site.identity(), site.identity("swift/admin")]
    site.client().access.transfer(box_id, "swift", authors=authors)
    load(event(6, epcList=[box], disposition="damaged"), by="swift/admin")
    assert disposition(site, box_id) == "active"


def test_facts_that_were_recorded_ahead_of_their_event_hide_no_doubt(site, load):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(event(3, epcList=[pallet, box], disposition="active"))
    for twin_id in (pallet_id, box_id):
        site.client().access.grant(twin_id, "member:polar", [Permission.WRITE], path="telemetry")
    true = packing(5, pallet, box, disposition="recalled")
    false = packing(6, pallet, box, action="DELETE", disposition="active")
    record_facts(site.client(POLAR), true, false)
    assert "by polar/admin" in doubts(load(true, by="maker/admin"))
    assert (related(site, pallet_id), disposition(site, box_id)) == ({box_id}, "recalled")


def test_a_cumulative_file_with_a_later_event_reads_no_writers(site, load, monkeypatch):
    (pallet, _), (box, box_id) = new_box(), new_box()
    load(first := packing(3, pallet, box, disposition="active"))
    load(event(4, epcList=[pallet, box], disposition="in_transit"), by="maker/admin")
    monkeypatch.delattr(Writers, "read")
    load(first, event(5, epcList=[pallet, box], disposition="sold"))
    assert disposition(site, box_id) == "sold"


@pytest.mark.parametrize(("is_of_child", "options"), [(False, {}), (True, {}), (False, PRIVATE)])
def test_a_doubted_fact_ends_no_relationship_of_a_person(site, load, is_of_child, options):
    (pallet, pallet_id), (box, box_id), (crate, _) = new_box(), new_box(), new_box()
    true = packing(12, crate, box) if is_of_child else packing(12, pallet, action="DELETE")
    load(event(3, epcList=[pallet, box]), true, **options)
    site.client().twins.relate(pallet_id, "contains", box_id)
    if is_of_child:
        forge(site, box_id, {"action": "ADD", "parent": pallet_id})
    else:
        forge(site, pallet_id, {"action": "ADD", "relationship": "contains", "target": box_id})
    assert "is ignored" in doubts(load(true, by="maker/admin", **options))
    assert related(site, pallet_id) == {box_id}


def test_a_fact_without_the_right_prevents_no_hand_over(site, load):
    pallet, pallet_id = new_box()
    load(event(3, epcList=[pallet]))
    forge(site, pallet_id, {"action": "DELETE", "relationship": "contains"})
    made = load(passage(5, "shipping", pallet, "maker", "swift"), by="maker/admin")
    assert "you offer" in str(made)


def test_a_private_unpacking_of_an_unknown_right_keeps_the_state_and_the_plan_says_so(site, load):
    (pallet, pallet_id), (box, _) = new_box(), new_box()
    load(event(3, epcList=[pallet, box], disposition="active"), **PRIVATE)
    forge(site, pallet_id, {"action": "DELETE", "relationship": "contains"})
    made = load(packing(5, pallet, box), **PRIVATE)
    assert ("Not changed" in doubts(made), related(site, pallet_id)) == (True, set())


@pytest.mark.parametrize("options", [{}, PRIVATE])
def test_a_withdrawn_fact_that_another_records_again_does_not_count(site, load, options):
    box, box_id = new_box()
    first, second = (event(at, epcList=[box], disposition=it) for at, it in ((4, "a"), (5, "b")))
    load(event(3, epcList=[box], disposition="active"), first, second, **options)
    load(declared(first), **options)
    forge(site, box_id, {"bizStep": "storing"})
    record_facts(site.client(POLAR), first)
    load(declared(second), **options)
    assert disposition(site, box_id) == "active"


def test_a_corrected_private_fact_is_not_its_first_writers(site, load):
    box, box_id = new_box()
    for hour, state in ((3, "active"), (4, "recalled"), (12, "damaged")):
        load(last := event(hour, epcList=[box], disposition=state), **PRIVATE)
    site.client().access.grant(box_id, "member:polar", [Permission.CORRECT], path="telemetry")
    time_us, old = [*site.client().twins.samples(box_id, "epcis")][1]
    change = SampleChange(time_us, old, old | {"disposition": "sold"})
    site.client(POLAR).twins.correct_many(box_id, "epcis", [change], reason="A slip")
    assert "by an unknown writer" in doubts(load(declared(last), by="maker/admin", **PRIVATE))
    assert disposition(site, box_id) == "active"
