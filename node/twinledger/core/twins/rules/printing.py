"""Prints rules from their syntax trees. People are shown this text, never the author's own.

Parsing the text gives the same tree again, so two rules that differ never look alike. Any tree
prints harmlessly, even one that the ledger refuses: a name outside its grammar is quoted like a
string, and a malformed node is marked as invalid.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import UNITS_US
from twinledger.core.ledger.names import RULE_NAME, SEGMENT, is_name
from twinledger.core.ledger.untrusted import legible_quote
from twinledger.core.twins.models.naming import is_free_label
from twinledger.core.twins.rules.definitions import PROTECTABLE
from twinledger.core.twins.rules.expressions import BEFORE, RELATED, related_path
from twinledger.core.twins.rules.functions import FUNCTIONS, Style
from twinledger.v1.rule_pb2 import (
    Assignment,
    Expression,
    RuleAction,
    RuleDefinition,
    SendAction,
    SetAction,
    When,
)
from twinledger.v1.value_pb2 import Value

SECTIONS: Final = ("reported", "desired", "telemetry")
RESERVED: Final = frozenset({*SECTIONS, "true", "false", "null", "now"})
"""Words that never name a variable or a property, unless they stand between backticks."""
NOTHING: Final = "nothing"
"""The word after `protects` for a rule whose parties protect nothing."""

_IDENTIFIER: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_PLAIN_BYTES: Final = frozenset(range(0x21, 0x7F)) - frozenset(b"\"'\\`")
_AFTER_TARGET: Final = ("set", "send", "create", "raise", "within")
_INVALID: Final = "<invalid>"
_DEPTH_MAX: Final = 64
"""Bounds the recursion. No legal expression is half as deep."""

# How tightly each form binds, as in CEL.
_CONDITIONAL, _OR, _AND, _RELATION, _SUM, _PRODUCT, _PREFIX, _NUMBER, _MEMBER = range(9)
_INFIX: Final = {
    "||": _OR,
    "&&": _AND,
    **dict.fromkeys(("==", "!=", "<", "<=", ">", ">=", "in"), _RELATION),
    **dict.fromkeys("+-", _SUM),
    **dict.fromkeys("*/%", _PRODUCT),
}
_PAIR: Final = 2


def print_rule(definition: RuleDefinition, *, with_edition: bool = True) -> str:
    """Returns the lines of a rule's file, without a newline after the last.

    The text leaves nothing to a default, so adding it gives the same rule on any ledger. Only
    without `with_edition` does it not name the first edition.
    """
    name = definition.name
    lines = [f"rule {name if RULE_NAME.fullmatch(name) else legible_quote(name)}"]
    if definition.HasField("twin_id"):
        lines.append(f"for twin {legible_quote(definition.twin_id)}")
    elif is_free_label(definition.model):
        lines.append(f"for label {legible_quote(definition.model)}")
    else:
        lines.append(f"for model {legible_quote(definition.model)}")
    if definition.HasField("second"):
        if definition.second.subtypes:
            lines[-1] += " and subtypes"
        lines += _second_edition_lines(definition)
    elif with_edition:
        lines.append("edition 1")
    if definition.HasField("require"):
        lines.append(f"require {print_expression(definition.require)}")
    elif definition.HasField("derive"):
        lines.append(f"derive {_assignments([definition.derive])}")
    else:
        when = definition.when
        lines.append(f"when {print_condition(when)}")
        if when.dead_time_us:
            lines.append(f"at most once in {print_duration(when.dead_time_us)}")
        lines += ["then", *(f"  {print_action(action)}" for action in when.actions)]
    return "\n".join(lines)


def _second_edition_lines(definition: RuleDefinition) -> list[str]:
    """Returns the lines that only a rule of the second edition has, from `edition 2` on."""
    second = definition.second
    lines = ["edition 2"]
    if second.follows:
        lines.append("follows the twin")
    if second.parties:
        parties = [party if is_name(party) else legible_quote(party) for party in second.parties]
        lines.append(f"ends only with {', '.join(parties)}")
    if second.protects or second.parties:
        lines.append(f"protects {print_protected(second.protects)}")
    if second.writes_without_grant:
        lines.append("writes without a grant")
    return lines


def print_protected(words: Sequence[str]) -> str:
    """Returns the words after `protects`."""
    unknown = [legible_quote(word) for word in words if word not in PROTECTABLE]
    return ", ".join([*[word for word in PROTECTABLE if word in words], *unknown]) or NOTHING


def print_condition(when: When) -> str:
    """Returns the condition of a `when` with its silences and its duration, on one line."""
    parts = [f"silent({_twin_path(path)})" for path in when.silent]
    condition = when.condition
    if not parts:
        parts.append(print_expression(condition))
    elif not condition.literal.bool_value:
        parts.append(_operand(condition, _AND, 0))
    duration = f" for {print_duration(when.duration_us)}" if when.duration_us else ""
    in_total = " in total" if when.in_total else ""
    return " && ".join(parts) + duration + in_total


def print_action(action: RuleAction) -> str:
    """Returns one action on one line."""
    if action.HasField("set"):
        return f"set {_assignments(action.set.assignments)}{_on(action.set)}"
    if action.HasField("send"):
        send = action.send
        value = f"({print_expression(send.value)})" if send.HasField("value") else ""
        within = f" within {print_duration(send.timeout_us)}"
        return f"send {print_path(send.name)}{value}{_on(send)}{within}"
    if action.HasField("create"):
        create = action.create
        first = f" with {_assignments(create.assignments)}" if create.assignments else ""
        related = print_relationship(create.relationship)
        keyword = "create label" if is_free_label(create.model) else "create"
        return f"{keyword} {legible_quote(create.model)} related by {related}{first}"
    if action.HasField("raise_event"):
        event = action.raise_event
        value = f"({print_expression(event.value)})" if event.HasField("value") else ""
        return f"raise {print_path(event.name)}{value}"
    return _INVALID


def print_expression(message: Expression) -> str:
    """Returns an expression on one line."""
    return _operand(message, _CONDITIONAL, 0)


def print_path(path: str) -> str:
    """Returns a path like ``reported/motor/speed`` as a rule writes it, with dots."""
    return ".".join(map(_name, path.split("/")))


def print_relationship(name: str) -> str:
    """Returns a relationship's name, which has dots already."""
    return ".".join(map(_name, name.split(".")))


