"""An export, imported into a new ledger and exported again, holds the same data."""

import warnings
import zipfile

import pytest

from tests.support.cli.commands import invoke
from tests.support.nodes.devnets import running_devnet
from tests.support.twins.dtdl import content, interface, prop
from twinledger.client import LedgerWarning, Timestamp, allow_implausible, connect_sync
from twinledger.core.ledger.limits import HOUR_US

START_US = 20_000 * 24 * HOUR_US
PUMP, MOTOR = "dtmi:utility:Pump;1", "dtmi:utility:Motor;1"
VALUES = [
    *(5, 5.5, -0.0, 2**63 - 1, 1e-300, True, None, "", " a ", "5", "true", "NaN", "N/A", "=1+1"),
    *("0071", 'a,"b"\r\n;', "Kühler", b"\0\xff", Timestamp(START_US), [1, "a"], {"a/b": {"$x": 1}}),
]


@pytest.fixture(scope="module")
def filled(ledger):
    ledger.models.add(
        interface(prop("rpm", "integer"), model_id=MOTOR),
        interface(
            prop("head", writable=True),
            content("Telemetry", "flow", schema="double"),
            content("Component", "motor", schema=MOTOR),
            content("Relationship", "feeds"),
            model_id=PUMP,
        ),
    )
    twins = ledger.twins
    twins.create("pump-7", model=PUMP, set={"head": 4, "motor/rpm": 1450}, desired={"head": 5})
    twins.create("AHU 1/2", model="label:Pump", set={f"v {n}": it for n, it in enumerate(VALUES)})
    twins.create("=A1+B2-M1", set={"Flow [l/s]": 1, "site/town": "Ulm"})
    twins.relate("pump-7", "feeds", "AHU 1/2")
    twins.relate("=A1+B2-M1", "located in", "pump-7")
    with warnings.catch_warnings(action="ignore", category=LedgerWarning), allow_implausible():
        twins.record("pump-7", {"flow": [(START_US + n * HOUR_US // 3, n / 4) for n in range(50)]})
        twins.record("pump-7", {"flow": [(START_US, 9.5), (START_US, 0.0), (Timestamp(20), 1)]})
        twins.record("=A1+B2-M1", {"Motor current": [*enumerate(VALUES, START_US)]})
        twins.create("buoy", set={"lat": 4807.038})
        twins.record("buoy", {"longitude": [(START_US, 1131.0)]})
    twins.retire("=A1+B2-M1", successor="AHU 1/2")
    return ledger


def members(path):
    with zipfile.ZipFile(path) as archive:
        return {it: archive.read(it) for it in archive.namelist() if it != "manifest.json"}


def test_an_archive_makes_an_equal_ledger_and_loads_only_once(filled, tmp_path):
    assert type(filled.twins.get("pump-7").reported) is dict  # as in 1.0.0, without own names
    filled.export(tmp_path / "first.zip", samples=True)
    with (
        running_devnet(tmp_path / "new") as new,
        connect_sync(profile=new.layout.profile, identity=new.layout.identity()) as ledger,
    ):
        assert not filled.imports.plan(tmp_path / "first.zip").new.total
        words = "import", tmp_path / "first.zip", "--dry-run", "--devnet", new.layout.path
        assert "--allow-implausible" not in (printed := invoke(*words)).output
        assert printed.exit_code == 0, printed.output
        plan = ledger.imports.plan(tmp_path / "first.zip")
        assert filled.chain_id.hex() in str(plan)
        assert ledger.imports.run(plan).recorded.samples == 54 + len(VALUES)
        again = ledger.imports.plan(tmp_path / "first.zip")
        assert (again.new.total, again.conflicts, again.refusals) == (0, (), ())
        ledger.export(tmp_path / "second.zip", samples=True)
        assert repr(ledger.twins.get("AHU 1/2").reported) == repr(
            filled.twins.get("AHU 1/2").reported
        )
    assert members(tmp_path / "first.zip") == members(tmp_path / "second.zip")


def test_an_archive_excuses_no_implausible_time_of_another_file(filled, tmp_path):
    filled.export(tmp_path / "pumps.zip", prefix="AHU")
    (tmp_path / "log.csv").write_text("time,flow\n1970-06-01T00:00:00Z,1.5\n")
    plan = filled.imports.plan(tmp_path / "pumps.zip", tmp_path / "log.csv", twin="pump-7")
    assert [refusal.code for refusal in plan.refusals] == ["BAD_SAMPLE_TIME"]


def test_the_export_for_azure_comes_back_as_what_the_ledger_has(filled, tmp_path):
    with warnings.catch_warnings(action="ignore", category=LedgerWarning):
        filled.export(tmp_path / "site.ndjson")
    plan = filled.imports.plan(tmp_path / "site.ndjson")
    assert (plan.new.total, plan.conflicts, plan.refusals) == (0, (), ())
    assert (plan.present.models, plan.present.twins, plan.present.properties) == (2, 1, 2)
