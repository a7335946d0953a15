"""Only readers learn anything of the resources, and what is erased or unshared stays so."""

import hashlib

import pytest

from tests.support.bulk.fhir import NINE, code, identifier, observation, patient, write_ndjson
from tests.support.bulk.fhir_clinic import Clinic
from tests.support.cli.commands import invoke
from tests.support.cli.user import User
from tests.support.lengths import only_full
from twinledger import testing
from twinledger.client import Code, LedgerError, Permission, operations
from twinledger.core.ledger.catalogue.steps import Step

INSURER = ["member:insurer"]


def test_no_block_and_nothing_that_another_member_has_or_is_told_holds_a_text(site, clinic):
    texts = ["Lovelace", "mrn-4711", "pat-ada-1", "obs-hiv-1", "20447-9", "HIV load", "ser-0815"]
    texts += ["loinc.org", "{copies}/mL"]
    test = {"code": code("20447-9", "HIV load"), "of": "Patient/pat-ada-1"}
    test["valueQuantity"] = {"value": 40, "unit": "{copies}/mL"}
    device = {"resourceType": "Device", "serialNumber": "ser-0815"}
    plans = [
        clinic.load(
            patient("pat-ada-1", identifier=identifier("mrn-4711")),
            device | {"patient": {"reference": "Patient/pat-ada-1"}},
            observation("obs-hiv-1", **test),
            observation("o2", **test | {"of": "Patient/p2"}),
            readers=INSURER,
        ),
        clinic.load(
            observation("obs-hiv-1", status="amended", effectiveDateTime=NINE, **test),
            readers=INSURER,
        ),
        clinic.plan(
            observation("obs-hiv-1", **test | {"of": "urn:uuid:pat-ada-1"}), patient("a/b")
        ),
    ]
    plans[-1].write_refused(clinic.folder / "refused.csv")
    maker = site.client("maker")
    twins = [*maker.twins.list(prefix="fhir-")]
    answers = [it.to_json() for it in twins], [[*maker.twins.history(it.id)] for it in twins]
    blocks = [*maker.blocks(0, maker.head().header.height)]
    files = [it for it in site.key_file().parents[3].rglob("*") if "maker-1" in it.parts]
    files += [clinic.folder / "refused.csv", clinic.export("out.json", maker)[0]]
    public = b"".join(each.read_bytes() for each in files if each.is_file())
    assert twins[-1].id.encode() in public, "the search misses the node's data"
    public += b"".join(it for each in blocks for it in each.transactions)
    public += repr([answers, blocks, [*map(str, plans)]]).encode()
    hashes = [hashlib.sha256(f"Patient/{each}".encode()).hexdigest()[:12] for each in texts]
    assert [each for each in texts + hashes if each.encode() in public] == []
    assert all(each in clinic.export("own.json")[0].read_text() for each in texts)
    series = [each.name for twin in clinic.twins().values() for each in twin.private_series]
    assert len(set(series)) == 2, "two patients' series of one test have one name"
    assert not any(it.relationships or it.properties or it.series for it in twins)


def test_a_reader_without_the_right_gets_one_warning_whose_command_ends_it(new_site, tmp_path):
    def load(*resources):
        file = write_ndjson(tmp_path / "in.ndjson", *resources)
        options = "--for", "member:maker", "--yes", "--profile", new_site.profile_file()
        return User().type("import", file, *options)

    output = load(patient(), observation(), observation("o2", of="Patient/p2"))
    assert output.count("access grant") == output.count("except its admins") == 1
    User().follow(Step.GRANT_MODEL, output)
    assert "grant" not in load(observation("o3", of="Patient/p3"))


def test_the_order_in_the_blocks_is_not_that_of_the_file(clinic):
    height = clinic.ledger.linearize()
    tests = [observation(f"o{it}", code=code(f"{it}-0")) for it in range(6)]
    clinic.load(*(patient(f"p{it}") for it in range(1, 7)), *tests)
    plan = clinic.plan(*(each | {"status": "cancelled"} for each in tests))
    assert [*plan.corrections] == sorted(plan.corrections, key=lambda it: it.partition(": ")[2])
    blocks = clinic.ledger.blocks(height + 1, clinic.ledger.head().header.height)
    public = b"".join(it for each in blocks for it in each.transactions)
    twins = clinic.twins()
    for names in ([it.id for it in twins.values()], [it.name for it in twins["p1"].private_series]):
        assert sorted(names, key=lambda it: public.index(it.encode())) == sorted(names)


@pytest.mark.full
def test_another_member_gives_the_same_patient_another_pseudonym(site, clinic):
    insurer = Clinic(site.client("insurer"), clinic.folder, clinic.source, "insurer")
    for each in (clinic, insurer):
        each.load(patient())
    assert clinic.twins()["p1"].id[-20:] != insurer.twins()["p1"].id[-20:]
    with pytest.raises(LedgerError, match="pseudonyms of another member"):
        insurer.ledger.imports.run(clinic.plan(patient("p2")))


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ((), "needs readers"),
        (("--public",), "needs readers"),
        (("--for", "member:insurer", "--keep", "1y"), "only the samples"),
        (("--for", "all"), "all"),
        (("--for", "member:insurance"), "MEMBER_NOT_FOUND"),
        (("--for", "identity:insurer/nobody"), "insurer/nobody"),
        (("--for", "member:insurer", "--source", "St. Mary"), "--source is a word"),
        (("--for", "member:insurer", "--correct", "--reason", "x"), "no --correct"),
    ],
)
def test_the_command_records_nothing_without_usable_readers(site, tmp_path, options, text):
    file, height = write_ndjson(tmp_path / "in.ndjson", patient()), site.client().linearize()
    done = invoke("import", file, "--yes", *options, "--profile", site.profile_file())
    assert (done.exit_code != 0, text in done.output) == (True, True), done.output
    assert site.client().linearize() == height


