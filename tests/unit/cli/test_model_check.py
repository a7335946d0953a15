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


def test_a_checkout_is_read_without_the_files_of_its_tools(run: Run) -> None:
    Path("models/parts/motor.json").rename("models/parts/motor.JSONLD")
    for name in (".vscode/settings.json", "node_modules/a/pump.json", "parts/._motor.json"):
        Path("models", name).parent.mkdir(parents=True, exist_ok=True)
        Path("models", name).write_text(json.dumps(interface()))
    others = {
        "package.json": '{"name": "ontology", "dependencies": {"@types/node": "1"}}',
        "tsconfig.json": '{"extends": "./base", // a comment\n}',
        "graph.json": json.dumps({"digitalTwinsGraph": {}, "digitalTwinsModels": [interface()]}),
    }
    for name, text in others.items():
        Path("models", name).write_text(text)
    done = run("model", "check", "models")
    assert (done.exit_code, done.stdout) == (0, f"{MOTOR}\n{PUMP}\n2 models, no problems.\n")
    assert "Skipped 3 JSON files that are not DTDL: models/graph.json" in done.stderr
    assert run("model", "check", "models/package.json").exit_code == 1


@pytest.mark.parametrize(
    "text", ["", '{"@id": "dtmi:a;1", "@ty', '{"@type": "Interface"}', '[{"contents": [{"@type":']
)
def test_broken_dtdl_in_a_folder_is_not_skipped(run: Run, text: str) -> None:
    Path("models/broken.json").write_text(text)
    done = run("model", "check", "models")
    assert (done.exit_code, done.stdout.partition(":")[0]) == (1, "models/broken.json")


def test_hidden_models_are_named_once_and_can_be_included(run: Run) -> None:
    Path("models/.own").mkdir()
    Path("models/.own/settings.json").write_text("{}")
    Path("models/.own/a.json").write_text(json.dumps(interface(model_id="dtmi:a:B;1")))
    warned = run("model", "check", "models", "models/.").stderr
    assert "in a tool's folder: models/.own/a.json. To include" in warned
    done = run("model", "check", "models", "models/.own")
    assert ("3 models" in done.stdout, "hidden" in done.stderr) == (True, False)


def test_identical_copies_count_once(run: Run) -> None:
    Path("models/pump.jsonld").write_bytes(Path("models/pump.json").read_bytes())
    assert run("model", "check", "models").stdout.endswith("2 models, no problems.\n")


def test_a_model_without_its_at_signs_is_an_error(run: Run) -> None:
    Path("models/a.json").write_text('{"id": "dtmi:a:B;1", "type": "Interface", "contents": []}')
    done = run("model", "check", "models")
    assert (done.exit_code, done.stdout.startswith("models/a.json")) == (1, True)
