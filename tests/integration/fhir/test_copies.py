"""No erasure, removal of a reader, retention or move leaves a copy in the stored resources."""

import pytest

from tests.support.bulk.fhir import NINE, code, identifier, observation, patient, write_ndjson
from tests.support.bulk.fhir_clinic import Clinic, erasure_warnings, every_version
from tests.support.cli.commands import invoke
from tests.support.lengths import only_full
from twinledger.client import Code, LedgerError, Permission, Role
from twinledger.client.correcting.corrector import SeriesCorrector
from twinledger.plugins.fhir.importing import steps
from twinledger.plugins.fhir.stored import logs
from twinledger.plugins.fhir.stored.dossiers import Dossier
from twinledger.plugins.fhir.stored.register import Register

INSURER = ["member:insurer"]
MISFILED = observation(note=[{"text": "accession 99"}])
MOVED = observation(of="Patient/p2", status="corrected")
P1 = {"reference": "Patient/p1"}


def device(version, of):
    meta = {"versionId": str(version)}
    return {"resourceType": "Device", "id": "d1", "meta": meta, "patient": of}


def test_a_part_of_the_results_or_details_is_neither_erased_nor_unshared_nor_expires(clinic):
    clinic.load(patient(), observation(), readers=INSURER)
    twin, content = clinic.twins()["p1"], clinic.ledger.content
    for name in (twin.private_series[0].name, "telemetry", "reported/results", "reported/details"):
        whole = "details" if "details" in name else "results"
        with pytest.raises(LedgerError, match=f"twin erase {twin.id} {whole} "):
            content.erase(twin.id, name)
        with pytest.raises(LedgerError, match=f"twin unshare {twin.id} {whole} member:insurer"):
            content.unshare(twin.id, name, INSURER)
    with pytest.raises(LedgerError, match="only the samples"):
        content.share(twin.id, "telemetry/results", keep="30d")
    assert clinic.twins()["p1"].version == twin.version


@pytest.mark.full
def test_a_reader_of_one_series_alone_can_lose_it(clinic):
    clinic.load(observation())
    twin = clinic.twins()["p1"]
    name = twin.private_series[0].name
    clinic.ledger.access.grant(twin.id, INSURER[0], [Permission.READ])
    clinic.ledger.content.share(twin.id, f"telemetry/{name}", INSURER)
    clinic.ledger.content.unshare(twin.id, name, INSURER)
    assert clinic.twins()["p1"].private_series[0].bindings[-1].present_readers == ("member:clinic",)


def test_a_models_retention_stops_an_import(clinic):
    clinic.ledger.models.make_private("FHIR-Patient", keep="10y")
    try:
        with pytest.raises(LedgerError, match="FHIR-Patient would destroy only the samples"):
            clinic.plan(observation())
    finally:
        clinic.ledger.models.end_private("FHIR-Patient")


@pytest.mark.parametrize(
    "of", [{"reference": "Patient/p1"}, *only_full([{"identifier": identifier("7")[0]}])]
)
def test_a_patient_is_erased_only_once_no_device_has_that_patient(site, clinic, of):
    clinic.load(device(1, of))
    clinic.load(patient(identifier=identifier("7")), patient("p2"))
    twins = clinic.twins()
    done = invoke("twin", "erase", twins["p1"].id, "--all", "--profile", site.profile_file())
    assert f"twin erase {twins['d1'].id} details" in done.output
    assert "for good" not in done.output, "it asks before it refuses"
    assert erasure_warnings(clinic.ledger, twins["p2"].id) == []


