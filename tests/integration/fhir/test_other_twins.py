"""Nothing of an erased patient stays in another twin: no moved number, and no Observation."""

from datetime import datetime

import pytest

from tests.support.cli.user import User
from tests.support.exchange.fhir import NINE, code, observation, patient
from tests.support.exchange.fhir_clinic import erasure_warnings, every_version
from tests.support.lengths import only_full
from twinledger.client import Code, LedgerError, LedgerWarning, Permission, Role
from twinledger.client.delivery.private.single import PrivateWrite
from twinledger.ledger.catalogue.steps import Step

pytestmark = pytest.mark.filterwarnings("ignore:.*were erased, if there were any")

INSURER = ["member:insurer"]
MISFILED = observation(value=777)
MOVED = observation(value=777, of="Patient/p2", status="corrected")
OWN = observation("o2", 70, effectiveDateTime=NINE)
P1 = {"reference": "Patient/p1"}


def corrected_numbers(ledger, twin):
    corrections = (ledger.twins.corrections(twin.id, each.name) for each in twin.private_series)
    return [change.old for each in corrections for it in each for change in it.changes]


def test_a_moved_number_leaves_the_former_patients_series_whose_own_results_stay(site, clinic):
    earlier = observation(value=776, status="preliminary", code=code("2339-0"))
    clinic.load(earlier, OWN, observation("o3", 5, code=code("2339-0")), readers=INSURER)
    clinic.load(MISFILED | {"status": "amended", "meta": {"versionId": "2"}}, readers=INSURER)
    clinic.load(MOVED | {"meta": {"versionId": "3"}})
    twin = clinic.twins()["p1"]
    assert corrected_numbers(site.client("insurer"), twin) == []
    assert (clinic.samples(), clinic.samples("p2")) == ([(8, 5), (9, 70)], [(8, 777)])
    readers = {each.bindings[-1].present_readers for each in twin.private_series}
    assert readers == {("member:clinic", "member:insurer")}
    assert erasure_warnings(clinic.ledger, clinic.twins()["p2"].id) == []
    amended = observation("o2", 71, effectiveDateTime=NINE, status="amended")
    clinic.load(amended, observation("o4", 50), readers=INSURER)
    assert clinic.samples() == [(8, 5), (8, 50), (9, 71)]


@pytest.mark.parametrize("is_back", [False, pytest.param(True, marks=pytest.mark.full)])
def test_the_next_import_of_a_result_fills_the_series_that_its_interrupted_move_has_erased(
    clinic, monkeypatch, is_back
):
    async def fail(*_):
        raise LedgerError(Code.CONNECTION_LOST)

    clinic.load(MISFILED, OWN)
    with monkeypatch.context() as patch:
        patch.setattr(PrivateWrite, "send", fail)
        with pytest.raises(LedgerError, match="IMPORT_INCOMPLETE"):
            clinic.load(MOVED)
    with pytest.raises(LedgerError, match="repeat that import"):
        clinic.ledger.content.erase(clinic.twins()["p2"].id, everything=True)
    clinic.load(MISFILED | {"status": "amended"} if is_back else MOVED, on_conflict="write")
    assert clinic.samples() == [(8, 777)] * is_back + [(9, 70)]


@pytest.mark.full
def test_a_second_move_brings_back_no_sample_that_somebody_has_withdrawn(clinic):
    clinic.load(MISFILED, OWN, observation("o3", 5))
    clinic.load(MOVED)
    twin, nine = clinic.twins()["p1"], datetime.fromisoformat(NINE)
    clinic.ledger.twins.withdraw(twin.id, twin.private_series[0].name, nine, reason="loose")
    with pytest.warns(LedgerWarning, match="keep the number"):
        clinic.load(MOVED | {"id": "o3"})
    assert clinic.samples() == []


def correct_by_hand(ledger, twin_id, series):
    ledger.twins.correct(twin_id, series, datetime.fromisoformat(NINE), 72, reason="typo")


def record_by_hand(ledger, twin_id, series):
    ledger.twins.record(twin_id, {series: [(datetime.fromisoformat("2026-03-01T10:00Z"), 1)]})


def share_from_now_on(ledger, twin_id, series):
    ledger.access.grant(twin_id, INSURER[0], [Permission.READ])
    ledger.content.share(twin_id, f"telemetry/{series}", INSURER)


