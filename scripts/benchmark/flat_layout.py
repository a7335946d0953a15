"""Lets the benchmarks import a commit from before the packages `core`, `server` and `plugins`.

The benchmarks name modules as the working tree does. With such a commit first on the path, each of
those names becomes another name for the module that the commit has.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import Final

import twinledger

_FLAT_PREFIXES: Final = {"core": "", "plugins": "connectors.", "server": "", "system": ""}
"""What stands in the place of each package. Of `server` only `storage` is used."""


class _FlatImporter:
    def find_spec(self, name: str, _path: object, _target: object = None) -> ModuleSpec | None:
        top, _, rest = name.partition(".")
        package, _, module = rest.partition(".")
        if top != "twinledger" or package not in _FLAT_PREFIXES:
            return None
        flat_name = f"twinledger.{_FLAT_PREFIXES[package]}{module}" if module else None
        return ModuleSpec(name, self, loader_state=flat_name, is_package=not module)  # type: ignore[arg-type]

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        if module.__spec__ and (flat_name := module.__spec__.loader_state):
            sys.modules[module.__name__] = import_module(flat_name)


def import_flat_commit() -> None:
    """Installs the other names if the first sources on the path have the flat layout."""
    first = next(folder for folder in twinledger.__path__ if Path(folder, "client").is_dir())
    if not Path(first, "core").is_dir():
        sys.meta_path.insert(0, _FlatImporter())
