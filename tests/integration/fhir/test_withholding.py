"""Another member gets no labelled resource and no narrative, unless the import says so."""

import json

import pytest

from tests.support.bulk.fhir import NINE, bundle, observation, patient, write_ndjson
from tests.support.cli.commands import invoke
from twinledger.client import Code, LedgerError, operations

pytestmark = pytest.mark.filterwarnings("ignore:the policy of")

INSURER = ["member:insurer"]
CONFIDENTIALITY = "http://terminology.hl7.org/CodeSystem/v3-Confidentiality"
NARRATIVE = {"status": "generated", "div": "<div>Pulse of Augusta Lovelace</div>"}


def labelled(*codes):
    return {"security": [{"system": CONFIDENTIALITY, "code": each} for each in codes]}


def test_a_restricted_result_is_refused_until_its_label_is_named(site, clinic):
    normal = observation("o1", 61, meta=labelled("N"))
    restricted = observation("o2", 62, meta=labelled("R"), effectiveDateTime=NINE)
    file = write_ndjson(clinic.folder / "lab.ndjson", normal, restricted)
    words = "import", file, "--for", "member:insurer", "--source", clinic.source, "--yes"
    words += "--profile", site.profile_file()
    height = clinic.ledger.linearize()
    assert "security label R; to give it to another member, add --share-label R" in (
        invoke(*words, "--share-label", "V").output
    )
    assert clinic.ledger.linearize() == height
    invoke(*words, "--skip-refused")
    assert clinic.samples() == [(8, 61)]
    assert '"o2"' not in clinic.export("seen.json", site.client("insurer"))[0].read_text()
    invoke(*words, "--share-label", "R")
    assert clinic.samples() == [(8, 61), (9, 62)]


def test_the_label_of_a_bundle_or_a_patient_holds_for_its_results(clinic):
    def refused_count(*resources):
        plan = clinic.plan(*resources, readers=INSURER)
        assert all("security label V" in each.cause for each in plan.refusals)
        return sum(each.count for each in plan.refusals)

    assert refused_count(bundle(bundle(observation())) | {"meta": labelled("V")}) == 1
    assert refused_count(observation(), patient(meta=labelled("V"))) == 2
    clinic.load(patient(meta=labelled("V")))
    assert refused_count(observation()) == 1


def test_a_narrative_stays_with_the_own_member_unless_it_is_shared(site, clinic):
    def result(number, **more):
        subject = {"reference": f"Patient/p{number}", "display": "Augusta Lovelace"}
        return observation(f"o{number}", subject=subject, text=NARRATIVE, **more)

    def named_in(ledger):
        entries = json.loads(clinic.export("out.json", ledger)[0].read_text())["entry"]
        return {it["resource"]["id"]: json.dumps(it).count("Lovelace") for it in entries}

    assert "--share-narratives" in str(clinic.load(result(1), readers=INSURER))
    clinic.load(result(2), readers=INSURER, share_narratives=True)
    clinic.load(result(3))
    assert named_in(site.client("insurer")) == {"o1": 0, "o2": 2}
    assert named_in(clinic.ledger) == {"o1": 0, "o2": 2, "o3": 2}
    again = clinic.plan(result(2), readers=INSURER)
    assert (again.new.total, again.conflicts) == (0, ())
    unnamed = clinic.plan(result(4), observation(None, text=NARRATIVE), readers=INSURER)
    assert [(it.count, "--share-narratives" in it.cause) for it in unnamed.refusals] == [(1, True)]


def test_a_result_from_before_a_reader_was_added_needs_the_existing_terms(clinic):
    clinic.load(observation())
    twin_id = clinic.twins()["p1"].id
    for name in ("file/results", "reported/results", "telemetry/results"):
        clinic.ledger.content.share(twin_id, name, INSURER)
    late = observation("o2", 62, effectiveDateTime=NINE)
    with pytest.raises(LedgerError, match="--existing-terms") as caught:
        clinic.load(late, readers=INSURER)
    assert caught.value.code is Code.IMPORT_REFUSED
    clinic.load(late, readers=INSURER, existing_terms=True)
    assert clinic.samples() == [(8, 61), (9, 62)]


