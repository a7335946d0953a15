"""`twinledger verifier` writes the HTML verifier, and destroys no other file."""

from hashlib import sha256
from pathlib import Path

import pytest

from tests.support.cli.running import Run, json_of
from twinledger.system.files import html_verifier


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_it_writes_the_verifier_and_replaces_an_earlier_one(run: Run) -> None:
    path, whole = Path("verifier.html"), html_verifier.read()
    assert run("verifier").stdout.startswith("Wrote verifier.html.")
    path.write_bytes(path.read_bytes()[:1000])
    answer = json_of(run, "verifier")
    assert answer == {"file": "verifier.html", "sha256": sha256(whole).hexdigest()}
    assert sha256(path.read_bytes()).hexdigest() == answer["sha256"]


@pytest.mark.parametrize(
    ("name", "cause"),
    [("mine.html", "exists"), ("none/v.html", "No such file"), ("v.txt", "ends in .html")],
)
def test_an_unfit_name_is_refused_with_the_cause(run: Run, name: str, cause: str) -> None:
    Path("mine.html").write_text("<!doctype html>")
    done = run("verifier", "--out", name)
    assert (done.exit_code, cause in done.stderr) == (2, True), done.stderr
    assert {it.name: it.read_text() for it in Path().iterdir()} == {"mine.html": "<!doctype html>"}
