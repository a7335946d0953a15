"""Resources, their results and their subjects, as they are read without a ledger."""

import copy
from collections import Counter

import pytest

from tests.support.bulk.fhir import (
    EIGHT,
    MRN,
    NINE,
    bundle,
    code,
    identifier,
    observation,
    patient,
    quantity,
)
from twinledger.bulk.records import Fate, FormatEntry, Loss, Note, Position, Refusal, Tally
from twinledger.plugins.fhir.documents.json_text import json_text, parsed
from twinledger.plugins.fhir.documents.reading import read_fhir
from twinledger.plugins.fhir.documents.resources import Resource, Subject
from twinledger.plugins.fhir.documents.versions import relation

EIGHT_US = 1_772_352_000_000_000


def read(*values):
    return [*read_fhir((Position("f", line), it) for line, it in enumerate(values, start=1))]


def of_kind(kind, records):
    return [each for each in records if isinstance(each, kind)]


def result(**elements):
    (only,) = Resource.of(observation(**elements)).results
    return only


def test_other_resources_and_deletions_are_counted_by_type_also_in_inner_bundles():
    report = {"resourceType": "DiagnosticReport", "contained": [observation()]}
    page = bundle(patient(), bundle({"resourceType": "Condition"}, observation()), report)
    page["entry"].append({"request": {"method": "DELETE", "url": "Observation/o1"}})
    records = read(page | {"link": [{"relation": "next", "url": "http://127.0.0.1:9/"}]})
    assert [each.what for each in of_kind(Loss, records)] == [
        "Condition resources",
        "Observations that DiagnosticReport resources contain",
        "DiagnosticReport resources",
        "entries without a resource, such as deletions",
    ]
    fates = Counter(each.fate for each in of_kind(Tally, records))
    assert (fates, len(of_kind(FormatEntry, records))) == ({Fate.READ: 5, Fate.LEFT_OUT: 3}, 2)
    assert of_kind(Note, records) == [Note("f: it links to a next page, which is not fetched")]


def test_decimals_keep_their_digits():
    text = '{"a":[1.50,1e2,0.10000000000000000001,7,null,true],"b":"é\\n"}'
    assert json_text(parsed(text)) == text


@pytest.mark.parametrize(
    ("elements", "time_us", "precision"),
    [
        ({"effectiveDateTime": "2026-03-01T09:00:00.1234567+01:00"}, EIGHT_US + 123_456, ""),
        ({"effectiveDateTime": "2026-03-01T07:59:60Z"}, EIGHT_US, ""),
        ({"effectiveInstant": EIGHT}, EIGHT_US, ""),
        ({"effectivePeriod": {"start": EIGHT, "end": NINE}}, EIGHT_US, ""),
        ({"effectivePeriod": {"end": EIGHT}}, EIGHT_US, ""),
        ({"effectiveDateTime": "2026-03-01"}, EIGHT_US - 8 * 3_600_000_000, "day"),
    ],
)
def test_a_result_has_the_start_of_its_effective_time(elements, time_us, precision):
    sample = result(**{"effectiveDateTime": None} | elements)
    assert (sample.time_us, sample.measure.time) == (time_us, precision)


@pytest.mark.parametrize(
    ("elements", "exclusion"),
    [
        ({"status": "entered-in-error"}, "in error"),
        ({"status": "cancelled"}, "cancelled"),
        ({"valueQuantity": quantity(5, comparator="<")}, "comparator"),
        ({"value": None, "valueString": "61"}, "no single number"),
        ({"value": None, "dataAbsentReason": {"text": "lost"}}, "dataAbsentReason"),
        ({"modifierExtension": [{"url": "urn:not"}]}, "modifierExtension"),
        ({"referenceRange": [{"modifierExtension": [{"url": "urn:not"}]}]}, "modifierExtension"),
        ({"focus": [{"reference": "Patient/fetus"}]}, "focus"),
        ({"effectiveDateTime": "2026-03"}, "no day"),
        ({"effectiveDateTime": None, "issued": EIGHT}, "no day"),
        ({"effectiveDateTime": "1965-03-01"}, "before 1971"),
        ({"value": 10**400}, "too large"),
    ],
)
def test_a_result_that_a_chart_would_misstate_is_no_sample(elements, exclusion):
    assert exclusion in result(**elements).exclusion
    assert result(**elements).measure is None


