"""Security labels and narratives are found wherever a resource can have them."""

import pytest

from tests.support.bulk.fhir import observation, patient
from twinledger.plugins.fhir.documents.resources import Resource
from twinledger.plugins.fhir.documents.sensitive import labels_of, without_narratives

SYSTEM = "http://terminology.hl7.org/CodeSystem/v3-Confidentiality"
INLINE = "http://hl7.org/fhir/uv/security-label-ds4p/StructureDefinition/extension-inline-sec-label"


@pytest.mark.parametrize(
    ("elements", "labels"),
    [
        ({"meta": {"security": [{"system": SYSTEM, "code": it} for it in "ULMNRV"]}}, {"R", "V"}),
        ({"meta": {"security": [{"system": "urn:ward", "code": "N"}]}}, {"N"}),
        ({"meta": {"security": {"code": "PSY"}}}, {"PSY"}),
        ({"meta": {"security": [{"display": "Ada's"}, {"code": "a b"}, 7]}}, {"invalid"}),
        ({"contained": [patient(meta={"security": [{"code": "HIV"}]})]}, {"HIV"}),
        ({"note": [{"extension": [{"url": INLINE, "valueCoding": {"code": "ETH"}}]}]}, {"ETH"}),
        ({"note": [{"text": "security"}]}, set()),
    ],
)
def test_every_label_counts_but_for_an_ordinary_confidentiality(elements, labels):
    assert labels_of(Resource.of(observation(**elements))) == labels


def test_only_narratives_and_the_display_of_the_patient_are_taken_out():
    plain = observation(contained=[patient()], note=[{"text": "fasting"}])
    told = plain | {
        "text": {"div": "<div>Ada</div>"},
        "subject": plain["subject"] | {"display": "Ada"},
        "contained": [patient(text={"div": "<div>Ada</div>"})],
    }
    bare = without_narratives(Resource.of(told))
    assert bare == Resource.of(plain)
    assert without_narratives(bare) is bare
