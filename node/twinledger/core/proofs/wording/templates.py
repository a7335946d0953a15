"""Parses the catalogue of sentences into trees: docs/architecture/sentences.md.

A tree is a constant, or a list that begins with its kind. scripts/gen_sentences.py writes the same
trees for TypeScript, so this module imports only the standard library.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

Tree: TypeAlias = Any

_DEFINITION: Final = re.compile(r"^(\w+(?:\[.+?\])?)\((.*?)\):(.*(?:\n +.*)*)", re.MULTILINE)
_STATEMENT: Final = re.compile(r"@(if|elif|else|for) ?((?:[^:']|'[^']*')*): ?(.*)")
_PIECE: Final = re.compile(r"\{(?P<value>(?:[^}']|'[^']*')*)\}|\[(?P<test>[^?]*)\?|[|\]]|[^{[|\]]+")
_OPERATORS: Final[dict[type, str]] = {
    ast.Eq: "==",
    ast.NotEq: "!=",
    ast.Lt: "<",
    ast.LtE: "<=",
    ast.Gt: ">",
    ast.GtE: ">=",
    ast.In: "in",
    ast.NotIn: "not in",
    ast.Add: "+",
    ast.Sub: "-",
    ast.Mult: "*",
    ast.Div: "/",
}


class _Line(NamedTuple):
    """A line, and those that are indented below it."""

    text: str
    children: list[_Line]


def read_sources(folder: Path) -> dict[str, tuple[list[str], str]]:
    """Returns the parameters and the text of each template, by its name."""
    sources: dict[str, tuple[list[str], str]] = {}
    for path in sorted(folder.glob("*.txt")):
        for name, parameters, body in _DEFINITION.findall(path.read_text("utf-8")):
            if name in sources:
                raise SyntaxError(f"the template {name} is defined twice")
            sources[name] = re.findall(r"\w+", parameters), body
    return sources


def parse(body: str) -> Tree:
    """Returns the tree of a template's text, or raises SyntaxError."""
    parents = [(-1, _Line("", []))]
    for text in filter(None, body.split("\n")):
        line = _Line(text.strip(), [])
        indent = len(text) - len(text.lstrip())
        while parents[-1][0] >= indent:
            parents.pop()
        parents[-1][1].children.append(line)
        parents.append((indent, line))
    return _block(parents[0][1].children)


def _block(lines: list[_Line]) -> Tree:
    items: list[Tree] = []
    choice: Tree = []
    for line in lines:
        if line.text.startswith("@let "):
            name, _, expression = _continued(line).removeprefix("@let ").partition(" = ")
            items.append(["let", name, _expression(expression)])
        elif statement := _STATEMENT.fullmatch(line.text):
            keyword, head, rest = statement.groups()
            body = _block([_Line(rest, line.children)] if rest else line.children)
            if keyword == "for":
                name, _, expression = head.partition(" in ")
                items.append(["for", name, _expression(expression), body])
            elif keyword == "if":
                items.append(choice := ["if", _expression(head), body, None])
            elif keyword == "elif":
                choice[3] = ["if", _expression(head), body, None]
                choice = choice[3]
            else:
                choice[3] = body
        else:
            (kind, first, *others), _ = _text(_PIECE.finditer(_continued(line)))
            items.append([kind, first, *others] if others else first)
    return ["list", *items]


def _continued(line: _Line) -> str:
    """Returns a line with those below it. A backslash joins two without a space."""
    return " ".join([line.text, *map(_continued, line.children)]).replace("\\ ", "")


def _text(pieces: Iterator[re.Match[str]]) -> tuple[Tree, str]:
    """Returns the text up to the end of a branch, and the sign that ends it."""
    tree: Tree = ["text"]
    for piece in pieces:
        if piece[0] in ("|", "]"):
            return tree, piece[0]
        if piece["test"]:
            then, end = _text(pieces)
            otherwise = _text(pieces)[0] if end == "|" else ""
            tree.append(["if", _expression(piece["test"]), then, otherwise])
        else:
            tree.append(_expression(piece["value"]) if piece["value"] else piece[0])
    return tree, ""


def _expression(source: str) -> Tree:
    return _tree(ast.parse(source.strip(), mode="eval").body)


def _tree(node: ast.expr) -> Tree:  # noqa: C901, PLR0911, PLR0912 - one case for each kind
    match node:
        case ast.Constant() | ast.UnaryOp(ast.USub()):
            return ast.literal_eval(node)
        case ast.Name(name):
            return ["name", name]
        case ast.Attribute(owner, field):
            return ["field", _tree(owner), field]
        case ast.Subscript(owner, index):
            return ["call", "[]", _tree(owner), _tree(index)]
        case ast.List(items):
            return ["list", *map(_tree, items)]
        case ast.Call(ast.Name(name), arguments):
            return ["call", name, *map(_tree, arguments)]
        case ast.Call(ast.Subscript(ast.Name(name), key), arguments):
            return ["variant", name, *map(_tree, [key, *arguments])]
        case ast.Call(function, arguments):
            return ["call", "()", *map(_tree, [function, *arguments])]
        case ast.Compare(left, [operator], [right]) | ast.BinOp(left, operator, right):
            return ["call", _OPERATORS[type(operator)], _tree(left), _tree(right)]
        case ast.UnaryOp(ast.Not(), operand):
            return ["if", _tree(operand), False, True]
        case ast.BoolOp(operator, operands):
            return ["and" if isinstance(operator, ast.And) else "or", *map(_tree, operands)]
        case ast.IfExp(test, then, otherwise):
            return ["if", _tree(test), _tree(then), _tree(otherwise)]
        case ast.ListComp(item, loops) | ast.GeneratorExp(item, loops):
            return _comprehension(_tree(item), loops)
    raise SyntaxError(f"a template cannot have {ast.unparse(node)}")


def _comprehension(tree: Tree, loops: list[ast.comprehension]) -> Tree:
    for loop in reversed(loops):
        for test in loop.ifs:
            tree = ["if", _tree(test), tree, None]
        tree = ["for", ast.unparse(loop.target), _tree(loop.iter), tree]
    return tree
