"""The annotations and docstrings of compiled classes, of which the compiler keeps only a part."""

import ast
from functools import cache

from twinledger.compiled.loading import FOLDER
from twinledger.compiled.modules import MODULES


@cache
def as_declared(kind: type) -> type:
    """Returns a class with the docstring and annotations that this one has in its source.

    Give it to ``get_type_hints`` or ``getdoc``: compiled, ``tuple[Event, ...]`` is only ``tuple``.
    """
    if kind.__module__ not in MODULES:
        return kind
    source = FOLDER.parents[1] / f"{kind.__module__.replace('.', '/')}.py"
    (definition,) = [
        statement
        for statement in ast.parse(source.read_bytes()).body
        if isinstance(statement, ast.ClassDef) and statement.name == kind.__name__
    ]
    annotations = {
        ast.unparse(statement.target): ast.unparse(statement.annotation)
        for statement in definition.body
        if isinstance(statement, ast.AnnAssign)
    }
    content = {
        "__module__": kind.__module__,
        "__doc__": ast.get_docstring(definition),
        "__annotations__": annotations,
    }
    return type(kind.__name__, tuple(map(as_declared, kind.__bases__)), content)