@pytest.mark.parametrize(
    ("change", "samples"),
    [
        (correct_by_hand, [(9, 72)]),
        pytest.param(record_by_hand, [(9, 70), (10, 1)], marks=pytest.mark.full),
        pytest.param(share_from_now_on, [(9, 70)], marks=pytest.mark.full),
    ],
)
def test_a_series_that_the_files_cannot_restore_is_erased_by_hand_before_the_patient(
    site, clinic, change, samples
):
    clinic.load(MISFILED, OWN)
    twin = clinic.twins()["p1"]
    name, content = twin.private_series[0].name, clinic.ledger.content
    change(clinic.ledger, twin.id, name)
    with pytest.warns(LedgerWarning, match=f"twin erase {twin.id} telemetry/{name} "):
        clinic.load(MOVED)
    assert clinic.samples() == samples
    erasure = "twin", "erase", clinic.twins()["p2"].id, "--all", "--profile", site.profile_file()
    output = User().fail("BAD_REQUEST", *erasure, "--yes")
    assert "Observations stay" in User().follow(Step.ERASE_CONTENT, output, answer="y\n")
    assert "Warning" not in User().type(*erasure, "--yes")
    content.share(twin.id, f"telemetry/{name}", ["member:clinic"], make_private=True)
    clinic.load(clinic.export("out.ndjson")[0])
    assert (clinic.samples(), corrected_numbers(clinic.ledger, twin)) == ([(9, 70)], [])


@pytest.mark.parametrize(
    ("of", "elements"),
    [
        ("Device/d1", {"focus": [P1]}),
        pytest.param("Patient/p2", {"note": [{"authorReference": P1}]}, marks=pytest.mark.full),
    ],
)
def test_a_patient_is_erased_only_once_no_observation_names_that_patient(clinic, of, elements):
    naming = observation("o9", of=of, **elements)
    clinic.load(patient(), naming, observation("o3", 5, of=of))
    twin_id, other = (clinic.twins()[it].id for it in ("p1", of.removeprefix("Patient/")))
    with pytest.raises(LedgerError, match=f"newer version.*twin erase {other} results"):
        clinic.ledger.content.erase(twin_id, everything=True)
    clinic.load(observation("o9", None, of=of, status="entered-in-error"))
    assert "Patient/p1" not in every_version(clinic.ledger, other)
    assert clinic.samples(of.removeprefix("Patient/")) == [(8, 5)]
    assert erasure_warnings(clinic.ledger, twin_id) == []
    plan = clinic.plan(naming, naming | {"id": "o10"}, skip_refused=True)
    assert (plan.new.total, "erased" in plan.refusals[0].cause) == (0, True)


@pytest.mark.full
def test_a_version_that_names_the_same_patients_or_another_practitioner_destroys_none(clinic):
    def version(number, value):
        performers = [P1, {"reference": f"urn:uuid:{number}"}, {"reference": f"Device/{number}"}]
        meta = {"versionId": str(number)}
        return observation(value=value, of="Patient/p2", performer=performers, meta=meta)

    clinic.load(patient(), version(1, 61))
    clinic.load(version(2, 62))
    assert not any(each.erased for each in clinic.twins()["p2"].contents)


@pytest.mark.full
def test_two_patients_who_name_each_other_can_be_erased(clinic):
    of_p2 = observation("o2", of="Patient/p2", performer=[P1])
    clinic.load(observation(performer=[{"reference": "Patient/p2"}]), of_p2)
    first, second = (clinic.twins()[each].id for each in ("p1", "p2"))
    (text,) = erasure_warnings(clinic.ledger, first)
    assert f"twin erase {second} results" in text
    assert erasure_warnings(clinic.ledger, second) == []


@pytest.mark.full
def test_an_identity_that_may_erase_only_the_patient_is_warned(site, clinic):
    site.admit("clinic/clerk", Role.DEVICE)
    clinic.load(patient(), observation(of="Device/d1", focus=[P1]))
    twins, clerk = clinic.twins(), "identity:clinic/clerk"
    clinic.ledger.access.grant(twins["p1"].id, clerk, [Permission.READ, Permission.ADMINISTER])
    for twin_id in (twins["Device/d1"].id, "fhir-clinic-key"):
        clinic.ledger.access.grant(twin_id, clerk, [Permission.READ])
    (text,) = erasure_warnings(site.client("clinic/clerk"), twins["p1"].id)
    assert f"twin erase {twins['Device/d1'].id} results" in text


@pytest.mark.full
def test_a_result_moves_away_from_a_patient_whose_details_alone_were_erased(clinic):
    clinic.load(patient(), MISFILED, OWN)
    twin = clinic.twins()["p1"]
    clinic.ledger.content.erase(twin.id, "details")
    clinic.load(MOVED)
    assert [*clinic.ledger.twins.samples(twin.id, twin.private_series[0].name).values] == [70]
    assert "777" not in every_version(clinic.ledger, twin.id)


@pytest.mark.parametrize("name", ["file/results", *only_full(["results", "details"])])
def test_a_contained_resource_that_names_the_patient_stops_any_erasure_of_files(clinic, name):
    specimen = {"resourceType": "Specimen", "id": "s", "subject": P1}
    clinic.load(patient(), observation(), observation("o2", of="Device/d1", contained=[specimen]))
    with pytest.raises(LedgerError, match="name this patient"):
        clinic.ledger.content.erase(clinic.twins()["p1"].id, name)
