"""A deferred module is imported at its first use, or when a server starts."""

import ast
import re
import sys
from pathlib import Path

import pytest

import twinledger.core.ledger.deferred
from tests.support.imports import loaded_by
from twinledger.core.ledger.deferred import deferred, import_deferred


@pytest.fixture
def outer(tmp_path, monkeypatch):
    source = (
        "from twinledger.core.ledger.deferred import deferred; deferred('late_inner'); answer = 42"
    )
    (tmp_path / "late_outer.py").write_text(source)
    (tmp_path / "late_inner.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(twinledger.core.ledger.deferred, "_names", [])
    yield deferred("late_outer")
    for name in ("late_outer", "late_inner"):
        sys.modules.pop(name, None)


def test_the_first_read_imports_it_and_later_ones_go_straight_to_its_names(outer):
    assert "late_outer" not in sys.modules
    assert outer.answer == 42
    assert vars(outer) is vars(sys.modules["late_outer"])
    assert not hasattr(outer, "question")


def test_a_server_imports_also_what_deferred_modules_defer(outer):
    import_deferred()
    assert "late_inner" in sys.modules


@pytest.mark.slow
def test_execution_leaves_nothing_to_import_in_the_middle_of_a_block():
    loaded_by(
        "import twinledger.core.execution.step; from twinledger.core.ledger.deferred import _names;"
        "assert {*_names} <= {*sys.modules}"
    )


@pytest.mark.slow
def test_type_checkers_see_the_very_modules_that_are_deferred():
    package = Path(twinledger.core.ledger.deferred.__file__).parents[2]
    texts = [path.read_text("utf-8") for path in package.rglob("*.py")]
    texts = [text for text in texts if re.search(r"(?m)^    \w+ = deferred\(", text)]
    assert texts
    for text in texts:
        [block] = [it for it in ast.parse(text).body if isinstance(it, ast.If) and it.orelse]
        assert {*map(ast.unparse, block.orelse)} == {
            f"{alias.asname or alias.name} = deferred('{statement.module}.{alias.name}')"
            for statement in block.body
            for alias in statement.names
        }
