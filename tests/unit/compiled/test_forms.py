"""The compiled form: what it is built from, and when it runs.

That both forms execute blocks alike is tested in ``execution/test_determinism.py``.
"""

import ast
import os
import shutil
import subprocess
import sys
from dataclasses import is_dataclass
from importlib import import_module
from importlib.metadata import version
from pathlib import Path

import pytest

import twinledger
from tests.conftest import require_compiled
from twinledger.compiled import FORM, building
from twinledger.compiled.modules import (
    LIBRARY_PREFIX,
    LIBRARY_SUFFIX,
    MODULES,
    MYPY_VERSION,
    PACKAGES,
    library_name,
    read_sources,
)

ROOT = Path(__file__).resolve().parents[3]
SOURCES = read_sources(twinledger.__path__)
UNSAFE = "-Ofast -ffast-math -funsafe-math-optimizations -ffinite-math-only"
RULES = "from typing import Final\nRULE: Final = {!r}\n"
IS_FINITE = """
__attribute__((visibility("default"))) int is_finite(double x) { return __builtin_isfinite(x); }
"""
DOUBLES = """
import ctypes, sys
tiny = 5e-324
print(ctypes.CDLL(sys.argv[1]).is_finite(ctypes.c_double(float("nan"))), tiny + tiny)
"""
REPORT = """
from twinledger.core.ledger import canonical
from twinledger.compiled import FORM
print(FORM, type(canonical.encode).__name__, canonical.encode(True).hex())
"""


def test_the_compiler_is_the_mypy_that_checks_the_sources():
    assert f"mypy=={MYPY_VERSION}" in (ROOT / "scripts" / "constraints.txt").read_text().split()
    assert version("mypy") == MYPY_VERSION


def test_the_hash_covers_every_package_that_a_compiled_module_can_import():
    assert {f"{module.split('.', 1)[1].replace('.', '/')}.py" for module in MODULES} <= set(SOURCES)
    imported = {
        line.split()[1].removeprefix("twinledger.").replace(".", "/") + "/"
        for content in SOURCES.values()
        for code in content.decode().split('"""')[::2]  # a docstring may have an example
        for line in code.splitlines()
        if line.lstrip().startswith(("from twinledger.", "import twinledger."))
    }
    folders = tuple(f"{package}/" for package in PACKAGES)
    assert [module for module in imported if not module.startswith(folders)] == []


def test_every_package_with_a_compiled_module_chooses_the_form_first():
    for package in {module.split(".")[2] for module in MODULES}:
        _docstring, first, *_ = ast.parse(SOURCES[f"core/{package}/__init__.py"]).body
        assert ast.unparse(first) == "import twinledger.compiled"


def test_no_compiled_frozen_dataclass_inherits_fields():
    """The garbage collector would count them twice, and empty objects that are still in use."""
    heirs = [
        each
        for module in map(import_module, MODULES)
        for each in vars(module).values()
        if isinstance(each, type) and each.__module__ in MODULES and is_dataclass(each.__base__)
    ]
    assert heirs
    assert [each for each in heirs if each.__dataclass_params__.frozen] == []


@pytest.fixture
def installed(tmp_path: Path) -> Path:
    """A copy of the package `twinledger` as far as the codec needs it, with the library."""
    require_compiled(FORM)
    for name, content in SOURCES.items():
        path = tmp_path / "twinledger" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    library = Path("twinledger", "compiled", library_name(SOURCES))
    shutil.copy(ROOT / "node" / library, tmp_path / library)
    return tmp_path / "twinledger"


def report(installed: Path, **settings: str) -> str:
    command = [sys.executable, "-c", REPORT]
    return subprocess.check_output(command, cwd=installed.parent, env=settings, text=True).strip()


def test_the_library_runs_only_for_the_sources_that_it_was_built_from(installed: Path):
    assert report(installed) == "compiled builtin_function_or_method 02"
    with (installed / "core" / "ledger" / "limits.py").open("a") as not_itself_compiled:
        not_itself_compiled.write("\n")
    assert report(installed).endswith("changed after compiling) function 02")


