"""Builds `Expression` messages from lark's tree, and refuses by name what CEL has beyond them."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from twinledger.client.rule_text import literals
from twinledger.client.rule_text.problems import TextError, cite, left_out, suggestion
from twinledger.client.rule_text.syntax import Branch
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import escape_path, escape_relationship
from twinledger.core.ledger.names import SEGMENT, relationship
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.models.naming import ModelNames
from twinledger.core.twins.rules.expressions import BEFORE, MAX_DEPTH, RELATED, read_expression
from twinledger.core.twins.rules.functions import FUNCTIONS, Style
from twinledger.core.twins.rules.printing import RESERVED, SECTIONS
from twinledger.v1.rule_pb2 import Expression, RuleDefinition

_CONSTANTS: Final = {"true": True, "false": False, "null": None}
_TYPE_NAMES: Final = frozenset(
    {"bool", "bytes", "double", "int", "list", "map", "null_type", "string", "type", "uint"}
)
_CALENDAR: Final = (
    *("Date", "DayOfMonth", "DayOfWeek", "DayOfYear", "FullYear"),
    *("Hours", "Milliseconds", "Minutes", "Month", "Seconds"),
)
_LEFT_OUT: Final = {
    "uint": ("unsigned integers", "use int"),
    "dyn": ("dyn()", "write its argument alone"),
    "type": ("types as values", "let the twin's model fix the type"),
    "matches": ("regular expressions", "use contains, startsWith or endsWith"),
    **dict.fromkeys(
        ("exists_one", "filter", "map"), ("macros exists_one, filter and map", "use exists or all")
    ),
    **dict.fromkeys(
        (f"get{part}" for part in _CALENDAR),
        ("calendar and time zones", "compare timestamps and durations, or use int() for seconds"),
    ),
}
"""Functions of CEL, with the name of their feature and what to write instead."""
_FORMS: Final = {"conditional": "?:", "either": "||", "both": "&&", "index": "[]", "list": "list"}
_MACROS: Final = ("exists", "all")
_NOT_CALLED: Final = frozenset({"neg", "in", "list", "map", "now", *_MACROS})
"""Names in the tree that text never calls as a function."""

PREVIOUS_WORDS: Final = ("before", "old", "prev", "previous")
"""Words by which authors may mean the previous value."""
_NOT_ALONE: Final = {
    "related": "related takes a relationship, and a value follows it; write related(feeds).flow",
    "silent": "silent stands only in the condition of a when, alone or joined by &&; to wait for"
    " either of two values, write a rule for each",
    **dict.fromkeys(PREVIOUS_WORDS, "for the previous value of NAME write before.NAME"),
}
_QUOTED_BEFORE: Final = "`before`"

_Scope = tuple[str, ...]


class Positions:
    """The offset in the text of each part of a rule's message, and which reads had no section."""

    def __init__(self, model_names: ModelNames) -> None:
        self.model_names = model_names
        """What the short names of models in the text stand for."""
        # Messages have no hash. Protobuf returns the same object for a part while it is held here.
        self._offsets: dict[int, tuple[object, int]] = {}
        self.bare_reads: list[Expression] = []
        self.silent: list[Expression] = []
        """The argument of each ``silent(...)``, as a read."""
        self.after_before: tuple[str, ...] | None = None
        """The names after which ``before.`` begins a previous value; None: all."""
        self.novelties: list[tuple[int, str]] = []
        """The offset and the words of each thing that only the second edition has."""
        self.parties: dict[str, object] = {}
        """The marked part for each party."""
        self.protected: dict[str, object] = {}
        """The marked part for each word after ``protects``."""
        self.edition: int | None = None
        """The edition that the text states."""

    @property
    def first_party(self) -> object:
        """The marked part for the first party in the text, which must name one."""
        return next(iter(self.parties.values()))

    def mark(self, message: object, offset: int) -> None:
        """Notes where a part stands."""
        self._offsets[id(message)] = message, offset

    def of(self, message: object) -> int:
        """Returns the offset of a marked part."""
        return self._offsets[id(message)][1]


def fill_expression(message: Expression, tree: Branch, positions: Positions) -> None:
    """Fills an empty message with an expression that the ledger accepts, or raises TextError."""
    _Builder(positions).fill(message, tree, ())
    try:
        read_expression(message)
    except LedgerError as error:
        raise TextError(tree.meta.start_pos, error.detail or error.message) from None


def fill_condition(message: Expression, tree: Branch, positions: Positions) -> None:
    """Fills the condition of a `when`, apart from its ``silent(...)``, which go to `positions`."""
    whole = _ungrouped(tree)
    others = []
    for part in whole.children if whole.data == "both" else [whole]:
        call = _ungrouped(part)
        if call.data == "function" and call.children[0] == "silent":
            _add_silent(call, positions)
        else:
            others.append(part)
    if not others:
        message.literal.bool_value = True
        positions.mark(message, tree.meta.start_pos)
    elif len(others) == 1:
        fill_expression(message, others[0], positions)
    else:
        whole.children = others
        fill_expression(message, whole, positions)


