"""Another package adds a format and a connector, with the code of docs/plugins.md."""

import json
import os
import re
import signal
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest

from tests.support.cli.user import WITHIN_S
from twinledger.testing import TestLedger

PAGE = (Path(__file__).resolve().parents[3] / "docs" / "plugins.md").read_text()
PROJECT, SETTINGS = re.findall(r"```toml\n(.*?)```", PAGE, re.DOTALL)
FORMAT, CONNECTOR = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
(ASSETS,) = re.findall(r"```ini\n(.*?)```", PAGE, re.DOTALL)
GUARD = """
class Keeping(Register):
    async def check_erasure(self, change):
        raise LedgerError(Code.BAD_REQUEST, f"the register has {change.name} of {change.twin.id}")

REGISTER = Keeping()
"""


class Company:
    """A folder with a profile, in which commands find the company's package installed."""

    def __init__(self, folder, ledger):
        self.folder, self.ledger = folder, ledger
        self.variables = os.environ | {
            "PYTHONPATH": os.pathsep.join([str(folder), *sys.path]),
            "TWINLEDGER_PROFILE": str(ledger.profile_file()),
        }

    def install(self, format_source=FORMAT, connector_source=CONNECTOR, project=PROJECT):
        project = tomllib.loads(project)["project"]
        metadata = self.folder / "acme_twinledger-1.0.dist-info"
        metadata.mkdir(exist_ok=True)
        (metadata / "METADATA").write_text(f"Name: {project['name']}\nVersion: 1.0\n")
        lines = []
        for group, entries in project["entry-points"].items():
            lines += [f"[{group}]", *(f"{name} = {value}" for name, value in entries.items())]
        (metadata / "entry_points.txt").write_text("\n".join(lines))
        (self.folder / "acme_register.py").write_text(format_source)
        (self.folder / "acme_gauge.py").write_text(connector_source)

    def start(self, line):
        command = [sys.executable, "-m", "twinledger.cli", *line.split()]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.Popen(command, cwd=self.folder, env=self.variables, **pipes)

    def run(self, line, exit_code=0):
        with self.start(line) as process:
            output, _ = process.communicate(timeout=WITHIN_S)
        assert process.returncode == exit_code, output
        return output


@pytest.fixture
def company(tmp_path):
    with TestLedger(["utility", "maker"]) as ledger:
        yield Company(tmp_path, ledger)


def test_each_example_has_at_most_40_lines():
    assert max(FORMAT.count("\n"), CONNECTOR.count("\n")) <= 40


def test_the_manuals_format_imports_a_file_once_also_from_a_zip(company):
    company.install()
    (company.folder / "assets.ini").write_text(ASSETS, "utf-8-sig")
    company.run("import assets.ini --yes")
    pump = company.ledger.client().twins.get("pump-7")
    assert (pump.model, pump.reported) == ("Pump", {"serial": "0071"})
    assert [(link.name, link.target_id) for link in pump.relationships] == [("locatedIn", "hall-1")]
    with zipfile.ZipFile(company.folder / "assets.zip", "w") as package:
        package.writestr("site/assets.ini", ASSETS)
    plan = json.loads(company.run("import assets.zip --dry-run --json"))["plan"]
    assert (plan["present"]["twins"], plan["new"]["twins"]) == (2, 0)


def test_the_manuals_connector_checks_records_and_shows_its_status(company):
    company.install()
    client, level = company.ledger.client(), company.folder / "level"
    created = client.twins.create("pump-8")
    settings = SETTINGS.replace("profile.toml", str(company.ledger.profile_file()))
    (company.folder / "gauge.toml").write_text(settings.replace("/run/gauge/level", str(level)))
    company.variables["TWINLEDGER_GAUGE_GAUGE__TWIN"] = "pump-8"
    assert "FAILED  the gauge" in company.run("connect gauge --config gauge.toml --check", 1)
    level.write_text("4.5\n")
    with company.start("connect gauge --config gauge.toml") as connector:
        try:
            assert next(client.watch("pump-8", after=created.cursor)).version == 2
        finally:
            connector.send_signal(signal.SIGTERM)
            output, _ = connector.communicate(timeout=WITHIN_S)
    assert connector.returncode == 0, output
    assert list(client.twins.samples("pump-8", "level").values) == [4.5]
    status = json.loads(company.run("connect status --config gauge.toml --json"))["status"]
    assert status["recorded"] + status["waiting"] == 1


def test_a_companys_format_can_stop_an_erasure(company):
    company.install(FORMAT + GUARD)
    client = company.ledger.client()
    client.twins.create("pump-7")
    client.content.set("pump-7", {"price": 4200})
    assert "the register has price of pump-7" in company.run("twin erase pump-7 price --yes", 1)
    assert client.content.get("pump-7", "price") == 4200


def test_a_broken_plugin_is_named_stops_nothing_else_and_lets_no_erasure_pass(company):
    company.install("import acme_missing", "raise SystemExit('no licence')")
    client = company.ledger.client()
    client.twins.create("pump-7")
    client.content.set("pump-7", {"price": 4200})
    named = "register of the package acme-twinledger raised ModuleNotFoundError"
    (company.folder / "things.json").write_text('{"thingId": "a:1", "attributes": {"size": 3}}')
    assert named in company.run("import things.json --yes")
    assert client.twins.get("a:1").reported == {"attributes/size": 3}
    assert named in company.run("export out.txt --format register", 1)
    company.run("twin share pump-7 price member:maker")
    for line in ("twin erase pump-7 price --yes", "twin unshare pump-7 price member:maker"):
        refusal = company.run(line, 1)
        assert "PLUGIN_FAILED" in refusal
        assert named in refusal
    (content,) = client.content.find("pump-7", "price")
    assert (content.erased, "member:maker" in content.readers) == (False, True)
    assert "no licence" in company.run("connect gauge --config any.toml", 1)
    assert "CONFIG_INVALID" in company.run("connect mqtt --config absent.toml", 1)
