"""`twin record` and imports bring files into private series, repeatably."""

import subprocess
import sys
import tempfile

import pytest

from tests.integration.segments.writing.looking import BOTH, INSURER, readers, refused, values
from tests.support.cli.commands import invoke
from twinledger.bulk.temporary import TemporaryFolder
from twinledger.client import Code, LedgerWarning
from twinledger.client import operations as op
from twinledger.client.sending.sender import Sender


@pytest.fixture
def table(tmp_path):
    def write(*pulses):
        rows = (f"2025-03-0{day}T08:00Z,{each}\n" for day, each in enumerate(pulses, 1))
        (tmp_path / "day.csv").write_text("time,pulse\n" + "".join(rows))
        return str(tmp_path / "day.csv")

    return write


@pytest.fixture(autouse=True)
def _no_sample_is_simulated(monkeypatch):
    simulate = Sender.simulate

    def checked(sender, operations, *terms, **options):
        assert not {"record", "correct_samples"} & {it.WhichOneof("kind") for it in operations}
        return simulate(sender, operations, *terms, **options)

    monkeypatch.setattr(Sender, "simulate", checked)


def test_the_command_records_what_is_missing_and_says_for_whom(site, clinic, twin, table):
    def record(*words):
        return invoke(
            "twin", "record", twin, "pulse", *words, "--profile", str(site.profile_file())
        ).output

    named = "--for", "member:insurer", "--keep", "99y"
    assert "Would record 1 sample" in record("--csv", table(61), *named, "--dry-run")
    assert not readers(clinic, twin)
    assert "for member:clinic, member:insurer, kept for 36,160 days" in record(
        "--csv", table(61), *named
    )
    assert "Skipped 1 sample" in record("--csv", table(61, 62))
    assert "Private" in record("63")
    record("--csv", table(60), "--correct", "--reason", "misread")
    assert values(clinic, twin) == [60, 62, 63]


def test_an_import_resumes_and_never_undoes_an_erasure_after_its_plan(clinic, table):
    plan = clinic.imports.plan(table(61), twin="cot", readers=["all"])
    assert "private, for all, member:clinic: 1 of" in str(plan)
    clinic.imports.run(plan)
    assert clinic.imports.load(table(61, 62), twin="cot").recorded.samples == 1
    assert values(clinic, "cot") == [61, 62]
    plan = clinic.imports.plan(table(61, 62, 63), twin="cot", readers=["all"])
    clinic.submit(op.erase_series("cot", ["pulse"]))
    with refused(Code.IMPORT_REFUSED, "erased"):
        clinic.imports.run(plan)


def test_a_new_twin_of_a_private_model_is_imported_in_private(site, clinic, table):
    clinic.submit(op.set_private_model("Crib", ["all", "member:clinic"]))
    site.client("clinic/gateway").imports.load(table(61), twin="crib", model="Crib")
    assert readers(clinic, "crib") == {"pulse": ("all", "member:clinic")}


def test_an_exported_private_series_does_not_come_back_in_public(site, clinic, twin, tmp_path):
    file = tmp_path / "private_samples.csv"
    file.write_text(f"time,twin,series,private_value\n2025-03-01T08:00:00Z,{twin},pulse,61\n")
    with pytest.warns(LedgerWarning, match="forever here, but the export names none"):
        clinic.imports.load(file)
    options = "--column", "private_value", "--profile", site.profile_file()
    assert (
        "--keep" in invoke("twin", "record", twin, "p", *map(str, ("--csv", file, *options))).output
    )
    options += "--keep", "forever"
    assert "Private" in invoke("twin", "record", twin, "heat", "--csv", file, *options).output
    assert readers(clinic, twin) == {"pulse": BOTH[:1], "heat": BOTH[:1]}


def test_an_import_with_readers_stops_at_properties_and_unknown_members(clinic, table, tmp_path):
    (tmp_path / "people.csv").write_text("id,name\nperson-1,Ada\n")
    with refused(Code.BAD_REQUEST, "would see the properties"):
        clinic.imports.load(tmp_path / "people.csv", id="id", readers=INSURER)
    with refused(Code.MEMBER_NOT_FOUND):
        clinic.imports.load(table(61), twin="person-1", readers=["member:nobody"])


def recorded(site, *words):
    return invoke("twin", "record", *words, "--profile", site.profile_file()).output


def test_a_new_public_series_beside_private_ones_must_be_declared(site, clinic, twin, table):
    recorded(site, twin, "heat", "37", "--for", "member:insurer")
    assert "is new, and its twin has private data" in recorded(site, twin, "pulse", "60")
    with refused(Code.IMPORT_REFUSED, "new, public series"):
        clinic.imports.load(table(60), twin=twin)
    recorded(site, twin, "pulse", "61", "--public")
    recorded(site, twin, "pulse", "62")
    assert values(clinic, twin) == [61, 62]