def _add_silent(call: Branch, positions: Positions) -> None:
    read, (_, *arguments), offset = Expression(), call.children, call.meta.start_pos
    if len(arguments) != 1:
        advice = "write it like silent(a) && silent(b) for 1h"
        raise TextError(offset, f"silent takes one series or property; {advice}")
    fill_expression(read, arguments[0], positions)
    if not read.read.startswith(SECTIONS):
        advice = "write its name, like silent(temperature)"
        raise TextError(offset, f"silent takes a series or a property of this twin; {advice}")
    positions.silent.append(read)
    positions.novelties.append((offset, "silent"))


def _ungrouped(tree: Branch) -> Branch:
    while tree.data == "group":
        tree = tree.children[0]
    return tree


def nodes_of(message: Expression) -> Iterator[Expression]:
    """Yields an expression and all its parts."""
    yield message
    for argument in message.arguments:
        yield from nodes_of(argument)


def reads_of(definition: RuleDefinition) -> list[Expression]:
    """Returns the reads in all expressions of a rule."""
    roots = [definition.require, definition.derive.value, definition.when.condition]
    for action in definition.when.actions:
        roots += [
            assignment.value for assignment in (*action.set.assignments, *action.create.assignments)
        ]
        roots += [action.send.value, action.raise_event.value]
    return [node for root in roots for node in nodes_of(root) if node.read]


def name_of(token: Branch) -> str:
    """Returns a name without its backticks or quotes."""
    if token.type != "STRING":
        return str(token).strip("`")
    name = literals.string(token, token.start_pos)
    if isinstance(name, bytes):
        raise TextError(token.start_pos, "bytes cannot be a name; leave out the b")
    return name


class _Builder:
    """Walks down a tree. `scope` is the variables of the enclosing `exists` and `all`."""

    def __init__(self, positions: Positions) -> None:
        self._positions = positions
        self._depth = 0

    def fill(self, message: Expression, tree: Branch, scope: _Scope) -> None:
        tree = _ungrouped(tree)
        self._positions.mark(message, tree.meta.start_pos)
        self._depth += 1
        if self._depth > MAX_DEPTH:
            advice = "derive a part of it in another rule"
            raise left_out(tree.meta.start_pos, f"nesting beyond {MAX_DEPTH} levels", advice)
        if tree.data in _FORMS:
            self._call(message, _FORMS[tree.data], tree.children, scope)
        else:
            build: Callable[..., None] = getattr(self, f"_{tree.data}")
            build(message, scope, *tree.children)
        self._depth -= 1

    def _call(self, message: Expression, name: str, trees: Sequence[Branch], scope: _Scope) -> None:
        message.call = name
        for tree in trees:
            self.fill(message.arguments.add(), tree, scope)

    def _constant(self, message: Expression, value: object, offset: int) -> None:
        message.literal.CopyFrom(to_wire(value))
        self._positions.mark(message, offset)

    def _number(self, message: Expression, _scope: _Scope, token: Branch) -> None:
        offset = token.start_pos
        self._constant(message, literals.number(token, offset, negative=False), offset)

    def _string(self, message: Expression, _scope: _Scope, token: Branch) -> None:
        self._constant(message, literals.string(token, token.start_pos), token.start_pos)

    def _binary(self, message: Expression, scope: _Scope, *children: Branch) -> None:
        left, operator, right = children
        self._positions.mark(message, operator.start_pos)
        self._call(message, str(operator), (left, right), scope)

    def _prefixed(self, message: Expression, scope: _Scope, sign: Branch, tree: Branch) -> None:
        if sign == "-" and tree.data == "number":
            offset = sign.start_pos
            value = literals.number(tree.children[0], offset, negative=True)
            self._constant(message, value, offset)
        else:
            self._call(message, "neg" if sign == "-" else "!", (tree,), scope)

    def _map(self, message: Expression, scope: _Scope, *children: Branch) -> None:
        self._call(message, "map", children, scope)
        for key in message.arguments[::2]:
            if key.HasField("literal") and not key.literal.HasField("string_value"):
                offset = self._positions.of(key)
                raise left_out(offset, "map keys other than strings", "put the key in quotes")

    def _name(self, message: Expression, scope: _Scope, name: Branch) -> None:
        if name in _CONSTANTS:
            self._constant(message, _CONSTANTS[name], name.start_pos)
        elif name == "now":
            message.call = "now"
        elif name not in SECTIONS and name_of(name) in scope:
            message.variable = name_of(name)
        else:
            self._read(message, name, [])

    def _select(self, message: Expression, scope: _Scope, target: Branch, field: Branch) -> None:
        root = target
        fields = [field]
        while root.data == "select":
            root, inner = root.children
            fields.append(inner)
        fields.reverse()
        if prefix := self._other_source(root, fields[0], scope):
            first = fields.pop(0)
        else:
            first = root.children[0] if root.data == "name" else None
            if first and first not in SECTIONS and (first in RESERVED or name_of(first) in scope):
                first = None
        segments = [name_of(field) for field in fields]
        # Further down, any other name is the key of a map.
        if first and all(map(SEGMENT.fullmatch, segments[first in SECTIONS :])):
            self._read(message, first, segments)
            message.read = prefix + message.read
            if prefix:
                self._positions.novelties.append((root.meta.start_pos, prefix.partition("/")[0]))
            return
        self._positions.mark(message, field.start_pos)
        self._call(message, ".", (target,), scope)
        self._constant(message.arguments.add(), segments[-1], field.start_pos)

    def _other_source(self, root: Branch, field: Branch, scope: _Scope) -> str:
        """Returns the beginning of a path for ``before`` or ``related(NAME)``; else nothing."""
        if root.data == "function" and root.children[0] == "related":
            return f"{RELATED}{_relationship(root)}/"
        if root.data != "name" or root.children[0] != "before":
            return ""
        # The printer puts a variable of that name between backticks, which tells the two apart.
        if "before" in scope and not (_QUOTED_BEFORE in scope and field in SECTIONS):
            return ""
        names = self._positions.after_before
        return BEFORE if names is None or field in names else ""

    def _read(self, message: Expression, first: Branch, segments: Sequence[str]) -> None:
        if first in _TYPE_NAMES:
            advice = f"for a property of this name write reported.{first}"
            raise left_out(first.start_pos, "types as values", advice)
        message.read = twin_path(first, segments)
        if first not in SECTIONS:
            self._positions.bare_reads.append(message)

    def _function(self, message: Expression, scope: _Scope, name: Branch, *trees: Branch) -> None:
        if name in _NOT_ALONE:
            raise TextError(name.start_pos, _NOT_ALONE[name])
        _check_call(name, len(trees), as_method=False)
        self._call(message, str(name), trees, scope)
        if name == "has" and not (message.arguments[0].read or message.arguments[0].call == "."):
            raise TextError(name.start_pos, "has takes a property or a field; write has(a.b)")

    def _method(self, message: Expression, scope: _Scope, *children: Branch) -> None:
        target, name, *trees = children
        self._positions.mark(message, name.start_pos)
        if name not in _MACROS:
            _check_call(name, 1 + len(trees), as_method=True)
            self._call(message, str(name), (target, *trees), scope)
            return
        match trees:
            case [item, condition] if item.data == "name" and item.children[0] not in RESERVED:
                self._call(message, str(name), (target,), scope)
                inner = (*scope, name_of(item.children[0]), str(item.children[0]))
                self._call(message, str(name), (item, condition), inner)
            case _:
                advice = f"write it like items.{name}(x, x > 0)"
                raise TextError(name.start_pos, f"{name} takes a new name and a test; {advice}")


