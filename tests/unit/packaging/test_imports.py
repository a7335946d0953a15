"""No test imports another test, and what several folders share is in tests/support."""

import ast
from collections.abc import Iterator
from importlib.util import resolve_name
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
SUPPORT = Path("tests/support")


def python_files() -> Iterator[Path]:
    """Yields the modules under tests/ and scripts/, and the scripts that Python runs."""
    for folder in ("tests", "scripts"):
        yield from (ROOT / folder).rglob("*.py")
    for script in (ROOT / "scripts").iterdir():
        if script.is_file() and not script.suffix and "python" in script.read_text().split("\n")[0]:
            yield script


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the statements at any depth. `ast.walk` would spend its time on expressions."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, field, ()):
            yield child
            yield from statements(child)


def imported_files(file: Path, source: str) -> Iterator[Path]:
    """Yields the files under tests/ that a source imports, also relatively or in a function."""
    for node in statements(ast.parse(source)):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            base = resolve_name("." * node.level + (node.module or ""), ".".join(file.parent.parts))
            names = [base, *(f"{base}.{alias.name}" for alias in node.names)]
        else:
            continue
        paths = (
            Path(f"{name.replace('.', '/')}.py") for name in names if name.startswith("tests.")
        )
        yield from (path for path in paths if (ROOT / path).is_file())


def forbidden_imports(file: Path, source: str) -> list[str]:
    return [
        str(imported)
        for imported in imported_files(file, source)
        if imported.name.startswith("test_")
        or not (imported.is_relative_to(SUPPORT) or file.is_relative_to(imported.parent))
    ]


@pytest.mark.slow
def test_files_import_no_test_and_no_module_of_another_folder() -> None:
    files = [path.relative_to(ROOT) for path in python_files()]
    assert len(files) > 500
    imports = {str(file): forbidden_imports(file, (ROOT / file).read_text()) for file in files}
    assert {file: imported for file, imported in imports.items() if imported} == {}


@pytest.mark.parametrize(
    ("file", "source", "allowed"),
    [
        ("tests/unit/packaging/a.py", "from tests.unit.packaging.test_imports import ROOT", False),
        ("tests/unit/packaging/a.py", "from tests.unit.packaging import test_imports", False),
        ("tests/unit/packaging/a.py", "def f():\n from .test_imports import ROOT", False),
        ("scripts/a.py", "import tests.unit.packaging.test_imports", False),
        ("scripts/a.py", "import tests.sim.edits", False),
        ("scripts/a.py", "try: pass\nexcept E: import tests.sim.edits", False),
        ("scripts/a.py", "try: pass\nfinally: import tests.sim.edits", False),
        ("scripts/a.py", "if a: pass\nelse: import tests.sim.edits", False),
        ("scripts/a.py", "match a:\n case 1: import tests.sim.edits", False),
        ("tests/unit/a.py", "from ..sim import edits", False),
        ("tests/support/a.py", "from tests.sim.edits import edit", False),
        ("tests/a.py", "from tests.sim.edits import edit", False),
        ("tests/sim/a.py", "from .edits import edit", True),
        ("tests/sim/below/a.py", "from tests.sim.edits import edit", True),
        ("scripts/a.py", "from tests.support import lengths", True),
    ],
)
def test_every_form_of_import_is_judged(file: str, source: str, allowed: bool) -> None:
    assert (forbidden_imports(Path(file), source) == []) is allowed


def test_every_folder_of_support_says_what_it_holds() -> None:
    for folder in {path.parent for path in (ROOT / SUPPORT).rglob("*.py")}:
        assert ast.get_docstring(ast.parse((folder / "__init__.py").read_text())), folder