@pytest.mark.parametrize(
    "elements",
    [
        {"patient": P1},
        *only_full(
            [
                {"note": [{"authorReference": P1, "text": "It itches"}]},
                {"extension": [{"url": "urn:example:lent-to", "valueReference": P1}]},
            ]
        ),
    ],
)
def test_no_version_of_a_device_that_had_no_other_patient_outlasts_its_patient(clinic, elements):
    clinic.load(patient(), device(1, {}) | elements, observation(of="Device/d1"))
    clinic.load(device(2, {}))
    twin_id, device_id = (clinic.twins()[each].id for each in ("p1", "d1"))
    with pytest.raises(LedgerError, match=f"twin erase {device_id} details"):
        clinic.ledger.content.erase(twin_id, everything=True)
    assert erasure_warnings(clinic.ledger, device_id, "details") == []
    assert erasure_warnings(clinic.ledger, twin_id) == []
    assert "Patient/p1" not in every_version(clinic.ledger, device_id)


def test_the_versions_of_a_shared_device_go_with_the_last_of_its_patients(clinic):
    clinic.load(patient(), patient("p2"), device(1, P1), device(2, {"reference": "Patient/p2"}))
    first, second, device_id = (clinic.twins()[each].id for each in ("p1", "p2", "d1"))
    with pytest.raises(LedgerError, match="newer version"):
        clinic.ledger.content.erase(second, everything=True)
    clinic.load(device(3, {}))
    (text,) = erasure_warnings(clinic.ledger, second)
    assert f"twin erase {device_id} details" in text
    with pytest.raises(LedgerError, match=f"twin erase {device_id} details"):
        clinic.ledger.content.erase(first, everything=True)


@pytest.mark.full
@pytest.mark.parametrize("of", [{"reference": "Patient/p2"}, {"identifier": identifier("7")[0]}])
def test_a_device_whose_next_patient_has_no_twin_stops_no_erasure(clinic, of):
    clinic.load(patient(), device(1, P1), device(2, of))
    (text,) = erasure_warnings(clinic.ledger, clinic.twins()["p1"].id)
    assert f"twin erase {clinic.twins()['d1'].id} details" in text


@pytest.mark.parametrize("order", [("p1", "p2"), *only_full([("p2", "p1")])])
def test_the_erasure_of_a_merged_patient_names_the_other_record_while_it_is_there(clinic, order):
    link = [{"other": {"reference": "Patient/p1"}, "type": "replaced-by"}]
    clinic.load(patient(), patient("p2", link=link))
    first, second = (clinic.twins()[each].id for each in order)
    (text,) = erasure_warnings(clinic.ledger, first)
    assert f"twin erase {second} --all" in text
    assert erasure_warnings(clinic.ledger, second) == []


@pytest.mark.parametrize(
    ("own", "count"), [("p1", 1), pytest.param("p2", 0, marks=pytest.mark.full)]
)
def test_after_a_merge_is_undone_no_erasure_advises_to_erase_the_other_person(clinic, own, count):
    merged = patient("p2", link=[{"other": P1, "type": "replaced-by"}], meta={"versionId": "1"})
    clinic.load(patient(), merged, patient("p2", meta={"versionId": "2"}))
    texts = erasure_warnings(clinic.ledger, clinic.twins()[own].id)
    assert ["an earlier version" in it and "same person" not in it for it in texts] == [
        True
    ] * count


@pytest.mark.parametrize(
    ("of", "key", "name"),
    [
        ("Device/d1", "focus", ""),
        pytest.param("Patient/p2", "focus", "results", marks=pytest.mark.full),
        pytest.param("Patient/p2", "performer", "details", marks=pytest.mark.full),
    ],
)
def test_an_erasure_names_the_twin_whose_observation_refers_to_the_patient(clinic, of, key, name):
    clinic.load(observation("o2", of=of, **{key: [{"identifier": identifier("7")[0]}]}))
    clinic.load(patient(identifier=identifier("7")), observation())
    twins = clinic.twins()
    other = twins[of.removeprefix("Patient/")]
    with pytest.raises(LedgerError, match=f"twin erase {other.id} results"):
        clinic.ledger.content.erase(twins["p1"].id, name, everything=not name)


