"""Identifiers, events and sensor reports are read without a ledger, and bad ones are refused."""

from copy import deepcopy

import pytest

from tests.support.bulk.epcis import declared, document, event, measuring, packing, time
from twinledger.bulk.recognition import read_recognized
from twinledger.bulk.records import FormatEntry, Loss, Refusal
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.epcis.documents.event_log import events_in, samples_of
from twinledger.plugins.epcis.documents.events import read_event
from twinledger.plugins.epcis.documents.facts import facts_of, targets_of
from twinledger.plugins.epcis.documents.identifiers import party_names, twin_id_of, uri_of
from twinledger.plugins.epcis.documents.sensors import sensed

BOX, LOT = "urn:epc:id:sgtin:0614141.107346.2017", "urn:epc:class:lgtin:4012345.012345.998877"
PALLET = "urn:epc:id:sscc:0614141.1234567890"


def records(path, kind):
    return [each for each in read_recognized(path, path.name) if isinstance(each, kind)]


@pytest.mark.parametrize(
    ("urn", "link", "twin_id"),
    [
        (BOX, "01/10614141073464/10/L/21/2017?17=270101", "sgtin:10614141073464.2017"),
        (PALLET, "00/106141412345678908", "sscc:106141412345678908"),
        (LOT, "01/4012345123456/10/998877", "lgtin:04012345123456.998877"),
        ("urn:epc:idpat:sgtin:4012345.012345.*", "01/04012345123456", "gtin:04012345123456"),
        ("urn:epc:id:sgln:0614141.00777.0", "414/0614141007776", "sgln:0614141007776"),
        ("urn:epc:id:grai:0614141.00777.9", "8003/006141410077769", "grai:0614141007776.9"),
        ("urn:epc:id:giai:4000001.1.A%2FB", "8004/40000011.A%2FB", "giai:40000011.A_.2FB"),
    ],
)
def test_a_urn_and_a_digital_link_name_one_twin(urn, link, twin_id):
    assert twin_id_of(urn) == twin_id_of(f"https://example.com/gs1/{link}") == twin_id
    assert uri_of(twin_id).startswith("https://id.gs1.org/")
    assert twin_id_of(uri_of(twin_id)) == twin_id


def test_a_link_with_a_wrong_check_digit_is_not_taken_for_the_key():
    assert twin_id_of("https://example.com/00/106141412345678907").startswith("https:")


@pytest.mark.parametrize("twin_id", ["box-5", "sscc:5", "AHU_.201"])
def test_a_twin_without_a_key_has_a_urn(twin_id):
    assert twin_id_of(uri_of(twin_id)) == twin_id


def test_a_location_falls_back_on_its_gln():
    assert party_names("urn:epc:id:sgln:0614141.00777.4") == ["0614141007776.4", "0614141007776"]


def test_an_event_is_the_same_after_another_system_has_written_it():
    first = measuring(6, BOX, {4: 5.0, 5: 6.5})
    second = measuring(6, BOX, {5: 6.5, 4: 5}, recordTime=time(9))
    second["eventTime"] = "2026-03-02T07:00:00.000+01:00"
    assert read_event(first).identity == read_event(second).identity
    assert read_event(declared(second)).key == read_event(first).key
    assert read_event(measuring(6, BOX, {4: 5.1})).key != read_event(first).key


def test_no_series_mixes_units_or_devices():
    reports = [
        {"type": "Temperature", "value": 68.9, "uom": "FAH"},
        {"type": "gs1:Temperature", "maxValue": 7},
        {"type": "Speed", "value": 3, "uom": "MTS", "component": "x"},
        {"type": "Density", "value": 2, "uom": "KMQ", "stringValue": "high"},
        {"type": "Mass", "value": 1, "uom": "KGM", "deviceID": "left"},
        {"type": "Mass", "value": 2000, "uom": "GRM", "deviceID": "right"},
    ]
    body = event(6, readPoint={"id": "urn:x:dock"}, sensorElementList=[{"sensorReport": reports}])
    twin_ids, readings, other_count = sensed(read_event(body))
    assert (twin_ids, other_count) == (["urn:x:dock"], 1)
    assert {each.series: each.value for each in readings} == {
        "temperature": 20.5,
        "temperatureMax_noUnit": 7,
        "speed_x": 10.8,
        "density_KMQ": 2,
        "mass_left": 1,
        "mass_right": 2,
    }


