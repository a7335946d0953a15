"""Events give twins their state in the order of their times, and can be declared wrong."""

import pytest

from tests.support.bulk.epcis import (
    declared,
    document,
    event,
    measuring,
    new_box,
    packing,
    related,
)
from twinledger import testing
from twinledger.bulk.importing.delivery import Delivery
from twinledger.client import Code, LedgerError
from twinledger.plugins.epcis.importing import things

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")


def temperatures(site, twin_id):
    return [value for _, value in sorted(site.client().twins.samples(twin_id, "temperature"))]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 2, 0)])
def test_files_give_the_same_state_in_any_order(site, load, order):
    (first, first_id), (second, second_id), (a, a_id), (b, _) = (new_box() for _ in range(4))
    events = [
        packing(5, first, a, b, disposition="in_progress"),
        packing(6, second, a, disposition="active"),
        packing(7, first, b, action="DELETE"),
    ]
    for index in order:
        load(events[index])
    assert (related(site, first_id), related(site, second_id)) == (set(), {a_id})
    assert site.client().twins.get(a_id).reported == {"disposition": "active"}


def test_unpacking_without_children_empties_a_container_until_that_is_declared_wrong(site, load):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(packing(5, pallet, box))
    emptying = packing(6, pallet, action="DELETE")
    assert load(emptying).new.removed_relationships == 1
    assert related(site, pallet_id) == set()
    load(declared(emptying))
    assert related(site, pallet_id) == {box_id}


def test_an_output_is_made_from_its_inputs_and_has_its_master_data(site, load):
    (part, part_id), (whole, whole_id) = new_box(), new_box()
    lots = [{"epcClass": "urn:epc:class:lgtin:9521234.000002.L1", "quantity": 5, "uom": "KGM"}]
    things = {"inputEPCList": [part], "inputQuantityList": lots, "outputEPCList": [whole]}
    load(event(5, "TransformationEvent", **things, ilmd={"cbvmda:lotNumber": "L2"}))
    assert related(site, whole_id, "madeFrom") == {part_id, "lgtin:09521234000020.L1"}
    assert site.client().twins.get(whole_id).reported == {"ilmd/lotNumber": "L2"}


def test_a_value_that_a_person_has_set_yields_only_to_a_later_event(site, load):
    box, box_id = new_box()
    load(sighting := event(5, epcList=[box], disposition="active"))
    site.client().twins.update(box_id, set={"disposition": "recalled"})
    load(sighting, event(4, epcList=[box], disposition="encoded"))
    assert site.client().twins.get(box_id).reported["disposition"] == "recalled"
    load(event(6, epcList=[box], disposition="destroyed"))
    assert site.client().twins.get(box_id).reported["disposition"] == "destroyed"


@pytest.mark.parametrize("files", [[[0, 1]], [[0], [1], [0]], [[1], [0]]])
def test_a_declared_event_has_no_effect_whenever_the_declaration_comes(site, load, files):
    box, box_id = new_box()
    load(measuring(4, box, {3: 4.0}, disposition="active"))
    wrong = measuring(6, box, {5: 41.0}, disposition="damaged", bizStep="inspecting")
    for indexes in files:
        load(*([wrong, declared(wrong)][each] for each in indexes))
    assert temperatures(site, box_id) == [4.0]
    assert site.client().twins.get(box_id).reported == {"disposition": "active"}


@pytest.mark.parametrize("is_together", [True, False])
def test_a_corrective_event_may_repeat_or_replace_the_wrong_readings(site, load, is_together):
    box, box_id = new_box()
    load(wrong := measuring(6, box, {4: 4.0, 5: 41.0}))
    corrective = measuring(7, box, {4: 4.0, 5: 4.1})
    if is_together:
        load(declared(wrong), corrective)
    else:
        assert load(declared(wrong)).new.withdrawals == 2
        load(corrective)
        load(declared(wrong))
    assert temperatures(site, box_id) == [4.0, 4.1]


def test_two_events_that_disagree_about_a_reading_conflict(load, plan):
    box, _ = new_box()
    load(measuring(6, box, {5: 5.0}))
    assert plan(measuring(7, box, {5: 41.0}, unit="FAH")).conflicts == ()
    assert [each.count for each in plan(measuring(7, box, {5: 6.0})).conflicts] == [1]


def test_the_plan_counts_what_a_model_has_no_place_for(site, load):
    contents = [{"@type": "Telemetry", "name": "temperature", "schema": "double"}]
    model = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:maker:Box;1", "@type": "Interface"}
    site.client().models.add(model | {"contents": contents})
    box, box_id = new_box()
    made = load(measuring(6, box, {5: 5.0}, disposition="active"), model="dtmi:maker:Box;1")
    assert made.losses == {"effects on twins whose model lacks the telemetry epcis": 1}
    assert temperatures(site, box_id) == [5.0]


def test_private_events_publish_no_state_and_no_later_file_publishes_their_series(site, load, plan):
    box, box_id = new_box()
    secret = measuring(6, box, {5: 5.0}, disposition="recalled")
    assert any("--public" in each for each in load(secret, readers=["member:polar"]).losses)
    twin = site.client().twins.get(box_id)
    assert (twin.reported, twin.series, temperatures(site, box_id)) == ({}, (), [5.0])
    public = site.client("swift/admin").twins.samples("epcis:maker", "events")
    assert not any(f'{box}"' in each for each in public.values)
    for options in ({}, {"public": True}):
        with pytest.raises(LedgerError, match="--for") as raised:
            plan(measuring(8, box, {7: 6.0}), **options).check()
        assert raised.value.code is Code.BAD_REQUEST
    with pytest.raises(LedgerError, match="is private"):
        plan(declared(secret)).check()
    load(declared(secret), readers=["member:polar"])
    assert temperatures(site, box_id) == []