def test_an_erasure_names_the_twin_whose_extension_refers_to_the_patient(clinic):
    inner = {"url": "mother", "valueReference": {"reference": "Patient/p1"}}
    odd = {"url": "urn:example:odd", "valueReference": 5}
    extensions = [{"url": "urn:example:family", "extension": [inner]}, odd]
    clinic.load(patient(), observation("o2", of="Patient/p2", extension=extensions))
    twins = clinic.twins()
    with pytest.raises(LedgerError, match=f"twin erase {twins['p2'].id} results"):
        clinic.ledger.content.erase(twins["p1"].id, everything=True)


def test_a_patient_who_names_another_in_an_extension_is_not_taken_for_the_same_person(clinic):
    mother = {"url": "urn:example:mother", "valueReference": {"reference": "Patient/p1"}}
    clinic.load(patient(), patient() | {"id": "p2", "extension": [mother]})
    twins = clinic.twins()
    (text,) = erasure_warnings(clinic.ledger, twins["p1"].id)
    assert f"{twins['p2'].id} names this patient" in text


def test_no_patient_or_device_newly_names_an_erased_patient_except_by_a_link(clinic):
    mother = [{"url": "urn:example:mother", "valueReference": P1}]
    clinic.load(patient())
    clinic.ledger.content.erase(clinic.twins()["p1"].id, everything=True)
    for each in (patient("p2", extension=mother), device(1, {}) | {"extension": mother}):
        (refusal,) = clinic.plan(each, skip_refused=True).refusals
        assert "take that reference out" in refusal.cause
    assert not clinic.plan(patient("p2", link=[{"other": P1, "type": "replaces"}])).refusals


def test_a_device_that_this_identity_may_not_erase_stops_no_erasure(site, clinic):
    site.admit("clinic/officer", Role.DEVICE)
    clinic.load(patient(), device(1, {"reference": "Patient/p1"}))
    twins, officer = clinic.twins(), "identity:clinic/officer"
    clinic.ledger.access.grant(twins["p1"].id, officer, [Permission.READ, Permission.ADMINISTER])
    for twin_id in (twins["d1"].id, "fhir-clinic-key"):
        clinic.ledger.access.grant(twin_id, officer, [Permission.READ])
    (text,) = erasure_warnings(site.client("clinic/officer"), twins["p1"].id)
    assert f"twin erase {twins['d1'].id} details" in text
    assert all(each.erased for each in clinic.ledger.twins.get(twins["p1"].id).contents)


def test_a_twin_that_only_looks_imported_is_erased_like_any_other(clinic, tmp_path, monkeypatch):
    monkeypatch.setattr(Dossier, "read", None)
    twin_id, content = f"{clinic.prefix}patient-7", clinic.ledger.content
    clinic.ledger.twins.create(twin_id)
    (file := tmp_path / "own").write_text("of a converter of our own")
    content.attach(twin_id, file, name="details/0001.ndjson.gz")
    content.set(twin_id, {"details": 1, "pulse": 2})
    assert erasure_warnings(clinic.ledger, twin_id, "reported/details") == []
    assert erasure_warnings(clinic.ledger, twin_id) == []


@pytest.mark.full
def test_an_erasure_goes_on_when_nothing_but_its_twin_can_be_read(clinic, monkeypatch):
    async def fail(*_):
        raise LedgerError(Code.NOT_CERTIFIED)

    clinic.load(patient(), observation())
    twin_id = clinic.twins()["p1"].id
    monkeypatch.setattr(Register, "read", fail)
    assert ["NOT_CERTIFIED" in it for it in erasure_warnings(clinic.ledger, twin_id)] == [True]
    assert all(each.erased for each in clinic.ledger.twins.get(twin_id).contents)


def test_a_legend_goes_with_the_last_result_of_its_test_and_returns_with_the_next(clinic):
    def legends():
        twin = clinic.twins()["p1"]
        assert twin.latest.keys() <= twin.reported.keys()
        return sorted(it["display"] for it in twin.reported.values() if "display" in it)

    clinic.load(patient(), MISFILED, observation("o2", code=code("2339-0", "Glucose")))
    clinic.load(MOVED)
    assert legends() == ["Glucose"]
    clinic.load(observation("o3"))
    assert legends() == ["Glucose", "Heart rate"]


