"""The reference of the SDK: lists its public names for Sphinx, which reads their docstrings."""

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator
from functools import cached_property
from types import ModuleType
from typing import Any, Final, get_type_hints

from sphinx import addnodes

from twinledger import client, connectors, testing

_BLOCKING: Final = ("SyncBatcher", "SyncLedger", "SyncOperatedNode")
"""These repeat the calls of the asynchronous classes, which the page says once."""
_CLIENTS: Final = ("connect", "connect_sync", "Ledger", "Batcher", "OperatedNode")
"""The names that stand with the calls. Only the SDK makes objects of these classes."""
_PARTS: Final[dict[str, type]] = {"ledger": client.Ledger} | {
    f"ledger.{name}": get_type_hints(part.func)["return"]
    for name, part in vars(client.Ledger).items()
    if isinstance(part, cached_property) and not name.startswith("_")
}
"""The class of a connected client and of each of its parts, by the name that a program uses."""
_ALIASES: Final = {
    "Value": "A value to write: None, a bool, int, float, Decimal, str, bytes, date, datetime, "
    "Timestamp or enum member, or a sequence or mapping of values.",
    "PropertyValue": "A value that was read: None, a bool, int, float, str, bytes or Timestamp, "
    "or a list or dict of values.",
}


def calls() -> str:
    """Returns the Markdown of the client's calls, and of the functions that build their input."""
    sections = {"Connecting": _entry(client, "connect") + _entry(client, "connect_sync")}
    sections |= {name: _client(kind) for name, kind in _PARTS.items()}
    sections["A batcher"] = _client(client.Batcher)
    sections["A node's operator"] = _client(client.OperatedNode)
    for module in (client.operations, client.proofs, client.offline):
        functions = (name for name in _names(module) if inspect.isfunction(getattr(module, name)))
        sections[module.__name__] = "".join(_entry(module, name) for name in functions)
    sections[client.typed.__name__] = "".join(_entry(client.typed, n) for n in client.typed.__all__)
    sections[connectors.__name__] = "".join(_entry(connectors, n) for n in connectors.__all__)
    sections[testing.__name__] = "".join(_entry(testing, name) for name in testing.__all__)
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
        source = f"{getattr(member, '__module__', '')}.{name}"
        if source.startswith(f"{module.__name__}.") and "._" not in source:
            yield name


def _client(kind: type) -> str:
    path = f"{kind.__module__}.{kind.__name__}"
    return f".. autoclass:: {path}()\n   :members:\n   :inherited-members:\n\n"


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


def is_hidden(_app: object, _what: str, name: str, *_more: object) -> bool | None:
    """Skips conversions of messages; None leaves it to Sphinx."""
    return name in {"from_message", "to_message"} or None


def signature_as_written(
    _app: object, _what: str, _name: str, member: Any, _options: object, given: str | None, *_: str
) -> tuple[str, str] | None:
    """Returns parameters and result as in the source, where aliases such as `Time` have names."""
    member = inspect.unwrap(getattr(member, "__func__", member))
    if given in {None, "", "()"} or not (inspect.isfunction(member) or inspect.isclass(member)):
        return None
    definition = ast.parse(textwrap.dedent(inspect.getsource(member))).body[0]
    if isinstance(definition, ast.FunctionDef | ast.AsyncFunctionDef):
        return _parameters(definition), _result(definition)
    body = definition.body if isinstance(definition, ast.ClassDef) else []
    for each in body:
        if isinstance(each, ast.FunctionDef) and each.name == "__init__":
            return _parameters(each), ""
    names = inspect.signature(member).parameters
    fields = {ast.unparse(each.target): each for each in body if isinstance(each, ast.AnnAssign)}
    if not names.keys() <= fields.keys():
        return None
    return f"({', '.join(ast.unparse(fields[name]) for name in names)})", ""


def _result(function: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    """Returns the type of the result, without the quotes and the prefix of a deferred module."""
    match function.returns:
        case ast.Constant(str(text)):
            return re.sub(r"\b(?!pd\.)[a-z_]+\.", "", text)
    return ast.unparse(function.returns or ast.Constant(None))


def _parameters(function: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    return re.sub(r"^\((self|cls)\b(, )?", "(", f"({ast.unparse(function.args)})")


def add_prefixes(_app: object, page: Any) -> None:
    """Shows a call as it is typed: `ledger.twins.create` instead of `create`."""
    prefixes = {kind.__name__: name for name, kind in _PARTS.items()}
    for signature in page.findall(addnodes.desc_signature):
        module = signature.get("module") or ""
        owner = signature.get("class", "")
        prefix = prefixes.get(owner)
        if not owner and module.endswith((".operations", ".proofs")):
            prefix = module.rpartition(".")[2]
        if prefix and (name := signature.next_node(addnodes.desc_name)):
            signature.insert(signature.index(name), addnodes.desc_addname("", f"{prefix}."))
