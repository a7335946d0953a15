"""Writes a rule's `when` in one line, and durations in minutes, the same way in every verifier."""

from __future__ import annotations

from typing import Final

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.proofs.clauses import Clause
from twinledger.core.proofs.wording.phrases import name, plural, value
from twinledger.core.twins.rules.expressions import Node

_INFIX: Final = ("&&", "||", "==", "!=", "<", "<=", ">", ">=", "in", "+", "-", "*", "/", "%")
_SECOND_US: Final = 1_000_000


def minutes(span_us: int) -> str:
    """Returns `20 minutes`, `20.5 minutes` or `45 seconds`."""
    if 0 < span_us < MINUTE_US:
        return plural(-(-span_us // _SECOND_US), "second")
    whole, tenths = divmod((span_us * 10 + MINUTE_US // 2) // MINUTE_US, 10)
    return f"{whole:,}.{tenths} minutes" if tenths else plural(whole, "minute")


def condition(clause: Clause) -> str:
    """Returns `telemetry.temperature > 8`."""
    parts = [f"silent({path_text(path)})" for path in clause.silent]
    if not parts or clause.node.name != "literal" or clause.node.content is not True:
        parts.append(_text(clause.node, "&&" if parts else ""))
    return " && ".join(parts)


def path_text(path: str) -> str:
    """Returns a path as a rule writes it."""
    return name(path).replace("/", ".")


def _text(node: Node, outer: str = "") -> str:
    """Only a comparison directly within `&&` or `||` goes without parentheses."""
    if node.name == "literal":
        return value(node.content)
    if node.name in ("read", "variable"):
        return path_text(node.content)
    if node.name not in _INFIX:
        return f"{node.name}({', '.join(_text(argument) for argument in node.arguments)})"
    text = f" {node.name} ".join(_text(argument, node.name) for argument in node.arguments)
    is_bare = not outer or (outer in _INFIX[:2] and node.name not in _INFIX[:2])
    return text if is_bare else f"({text})"
