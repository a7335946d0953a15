"""A device may write its member's log and facts, but neither relate nor hand over through them."""

from itertools import count
from unittest.mock import Mock

import pytest

from tests.support.bulk.epcis import (
    PARTIES,
    declared,
    document,
    doubts,
    event,
    measuring,
    new_box,
    packing,
    passage,
    record_facts,
    related,
)
from tests.support.bulk.sealing import seal_series
from twinledger.client import Code, LedgerError, Permission
from twinledger.core.ledger.roles import Role
from twinledger.plugins.epcis.documents.event_log import samples_of
from twinledger.plugins.epcis.documents.events import read_event
from twinledger.plugins.epcis.importing.vouching import Writers
from twinledger.server.segments.serving import SegmentCalls

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

_YEARS = count(30)


@pytest.fixture(scope="module")
def device(site):
    site.admit("maker/probe", role=Role.DEVICE)
    return site.client("maker/probe")


@pytest.fixture(params=["public", "private"])
def options(request):
    """A retention of its own gives a test its own series of the log."""
    private = {"readers": ["member:polar"], "public": True, "keep": f"{next(_YEARS)}y"}
    return private if request.param == "private" else {}


def log_series(site, options):
    newest = sorted(site.client().twins.get("epcis:maker").private_series, key=lambda it: it.number)
    return newest[-1].name if options else "events"


def log(device, series, *events):
    samples = [(it.time_us, part) for it in map(read_event, events) for part in samples_of(it)]
    device.twins.record("epcis:maker", {series: samples})


@pytest.mark.parametrize("by", ["maker/admin", "maker/dock"])
def test_a_device_cannot_vouch_for_its_fact_in_its_members_log(site, load, device, options, by):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(event(3, epcList=[pallet, box], disposition="active"), **options)
    record_facts(device, false := packing(10, pallet, action="DELETE"))
    log(device, log_series(site, options), false)
    if options:
        seal_series(site, pallet_id, "epcis")
    assert "by maker/probe" in doubts(load(packing(5, pallet, box), by=by, **options))
    assert related(site, pallet_id) == {box_id}


def test_a_device_cannot_vouch_for_the_fact_of_another_member(site, load, device, options):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(event(3, epcList=[pallet, box], disposition="active"), **options)
    site.client().access.grant(pallet_id, "member:polar", [Permission.WRITE], path="telemetry")
    record_facts(site.client("polar/admin"), false := packing(10, pallet, action="DELETE"))
    log(device, log_series(site, options), false)
    assert "by polar/admin" in doubts(load(packing(5, pallet, box), by="maker/admin", **options))
    assert related(site, pallet_id) == {box_id}


def test_a_device_cannot_make_a_first_import_look_like_a_repeat(site, load, device, options):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(event(3, epcList=[pallet, box], disposition="active"), **options)
    record_facts(device, true := packing(5, pallet, box), packing(6, pallet, action="DELETE"))
    log(device, log_series(site, options), true)
    assert "by maker/probe" in doubts(load(true, **options))
    assert related(site, pallet_id) == {box_id}


def test_a_devices_declaration_prevents_no_packing(site, load, device, options):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    load(event(3, epcList=[pallet, box]), **options)
    true = packing(5, pallet, box, eventID=f"urn:packing:{box_id}")
    disguised = declared(event(5, epcList=[box], eventID=true["eventID"]))
    log(device, log_series(site, options), disguised, declared(true))
    assert "maker/probe" in doubts(load(true, **options))
    assert related(site, pallet_id) == {box_id}
    load(declared(true), **options)
    assert not doubts(load(true, by="maker/admin", **options))
    assert related(site, pallet_id) == set()


def test_a_devices_declaration_keeps_no_wrong_offer_open(site, load, device):
    pallet, _ = new_box()
    load(shipping := passage(5, "shipping", pallet, "maker", "polar"))
    log(device, "events", declared(shipping))
    assert "you withdraw approval" in str(load(declared(shipping)))


def test_a_device_may_declare_its_readings_wrong(site, load, device, tmp_path):
    box, box_id = new_box()
    load(event(3, epcList=[box]))
    wrong = measuring(6, box, {5: 5.0})
    device.imports.load(document(tmp_path, wrong, declared(wrong)), parties=PARTIES)
    assert not doubts(load(wrong))
    assert "temperature" not in site.client().twins.get(box_id).latest