def test_another_unit_code_or_panel_is_another_series_but_a_local_code_beside_loinc_is_not():
    local = {"coding": [{"system": "urn:lab", "code": "HR"}, *code()["coding"]]}
    assert result(code=local).measure == result().measure
    others = [
        result(),
        result(valueQuantity=quantity(1, "/s")),
        result(valueQuantity={"value": 61, "unit": "/min"}),
        result(code=code("8893-0")),
        result(value=None, component=[{"code": code(), "valueQuantity": quantity(61)}]),
    ]
    assert len({each.measure for each in others}) == len(others)


@pytest.mark.parametrize(
    ("reference", "subject"),
    [
        ({"reference": "Patient/7/_history/2"}, Subject("Patient/7", (), "own.example/r4")),
        ({"reference": "https://b.example/Device/7"}, Subject("Device/7", (), "b.example")),
        ({"reference": "urn:uuid:1"}, Subject(aliases=("urn:uuid:1",))),
        ({"reference": "Patient?identifier=a%3Ab|7"}, Subject("", ("Patient?identifier=a:b|7",))),
        (
            {"type": "Patient", "identifier": identifier("7")[0]},
            Subject(aliases=(f"Patient?identifier={MRN}|7",)),
        ),
        ({"reference": "Group/7"}, None),
        ({"reference": "#absent"}, None),
        ({"identifier": {"value": "7"}}, None),
        ({"display": "Augusta"}, None),
    ],
)
def test_a_reference_names_its_subject(reference, subject):
    url = "http://own.example/r4/Observation/o1"
    assert Resource.of(observation(subject=reference), url).subject == subject


def nested(depth):
    value = []
    for _ in range(depth):
        value = [value]
    return value


@pytest.mark.parametrize(
    ("resource", "cause"),
    [
        (observation(value=float("nan")), "not finite"),
        (observation(value="61"), "another type"),
        (observation(value=True), "another type"),
        (observation(status="done"), "valid status"),
        (observation(code=None), "lacks a code"),
        (observation(valueString="61"), "several values"),
        (observation(effectiveInstant=EIGHT), "several effective"),
        (observation(effectiveDateTime="2026-03-01T08:00:00"), "+01:00"),
        (observation(effectiveDateTime="2026-02-30"), "not valid"),
        (observation(effectiveDateTime="2026-02-03T24:00:30Z"), "not valid"),
        (observation(context={"reference": "Encounter/1"}), "R4 lacks"),
        (observation(extension=nested(200)), "nested"),
        (patient("a/b"), "id is not valid"),
        (patient(family="\ud800"), "not Unicode"),
        (patient(photo=[{"data": "A" * (5 << 20)}]), "larger than 4 MiB"),
        ({"resourceType": "Augusta Lovelace"}, "resourceType"),
        ({"resourceType": "PATIENT"}, "spelled Patient"),
        (observation(valueQuantity=quantity(None)), "another type"),
        (7, "resourceType"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_a_faulty_resource_is_refused_by_its_cause_and_the_next_one_is_read(resource, cause):
    records = read(bundle(resource, patient()))
    (refusal,) = of_kind(Refusal, records)
    assert cause in refusal.cause
    assert str(refusal.position) == "f, line 1, entry 1"
    assert len(of_kind(FormatEntry, records)) == 1


def paths_in(value, path=()):
    yield path
    keys = value if isinstance(value, dict) else range(len(value) * isinstance(value, list))
    for key in keys:
        if isinstance(value[key], dict | list):
            yield from paths_in(value[key], (*path, key))
        else:
            yield (*path, key)


def test_a_wrong_type_anywhere_raises_nothing_and_no_refusal_quotes_a_value():
    common = {"meta": {"versionId": "1", "lastUpdated": NINE}, "identifier": identifier("7")}
    component = [{"code": code(), "valueQuantity": quantity(1.5)}]
    whole = bundle(
        ("urn:uuid:1", patient(birthDate="1815-12-10", **common)),
        observation(of="#p1", contained=[patient(**common)], component=component, **common),
        observation(effectiveDateTime=None, effectivePeriod={"start": EIGHT}, issued=NINE),
        {"resourceType": "Device", "deviceName": [{"name": "x"}], "patient": {"reference": "a"}},
    )
    originals = [each.content.resource for each in of_kind(FormatEntry, read(whole))]
    for *above, last in filter(None, paths_in(whole)):
        for wrong in (None, 7, "secret value", ["secret value"], {"secret value": []}, [{}]):
            parent = damaged = copy.deepcopy(whole)
            for key in above:
                parent = parent[key]
            parent[last] = wrong
            records = read(damaged)
            assert "secret" not in repr(of_kind(Refusal | Loss, records))
            for resource in (each.content.resource for each in of_kind(FormatEntry, records)):
                assert all(relation(resource, [it]) for it in originals if it.kind == resource.kind)
