"""A library that is missing, crashes or hangs gives an error, and its process never stays."""

import subprocess
import sys

import psutil
import pytest

from tests.support.bulk.step_files import Step, read_model
from tests.support.cli.user import until
from twinledger.core.ledger.errors import LedgerError
from twinledger.plugins.buildings import child
from twinledger.plugins.buildings.ifc import read_ifc

HANGS = "import threading; threading.Event().wait()"


@pytest.fixture
def library(tmp_path, monkeypatch):
    """Gives the child other libraries, which run some code when they are imported."""

    def replace(code):
        for name in ("ifcopenshell", "rdflib"):
            (tmp_path / f"{name}.py").write_text(code)
        monkeypatch.syspath_prepend(tmp_path)
        (tmp_path / "model").write_text(Step().text())

    return replace


@pytest.mark.parametrize(
    ("extra", "text"), [("ifc", Step().text()), ("brick", "@prefix : <urn:a#> .")]
)
def test_a_missing_library_names_its_extra(tmp_path, library, extra, text):
    library("raise ModuleNotFoundError(name=__name__)")
    with pytest.raises(LedgerError, match=f"(?s)MISSING_EXTRA.* to add the {extra} extra"):
        read_model(tmp_path, text)


@pytest.mark.parametrize(
    ("code", "message"),
    [
        (
            "import os; print('noise', flush=True); os._exit(139)",
            "UNREADABLE.*ifcopenshell crashed",
        ),
        ("raise MemoryError", "FILE_TOO_LARGE.*needs too much memory"),
        ("raise RuntimeError('odd')", "FILE_UNREADABLE.*ifcopenshell failed on .*odd"),
    ],
)
def test_a_failure_of_the_library_is_an_error_about_the_file(tmp_path, library, code, message):
    library(code)
    with pytest.raises(LedgerError, match=message):
        read_model(tmp_path, Step().text())


def test_a_library_that_hangs_is_ended(tmp_path, library, monkeypatch):
    library(HANGS)
    monkeypatch.setattr(child, "PATIENCE_S", 0.3)
    others = psutil.Process().children()
    with pytest.raises(LedgerError, match=r"FILE_UNREADABLE.*did not finish"):
        read_model(tmp_path, Step().text())
    assert set(psutil.Process().children()) <= set(others)


def test_the_reader_yields_while_it_waits_so_that_closing_it_ends_the_child(tmp_path, library):
    library(HANGS)
    others = set(psutil.Process().children())
    records = read_ifc(tmp_path / "model", "model")
    next(records), next(records)
    (process,) = set(psutil.Process().children()) - others
    records.close()
    assert not process.is_running()


def test_the_child_ends_when_its_parent_is_killed(tmp_path, library):
    library(HANGS)
    code = (
        "import os, sys; sys.path.insert(0, os.getcwd());"  # for the library that hangs
        "from pathlib import Path; from twinledger.plugins.buildings.ifc import read_ifc;"
        "it = read_ifc(Path('model'), ''); next(it), next(it); print(flush=True); input()"
    )
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", code], cwd=tmp_path, **pipes) as parent:
        parent.stdout.readline()
        (process,) = psutil.Process(parent.pid).children()
        parent.kill()

    def has_ended():
        try:
            return process.status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    until(has_ended, "the child has ended")
    assert has_ended()


def test_an_oversized_file_is_refused_unread(tmp_path):
    with (tmp_path / "model").open("wb") as file:
        file.truncate(2**30 + 1)
    with pytest.raises(LedgerError, match=r"FILE_TOO_LARGE.*has over 1,024 MiB"):
        list(read_ifc(tmp_path / "model", "model"))
