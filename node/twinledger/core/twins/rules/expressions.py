"""The checked syntax tree of an expression, and its forms on the wire and in the state.

In the state it is flat, since canonical values nest less deeply than expressions: a list with two
items for each node, parents first. They are ``"literal"`` and the value, ``"read"`` and the path,
``"variable"`` and the name, or a function's name and the number of its arguments. A message is
flattened first, so that both forms pass the same checks.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final, final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS, PATH_DEPTH_MAX
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.ledger.values import from_wire, to_wire
from twinledger.core.twins.rules.functions import FUNCTIONS
from twinledger.v1 import rule_pb2

MAX_DEPTH: Final = 32
"""Nodes from the root to a leaf, both included."""
MAX_NODES: Final = 1_000
MAX_CHARACTERS: Final = 16_384
"""Characters and bytes of all literals, paths and variables together."""

# The evaluator's cases. Compiled code tells ints apart much faster than names.
CONSTANT: Final = 0
READ: Final = 1
VARIABLE: Final = 2
NOW: Final = 3
AND: Final = 4
OR: Final = 5
CHOICE: Final = 6
HAS: Final = 7
EXISTS: Final = 8
ALL: Final = 9
SIZE: Final = 10
LIST: Final = 11
MAP: Final = 12
CONTAINS: Final = 13
APPLY: Final = 14
# From here on: operators with two arguments.
LESS: Final = 15
AT_MOST: Final = 16
GREATER: Final = 17
AT_LEAST: Final = 18
EQUAL: Final = 19
UNEQUAL: Final = 20
IN: Final = 21
INDEX: Final = 22

_CASES: Final = {
    "literal": CONSTANT,
    "read": READ,
    "variable": VARIABLE,
    "now": NOW,
    "&&": AND,
    "||": OR,
    "?:": CHOICE,
    "has": HAS,
    "exists": EXISTS,
    "all": ALL,
    "size": SIZE,
    "list": LIST,
    "map": MAP,
    "contains": CONTAINS,
    "<": LESS,
    "<=": AT_MOST,
    ">": GREATER,
    ">=": AT_LEAST,
    "==": EQUAL,
    "!=": UNEQUAL,
    "in": IN,
    ".": INDEX,
    "[]": INDEX,
}
BEFORE: Final = "before/"
"""Precedes a path whose previous value is read."""
RELATED: Final = "related/"
"""With a relationship's name and a slash, precedes a path of a related twin."""
HAD: Final = "had/"
"""Takes the place of `BEFORE` in what `has` asks its reader: no other value may stand in."""
_SOURCES: Final = ("reported", "desired", "telemetry")
_VARIABLE_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")


@final
class Node:
    """A checked expression. Get one from `read_expression` or `node_from_canonical`.

    Attributes:
        name: ``literal``, ``read``, ``variable``, or a function's name.
        content: The literal, the path, the variable's name, or the number of arguments.
        arguments: The arguments of a call.
        case: The evaluator's case.
        operand: The constant, the path, the variable's level, or the function that is applied.
        steps: Its own cost.
    """

    __slots__ = ("_paths", "arguments", "case", "content", "name", "operand", "steps")

    def __init__(self, name: str, content: Any, arguments: list[Node], operand: object) -> None:
        case = _CASES.get(name, APPLY)
        steps = 1
        if name in ("timestamp", "duration") and _is_text(arguments[0]):
            apply: Any = operand
            case = CONSTANT
            operand = apply(arguments[0].content)
        elif name in FUNCTIONS:
            steps = FUNCTIONS[name].steps
        self.name: Final = name
        self.content: Final[Any] = content
        self.arguments: Final = arguments
        self.case: Final[int] = case
        self.operand: Final[Any] = operand
        self.steps: Final[int] = steps
        self._paths: tuple[str, ...] | None = None

    @property
    def paths(self) -> tuple[str, ...]:
        """All paths that it can read, ascending, each once."""
        if self._paths is None:
            nodes = self._walk([])
            self._paths = tuple(sorted({node.content for node in nodes if node.case == READ}))
        return self._paths

    @property
    def reads_now(self) -> bool:
        """Whether its value may depend on the time."""
        return any(node.case == NOW for node in self._walk([]))

    def to_canonical(self) -> list[CanonicalValue]:
        """Returns its flat form."""
        return [item for node in self._walk([]) for item in (node.name, node.content)]

    def to_message(self) -> rule_pb2.Expression:
        """Returns the message that it was read from."""
        if self.name == "literal":
            return rule_pb2.Expression(literal=to_wire(self.content))
        if self.case == READ:
            return rule_pb2.Expression(read=self.content)
        if self.case == VARIABLE:
            return rule_pb2.Expression(variable=self.content)
        arguments = [argument.to_message() for argument in self.arguments]
        return rule_pb2.Expression(call=self.name, arguments=arguments)

    def _walk(self, nodes: list[Node]) -> list[Node]:
        nodes.append(self)
        for argument in self.arguments:
            argument._walk(nodes)  # noqa: SLF001
        return nodes


def read_expression(message: rule_pb2.Expression) -> Node:
    """Checks an expression's form, but not its types: those depend on the twin.

    Raises:
        LedgerError: INVALID_RULE.
    """
    flat: list[object] = []
    try:
        _flatten(message, flat, 1)
    except LedgerError as error:
        raise _refusal(error.detail) from None
    return node_from_canonical(flat)


