"""The compiled modules, their sources, and the name of the resulting library."""

import hashlib
import os
import sys
from collections.abc import Collection
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import Final

MYPY_VERSION: Final = "2.5.0"
"""The one version of the compiler with which both forms were tested to agree."""

_BY_PACKAGE: Final = {
    "ledger": "block canonical domains header keys names receipt roles state transaction values "
    "wire",
    "ledger.trees": "history_tree merkle signed_group state_tree state_tree_page subtrees",
    "consortium": "identities",
    "consortium.operations": "context",
    "twins": "access access_rules change fleets history policy reading records state_keys "
    "state_kinds tallies tree",
    "twins.models": "records",
    "twins.rules": "deciding definitions evaluating expressions moments operands operators "
    "progress records requiring watching",
    "twins.operations": "guard lifecycle parsed registry telemetry",
    "twins.series": "adding recordings",
    "segments": "columns scans",
    "execution": "checks faults judge prepare results step transaction trees",
    "execution.rules": "book effects first_edition inputs memory rule_pass turn",
}
MODULES: Final = frozenset(
    f"twinledger.core.{package}.{name}"
    for package, names in _BY_PACKAGE.items()
    for name in names.split()
)
"""The modules on the path of an update or a sample. Each one more lengthens installing."""

WITH_FLOATS: Final = frozenset(
    f"twinledger.core.{name}"
    for name in ("ledger.canonical", "ledger.values", "segments.columns", "segments.scans")
)
"""The only ones that may have variables of type float: they know that the value is no int."""

PACKAGES: Final = (
    "compiled",
    "consensus",
    "v1",
    "core/ledger",
    "core/consortium",
    "core/twins",
    "core/segments",
    "core/execution",
)
"""All that compiled modules may import: the compiler copies constants and types from there."""

LIBRARY_PREFIX: Final = "cores-"
LIBRARY_SUFFIX: Final = EXTENSION_SUFFIXES[0]
"""The ending of a library's name, which states Python's version and the platform."""


def read_sources(roots: Collection[str]) -> dict[str, bytes]:
    """Returns the files that a library is built from, by their paths below ``twinledger``.

    Args:
        roots: The folders of the namespace ``twinledger``. As in an import, the first one that
            holds a package counts.
    """
    sources = {}
    for package in PACKAGES:
        top = next(path for root in roots if (path := Path(root, package)).is_dir())
        for folder, below, names in os.walk(top):
            below[:] = [name for name in below if name != "__pycache__"]
            inside = package + folder.removeprefix(str(top))
            for name in names:
                if name.endswith((".py", ".pyi", ".c")) and not name.startswith("."):
                    with open(f"{folder}/{name}", "rb", buffering=0) as file:  # noqa: PTH123
                        sources[f"{inside}/{name}"] = file.read()
    return sources


def library_name(sources: dict[str, bytes]) -> str:
    """Returns the name of the library of these sources for this Python."""
    digest = hashlib.sha256(repr(sys.version_info[:2]).encode())
    for path, content in sorted(sources.items()):
        digest.update(f"{path}\0{len(content)}\0".encode())
        digest.update(content)
    return f"{LIBRARY_PREFIX}{digest.hexdigest()[:32]}{LIBRARY_SUFFIX}"