def test_a_series_of_many_qualifiers_fits_a_path():
    report = dict.fromkeys(("type", "component", "microorganism"), "x" * 32) | {"value": 1}
    body = event(6, epcList=[BOX], sensorElementList=[{"sensorReport": [report]}])
    assert len(sensed(read_event(body)).readings[0].series) <= 64


def test_a_lot_stays_in_a_container_until_all_of_it_is_taken_out():
    def moving(hour, action, quantity):
        lots = [{"epcClass": LOT, "quantity": quantity}]
        body = packing(hour, PALLET, action=action, childQuantityList=lots)
        return [fact for _, fact in facts_of(read_event(body), with_properties=False)]

    facts = moving(7, "DELETE", 3) + moving(6, "ADD", 10)
    assert targets_of(facts) == {("containsSome", twin_id_of(LOT))}
    assert targets_of(facts + moving(8, "DELETE", 7)) == set()


def test_a_large_transformation_takes_linear_room_and_comes_back_from_its_parts():
    inputs, outputs = ([f"urn:x:{side}-{it}" for it in range(500)] for side in ("in", "out"))
    large = read_event(event(6, "TransformationEvent", inputEPCList=inputs, outputEPCList=outputs))
    assert len([*facts_of(large, with_properties=True)]) == 1_000
    first, *rest = samples_of(large)
    assert [each.text for each in events_in([*rest, first])] == [large.text]
    assert [*events_in(rest)] == [None]


def test_an_event_keeps_only_the_terms_of_its_context_that_it_uses(tmp_path):
    context = ["http://127.0.0.1:9/own.jsonld", {"a": "urn:a:", "b": "urn:b:"}]
    body = event(6, epcList=[BOX], **{"a:x": 1})
    path = document(tmp_path, body, epcisHeader={}, **{"@context": context})
    (entry,) = records(path, FormatEntry)
    assert entry.content.event.body == {"@context": [context[0], {"a": "urn:a:"}], **body}
    assert [each.number for each in records(path, Loss)] == [1]


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"eventTime": "2026-03-02T06:00:00"}, "eventTime is not a time with a zone"),
        ({"eventTime": "1969-03-02T06:00:00Z"}, "eventTime is before 1970"),
        ({"action": "add"}, "action is not ADD, OBSERVE or DELETE"),
        ({"type": "QuantityEvent"}, "an event has an unknown type"),
        ({"epcList": BOX}, "epcList is not a list"),
        ({"epcList": ["a\nb"]}, "an identifier cannot name a twin"),
        ({"x:y": float("nan")}, "a number is NaN or infinite"),
        ({"x:y": "\ud800"}, "a text has half of a surrogate pair, which is no character"),
    ],
)
def test_a_bad_event_is_refused_by_its_cause_and_the_others_are_read(tmp_path, fields, cause):
    path = document(tmp_path, event(5, epcList=[BOX]), event(6, epcList=[BOX]) | fields)
    (refusal,) = records(path, Refusal)
    assert (refusal.cause, refusal.detail[:7]) == (cause, "event 2")
    assert len(records(path, FormatEntry)) == 1


def paths_in(value, path=()):
    entries = enumerate(value) if isinstance(value, list) else ()
    for key, item in value.items() if isinstance(value, dict) else entries:
        yield (*path, key)
        yield from paths_in(item, (*path, key))


def test_a_wrong_type_anywhere_is_refused_or_harmless(tmp_path):
    body = declared(measuring(6, BOX, {5: 1}, ilmd={"x:y": 1}, bizLocation={"id": "urn:x:a"}))
    body |= packing(6, PALLET, BOX, childQuantityList=[{"epcClass": LOT, "quantity": 1}])
    body |= {"sourceList": [{"type": "location", "source": "urn:x:a"}], "bizStep": "packing"}
    mutants = []
    for *above, last in paths_in(body):
        for wrong in (None, True, 10**400, 1e308, "", [], [[]], {}, {"": None}):
            mutants.append(inner := deepcopy(body))
            for key in above:
                inner = inner[key]
            inner[last] = wrong
    path = document(tmp_path, *mutants)
    entries = records(path, FormatEntry)
    assert len(entries) + len(records(path, Refusal)) == len(mutants)
    assert all([*facts_of(each.content.event, with_properties=True)] for each in entries)


def test_a_document_without_events_is_unreadable(tmp_path):
    with pytest.raises(LedgerError, match="no list eventList") as raised:
        records(document(tmp_path, epcisBody=[]), Refusal)
    assert raised.value.code is Code.FILE_UNREADABLE
