"""Nothing of an erased patient stays in another twin: no moved number, and no Observation."""

import json
import re
from datetime import datetime
from types import SimpleNamespace

import pytest

from tests.support.bulk.fhir import EIGHT, NINE, bundle, code, observation, patient
from tests.support.bulk.fhir_clinic import erasure_warnings, every_version
from tests.support.cli.pages import DOCS
from tests.support.cli.user import User, printed
from tests.support.lengths import only_full
from twinledger.client import Code, LedgerError, Permission, Role
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.plugins.fhir.importing import filing, steps
from twinledger.plugins.fhir.stored import register

INSURER = ["member:insurer"]
MISFILED = observation(value=777)
MOVED = observation(value=777, of="Patient/p2", status="corrected")
OWN = observation("o2", 70, effectiveDateTime=NINE)
P1 = {"reference": "Patient/p1"}


def corrected_numbers(ledger, twin):
    corrections = (ledger.twins.corrections(twin.id, each.name) for each in twin.private_series)
    return [change.old for each in corrections for it in each for change in it.changes]


def steps_of_the_manual(**values):
    """Returns the words of the commands that destroy a moved number."""
    section = (DOCS / "fhir.md").read_text().partition("### A moved number")[2].partition("\n## ")
    commands = re.findall(r"^\| `twinledger ([^`]+)`", section[0], re.MULTILINE)
    return [re.sub("[A-Z]{4,}", lambda it: values[it[0]], each).split() for each in commands]


@pytest.mark.filterwarnings("ignore:.*were erased, if there were any")
def test_the_manuals_steps_destroy_a_moved_number_and_bring_back_the_own_results(
    site, clinic, monkeypatch
):
    monkeypatch.chdir(clinic.folder)
    known_by_url = "https://lab.example/Observation/o3", observation(None, 5)
    (file := clinic.folder / "in.json").write_text(json.dumps(bundle(MISFILED, OWN, known_by_url)))
    clinic.load(file, readers=INSURER)
    plan = clinic.load(MOVED, readers=INSURER)
    assert (plan.warnings, "corrections keep their numbers" in str(plan)) == ((), True)
    twin, insurer, user = clinic.twins()["p1"], site.client("insurer"), User()
    name, profile = twin.private_series[0].name, ("--profile", site.profile_file())
    assert corrected_numbers(insurer, twin) == [777]
    assert not insurer.twins.samples(twin.id, name).gaps

    erasure = "twin", "erase", clinic.twins()["p2"].id, "--all", "--yes", *profile
    output = user.fail("BAD_REQUEST", *erasure)
    assert "can then be brought back (docs/fhir.md#a-moved-number)" in output
    values = {"FORMER": twin.id, "SERIES": name, "READERS": INSURER[0], "SOURCE": clinic.source}
    commands = steps_of_the_manual(**values)
    assert printed(Step.ERASE_CONTENT, output)[:4] == commands[0]
    for words in commands:
        user.type(*words, *profile, text="y\n")
    assert "Warning" not in user.type(*erasure)
    assert sorted(insurer.twins.samples(twin.id, name).values) == [5, 70]
    assert corrected_numbers(insurer, twin) == []
    clinic.load(observation("o2", 71, effectiveDateTime=NINE, status="amended"), readers=INSURER)
    assert clinic.samples() == [(8, 5), (9, 71)]


@pytest.mark.full
def test_a_number_that_was_withdrawn_by_hand_before_its_move_stops_the_erasure_too(clinic):
    clinic.load(MISFILED, OWN)
    twin, eight = clinic.twins()["p1"], datetime.fromisoformat(EIGHT)
    clinic.ledger.twins.withdraw(twin.id, twin.private_series[0].name, eight, reason="not hers")
    clinic.load(MOVED)
    with pytest.raises(LedgerError, match="keep the number"):
        clinic.ledger.content.erase(clinic.twins()["p2"].id, everything=True)


@pytest.mark.full
def test_a_moved_number_stops_the_erasure_although_its_result_has_no_value_now(clinic):
    clinic.load(MISFILED)
    clinic.load(observation(value=None, of="Patient/p2", status="corrected"))
    with pytest.raises(LedgerError, match="keep the number"):
        clinic.ledger.content.erase(clinic.twins()["p2"].id, everything=True)


@pytest.mark.full
def test_no_erasure_demands_the_former_patients_series_for_a_sample_recorded_by_hand(clinic):
    clinic.load(observation("o2", 5, code=code("2339-0", "Glucose")))
    twin, nine = clinic.twins()["p1"], datetime.fromisoformat(NINE)
    glucose, twins = twin.private_series[0].name, clinic.ledger.twins
    twins.record(twin.id, {glucose: [(nine, 60)]})
    twins.correct(twin.id, glucose, nine, 6, reason="a slip")
    clinic.load(MISFILED)
    clinic.load(MOVED)
    (pulse,) = {each.name for each in clinic.twins()["p1"].private_series} - {glucose}
    with pytest.raises(LedgerError, match=pulse) as refusal:
        clinic.ledger.content.erase(clinic.twins()["p2"].id, everything=True)
    assert glucose not in str(refusal.value)
    erasure_warnings(clinic.ledger, twin.id, f"telemetry/{pulse}")
    (text,) = erasure_warnings(clinic.ledger, clinic.twins()["p2"].id)
    assert "may be this patient's" in text


