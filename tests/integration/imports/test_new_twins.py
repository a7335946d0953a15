"""An import publishes nothing under a mistyped id where data is private."""

from datetime import datetime

import pytest

from tests.support.cli.commands import invoke
from twinledger import testing
from twinledger.client import LedgerError, Role
from twinledger.client import operations as op
from twinledger.server.services import private_names

_NOT_ASKED_FOR = r"does not exist.*may be mistyped.*--create-missing"
_TIME = "2025-03-01T08:00:00Z"
_PRIVATE_DATA = {
    "modeller": lambda client: client.models.make_private("Drum", ["member:modeller"]),
    "recorder": lambda client: client.twins.record(
        "recorder-1", {"heat": [(datetime.fromisoformat(_TIME), 1)]}, readers=["member:recorder"]
    ),
    "writer": lambda client: client.twins.update(
        "writer-1", set={"recipe": "salt", "dye/kind": "oak"}, readers=["member:writer"]
    ),
}


@pytest.fixture(scope="module")
def site():
    with testing.TestLedger([*_PRIVATE_DATA, "open"], protocol=3) as ledger:
        for member in (*_PRIVATE_DATA, "open"):
            ledger.admit(f"{member}/operator", Role.OPERATOR)
            ledger.client(f"{member}/operator").twins.create(f"{member}-1")
        for member, write in _PRIVATE_DATA.items():
            write(ledger.client(f"{member}/admin"))
        yield ledger


