"""A log is its member's word only, and shows no more than the series of its twins."""

import json
import warnings

import pytest

from tests.support.exchange.epcis import (
    PARTIES,
    declared,
    document,
    event,
    measuring,
    new_box,
    passage,
)
from twinledger import testing
from twinledger.client import Code, LedgerError, LedgerWarning, Permission, operations
from twinledger.consortium.governance.changes import ChangeRules

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

POLAR = "polar/admin"
FOR_POLAR = {"readers": ["member:polar"]}


def export(ledger, path, **options):
    result = ledger.export(path, format="epcis", force=True, **options)
    events = json.loads(path.read_text(encoding="utf-8"))["epcisBody"]["eventList"]
    return events, {each.kind for each in result.left_out}


def test_a_member_that_lost_a_series_gets_no_further_reading_through_the_log(site, load, plan):
    box, box_id = new_box()
    load(measuring(6, box, {5: 5.0}), **FOR_POLAR)
    with pytest.warns(LedgerWarning, match="came as EPCIS events stay readable"):
        site.client().content.unshare(box_id, "temperature", ["member:polar"])
    with pytest.raises(LedgerError, match="member:polar may not read temperature"):
        plan(measuring(8, box, {7: 6.0}), **FOR_POLAR).check()
    load(measuring(8, box, {7: 6.0}), readers=["member:maker"])


def test_a_log_keeps_a_reading_no_longer_than_its_series(site, load, plan):
    site.client().models.make_private("Brief", ["member:polar"], keep="100y")
    first, second = (measuring(hour, box, {hour: 5.0}) for box in new_box()[:1] for hour in (5, 6))
    for each in (first, second):
        with pytest.raises(LedgerError, match="Add --keep 36525d"):
            plan(each, model="Brief", **FOR_POLAR).check()
        load(each, model="Brief", keep="36525d", **FOR_POLAR)
    site.client().models.end_private("Brief")


def test_an_erasure_names_the_log_and_no_import_undoes_it(tmp_path):
    box, box_id = new_box()
    path = document(tmp_path, measuring(6, box, {5: 5.0}))
    with testing.TestLedger(["maker", "polar"], protocol=3) as site:
        maker = site.client()
        maker.imports.load(path, **FOR_POLAR)
        maker.imports.load(plain := document(tmp_path, event(7, epcList=[box])), **FOR_POLAR)
        (series,) = (each.name for each in maker.twins.get("epcis:maker").private_series)
        with pytest.warns(LedgerWarning, match=f"twin erase epcis:maker {series}"):
            maker.content.erase(box_id, "temperature")
        events, left_out = export(maker, tmp_path / "rest.json")
        assert (len(events), "erased_readings" in left_out) == (1, True)
        maker.content.erase("epcis:maker", series)
        made = maker.imports.plan(path, readers=["member:maker"], skip_refused=True)
        assert ([it.code for it in made.refusals], made.new.total) == ([Code.SERIES_ERASED], 0)
        with pytest.raises(LedgerError, match="were erased"):
            maker.imports.load(plain)
        made = maker.imports.plan(plain, readers=["member:maker"])
        assert "WAS_ERASED" in {each.code for each in made.warnings}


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


def test_an_erasure_names_only_the_logs_that_may_have_readings_of_its_twin(tmp_path):
    with testing.TestLedger(["maker"], protocol=3) as site:
        maker, private = site.client(), {"readers": ["member:maker"]}
        maker.imports.load(document(tmp_path, measuring(6, new_box()[0], {5: 5.0})), **private)
        maker.twins.create("pump")
        maker.twins.record("pump", {"flow": [(1_772_427_600_000_000, 1.0)]}, **private)
        with warnings.catch_warnings(action="error", category=LedgerWarning):
            maker.content.erase("pump", "flow")
        path = document(tmp_path, measuring(6, "urn:twinledger:twin:pump", {5: 5.0}))
        maker.imports.load(path, **private)
        with pytest.warns(LedgerWarning, match=r"events: `[^`]* private-\w+-any [^`]*`\."):
            maker.content.erase("pump", "temperature")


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
