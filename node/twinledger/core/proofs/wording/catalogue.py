"""Fills in the templates of the folder `sentences`. TypeScript's catalogue.ts does the same."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from typing import Any, Final, TypeAlias

from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.proofs.wording import functions
from twinledger.core.proofs.wording.templates import Tree, parse, read_sources
from twinledger.v1.governance_pb2 import Propose
from twinledger.v1.operation_pb2 import Operation

Scope: TypeAlias = dict[str, Any]

SOURCES: Final = read_sources(Path(__file__).with_name("sentences"))
_parsed: Final = cache(parse)  # when it is first used, so that a short command stays quick


def sentences(template: str, *arguments: object) -> list[str]:
    """Returns the lines of a template. A missing `name[key]` is replaced by `name[else]`."""
    parameters, body = SOURCES.get(template) or SOURCES[f"{template.partition('[')[0]}[else]"]
    lines: list[str] = _evaluate(_parsed(body), dict(zip(parameters, arguments, strict=True)))
    return lines


def say(template: str, *arguments: object) -> str:
    """Returns the lines of a template as one text."""
    return " ".join(sentences(template, *arguments))


def variants(name: str) -> list[str]:
    """Returns the keys of the templates `name[key]`, in the catalogue's order."""
    return [source[len(name) + 1 : -1] for source in SOURCES if source.startswith(f"{name}[")]


def complete(name: str, choices: Iterable[Any]) -> None:
    """Raises INTERNAL unless a template has a variant for the `name` of every choice."""
    missing = [choice.name for choice in choices if f"{name}[{choice.name}]" not in SOURCES]
    invariant(not missing, f"the template {name} has no words for {', '.join(missing)}")


def describe(operation: Operation | None, done: bool, *, plain: bool = False) -> str:
    """Returns the words that follow an operation's authors, such as `set pump-7's flow to 13.0`.

    The operation may be hostile. Unless it is `done`, verbs are infinitives, to follow `asked to`.
    The `plain` words are for screens; the others go into JSON, and stay as they were released.
    """
    operation = operation or Operation()
    try:
        _check_known(operation)
        kind = functions.choice(operation, "kind")
        words = say("operation_words", kind["key"], kind["content"], done, plain)
    except LedgerError:
        words = say("unreadable", done)
    is_vote = not done and operation.WhichOneof("kind") in ("propose", "vote")
    return f"{words}, {say('as_a_vote')}" if is_vote else words


def _check_known(operation: Operation) -> None:
    """A field of a newer version could change the meaning of those that are known."""
    known = Operation()
    known.CopyFrom(operation)
    known.DiscardUnknownFields()
    if known.SerializeToString() != operation.SerializeToString():
        raise LedgerError(Code.UNKNOWN_FIELD)


def _evaluate(tree: Tree, scope: Scope) -> Any:
    return _KINDS[tree[0]](scope, *tree[1:]) if type(tree) is list else tree


def _flat(items: Iterable[Any]) -> list[Any]:
    """Returns the items, and those of the lists among them, without None and empty texts."""
    result: list[Any] = []
    for item in items:
        if type(item) is list:
            result += item
        elif item is not None and not (type(item) is str and not item):
            result.append(item)
    return result


def _for(scope: Scope, name: str, items: Tree, body: Tree) -> list[Any]:
    return _flat(_evaluate(body, {**scope, name: item}) for item in _evaluate(items, scope))


def _call(scope: Scope, name: str, *trees: Tree) -> Any:
    arguments = [_evaluate(argument, scope) for argument in trees]
    return FUNCTIONS[name](*arguments) if name in FUNCTIONS else sentences(name, *arguments)


def _until(is_true: bool, scope: Scope, operands: Iterable[Tree]) -> Any:
    """Returns the first operand that is true, or false; or else the last."""
    for operand in operands:
        if bool(result := _evaluate(operand, scope)) is is_true:
            break
    return result


FUNCTIONS: Final[dict[str, Callable[..., Any]]] = {
    **functions.FUNCTIONS,
    "variants": variants,
    "describe": describe,
}
_KINDS: Final[dict[str, Callable[..., Any]]] = {
    "name": dict.__getitem__,
    "field": lambda scope, owner, name: functions.field(_evaluate(owner, scope), name),
    "text": lambda scope, *parts: "".join(
        [functions.text(_evaluate(part, scope)) for part in parts]
    ),
    "list": lambda scope, *items: _flat([_evaluate(item, scope) for item in items]),
    "let": lambda scope, name, content: scope.update({name: _evaluate(content, scope)}),
    "if": lambda scope, test, yes, no: _evaluate(yes if _evaluate(test, scope) else no, scope),
    "and": lambda scope, *operands: _until(False, scope, operands),
    "or": lambda scope, *operands: _until(True, scope, operands),
    "for": _for,
    "call": _call,
    "variant": lambda scope, name, key, *trees: _call(
        scope, f"{name}[{_evaluate(key, scope)}]", *trees
    ),
}

complete("operation", Operation.DESCRIPTOR.oneofs_by_name["kind"].fields)
complete("proposal", Propose.DESCRIPTOR.oneofs_by_name["change"].fields)
