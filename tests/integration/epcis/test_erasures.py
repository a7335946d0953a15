"""An event holds its readings, so no erasure or removal of a reader may overlook the logs."""

import re
import warnings
from datetime import UTC, datetime

import pytest

from tests.support.bulk.epcis import (
    GLNS,
    document,
    event,
    export,
    measuring,
    new_box,
    packing,
    passage,
)
from tests.support.cli.user import User
from twinledger import testing
from twinledger.client import Code, LedgerError, LedgerWarning, Permission, operations
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.ledger.catalogue.steps import Step

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

FOR_POLAR = {"readers": ["member:polar"]}


@pytest.fixture
def site():
    with testing.TestLedger(["maker", "polar"], protocol=3) as made:
        yield made


def log_series(refusal, command):
    """Returns the series of the maker's log that a refusal names."""
    return re.search(rf"twin {command} epcis:maker (private-[\w-]+)", str(refusal.value))[1]


def strictly():
    return warnings.catch_warnings(action="error", category=LedgerWarning)


def test_a_reader_is_removed_from_the_log_first_and_then_has_no_reading(site, tmp_path):
    (box, box_id), maker = new_box(), site.client()
    plain = event(7, epcList=[box])
    maker.imports.load(document(tmp_path, measuring(6, box, {5: 5.0}), plain), **FOR_POLAR)
    with pytest.raises(LedgerError, match="would keep them") as refusal:
        maker.content.unshare(box_id, "temperature", ["member:polar"])
    maker.content.unshare("epcis:maker", log_series(refusal, "unshare"), ["member:polar"])
    with strictly():
        maker.content.unshare(box_id, "temperature", ["member:polar"])
    assert export(site.client("polar/admin"), tmp_path / "rest.json")[0] == [plain]
    later = document(tmp_path, measuring(8, box, {7: 6.0}))
    with pytest.raises(LedgerError, match="member:polar may not read temperature"):
        maker.imports.load(later, **FOR_POLAR)
    maker.imports.load(later, readers=["member:maker"])


def test_an_erasure_takes_the_log_along_and_only_the_other_events_come_back(site, tmp_path):
    (box, box_id), (other, other_id), maker = new_box(), new_box(), site.client()
    rest = [measuring(6, other, {5: 7.0}), event(7, epcList=[box])]
    maker.imports.load(document(tmp_path, measuring(6, box, {5: 5.0}), *rest), **FOR_POLAR)
    with pytest.raises(LedgerError, match="would keep them") as refusal:
        maker.content.erase(box_id, everything=True)
    export(maker, saved := tmp_path / "saved.json")
    maker.content.erase("epcis:maker", series := log_series(refusal, "erase"))
    with strictly():
        maker.content.erase(box_id, everything=True)
    assert export(maker, tmp_path / "plain.json")[0] == rest[1:]
    with pytest.raises(LedgerError, match="were erased"):
        maker.imports.load(document(tmp_path, event(6, epcList=[box])))
    maker.content.share("epcis:maker", series, ["member:polar"], make_private=True)
    made = maker.imports.plan(saved, skip_refused=True, **FOR_POLAR)
    assert [each.code for each in made.refusals] == [Code.SERIES_ERASED]
    assert "WAS_ERASED" in {each.code for each in made.warnings}
    maker.imports.run(made)
    assert export(maker, tmp_path / "rest.json")[0] == rest
    assert maker.twins.samples(other_id, "temperature").values == [7.0]


def test_a_log_without_the_readings_stops_nothing(site, tmp_path):
    (box, box_id), maker = new_box(), site.client()
    maker.imports.load(document(tmp_path, measuring(6, box, {5: 5.0})), **FOR_POLAR)
    maker.twins.create("pump")
    maker.twins.create(other_id := new_box()[1])
    for twin_id, series in ((box_id, "flow"), ("pump", "flow"), (other_id, "temperature")):
        maker.twins.record(twin_id, {series: [(1_772_427_600_000_000, 1.0)]}, **FOR_POLAR)
        with strictly():
            maker.content.erase(twin_id, series)
    maker.twins.create("fan")
    path = document(tmp_path, measuring(6, "urn:twinledger:twin:fan", {5: 5.0}))
    maker.imports.load(path, **FOR_POLAR)
    with pytest.raises(LedgerError, match="would keep them") as refusal:
        maker.content.erase("fan", "temperature")
    assert log_series(refusal, "erase").endswith("-any")


@pytest.mark.parametrize(
    ("by", "text"), [("maker/admin", "Ask it to run"), ("maker/dock", "not be read: epcis:polar")]
)
def test_another_members_log_stops_no_erasure_and_is_named(site, tmp_path, by, text):
    (box, box_id), maker = new_box(), site.client()
    site.admit("maker/dock")
    maker.twins.create(box_id)
    maker.access.grant(box_id, "member:polar", [Permission.WRITE])
    path = document(tmp_path, measuring(6, box, {5: 5.0}))
    site.client("polar/admin").imports.load(path, readers=["member:maker"])
    with pytest.warns(LedgerWarning, match=text):
        site.client(by).content.erase(box_id, "temperature")
    assert export(maker, tmp_path / "rest.json") == ([], {"erased_readings", "eventless_twins"})


@pytest.mark.parametrize("reader", ["all", "member:polar"])
def test_removing_the_reader_all_takes_the_readings_from_the_logs_readers(site, tmp_path, reader):
    (box, box_id), maker = new_box(), site.client()
    maker.twins.create(box_id)
    maker.twins.record(box_id, {"temperature": [(1_772_427_600_000_000, 5.0)]}, readers=["all"])
    path = document(tmp_path, measuring(6, box, {5: 5.0}))
    maker.imports.load(path, readers=[reader], existing_terms=True)
    removal = "twin", "unshare", box_id, "temperature", "all", "--profile", site.profile_file()
    User().follow(Step.UNSHARE_CONTENT, User().fail("BAD_REQUEST", *removal))
    User().type(*removal)
    assert export(site.client("polar/admin"), tmp_path / "rest.json")[0] == []