def test_stored_labels_and_narratives_reach_a_new_member_only_if_they_are_named(site, clinic):
    clinic.load(observation(meta=labelled("R"), text=NARRATIVE))
    clinic.load(observation(status="amended"))  # the files keep the earlier version
    twin_id = clinic.twins()["p1"].id
    words = "twin", "share", twin_id, "file/results", "member:insurer"
    words += "--profile", site.profile_file()
    height = clinic.ledger.linearize()
    assert "add --share-label R --share-narratives " in invoke(*words).output
    assert "add --share-narratives " in invoke(*words, "--share-label", "R").output
    assert "add --share-label R " in invoke(*words, "--share-narratives").output
    assert clinic.ledger.linearize() == height
    assert invoke(*words, "--share-label", "R", "--share-narratives").exit_code == 0
    clinic.ledger.content.share(twin_id, "file/results", ["member:insurer:auditor"])


@pytest.mark.parametrize(
    "resources",
    [
        [observation(meta=labelled("V"))],
        [observation(), patient(meta=labelled("V"))],
        [bundle(observation()) | {"meta": labelled("V")}],
    ],
    ids=["own", "patient", "bundle"],
)
def test_a_label_keeps_stored_results_and_the_names_of_their_tests_back(clinic, resources):
    clinic.load(*resources)
    content, twin_id = clinic.ledger.content, clinic.twins()["p1"].id
    for name in ("file/results", "file/results/0001.ndjson.gz", "reported/results"):
        with pytest.raises(LedgerError, match="--share-label V"):
            content.share(twin_id, name, INSURER)
    content.share(twin_id, "file/results", ["member:clinic:auditor"])
    content.share(twin_id, "file/results", INSURER, share_labels=["V"])


def test_a_bare_operation_gives_results_to_a_further_member_only_if_it_is_declared(site, clinic):
    clinic.load(observation(meta=labelled("V")))
    ledger, twin_id, path = clinic.ledger, clinic.twins()["p1"].id, "file/results/0001.ndjson.gz"
    ledger.submit(operations.share_content(twin_id, path, add=["member:clinic:auditor"]))
    share, height = operations.share_content(twin_id, path, add=INSURER), ledger.linearize()
    with pytest.raises(LedgerError, match=r"security labels.*content.share.*--public"):
        ledger.submit(share)
    assert ledger.linearize() == height
    ledger.submit(share, public=True)
    assert "member:insurer" in ledger.content.find(twin_id, path)[0].readers


@pytest.mark.filterwarnings("ignore:.*is asked", "ignore:It can be executed only while")
def test_an_approval_shares_no_label_that_arrived_while_it_waited(site, clinic):
    clinic.load(observation())
    ledger, twin_id = clinic.ledger, clinic.twins()["p1"].id
    share = ledger.prepare.share(twin_id, "file/results", INSURER)
    approval = ledger.approvals.ask(
        *share.transactions[0], public=share.public, reason="a claim", approvers=INSURER
    )
    clinic.load(observation("o2", 62, meta=labelled("R"), effectiveDateTime=NINE))
    approvals = site.client("insurer").approvals
    asked = approvals.get(approval.number)
    with pytest.raises(LedgerError, match="VERSION_MISMATCH"):
        approvals.approve(approval.number, asked.hash)
    assert "member:insurer" not in ledger.content.find(twin_id, "file/results")[0].readers


def test_a_patients_narrative_keeps_only_its_own_file_back(clinic):
    clinic.load(patient(text=NARRATIVE), observation())
    content, twin_id = clinic.ledger.content, clinic.twins()["p1"].id
    content.share(twin_id, "file/results", INSURER)
    content.share(twin_id, "reported/details", INSURER)
    with pytest.raises(LedgerError, match="--share-narratives"):
        content.share(twin_id, "file/details", INSURER)


def test_whoever_cannot_read_the_labels_cannot_share_the_results(clinic):
    clinic.load(patient(meta=labelled("V")), readers=INSURER, share_labels=["V"])
    clinic.load(observation())
    content, twin_id = clinic.ledger.content, clinic.twins()["p1"].id
    content.wait(twin_id)
    content.unshare(twin_id, "details", ["member:clinic"])
    with pytest.raises(LedgerError, match="cannot read details"):
        content.share(twin_id, "file/results", ["member:maker"])
