"""Observations become series, and later versions correct them."""

from datetime import datetime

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
from tests.support.bulk.fhir_clinic import Clinic
from tests.support.lengths import only_full
from twinledger.bulk.importing.delivery import Delivery
from twinledger.client import Code, LedgerError
from twinledger.plugins.fhir.importing import series
from twinledger.plugins.fhir.stored import logs


def causes(plan):
    return " ".join(each.cause for each in (*plan.refusals, *plan.conflicts))


def test_each_component_and_unit_is_a_series_whose_legend_a_reader_sees(clinic):
    parts = [
        {"code": code("8480-6", "Systolic"), "valueQuantity": quantity(120, "mm[Hg]")},
        {"code": code("8462-4", "Diastolic"), "dataAbsentReason": {"text": "cuff"}},
    ]
    plan = clinic.load(
        patient(identifier=identifier("4711")),
        observation(),
        observation("o2", valueQuantity=quantity(1.5, "/s")),
        observation("o3", None, code=code("85354-9"), component=parts),
        observation("o4", valueQuantity=quantity(5, comparator="<")),
    )
    assert str(plan.accounts["readings"]) == "3 new + 1 without a value + 1 left out"
    twin = clinic.twins()["p1"]
    details = {"id": "p1", "names": ["Augusta Lovelace"], "identifiers": ["4711"]}
    assert twin.reported["details"] == details
    legends = {value: twin.reported[name] for name, value in twin.latest.items()}
    assert {value: each["unit"] for value, each in legends.items()} == {
        61: "/min",
        1.5: "/s",
        120: "mm[Hg]",
    }
    assert (legends[120]["display"], legends[120]["code"], legends[120]["panel"]) == (
        "Systolic",
        "http://loinc.org|8480-6",
        "http://loinc.org|85354-9",
    )


def test_two_results_at_one_time_both_count_and_only_the_amended_one_changes(clinic):
    clinic.load(observation(), observation("o2", 61))
    clinic.load(observation("o3", 70))
    plan = clinic.load(observation("o2", 65, status="amended"))
    assert (plan.new.corrections, plan.new.samples) == (1, 0)
    assert clinic.samples() == [(8, 61), (8, 65), (8, 70)]
    stale = clinic.plan(observation(), observation("o2", 61), observation("o2", 50))
    assert (stale.new.total, stale.accounts["entries"].left_out) == (0, 2)


@pytest.mark.full
def test_a_correction_may_change_the_time_the_test_and_the_patient(clinic):
    first = observation(meta={"versionId": "1"})
    clinic.load(first)
    clinic.load(observation(effectiveDateTime=NINE, meta={"versionId": "2"}))
    assert clinic.samples() == [(9, 61)]
    clinic.load(observation(value=5, code=code("2339-0"), meta={"versionId": "3"}))
    assert clinic.samples() == [(8, 5)]
    clinic.load(observation(code=code("2339-0"), of="Patient/p2", meta={"versionId": "4"}))
    assert (clinic.samples(), clinic.samples("p2")) == ([], [(8, 61)])
    assert clinic.plan(first).accounts["entries"].left_out == 1
    clinic.load(observation(meta={"versionId": "5"}))
    assert (clinic.samples(), clinic.samples("p2")) == ([(8, 61)], [])


def test_another_patients_other_test_under_the_same_id_is_no_amendment(clinic):
    clinic.load(observation())
    plan = clinic.plan(observation(of="Patient/p2", code=code("2339-0"), status="amended"))
    assert ("--source NAME" in causes(plan), plan.new.total) == (True, 0)


@pytest.mark.full
def test_an_amendment_back_to_an_earlier_value_is_not_taken_for_an_old_file(clinic):
    first, second = (observation(value=it, status="amended") for it in (64, 65))
    clinic.load(first, second, on_conflict="write")
    assert "which is newer" in causes(clinic.plan(first))
    clinic.load(first, on_conflict="write")
    assert clinic.samples() == [(8, 64)]


@pytest.mark.full
def test_a_result_whose_sample_cannot_be_read_is_not_withdrawn_in_silence(site, clinic):
    site.admit("clinic/locum")
    clinic.load(observation(), readers=["identity:clinic/admin"])
    twin_id, readers = clinic.twins()["p1"].id, ["identity:clinic/locum"]
    for top in ("file", "reported", "telemetry"):
        clinic.ledger.content.share(twin_id, f"{top}/results", readers)
    locum = Clinic(site.client("clinic/locum"), clinic.folder, clinic.source)
    plan = locum.plan(observation(status="cancelled"), readers=[*readers, "identity:clinic/admin"])
    assert "cannot read" in causes(plan)