def _relationship(root: Branch) -> str:
    """Returns the name in ``related(NAME)``."""
    tree = root.children[-1]
    parts = []
    while getattr(tree, "data", "") == "select":
        tree, last = tree.children
        parts.append(last)
    if len(root.children[1:]) != 1 or tree.data != "name":
        raise TextError(root.meta.start_pos, _NOT_ALONE["related"])
    try:
        tokens = [*tree.children, *reversed(parts)]
        return relationship(".".join(escape_relationship(name_of(token)) for token in tokens))
    except LedgerError as error:
        fault = f"this cannot be the name of a relationship: {error.detail}"
        raise TextError(tree.meta.start_pos, fault) from None


def twin_path(first: Branch, segments: Sequence[str]) -> str:
    """Returns the path of a part of the twin. Without a section it is a reported property."""
    if first not in SECTIONS:
        return "/".join(["reported", path_of([name_of(first), *segments], first.start_pos)])
    if not segments:
        raise TextError(first.start_pos, f"{first} needs a name after it; write {first}.NAME")
    return f"{first}/{path_of(segments, first.start_pos)}"


def path_of(segments: Sequence[str], offset: int) -> str:
    """Returns names joined into a path, or raises TextError."""
    escaped = []
    for segment in segments:
        try:
            escaped.append(escape_path(segment))
        except LedgerError as error:
            raise TextError(offset, f"this cannot be a name in a twin: {error.detail}") from None
        if "/" in escaped[-1]:
            raise TextError(offset, f"{cite(segment)} cannot be a name in a twin; write . for /")
    return "/".join(escaped)


def _check_call(name: Branch, count: int, *, as_method: bool) -> None:
    """Raises TextError unless the function exists, is written so, and takes `count` arguments."""
    offset = name.start_pos
    if name in _LEFT_OUT:
        raise left_out(offset, *_LEFT_OUT[name])
    if name == "now" or name in _MACROS:
        advice = "now without ()" if name == "now" else f"items.{name}(x, x > 0)"
        raise TextError(offset, f"{name} is not a function; write {advice}")
    if name not in FUNCTIONS or name in _NOT_CALLED:
        known = [name for name in FUNCTIONS if name.isidentifier() and name not in _NOT_CALLED]
        hint = suggestion(name, [*known, *_MACROS]) or f"; use one of {', '.join(sorted(known))}"
        raise TextError(offset, f"there is no function {cite(name)}{hint}", "unknown functions")
    function = FUNCTIONS[name]
    written_so = name == "size" or as_method == (function.style is Style.METHOD)
    if not written_so or not function.takes(count):
        raise TextError(offset, f"{name} is not called like this; write {function.example}")
