"""The reference of the SDK: lists its public names for Sphinx, which reads their docstrings."""

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator
from types import ModuleType
from typing import Any, Final
from unittest.mock import Mock

from twinledger import client, connectors
from twinledger.client import former_names

_BLOCKING: Final = ("SyncBatcher", "SyncLedger", "SyncOperatedNode")
"""These repeat the calls of the asynchronous classes, which the page says once."""
_CLIENTS: Final = ("connect", "connect_sync", "Ledger", "Batcher", "OperatedNode")
"""The names that stand with the calls. Only the SDK makes objects of these classes."""
_ALIASES: Final = {
    "Value": "A value to write: None, a bool, int, float, Decimal, str, bytes, date, datetime, "
    "Timestamp or enum member, or a sequence or mapping of values.",
    "PropertyValue": "A value that was read: None, a bool, int, float, str, bytes or Timestamp, "
    "or a list or dict of values.",
}


def calls() -> str:
    """Returns the Markdown of the client's calls, and of the functions that build their input."""
    sections = {"Connecting": _entry(client, "connect") + _entry(client, "connect_sync")}
    sections["ledger"] = _client(client.Ledger)
    for name, part in vars(client.Ledger(Mock(), Mock())).items():
        if not name.startswith("_"):
            sections[f"ledger.{name}"] = _client(type(part))
    sections["A batcher"] = _client(client.Batcher)
    sections["A node's operator"] = _client(client.OperatedNode)
    for module in (client.operations, client.proofs):
        functions = (name for name in _names(module) if inspect.isfunction(getattr(module, name)))
        sections[module.__name__] = "".join(_entry(module, name) for name in functions)
    sections[connectors.__name__] = "".join(_entry(connectors, n) for n in connectors.__all__)
    return _markdown(sections)


def types() -> str:
    """Returns the Markdown of the records, enums and exceptions that `twinledger.client` offers."""
    sections = {"Records": "", "Enums": "", "Exceptions and warnings": "", "Aliases": ""}
    for name in vars(client)["__all__"]:  # its stub has none
        member = getattr(client, name)
        if name not in {*_BLOCKING, *_CLIENTS} and not inspect.ismodule(member):
            sections[_kind(member)] += _entry(client, name)
    return _markdown(sections)


def _kind(member: Any) -> str:
    if not inspect.isclass(member) or hasattr(member, "DESCRIPTOR"):
        return "Aliases"
    if issubclass(member, Exception):
        return "Exceptions and warnings"
    return "Enums" if hasattr(member, "__members__") else "Records"


def _names(module: ModuleType) -> Iterator[str]:
    for name, member in vars(module).items():
        if getattr(member, "__module__", "") == module.__name__ and not name.startswith("_"):
            yield name


def _client(kind: type) -> str:
    return f".. autoclass:: {kind.__module__}.{kind.__name__}()\n   :members:\n\n"


def _entry(module: ModuleType, name: str) -> str:
    member, path = getattr(module, name), f"{module.__name__}.{name}"
    if inspect.isfunction(member):
        return f".. autofunction:: {path}\n\n"
    if member is client.Code:
        return f".. class:: {name}\n\n   The :doc:`error codes </errors>`.\n\n"
    if hasattr(member, "DESCRIPTOR"):
        text = f"The protobuf message ``{member.DESCRIPTOR.full_name}``."
        return f".. class:: {name}\n\n   {text}\n\n"
    if not inspect.isclass(member):
        return f".. data:: {name}\n\n   {_ALIASES[name]}\n\n"
    if hasattr(member, "__members__"):
        return f".. autoclass:: {path}()\n   :members:\n   :undoc-members:\n\n"
    return f".. autoclass:: {path}\n   :members:\n\n"


def _markdown(sections: dict[str, str]) -> str:
    return "".join(
        f"## {title}\n\n```{{eval-rst}}\n{entries}```\n\n" for title, entries in sections.items()
    )


def is_hidden(_app: object, _what: str, _name: str, member: Any, *_more: object) -> bool | None:
    """Tells Sphinx to skip the names from before 1.0.0; None leaves the decision to it."""
    function = getattr(member, "fget", None) or getattr(member, "__func__", member)
    return getattr(function, "__module__", "") == former_names.__name__ or None


def signature_as_written(
    _app: object, _what: str, _name: str, member: Any, *_more: object
) -> tuple[str, str] | None:
    """Returns a function's parameters and result as in its source, where aliases have names."""
    if inspect.isclass(member) and member.__module__.startswith("twinledger.connectors"):
        member = member.__init__  # users construct these
    function = inspect.unwrap(getattr(member, "__func__", member))
    if not inspect.isfunction(function) or function.__code__.co_filename.startswith("<"):
        return None  # generated, like the constructor of a dataclass
    definition = ast.parse(textwrap.dedent(inspect.getsource(function))).body[0]
    if not isinstance(definition, ast.FunctionDef | ast.AsyncFunctionDef):
        return None
    parameters = re.sub(r"^(self|cls)\b(, )?", "", ast.unparse(definition.args))
    returns = definition.returns if definition.name != "__init__" else None
    return f"({parameters})", ast.unparse(returns) if returns else ""