@pytest.mark.parametrize("name", ["", *only_full(["results", "details"])])
def test_an_import_brings_no_erased_patient_back(clinic, name):
    clinic.load(patient(), observation())
    clinic.ledger.content.erase(clinic.twins()["p1"].id, name, everything=not name)
    device = {"resourceType": "Device", "id": "d1", "patient": {"reference": "Patient/p1"}}
    plan = clinic.plan(patient(), observation(), observation("o2"), device, skip_refused=True)
    assert (plan.new.total, plan.refusals[0].count) == (0, 4)
    assert "erased" in plan.refusals[0].cause
    assert clinic.export("out.ndjson")[1]["erased_resources"] == 1


@pytest.mark.full
def test_an_erased_series_takes_no_result_but_the_others_do(clinic):
    clinic.load(observation())
    twin = clinic.twins()["p1"]
    clinic.ledger.submit(operations.erase_series(twin.id, [twin.private_series[0].name]))
    resources = observation(), observation("o2"), observation("o3", code=code("2339-0"))
    plan = clinic.load(*resources, skip_refused=True)
    assert (plan.new.samples, plan.accounts["entries"].new) == (1, 1)
    assert sum(each.count for each in plan.refusals) == 2


@pytest.mark.parametrize("is_whole", [True, False])
def test_an_old_command_gives_nothing_to_a_removed_reader(clinic, is_whole):
    clinic.load(observation(), readers=INSURER)
    twin = clinic.twins()["p1"]
    if is_whole:
        clinic.ledger.content.unshare(twin.id, "results", INSURER)
    else:
        series = [twin.private_series[0].name]
        clinic.ledger.submit(operations.unshare_series(twin.id, series, readers=INSURER))
    plan = clinic.plan(observation("o2", code=code("2339-0")), readers=INSURER, skip_refused=True)
    assert (plan.new.total, "other readers" in plan.refusals[0].cause) == (0, True)


def test_an_identity_that_cannot_read_a_twin_changes_nothing_of_it(site, clinic):
    site.admit("clinic/porter")
    clinic.load(observation(), readers=["identity:clinic/admin"])
    porter = Clinic(site.client("clinic/porter"), clinic.folder, clinic.source)
    plan = porter.plan(observation("o2"), skip_refused=True)
    assert (plan.new.total, "may not read" in plan.refusals[0].cause) == (0, True)


@pytest.fixture
def new_site():
    with testing.TestLedger(["clinic", "maker"], protocol=3) as made:
        yield made


def test_two_first_imports_share_one_key_and_none_goes_on_without_it(new_site, tmp_path):
    new_site.admit("clinic/porter")
    admin, porter = (
        Clinic(new_site.client(it), tmp_path, "a") for it in ("clinic", "clinic/porter")
    )
    first, second = admin.plan(patient()), porter.plan(patient(), observation())
    admin.ledger.imports.run(first)
    assert porter.ledger.imports.run(second).recorded.twins == 0
    assert admin.samples() == [(8, 61)]
    subject = "identity:clinic/porter"
    admin.ledger.access.revoke("fhir-clinic-key", subject, [Permission.READ], path="reported/key")
    with pytest.raises(LedgerError, match="NOT_A_READER"):
        porter.plan(patient())
    admin.ledger.access.revoke("fhir-clinic-key", subject, [Permission.READ])
    with pytest.raises(LedgerError, match=r"recorded nothing|NOT_A_READER"):
        porter.load(patient())
    admin.ledger.content.erase("fhir-clinic-key", everything=True)
    with pytest.raises(LedgerError, match="CONTENT_ERASED"):
        admin.plan(patient())
    admin.ledger.content.set("fhir-clinic-key", {"key": "5e" * 32})
    assert admin.load(patient(), observation()).new.twins == 1


@pytest.mark.full
def test_an_import_that_another_overtakes_overwrites_nothing(clinic, monkeypatch):
    async def is_never(*_):
        return False

    clinic.load(observation(None))
    late = clinic.plan(observation(None, 62))
    clinic.load(observation(None, 63))
    with monkeypatch.context() as patch:  # as on another machine, just after its last check
        patch.setattr("twinledger.bulk.importing.importer.Importer._is_outdated", is_never)
        patch.setattr(
            "twinledger.bulk.importing.journal.Journal.change_token",
            lambda _: late._work.change_token,
        )
        with pytest.raises(LedgerError, match="perhaps another import"):
            clinic.ledger.imports.run(late)
    clinic.load(observation(None, 62))
    assert clinic.export("out.ndjson")[0].read_text().count("\n") == len(clinic.samples()) == 3


@pytest.mark.filterwarnings("ignore:.*grant")
def test_a_key_that_another_member_has_planted_is_not_used(site, tmp_path):
    planted = {"key": "00" * 32}
    site.client("insurer").twins.create("fhir-maker-key", set=planted, readers=["member:maker"])
    with pytest.raises(LedgerError, match="another member") as error:
        Clinic(site.client("maker"), tmp_path, "a", "maker").plan(patient())
    assert error.value.code is Code.ACCESS_DENIED