def test_the_sealed_facts_of_a_colleague_count_for_an_operator(site, load):
    (pallet, pallet_id), (box, _) = new_box(), new_box()
    options = {"readers": ["member:polar"], "keep": f"{next(_YEARS)}y"}
    load(packing(10, pallet, box, action="DELETE"), by="maker/admin", **options)
    seal_series(site, pallet_id, "epcis")
    assert (doubts(load(packing(5, pallet, box), **options)), related(site, pallet_id)) == (
        "",
        set(),
    )


def test_a_long_declaration_that_a_colleague_has_begun_counts(site, load):
    (pallet, pallet_id), (box, _) = new_box(), new_box()
    load(wrong := packing(5, pallet, box, note="x" * 2_000))
    begun = read_event(declared(wrong))
    first = begun.time_us, samples_of(begun)[0]
    site.client().twins.record("epcis:maker", {"events": [first]})
    load(declared(wrong))
    assert (doubts(load(wrong)), related(site, pallet_id)) == ("", set())


def test_a_declaration_of_an_unknown_writer_keeps_the_state(site, load, plan, monkeypatch):
    (pallet, _), (box, _), refused = new_box(), new_box(), []
    options = {"readers": ["member:polar"], "keep": f"{next(_YEARS)}y"}
    load(wrong := packing(5, pallet, box), declared(wrong), by="maker/admin", **options)
    seal_series(site, "epcis:maker", log_series(site, options))

    async def as_an_earlier_release(_, request, _caller):
        refused.append(request)
        raise LedgerError(Code.ACCESS_DENIED, "only for admins and auditors")

    monkeypatch.setattr(SegmentCalls, "entries", as_an_earlier_release)
    made = plan(wrong, **options)
    assert (str(made.new), "by an unknown writer" in doubts(made)) == ("nothing", True)
    assert len(refused) == len({each.collection for each in refused})


def test_a_devices_declaration_prevents_no_hand_over(site, load, device):
    pallet, _ = new_box()
    shipping = passage(5, "shipping", pallet, "maker", "polar")
    load(event(3, epcList=[pallet]))
    log(device, "events", declared(shipping))
    assert "you offer" in str(load(shipping))


@pytest.mark.parametrize("is_by_device", [True, False])
def test_only_a_valid_declaration_ends_a_packings_hold_on_its_reading(
    site, load, device, is_by_device
):
    (pallet, pallet_id), (box, _) = new_box(), new_box()
    wrong = measuring(6, pallet, {5: 5.0})
    also = packing(7, pallet, box, sensorElementList=wrong["sensorElementList"])
    load(wrong, also)
    log(device if is_by_device else site.client(), "events", declared(also))
    load(declared(wrong))
    assert len(site.client().twins.samples(pallet_id, "temperature")) == is_by_device


def test_an_event_that_was_declared_wrong_vouches_for_no_fact(site, load):
    (pallet, pallet_id), (box, box_id) = new_box(), new_box()
    false = packing(10, pallet, action="DELETE")
    load(event(3, epcList=[pallet, box]), false, declared(false))
    site.client().access.grant(pallet_id, "member:polar", [Permission.WRITE], path="telemetry")
    record_facts(site.client("polar/admin"), false)
    assert "by polar/admin" in doubts(load(packing(5, pallet, box), by="maker/admin"))
    assert related(site, pallet_id) == {box_id}


def test_without_a_history_no_writer_is_known_to_lack_the_right(site, load, device, monkeypatch):
    (pallet, pallet_id), (box, _) = new_box(), new_box()
    options = {"readers": ["member:polar"], "public": True, "keep": f"{next(_YEARS)}y"}
    load(event(3, epcList=[pallet, box], disposition="active"), **options)
    record_facts(device, packing(10, pallet, action="DELETE"))
    monkeypatch.setattr(Writers, "_follow", Mock(side_effect=LedgerError(Code.PRUNED, "")))
    assert "Not changed" in doubts(load(packing(5, pallet, box), by="maker/admin", **options))
    assert related(site, pallet_id) == set()