def test_an_event_of_the_future_is_refused_whole(plan):
    made = plan(event(5, epcList=[new_box()[0]]) | {"eventTime": "2999-01-01T00:00:00Z"})
    assert ([it.cause for it in made.refusals], made.new.total) == (
        ["eventTime is in the future"],
        0,
    )


def test_a_late_file_about_an_earlier_container_takes_nothing_out_of_the_present_one(site, load):
    (first, _), (second, second_id), (box, box_id) = new_box(), new_box(), new_box()
    load(packing(7, second, box))
    load(packing(5, first, box), measuring(8, second, {8: 5.0}))
    assert related(site, second_id) == {box_id}


def test_a_public_event_does_not_show_the_value_of_a_private_property(site, load, plan):
    box, box_id = new_box()
    load(event(5, epcList=[box]))
    site.client().content.set(box_id, {"disposition": "active"}, readers=["member:maker"])
    with pytest.raises(LedgerError, match=r"disposition of sgtin:.* is private"):
        plan(event(6, epcList=[box], disposition="recalled")).check()


def test_an_import_that_stops_half_way_is_completed_by_the_next(site, load, plan, monkeypatch):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(wrong := measuring(4, box, {3: 41.0}, disposition="damaged"))
    events = declared(wrong), packing(5, pallet, box), measuring(6, box, {3: 4.1})

    async def cut_off(*_):
        raise LedgerError(Code.CONNECTION_LOST)

    with monkeypatch.context() as patch:
        patch.setattr(Delivery, "send_graph", cut_off)
        with pytest.raises(LedgerError, match="IMPORT_INCOMPLETE"):
            site.client("maker/dock").imports.run(plan(*events))
    load(*events)
    assert (related(site, pallet_id), temperatures(site, box_id)) == ({box_id}, [4.1])
    assert site.client().twins.get(box_id).reported == {}


def test_a_repeat_reads_no_twins_facts(load, plan, monkeypatch):
    (pallet, _), (box, _) = new_box(), new_box()
    events = (
        event(4, epcList=[box], disposition="active"),
        packing(5, pallet, box, bizStep="packing"),
    )
    load(*events)
    monkeypatch.delattr(things, "read_samples")
    assert plan(*events).new.total == 0


def test_a_reading_stays_while_any_valid_event_states_it(site, load):
    box, box_id = new_box()
    load(first := measuring(4, box, {3: 4.0}) | {"eventTime": "2026-02-01T00:00:00Z"})
    load(second := measuring(6, box, {3: 4.0, 5: 41.0}))
    assert "not withdrawn" in str(load(declared(second)))
    assert temperatures(site, box_id) == [4.0]
    load(declared(first))
    assert temperatures(site, box_id) == []


def test_two_values_for_one_time_get_advice_about_events(plan):
    box, _ = new_box()
    made = plan(measuring(6, box, {5: 5.0}), measuring(7, box, {5: 6.0}))
    with pytest.raises(LedgerError, match="deviceID") as raised:
        made.check()
    assert "column" not in f"{made} {raised.value}"


def test_a_repeat_does_not_undo_a_persons_return_to_an_earlier_value(site, load, plan):
    box, box_id = new_box()
    events = [
        event(at, epcList=[box], disposition=it) for at, it in ((5, "active"), (6, "damaged"))
    ]
    load(*events)
    site.client().twins.update(box_id, set={"disposition": "active"})
    load(later := event(7, epcList=[box], bizStep="storing"))
    assert plan(*events, later).new.total == 0


def test_a_reading_of_null_is_counted(plan):
    made = plan(measuring(6, new_box()[0], {4: None, 5: 5.0}))
    assert made.losses == {"sensor values that are no plain numbers": 1}


def test_the_plan_counts_a_reading_of_two_events_as_merged(load):
    box, _ = new_box()
    made = load(measuring(6, box, {4: 4.0, 5: 5.0}), measuring(7, box, {5: 5.0}))
    readings = made.accounts["readings"]
    assert (readings.read, readings.new, readings.merged) == (5, 4, 1)
    assert "include 2 samples with events and facts" in str(made)


def test_a_reading_that_is_private_on_another_thing_begins_on_a_new_one_only_with_public(tmp_path):
    (_, known_id), (mistyped, mistyped_id) = new_box(), new_box()
    file = document(tmp_path, measuring(6, mistyped, {5: 5.0}))
    with testing.TestLedger(["maker"], protocol=3) as ledger:
        maker = ledger.client()
        maker.twins.create(known_id)
        maker.twins.record(known_id, {"temperature": [(ledger.now, 4.0)]}, readers=[])
        with pytest.raises(LedgerError, match=r"may be mistyped.*--public"):
            maker.imports.load(file)
        assert [twin.id for twin in maker.twins.summaries()] == [known_id]
        maker.imports.load(file, public=True)
        assert maker.twins.get(mistyped_id).latest["temperature"] == 5.0