@pytest.mark.parametrize(("first", "said"), [([], "in PUBLIC"), (["--for", "all"], "is for all")])
def test_a_file_that_is_repeated_with_other_readers_says_who_has_it(
    site, clinic, twin, table, first, said
):
    recorded(site, twin, "pulse", "--csv", table(61), *first)
    assert said in recorded(site, twin, "pulse", "--csv", table(61), "--for", "member:insurer")
    assert said in str(clinic.imports.plan(table(61), twin=twin, readers=INSURER))


def test_a_retention_that_is_shorter_than_the_samples_age_is_named(site, twin, table):
    assert "kept for 30d" in recorded(site, twin, "pulse", "--csv", table(61), "--keep", "30d")


def test_each_exported_series_gets_its_retention_or_a_warning(site, clinic, twin, tmp_path):
    rows = "pulse,1,30d", "pulse,2,forever", "heat,3,forever", "word,a,7d"
    lines = [f"{site.now:%Y-%m-%dT%H:%M}:0{at}Z,{twin},{it}" for at, it in enumerate(rows)]
    (file := tmp_path / "t.csv").write_text(
        "\n".join(["time,twin,series,private_value,keep", *lines, ""])
    )
    plan = clinic.imports.plan(file)
    assert "names 30d and forever" in str(plan.warnings)
    assert clinic.imports.run(plan).recorded.samples == 4
    kept = {it.name: it.latest.keep_days for it in clinic.twins.get(twin).private_series}
    assert kept == {"pulse": 30, "heat": 0, "word": 7}


def test_the_list_of_refused_rows_has_no_private_value(clinic, twin, table, tmp_path):
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))
    clinic.imports.plan(table(61, 62.125), twin=twin).write_refused(tmp_path / "refused")
    [_, row] = (tmp_path / "refused").read_text("utf-8").splitlines()
    assert ",3," in row
    assert "62.125" not in row


_DYING = """
import os, sys
from twinledger.client import Identity, connect_sync
from twinledger.bulk.importing.journal import Journal
from twinledger.bulk.temporary import TemporaryFolder
folder, end, ends = TemporaryFolder(), Journal.end, []
Journal.end = lambda *terms: os._exit(9) if ends else ends.append(1) or end(*terms)
identity = Identity.load(sys.argv[1].removesuffix("toml") + "key")
with connect_sync(profile=sys.argv[1], identity=identity) as ledger:
    ledger.imports.load(sys.argv[2], twin=sys.argv[3], readers=[])
"""


def test_a_killed_import_is_completed_once_and_its_copies_are_deleted(
    site, clinic, twin, table, tmp_path, monkeypatch
):
    (top := tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(top))
    monkeypatch.setenv("TMPDIR", str(top))
    in_use, file = TemporaryFolder(), table(61, 62, 63, 64)
    command = [sys.executable, "-c", _DYING, site.profile_file(), file, twin]
    assert subprocess.run(command, check=False).returncode == 9
    assert (values(clinic, twin), len([*top.iterdir()])) == ([61, 62], 2)
    clinic.imports.load(file, twin=twin, readers=[])
    assert (values(clinic, twin), [*top.iterdir()]) == ([61, 62, 63, 64], [in_use.path])


def test_an_export_deletes_the_folder_of_a_killed_one_but_not_of_a_running_one(
    clinic, twin, tmp_path, monkeypatch
):
    running = TemporaryFolder(tmp_path, ".export-")
    with monkeypatch.context() as patch:
        patch.setattr("shutil.rmtree", lambda *_, **__: None)
        clinic.export(tmp_path / "a.zip", prefix=twin)
    assert len([*tmp_path.glob(".export-*")]) == 2
    clinic.export(tmp_path / "b.zip", prefix=twin)
    assert [*tmp_path.glob(".export-*")] == [running.path]


_TERMINATED = """
import signal, sys
from twinledger.bulk.temporary import TemporaryFolder, deleted_on_termination
with deleted_on_termination():
    folder = TemporaryFolder(sys.argv[1])
    signal.raise_signal(signal.SIGTERM)
"""


def test_a_terminated_command_deletes_its_folders_and_ends_by_that_signal(tmp_path):
    ended = subprocess.run([sys.executable, "-c", _TERMINATED, tmp_path], check=False)
    assert (ended.returncode, [*tmp_path.glob("twinledger-*")]) == (-15, [])
