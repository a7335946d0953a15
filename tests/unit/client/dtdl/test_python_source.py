"""Generated classes: their names and texts, and the verdicts of mypy, pyright and ruff."""

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.twins.dtdl import Json, content, interface, prop
from tests.support.twins.typed_models import MODELS, enum, fields, imported
from tests.unit.client.dtdl.corpus import (
    cases,
    needs_ontologies,
    needs_vectors,
    ontology,
    parse_json,
)
from twinledger.client import typed
from twinledger.client.dtdl.parser import parse
from twinledger.client.dtdl.python_source import python_source

TEXT = 'a """; raise SystemExit #\\N{x}\\ \n\r\x00\u202e é 水 😀 "'
NAMES = "class None self mro MODEL float str list date time typed Literal dataclass Enum Odd l"
AWKWARD = [
    interface(model_id="dtmi:a:Odd;1", description=TEXT),
    interface(
        *(prop(name, "date") for name in NAMES.split() if name != "Odd"),
        prop("last", fields(date="date", float="double", list="point", OddText=enum(x=TEXT))),
        prop("text", enum(name=TEXT, value="v", mro="m", title="t", **{"True": "y"})),
        prop("Text", enum(a=1), description=TEXT),
        content("Telemetry", "import", schema="double"),
        content("Component", "Odd", schema="dtmi:a:Odd;1"),
        model_id="dtmi:a:Enum;1",
    ),
    *(interface(model_id=f"dtmi:{each}") for each in ("a:P;1", "a:P;2.1", "b:p;1", "a:None;1")),
    # Python would refuse the order of these parents.
    interface(model_id="dtmi:a:X;1", extends=["dtmi:a:P;1", "dtmi:b:p;1"]),
    interface(model_id="dtmi:a:Y;1", extends=["dtmi:b:p;1", "dtmi:a:P;1"]),
    interface(model_id="dtmi:a:Z;1", extends=["dtmi:a:P;1", "dtmi:a:X;1", "dtmi:a:Y;1"]),
]
PROGRAM = """
from datetime import date, datetime, timedelta
from typing import assert_type

from plant import *
from twinledger.client import Ledger, SyncLedger

def blocking(ledger: SyncLedger, now: datetime) -> None:
    ledger.typed.create("p", Booster(flow=1, serial="7", motor=Motor(starts=3), mode=ValveMode.eco))
    ledger.typed.create("p", Pump(flwo=1.0))  # wrong
    ledger.typed.update("p", Pump(flow="1"))  # wrong
    ledger.typed.update("p", desired=Pump(mode=7))  # wrong
    ledger.typed.update("p", Pump(mode=PumpMode.turbo))  # wrong
    ledger.typed.update("p", Pump(address=AssetAddress(town="Ulm")))  # wrong
    ledger.typed.update("p", Pump(motor=Motor(starts=1.5)))  # wrong
    ledger.typed.update("p", {"flow": 1.0})  # wrong
    ledger.typed.record("p", Pump.temperature([(now, 20)]), Pump.motor.rpm([(now, 1.5)]))
    ledger.typed.record("p", Pump.temprature([(now, 20.5)]))  # wrong
    ledger.typed.record("p", Pump.motor.rpm([(now, "fast")]))  # wrong
    ledger.typed.relate("p", Pump.feeds("t", PumpFeeds(length=2)))
    ledger.typed.relate("p", Pump.feed("t"))  # wrong
    ledger.typed.relate("p", Pump.motor.drives("t", PumpFeeds()))  # wrong
    ledger.typed.command("p", Pump.stop())
    ledger.typed.command("p", Pump.stop(1))  # wrong
    ledger.typed.command("p", Pump.run(5))  # wrong
    ledger.typed.command("p", Pump.feeds("t"))  # wrong
    pump = ledger.typed.get("p", Pump)
    assert_type(pump.reported.interval, timedelta | None)
    assert_type(pump.reported.date, date | None)
    assert_type(pump.desired.motor.speed, float | None)
    assert_type(pump.latest(Pump.state), PumpMode | None)
    assert_type(pump.related(Pump.feeds), dict[str, PumpFeeds])
    print(pump.reported.stages)  # wrong
    print(pump.reported.flow + 1)  # wrong

async def asynchronous(ledger: Ledger) -> None:
    outcome = await ledger.typed.command("p", Pump.run(PumpRunRequest(mode=PumpMode.off)))
    assert_type(outcome.result, datetime | None)
    assert_type(await ledger.typed.samples("p", Pump.motor.rpm), list[tuple[datetime, float]])
    print((await ledger.typed.get("p", Pump)).reported.flwo)  # wrong
"""
WRONG = {f"use.py:{n}" for n, line in enumerate(PROGRAM.split("\n"), 1) if "# wrong" in line}


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def written(name: str, documents: list[Json]) -> Path:
    parsed = parse_json(documents)
    assert parsed.problems == ()
    Path(name).write_text(python_source(parsed.models), encoding="utf-8")
    return Path(name)