@pytest.mark.parametrize(
    ("name", "is_interrupted"),
    [("", False), *(pytest.param(it, True, marks=pytest.mark.full) for it in ("", "details"))],
)
def test_a_result_that_moves_to_an_erased_patient_is_destroyed_and_stored_nowhere(
    clinic, monkeypatch, name, is_interrupted
):
    async def fail(*_):
        raise LedgerError(Code.CONNECTION_LOST)

    clinic.load(MISFILED, OWN, patient("p2"))
    former, erased_id = clinic.twins()["p1"], clinic.twins()["p2"].id
    clinic.ledger.content.erase(erased_id, name, everything=not name)
    version = clinic.ledger.twins.get(erased_id).version
    if is_interrupted:
        with monkeypatch.context() as patch:
            patch.setattr(steps, "destroy_leftovers", fail)
            with pytest.raises(LedgerError, match="IMPORT_INCOMPLETE"):
                clinic.load(MOVED)
        assert "777" in every_version(clinic.ledger, former.id)
    (warning,) = clinic.load(MOVED).warnings
    assert f"twin erase {former.id} telemetry/{former.private_series[0].name} " in warning
    assert clinic.samples() == [(9, 70)]
    assert "777" not in every_version(clinic.ledger, former.id)
    assert clinic.ledger.twins.get(erased_id).version == version
    assert clinic.plan(MISFILED, MOVED, skip_refused=True).new.total == 0


@pytest.mark.full
def test_of_versions_about_an_erased_and_another_patient_the_newer_counts(clinic):
    clinic.load(MISFILED | {"status": "amended"}, patient("p2"))
    clinic.ledger.content.erase(clinic.twins()["p2"].id, everything=True)
    older, newer = MOVED | {"status": "final"}, MOVED | {"id": "o2"}
    clinic.load(older, newer, MISFILED | {"id": "o2"})
    assert clinic.samples() == [(8, 777)]


def test_a_full_export_that_still_names_an_erased_patient_changes_nothing(clinic):
    edited = observation("o9", of="Patient/p2")
    taken_by = {"extension": [{"url": "urn:example:taken-by", "valueReference": P1}]}
    naming = edited | {"performer": [P1], "valueQuantity": edited["valueQuantity"] | taken_by}
    clinic.load(patient(), naming)
    clinic.load(edited, on_conflict="write")
    assert erasure_warnings(clinic.ledger, clinic.twins()["p1"].id) == []
    assert clinic.load(naming).new.total == 0
    with pytest.raises(LedgerError, match="IMPORT_CONFLICT"):
        clinic.load(observation("o9", 62, of="Patient/p2", performer=[P1]))


@pytest.mark.full
def test_a_stored_result_that_names_an_erased_patient_can_be_amended(clinic):
    naming = {"of": "Patient/p2", "performer": [P1]}
    clinic.load(observation(performer=[{"reference": "Patient/p2"}]), observation("o9", **naming))
    assert erasure_warnings(clinic.ledger, clinic.twins()["p1"].id)
    clinic.load(observation("o9", 62, status="amended", **naming))
    assert clinic.samples("p2") == [(8, 62)]


def test_an_erasure_finds_a_contained_reference_that_an_older_index_lacks(clinic, monkeypatch):
    def older_line(value, **options):
        is_line = isinstance(value, dict)
        return json.dumps(
            {it: value[it] for it in ("twin", "names")} if is_line else value, **options
        )

    specimen = {"resourceType": "Specimen", "id": "s", "subject": P1}
    with monkeypatch.context() as patch:
        patch.setattr(register, "json", SimpleNamespace(dumps=older_line, loads=json.loads))
        patch.setattr(filing, "_names_to_index", lambda _, resource: resource.aliases)
        clinic.load(patient(), observation(None, of="Device/d1", contained=[specimen]))
    with pytest.raises(LedgerError, match="name this patient"):
        clinic.ledger.content.erase(clinic.twins()["p1"].id, everything=True)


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
    texts = erasure_warnings(clinic.ledger, twin_id)  # a result with a focus is in no series
    assert [f"corrections of {other} keep" in it for it in texts] == [True] * ("note" in elements)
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
def test_patients_who_name_each_other_in_a_ring_can_be_erased(clinic):
    for own, named in (("p1", "p2"), ("p2", "p3"), ("p3", "p1")):
        performer = [{"reference": f"Patient/{named}"}]
        clinic.load(patient(own), observation(own, of=f"Patient/{own}", performer=performer))
    first, second, third = (clinic.twins()[each].id for each in ("p1", "p2", "p3"))
    with pytest.raises(LedgerError, match=f"twin erase {third} results"):
        clinic.ledger.content.erase(first, everything=True)
    (text,) = erasure_warnings(clinic.ledger, third, "results")
    assert f"twin erase {second} results" in text
    assert [erasure_warnings(clinic.ledger, each) for each in (first, second)] == [[], []]


@pytest.mark.full
def test_a_link_does_not_let_the_results_go_before_an_observation_that_names_the_patient(clinic):
    link = [{"other": {"reference": "Patient/p2"}, "type": "seealso"}]
    clinic.load(patient(link=link), observation(), observation("o9", of="Device/d1", focus=[P1]))
    with pytest.raises(LedgerError, match="name this patient"):
        clinic.ledger.content.erase(clinic.twins()["p1"].id, "results")


@pytest.mark.parametrize("cause", ["no id", *only_full(["retired", "details erased"])])
def test_no_erasure_demands_all_results_of_another_patient_as_the_only_way(clinic, cause):
    naming = observation(None if cause == "no id" else "o9", of="Patient/p2", performer=[P1])
    clinic.load(patient(), patient("p2"), naming)
    twin_id, other = (clinic.twins()[each].id for each in ("p1", "p2"))
    if cause == "retired":
        clinic.ledger.twins.retire(other)
    elif cause == "details erased":
        clinic.ledger.content.erase(other, "details")
    (text,) = erasure_warnings(clinic.ledger, twin_id)
    assert f"twin erase {other} results" in text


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
