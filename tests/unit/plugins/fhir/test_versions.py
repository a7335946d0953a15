"""Which of two resources with one id counts."""

import pytest

from tests.support.bulk.fhir import (
    EIGHT,
    NINE,
    code,
    identifier,
    observation,
    patient,
    quantity,
)
from twinledger.plugins.fhir.documents.json_text import WrittenNumber
from twinledger.plugins.fhir.documents.resources import Resource
from twinledger.plugins.fhir.documents.versions import Relation, differ_only_in_mentions, relation


def compared(new, *known, has_moved=False):
    return relation(Resource.of(new), [*map(Resource.of, known)], has_moved=has_moved)


@pytest.mark.parametrize(
    ("older", "newer"),
    [
        ({"meta": {"lastUpdated": EIGHT}}, {"meta": {"lastUpdated": "2026-03-01T07:30:00-01:00"}}),
        ({"meta": {"versionId": "9"}}, {"meta": {"versionId": "10"}}),
        ({"issued": EIGHT}, {"issued": NINE}),
        ({"status": "preliminary"}, {}),
        ({}, {"status": "corrected"}),
        ({"status": "amended"}, {"status": "entered-in-error"}),
        ({"status": "cancelled", "meta": {"versionId": "2"}}, {"meta": {"versionId": "3"}}),
    ],
)
def test_meta_then_the_time_of_issue_and_then_the_status_order_two_versions(older, newer):
    first, second = observation(value=61, **older), observation(value=62, **newer)
    assert (compared(second, first), compared(first, second)) == (Relation.NEWER, Relation.OLDER)


def test_the_order_of_keys_and_the_form_of_the_reference_make_no_new_version():
    other = dict(reversed(observation(of="urn:uuid:1").items()))
    assert compared(other, observation()) is Relation.SAME


def test_without_a_sign_of_age_even_a_version_that_was_replaced_may_be_the_newer():
    first, second = observation(status="amended"), observation(value=62, status="amended")
    assert compared(second, first) is Relation.UNORDERED
    assert compared(first, first, second) is Relation.UNORDERED


@pytest.mark.parametrize("other", [{"code": code("2339-0")}, {"effectiveDateTime": NINE}])
def test_a_later_observation_of_another_test_or_time_must_say_that_it_is_a_revision(other):
    old = observation(issued=EIGHT)
    assert compared(observation(issued=NINE, **other), old) is Relation.DOUBTFUL
    assert compared(observation(issued=NINE, status="amended", **other), old) is Relation.NEWER


@pytest.mark.parametrize(
    ("elements", "outcome"),
    [
        ({"gender": "female"}, Relation.NEWER),
        ({"family": "King", "identifier": identifier("7")}, Relation.NEWER),
        ({"family": "King"}, Relation.DOUBTFUL),
        ({"identifier": identifier("8")}, Relation.DOUBTFUL),
        ({"family": "Babbage", "birthDate": "1791-12-26"}, Relation.ANOTHER),
    ],
)
def test_a_newer_patient_is_the_same_person_unless_name_birth_or_identifier_differ(
    elements, outcome
):
    old = patient(identifier=identifier("7"), birthDate="1815-12-10", meta={"versionId": "1"})
    assert compared(patient(meta={"versionId": "2"}, **elements), old) is outcome


def test_the_same_id_at_another_server_is_another_resource():
    first, second = (Resource.of(patient(), f"https://{it}.example/Patient/p1") for it in "ab")
    assert relation(second, [first]) is Relation.ANOTHER
    assert relation(Resource.of(patient()), [first]) is Relation.SAME


P1, DOCTOR = {"reference": "Patient/p1"}, {"reference": "Practitioner/7"}
BY_P1 = {"url": "urn:example:taken-by", "valueReference": P1}
SLIPPED = {"url": "urn:example:reliability", "valueCode": "slipped"}
NOTE = {"text": "It itches"}
MOTHER = {"resourceType": "RelatedPerson", "id": "m", "patient": P1}


def measured(*extensions):
    value = quantity(61, extension=[*extensions]) if extensions else quantity(61)
    return {"component": [{"code": code(), "valueQuantity": value}]}


@pytest.mark.parametrize(
    ("sent", "edited"),
    [
        ({"performer": [P1, DOCTOR], "text": {"div": "By Ada"}}, {"performer": [DOCTOR]}),
        ({"focus": [P1]}, {"focus": [{"display": "erased"}]}),
        ({"note": [NOTE | {"authorReference": P1}]}, {"note": [NOTE]}),
        ({"_status": {"extension": [BY_P1]}}, {}),
        ({"contained": [MOTHER], "performer": [{"reference": "#m"}]}, {}),
        ({"contained": [patient("m")], "focus": [{"reference": "#m"}]}, {}),
        (measured(BY_P1, SLIPPED), measured(SLIPPED)),
    ],
)
def test_a_version_from_which_a_patient_was_taken_out_is_recognized(sent, edited):
    versions = (Resource.of(observation(of="Patient/p2") | each) for each in (sent, edited))
    assert differ_only_in_mentions(*versions)


@pytest.mark.parametrize(
    ("sent", "edited"),
    [
        (measured(SLIPPED), measured()),
        (measured(BY_P1, SLIPPED), measured()),
        (measured(), measured(SLIPPED)),
        ({"extension": [SLIPPED]}, {}),
        ({"note": [NOTE]}, {}),
        ({"performer": [DOCTOR]}, {}),
        ({"contained": [{"resourceType": "Specimen", "id": "s"}]}, {}),
        ({"valueQuantity": quantity(WrittenNumber("1.50"))}, {"valueQuantity": quantity(1.5)}),
    ],
)
def test_no_amendment_passes_for_the_version_from_which_a_patient_was_taken_out(sent, edited):
    stored = observation(of="Patient/p2")
    versions = stored | {"focus": [P1]} | sent, stored | edited
    assert not differ_only_in_mentions(*map(Resource.of, versions))
