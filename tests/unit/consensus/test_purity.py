"""The core uses no clock, no random source and no network."""

import ast
from pathlib import Path

from twinledger import consensus

PURE = {
    "bisect",
    "collections",
    "collections.abc",
    "dataclasses",
    "enum",
    "hashlib",
    "itertools",
    "struct",
    "types",
    "typing",
}


def imports(path: Path) -> set[str]:
    modules: set[str] = set()
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            modules |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            modules.add(node.module or "")
    return modules


def test_only_the_pure_parts_of_the_standard_library_are_imported() -> None:
    files = sorted(Path(consensus.__path__[0]).rglob("*.py"))
    assert len(files) > 20
    outside = {
        (path.name, name)
        for path in files
        for name in imports(path)
        if name not in PURE and not name.startswith("twinledger.consensus")
    }
    assert outside == set()


def test_no_statement_is_an_assert() -> None:
    """Python drops them under -O; invariants stay."""
    for path in sorted(Path(consensus.__path__[0]).rglob("*.py")):
        tree = ast.parse(path.read_text(encoding="utf-8"))
        assert not any(isinstance(node, ast.Assert) for node in ast.walk(tree)), path.name
