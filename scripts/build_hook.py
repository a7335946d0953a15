"""The step of `pip install` that compiles the cores; hatchling runs it for every wheel.

Without a C compiler, or if compiling fails, the wheel is pure Python and runs interpreted.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_CHECKOUT = Path(__file__).resolve().parents[1]
_ROOTS = [str(_CHECKOUT / name) for name in ("node", "consensus", "proto")]


def _is_wanted() -> bool:
    return os.environ.get("TWINLEDGER_COMPILE") != "0"


class CompilingHook(BuildHookInterface):  # type: ignore[type-arg]
    """Adds the compiled library to the wheel, or to the checkout of an editable installation."""

    def dependencies(self) -> list[str]:
        """Returns what pip must fetch for compiling; nothing on a machine that cannot compile."""
        if not _is_wanted():
            return []
        sys.path[:0] = _ROOTS
        from twinledger.compiled.building import REQUIREMENTS, missing_tool  # noqa: PLC0415

        return [] if missing_tool() else list(REQUIREMENTS)

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compiles. The program that does so states the reason if it fails."""
        self._output = tempfile.TemporaryDirectory()
        if not _is_wanted():
            return
        folder = [] if version == "editable" else [self._output.name]
        path = os.pathsep.join(filter(None, [*_ROOTS, os.environ.get("PYTHONPATH")]))
        command = [sys.executable, "-m", "twinledger.compiled", *folder]
        subprocess.run(command, env={**os.environ, "PYTHONPATH": path}, check=False)  # noqa: S603
        for library in Path(self._output.name).iterdir():
            build_data["force_include"][str(library)] = f"twinledger/compiled/{library.name}"
            build_data.update(pure_python=False, infer_tag=True)

    def finalize(self, *_results: Any) -> None:
        """Removes the temporary copy of the library."""
        self._output.cleanup()