def test_a_member_that_loses_readings_of_its_own_log_is_asked_to_erase_them(site, tmp_path):
    (box, box_id), maker = new_box(), site.client()
    maker.twins.create(box_id)
    maker.access.grant(box_id, "member:polar", [Permission.WRITE])
    path = document(tmp_path, measuring(6, box, {5: 5.0}))
    site.client("polar/admin").imports.load(path, readers=["member:maker"])
    with pytest.warns(LedgerWarning, match="Ask it to run `twinledger twin erase epcis:polar"):
        maker.content.unshare(box_id, "temperature", ["member:polar"])


def test_a_removal_that_the_ledger_refuses_asks_for_no_change_of_the_log(site, tmp_path):
    (box, box_id), maker = new_box(), site.client()
    maker.imports.load(document(tmp_path, measuring(6, box, {5: 5.0})), **FOR_POLAR)
    with pytest.raises(LedgerError, match="must keep a reader of its owner"):
        maker.content.unshare(box_id, "temperature", ["member:maker"])


def test_an_erasure_of_private_facts_takes_their_events_along(site, tmp_path):
    (pallet, pallet_id), (box, box_id), maker = new_box(), new_box(), site.client()
    (other, _), fan = new_box(), "urn:twinledger:twin:fan"
    kept = packing(7, pallet, other)
    path = document(tmp_path, packing(5, pallet, fan), packing(6, pallet, box), kept)
    maker.imports.load(path, **FOR_POLAR)
    with pytest.raises(LedgerError, match="would keep them"):
        maker.content.unshare(pallet_id, "epcis", ["member:polar"])
    for twin_id in ("fan", box_id):
        with pytest.raises(LedgerError, match="would keep them") as refusal:
            maker.content.erase(twin_id, everything=True)
    maker.content.erase("epcis:maker", series := log_series(refusal, "erase"))
    with strictly():
        maker.content.erase(box_id, everything=True)
        maker.content.erase("fan", everything=True)
    maker.content.share("epcis:maker", series, ["member:polar"], make_private=True)
    maker.imports.load(path, skip_refused=True, **FOR_POLAR)
    assert export(maker, tmp_path / "rest.json")[0] == [kept]


def test_an_erasure_of_facts_stops_no_repeat_of_a_public_file(site, tmp_path):
    (box, box_id), maker = new_box(), site.client()
    maker.imports.load(public := document(tmp_path, event(3, epcList=[box], disposition="active")))
    maker.content.share(box_id, "epcis", ["member:polar"], make_private=True)
    maker.content.erase(box_id, everything=True)
    assert str(maker.imports.load(public).recorded) == "nothing"


def test_a_box_whose_facts_were_erased_can_be_shipped_later(site, tmp_path):
    (pallet, _), (box, box_id), maker = new_box(), new_box(), site.client()
    maker.imports.load(document(tmp_path, packing(5, pallet, box, action="DELETE")), **FOR_POLAR)
    maker.content.erase("epcis:maker", everything=True)
    maker.content.erase(box_id, everything=True)
    (erased,) = maker.twins.get(box_id).private_series[0].bindings
    later = datetime.fromtimestamp(erased.to_us // 10**6 + 1, UTC).isoformat()
    shipping = passage(0, "shipping", box, "maker", "polar") | {"eventTime": later}
    parties = {GLNS[each]: each for each in site.members}
    result = maker.imports.load(document(tmp_path, shipping), parties=parties, public=True)
    assert "1 hand-over" in str(result.recorded)


def test_the_printed_steps_of_an_erasure_work_where_models_are_required(
    site, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    (box, box_id), (other, _), maker, user = new_box(), new_box(), site.client(), User()
    vote = maker.consortium().plan(ChangeRules((("require_models", 1),)))
    authors = [site.identity(), site.identity("polar/admin")]
    maker.submit(operations.propose(vote.ground, vote.change), authors=authors)
    model = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:maker:Box;1", "@type": "Interface"}
    contents = [{"@type": "Telemetry", "name": "temperature", "schema": "double"}]
    maker.models.add(model | {"contents": contents})
    rest = [measuring(6, other, {5: 7.0}), event(7, epcList=[box])]
    path = document(tmp_path, measuring(6, box, {5: 5.0}), *rest)
    at = "--yes", "--profile", site.profile_file()
    user.type(*(load := ("import", path, "--model", "Box", "--for", "member:polar", *at)))
    refusal = user.fail("BAD_REQUEST", *(erasure := ("twin", "erase", box_id, "--all", *at)))
    assert "also those of other twins" in refusal
    user.follow(Step.ERASE_CONTENT, refusal, answer="y\n")
    assert "Warning" not in user.type(*erasure)
    user.follow(Step.BEGIN_SERIES_AGAIN, user.fail("IMPORT_REFUSED", *load))
    user.type(*load, "--skip-refused")
    assert sorted(export(maker, tmp_path / "rest.json")[0], key=lambda it: it["eventTime"]) == rest


def test_an_operator_that_erases_facts_hears_of_the_logs_that_it_cannot_see(site, tmp_path):
    site.admit("maker/dock")
    dock, fan = site.client("maker/dock"), "urn:twinledger:twin:fan"
    dock.imports.load(document(tmp_path, packing(5, new_box()[0], fan)), **FOR_POLAR)
    dock.content.erase("epcis:maker", everything=True)
    with pytest.warns(LedgerWarning, match="could not be read: epcis:polar"):
        dock.content.erase("fan", everything=True)