def test_a_result_in_error_stops_counting_and_may_be_entered_again(clinic):
    clinic.load(observation(), observation("o2", 99, status="cancelled"))
    clinic.load(observation(status="entered-in-error"))
    assert clinic.samples() == []
    clinic.load(observation("o3"), observation())
    assert clinic.samples() == [(8, 61)]


@pytest.mark.full
def test_a_result_in_error_stops_counting_although_it_has_lost_its_subject(clinic):
    clinic.load(observation())
    clinic.load(observation(status="entered-in-error", subject=None))
    assert clinic.samples() == []


@pytest.mark.parametrize("order", [1, *only_full([-1])])
def test_of_the_versions_in_one_file_only_the_newest_is_a_sample(clinic, order):
    versions = [observation(of="Patient/p2"), observation(value=62, status="corrected")]
    plan = clinic.load(*versions[::order])
    assert (plan.new.samples, plan.new.corrections, clinic.samples()) == (1, 0, [(8, 62)])


def test_a_different_result_of_unknown_age_is_a_conflict(clinic):
    clinic.load(observation())
    with pytest.raises(LedgerError, match=r"which is newer.*keeps the stored resources") as error:
        clinic.plan(observation(value=62)).check()
    assert error.value.code is Code.IMPORT_CONFLICT
    clinic.load(observation(value=62), on_conflict="write")
    assert clinic.samples() == [(8, 62)]


@pytest.mark.full
def test_a_persons_correction_outlasts_the_same_file_but_not_a_newer_version(clinic):
    clinic.load(observation(), observation("o2", 70, effectiveDateTime=NINE))
    twin, times = clinic.twins()["p1"], [*map(datetime.fromisoformat, (EIGHT, NINE))]
    clinic.ledger.twins.correct(twin.id, twin.private_series[0].name, times[0], 63, reason="typo")
    clinic.ledger.twins.withdraw(twin.id, twin.private_series[0].name, times[1], reason="loose")
    assert clinic.plan(observation(), observation("o2", 70, effectiveDateTime=NINE)).new.total == 0
    clinic.load(observation(value=64, status="amended"))
    assert clinic.samples() == [(8, 64)]


@pytest.mark.full
def test_observations_without_an_id_are_known_by_their_content_and_their_patient(clinic):
    pulses = [observation(None), observation(None, 62), observation(None, of="Patient/p2")]
    plan = clinic.load(*pulses, pulses[0])
    assert (plan.accounts["entries"].merged, clinic.samples("p2")) == (1, [(8, 61)])
    for value, status in ((70, "final"), (71, "amended")):
        clinic.load(observation(None, value, identifier=identifier("lab-1"), status=status))
    assert clinic.samples() == [(8, 61), (8, 62), (8, 71)]


def test_every_kind_of_reference_finds_the_patient_of_an_earlier_import(clinic):
    clinic.load(observation("early", 0))
    clinic.load(bundle(("urn:uuid:5f1e", patient(identifier=identifier("7")))))
    contained = [patient("inner", identifier=identifier("7"))]
    clinic.load(
        observation("o1", 1, "https://clinic.example/r4/Patient/p1/_history/3"),
        observation("o2", 2, "urn:uuid:5f1e"),
        observation("o3", 3, f"Patient?identifier={MRN}|7"),
        observation("o4", 4, subject={"identifier": identifier("7")[0]}),
        observation("o5", 5, "#inner", contained=contained),
    )
    assert ([*clinic.twins()], clinic.samples()) == (["p1"], [(8, each) for each in range(6)])


@pytest.mark.full
def test_a_urn_that_two_bundles_use_means_the_patient_of_its_own_bundle(clinic):
    first, second = (
        bundle(("urn:uuid:1", patient(f"p{it}")), observation(f"o{it}", it, "urn:uuid:1"))
        for it in (1, 2)
    )
    clinic.load(first, second)
    assert (clinic.samples("p1"), clinic.samples("p2")) == ([(8, 1)], [(8, 2)])
    assert "of several" in causes(clinic.plan(observation("o3", of="urn:uuid:1")))
    again = clinic.plan(clinic.export("out.json")[0])
    assert (again.new.total, again.refusals) == (0, ())


