"""Finds the library of the present sources, and makes Python import modules from it."""

import copyreg
import dataclasses
import os
import sys
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import Any, Final

import twinledger
from twinledger.compiled.modules import LIBRARY_PREFIX, MODULES, library_name, read_sources

FOLDER: Final = Path(__file__).parent
GROUP: Final = "twinledger_cores"
"""mypyc's name for the modules of the library."""
ENTRY: Final = "twinledger_entry"
"""The module of ``entry.c``. It is in `sys.modules` if the library is in use."""


def load() -> str:
    """Switches to the compiled modules if possible, and returns the form that runs."""
    if os.environ.get("TWINLEDGER_INTERPRETED", "0") not in ("", "0"):
        return "interpreted (TWINLEDGER_INTERPRETED is set)"
    if not any(FOLDER.glob(f"{LIBRARY_PREFIX}*")):
        return "interpreted (nothing was compiled at installation)"
    try:
        path = FOLDER / library_name(read_sources(twinledger.__path__))
        if not path.exists():
            return "interpreted (the sources or Python changed after compiling)"
        importer = _Importer(path)
    except (ImportError, OSError, ValueError) as error:  # ValueError: librt does not fit
        return f"interpreted (the compiled library cannot be loaded: {error})"
    sys.meta_path.insert(0, importer)
    return "compiled"


class _Importer:
    """Python's finder and loader for the compiled modules."""

    def __init__(self, path: Path) -> None:
        self._path = str(path)
        self._searched: dict[str, int] = {}
        """How many names each module had when it was last searched for dataclasses."""
        self._entry = self._extension(ENTRY)
        self._library = self._extension(f"{GROUP}__mypyc")
        sys.modules[self._library.__name__] = self._library  # where compiled code looks for it
        sys.modules[ENTRY] = self._entry

    def _extension(self, name: str) -> ModuleType:
        loader = ExtensionFileLoader(name, self._path)
        module = loader.create_module(ModuleSpec(name, loader, origin=self._path))
        module.__file__ = self._path
        return module

    def find_spec(self, name: str, _path: object, _target: object = None) -> ModuleSpec | None:
        if name not in MODULES:
            return None
        return ModuleSpec(name, self, origin=self._path)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        capsule = getattr(self._library, f"init_{spec.name.replace('.', '___')}")
        module: ModuleType = self._entry.initialize(capsule)
        return module

    def exec_module(self, _module: ModuleType) -> None:
        """Makes frozen dataclasses fit for copy and pickle. The module's body has run already.

        It may have imported other compiled modules, which happens without this loader.
        """
        for name in [module for module in MODULES if module in sys.modules]:
            members = list(vars(sys.modules[name]).values())
            if self._searched.get(name) == len(members):
                continue
            self._searched[name] = len(members)
            for kind in members:
                ours = isinstance(kind, type) and kind.__module__ == name
                if ours and "__dataclass_fields__" in vars(kind) and "__reduce__" not in vars(kind):
                    copyreg.pickle(kind, _reduce)


def _reduce(record: Any) -> tuple[Any, ...]:
    fields = {field.name: getattr(record, field.name) for field in dataclasses.fields(record)}
    return _construct, (type(record), fields)


def _construct(kind: type, fields: dict[str, object]) -> object:
    return kind(**fields)