@pytest.mark.parametrize("full_bytes", [logs.FULL_BYTES, *only_full([1])])
def test_a_moved_result_is_destroyed_for_the_former_patients_readers(
    site, clinic, monkeypatch, full_bytes
):
    monkeypatch.setattr(logs, "FULL_BYTES", full_bytes)
    other = observation("o2", 70, effectiveDateTime=NINE)
    clinic.load(MISFILED, other, readers=INSURER)
    clinic.load(other | {"status": "amended"}, readers=INSURER)
    twin_id = clinic.twins()["p1"].id
    assert "accession 99" in every_version(site.client("insurer"), twin_id)
    clinic.load(MOVED)  # the other patient has other readers
    assert "accession 99" not in every_version(site.client("insurer"), twin_id)
    assert clinic.export("out.ndjson", site.client("insurer"))[0].read_text().count("amended") == 1
    clinic.load(MISFILED, other, observation("o3", 50), readers=INSURER)
    assert (clinic.samples(), clinic.samples("p2")) == ([(8, 50), (9, 70)], [(8, 61)])


@pytest.mark.full
def test_a_result_that_moves_within_one_import_never_reaches_the_former_patient(clinic):
    clinic.load(MISFILED, MOVED)
    assert not any(each.erased for twin in clinic.twins().values() for each in twin.contents)
    assert not any(
        "accession" in every_version(clinic.ledger, it.id) for it in clinic.twins().values()
    )


@pytest.mark.full
@pytest.mark.parametrize("step", [(SeriesCorrector, "run"), (steps, "destroy_leftovers")])
def test_the_same_file_completes_an_interrupted_move(clinic, monkeypatch, step):
    async def fail(*_):
        raise LedgerError(Code.CONNECTION_LOST)

    clinic.load(MISFILED)
    with monkeypatch.context() as patch:
        patch.setattr(*step, fail)
        with pytest.raises(LedgerError, match="IMPORT_INCOMPLETE"):
            clinic.load(MOVED)
    clinic.load(observation("o2", 70, effectiveDateTime=NINE))
    clinic.load(MOVED)
    assert (clinic.samples(), clinic.samples("p2")) == ([(9, 70)], [(8, 61)])
    assert "accession 99" not in every_version(clinic.ledger, clinic.twins()["p1"].id)


@pytest.mark.full
def test_an_old_file_does_not_bring_back_a_result_of_a_patient_who_was_erased(clinic):
    clinic.load(MISFILED)
    clinic.load(MOVED)
    former, content = clinic.twins()["p1"], clinic.ledger.content
    series = f"telemetry/{former.private_series[0].name}"
    erasure_warnings(clinic.ledger, former.id, series)
    content.share(former.id, series, ["member:clinic"], make_private=True)
    content.erase(clinic.twins()["p2"].id, everything=True)
    assert clinic.plan(MISFILED, skip_refused=True).new.total == 0


@pytest.mark.full
def test_an_identity_that_may_not_erase_moves_no_result(site, clinic):
    site.admit("clinic/feed", Role.DEVICE)
    clinic.load(MISFILED)
    for twin_id in (clinic.twins()["p1"].id, "fhir-clinic-key"):
        clinic.ledger.access.grant(
            twin_id, "identity:clinic/feed", [Permission.READ, Permission.WRITE]
        )
    with pytest.raises(LedgerError, match="may erase"):
        Clinic(site.client("clinic/feed"), clinic.folder, clinic.source).plan(MOVED).check()


def test_no_list_of_refusals_keeps_a_files_name_unless_it_is_asked_for(site, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = write_ndjson(tmp_path / "Ada_Lovelace.ndjson", observation(status="done"))
    command = "import", file, "--for", *INSURER, "--yes", "--profile", site.profile_file()
    assert "--refused" in invoke(*command).output
    assert [*tmp_path.glob("*.csv")] == []
    invoke(*command, "--refused", "list.csv")
    assert (tmp_path / "list.csv").stat().st_mode & 0o077 == 0