@pytest.mark.parametrize(
    ("elements", "cause"),
    [
        ({"of": "urn:uuid:unknown"}, "no known Patient"),
        ({"of": "Group/herd"}, "no Patient or Device"),
        ({"effectiveDateTime": "2999-01-01"}, "future"),
    ],
)
def test_a_refused_observation_makes_no_twin(clinic, elements, cause):
    plan = clinic.plan(observation(**elements), skip_refused=True)
    assert (cause in causes(plan), plan.new.total) == (True, 0)


def test_an_id_of_another_person_is_refused_with_its_results_until_a_source_is_named(clinic):
    clinic.load(patient(birthDate="1815-12-10"))
    other = patient(family="Babbage", birthDate="1791-12-26"), observation()
    plan = clinic.plan(*other, skip_refused=True, on_conflict="write")
    assert (plan.new.total, plan.accounts["entries"].refused) == (0, 2)
    assert "--source NAME" in causes(plan)
    assert clinic.load(*other, source=f"{clinic.source}b").new.twins == 1
    with pytest.raises(LedgerError, match="use the same FHIR id"):
        clinic.ledger.export(clinic.folder / "both.json", format="fhir", prefix=clinic.prefix[:-1])


@pytest.mark.full
def test_a_result_for_the_same_id_at_another_server_is_refused(clinic):
    clinic.load(bundle(("https://a.example/Patient/p1", patient())))
    plan = clinic.plan(bundle(("https://b.example/Observation/o1", observation())))
    assert "another server" in causes(plan)


@pytest.mark.full
def test_results_that_name_two_servers_for_one_id_are_not_one_patients(clinic):
    first, second = (observation(it, of=f"https://{it}.example/Patient/p1") for it in "ab")
    assert clinic.load(first, second, skip_refused=True).new.samples == 1
    assert "another server" in causes(
        clinic.plan(bundle(("https://b.example/Patient/p1", patient())))
    )


def test_a_subject_whose_identifier_is_another_patients_is_refused(clinic):
    subjects = (
        {"reference": f"Patient/{it}", "identifier": identifier("7")[0]} for it in ("p1", "p2")
    )
    results = (observation(f"o{number}", subject=it) for number, it in enumerate(subjects))
    plan = clinic.plan(patient(identifier=identifier("7")), patient("p2"), *results)
    assert (plan.new.samples, "different Patients" in causes(plan)) == (1, True)


@pytest.mark.full
def test_a_changed_patient_replaces_the_details(clinic):
    for version, family in enumerate(("Byron", "Lovelace")):
        meta = {"versionId": str(version)}
        clinic.load(patient(family=family, identifier=identifier("7"), meta=meta))
    assert clinic.twins()["p1"].reported["details"]["names"] == ["Augusta Lovelace"]


def test_the_same_file_completes_an_import_that_stopped_before_its_samples(clinic, monkeypatch):
    async def fail(*_, **__):
        raise LedgerError(Code.CONNECTION_LOST)

    clinic.load(observation())
    resources = observation(value=62, status="amended"), observation("o2", effectiveDateTime=NINE)
    with monkeypatch.context() as patch:
        patch.setattr(Delivery, "send_samples", fail)
        with pytest.raises(LedgerError, match="IMPORT_INCOMPLETE"):
            clinic.load(*resources)
    assert "other readers" in causes(clinic.plan(*resources, readers=["member:insurer"]))
    assert str(clinic.load(*resources).new) == "1 sample, 1 correction"
    assert clinic.samples() == [(8, 62), (9, 61)]


@pytest.mark.full
def test_a_full_file_is_followed_by_another_and_is_not_written_again(clinic, monkeypatch):
    monkeypatch.setattr(logs, "FULL_BYTES", 500)
    clinic.load(*(observation(f"o{it}", it) for it in range(3)))
    first = clinic.twins()["p1"].contents[0]
    clinic.load(observation("o0", 9, status="amended"), observation("o3", 3))
    files = [each for each in clinic.twins()["p1"].contents if each.path.startswith("file/")]
    assert (len(files), files[0]) == (3, first)
    assert clinic.samples() == [(8, 1), (8, 2), (8, 3), (8, 9)]


@pytest.mark.full
def test_tests_beyond_a_twins_series_are_stored_and_counted(clinic, monkeypatch):
    monkeypatch.setattr(series, "SERIES_MAX", 1)
    plan = clinic.load(observation(), observation("o2", code=code("2339-0")))
    assert (plan.series, plan.accounts["readings"].left_out) == (1, 1)