def test_one_variable_forces_the_interpreter(installed: Path):
    forced = report(installed, TWINLEDGER_INTERPRETED="1")
    assert forced == "interpreted (TWINLEDGER_INTERPRETED is set) function 02"


def test_a_library_that_cannot_be_loaded_is_reported_and_not_used(installed: Path):
    (installed / "compiled" / library_name(SOURCES)).write_bytes(b"")
    text = report(installed)
    assert text.startswith("interpreted (the compiled library cannot be loaded")
    assert text.endswith("function 02")


@pytest.mark.slow
def test_a_frozen_record_can_be_copied_when_another_compiled_module_imported_it(installed: Path):
    program = """
import copy, twinledger.core.execution.step
from twinledger.core.ledger.header import BlockHeader
header = BlockHeader(1, 1, 1, b"", b"", b"", b"", b"")
assert copy.deepcopy(header) == header
"""
    subprocess.run([sys.executable, "-c", program], cwd=installed.parent, env={}, check=True)


def test_a_failing_compiler_leaves_the_earlier_library_and_no_other_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    earlier = tmp_path / f"{LIBRARY_PREFIX}0{LIBRARY_SUFFIX}"
    earlier.touch()
    monkeypatch.setenv("CC", "false")
    monkeypatch.setattr(building, "missing_tool", str)
    monkeypatch.setattr(building, "_generate_c", lambda: (["twinledger/entry.c"], []))
    with pytest.raises(building.BuildError, match=r"the C compiler failed: `false` exited with 1$"):
        building.build({"entry.c": b""}, tmp_path)
    assert "takes about half a minute" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == [earlier]


@pytest.mark.slow
def test_the_tests_that_need_the_interpreter_pass_in_a_process_of_their_own():
    if FORM != "compiled":
        return  # then they run in this one
    files = [
        file
        for file in (ROOT / "tests").rglob("test_*.py")
        if b"pytest.mark.interpreted" in file.read_bytes() and not file.samefile(__file__)
    ]
    done = subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "-q",
            "-p",
            "no:cacheprovider",
            "-m",
            "interpreted",
            *files,
        ],
        cwd=ROOT,
        env={**os.environ, "TWINLEDGER_INTERPRETED": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.full
def test_no_variable_of_the_environment_gives_the_compiler_other_sources(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    (tmp_path / "twinledger").mkdir()
    (tmp_path / "twinledger" / "rules.py").write_text(RULES.format("of another checkout"))
    sources = {
        "rules.py": RULES.format("of the hashed sources").encode(),
        "core.py": b"from twinledger import rules\ndef rule() -> str:\n    return rules.RULE\n",
    }

    def joined(files: list[str], _headers: list[str]) -> Path:
        generated = [Path(file) for file in files if not file.startswith("twinledger/compiled/")]
        Path("library").write_bytes(b"".join(file.read_bytes() for file in generated))
        return Path("library")

    monkeypatch.setenv("MYPYPATH", str(tmp_path))
    monkeypatch.setattr(building, "missing_tool", str)
    monkeypatch.setattr(building, "MODULES", frozenset({"twinledger.core"}))
    monkeypatch.setattr(building, "_compile", joined)
    building.build(sources, tmp_path)
    assert b"of the hashed sources" in (tmp_path / library_name(sources)).read_bytes()


def test_options_in_the_name_of_the_compiler_change_no_double(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """They would drop the check for NaN, and make the whole process add tiny doubles as zeros."""
    if reason := building.missing_tool():
        pytest.skip(reason)
    monkeypatch.setenv("CC", f"{os.environ.get('CC') or 'cc'} {UNSAFE}")
    monkeypatch.chdir(tmp_path)
    Path("check.c").write_text(IS_FINITE)
    library = building._compile(["check.c"], []).resolve()
    printed = subprocess.check_output([sys.executable, "-S", "-c", DOUBLES, library], text=True)
    assert printed.split() == ["0", "1e-323"]
