"""A log is its member's word only, and shows no more than the series of its twins."""

import json

import pytest

from tests.support.bulk.epcis import (
    PARTIES,
    declared,
    document,
    event,
    export,
    measuring,
    new_box,
    passage,
)
from twinledger import testing
from twinledger.client import LedgerError, Permission, operations
from twinledger.core.consortium.governance.changes import ChangeRules

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

POLAR = "polar/admin"
FOR_POLAR = {"readers": ["member:polar"]}


def test_a_log_keeps_a_reading_no_longer_than_its_series(site, load, plan):
    site.client().models.make_private("Brief", ["member:polar"], keep="100y")
    first, second = (measuring(hour, box, {hour: 5.0}) for box in new_box()[:1] for hour in (5, 6))
    for each in (first, second):
        with pytest.raises(LedgerError, match="Add --keep 36525d"):
            plan(each, model="Brief", **FOR_POLAR).check()
        load(each, model="Brief", keep="36525d", **FOR_POLAR)
    site.client().models.end_private("Brief")


def test_a_ledger_that_requires_models_gets_a_model_for_the_log(tmp_path):
    contents = [{"@type": "Telemetry", "name": "temperature", "schema": "double"}]
    model = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:maker:Box;1", "@type": "Interface"}
    events = [measuring(hour, new_box()[0], {5: 5.0}, **{"x:y": "z" * 2_000}) for hour in (6, 7)]
    with testing.TestLedger(["maker"], protocol=3) as site:
        maker = site.client()
        vote = maker.consortium().plan(ChangeRules((("require_models", 1),)))
        maker.submit(operations.propose(vote.ground, vote.change))
        maker.models.add(model | {"contents": contents})
        for each, readers in zip(events, (None, ["member:maker"]), strict=True):
            path = document(tmp_path, each)
            maker.imports.load(path, model="Box", readers=readers)
            assert maker.imports.plan(path, model="Box", readers=readers).new.total == 0
        assert export(maker, tmp_path / "all.json")[0] == events


@pytest.mark.parametrize("is_granted", [False, True])
def test_a_log_that_another_member_made_or_wrote_is_passed_over(tmp_path, is_granted):
    box, box_id = new_box()
    path = document(tmp_path, true := event(5, epcList=[box], disposition="active"))
    with testing.TestLedger(["maker", "polar"], protocol=3) as site:
        site.admit("maker/dock")
        site.client("maker/admin" if is_granted else POLAR).twins.create("epcis:maker")
        if is_granted:
            site.client().access.grant("epcis:maker", "member:polar", [Permission.WRITE])
        forged = [(1_772_427_600_000_000, json.dumps(declared(true)))]
        site.client(POLAR).twins.record("epcis:maker", {"events": forged})
        dock = site.client("maker/dock")
        site.client().imports.load(path)
        assert dock.imports.plan(path).new.total == 0
        assert dock.twins.get(box_id).reported == {"disposition": "active"}
        events, left_out = export(site.client(), tmp_path / "all.json")
    assert (events, "false_logs" in left_out) == ([true], True)


def test_an_export_does_not_make_the_events_of_others_the_importers(site, load, tmp_path):
    box, box_id = new_box()
    load(true := measuring(5, box, {5: 5.0}))
    load(shipping := passage(6, "shipping", box, "maker", "polar"), declared(true), by=POLAR)
    events, left_out = export(site.client(), tmp_path / "maker.json", prefix=box_id)
    assert (events, "disputed_declarations" in left_out) == ([true, shipping], True)
    path = tmp_path / "polar.json"
    assert len(export(site.client(POLAR), path, prefix=box_id)[0]) == 3
    made = site.client().imports.plan(path, parties=PARTIES)
    assert (made.new.total, made.accounts["entries"].left_out) == (0, 2)
    with testing.TestLedger(["maker", "polar", "swift"], protocol=3) as other:
        maker = other.client()
        assert maker.imports.load(path, parties=PARTIES).recorded.hand_overs == 0
        assert maker.twins.get(box_id).latest["temperature"] == 5.0
        assert export(maker, path)[0] == [true, shipping]
        assert maker.imports.plan(path, parties=PARTIES).new.total == 0


def test_another_members_shipping_event_hides_no_hand_over(site, load, tmp_path):
    box, box_id = new_box()
    load(event(5, epcList=[box]))
    load(passage(6, "shipping", box, "maker", "swift"), by=POLAR)
    authors = [site.identity(), site.identity(POLAR)]
    site.client().custody.hand_over(box_id, "polar", at=1_772_431_200_000_000, authors=authors)
    events, _ = export(site.client(), tmp_path / "all.json", prefix=box_id)
    assert "receiving" in {each.get("bizStep") for each in events}


def test_an_operators_export_counts_the_members_whose_logs_it_cannot_see(site, load, tmp_path):
    box, box_id = new_box()
    load(own := event(5, epcList=[box]))
    load(event(6, epcList=[box]), by=POLAR)
    events, left_out = export(site.client("maker/dock"), tmp_path / "some.json", prefix=box_id)
    assert (events, "hidden_logs" in left_out) == ([own], True)
    events, left_out = export(site.client(), tmp_path / "all.json", prefix=box_id)
    assert (len(events), "hidden_logs" in left_out) == (2, False)


def test_a_custodian_declares_its_event_wrong_and_hears_of_logs_that_it_cannot_read(
    site, load, tmp_path
):
    box, box_id = new_box()
    load(event(4, epcList=[box]))
    site.client().access.grant(box_id, "custodian", [Permission.WRITE, Permission.CORRECT])
    load(passage(5, "shipping", box, "maker", "polar") | {"disposition": "in_transit"})
    site.client(POLAR).imports.load(
        document(tmp_path, passage(6, "receiving", box, "maker", "polar")), parties=PARTIES
    )
    load(wrong := measuring(7, box, {7: 41.0}, disposition="damaged"), by="polar/driver")
    made = load(declared(wrong), by="polar/driver")
    assert [each.code for each in made.warnings] == ["UNREAD_EVENTS"]
    assert site.client().twins.get(box_id).reported["disposition"] == "in_transit"
