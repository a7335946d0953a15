"""`twinledger model check`."""

import json
from pathlib import Path

import pytest

from tests.support.cli.running import Run
from tests.support.twins.dtdl import MOTOR, PUMP, interface, prop


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("models/parts").mkdir(parents=True)
    Path("models/README.md").write_text("not JSON")
    Path("models/pump.json").write_text(json.dumps(interface(extends=MOTOR)))
    Path("models/parts/motor.json").write_text(json.dumps(interface(model_id=MOTOR)))


def test_a_folder_stands_for_the_json_files_below_it_and_each_is_read_once(run: Run) -> None:
    done = run("model", "check", "models", Path("models/pump.json").resolve())
    assert (done.exit_code, done.stdout) == (0, f"{MOTOR}\n{PUMP}\n2 models, no problems.\n")
    done = run("model", "check", "models", "--json")
    assert json.loads(done.stdout) == {"models": [MOTOR, PUMP], "problems": []}


def test_invalid_dtdl_reads_differently_from_what_the_ledger_cannot_hold(run: Run) -> None:
    Path("a.json").write_text(json.dumps(interface(prop("a" * 65), prop(), prop())))
    done = run("model", "check", "a.json")
    assert done.exit_code == 1
    first, second, last = done.stdout.splitlines()
    assert first.startswith(
        f"a.json: {PUMP}: contents[2]: not valid DTDL (unique): the name 'flow'"
    )
    assert second.startswith(f"a.json: {PUMP}: contents[0].name: beyond this ledger (capacity): ")
    assert last == "2 problems."


def test_programs_get_each_part_of_a_problem(run: Run) -> None:
    done = run("model", "check", "models/pump.json", "--json")
    assert done.exit_code == 1
    assert json.loads(done.stdout)["problems"] == [
        {
            "document": "models/pump.json",
            "model": PUMP,
            "path": "extends",
            "verdict": "incomplete",
            "rule": "missing",
            "message": f"the model '{MOTOR}' is not there",
            "next_step": "Give the document that defines it too, or correct the id.",
        }
    ]


def test_an_endless_file_is_refused(run: Run) -> None:
    done = run("model", "check", "/dev/zero")
    assert done.exit_code == 1
    assert "a document may have 4,194,304 bytes" in done.stdout


def test_a_folder_without_documents_does_not_pass(run: Run) -> None:
    Path("empty").mkdir()
    done = run("model", "check", "empty")
    assert done.exit_code == 1
    assert "BAD_REQUEST" in done.stderr
    assert "empty has no .json files" in done.stderr
