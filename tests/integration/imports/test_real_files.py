"""Public files load, or stop and name the option with which they do. Others read them too."""

import csv
import json
from collections import defaultdict
from pathlib import Path

import openpyxl
import pandas as pd
import pytest

from tests.support.cli.commands import answer

REAL = Path(__file__).resolve().parents[4] / "shared" / "data" / "real"
NAMESPACES = ("dtmi:com", "dtmi:org", "dtmi:example")
AMERICAN = ("--zone", "-07:00")

pytestmark = pytest.mark.skipif(not REAL.is_dir(), reason="the public files are not at hand")


@pytest.fixture(scope="module")
def granted(layout, ledger):
    """Grants the files' namespaces, after an import has asked for that."""
    plan = ledger.imports.plan(REAL / "adt-explorer")
    with pytest.raises(Exception, match=r"NAMESPACE_DENIED.*grant-namespace dtmi:example"):
        ledger.imports.run(plan)
    devnet = "--devnet", layout.path
    answer("consortium", "propose", "grant-namespace", *NAMESPACES, "utility", *devnet)
    answer("consortium", "vote", "1", "--approve", "--as", "maintenance/admin", *devnet)


def load(command, *words, after=()):
    """Imports. The options `after` are needed, and the attempt without them names each."""
    if after:
        stopped = command("import", *words, "--yes")
        assert stopped.exit_code == 1
        assert all(each in stopped.stderr for each in after if each.startswith("--"))
    done = command("import", *words, *after, "--yes", "--json")
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)["plan"]


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.full)


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("ac_power_inv_7539.csv", ()),
        ("midc_bms_ghi_20220120.csv", ()),
        ("serf_east_1min_ac_power.csv", ()),
        slow("ac_power_inv_2173.csv", ()),
        slow("irradiance_RMIS_NREL.csv", AMERICAN),
        slow("nrel_RSF_II.csv", AMERICAN),
        slow("serf_east_15min_ac_power.csv", ()),
        slow("system_15_poa_irradiance.parquet", ()),
        slow("system_50_ac_power_2_full_DST.parquet", ()),
    ],
)
def test_a_solar_plants_export_has_the_values_that_pandas_reads(command, ledger, name, options):
    path = REAL / "pvanalytics" / name
    load(command, path, "--twin", name, after=options)
    if path.suffix == ".parquet":
        frame = pd.read_parquet(path).set_index("measured_on")
    else:
        frame = pd.read_csv(path, index_col=0)
        frame.index = pd.to_datetime(frame.index)
        frame = frame.tz_localize("-07:00") if options else frame
    assert len(ledger.twins.get(name).series) == len(frame.columns)
    for column in frame.columns:
        expected = frame[column].dropna().sort_index()
        recorded = ledger.twins.samples(name, column).to_frame()["value"].sort_index()
        assert [*recorded.index] == [*expected.index]
        assert [*recorded.astype(expected.dtype)] == [*expected]


@pytest.mark.full
def test_a_long_table_without_a_header_becomes_many_twins(command, ledger):
    path = REAL / "twinmaker" / "telemetry.csv"
    columns = "--twin-column", "3", "--series-column", "4"
    load(command, path, "--value-column", "5", after=(*columns, "--time-format", "ms"))
    expected = defaultdict(set)
    with path.open(newline="") as stream:
        for time, _, twin, series, value, kind in csv.reader(stream):
            expected[twin, series].add(
                (int(time) * 1000, float(value) if kind == "DOUBLE" else value)
            )
    for key, samples in expected.items():
        assert sorted(ledger.twins.samples(*key)) == sorted(samples)


@pytest.mark.usefixtures("granted")
@pytest.mark.parametrize("name", ["buildingScenario.xlsx", slow("distributionGrid.xlsx")])
def test_an_explorers_spreadsheet_loads_with_its_models(command, ledger, name):
    path = REAL / "adt-explorer" / name
    load(command, path, path.parent)
    for model, twin_id, source, relationship, data in [
        *openpyxl.load_workbook(path).active.iter_rows(min_row=2, max_col=5, values_only=True)
    ]:
        if model:
            twin = ledger.twins.get(twin_id)
            assert (twin.model, twin.reported) == (model, json.loads(data or "{}"))
        if source:
            edges = [(each.name, each.target_id) for each in ledger.twins.get(source).relationships]
            assert (relationship, twin_id) in edges


@pytest.mark.usefixtures("granted")
def test_an_import_job_loads_once_its_models_spell_properties_as_its_relationships_do(
    command, ledger, tmp_path
):
    (original,) = REAL.glob("adt-ndjson/*.ndjson")
    stopped = command("import", original, "--yes")
    assert stopped.exit_code == 1
    assert "has/relationshipProperty1 is not defined" in stopped.stderr
    path = tmp_path / original.name
    path.write_text(original.read_text().replace("relationshipproperty", "relationshipProperty"))
    assert load(command, path)["losses"] == {}
    for line in map(json.loads, path.read_text().splitlines()):
        values = {key: value for key, value in line.items() if key[0] != "$"}
        if "$targetId" in line:
            (edge,) = ledger.twins.get(line["$dtId"]).relationships
            assert (edge.target_id, edge.properties) == (line["$targetId"], values)
        elif "$dtId" in line:
            assert ledger.twins.get(line["$dtId"]).reported == values


@pytest.mark.full
@pytest.mark.usefixtures("granted")
def test_real_estate_cores_graphs_load_except_for_the_twins_that_are_out_of_date(command, ledger):
    assert load(command, REAL / "rec4.tar.gz")["new"]["models"] == 1_364
    refused = 0
    for path in sorted(REAL.glob("adt-json-export/*.json")):
        choices = "--skip-refused", "--on-conflict", "skip"
        plan = load(command, path, *choices)
        twins = json.loads(path.read_text(encoding="utf-8-sig"))["digitalTwinsGraph"][
            "digitalTwins"
        ]
        refused += len(twins) - plan["new"]["twins"] - plan["present"]["twins"]
    assert refused == 17
    assert ledger.twins.get("UpperFloor").reported == {"levelNumber": 2}


@pytest.mark.full
@pytest.mark.usefixtures("granted")
def test_willows_ontology_loads_from_its_package(command):
    plan = load(command, REAL / "willow-building" / "Ontology.tar.gz")
    assert plan["new"]["models"] >= 3_700


@pytest.mark.parametrize("path", sorted(REAL.glob("aas-idta/IDTA*")), ids=lambda path: path.name)
def test_an_asset_administration_shell_loads_once(ledger, path):
    plan = ledger.imports.plan(path)
    assert not plan.refusals
    ledger.imports.run(plan)
    again = ledger.imports.plan(path)
    assert (again.new.total, again.conflicts, again.present.twins) == (0, (), 1)
    assert again.present.properties > 0
