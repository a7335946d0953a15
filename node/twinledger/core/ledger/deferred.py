"""Imports a module on first use, so that a short command does not load what it never runs.

    if TYPE_CHECKING:
        from twinledger.client.dtdl import parser
    else:
        parser = deferred("twinledger.client.dtdl.parser")

Unlike an import inside a function, this costs nothing at later uses, and a server can load it all
at its start. It is for this package's own modules that need no extra.
"""

import sys
from importlib import import_module
from typing import Any, Final

_names: Final[list[str]] = []


def deferred(name: str) -> Any:
    """Returns a stand-in for a module, which imports it when an attribute is first read."""
    _names.append(name)
    return _DeferredModule(name)


def import_deferred() -> None:
    """Imports what has been deferred so far, and what those modules defer in turn.

    A server calls this before it serves. An upgrade may replace the files while it runs, and a
    later import would then mix two versions.
    """
    for name in _names:  # the list grows meanwhile
        import_module(name)


class _DeferredModule:
    def __init__(self, name: str) -> None:
        self.__name__ = name

    def __getattr__(self, attribute: str) -> Any:
        # Since Python 3.15, a dataclass looks up each quoted annotation to see if it is ClassVar.
        if sys._getframe(1).f_globals.get("__name__") == "dataclasses":  # noqa: SLF001
            raise AttributeError(attribute)
        module = import_module(self.__name__)
        self.__dict__ = vars(module)  # later reads do not come here
        return getattr(module, attribute)
