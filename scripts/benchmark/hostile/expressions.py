"""The expressions whose steps take longest. ``scripts/bench rules`` fills a block with each.

Each repeats one kind of work until the steps of an evaluation are used up.
"""

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.twins.rules.expressions import Node, node_from_canonical

Flat = list[CanonicalValue]

PROPERTIES: dict[str, CanonicalValue] = {
    "reported/items": [*range(100)],
    "reported/times": [Timestamp(at) for at in range(500)],
    "reported/nested": [[[[[[[[]]]]]]] for _ in range(100)],
    "reported/keys": {f"{'€' * 12}{at * 7919 % 2000}"[-15:]: None for at in range(2_000)},
    "reported/text": "\U0001f600" * 2_400,
}
"""The values that the expressions read."""


def _call(name: str, *arguments: Flat) -> Flat:
    return [name, len(arguments), *(item for argument in arguments for item in argument)]


def _literal(value: CanonicalValue) -> Flat:
    return ["literal", value]


def _read(name: str) -> Flat:
    return ["read", f"reported/{name}"]


def _chain(name: str, first: Flat, *others: Flat) -> Flat:
    for _ in range(25):
        first = _call(name, first, *others)
    return first


def _converted(name: str, text: str) -> Flat:
    return _call(name, _call("?:", _literal(True), _literal(text), _literal(text)))


def _repeated(work: Flat) -> Node:
    """Returns ``items.exists(x, items.exists(x, WORK == null))``, which is never true."""
    condition = _call("==", work, _literal(None))
    for _ in range(2):
        condition = _call("exists", _read("items"), ["variable", "x"], condition)
    return node_from_canonical(condition)


_WORK: dict[str, Flat] = {
    "missing properties": _call("||", *[_read("absent")] * 800),
    "wrong types": _call("||", *[_call("<", _literal(1), _literal(""))] * 300),
    "deepest negation": _chain("neg", _literal(2**63 - 1)),
    "deepest abs": _chain("abs", _literal(-0.5)),
    "deepest remainder": _chain("%", _literal(2**63 - 2), _literal(2**63 - 1)),
    "deepest mixed quotient": _chain("/", _literal(1e300), _literal(2**62)),
    "deepest time": _chain("+", _call("now"), _call("duration", _literal("1h"))),
    "widest list": _call("list", *[_call("map")] * 900),
    "equal lists": _call("==", _read("nested"), _read("nested")),
    "equal maps": _call("==", _read("keys"), _read("keys")),
    "search in a list": _call("in", _call("now"), _read("times")),
    "greatest time": _call("max", _read("times")),
    "sorted keys": _call("exists", _read("keys"), ["variable", "k"], _literal(True)),
    "search in a text": _call(
        "contains", _read("text"), _literal("\U0001f600" * 40 + "a\U0001f600")
    ),
    "case of a text": _call("lowerAscii", _read("text")),
    "case of a short text": _chain("lowerAscii", _literal("\U0001f600" * 15)),
    "rounding": _call("round", _literal(9.1e18)),
    "int of a text": _converted("int", "0" * 21 + "9" * 19),
    "double of a text": _converted("double", "2.47032822920623272088284396434110e-324"),
    "text of a double": _call("string", _literal(2.2250738585072009e-308)),
    "text of a time": _call("string", _call("now")),
    "time of a text": _converted("timestamp", "1969-12-31T12:30:00.250000000-11:30"),
    "duration of a text": _converted("duration", "1.000001d1.000001h1.000001m1.000000001ms"),
}
EXPRESSIONS: dict[str, Node] = {name: _repeated(work) for name, work in _WORK.items()}