def print_duration(span_us: int) -> str:
    """Returns a duration exactly, like ``1d12h``."""
    rest = abs(span_us)
    parts = []
    for unit, unit_us in UNITS_US.items():
        count, rest = divmod(rest, unit_us)
        if count:
            parts.append(f"{count}{unit}")
    return ("-" if span_us < 0 else "") + ("".join(parts) or "0s")


def _on(action: SetAction | SendAction) -> str:
    name = print_relationship(action.relationship) if action.relationship else ""
    if not action.each:
        return f" on {name}" if name else ""
    first, dot, rest = name.partition(".")
    return f" on each {f'`{first}`' if first in _AFTER_TARGET else first or _INVALID}{dot}{rest}"


def print_read(path: str) -> str:
    """Returns a path that an expression reads, also that of a previous or a related value."""
    if path.startswith(RELATED):
        name, rest = related_path(path)
        return f"related({print_relationship(name)}).{_twin_path(rest)}"
    if path.startswith(BEFORE):
        return f"before.{_twin_path(path.removeprefix(BEFORE))}"
    return _twin_path(path)


def _assignments(assignments: Iterable[Assignment]) -> str:
    return ", ".join(
        f"{_twin_path(assignment.path)} = {print_expression(assignment.value)}"
        for assignment in assignments
    )


def _twin_path(path: str) -> str:
    """Without its section a path would pass for a variable, a constant or a bare name."""
    section, _, rest = path.partition("/")
    return print_path(path) if rest and section in SECTIONS else f"<invalid {legible_quote(path)}>"


def _name(name: str) -> str:
    if _IDENTIFIER.fullmatch(name):
        return name
    # Only text without spaces goes between backticks, where it cannot pass for a command to run.
    return f"`{name}`" if SEGMENT.fullmatch(name) else legible_quote(name)