def _flatten(message: rule_pb2.Expression, flat: list[object], depth: int) -> None:
    _check_size(len(flat) // 2 + 1, depth)
    kind = message.WhichOneof("kind")
    if kind == "call":
        if message.call not in FUNCTIONS:
            raise _refusal(f"there is no function {excerpt(message.call)}")
        flat.extend((message.call, len(message.arguments)))
        for argument in message.arguments:
            _flatten(argument, flat, depth + 1)
    elif kind is None or message.arguments:
        raise _refusal("a node has no kind, or has arguments and is no call")
    elif kind != "literal":
        flat.extend((kind, message.read or message.variable))
    elif message.literal.WhichOneof("kind") in ("list_value", "map_value"):
        raise _refusal("a literal is a list or a map")
    else:
        flat.extend((kind, from_wire(message.literal, DEFAULT_LIMITS)))


def node_from_canonical(value: object) -> Node:
    """Returns the expression that has this flat form.

    Raises:
        LedgerError: INVALID_RULE.
    """
    if not isinstance(value, list):
        raise _refusal("it is no list")
    builder = _Builder(value)
    node = builder.node(1)
    if builder.position != len(value):
        raise _refusal("items follow its last node")
    return node


@final
class _Builder:
    """Reads the nodes of a flat form, one after the other."""

    __slots__ = ("characters", "flat", "position", "variables")

    def __init__(self, flat: list[Any]) -> None:
        self.flat: Final = flat
        self.position = 0
        self.characters = 0
        self.variables: Final[list[str]] = []

    def node(self, depth: int, declares: bool = False) -> Node:
        """Returns the next node with its arguments."""
        offer_interpreter_lock()
        self.position = end = self.position + 2
        _check_size(end // 2, depth)
        if end > len(self.flat) or not isinstance(self.flat[end - 2], str):
            raise _refusal("a node is incomplete")
        name: str = self.flat[end - 2]
        content: object = self.flat[end - 1]
        if isinstance(content, str | bytes):
            self.characters += len(content)
            if self.characters > MAX_CHARACTERS:
                raise _refusal(f"its texts have more than {MAX_CHARACTERS} characters")
        if declares:
            if name != "variable" or not _is_variable_name(content):
                raise _refusal("exists and all need a variable's name as their second argument")
            self.variables.append(str(content))
        if name == "literal" and not isinstance(content, list | dict):
            return Node(name, content, [], content)
        if name == "read" and isinstance(content, str):
            return Node(name, content, [], _checked_path(content))
        if name == "variable" and isinstance(content, str):
            return Node(name, content, [], self._level(content))
        return self._call(name, content, depth)

    def _level(self, variable: str) -> int:
        for level in range(len(self.variables) - 1, -1, -1):
            if self.variables[level] == variable:
                return level
        raise _refusal(f"no exists or all declares the variable {excerpt(variable)}")

    def _call(self, name: str, content: Any, depth: int) -> Node:
        kind: object = type(content)
        if name not in FUNCTIONS or kind is not int:
            raise _refusal(f"there is no function {excerpt(name)}")
        count: int = content
        if not FUNCTIONS[name].takes(count) or count < 0:
            raise _refusal(f"{name} cannot take {count} arguments")
        binds = name in ("exists", "all")
        arguments = [self.node(depth + 1, binds and at == 1) for at in range(count)]
        if binds:
            self.variables.pop()
        if name == "." and not _is_text(arguments[1]):
            raise _refusal("the key after a dot is no literal text")
        if name == "has" and arguments[0].name not in ("read", "."):
            raise _refusal("has takes a property, a series, or a key after a dot")
        if name == "has" and arguments[0].case == READ and arguments[0].content.startswith(BEFORE):
            path: str = arguments[0].content
            arguments[0] = Node("read", path, [], HAD + path.removeprefix(BEFORE))
        return Node(name, count, arguments, FUNCTIONS[name].apply)


def _is_text(node: Node) -> bool:
    return node.name == "literal" and isinstance(node.content, str)


def _is_variable_name(content: object) -> bool:
    return isinstance(content, str) and _VARIABLE_NAME.fullmatch(content) is not None


def related_path(path: str) -> tuple[str, str]:
    """Returns the relationship and the target's path in a path that begins with `RELATED`."""
    name, _, rest = path.removeprefix(RELATED).partition("/")
    return name, rest


def path_in_twin(path: str) -> str:
    """Returns an own path as it is, and a related one without its relationship."""
    return related_path(path)[1] if path.startswith(RELATED) else path


def own_paths(paths: Iterable[str]) -> tuple[str, ...]:
    """Returns the twin's own properties and series among the paths of expressions, ascending."""
    return tuple(sorted({p.removeprefix(BEFORE) for p in paths if not p.startswith(RELATED)}))


def _checked_path(path: str) -> str:
    if not path.startswith(RELATED):
        checked_own_path(path.removeprefix(BEFORE))
        return path
    name, rest = related_path(path)
    try:
        names.relationship(name)
    except LedgerError:
        raise _refusal(f"{excerpt(name)} is no name of a relationship") from None
    checked_own_path(rest)
    return path


def checked_own_path(path: str) -> str:
    """Returns the path of a property or series, or raises INVALID_RULE."""
    source, _, rest = path.partition("/")
    if source not in _SOURCES:
        raise _refusal(f"{excerpt(path)} does not begin with reported/, desired/ or telemetry/")
    try:
        names.path(rest, PATH_DEPTH_MAX)
    except LedgerError:
        raise _refusal(f"{excerpt(path)} is no path of 1 to {PATH_DEPTH_MAX} segments") from None
    return path


def _check_size(nodes: int, depth: int) -> None:
    if depth > MAX_DEPTH:
        raise _refusal(f"it nests more than {MAX_DEPTH} deep")
    if nodes > MAX_NODES:
        raise _refusal(f"it has more than {MAX_NODES} nodes")


def _refusal(detail: str) -> LedgerError:
    return LedgerError(Code.INVALID_RULE, detail)