@pytest.fixture
def table(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # for the list of refused rows

    def write(*lines):
        (tmp_path / "table.csv").write_text("\n".join(lines) + "\n")
        return str(tmp_path / "table.csv")

    return write


def twin_ids(site):
    return {twin.id for twin in site.client().twins.summaries()}


@pytest.mark.parametrize("member", _PRIVATE_DATA)
def test_a_member_with_private_data_gets_no_twin_that_only_public_samples_name(site, table, member):
    imports, before = site.client(f"{member}/operator").imports, twin_ids(site)
    for options in ({}, {"model": "Durm"}):
        with pytest.raises(LedgerError, match=_NOT_ASKED_FOR):
            imports.load(table("time,speed", f"{_TIME},5"), twin="durm-2", **options)
    file = table("time,twin,series,value", f"{_TIME},durm-2,speed,5")
    plan = imports.plan(file)
    assert [answer.options for answer in plan.answers] == [{"create_missing": True}]
    assert "created empty" not in str(plan)
    assert not imports.plan(file, skip_refused=True).new.total
    assert twin_ids(site) == before


@pytest.mark.parametrize(
    ("twin_id", "options", "is_private"),
    [
        ("asked-for", {"create_missing": True}, False),
        ("declared", {"public": True}, False),
        ("for-readers", {"readers": ["member:modeller"]}, True),
        ("of-the-model", {"model": "Drum"}, True),
    ],
)
def test_an_option_settles_that_the_twin_is_new(site, table, twin_id, options, is_private):
    client = site.client("modeller/admin")
    client.imports.load(table("time,speed", f"{_TIME},5"), twin=twin_id, **options)
    twin = client.twins.get(twin_id)
    assert (bool(twin.private_series), bool(twin.series)) == (is_private, not is_private)


def test_the_command_prints_the_option_that_creates_the_twin(site, table):
    words = "import", table("time,speed", f"{_TIME},5"), "--twin", "kiln", "--yes"
    profile = "--profile", str(site.profile_file("writer/operator"))
    refusal = invoke(*words, *profile)
    assert refusal.exit_code == 1
    assert "--create-missing" in refusal.output
    assert invoke(*words, "--create-missing", *profile).exit_code == 0


def test_a_member_without_private_data_needs_no_option(site, table):
    imports = site.client("open/operator").imports
    assert imports.load(table("time,heat", f"{_TIME},5"), twin="pump").recorded.twins == 1


def test_a_series_that_is_private_on_another_twin_needs_public(site, table):
    imports = site.client("recorder/admin").imports
    file = table("time,twin,series,value", f"{_TIME},recorder1x,heat,188")
    with pytest.raises(LedgerError, match=r"may be mistyped.*--public"):
        imports.load(file, create_missing=True)
    plan = imports.plan(file, create_missing=True, skip_refused=True)
    assert (plan.new.twins, plan.new.samples) == (0, 0)
    assert "recorder1x" not in twin_ids(site)


@pytest.mark.parametrize(
    ("member", "name"),
    [("writer", "recipe"), ("writer", "recipe/salt"), ("writer", "dye"), ("recorder", "heat")],
)
def test_a_property_that_is_private_on_another_twin_needs_public(site, table, member, name):
    imports = site.client(f"{member}/admin").imports
    file = table(f"Tag,{name}", "vat1x,SECRET")
    plan = imports.plan(file, id="Tag", skip_refused=True, create_missing=True)
    assert f"is private on {member}-1" in str(plan)
    assert not plan.new.total
    assert imports.plan(file, id="Tag", skip_refused=True, public=True).new.twins == 1


def test_a_table_in_the_shape_of_an_export_is_checked_too(site, table):
    file = table("id,model,owner,retired,successor,recipe", "vat1x,,writer,false,,SECRET")
    with pytest.raises(LedgerError, match="recipe is private on writer-1"):
        site.client("writer/admin").imports.load(file)


def test_a_sample_that_was_added_to_an_export_is_checked_too(site, tmp_path):
    with testing.TestLedger(["recorder"]) as source:
        source.client().twins.create("recorder1x")
        source.client().twins.record("recorder1x", {"heat": [(source.now, 188)]})
        words = "export", str(tmp_path / "tables"), "--format", "csv", "--samples"
        assert invoke(*words, "--profile", str(source.profile_file())).exit_code == 0
    plan = site.client("recorder/admin").imports.plan(tmp_path / "tables")
    assert "heat is private on recorder-1" in str(plan)


def test_an_archive_may_have_a_name_that_is_private_elsewhere(site, tmp_path):
    with testing.TestLedger(["writer"]) as source:
        source.client().twins.create("cookbook", set={"recipe": "soup"})
        profile = "--profile", str(source.profile_file())
        assert invoke("export", str(tmp_path / "all.zip"), *profile).exit_code == 0
    assert site.client("writer/admin").imports.plan(tmp_path / "all.zip").new.twins == 1


def test_a_name_that_the_same_import_makes_private_needs_public(site, table):
    client = site.client("modeller/admin")
    client.twins.create("drum-9", model="Drum")
    rows = (f"{_TIME},{twin_id},spin,188" for twin_id in ("drum-9", "durm-9"))
    plan = client.imports.plan(table("time,twin,series,value", *rows), create_missing=True)
    assert "spin is private on drum-9" in str(plan)


def test_the_private_names_of_other_members_are_free(site, table):
    file = table("Tag,recipe,heat", "pot,soup,90")
    assert site.client("open/operator").imports.load(file, id="Tag").recorded.twins == 1


@pytest.mark.filterwarnings("ignore:the policy of")
def test_a_reader_has_the_names_that_another_member_shares_with_it(table):
    with testing.TestLedger(["clinic", "lab"], protocol=3) as ledger:
        clinic, readers = ledger.client(), ["member:clinic", "member:lab"]
        clinic.twins.create("bed")
        clinic.twins.update("bed", set={"diagnosis": "flu"}, readers=readers)
        clinic.submit(op.bind_series("bed", ["pulse"], readers))
        ledger.admit("lab/operator", Role.OPERATOR)
        for name in ("diagnosis", "pulse"):
            file = table(f"Tag,{name}", "bde,61")
            plan = ledger.client("lab/admin").imports.plan(file, id="Tag")
            assert f"{name} is private on bed" in str(plan)
            plan_without_rights = ledger.client("lab/operator").imports.plan(file, id="Tag")
            assert f"{name} is private on a twin" in str(plan_without_rights)


def test_too_many_private_values_to_compare_with_need_public(site, table, monkeypatch):
    monkeypatch.setattr(private_names, "_RECORDS_MAX", 1)
    imports, file = site.client("writer/admin").imports, table("Tag,town", "vat-3,Ulm")
    with pytest.raises(LedgerError, match=r"at most 1 private values.*--public"):
        imports.plan(file, id="Tag")
    assert imports.plan(file, id="Tag", public=True).new.twins == 1


def test_a_register_creates_twins_with_other_names(site, table):
    client = site.client("writer/admin")
    file = table("Tag,town", "writer-1,", "vat-2,Ulm")
    assert client.imports.load(file, id="Tag").recorded.twins == 1


def test_a_series_without_samples_counts_as_private_data(table):
    with testing.TestLedger(["clinic"], protocol=3) as ledger:
        ledger.client().twins.create("bed")
        ledger.client().submit(op.bind_series("bed", ["pulse"], ["member:clinic"]))
        with pytest.raises(LedgerError, match=_NOT_ASKED_FOR):
            ledger.client().imports.load(table("time,speed", f"{_TIME},61"), twin="bde")
