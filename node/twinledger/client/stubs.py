"""Gives a module the names that its stub lists, each imported on first use.

A node and most commands need few of them, and every import costs start-up time.
"""

import re
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any, Final

_IMPORT: Final = re.compile(r"from (\S+) import [(\s]*(\w+)")


def lazy_names(variables: dict[str, Any]) -> tuple[list[str], Callable[[str], Any]]:
    """Returns `__all__` and `__getattr__` for the module that has these global variables."""
    own = variables["__name__"]
    stub = Path(variables["__file__"]).with_suffix(".pyi")
    homes = {name: home for home, name in _IMPORT.findall(stub.read_text("utf-8"))}

    def load(name: str) -> Any:
        if (home := homes.get(name)) is None:
            raise AttributeError(f"module {own!r} has no attribute {name!r}")
        is_module = home == own
        value = import_module(f"{own}.{name}") if is_module else getattr(import_module(home), name)
        variables[name] = value
        return value

    return sorted(homes), load