def complaints(*command: str) -> set[str]:
    """Runs a checker in the present folder, and returns the lines at which it finds errors."""
    done = subprocess.run(
        [sys.executable, "-m", *command], capture_output=True, text=True, check=False
    )
    lines = set(re.findall(r"(\w+\.py:\d+):(?:\d+)?(?: - error| error|: [A-Z]+\d)", done.stdout))
    assert bool(lines) == bool(done.returncode), done.stdout + done.stderr
    print(done.stdout[:5000])
    return lines


RUFF = (
    "ruff",
    "check",
    "--isolated",
    "--select=ALL",
    "--ignore=CPY,INP",
    "--output-format=concise",
)
MYPY = ("mypy", "--strict", "--follow-imports=silent")


def test_a_schema_that_several_models_use_is_one_type() -> None:
    plant = imported(written("plant.py", MODELS))
    assert plant.ValveMode is plant.PumpMode
    assert [each.name for each in plant.PumpMode] == ["off", "eco", "name_"]


def test_a_part_keeps_its_name_when_a_program_holds_it_in_a_class() -> None:
    plant = imported(written("plant.py", MODELS))

    class Settings:
        watched = plant.Pump.temperature
        usual = plant.Pump(flow=1.0)

    assert (Settings.watched.name, Settings.usual.state.name) == ("temperature", "state")
    assert plant.Booster.motor.drives.name == "motor.drives"


def test_any_name_and_any_text_of_a_model_stay_what_they_are() -> None:
    odd = imported(written("odd.py", AWKWARD))
    assert (odd.Odd.__doc__, odd.Enum_2Text.name_.value) == (TEXT, TEXT)
    values = odd.Enum_2(class_=1, None_=2, self_=3, MODEL_=4, date=5, Text=6, text=7)
    expected = {"class": 1, "None": 2, "self": 3, "MODEL": 4, "date": 5, "Text": 6, "text": 7}
    assert (typed.by_path(values), odd.Enum_2.import_.name) == (expected, "import")
    versions = [odd.APV1.MODEL, odd.APV2_1.MODEL, odd.BP.MODEL, odd.None_2.MODEL]
    assert versions == ["dtmi:a:P;1", "dtmi:a:P;2.1", "dtmi:b:p;1", "dtmi:a:None;1"]
    assert all(issubclass(odd.Z, each) for each in (odd.X, odd.Y, odd.APV1, odd.BP))
    written("plant.py", MODELS)
    assert complaints(*RUFF, "odd.py", "plant.py") == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    "checker",
    [MYPY, pytest.param(("pyright", "--pythonpath", sys.executable), marks=pytest.mark.full)],
)
def test_a_type_checker_finds_each_wrong_line_and_no_other(checker: tuple[str, ...]) -> None:
    written("plant.py", MODELS)
    written("odd.py", AWKWARD)
    Path("use.py").write_text(PROGRAM)
    assert complaints(*checker, "use.py", "plant.py", "odd.py") == WRONG


def require_usable(name: str, models: Any) -> None:
    file = Path(f"{name}.py")
    file.write_text(python_source(models), encoding="utf-8")
    classes = [each for each in vars(imported(file)).values() if hasattr(each, "MODEL")]
    assert {each.MODEL for each in classes} == {each.id for each in models}
    assert all(typed.by_path(each()) == {} for each in classes)


@pytest.mark.full
@pytest.mark.timeout(900)
@needs_ontologies
@needs_vectors
def test_public_ontologies_and_the_official_cases_are_imported_and_pass_the_checkers() -> None:
    for name in ("energygrid", "smartcities", "rec4", "willow"):
        parsed = parse(ontology(name))
        assert parsed.models, parsed.problems
        require_usable(name, parsed.models)
    for number, case in enumerate(cases()):
        if case.valid and (models := parse_json(*case.documents).models):
            require_usable(f"case_{number}", models)
    assert complaints(*RUFF, ".") == set()
    assert complaints(*MYPY, ".") == set()