def _operand(message: Expression, binding_min: int, depth: int) -> str:
    """Returns a node, in parentheses if it binds less tightly than its position needs."""
    kind = message.WhichOneof("kind")
    binding = _MEMBER
    if kind == "call" and depth < _DEPTH_MAX:
        text, binding = _operator(message, depth + 1) or (_call(message, depth + 1), _MEMBER)
    elif kind == "literal":
        text = _literal(message.literal)
        if text[0] == "-" or text[0].isdigit():
            binding = _PREFIX if text[0] == "-" else _NUMBER
    elif kind == "read":
        text = print_read(message.read)
    elif kind == "variable":
        name = message.variable
        text = f"`{name}`" if name in RESERVED or name == "before" else _name(name)
    else:
        text = _INVALID
    return text if binding >= binding_min else f"({text})"


def _operator(message: Expression, depth: int) -> tuple[str, int] | None:
    """Returns the text and binding of an operator between or before its operands, or None."""
    name, operands = message.call, message.arguments
    if name in _INFIX:
        binding = _INFIX[name]
        if len(operands) == _PAIR or (binding <= _AND and len(operands) > _PAIR):
            # Arithmetic groups from the left. Readers disagree about the rest, and about && in ||.
            right = max(binding + 1, _RELATION)
            texts = [_operand(operands[0], binding if binding >= _SUM else right, depth)]
            texts += [_operand(operand, right, depth) for operand in operands[1:]]
            return f" {name} ".join(texts), binding
    if name in ("!", "neg") and len(operands) == 1:
        # -5 is a literal, so the negation of 5 is -(5).
        return ("!" if name == "!" else "-") + _operand(operands[0], _MEMBER, depth), _PREFIX
    if name == "?:" and len(operands) == _PAIR + 1:
        condition, then = (_operand(operand, _OR, depth) for operand in operands[:_PAIR])
        return f"{condition} ? {then} : {_operand(operands[2], _CONDITIONAL, depth)}", _CONDITIONAL
    return None


def _call(message: Expression, depth: int) -> str:
    name, arguments = message.call, message.arguments
    is_method = name in FUNCTIONS and FUNCTIONS[name].style is Style.METHOD
    if arguments and (is_method or name in (".", "[]")):
        return _member(message, depth)
    texts = [_operand(argument, _CONDITIONAL, depth) for argument in arguments]
    if name == "list":
        return f"[{', '.join(texts)}]"
    if name == "map" and len(texts) % _PAIR == 0:
        return f"{{{', '.join(map(': '.join, zip(texts[::2], texts[1::2], strict=True)))}}}"
    if name == "now" and not texts:
        return name
    return f"{name if _IDENTIFIER.fullmatch(name) else legible_quote(name)}({', '.join(texts)})"


def _member(message: Expression, depth: int) -> str:
    """Returns a call that is written after its first argument."""
    name, (first, *others) = message.call, message.arguments
    target = _operand(first, _MEMBER, depth)
    if name == ".":
        if len(others) != 1 or not others[0].literal.HasField("string_value"):
            return _INVALID
        # Without parentheses the field would become a part of the path that is read.
        target = f"({target})" if first.HasField("read") else target
        return f"{target}.{_name(others[0].literal.string_value)}"
    rest = ", ".join([_operand(other, _CONDITIONAL, depth) for other in others])
    return f"{target}[{rest}]" if name == "[]" else f"{target}.{name}({rest})"


def _literal(value: Value) -> str:
    kind = value.WhichOneof("kind")
    if kind == "string_value":
        return legible_quote(value.string_value)
    if kind == "bytes_value":
        texts = [chr(b) if b in _PLAIN_BYTES else f"\\x{b:02x}" for b in value.bytes_value]
        return f'b"{"".join(texts)}"'
    if kind == "timestamp_value":
        return _timestamp(value.timestamp_value)
    if kind in ("bool_value", "int_value", "double_value"):
        return repr(getattr(value, kind)).lower()
    return "null" if value.null_value else _INVALID


def _timestamp(time_us: int) -> str:
    """Returns the call that gives a timestamp: text has no literal for one."""
    try:
        moment = Timestamp(time_us).to_datetime()
    except OverflowError:
        return f"<timestamp of {time_us} us>"
    return f'timestamp("{moment.replace(tzinfo=None).isoformat()}Z")'


def offer_text(offered_to: tuple[str, ...] | None) -> str:
    """Returns the members that may accept a version, to follow the words "offered to"."""
    return "every member" if offered_to is None else ", ".join(offered_to) or "no other member"
